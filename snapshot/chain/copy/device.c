/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Copies a disk onto a block device, such as a logical volume. */
#include <inttypes.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/chain/copy/disk_copy.h"

#define SIGNATURE_BYTES (32 * MIB) /* reaches the heartbeats of a VMFS volume that has lost its headers */

/* Partition tables, file systems and RAID members all have something near the start or the end. */
static int check_blank(struct snap_file *f, const char *device, uint64_t bytes, struct err *err)
{
	MEM_AUTO char *buf = mem_alloc(MIB);

	if (!buf)
		return err_set(err, ERR_NOMEM, "%s", device);
	for (uint64_t off = 0; off < bytes; off += MIB) {
		int r;

		if (off >= SIGNATURE_BYTES)
			off = max_u64(off, bytes - MIB);
		r = sf_read_padded(f, buf, MIB, off, err);
		if (r)
			return r;
		if (!mem_is_zero(buf, MIB))
			return err_set(err, ERR_REFUSED, "%s holds data; --overwrite replaces it", device);
	}
	return 0;
}

static int write_device(struct snap_disk *d, struct snap_store *host, const struct snap_device_params *device,
			struct disk_resume *resume, const struct snap_clone_params *p, struct err *err)
{
	struct disk_copy_target to = { 0 };
	uint64_t bytes = 0;
	/* QEMU locks an image itself. */
	int r = sf_open(host, device->path, SNAP_CLAIM | (p->image_format ? SNAP_LOOK : SNAP_WRITE), &to.raw, err);

	if (r)
		return r == -EBUSY ? err_set(err, ERR_BUSY, "%s is mounted or in use", device->path) : r;
	r = sf_size(to.raw, &bytes, err);
	if (!r && !p->image_format && bytes < snap_disk_bytes(d))
		r = err_set(err, ERR_NO_SPACE, "%s has %" PRIu64 " bytes, but the disk has %" PRIu64, device->path,
			    bytes, snap_disk_bytes(d));
	if (!r && !device->overwrite)
		r = check_blank(to.raw, device->path, bytes, err);
	if (!r && p->image_format)
		r = disk_copy_to_image(d, device->path, resume, p, NULL, err);
	else if (!r)
		r = disk_copy(d, &to, resume, p, NULL, err);
	sf_close(to.raw);
	return r;
}

int snap_disk_write_device(struct snap_disk *d, struct snap_store *host, const struct snap_device_params *device,
			   const struct snap_clone_params *p, struct err *err)
{
	struct disk_resume resume;
	struct snap_file *mark;
	uint64_t saved = 1;
	int r = disk_copy_check_source(d, p->progress, err);

	if (r)
		return r;
	if (!p->resume) {
		(void)unlink(device->state_file);
		return write_device(d, host, device, NULL, p, err);
	}
	r = sf_open(host, device->state_file, SNAP_WRITE | (ss_exists(host, device->state_file) ? 0 : SNAP_CREATE),
		    &mark, err);
	if (r)
		return r;
	r = disk_resume_load(&resume, d, p, mark, err);
	if (!r)
		r = write_device(d, host, device, &resume, p, err);
	if (resume.disproved) {
		r = disk_resume_reset(&resume, err);
		if (!r)
			r = write_device(d, host, device, &resume, p, err);
	}
	(void)sf_size(mark, &saved, NULL);
	if (!r || !saved)
		(void)unlink(device->state_file);
	else
		err_wrap(err, "the state of the copy is in %s", device->state_file);
	ranges_free(&resume.remaining);
	sf_close(mark);
	return r;
}
