/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The share as lockmgr sees it.  A list stands for a reservation key; tests/spin/nfs.pml has the order of a fence. */
#include <string.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/mem.h"
#include "common/mutation.h"
#include "nfs/state/state.h"

#define MAX_KEYS 1024
#define READ_BYTES 32768u
#define RESTORES_AT_ONCE 8u /* heartbeats use the same connection */

/* ---- fencing ---- */

static void settle(void)
{
	(void)usleep(NAS_SETTLE_MS * 1000);
}

/* Returns the number of entries. */
static int restore_entries(struct nas_state *s, const uint8_t *places, size_t n)
{
	struct nas_call call[RESTORES_AT_ONCE], *calls[RESTORES_AT_ONCE];
	struct nas_listed e[RESTORES_AT_ONCE];
	size_t count = 0;

	for (size_t i = 0; i < n; i++) {
		if (!nas_entry_decode(places + i * NAS_ENTRY_BYTES, &e[count]))
			continue;
		call[count] = (struct nas_call){ .procedure = NAS_SETATTR,
						 .handle = &e[count].handle,
						 .set = VMFS_SET_UID | VMFS_SET_MODE,
						 .to.uid = e[count].uid,
						 .to.mode = e[count].mode };
		calls[count] = &call[count];
		count++;
	}
	if (!count || MUTATED(D5_NFS_KEEPS_OWNERS))
		return (int)count;
	nas_call_many(s->connection, calls, count);
	for (size_t i = 0; i < count; i++) {
		const int r = call[i].result == -ENOSPC ? nas_state_call(s, &call[i]) : call[i].result;

		if (r && r != -ESTALE && r != -ENOENT)
			return r;
	}
	return (int)count;
}

static int restore_list(struct nas_state *s, const struct nas_handle *list)
{
	MEM_AUTO uint8_t *buf = mem_alloc(READ_BYTES);
	struct nas_call read = { .procedure = NAS_READ, .handle = list, .buf = buf, .len = READ_BYTES };
	int entries = 0;

	if (!buf)
		return -ENOMEM;
	while (!read.eof) {
		size_t places;

		if (nas_call(s->connection, &read))
			return read.result;
		places = read.count / NAS_ENTRY_BYTES;
		for (size_t i = 0; i < places; i += RESTORES_AT_ONCE) {
			const int n =
				restore_entries(s, buf + i * NAS_ENTRY_BYTES, min_u64(places - i, RESTORES_AT_ONCE));

			if (n < 0)
				return n;
			entries += n;
		}
		read.off += places * NAS_ENTRY_BYTES;
	}
	return entries;
}

static int seize_list(struct nas_state *s, const struct nas_handle *list)
{
	const int r = nas_state_call(
		s, &(struct nas_call){
			   .procedure = NAS_SETATTR, .handle = list, .set = VMFS_SET_UID, .to.uid = NAS_ROOT });

	return r ? r : 1;
}

/* Runs @step on each list of @key, and then waits if it has changed anything.  Returns the sum of its results.  Hosts
 * that have raced for a slot have the same key. */
static int run_round(struct nas_state *s, uint64_t key, int (*step)(struct nas_state *s, const struct nas_handle *list))
{
	NAS_LISTING_AUTO struct nas_listing names = { 0 };
	int r = nas_list(s->connection, &s->lists, false, &names), sum = 0;

	for (size_t i = 0; r >= 0 && i < names.n; i++) {
		struct nas_handle list;

		if (nas_list_key(names.entry[i].name) != key)
			continue;
		r = nas_lookup(s->connection, &s->lists, names.entry[i].name, &list, NULL);
		if (!r)
			r = step(s, &list);
		sum += r;
	}
	if (r < 0)
		return r;
	if (sum)
		settle();
	return sum;
}

/* A chown that the server had checked before the first round can undo it, so only the second one is final. */
static int io_fence(void *ctx, uint64_t key, struct err *err)
{
	struct nas_state *s = ctx;
	int r = run_round(s, key, seize_list);

	if (r > 0)
		r = run_round(s, key, restore_list);
	if (r > 0)
		r = run_round(s, key, restore_list);
	if (r < 0)
		return nas_explain(s->connection, r == -ESTALE || r == -ENOENT ? -EIO : r, "cannot fence a host", err);
	return 0;
}

/* ---- the rest of struct lkm_io ---- */

/* A slot without a list is free, which saves reading it.  Its generation then shows as 0. */
static int read_slots(struct nas_state *s, uint64_t voff, uint8_t *buf, size_t len, struct err *err)
{
	bool has_list[NAS_SLOTS] = { false };
	uint64_t keys[MAX_KEYS];
	const int n = nas_list_keys(s, keys, MAX_KEYS, err);
	int r = n < 0 ? n : 0;

	for (int i = 0; i < n; i++)
		has_list[lkm_pr_key_slot(keys[i])] = true;
	for (size_t at = 0; !r && at < len; at += NAS_SECTOR) {
		if (n == MAX_KEYS || has_list[(voff + at - nas_region.off) / NAS_SECTOR])
			r = nas_sector_read(s, voff + at, buf + at, err);
		else
			nas_sector_blank(voff + at, buf + at);
	}
	return r;
}

static int io_read(void *ctx, uint64_t voff, void *buf, size_t len, struct err *err)
{
	return len == NAS_SECTOR ? nas_sector_read(ctx, voff, buf, err) : read_slots(ctx, voff, buf, len, err);
}

static int io_compare_write(void *ctx, uint64_t voff, const void *expect, const void *image, void *found, bool fua,
			    struct err *err)
{
	(void)fua;
	return nas_sector_compare_write(ctx, voff, expect, image, found, err);
}

/* The server has stored a rename when it answers. */
static int io_flush(void *ctx, struct err *err)
{
	(void)ctx;
	(void)err;
	return 0;
}

static int io_register(void *ctx, uint64_t key, struct err *err)
{
	return nas_list_create(ctx, key, err);
}

static int io_unregister(void *ctx, struct err *err)
{
	return nas_list_delete(ctx, err);
}

static int io_keys(void *ctx, uint64_t *keys, int max, struct err *err)
{
	return nas_list_keys(ctx, keys, max, err);
}

struct lkm_io nas_lkm_io(struct nas_state *s)
{
	return (struct lkm_io){
		.ctx = s,
		.read = io_read,
		.compare_write = io_compare_write,
		.flush = io_flush,
		.fence_register = io_register,
		.fence_unregister = io_unregister,
		.fence_kill = io_fence,
		.fence_keys = io_keys,
	};
}
