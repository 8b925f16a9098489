/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The calls of the file API that only VMFS implements, and what they mean for another kind of storage. */
#include "vmfs/fs/native.h"

static int refuse(const char *operation, struct err *err)
{
	return err_set(err, ERR_UNSUPPORTED, "cannot %s: that needs a VMFS datastore", operation);
}

/* ---- durability: another kind of storage has stored each change when it returns ---- */

int vmfs_sync(struct vmfs_fs *fs, struct err *err)
{
	return backend_of(fs) ? 0 : native_sync(fs, err);
}

int vmfs_sync_metadata(struct vmfs_fs *fs, struct err *err)
{
	return backend_of(fs) ? 0 : native_sync_metadata(fs, err);
}

int vmfs_fsync(struct vmfs_inode *inode, bool data_only, struct err *err)
{
	return backend_of(inode) ? 0 : native_fsync(inode, data_only, err);
}

int vmfs_commit(struct vmfs_inode *inode, struct err *err)
{
	return backend_of(inode) ? 0 : native_commit(inode, err);
}

bool vmfs_has_host_cache(const struct vmfs_fs *fs)
{
	return !backend_of(fs) && native_has_host_cache(fs);
}

int vmfs_await_stream(struct vmfs_inode *inode, struct err *err)
{
	return backend_of(inode) ? 0 : native_await_stream(inode, err);
}

int vmfs_await_streams(struct vmfs_fs *fs, struct err *err)
{
	return backend_of(fs) ? 0 : native_await_streams(fs, err);
}

int vmfs_stream_finish(struct vmfs_stream *s, struct vmfs_inode *inode, struct err *err)
{
	return backend_of(inode) ? 0 : native_stream_finish(s, inode, err);
}

void vmfs_stream_drain(struct vmfs_inode *inode)
{
	if (!backend_of(inode))
		native_stream_drain(inode);
}

/* ---- caching: it always has other hosts, and lets the kernel keep nothing ---- */

bool vmfs_others_may_write(struct vmfs_fs *fs)
{
	return backend_of(fs) || native_others_may_write(fs);
}

int vmfs_turn_begin(struct vmfs_fs *fs, struct err *err)
{
	return backend_of(fs) ? 0 : native_turn_begin(fs, err);
}

void vmfs_turn_end(struct vmfs_fs *fs)
{
	if (!backend_of(fs))
		native_turn_end(fs);
}

bool vmfs_turn_is_quiet(const struct vmfs_fs *fs)
{
	return !backend_of(fs) && native_turn_is_quiet(fs);
}

unsigned vmfs_turn_keep_ms(const struct vmfs_fs *fs)
{
	return backend_of(fs) ? 0 : native_turn_keep_ms(fs);
}

bool vmfs_lend(struct vmfs_inode *inode, uint64_t who)
{
	return !backend_of(inode) && native_lend(inode, who);
}

unsigned vmfs_lent_ms(struct vmfs_inode *inode, uint64_t who)
{
	return backend_of(inode) ? 0 : native_lent_ms(inode, who);
}

unsigned vmfs_held_ms(const struct vmfs_inode *inode)
{
	return backend_of(inode) ? 0 : native_held_ms(inode);
}

int vmfs_handover_prepare(struct vmfs_handover *h, struct err *err)
{
	return backend_of(h->fs) ? 0 : native_handover_prepare(h, err);
}

int vmfs_other_holder(struct vmfs_inode *inode, struct vmfs_holder *holder, struct err *err)
{
	return backend_of(inode) ? 0 : native_other_holder(inode, holder, err);
}

void vmfs_request_yield(struct vmfs_inode *inode)
{
	if (!backend_of(inode))
		native_request_yield(inode);
}

bool vmfs_is_wanted(struct vmfs_inode *inode)
{
	return !backend_of(inode) && native_is_wanted(inode);
}

/* ---- devices: it has none ---- */

struct vmfs_volume *vmfs_get_volume(struct vmfs_fs *fs)
{
	return backend_of(fs) ? NULL : native_get_volume(fs);
}

struct vmfs_catalog *vmfs_get_catalog(const struct vmfs_fs *fs)
{
	return backend_of(fs) ? NULL : native_get_catalog(fs);
}

