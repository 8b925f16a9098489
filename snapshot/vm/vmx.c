/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reading and replacing .vmx files, and finding the disks in them. */
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/checked.h"
#include "common/dict.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/str.h"
#include "snapshot/store/store.h"
#include "snapshot/vm/vmx_patch.h"

struct text {
	char *data;
	size_t len;
};

static int read_text(struct snap_store *s, const char *path, struct text *t, struct err *err)
{
	return ss_read_file(s, path, DICT_MAX_BYTES, &t->data, &t->len, err);
}

static bool same_text(const struct text *a, const struct text *b)
{
	return a->len == b->len && memcmp(a->data, b->data, a->len) == 0;
}

int snap_vmx_read(struct snap_store *s, const char *path, struct dict **d, struct err *err)
{
	struct text t;
	int r = read_text(s, path, &t, err);

	*d = NULL;
	if (r)
		return r;
	r = dict_parse(t.data, t.len, d, err);
	if (r)
		err_wrap(err, "%s", path);
	mem_free(t.data);
	return r;
}

int snap_vmx_write(struct snap_store *s, const char *path, const struct dict *d, struct err *err)
{
	MEM_AUTO char *text = NULL;
	size_t len;
	int r = dict_text(d, &text, &len, err);

	if (!r)
		r = ss_replace_file(s, path, text, len, err);
	return r == -ENOSPC ? snap_vmx_patch(s, path, text, err) : r;
}

/* Fallback without an atomic exchange: an update between the check and the rename is lost. */
static int rename_if_unchanged(struct snap_store *s, const char *tmp, const char *path, const struct text *expected,
			       struct err *err)
{
	struct text now = { 0 };
	int r = read_text(s, path, &now, err);

	if (!r)
		r = same_text(&now, expected) ? s->ops->rename(s, tmp, path, err) : 1;
	mem_free(now.data);
	return r;
}

/*
 * Move @tmp, which holds @staged, to @path if that still holds @expected.  Returns 1 if another
 * writer came first; its version is then back in place.  Both texts may be replaced.
 */
static int swap_if_unchanged(struct snap_store *s, const char *tmp, const char *path, struct text *staged,
			     struct text *expected, struct err *err)
{
	for (int conflict = 0;; conflict = 1) {
		struct text displaced;
		int r = s->ops->exchange ? s->ops->exchange(s, tmp, path, err) : -EOPNOTSUPP;

		if (r == -EOPNOTSUPP && !conflict)
			return rename_if_unchanged(s, tmp, path, expected, err);
		if (!r)
			r = read_text(s, tmp, &displaced, err);
		if (r)
			return r;
		if (same_text(&displaced, expected)) {
			mem_free(displaced.data);
			return conflict;
		}
		mem_free(expected->data);
		*expected = *staged;
		*staged = displaced;
	}
}

static int try_edit(struct snap_store *s, const char *path, snap_vmx_editor *edit, const void *ctx, struct err *err)
{
	/* Not the name that snap_vmx_write() uses, which may run at the same time. */
	MEM_AUTO char *tmp = str_fmt("%s~", path);
	struct text old = { 0 }, staged = { 0 };
	struct dict *d = NULL;
	int r;

	if (!tmp)
		return err_set(err, ERR_NOMEM, "%s", path);
	r = read_text(s, path, &old, err);
	if (!r)
		r = dict_parse(old.data, old.len, &d, err);
	if (!r)
		r = edit(ctx, d, err);
	if (!r)
		r = dict_text(d, &staged.data, &staged.len, err);
	if (!r)
		r = ss_stage_file(s, tmp, path, staged.data, staged.len, err);
	if (!r) {
		r = swap_if_unchanged(s, tmp, path, &staged, &old, err);
		(void)s->ops->unlink(s, tmp, NULL);
	} else if (r == -ENOSPC && staged.data) {
		r = snap_vmx_patch(s, path, staged.data, err);
	}
	dict_free(d);
	mem_free(old.data);
	mem_free(staged.data);
	return r;
}

