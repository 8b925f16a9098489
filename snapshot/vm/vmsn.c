/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * State files of snapshots.  The frame is VMware's as memory forensics knows it (format/vmdk.md 8.4): header,
 * groups, tags.  Ours have one group with one tag: the configuration, as it was.
 */
#include <string.h>

#include "common/le.h"
#include "common/mem.h"
#include "snapshot/vm/vm.h"

#define VMSN_MAGIC 0xbed2bed2u          /* with 64-bit sizes */
#define VMSN_LARGE 0x3fu                /* flags of a tag whose size follows; no indices */
#define VMSN_MAX ((size_t)2 << 20)

struct vmsn_disk {
	le32 magic, unknown, groups;
	char group[64];
	le64 tags_off, tags_len;
	uint8_t tag_flags, tag_name_len;
	char tag_name[6];
	uint8_t data_len[8], memory_len[8];
	uint8_t pad_len[2];
	/* the configuration, a zero byte */
};
#define VMSN_TAGS 92u
_Static_assert(offsetof(struct vmsn_disk, tag_flags) == VMSN_TAGS, "vmsn tags");
_Static_assert(sizeof(struct vmsn_disk) == VMSN_TAGS + 26, "vmsn");
static const char group_name[] = "cfg", tag_name[6] = { 'v', 'm', 'x', 'c', 'f', 'g' };

int vmsn_write(struct snap_store *s, const char *path, const char *vmx, size_t len, struct err *err)
{
	struct vmsn_disk h = { .magic = le32_of(VMSN_MAGIC), .groups = le32_of(1),
			       .tags_off = le64_of(VMSN_TAGS), .tag_flags = VMSN_LARGE,
			       .tag_name_len = sizeof(tag_name) };
	MEM_AUTO uint8_t *buf = mem_zalloc(sizeof(h) + len + 1);

	if (!buf)
		return err_set(err, ERR_NOMEM, "%s", path);
	memcpy(h.group, group_name, sizeof(group_name));
	memcpy(h.tag_name, tag_name, sizeof(tag_name));
	h.tags_len = le64_of(sizeof(h) - VMSN_TAGS + len + 1);
	le64_put(h.data_len, len);
	le64_put(h.memory_len, len);
	memcpy(buf, &h, sizeof(h));
	memcpy(buf + sizeof(h), vmx, len);
	return ss_replace_file(s, path, buf, sizeof(h) + len + 1, err);
}

static bool is_ours(const struct vmsn_disk *h)
{
	return le32_get(h->magic) == VMSN_MAGIC && le32_get(h->groups) == 1 &&
	       memcmp(h->group, group_name, sizeof(group_name)) == 0 && le64_get(h->tags_off) == VMSN_TAGS &&
	       h->tag_flags == VMSN_LARGE && h->tag_name_len == sizeof(tag_name) &&
	       memcmp(h->tag_name, tag_name, sizeof(tag_name)) == 0;
}

/* ESX's may be as large as a guest's memory. */
static int read_header(struct snap_store *s, const char *path, struct vmsn_disk *h, struct err *err)
{
	struct snap_file *f;
	int r = sf_open(s, path, 0, &f, err);

	if (r)
		return r;
	r = sf_read_padded(f, h, sizeof(*h), 0, err);
	sf_close(f);
	return r || is_ours(h) ? r : err_set(err, ERR_UNSUPPORTED, "%s is not a snapshot state file written by Lunette", path);
}

int vmsn_read(struct snap_store *s, const char *path, char **vmx, size_t *len, struct err *err)
{
	MEM_AUTO char *data = NULL;
	struct vmsn_disk h;
	size_t size;
	uint64_t n;
	int r = read_header(s, path, &h, err);

	if (!r)
		r = ss_read_file(s, path, VMSN_MAX, &data, &size, err);
	if (r)
		return r;
	n = le64_at(h.data_len);
	if (size <= sizeof(h) || n != size - sizeof(h) - 1 || n > DICT_MAX_BYTES)
		return err_set(err, ERR_CORRUPT, "%s: a configuration of %llu bytes in %zu", path,
			       (unsigned long long)n, size);
	*vmx = mem_alloc((size_t)n + 1);
	if (!*vmx)
		return err_set(err, ERR_NOMEM, "%s", path);
	memcpy(*vmx, data + sizeof(h), (size_t)n);
	(*vmx)[n] = '\0';
	*len = (size_t)n;
	return 0;
}

int snap_vmsn_config(struct snap_store *s, const char *path, struct dict **config, struct err *err)
{
	MEM_AUTO char *text = NULL;
	size_t len = 0;
	const int r = vmsn_read(s, path, &text, &len, err);

	return r ? r : dict_parse(text, len, config, err);
}

int snap_vmsn_edit(struct snap_store *s, const char *path, snap_vmx_editor *edit, const void *ctx, struct err *err)
{
	MEM_AUTO char *old = NULL, *text = NULL;
	struct dict *d = NULL;
	size_t len = 0;
	int r = vmsn_read(s, path, &old, &len, err);

	if (r)
		return r == -EOPNOTSUPP || r == -EUCLEAN ? 0 : r;
	r = dict_parse(old, len, &d, err);
	if (!r)
		r = edit(ctx, d, err);
	if (!r)
		r = dict_text(d, &text, &len, err);
	if (!r && strcmp(old, text) != 0)
		r = vmsn_write(s, path, text, len, err);
	dict_free(d);
	return r;
}
