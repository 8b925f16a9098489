/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The settings in the FS descriptor: the label, and the unmap priority. */
#include <string.h>

#include "vmfs/fs/fs_priv.h"

/* Length of the UTF-8 character at @s, 0 if there is none. */
static size_t utf8_char(const unsigned char *s)
{
	size_t n = *s < 0x80 ? 1 : *s >> 5 == 6 ? 2 : *s >> 4 == 14 ? 3 : *s >> 3 == 30 ? 4 : 0;

	for (size_t i = 1; i < n; i++)
		if (s[i] >> 6 != 2)
			return 0;
	if ((n == 2 && s[0] < 0xC2) || (n == 3 && s[0] == 0xE0 && s[1] < 0xA0) ||
	    (n == 4 && ((s[0] == 0xF0 && s[1] < 0x90) || s[0] > 0xF4)))
		return 0;               /* longer than need be, or beyond Unicode */
	return n;
}

int vmfs_label_check(const char *label, struct err *err)
{
	const unsigned char *s = (const unsigned char *)label;

	if (strlen(label) > VMFS_LABEL_MAX)
		return err_set(err, ERR_INVALID, "label of %zu bytes, at most %u are possible",
			       strlen(label), VMFS_LABEL_MAX);
	while (*s) {
		size_t n = utf8_char(s);

		if (!n)
			return err_set(err, ERR_INVALID, "label is not UTF-8 at byte %td",
				       s - (const unsigned char *)label);
		if (*s < 0x20 || *s == 0x7F || *s == '/')
			return err_set(err, ERR_INVALID, "label holds %s",
				       *s == '/' ? "a slash" : "a control character");
		s += n;
	}
	return 0;
}

/* One sector, by compare-and-write: no lock is known to guard the descriptor. */
static int edit_desc(struct vmfs_fs *fs, void (*edit)(struct vmfs_desc *desc, const void *value), const void *value,
		     struct err *err)
{
	const uint32_t ss = vmfs_volume_sector(fs->vol);
	MEM_AUTO uint8_t *was = mem_aligned(4096, ss), *is = mem_aligned(4096, ss);
	struct vmfs_desc desc;
	int rc = was && is ? 0 : err_set(err, ERR_NOMEM, "FS descriptor");

	if (!rc && !fs->journaling)
		rc = err_set(err, ERR_READ_ONLY, "the volume is open read-only");
	if (!rc && !lkm_lease_ok(fs->host))
		rc = err_set(err, ERR_FENCED, "the lease on the volume is not proven");
	if (!rc)
		rc = vmfs_volume_read(fs->vol, was, ss, VMFS_DESC_VOFF, err);
	if (!rc)
		rc = vmfs_desc_decode(was, ss, &desc, err);
	if (rc)
		return rc;
	edit(&desc, value);
	memcpy(is, was, ss);
	vmfs_desc_encode(&desc, is);
	rc = vmfs_volume_compare_write(fs->vol, VMFS_DESC_VOFF, was, is, NULL, BIO_FUA, err);
	if (rc == -EILSEQ)
		return err_set(err, ERR_LOCK_HELD, "FS descriptor: another host changed it meanwhile");
	if (!rc) {
		pthread_mutex_lock(&fs->icache_mtx);
		edit(&fs->desc, value);
		pthread_mutex_unlock(&fs->icache_mtx);
	}
	return rc;
}

static void put_label(struct vmfs_desc *desc, const void *label)
{
	memset(desc->label, 0, sizeof(desc->label));
	memcpy(desc->label, label, strlen(label));
}

int native_set_label(struct vmfs_fs *fs, const char *label, struct err *err)
{
	return vmfs_label_check(label, err) ?: edit_desc(fs, put_label, label, err);
}

static void put_unmap(struct vmfs_desc *desc, const void *priority)
{
	desc->unmap_priority = (uint16_t)*(const enum vmfs_unmap_priority *)priority;
	desc->unmap_method = 0;
	desc->unmap_bandwidth = 0;
}

int native_set_unmap(struct vmfs_fs *fs, enum vmfs_unmap_priority priority, struct err *err)
{
	if (!fs->g.unmap_setting)
		return err_set(err, ERR_UNSUPPORTED, "cannot set the unmap priority: VMFS-%u has no such setting; use "
			       "the mount option unmap=RATE", fs->g.version);
	return edit_desc(fs, put_unmap, &priority, err);
}
