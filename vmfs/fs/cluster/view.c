/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A view lets a series of lookups read each lock once.  What a lock showed stays usable while no epoch begins on this
 * host: all that was read since is then older than that reading, so the series has seen one consistent state.
 */
#include "common/tls.h"
#include "vmfs/fs/cluster/coh.h"
#include "vmfs/fs/fs_priv.h"

#define LIFETIME_NS 100000000u

static THREAD_LOCAL struct vmfs_view *current;

void vmfs_view_begin(struct vmfs_view *view, struct vmfs_fs *fs)
{
	*view = (struct vmfs_view){ .fs = fs };
	current = view;
}

void vmfs_view_end(void)
{
	current = NULL;
}

/* This thread's view of @fs, emptied if it is out of date; or NULL. */
static struct vmfs_view *view_of(struct vmfs_fs *fs)
{
	struct vmfs_view *v = current;
	uint64_t epoch, now;

	if (!v || v->fs != fs)
		return NULL;
	epoch = md_last_epoch(fs->md);
	now = clock_boot_ns();
	if (epoch != v->last_epoch || now - v->begun_ns > LIFETIME_NS)
		*v = (struct vmfs_view){ .fs = fs, .last_epoch = epoch, .begun_ns = now };
	return v;
}

static unsigned index_of(const struct vmfs_view *v, uint64_t voff)
{
	unsigned i = 0;

	while (i < v->n && v->lock[i].voff != voff)
		i++;
	return i;
}

bool coh_view_find(struct vmfs_fs *fs, uint64_t voff, struct vmfs_lock_seen *seen)
{
	const struct vmfs_view *v = view_of(fs);
	const unsigned i = v ? index_of(v, voff) : 0;

	if (!v || i == v->n)
		return false;
	*seen = v->lock[i];
	return true;
}

void coh_view_add(struct vmfs_fs *fs, const struct vmfs_lock_seen *seen)
{
	struct vmfs_view *v = view_of(fs);
	const unsigned i = v ? index_of(v, seen->voff) : 0;

	if (!v || i == ARRAY_LEN(v->lock))
		return;
	v->lock[i] = *seen;
	v->n += i == v->n;
}

void coh_view_clear(void)
{
	if (current)
		current->n = 0;
}
