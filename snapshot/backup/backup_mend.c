/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * What is damaged or lost of what says what backups have is made anew, from their disks: first the marks of removals that
 * have begun ("B0005.merge"), then manifests.  Checksums are of what the disks have now.
 */
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/dict.h"
#include "snapshot/backup/areas/areas.h"

/* ---- marks ---- */

static void add_sorted(struct repo_merge *m, uint32_t id)
{
	size_t i = m->n;

	if (merge_has(m, id) || m->n == SNAP_MAX_LINKS)
		return;
	for (; i && m->from[i - 1] < id; i--)
		m->from[i] = m->from[i - 1];
	m->from[i] = id;
	m->n++;
}

/* Other backups' disks that those of backup @into still read from, though its manifest doesn't need them. */
static int find_merged(const struct repo *repo, const json_t *manifest, struct repo_merge *m, struct err *err)
{
	const uint32_t needs = (uint32_t)js_num(manifest, "parent");
	json_t *disk;
	size_t i;

	m->n = 0;
	json_array_foreach(json_object_get(manifest, "disks"), i, disk) {
		char *at = str_fmt("%s/%s", repo->dir, js_text(disk, "file"));

		for (unsigned n = 0; at && n < SNAP_MAX_LINKS; n++) {
			const char *rest;
			char *parent;
			int r = link_parent(repo->s, at, &parent, err);
			uint32_t id = !r && parent ? repo_id_of(path_basename(parent), &rest) : 0;

			mem_free(at);
			if (r == -ENOMEM)
				return r;
			at = r ? NULL : parent; /* a damaged disk is for others to tell */
			if (id > needs && id < m->into)
				add_sorted(m, id);
		}
		mem_free(at);
	}
	return 0;
}

int mark_is_lost(const struct repo *repo, uint32_t id, const json_t *manifest, bool *yes, struct err *err)
{
	struct repo_merge m = { .into = id };
	int r = find_merged(repo, manifest, &m, err);

	*yes = !r && m.n;
	return r;
}

static const struct repo_merge *merge_into(const struct repo *repo, uint32_t id)
{
	for (size_t i = 0; i < repo->nmerges; i++)
		if (repo->merge[i].into == id)
			return &repo->merge[i];
	return NULL;
}

int mend_marks(struct repo *repo, struct err *err)
{
	int r = 0;

	for (size_t i = 0; i < repo->n && !r; i++) {
		struct repo_merge m = { .into = repo->id[i] };
		json_t *manifest;

		if (merge_into(repo, m.into) || manifest_load(repo, m.into, &manifest, NULL))
			continue;
		r = find_merged(repo, manifest, &m, err);
		json_decref(manifest);
		if (!r && m.n)
			r = merge_note(repo, &m, err);
		else if (!r && repo->bad_marks)
			r = repo_unlink(repo, m.into, ".merge", err);
	}
	return r;
}

/* ---- a manifest ---- */

struct remake {
	struct repo *repo;
	uint32_t id, parent;
	const struct repo_merge *merge; /* into it; NULL: none */
	const struct progress *progress;
	struct dict *vmx;               /* NULL: it's lost, too; else its text: */
	const char *text;
	size_t len;
	json_t *nodes, *manifest;
	struct snap_disk *d;            /* one of its disks: */
	unsigned lowest;                /* the first link that is its own */
	json_t *listing;
};

static bool see_node(void *ctx, const char *name)
{
	struct remake *k = ctx;
	const char *rest;

	if (repo_id_of(name, &rest) == k->id && repo_is_disk(rest))
		json_array_append_new(k->nodes, json_stringn(rest + 1, strlen(rest + 1) - strlen(".vmdk")));
	return true;
}

/* An areas_wanted: what it has by itself. */
static int has_itself(void *ctx, uint64_t off, uint64_t *len, bool *yes, struct err *err)
{
	struct remake *k = ctx;
	const uint64_t bytes = snap_disk_bytes(k->d);
	struct snap_run run;
	int r = snap_disk_map(k->d, off, bytes - off, &run, err);

	if (r)
		return r;
	*len = run.len;
	*yes = (run.kind == SNAP_K_DATA || (run.kind == SNAP_K_ZERO && k->lowest)) && run.link >= k->lowest;
	return progress_report(k->progress, "scan", off, bytes, "bytes") ? 0 : err_set(err, ERR_INTERRUPTED, "stopped");
}

static int report_read(void *ctx, uint64_t len, uint64_t position, struct err *err)
{
	struct remake *k = ctx;

	(void)len;
	return progress_report(k->progress, "check", position, snap_disk_bytes(k->d), "bytes") ? 0 :
	       err_set(err, ERR_INTERRUPTED, "stopped");
}

/* Which links are its own, and which backup's it needs. */
static int find_lowest(struct remake *k, const char *path, struct err *err)
{
	char *at = mem_strdup(path);
	unsigned own = 1;
	int r = at ? 0 : err_set(err, ERR_NOMEM, "%s", path);

	k->lowest = 0;
	while (!r && own <= k->d->n) {
		const char *rest;
		char *parent;
		uint32_t id;

		r = link_parent(k->repo->s, at, &parent, err);
		if (r || !parent)
			break;
		mem_free(at);
		at = parent;
		id = repo_id_of(path_basename(parent), &rest);
		if (!k->merge || !merge_has(k->merge, id)) {
			k->parent = k->parent > id ? k->parent : id;
			k->lowest = k->d->n - own;
			break;
		}
		own++;
	}
	mem_free(at);
	return r;
}