int snap_vmx_edit(struct snap_store *s, const char *path, snap_vmx_editor *edit, const void *ctx, struct err *err)
{
	int r;

	do
		r = try_edit(s, path, edit, ctx, err);
	while (r == 1);
	return r ? r : ss_sync_dir_of(s, path, err);
}

static int set_key(const void *ctx, struct dict *d, struct err *err)
{
	const char *const *pair = ctx;

	return dict_set(d, pair[0], pair[1], err);
}

int snap_vmx_set(struct snap_store *s, const char *path, const char *key, const char *value, struct err *err)
{
	return snap_vmx_edit(s, path, set_key, (const char *[]){ key, value }, err);
}

/* Consume a decimal number and the @separator after it. */
static bool take_number(const char **s, char separator, unsigned *value)
{
	size_t n = strspn(*s, "0123456789");

	if (!n || (*s)[n] != separator)
		return false;
	*value = (unsigned)min_u64(strtoull(*s, NULL, 10), UINT_MAX);
	*s += n + 1;
	return true;
}

/* Match a key of the form "scsi0:1.FIELD" and fill in the address. */
bool snap_vmx_parse_key(const char *key, const char *field, struct snap_vmx_drive *d)
{
	static const char *const buses[] = { "scsi", "sata", "ide", "nvme", "virtio" };

	for (size_t i = 0; i < ARRAY_LEN(buses); i++) {
		const char *rest;

		if (strncasecmp(key, buses[i], strlen(buses[i])) != 0)
			continue;
		rest = key + strlen(buses[i]);
		if (!take_number(&rest, ':', &d->ctrl) || !take_number(&rest, '.', &d->unit) ||
		    strcasecmp(rest, field) != 0 || (size_t)(rest - key) > sizeof(d->node))
			return false;
		d->bus = buses[i];
		(void)snprintf(d->node, sizeof(d->node), "%.*s", (int)(rest - key - 1), key);
		return true;
	}
	return false;
}

/* The value of "NODE.FIELD", or "". */
static const char *get_field(const struct dict *vmx, const char *node, const char *field)
{
	const char *value;
	char key[160];

	(void)snprintf(key, sizeof(key), "%s.%s", node, field);
	value = dict_get(vmx, key);
	return value ? value : "";
}

static bool has_disk_type(const struct dict *vmx, const char *node)
{
	static const char *const others[] = { "cdrom", "atapi", "scsi-passthru" };
	const char *type = get_field(vmx, node, "deviceType");

	for (size_t i = 0; i < ARRAY_LEN(others); i++)
		if (strncasecmp(type, others[i], strlen(others[i])) == 0)
			return false;
	return true;
}

static bool is_duplicate(const struct dict *vmx, size_t line)
{
	for (size_t i = 0; i < line; i++)
		if (strcasecmp(dict_name(vmx, i), dict_name(vmx, line)) == 0)
			return true;
	return false;
}

bool snap_vmx_next_drive(const struct dict *vmx, size_t *pos, struct snap_vmx_drive *drive)
{
	while (dict_name(vmx, *pos)) {
		size_t line = (*pos)++;

		if (!snap_vmx_parse_key(dict_name(vmx, line), "fileName", drive) || is_duplicate(vmx, line))
			continue;
		drive->file = get_field(vmx, drive->node, "fileName");
		drive->present = dict_bool(get_field(vmx, drive->node, "present")) == 1;
		drive->disk = str_ends_nocase(drive->file, ".vmdk") && has_disk_type(vmx, drive->node);
		drive->independent = strncasecmp(get_field(vmx, drive->node, "mode"), "independent", 11) == 0;
		return true;
	}
	return false;
}

static enum snap_vmx_file_kind kind_of(const struct dict *vmx, const char *key, const struct snap_vmx_file *f)
{
	struct snap_vmx_drive drive;

	if (snap_vmx_parse_key(key, "fileName", &drive) && str_ends_nocase(f->name, ".vmdk") &&
	    has_disk_type(vmx, f->node))
		return SNAP_VMX_DISK;
	if (strncasecmp(f->node, "serial", 6) == 0 && strcasecmp(get_field(vmx, f->node, "fileType"), "file") == 0)
		return SNAP_VMX_OUTPUT;
	if (strchr(f->node, ':') || strncasecmp(f->node, "floppy", 6) == 0)
		return SNAP_VMX_MEDIUM;
	return SNAP_VMX_OTHER;
}

