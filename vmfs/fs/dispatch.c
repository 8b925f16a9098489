/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Passes each call of the file API to VMFS, or to the backend that has created its object. */
#include "vmfs/fs/native.h"

#define IMPLEMENTATION(object, name) (backend_of(object) ? backend_of(object)->name : native_##name)

bool vmfs_is_native(const struct vmfs_fs *fs)
{
	return !backend_of(fs);
}

int vmfs_close(struct vmfs_fs *fs, struct err *err)
{
	return IMPLEMENTATION(fs, close)(fs, err);
}

void vmfs_get_info(const struct vmfs_fs *fs, struct vmfs_fs_info *info)
{
	IMPLEMENTATION(fs, get_info)(fs, info);
}

int vmfs_statfs(struct vmfs_fs *fs, struct vmfs_statfs *st, struct err *err)
{
	return IMPLEMENTATION(fs, statfs)(fs, st, err);
}

enum vmfs_lease vmfs_lease(const struct vmfs_fs *fs)
{
	return IMPLEMENTATION(fs, lease)(fs);
}

int vmfs_lease_check(struct vmfs_fs *fs, struct err *err)
{
	return IMPLEMENTATION(fs, lease_check)(fs, err);
}

void vmfs_refuse_waits(struct vmfs_fs *fs, bool refuse)
{
	IMPLEMENTATION(fs, refuse_waits)(fs, refuse);
}

void vmfs_quit_flag(struct vmfs_fs *fs, const _Atomic bool *flag)
{
	IMPLEMENTATION(fs, quit_flag)(fs, flag);
}

void vmfs_set_turn_ops(struct vmfs_fs *fs, const struct vmfs_turn_ops *ops, void *ctx)
{
	IMPLEMENTATION(fs, set_turn_ops)(fs, ops, ctx);
}

int vmfs_iget(struct vmfs_fs *fs, uint32_t id, uint32_t generation, struct vmfs_inode **inode, struct err *err)
{
	return IMPLEMENTATION(fs, iget)(fs, id, generation, inode, err);
}

struct vmfs_inode *vmfs_igrab(struct vmfs_inode *inode)
{
	return IMPLEMENTATION(inode, igrab)(inode);
}

void vmfs_iput(struct vmfs_inode *inode, uint64_t n)
{
	IMPLEMENTATION(inode, iput)(inode, n);
}

uint32_t vmfs_inode_id(const struct vmfs_inode *inode)
{
	return IMPLEMENTATION(inode, inode_id)(inode);
}

int vmfs_getattr(struct vmfs_inode *inode, struct vmfs_attr *attr, struct err *err)
{
	return IMPLEMENTATION(inode, getattr)(inode, attr, err);
}

void vmfs_attr_known(struct vmfs_inode *inode, struct vmfs_attr *attr)
{
	IMPLEMENTATION(inode, attr_known)(inode, attr);
}

int vmfs_setattr(struct vmfs_inode *inode, unsigned mask, struct vmfs_attr *attr, struct err *err)
{
	return IMPLEMENTATION(inode, setattr)(inode, mask, attr, err);
}

int vmfs_lookup(struct vmfs_inode *dir, const char *name, struct vmfs_inode **inode, struct err *err)
{
	return IMPLEMENTATION(dir, lookup)(dir, name, inode, err);
}

int vmfs_create(struct vmfs_inode *dir, const char *name, uint32_t mode, const struct vmfs_cred *cred,
		struct vmfs_inode **inode, struct err *err)
{
	return IMPLEMENTATION(dir, create)(dir, name, mode, cred, inode, err);
}

int vmfs_create_held(struct vmfs_inode *dir, const char *name, uint32_t mode, const struct vmfs_cred *cred,
		     struct vmfs_inode **inode, struct err *err)
{
	return IMPLEMENTATION(dir, create_held)(dir, name, mode, cred, inode, err);
}

