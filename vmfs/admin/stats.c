/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmfs/admin/stats.h"

#include <stdio.h>

#include "vmfs/fs/grow/follow.h"
#include "vmfs/fs/fs_priv.h"

#define LOOK_BYTES ((uint64_t)1 << 20)

#define FAILING_NS 1000000000u          /* a single repeated command is no suspension */

static void native_host_status(struct vmfs_fs *fs, struct lkm_status *st)
{
	const uint64_t failing_since = vmfs_volume_failing_since(fs->vol), now = clock_boot_ns();
	struct vmfs_fs_info info;

	lkm_status(fs->host, st);
	vmfs_get_info(fs, &info);
	/* A single host keeps its slot and can still read, but must mount again like a fenced one. */
	if (st->state < LKM_FENCED && md_is_dead(fs->md)) {
		st->state = LKM_FENCED;
		st->why = "its journal can't be written any more";
	}
	if (st->state == LKM_OK && failing_since && now > failing_since + FAILING_NS) {
		st->state = LKM_SUSPENDED;
		st->suspended_ms = (now - failing_since) / 1000000;
		snprintf(st->trouble, sizeof(st->trouble), "the LUN fails writes, which are being repeated; see the array's log");
	}
	if (st->state == LKM_OK && info.waits_for_space) {
		st->state = LKM_SUSPENDED;
		st->suspended_ms = info.lun_full_ms;
	}
	if (st->state == LKM_SUSPENDED && info.lun_full)
		snprintf(st->trouble, sizeof(st->trouble),
			 "the LUN is full; changes are paused until its storage pool has free space");
}

void vmfs_host_status(struct vmfs_fs *fs, struct lkm_status *st)
{
	if (backend_of(fs))
		backend_of(fs)->host_status(fs, st);
	else
		native_host_status(fs, st);
}

void vmfs_get_stats(struct vmfs_fs *fs, struct vmfs_stats *st)
{
	struct lkm *host = vmfs_get_host(fs);

	memset(st, 0, sizeof(*st));
	st->is_host = host;
	if (host) {
		vmfs_host_status(fs, &st->status);
		lkm_get_stats(host, &st->lkm);
	}
	if (backend_of(fs))
		return;
	md_get_stats(fs->md, &st->md);
	hist_sum(&fs->turn.waits, &st->wait_ns);
}

struct lkm *vmfs_get_host(struct vmfs_fs *fs)
{
	return backend_of(fs) ? backend_of(fs)->get_host(fs) : fs->host;
}

int vmfs_resfile_map(struct vmfs_fs *fs, enum vmfs_res_kind kind, uint64_t off, uint64_t *voff,
		     uint64_t *run, struct err *err)
{
	const struct res *r = &fs->res[kind];
	const uint64_t bs = fs->g.bs;
	uint64_t end, next;

	if (!r->present)
		return err_set(err, ERR_NOT_FOUND, "this volume has no resources of kind %s",
			       vmfs_res_kind_to_str(kind));
	end = __atomic_load_n(&r->file->nblocks, __ATOMIC_ACQUIRE) * bs;
	if (off >= end && !fs->host && fs_follow_growth(fs, true))
		end = __atomic_load_n(&r->file->nblocks, __ATOMIC_ACQUIRE) * bs;
	if (off >= end)
		return err_set(err, ERR_RANGE, "system file %#x: offset %#llx is beyond its end at %#llx",
			       r->file->fd_addr, (unsigned long long)off, (unsigned long long)end);
	if (sysfile_voff(fs, r->file, off, 1, voff, err))
		return -EUCLEAN;
	*run = bs - off % bs;
	while (*run < LOOK_BYTES && off + *run < end &&
	       !sysfile_voff(fs, r->file, off + *run, 1, &next, NULL) && next == *voff + *run)
		*run += bs;
	return 0;
}
