/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * For another kind of storage behind the file API of vmfs.h.  Its filesystem and its inodes begin with a struct
 * vmfs_object.  Each of its changes is durable when it returns.  fs/vmfs_only.c has the calls that it does not get.
 */
#ifndef LUNETTE_VMFS_BACKEND_H
#define LUNETTE_VMFS_BACKEND_H

#include <stdatomic.h>

#include "lockmgr/lockmgr.h"
#include "vmfs/vmfs.h"

struct vmfs_backend {
	typeof(vmfs_close) *close;
	typeof(vmfs_get_info) *get_info;
	typeof(vmfs_statfs) *statfs;
	typeof(vmfs_lease) *lease;
	typeof(vmfs_lease_check) *lease_check;
	typeof(vmfs_refuse_waits) *refuse_waits;
	typeof(vmfs_quit_flag) *quit_flag;
	typeof(vmfs_set_turn_ops) *set_turn_ops;
	typeof(vmfs_iget) *iget;
	typeof(vmfs_igrab) *igrab;
	typeof(vmfs_iput) *iput;
	typeof(vmfs_inode_id) *inode_id;
	typeof(vmfs_getattr) *getattr;
	typeof(vmfs_attr_known) *attr_known;
	typeof(vmfs_setattr) *setattr;
	typeof(vmfs_lookup) *lookup;
	typeof(vmfs_create) *create;
	typeof(vmfs_create_held) *create_held;
	typeof(vmfs_mkdir) *mkdir;
	typeof(vmfs_symlink) *symlink;
	typeof(vmfs_readlink) *readlink;
	typeof(vmfs_unlink) *unlink;
	typeof(vmfs_rmdir) *rmdir;
	typeof(vmfs_rename) *rename;
	typeof(vmfs_readdir) *readdir;
	typeof(vmfs_read) *read;
	typeof(vmfs_write_many) *write_many;
	typeof(vmfs_append) *append;
	typeof(vmfs_fallocate) *fallocate;
	typeof(vmfs_map) *map;
	typeof(vmfs_seek_data) *seek_data;
	typeof(vmfs_seek_hole) *seek_hole;
	typeof(vmfs_hold) *hold;
	typeof(vmfs_unhold) *unhold;
	typeof(vmfs_is_held) *is_held;
	typeof(vmfs_hold_shared) *hold_shared;
	typeof(vmfs_unhold_shared) *unhold_shared;
	typeof(vmfs_content_version) *content_version;
	typeof(vmfs_file_holder) *file_holder;
	typeof(vmfs_file_readers) *file_readers;
	typeof(vmfs_handover_address) *handover_address;
	typeof(vmfs_handover_hold) *handover_hold;
	typeof(vmfs_handover_share) *handover_share;
	typeof(vmfs_handover_offer) *handover_offer;
	typeof(vmfs_handover_end) *handover_end;
	typeof(vmfs_inode_key) *inode_key;
	int (*iget_key)(struct vmfs_fs *fs, const char *key, struct vmfs_inode **inode, struct err *err);
	/* For vmfs_read_begin() and vmfs_write_begin().  The place is valid as long as the file is held. */
	int (*place)(struct vmfs_inode *inode, bool write, size_t len, uint64_t off, struct bio_dev **dev,
		     uint64_t *dev_off);
	/* These two are in admin/stats.h. */
	struct lkm *(*get_host)(struct vmfs_fs *fs);
	void (*host_status)(struct vmfs_fs *fs, struct lkm_status *st);
};

struct vmfs_object {
	const struct vmfs_backend *backend; /* NULL: VMFS */
	/* Only of an inode: */
	atomic_uint pinned; /* vmfs_pin() */
	atomic_int users;   /* vmfs_share(): the readers, or -1 for a writer */
};

/* Adds an entry to *@list, which may be NULL at first. */
int vmfs_dirlist_add(struct vmfs_dirlist **list, const struct vmfs_dirlist_entry *e, struct err *err);
/* Describes the host of a heartbeat @slot that was read at @slot_voff.  Returns 1, or 0 if its generation @gen has
 * ended, or -errno.  @self may be NULL. */
int vmfs_describe_holder(struct lkm *self, const void *slot, uint64_t slot_voff, uint64_t gen,
			 struct vmfs_holder *holder, struct err *err);

#endif
