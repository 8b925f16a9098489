/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What says what a backup has: "B0001.json".  It begins with the SHA-256 of all that follows that line. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/checked.h"
#include "snapshot/backup/contents/contents.h"

#define MANIFEST_MAX ((size_t)1 << (sizeof(size_t) > 4 ? 32 : 30))      /* 256 disks of 62 TB take 1.7 GB */

uint64_t js_num(const json_t *o, const char *key)
{
	json_int_t v = json_integer_value(json_object_get(o, key));

	return v < 0 ? 0 : (uint64_t)v;
}

const char *js_text(const json_t *o, const char *key)
{
	const char *v = json_string_value(json_object_get(o, key));

	return v ? v : "";
}

int32_t manifest_utc_offset(const json_t *m)
{
	return (int32_t)json_integer_value(json_object_get(m, "utc_offset_s"));
}

json_t *disk_at(const json_t *disks, const char *node)
{
	json_t *d;
	size_t i;

	json_array_foreach(disks, i, d)
		if (strcasecmp(js_text(d, "node"), node) == 0)
			return d;
	return NULL;
}

static bool disk_ok(const json_t *d)
{
	uint64_t bytes = js_num(d, "bytes"), end = 0;
	json_t *a;
	size_t i;

	if (!*js_text(d, "node") || !vmdk_path_stays_inside(js_text(d, "file")) ||
	    strchr(js_text(d, "file"), '/') || !bytes || bytes % VMDK_SECTOR ||
	    bytes / VMDK_SECTOR > VMDK_MAX_SECTORS || strchr(js_text(d, "name"), '/') ||
	    !vmdk_path_stays_inside(js_text(d, "name")) ||
	    !json_is_array(json_object_get(d, "areas")))
		return false;
	json_array_foreach(json_object_get(d, "areas"), i, a) {
		const struct area x = area_of(a);

		if (x.off < end || !x.len || x.off % VMDK_SECTOR || x.len % VMDK_SECTOR || !range_ok(x.off, x.len, bytes))
			return false;
		end = x.off + x.len;
	}
	return true;
}

#define SUM_BEGIN "{\"sha256\": \""
#define SUM_END "\","
#define SUM_LINE (sizeof(SUM_BEGIN) - 1 + SHA256_TEXT - 1 + sizeof(SUM_END) - 1)

/* *schema: which it has to have.  -EUCLEAN: it isn't what was written. */
static int check_sum(const char *path, const char *text, size_t len, uint64_t *schema, struct err *err)
{
	char sum[SHA256_TEXT], line[SUM_LINE + 1];
	int e;

	*schema = 1;
	if (len < SUM_LINE || memcmp(text, SUM_BEGIN, sizeof(SUM_BEGIN) - 1) != 0)
		return 0;
	*schema = BACKUP_PLAIN_SCHEMA;
	e = sha256_of(text + SUM_LINE, len - SUM_LINE, sum, err);
	if (e)
		return e;
	snprintf(line, sizeof(line), SUM_BEGIN "%s" SUM_END, sum);
	return memcmp(text, line, SUM_LINE) == 0 ? 0 :
	       err_set(err, ERR_CORRUPT, "%s is damaged: unexpected SHA-256 %s", path, sum);
}

static int load_once(const struct repo *r, uint32_t id, json_t **m, struct err *err)
{
	MEM_AUTO char *path = repo_path(r, id, ".json"), *text = NULL;
	json_error_t je;
	json_t *d;
	uint64_t schema;
	size_t len, i;
	int e = path ? ss_read_file(r->s, path, MANIFEST_MAX, &text, &len, err) :
		       err_set(err, ERR_NOMEM, "backup %u", id);

	*m = NULL;
	if (e == -ENOENT && repo_is_lost(r, id))
		return err_set(err, ERR_CORRUPT, "%s is missing; 'vmfs backup clean' rebuilds it from the backup's disks", path);
	if (!e)
		e = check_sum(path, text, len, &schema, err);
	if (e)
		return e;
	*m = json_loadb(text, len, 0, &je);
	if (!*m)
		return err_set(err, ERR_CORRUPT, "%s, line %d: %s", path, je.line, je.text);
	if (schema > 1 && js_num(*m, "schema") == BACKUP_SCHEMA)
		schema = BACKUP_SCHEMA;
	if (js_num(*m, "schema") != schema || js_num(*m, "id") != id || js_num(*m, "parent") >= id ||
	    !json_is_array(json_object_get(*m, "disks")))
		e = err_set(err, ERR_CORRUPT, "%s is not a valid manifest of backup %u", path, id);
	json_array_foreach(json_object_get(*m, "disks"), i, d)
		if (!e && !disk_ok(d))
			e = err_set(err, ERR_CORRUPT, "%s: disk %zu", path, i);
	json_object_del(*m, "sha256");
	json_object_set_new(*m, "schema", json_integer((json_int_t)max_u64(schema, BACKUP_PLAIN_SCHEMA)));
	if (e) {
		json_decref(*m);
		*m = NULL;
	}
	return e;
}

