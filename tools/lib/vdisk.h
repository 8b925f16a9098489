/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What the verbs of `vdisk` share: where disks are. */
#ifndef LUNETTE_TOOLS_VDISK_H
#define LUNETTE_TOOLS_VDISK_H

#include "snapshot/snapshot.h"
#include "tools/lib/cli.h"

enum { VD_VOLUME = 260, VD_FORMAT, VD_ADAPTER, VD_TOP, VD_LINKED, VD_VERIFY, VD_EAGER, VD_AS, VD_FROM, VD_RESUME, VD_LUN, VD_PHYSICAL, VD_REPAIR, VD_FROM_VOLUME, VD_TO_VOLUME, VD_NAME,
       VD_PARENT, VD_UNCLEAN, VD_SYSTEM, VD_OVERWRITE, VD_EARLIER, VD_DEPLOYMENT };
#define VD_EARLIER_OPT { VD_EARLIER, "earlier-state", NULL, "read a disk below a snapshot, without the later writes" }
#define VD_UNCLEAN_OPT { VD_UNCLEAN, "allow-unclean", NULL, "ignore a pending seSparse journal; the newest writes may be missing" }
#define VD_VOLUME_OPT { VD_VOLUME, "volume", "DEVICE", "paths are on this unmounted VMFS volume" }
#define VD_PAIR_OPTS VD_VOLUME_OPT, \
	{ VD_FROM_VOLUME, "from-volume", "DEVICE", "the source is on this unmounted volume" }, \
	{ VD_TO_VOLUME, "to-volume", "DEVICE", "the destination is on this unmounted volume" }
#define VD_LUN_OPTS(help) { VD_LUN, "lun", "DEVICE", help }, \
	{ VD_PHYSICAL, "physical", NULL, "with --lun: physical compatibility mode (no snapshots)" }
#define VD_OPTS_END { 0, NULL, NULL, NULL }

/* The store that --volume names, which may be several, or this machine's files. */
#define VD_VOLUMES 16
struct vd {
	struct snap_store *s;
	struct vmfs_fs *fs[VD_VOLUMES];
	size_t nfs;
	struct snap_vm_lock *lock;
};
/* 0, or an exit status; vd_close() in any case. */
int vd_open(struct cli *c, bool write, struct vd *v);
/* The same to change @disk: nobody else changes the machine that has it meanwhile. */
int vd_open_to_change(struct cli *c, const char *disk, struct vd *v);
int vd_keep_others_off(struct cli *c, struct vd *v, const char *disk);
/* Refuse to take from a machine what it has written since a snapshot.  0 or an exit status. */
int vd_check_delete(struct cli *c, struct vd *v, const char *disk);
int vd_close(struct cli *c, struct vd *v, int r);
/* Where a copy comes from and where it goes, which may be two volumes.  0, or an exit status; vd_close_pair() in any
 * case. */
struct vd_pair { struct vd from, to; };
int vd_open_pair(struct cli *c, bool write, struct vd_pair *p);
int vd_close_pair(struct cli *c, struct vd_pair *p, int r);
int vd_format(struct cli *c, enum snap_format otherwise, enum snap_format *f);
/* What --lun, --physical and --adapter say; lun->device NULL: no LUN.  0 or an exit status. */
int vd_lun(struct cli *c, struct snap_rdm_params *lun);
/* Flags for snap_disk_open() to copy a disk. */
static inline unsigned vd_read_flags(const struct cli *c)
{
	return cli_salvages(c) ? SNAP_OPEN_SALVAGE : 0u;
}
/* A failing disk may not survive a second attempt, so a salvage keeps what it has. */
static inline bool vd_resumes(const struct cli *c, enum snap_format format)
{
	return cli_has(c, VD_RESUME) || (cli_salvages(c) && format != SNAP_F_STREAM);
}
/* For snap_clone_params.device_stamp. */
uint32_t vd_device_stamp(const struct vd *from);
/* cli_fail() for a copy.  @kept: its part stays. */
int vd_copy_failed(struct cli *c, bool kept, struct err *err);
/* Warn if the chain of @top is too long for ESXi. */
void vd_warn_of_length(struct cli *c, struct snap_store *s, const char *top);
/* After a copy with --salvage: print the lost ranges of @d, or add them to @result for --json.  An exit status. */
int vd_report_losses(struct cli *c, const struct vd *from, struct snap_disk *d, json_t *result);
void vd_json_str(json_t *o, const char *key, const char *value);        /* NULL: left out */
void vd_json_u64(json_t *o, const char *key, uint64_t v);

/* For cli_call(): the volume that the existing @path is on, --volume or a mount, or that @path itself is a device
 * of; *inside: the path there, mem_free().  0 or an exit status. */
int vd_open_volume(struct cli *c, const char *path, bool write, char **inside);
/* "/vmfs/devices/disks/ID:PART" to what this machine calls it; else as it is. */
const char *vd_device(const char *name);

extern const struct cli_verb vd_create, vd_info, vd_check, vd_map, vd_delete, vd_rename, vd_extend, vd_fill,
	vd_snapshot, vd_track, vd_changes, vd_clone, vd_convert, vd_ova;

#endif
