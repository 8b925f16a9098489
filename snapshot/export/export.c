/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Presents a backup as the files of its exported form, without storing them. */
#include "snapshot/export/export.h"

#include <string.h>

struct snap_export {
	struct repo repo;
	json_t *catalog;
	struct export_disk *disk;
	size_t ndisks;
	struct snap_export_file *file;
	size_t nfiles;
};

/* Takes the name and data of @file, also on failure. */
static int add_file(struct snap_export *x, const struct snap_export_file *file, struct err *err)
{
	struct snap_export_file *all = x->file;

	if (!x->nfiles || is_pow2(x->nfiles))
		all = mem_realloc(x->file, (x->nfiles ? 2 * x->nfiles : 1) * sizeof(*all));
	if (all)
		x->file = all;
	if (!all || !file->name) {
		mem_free(file->name);
		mem_free(file->data);
		return err_set(err, ERR_NOMEM, "export");
	}
	x->file[x->nfiles++] = *file;
	return 0;
}

static int add_config(struct snap_export *x, uint32_t id, struct export_config config, struct err *err)
{
	MEM_AUTO char *path = repo_path(&x->repo, id, config.suffix);
	struct snap_export_file file = { 0 };
	size_t len;
	int r;

	if (!*config.sum)
		return 0;
	if (!path)
		return err_set(err, ERR_NOMEM, "export");
	r = backup_read_file(x->repo.s, path, config.sum, &file.data, &len, err);
	if (r == -EUCLEAN)
		backup_note_damage(&x->repo, id, "an export has found damage");
	if (r) {
		mem_free(file.data);
		return r;
	}
	file.name = str_fmt(SNAP_EXPORT_CONFIG "%s", config.suffix);
	file.bytes = len;
	return add_file(x, &file, err);
}

static int add_pieces(struct snap_export *x, struct export_disk *d, size_t region, struct err *err)
{
	const json_t *stack = export_region(d->entry, region);
	int r = 0;

	for (size_t i = 0; i < json_array_size(stack) && !r; i++) {
		const struct export_ref ref = export_ref_parse(json_array_get(stack, i));
		struct snap_export_file file = { .name = export_ref_path(&ref, d->entry, region), .bytes = ref.bytes };

		if (i + 1 == json_array_size(stack) && d->fresh[region].ref.bytes)
			file.piece = &d->fresh[region];
		r = add_file(x, &file, err);
	}
	return r;
}

static int add_disks(struct snap_export *x, const json_t *manifest, const struct snap_export_params *p, struct err *err)
{
	const json_t *disks = json_object_get(manifest, "disks");
	int r = 0;

	x->disk = mem_calloc(json_array_size(disks) + 1, sizeof(*x->disk));
	if (!x->disk)
		return err_set(err, ERR_NOMEM, "export");
	while (x->ndisks < json_array_size(disks) && !r) {
		struct export_disk *d = &x->disk[x->ndisks];

		d->entry = json_array_get(disks, x->ndisks++);
		r = export_disk_plan(d, &x->repo, manifest, p, err);
		for (size_t i = 0; i < d->nregions && !r; i++)
			r = add_pieces(x, d, i, err);
	}
	return r;
}

static int version_of(const struct snap_export *x, const json_t *manifest, const json_t *previous)
{
	bool additive = js_num(manifest, "schema") == BACKUP_SCHEMA || js_num(previous, "version") == EXPORT_VERSION;

	for (size_t i = 0; i < x->ndisks; i++)
		additive |= x->disk[i].additive;
	return additive ? EXPORT_VERSION : EXPORT_PLAIN_VERSION;
}

static int prepare(struct snap_export *x, const struct snap_export_params *p, struct err *err)
{
	json_auto_t *manifest = NULL;
	int r = p->previous ? export_catalog_check(p->previous, err) : 0;

	if (!r)
		r = repo_open(p->store, p->dir, REPO_READ, &x->repo, err);
	if (!r)
		r = manifest_load(&x->repo, p->id, &manifest, err);
	for (unsigned i = 0; i < EXPORT_CONFIG_FILES && !r; i++)
		r = add_config(x, p->id, export_config_at(manifest, i), err);
	if (!r)
		r = add_disks(x, manifest, p, err);
	if (r)
		return r;
	json_object_del(manifest, "parent");
	x->catalog = json_pack("{s:i, s:O, s:b}", "version", version_of(x, manifest, p->previous), "manifest", manifest,
			       SNAP_EXPORT_SUMMED, backup_has_sums(manifest));
	if (!x->catalog)
		return err_set(err, ERR_NOMEM, "export");
	return export_catalog_check(x->catalog, err);
}

int snap_export_open(const struct snap_export_params *p, struct snap_export **out, struct err *err)
{
	struct snap_export *x = mem_zalloc(sizeof(*x));
	const int r = x ? prepare(x, p, err) : err_set(err, ERR_NOMEM, "export");

	if (r)
		snap_export_close(x);
	else
		*out = x;
	return r;
}

void snap_export_close(struct snap_export *x)
{
	if (!x)
		return;
	for (size_t i = 0; i < x->nfiles; i++) {
		mem_free(x->file[i].name);
		mem_free(x->file[i].data);
	}
	for (size_t i = 0; i < x->ndisks; i++)
		export_disk_free(&x->disk[i]);
	json_decref(x->catalog);
	repo_close(&x->repo);
	mem_free(x->file);
	mem_free(x->disk);
	mem_free(x);
}

json_t *snap_export_catalog(const struct snap_export *x)
{
	return x->catalog;
}

const struct snap_export_file *snap_export_files(const struct snap_export *x, size_t *n)
{
	*n = x->nfiles;
	return x->file;
}

int snap_export_read(const struct snap_export_file *file, void *buf, size_t len, uint64_t off, struct err *err)
{
	if (!range_ok(off, len, file->bytes) || (file->piece && off != file->piece->position))
		return err_set(err, ERR_INVALID, "%s must be read once, from its start to its end", file->name);
	if (file->piece)
		return export_piece_read(file->piece, buf, len, err);
	if (!file->data)
		return err_set(err, ERR_STALE, "%s is missing from the previous copy", file->name);
	memcpy(buf, file->data + off, len);
	return 0;
}