static int remake_disk(struct remake *k, const char *name, struct err *err)
{
	MEM_AUTO char *file = str_fmt("B%04u-%s.vmdk", k->id, name), *path = str_fmt("%s/%s", k->repo->dir, file);
	MEM_AUTO char *key = str_fmt("%s.fileName", name), *node = mem_strdup(name);
	AREA_OUTPUT_AUTO struct area_output out = { .repo = k->repo, .id = k->id, .additive = true };
	const char *source;
	int r;

	if (!file || !path || !node || !key)
		return err_set(err, ERR_NOMEM, "%s", k->repo->dir);
	node[strrchr(name, '-') - name] = key[strrchr(name, '-') - name] = ':';
	source = k->vmx ? dict_get(k->vmx, key) : NULL;
	r = snap_disk_open(k->repo->s, path, SNAP_OPEN_SEQUENTIAL, &k->d, err);
	if (r)
		return r;
	k->listing = json_object();
	r = link_verify(disk_top(k->d), NULL, NULL, err) ?: find_lowest(k, path, err);
	if (!r)
		r = areas_note(&out, k->listing, &(struct areas_copy){ k->d, NULL, has_itself, report_read, k, true }, err);
	if (!r)
		r = manifest_add_disk(k->manifest, k->d, &(struct manifest_disk){ .node = node, .source = source ? source : file,
				      .file = file, .change_id = "", .full = !k->lowest, .listing = k->listing }, err);
	json_decref(k->listing);
	(void)snap_disk_close(k->d, NULL);
	return r;
}

/* Of which machine, and when: as its neighbours say. */
static int begin_manifest(struct remake *k, struct err *err)
{
	static const char *const same[] = { "machine", "place", "owner", "vc.uuid", "uuid.bios" };
	uint64_t when = clock_wall_us();
	json_t *next = NULL;

	for (size_t i = k->repo->n; i-- > 0 && (!next || k->repo->id[i] > k->id);) {
		json_t *m;

		if (k->repo->id[i] == k->id || manifest_load(k->repo, k->repo->id[i], &m, NULL))
			continue;
		json_decref(next);
		next = m;
		when = js_num(m, "created_us") + (k->repo->id[i] < k->id ? 1 : (uint64_t)-1);
	}
	k->manifest = json_pack("{s:i, s:I, s:I, s:[]}", "schema", BACKUP_SCHEMA, "id", (json_int_t)k->id, "created_us",
				(json_int_t)when, "disks");
	for (size_t i = 0; i < ARRAY_LEN(same); i++)
		if (k->manifest && json_object_get(next, same[i]))
			json_object_set(k->manifest, same[i], json_object_get(next, same[i]));
	json_decref(next);
	return k->manifest ? 0 : err_set(err, ERR_NOMEM, "%s", k->repo->dir);
}

/* After its first disk, as most are. */
static int name_machine(json_t *m, struct err *err)
{
	const json_t *disk = json_array_get(json_object_get(m, "disks"), 0);
	MEM_AUTO char *stem = name_with(js_text(disk, "name"), "");

	return stem && !json_object_set_new(m, "machine", json_string(stem)) ? 0 : err_set(err, ERR_NOMEM, "%s", js_text(disk, "name"));
}

static int remake(struct remake *k, struct err *err)
{
	json_t *node;
	size_t i;
	int r = k->repo->s->ops->list(k->repo->s, k->repo->dir, see_node, k, err);

	if (!r && !json_array_size(k->nodes))
		r = err_set(err, ERR_NOT_FOUND, "%s: all disks of backup %u are missing", k->repo->dir, k->id);
	if (!r)
		r = begin_manifest(k, err);
	json_array_foreach(k->nodes, i, node)
		if (!r)
			r = remake_disk(k, json_string_value(node), err);
	if (!r && k->parent)
		json_object_set_new(k->manifest, "parent", json_integer((json_int_t)k->parent));
	if (!r && !json_object_get(k->manifest, "machine"))     /* nobody knows better */
		r = name_machine(k->manifest, err);
	if (!r && k->vmx)
		r = config_note(k->vmx, k->text, k->len, k->manifest, err);
	if (!r)
		r = backup_firmware_note(k->repo, k->id, k->manifest, err);
	return r ? r : manifest_save(k->repo, k->id, k->manifest, err);
}

int manifest_remake(struct repo *repo, uint32_t id, const struct progress *progress, struct err *err)
{
	struct remake k = { .repo = repo, .id = id, .merge = merge_into(repo, id), .progress = progress, .nodes = json_array() };
	MEM_AUTO char *path = repo_path(repo, id, ".vmx"), *text = NULL;
	int r;

	if (path && !ss_read_file(repo->s, path, DICT_MAX_BYTES, &text, &k.len, NULL) && dict_parse(text, k.len, &k.vmx, NULL))
		k.vmx = NULL;
	k.text = text;
	/* New checksums would hide the damage. */
	r = backup_refuse_damaged(repo, id, err) ?: remake(&k, err);
	if (!r)
		area_files_tidy(repo, id);
	dict_free(k.vmx);
	json_decref(k.nodes);
	json_decref(k.manifest);
	return r;
}
