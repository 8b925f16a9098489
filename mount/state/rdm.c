/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Raw device mappings: making them, and reading through them where the LUN is here. */
#include "mount/state/rdm.h"

#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "mount/vdisk/vdisk_live_priv.h"

void rdm_describe(struct vmfs_inode *inode, const char *root, bool resolve, json_t *res)
{
	json_t *o = js_obj(res, "rdm");
	struct lvm_scsi_id id;
	char text[128], path[512], vml[LVM_VML_TEXT];
	struct err err;

	if (vmfs_rdm_identity(inode, &id, &err)) {
		js_str(o, "error", err.msg);
		return;
	}
	lvm_scsi_id_format(&id, text, sizeof(text));
	js_str(o, "identity", text);
	lvm_scsi_id_vml(&id, vml);
	if (*vml)
		js_str(o, "vml", vml);
	js_u64(o, "type", id.type);
	js_u64(o, "lun", id.lun);
	js_str(o, "vendor", id.vendor);
	js_str(o, "model", id.model);
	js_str(o, "revision", id.revision);
	if (resolve && vmfs_find_lun(&id, root, path, sizeof(path), &err) == 0)
		js_str(o, "device", path);
	else if (resolve)
		js_str(o, "problem", err.msg);
}

void mnt_rdm_describe_fencing(struct vmfs_fs *fs, json_t *res)
{
	json_t *rdm = json_object_get(res, "rdm");
	const char *device = js_string(rdm, "device");
	struct err why;
	int r;

	if (!device)
		return;
	r = snap_vmfs_check_fencing(fs, device, &why);
	js_bool(rdm, "fenced", !r);
	if (r)
		js_str(rdm, "why_unfenced", why.msg);
}

int rdm_open(struct vmfs_inode *inode, const char *root, struct rdm *lun, struct err *err)
{
	const struct bio_open_params p = { .engine = BIO_ENGINE_SYNC };
	struct lvm_scsi_id id;
	struct vmfs_attr a;
	char path[512];
	int r = vmfs_getattr(inode, &a, err);

	if (!r)
		r = vmfs_rdm_identity(inode, &id, err);
	if (!r)
		r = vmfs_find_lun(&id, root, path, sizeof(path), err);
	if (!r)
		r = bio_open(path, &p, &lun->dev, err);
	if (r)
		return r;
	lun->size = min_u64(a.size, bio_info(lun->dev)->size_bytes);
	return 0;
}

ssize_t rdm_read(const struct rdm *lun, void *buf, size_t len, uint64_t off, struct err *err)
{
	uint32_t sector = bio_info(lun->dev)->sector_size;
	uint64_t start = round_down(off, sector);
	MEM_AUTO uint8_t *whole = NULL;
	size_t span;
	int r;

	if (off >= lun->size)
		return 0;
	len = (size_t)min_u64(len, lun->size - off);
	if (start == off && len % sector == 0) {
		r = bio_pread(lun->dev, buf, len, off, err);
		return r ? r : (ssize_t)len;
	}
	span = (size_t)(round_up(off + len, sector) - start);
	whole = mem_aligned(MNT_PAGE, span);
	if (!whole)
		return err_set(err, ERR_NOMEM, "%zu bytes of a LUN", len);
	r = bio_pread(lun->dev, whole, span, start, err);
	if (r)
		return r;
	memcpy(buf, whole + (off - start), len);
	return (ssize_t)len;
}

int verb_rdm(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	const struct vdisk_live_names names = { .changed = env->changed, .ctx = env->ctx, .root = env->root };
	char path[ARG_PATH_MAX], device[ARG_PATH_MAX];
	struct snap_store *s;
	uint64_t bytes = 0;
	int r = arg_str(args, "path", true, path, sizeof(path), err);

	(void)fd;
	if (!r)
		r = arg_str(args, "device", true, device, sizeof(device), err);
	if (!r && (path[0] != '/' || (device[0] != '/' && !bio_is_url(device))))
		r = err_set(err, ERR_INVALID, "%s, %s: absolute paths are expected", path, device);
	if (!r)
		r = live_store(env->fs, &names, &s, err);
	if (r)
		return r;
	r = s->ops->map_lun(s, path, device, &bytes, err);
	snap_store_close(s);
	js_u64(res, "bytes", bytes);
	return r;
}
