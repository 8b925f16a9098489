/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A sweep validates the cache for many objects at once.  Their locks are neighbors in the table of descriptors. */
#include <stdlib.h>

#include "common/tls.h"
#include "vmfs/fs/fs_priv.h"

#define MAX_READ_BYTES (1u << 20)
#define MAX_FOR_VIEW 24u /* more would leave it no space for other locks */
#define NOT_SEEN 0u	 /* no lock has this epoch */

struct sweep {
	struct sweep *outer;
	unsigned depth;
	struct vmfs_fs *fs;
	size_t n;
	struct vmfs_lock_seen lock[]; /* sorted by address */
};

static THREAD_LOCAL struct sweep *current;
static THREAD_LOCAL unsigned depth; /* also counts the sweeps that have failed */

static int by_address(const void *a, const void *b)
{
	const struct vmfs_lock_seen *x = a, *y = b;

	return (x->voff > y->voff) - (x->voff < y->voff);
}

/* Reads @n locks with one request.  A lock with a writer stays NOT_SEEN. */
static void observe(struct vmfs_fs *fs, struct vmfs_lock_seen *lock, size_t n)
{
	const size_t bytes = (size_t)(lock[n - 1].voff - lock[0].voff) + vmfs_volume_sector(fs->vol);
	MEM_AUTO uint8_t *buf = mem_aligned(4096, bytes);
	struct lock_rec rec;
	struct err ignored;

	for (size_t i = 0; i < n; i++)
		lock[i].fetches = md_guard_fetches(fs->md, lock[i].voff);
	if (!buf || fs_read(fs, buf, bytes, lock[0].voff, &ignored))
		return;
	for (size_t i = 0; i < n; i++) {
		if (lock_decode(buf + (lock[i].voff - lock[0].voff), LOCK_BYTES, LOCK_TYPE_FD, lock[i].voff, &rec,
				NULL))
			continue;
		if (!lock_has_writer(&rec))
			lock[i].epoch = md_guard_seen(fs->md, lock[i].voff, rec.token);
	}
}

static const struct vmfs_lock_seen *find(const struct vmfs_fs *fs, uint64_t voff)
{
	const struct vmfs_lock_seen key = { .voff = voff }, *found = NULL;

	for (const struct sweep *s = current; s && !found; s = s->outer)
		if (s->fs == fs)
			found = bsearch(&key, s->lock, s->n, sizeof(key), by_address);
	return found;
}

/* Whether the lock has to be read.  Otherwise this host holds it, or the thread's view has filled in @lock. */
static bool is_unknown(struct vmfs_fs *fs, struct vmfs_lock_seen *lock)
{
	return !md_lock_exists(fs->md, lock->voff) && !coh_view_find(fs, lock->voff, lock);
}

static void observe_unless_known(struct vmfs_fs *fs, struct vmfs_lock_seen *lock, size_t n)
{
	const uint64_t barriers = md_barriers(fs->md);
	size_t known = 0;

	while (known < n && !is_unknown(fs, &lock[known]))
		known++;
	if (known == n)
		return;
	observe(fs, lock + known, n - known);
	for (size_t i = known; n <= MAX_FOR_VIEW && i < n && md_barriers(fs->md) == barriers; i++)
		if (lock[i].epoch != NOT_SEEN)
			coh_view_add(fs, &lock[i]);
}

void vmfs_sweep_begin(struct vmfs_fs *fs, const uint32_t *ids, size_t n)
{
	TURN_AUTO use = { 0 };
	struct err ignored;
	struct sweep *s;

	depth++;
	if (!vmfs_is_native(fs) || turn_enter(&use, fs, &ignored) || !atomic_load(&fs->crowd))
		return;
	s = mem_zalloc(sizeof(*s) + n * sizeof(s->lock[0]));
	if (!s)
		return;
	s->outer = current;
	s->depth = depth;
	s->fs = fs;
	for (size_t i = 0; i < n; i++)
		if (!fd_voff_of(fs, ids[i], &s->lock[s->n].voff, NULL) && !find(fs, s->lock[s->n].voff))
			s->n++;
	qsort(s->lock, s->n, sizeof(s->lock[0]), by_address);
	for (size_t first = 0, end = 0; first < s->n; first = end) {
		while (end < s->n && s->lock[end].voff - s->lock[first].voff < MAX_READ_BYTES)
			end++;
		observe_unless_known(fs, &s->lock[first], end - first);
	}
	current = s;
}

void vmfs_sweep_end(void)
{
	struct sweep *s = current;

	if (s && s->depth == depth) {
		current = s->outer;
		mem_free(s);
	}
	depth--;
}

bool coh_sweep_find(struct vmfs_fs *fs, uint64_t voff, struct vmfs_lock_seen *seen)
{
	const struct vmfs_lock_seen *found = find(fs, voff);

	if (!found || found->epoch == NOT_SEEN || found->epoch != md_guard_epoch(fs->md, voff))
		return false;
	*seen = *found;
	return true;
}
