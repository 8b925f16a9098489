/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Each actor keeps refilling and emptying a file of its own. Hosts therefore allocate blocks that are still queued
 * for unmapping, and a late unmap shows as zeroes in data that were synced.
 */
#include <errno.h>
#include <stdio.h>

#include "tests/torture/actor.h"

#define BLOCKS 8u
#define STRIDE (1ull << 20)

static void churn_path(char path[64], unsigned index)
{
	snprintf(path, 64, "/data/c%u", index);
}

static int check_blocks(struct actor *a, int fd, const char *path, uint32_t id)
{
	uint8_t block[W_BLOCK];
	uint32_t val;

	if (a->ops->uncache)
		a->ops->uncache(a->fs, fd);
	for (uint64_t k = 1; k <= BLOCKS; k++) {
		const ssize_t n = a->ops->read(a->fs, fd, block, W_BLOCK, k * STRIDE);

		if (n < 0)
			return (int)n;
		if (n != W_BLOCK || w_block_read(block, W_BLOCK, id, k, &val) != W_BLOCK_OK)
			world_broken(a->w, "%s: id %08x: block %u is not as it was synced", path, id, (unsigned)k);
	}
	return 0;
}

static int refill(struct actor *a, int fd)
{
	const uint32_t id = actor_new_id(a, true);
	uint8_t block[W_BLOCK];
	int r;

	atomic_store(&a->rec->churned, 0);
	r = a->ops->truncate(a->fs, fd, 0) ?: a->ops->sync(a->fs, fd);
	if (r || !actor_rnd(a, 3))
		return r;
	for (uint64_t k = 1; k <= BLOCKS; k++) {
		ssize_t n;

		w_block_fill(block, id, k, id);
		n = a->ops->write(a->fs, fd, block, W_BLOCK, k * STRIDE);
		if (n != W_BLOCK)
			return n < 0 ? (int)n : -EIO;
	}
	r = a->ops->sync(a->fs, fd);
	if (!r)
		atomic_store(&a->rec->churned, id);
	return r;
}

void actor_churn(struct actor *a)
{
	const uint32_t id = atomic_load(&a->rec->churned);
	char path[64];
	int fd, r = 0;

	churn_path(path, a->index);
	fd = a->ops->open(a->fs, path, true, false);
	if (fd == -ENOENT && !id)
		r = a->ops->make(a->fs, path, W_FILE, 0644 - 1, &fd);
	else if (fd < 0)
		r = fd;
	if (!r && id)
		r = check_blocks(a, fd, path, id);
	if (!r)
		r = refill(a, fd);
	if (r)
		actor_error(a, r, path);
	if (fd >= 0)
		a->ops->close(a->fs, fd);
}

void actor_look_at_churn(struct actor *a)
{
	for (unsigned index = 0; index < W_MAX_ACTORS && !a->dead; index++) {
		const uint32_t id = atomic_load(&a->w->actor[index].churned);
		char path[64];
		int fd, r;

		if (!id)
			continue;
		churn_path(path, index);
		fd = a->ops->open(a->fs, path, false, false);
		r = fd < 0 ? fd : check_blocks(a, fd, path, id);
		if (r)
			actor_error(a, r, path);
		if (fd >= 0)
			a->ops->close(a->fs, fd);
	}
}
