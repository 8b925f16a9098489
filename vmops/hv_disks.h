/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Connects a VM's disks to the vmfs-fuse daemons of their datastores. */
#ifndef LUNETTE_TOOLS_HV_DISKS_H
#define LUNETTE_TOOLS_HV_DISKS_H

#include "hv-core/hv-core.h"
#include "vmops/hv_bridge.h"

struct mnt_disk;
struct disk_verifier;
struct hv_disks {
	const char *const *control_dirs;
	bool needed;                    /* fail if a disk is not on a mounted datastore */
	bool virtio;                    /* all disks are virtio disks, whatever their bus */
	bool any_filesystem;            /* also serve delta and sparse disks that are not on a datastore */
	bool resumes;                   /* as in struct mnt_disk_params */
	const char *qemu;               /* hv_run_opts.program */
	enum { HV_BLKIO_UNTRIED, HV_BLKIO_PROBING, HV_BLKIO_USED, HV_BLKIO_UNUSED } blkio;
	struct hv_blkio_probe probe;
	bool (*may_reconnect)(void *ctx);       /* as in struct mnt_disk_params; may be NULL */
	void (*writes_in_doubt)(void *ctx);     /* likewise */
	void (*damaged)(void *ctx, const char *why);    /* see hv_disks_await_checks(); may be NULL */
	void *ctx;
	const json_t *incoming;         /* from hv_disks_describe(), while a migration's destination attaches */
	struct hv_disk {
		struct hv_disks *all;
		char *vmx;
		char node[HV_NODE_MAX];
		char uuid[33];
		bool multi_writer;
		uint32_t sector_bytes;
	uint64_t bytes;         /* as the guest knows it */
		struct mnt_disk *disk;  /* NULL: not on a datastore */
		struct disk_verifier *verifier;
		struct hv_bridge bridge;
		int blkio_fd;           /* the disk's; 0: QEMU uses another driver */
	} disk[HV_MAX_DRIVES];
	size_t n;
};
/* Lets the test of QEMU that hv_disks_attach() will need run meanwhile.  hv_disks_detach() cancels it. */
void hv_disks_prepare(struct hv_disks *all, const struct hv_machine *m);
/* hv_run_opts.clean, .attach and .detach; @ctx: a struct hv_disks. */
void hv_disks_clean(void *ctx, const char *vmx);
int hv_disks_attach(void *ctx, struct hv_machine *m, enum hv_accel accel, struct err *err);
void hv_disks_detach(void *ctx);
#define HV_DISKS_PHYSICAL_WARNING \
	"is a physical-mode raw device mapping, but the guest gets an emulated disk, without the LUN's identity, " \
	"reservations and other SCSI commands"
bool hv_disks_is_physical(const struct hv_machine *m, const struct hv_drive *d);
/* Attaches one more disk. */
int hv_disks_add(struct hv_disks *all, const struct hv_machine *m, struct hv_drive *d, enum hv_accel accel,
		 struct err *err);
/* Fails if a newly attached disk is damaged.  With all->damaged it waits only briefly, and that is told of damage which
 * is found later. */
int hv_disks_await_checks(struct hv_disks *all, struct err *err);
/* Detaches the disk at @node, if there is one. */
void hv_disks_remove(struct hv_disks *all, const char *node);
/* Detaches the multi-writer disks, which waits for their writes. */
void hv_disks_drain_shared(struct hv_disks *all);
/* Applies d->shares to the attached disk, or warns. */
void hv_disks_set_shares(struct hv_disks *all, const struct hv_drive *d);
/* Has each disk served by the daemon of the datastore where @vmx now names it.  The guest must be paused. */
int hv_disks_reattach(struct hv_disks *all, const char *vmx, struct err *err);
/* Describes each disk of @m in @out, by node, for the destination of a migration. */
int hv_disks_describe(const struct hv_disks *all, const struct hv_machine *m, json_t *out, struct err *err);
/* Closes the disks, and opens them again.  Requests wait in between. */
void hv_disks_suspend(struct hv_disks *all);
int hv_disks_resume(struct hv_disks *all, struct err *err);

#endif