static bool has_connected_image(const struct dict *vmx, const char *node)
{
	if (dict_bool(get_field(vmx, node, "startConnected")) == 0)
		return false;
	if (strchr(node, ':'))
		return strcasestr(get_field(vmx, node, "deviceType"), "image");
	return strcasecmp(get_field(vmx, node, "fileType"), "file") == 0;
}

bool snap_vmx_file(const struct dict *vmx, const char *key, struct snap_vmx_file *f)
{
	f->name = str_ends_nocase(key, ".fileName") ? dict_get(vmx, key) : NULL;
	if (!f->name || strlen(key) >= sizeof(f->node))
		return false;
	(void)snprintf(f->node, sizeof(f->node), "%.*s", (int)(strrchr(key, '.') - key), key);
	if (strchr(f->node, ':') && strcmp(f->name, "emptyBackingString") == 0)
		f->name = "";
	f->kind = kind_of(vmx, key, f);
	f->present = dict_bool(get_field(vmx, f->node, "present")) == 1;
	f->used = f->present && *f->name && f->kind != SNAP_VMX_OTHER;
	if (f->kind == SNAP_VMX_MEDIUM && !has_connected_image(vmx, f->node)) {
		f->used = false;
		if (strcasestr(get_field(vmx, f->node, "deviceType"), "passthru"))
			f->kind = SNAP_VMX_OTHER;
	}
	return true;
}

/* Report hard disks that are present but have no usable file name. */
static int check_file_names(const struct dict *vmx, const char *path, struct err *err)
{
	struct snap_vmx_drive d;
	const char *key;

	for (size_t i = 0; (key = dict_name(vmx, i)) != NULL; i++) {
		const char *file;

		if (!snap_vmx_parse_key(key, "present", &d) || dict_bool(dict_get(vmx, key)) != 1 ||
		    !has_disk_type(vmx, d.node))
			continue;
		file = get_field(vmx, d.node, "fileName");
		if (str_ends_nocase(file, ".vmdk") || str_ends_nocase(file, ".iso"))
			continue;
		if (*file ? strcasestr(file, ".vmdk") != NULL : dict_junk_lines(vmx) != 0)
			return err_set(err, ERR_INVALID, "%s: %s.fileName is malformed; expected \"NAME.vmdk\"", path,
				       d.node);
		log_warn("vmx", "%s: skipping %s: its fileName is not a .vmdk", path, d.node);
	}
	return 0;
}

int snap_vmx_check(const struct dict *vmx, const char *path, struct err *err)
{
	bool encrypted = dict_get(vmx, "encryption.data") || dict_get(vmx, "encryption.keySafe");
	struct snap_vmx_drive d;
	size_t disks = 0;

	for (size_t pos = 0; snap_vmx_next_drive(vmx, &pos, &d);) {
		const char *present = get_field(vmx, d.node, "present");

		if (d.disk && dict_bool(present) < 0 && (*present || dict_junk_lines(vmx)))
			return err_set(err, ERR_INVALID, "%s: %s.present is malformed; expected \"TRUE\" or \"FALSE\"",
				       path, d.node);
		disks += d.disk && d.present;
	}
	if (encrypted && !disks)
		return err_set(err, ERR_UNSUPPORTED,
			       "%s: the VM is encrypted; decrypt it with the VMware product that created it", path);
	/* A VM with a vTPM encrypts only its secrets.  An encrypted disk fails when it is opened. */
	if (encrypted)
		log_warn("vmx", "%s: ignoring the encrypted part of the configuration", path);
	if (!disks && !dict_get(vmx, "config.version") && (dict_junk_lines(vmx) || !dict_name(vmx, 0)))
		return err_set(err, ERR_INVALID, "%s is not a VM configuration (.vmx) file", path);
	return check_file_names(vmx, path, err);
}