bool vmfs_is_overlaid(const struct vmfs_fs *fs)
{
	return !backend_of(fs) && native_is_overlaid(fs);
}

bool vmfs_is_local(struct vmfs_fs *fs)
{
	return !backend_of(fs) && native_is_local(fs);
}

bool vmfs_allows_volatile_pr(struct vmfs_fs *fs)
{
	return !backend_of(fs) && native_allows_volatile_pr(fs);
}

uint64_t vmfs_free_bytes_hint(struct vmfs_fs *fs)
{
	return backend_of(fs) ? 0 : native_free_bytes_hint(fs);
}

void vmfs_note_writes(struct vmfs_fs *fs, int n)
{
	if (!backend_of(fs))
		native_note_writes(fs, n);
}

void vmfs_read_end(struct vmfs_inode *inode)
{
	if (!backend_of(inode))
		native_read_end(inode);
}

bool vmfs_write_touch(struct vmfs_inode *inode)
{
	return backend_of(inode) || native_write_touch(inode);
}

int vmfs_dirlist_verify(struct vmfs_inode *dir, const struct vmfs_dirlist *list, struct err *err)
{
	return backend_of(dir) ? 0 : native_dirlist_verify(dir, list, err);
}

void vmfs_verify_holes(struct vmfs_inode *inode)
{
	if (!backend_of(inode))
		native_verify_holes(inode);
}

ssize_t vmfs_copy(struct vmfs_inode *inode, uint64_t off, struct vmfs_inode *from, uint64_t from_off, size_t len,
		  struct err *err)
{
	if (backend_of(inode) || backend_of(from))
		return -EOPNOTSUPP;
	return native_copy(inode, off, from, from_off, len, err);
}

int vmfs_verify(struct vmfs_inode *inode, struct vmfs_damage **damage, size_t *count, struct err *err)
{
	if (!backend_of(inode))
		return native_verify(inode, damage, count, err);
	if (damage)
		*damage = NULL;
	if (count)
		*count = 0;
	return 0;
}

/* ---- refusals ---- */

int vmfs_statfs_details(struct vmfs_fs *fs, struct vmfs_statfs_details *d, struct err *err)
{
	if (backend_of(fs))
		return refuse("count the metadata", err);
	return native_statfs_details(fs, d, err);
}

int vmfs_grow(struct vmfs_fs *fs, const struct vmfs_grow_params *params, struct vmfs_grow_result *res, struct err *err)
{
	if (backend_of(fs))
		return refuse("grow the volume", err);
	return native_grow(fs, params, res, err);
}

int vmfs_reclaim(struct vmfs_fs *fs, unsigned unit, const struct progress *progress, uint64_t *bytes, struct err *err)
{
	if (backend_of(fs))
		return refuse("reclaim space", err);
	return native_reclaim(fs, unit, progress, bytes, err);
}

int vmfs_set_unmap(struct vmfs_fs *fs, enum vmfs_unmap_priority priority, struct err *err)
{
	if (backend_of(fs))
		return refuse("set the unmap priority", err);
	return native_set_unmap(fs, priority, err);
}

int vmfs_reload_unmap(struct vmfs_fs *fs, struct err *err)
{
	if (backend_of(fs))
		return refuse("read the unmap priority", err);
	return native_reload_unmap(fs, err);
}

int vmfs_break_lvm_lock(struct vmfs_fs *fs, unsigned *broken, struct err *err)
{
	if (backend_of(fs))
		return refuse("unlock the LVM", err);
	return native_break_lvm_lock(fs, broken, err);
}

int vmfs_set_label(struct vmfs_fs *fs, const char *label, struct err *err)
{
	if (backend_of(fs))
		return refuse("change the label", err);
	return native_set_label(fs, label, err);
}

int vmfs_create_rdm(struct vmfs_inode *dir, const char *name, const struct vmfs_cred *cred, const char *device,
		    const char *root, uint64_t bytes, struct err *err)
{
	if (backend_of(dir))
		return refuse("create a raw device mapping", err);
	return native_create_rdm(dir, name, cred, device, root, bytes, err);
}
