/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* VMFS's own implementation of the file API.  Each function is described under its public name. */
#ifndef LUNETTE_VMFS_NATIVE_H
#define LUNETTE_VMFS_NATIVE_H

#include "vmfs/backend.h"
#include "vmfs/fs/rescue/catalog.h"

typeof(vmfs_allows_volatile_pr) native_allows_volatile_pr;
typeof(vmfs_append) native_append;
typeof(vmfs_attr_known) native_attr_known;
typeof(vmfs_await_stream) native_await_stream;
typeof(vmfs_await_streams) native_await_streams;
typeof(vmfs_break_lvm_lock) native_break_lvm_lock;
typeof(vmfs_close) native_close;
typeof(vmfs_commit) native_commit;
typeof(vmfs_content_version) native_content_version;
typeof(vmfs_copy) native_copy;
typeof(vmfs_create) native_create;
typeof(vmfs_create_held) native_create_held;
typeof(vmfs_create_rdm) native_create_rdm;
typeof(vmfs_dirlist_verify) native_dirlist_verify;
typeof(vmfs_fallocate) native_fallocate;
typeof(vmfs_file_holder) native_file_holder;
typeof(vmfs_file_readers) native_file_readers;
typeof(vmfs_free_bytes_hint) native_free_bytes_hint;
typeof(vmfs_fsync) native_fsync;
typeof(vmfs_get_catalog) native_get_catalog;
typeof(vmfs_get_info) native_get_info;
typeof(vmfs_get_volume) native_get_volume;
typeof(vmfs_getattr) native_getattr;
typeof(vmfs_grow) native_grow;
typeof(vmfs_handover_address) native_handover_address;
typeof(vmfs_handover_end) native_handover_end;
typeof(vmfs_handover_hold) native_handover_hold;
typeof(vmfs_handover_offer) native_handover_offer;
typeof(vmfs_handover_prepare) native_handover_prepare;
typeof(vmfs_handover_share) native_handover_share;
typeof(vmfs_has_host_cache) native_has_host_cache;
typeof(vmfs_held_ms) native_held_ms;
typeof(vmfs_hold) native_hold;
typeof(vmfs_hold_shared) native_hold_shared;
typeof(vmfs_iget) native_iget;
typeof(vmfs_igrab) native_igrab;
typeof(vmfs_inode_id) native_inode_id;
typeof(vmfs_iput) native_iput;
typeof(vmfs_is_held) native_is_held;
typeof(vmfs_is_local) native_is_local;
typeof(vmfs_is_overlaid) native_is_overlaid;
typeof(vmfs_is_wanted) native_is_wanted;
typeof(vmfs_lease) native_lease;
typeof(vmfs_lease_check) native_lease_check;
typeof(vmfs_lend) native_lend;
typeof(vmfs_lent_ms) native_lent_ms;
typeof(vmfs_lookup) native_lookup;
typeof(vmfs_lookup_name) native_lookup_name;
typeof(vmfs_map) native_map;
typeof(vmfs_mkdir) native_mkdir;
typeof(vmfs_note_writes) native_note_writes;
typeof(vmfs_other_holder) native_other_holder;
typeof(vmfs_others_may_write) native_others_may_write;
typeof(vmfs_quit_flag) native_quit_flag;
typeof(vmfs_read) native_read;
typeof(vmfs_read_begin) native_read_begin;
typeof(vmfs_read_end) native_read_end;
typeof(vmfs_readdir) native_readdir;
typeof(vmfs_readlink) native_readlink;
typeof(vmfs_reclaim) native_reclaim;
typeof(vmfs_refuse_waits) native_refuse_waits;
typeof(vmfs_reload_unmap) native_reload_unmap;
typeof(vmfs_rename) native_rename;
typeof(vmfs_request_yield) native_request_yield;
typeof(vmfs_rmdir) native_rmdir;
typeof(vmfs_seek_data) native_seek_data;
typeof(vmfs_seek_hole) native_seek_hole;
typeof(vmfs_set_label) native_set_label;
typeof(vmfs_set_turn_ops) native_set_turn_ops;
typeof(vmfs_set_unmap) native_set_unmap;
typeof(vmfs_setattr) native_setattr;
typeof(vmfs_statfs) native_statfs;
typeof(vmfs_statfs_details) native_statfs_details;
typeof(vmfs_stream_drain) native_stream_drain;
typeof(vmfs_stream_finish) native_stream_finish;
typeof(vmfs_stream_write) native_stream_write;
typeof(vmfs_symlink) native_symlink;
typeof(vmfs_sync) native_sync;
typeof(vmfs_sync_metadata) native_sync_metadata;
typeof(vmfs_turn_begin) native_turn_begin;
typeof(vmfs_turn_end) native_turn_end;
typeof(vmfs_turn_is_quiet) native_turn_is_quiet;
typeof(vmfs_turn_keep_ms) native_turn_keep_ms;
typeof(vmfs_unhold) native_unhold;
typeof(vmfs_unhold_shared) native_unhold_shared;
typeof(vmfs_unlink) native_unlink;
typeof(vmfs_verify) native_verify;
typeof(vmfs_verify_holes) native_verify_holes;
typeof(vmfs_write) native_write;
typeof(vmfs_write_begin) native_write_begin;
typeof(vmfs_write_many) native_write_many;
typeof(vmfs_write_touch) native_write_touch;

/* @object is a struct vmfs_fs or a struct vmfs_inode.  NULL: it is of VMFS. */
static inline const struct vmfs_backend *backend_of(const void *object)
{
	return ((const struct vmfs_object *)object)->backend;
}

#endif