int vmfs_mkdir(struct vmfs_inode *dir, const char *name, uint32_t mode, const struct vmfs_cred *cred,
	       struct vmfs_inode **inode, struct err *err)
{
	return IMPLEMENTATION(dir, mkdir)(dir, name, mode, cred, inode, err);
}

int vmfs_symlink(struct vmfs_inode *dir, const char *name, const char *target, const struct vmfs_cred *cred,
		 struct vmfs_inode **inode, struct err *err)
{
	return IMPLEMENTATION(dir, symlink)(dir, name, target, cred, inode, err);
}

int vmfs_readlink(struct vmfs_inode *inode, char **target, struct err *err)
{
	return IMPLEMENTATION(inode, readlink)(inode, target, err);
}

int vmfs_unlink(struct vmfs_inode *dir, const char *name, struct err *err)
{
	return IMPLEMENTATION(dir, unlink)(dir, name, err);
}

int vmfs_rmdir(struct vmfs_inode *dir, const char *name, struct err *err)
{
	return IMPLEMENTATION(dir, rmdir)(dir, name, err);
}

int vmfs_rename(struct vmfs_inode *from, const char *name, struct vmfs_inode *to, const char *newname, unsigned flags,
		struct err *err)
{
	return IMPLEMENTATION(from, rename)(from, name, to, newname, flags, err);
}

int vmfs_readdir(struct vmfs_inode *dir, struct vmfs_dirlist **list, struct err *err)
{
	return IMPLEMENTATION(dir, readdir)(dir, list, err);
}

ssize_t vmfs_read(struct vmfs_inode *inode, void *buf, size_t len, uint64_t off, struct err *err)
{
	return IMPLEMENTATION(inode, read)(inode, buf, len, off, err);
}

int vmfs_write_many(struct vmfs_inode *inode, struct vmfs_piece *pieces, size_t n, struct err *err)
{
	return IMPLEMENTATION(inode, write_many)(inode, pieces, n, err);
}

ssize_t vmfs_append(struct vmfs_inode *inode, const void *buf, size_t len, uint64_t *off, struct err *err)
{
	return IMPLEMENTATION(inode, append)(inode, buf, len, off, err);
}

int vmfs_fallocate(struct vmfs_inode *inode, unsigned flags, uint64_t off, uint64_t len,
		   const struct progress *progress, struct err *err)
{
	return IMPLEMENTATION(inode, fallocate)(inode, flags, off, len, progress, err);
}

int vmfs_map(struct vmfs_inode *inode, uint64_t off, uint64_t len, struct vmfs_extent *ext, int max, struct err *err)
{
	return IMPLEMENTATION(inode, map)(inode, off, len, ext, max, err);
}

int vmfs_seek_data(struct vmfs_inode *inode, uint64_t off, uint64_t *found, struct err *err)
{
	return IMPLEMENTATION(inode, seek_data)(inode, off, found, err);
}

int vmfs_seek_hole(struct vmfs_inode *inode, uint64_t off, uint64_t *found, struct err *err)
{
	return IMPLEMENTATION(inode, seek_hole)(inode, off, found, err);
}

int vmfs_hold(struct vmfs_inode *inode, struct err *err)
{
	return IMPLEMENTATION(inode, hold)(inode, err);
}

void vmfs_unhold(struct vmfs_inode *inode)
{
	IMPLEMENTATION(inode, unhold)(inode);
}

bool vmfs_is_held(const struct vmfs_inode *inode)
{
	return IMPLEMENTATION(inode, is_held)(inode);
}

int vmfs_hold_shared(struct vmfs_inode *inode, struct err *err)
{
	return IMPLEMENTATION(inode, hold_shared)(inode, err);
}

void vmfs_unhold_shared(struct vmfs_inode *inode)
{
	IMPLEMENTATION(inode, unhold_shared)(inode);
}

uint64_t vmfs_content_version(struct vmfs_inode *inode, bool claim)
{
	return IMPLEMENTATION(inode, content_version)(inode, claim);
}