int manifest_load(const struct repo *r, uint32_t id, json_t **m, struct err *err)
{
	int e = load_once(r, id, m, err);

	for (unsigned try = 1; e == -EUCLEAN && try < BACKUP_READ_TRIES; try++) {
		MEM_AUTO char *path = repo_path(r, id, ".json");

		if (path)
			backup_drop_cache_of(r->s, path);
		e = load_once(r, id, m, err);
	}
	return e;
}

int manifest_save(const struct repo *r, uint32_t id, const json_t *m, struct err *err)
{
	MEM_AUTO char *path = repo_path(r, id, ".json");
	char *body = json_dumps(m, JSON_INDENT(1) | JSON_PRESERVE_ORDER), sum[SHA256_TEXT];
	size_t len = body ? strlen(body) - 1 : 0;       /* without its "{" */
	MEM_AUTO char *text = body ? mem_alloc(SUM_LINE + len + 1) : NULL;
	int e = !path || !text ? err_set(err, ERR_NOMEM, "backup %u", id) : sha256_of(body + 1, len, sum, err);

	if (!e) {
		memcpy(text + snprintf(text, SUM_LINE + 1, SUM_BEGIN "%s" SUM_END, sum), body + 1, len);
		e = ss_replace_file(r->s, path, text, SUM_LINE + len, err);
	}
	free(body);
	return e;
}

int manifest_note_changes(json_t *disk, const json_t *before, const json_t *listing, struct err *err)
{
	const json_t *older = disk_at(json_object_get(before, "disks"), js_text(disk, "node"));
	json_t *changes;

	if (json_object_get(disk, "changes"))
		return 0;
	changes = json_pack("{s:I}", "since_us", (json_int_t)js_num(before, "created_us"));
	json_object_set(changes, BACKUP_SINCE_SUM, json_object_get(older, BACKUP_SUM));
	area_listing_copy(listing, changes);
	return json_object_set_new(disk, "changes", changes) ? err_set(err, ERR_NOMEM, "checksums") : 0;
}

/* "dir/web-000002.vmdk" to "web.vmdk": what it is called when it's restored. */
static char *plain_name(const char *path)
{
	MEM_AUTO char *stem = name_with(path_basename(path), "");
	size_t n = stem ? strlen(stem) : 0;

	if (n > 7 && stem[n - 7] == '-' && strspn(stem + n - 6, "0123456789") == 6)
		stem[n - 7] = '\0';
	return stem ? str_fmt("%s.vmdk", stem) : NULL;
}

int manifest_add_disk(json_t *m, struct snap_disk *d, const struct manifest_disk *how, struct err *err)
{
	MEM_AUTO char *name = plain_name(how->source);
	struct snap_link_info info;
	json_t *o;
	int r = snap_disk_link(d, 0, &info, err);

	if (r)
		return r;
	o = name ? json_pack("{s:s, s:s, s:s, s:s, s:I, s:b}", "node", how->node, "name", name, "source", how->source,
			     "file", how->file, "bytes", (json_int_t)snap_disk_bytes(d), "full", how->full) :
		   NULL;
	area_listing_copy(how->listing, o);
	if (o && *how->change_id) {
		json_object_set_new(o, "change_id", json_string(how->change_id));
		json_object_set_new(o, BACKUP_CBT_VERSION, json_integer(1));
	}
	if (o && info.adapter)
		json_object_set_new(o, "adapter", json_string(info.adapter));
	return o && !json_array_append_new(json_object_get(m, "disks"), o) ? 0 :
	       err_set(err, ERR_INVALID, "%s: its name isn't UTF-8", how->source);
}
