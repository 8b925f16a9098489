/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What volume.c (I/O) and volume_open.c (reading the LVM) share; nobody else's business. */
#ifndef LUNETTE_VMFS_VOLUME_PRIV_H
#define LUNETTE_VMFS_VOLUME_PRIV_H

#include <pthread.h>
#include <stddef.h>

#include "vmfs/lvm/volume.h"

/* Part of the volume that lies in one piece on one device. */
struct volume_run {
	uint64_t voff, len;
	uint64_t off;                   /* on the whole disk */
	int dev;                        /* index; VOLUME_ABSENT */
	bool cut;                       /* behind the end of the device */
};
#define VOLUME_ABSENT (-1)              /* on an extent that isn't there */

struct run_list {
	struct volume_run *v;
	size_t n, cap;
};

/* Which volume bytes lie where.  Never changed once I/O goes by it: a volume that grows gets
 * another. */
struct volume_map {
	uint64_t bytes;
	size_t nruns;
	struct volume_run *runs;        /* by voff, tiling [0, bytes); owned */
	struct volume_map *older;       /* somebody may still look at it; freed at the end */
};

struct vmfs_volume {
	uint64_t bytes;                 /* while it is put together; I/O goes by the map */
	uint32_t sector;
	bool read_only, complete;
	enum err_cause why_cause;       /* read_only: the reason; NONE: the devices are open so */
	char why[ERR_MSG_MAX];
	int ndevs;                      /* may grow */
	struct vmfs_member devs[LVM_MAX_DEVS];  /* in the order of their extents; owned */
	struct volume_map *map;
	/* Held while a host is fenced on all devices, and while there come to be more of them. */
	pthread_mutex_t members_mtx;
	uint64_t fence_key;             /* ours, on all devices; 0: none.  Atomic */
	bool (*may_write)(void *ctx);   /* NULL: always */
	void *may_ctx;
	struct lkm *host;               /* NULL: this process has no slot */
	vmfs_verify_fn *verify_locks;
	void *verify_ctx;
	vmfs_overlay_fn *overlay;       /* NULL: none */
	void *overlay_ctx;
	unsigned writing;               /* atomic */
	/* volume_full.c: when a device began to refuse writes for lack of space (0: none does); its last refusal */
	_Atomic uint64_t full_since_ns, refused_ns, refused_voff;
};

/* volume_full.c: record the result @rc of a write at @voff, and return it. */
int volume_note_write(struct vmfs_volume *vol, uint64_t voff, int rc);

/* volume_find.c: read [off, off+len) of the extent's part of the disk, whatever its alignment.
 * *data points into *buf, which the caller frees. */
int volume_read_span(const struct vmfs_member *m, uint64_t off, size_t len, void **buf,
		     const uint8_t **data, struct err *err);
/* volume_lkm.c: what are locks made of there (vmfs_volume_probe())? */
int volume_probe_member(const struct vmfs_member *m, struct err *err);
/* volume_owner.c: lkm_io.attach(), and its part for one device.  True: a gate reports durable heartbeats. */
bool volume_attach_host(void *ctx, struct lkm *host);
bool volume_own_device(struct vmfs_volume *vol, struct bio_dev *dev);
/* volume_pe.c */
int volume_add_run(struct run_list *l, const struct volume_run *r, struct err *err);
/* The PE table of device @dev as runs, in the table's order. */
int volume_read_pes(const struct vmfs_member *m, int dev, struct run_list *runs, struct err *err);

#endif