int vmfs_file_holder(struct vmfs_fs *fs, const char *path, bool (*open_here)(void *ctx, uint32_t id), void *ctx,
		     struct vmfs_holder *holder, struct err *err)
{
	return IMPLEMENTATION(fs, file_holder)(fs, path, open_here, ctx, holder, err);
}

int vmfs_file_readers(struct vmfs_fs *fs, const char *path, struct vmfs_readers *readers, struct err *err)
{
	return IMPLEMENTATION(fs, file_readers)(fs, path, readers, err);
}

int vmfs_handover_address(struct vmfs_fs *fs, uint64_t *slot, uint64_t *generation, struct err *err)
{
	return IMPLEMENTATION(fs, handover_address)(fs, slot, generation, err);
}

int vmfs_handover_hold(struct vmfs_handover *h, struct vmfs_inode *inode, struct err *err)
{
	return IMPLEMENTATION(h->fs, handover_hold)(h, inode, err);
}

int vmfs_handover_share(struct vmfs_handover *h, struct vmfs_inode *inode, struct err *err)
{
	return IMPLEMENTATION(h->fs, handover_share)(h, inode, err);
}

int vmfs_handover_offer(struct vmfs_handover *h, uint64_t slot, uint64_t generation, struct err *err)
{
	return IMPLEMENTATION(h->fs, handover_offer)(h, slot, generation, err);
}

void vmfs_handover_end(struct vmfs_handover *h)
{
	if (h->fs)
		IMPLEMENTATION(h->fs, handover_end)(h);
}

/* ---- calls that a backend gets in a simpler form ---- */

int vmfs_lookup_name(struct vmfs_inode *dir, const char *name, struct vmfs_inode **inode, bool *known, struct err *err)
{
	if (!backend_of(dir))
		return native_lookup_name(dir, name, inode, known, err);
	if (known)
		*known = false; /* saves a second request for the attributes */
	return vmfs_lookup(dir, name, inode, err);
}

ssize_t vmfs_write(struct vmfs_inode *inode, const void *buf, size_t len, uint64_t off, struct err *err)
{
	int r;

	if (!backend_of(inode))
		return native_write(inode, buf, len, off, err);
	r = vmfs_write_many(inode, &(struct vmfs_piece){ buf, len, off }, 1, err);
	return r ? r : (ssize_t)len;
}

ssize_t vmfs_stream_write(struct vmfs_stream *s, struct vmfs_inode *inode, const void *buf, size_t len, uint64_t off,
			  struct err *err)
{
	if (backend_of(inode))
		return vmfs_write(inode, buf, len, off, err);
	return native_stream_write(s, inode, buf, len, off, err);
}

int vmfs_read_begin(struct vmfs_inode *inode, size_t len, uint64_t off, struct bio_dev **dev, uint64_t *dev_off)
{
	if (backend_of(inode))
		return backend_of(inode)->place(inode, false, len, off, dev, dev_off);
	return native_read_begin(inode, len, off, dev, dev_off);
}

int vmfs_write_begin(struct vmfs_inode *inode, size_t len, uint64_t off, struct bio_dev **dev, uint64_t *dev_off)
{
	if (backend_of(inode))
		return backend_of(inode)->place(inode, true, len, off, dev, dev_off);
	return native_write_begin(inode, len, off, dev, dev_off);
}

void vmfs_inode_key(struct vmfs_inode *inode, char key[VMFS_KEY_BYTES])
{
	*key = '\0';
	if (backend_of(inode))
		backend_of(inode)->inode_key(inode, key);
}

int vmfs_iget_key(struct vmfs_fs *fs, uint32_t id, uint32_t generation, const char *key, struct vmfs_inode **inode,
		  struct err *err)
{
	if (backend_of(fs))
		return backend_of(fs)->iget_key(fs, key, inode, err);
	return native_iget(fs, id, generation, inode, err);
}
