/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Turns an exported backup into a backup again.  The pieces of a region are read newest first, so each byte is written
 * once.  The new checksums are of the same reading that is compared with the original ones.
 */
#include <inttypes.h>
#include <string.h>
#include <strings.h>

#include "snapshot/export/export.h"

struct rebuild {
	const struct snap_import_params *params;
	json_t *disk;	      /* in the new manifest */
	const json_t *before; /* in the previous catalog; NULL: the disk is a full one */
	struct backup_writer writer;
	uint8_t *buffer; /* of 1 MiB */

	/* The current region. */
	size_t region;
	uint64_t start, end;
	struct areas covered, written;

	/* The current piece. */
	struct snap_file *file;
	struct export_piece piece;
};

/* The number of pieces at the bottom of a region's stack that the disk @before consists of. */
static size_t inherited(const json_t *disk, const json_t *before, size_t region)
{
	const json_t *old = export_region(before, region);

	for (size_t i = 0; i < json_array_size(old); i++)
		if (!json_equal(json_array_get(old, i), json_array_get(export_region(disk, region), i)))
			return 0;
	return json_array_size(old);
}

void snap_import_needs(const struct snap_import_params *p, void (*found)(void *ctx, uint64_t generation), void *ctx)
{
	json_t *disk, *stack;
	size_t i, region;

	json_array_foreach(json_object_get(json_object_get(p->catalog, "manifest"), "disks"), i, disk) {
		const json_t *before = export_same_disk(p->previous, disk);

		json_array_foreach(json_object_get(disk, "regions"), region, stack)
			for (size_t k = inherited(disk, before, region); k < json_array_size(stack); k++)
				found(ctx, export_ref_parse(json_array_get(stack, k)).generation);
	}
}

/* Takes the next @range.len bytes of a part.  If they are @wanted, they become an area of the new disk. */
static int take(struct rebuild *b, struct area range, bool zero, bool wanted, struct err *err)
{
	SHA256_AUTO struct sha256 hash = { 0 };
	int r = 0;

	for (uint64_t at = 0; at < range.len && !r; at += MIB) {
		const size_t len = (size_t)min_u64(range.len - at, MIB);

		if (!progress_report(b->params->progress, "rebuild", b->start, js_num(b->disk, "bytes"), "bytes"))
			return err_set(err, ERR_INTERRUPTED, "stopped");
		if (zero)
			memset(b->buffer, 0, len);
		else
			r = sf_read(b->file, b->buffer, len, b->piece.position, err);
		if (r)
			return r;
		b->piece.position += zero ? 0 : len;
		sha256_add(&b->piece.hash, b->buffer, len);
		if (!wanted)
			continue;
		sha256_add(&hash, b->buffer, len);
		r = backup_writer_put(&b->writer, b->buffer, len, range.off + at, err);
	}
	if (r || !wanted)
		return r;
	r = sha256_end(&hash, range.sum, err);
	if (r)
		return r;
	return areas_insert(&b->written, &range, err);
}

static int apply_part(struct rebuild *b, const struct export_part *part, struct err *err)
{
	AREAS_AUTO struct areas visible = { 0 };
	const uint64_t end = part->range.off + part->range.len;
	uint64_t at = part->range.off;
	char sum[SHA256_TEXT];
	int r;

	if (at < b->start || !range_ok(at, part->range.len, b->end))
		return err_set(err, ERR_CORRUPT, "byte %" PRIu64 " is outside the region", at);
	r = areas_cover(&b->covered, &part->range, &visible, err);
	for (size_t i = 0; i < visible.n && !r; i++) {
		r = take(b, (struct area){ .len = visible.v[i].off - at }, part->zero, false, err);
		if (!r)
			r = take(b, visible.v[i], part->zero, !part->zero || b->before, err);
		at = visible.v[i].off + visible.v[i].len;
	}
	if (!r)
		r = take(b, (struct area){ .len = end - at }, part->zero, false, err);
	if (r || !*part->range.sum)
		return r;
	r = sha256_end(&b->piece.hash, sum, err);
	if (!r && strcasecmp(sum, part->range.sum) != 0)
		r = err_set(err, ERR_CORRUPT, "checksum mismatch before byte %" PRIu64 " of the disk", end);
	return r;
}

static int apply_piece(struct rebuild *b, const json_t *listed, struct err *err)
{
	const struct export_ref ref = export_ref_parse(listed);
	MEM_AUTO char *name = export_ref_path(&ref, b->disk, b->region);
	MEM_AUTO char *path = name ? str_fmt("%s/%s", b->params->files, name) : NULL;
	int r = path ? sf_open(b->params->store, path, SNAP_NOFOLLOW, &b->file, err)
		     : err_set(err, ERR_NOMEM, "import");

	if (r)
		return r;
	r = export_piece_load(&b->piece, b->file, &ref, err);
	for (size_t i = 0; i < b->piece.n && !r; i++)
		r = apply_part(b, &b->piece.part[i], err);
	export_piece_free(&b->piece);
	sf_close(b->file);
	if (r) {
		err_wrap(err, "piece %s", name);
		return r;
	}
	return unlink_any(b->params->store, path, err);
}

/* A region that has started over has zeroes wherever it has no area. */
static int hide_parent(struct rebuild *b, struct err *err)
{
	const uint64_t unit = backup_unit(js_num(b->disk, "bytes"));
	struct snap_run run = { 0 };
	int r = 0;

	for (uint64_t at = b->start; at < b->end && !r; at += run.len) {
		r = snap_disk_map(b->writer.disk, at, min_u64(b->end - at, unit - at % unit), &run, err);
		if (!r && run.kind == SNAP_K_DATA) {
			const struct export_part zeroes = { .range = { .off = at, .len = run.len }, .zero = true };

			r = apply_part(b, &zeroes, err);
		}
	}
	export_piece_free(&b->piece);
	return r;
}

/* A tall stack leaves many fragments, which would inflate the manifest. */
static int join_fragments(struct rebuild *b, struct err *err)
{
	const uint64_t units = div_up(b->end - b->start, backup_unit(js_num(b->disk, "bytes")));
	uint64_t damaged = 0;
	int r = 0;

	if (b->written.n > 2 * units)
		r = areas_join(&b->written, b->writer.disk, !b->before, NULL, &damaged, err);
	if (!r && damaged)
		r = err_set(err, ERR_IO, "%s does not read as it was written", backup_data_file(b->writer.disk));
	return r;
}

static int rebuild_region(struct rebuild *b, struct areas *all, struct err *err)
{
	const json_t *stack = export_region(b->disk, b->region);
	const size_t kept = inherited(b->disk, b->before, b->region);
	const uint64_t bytes = js_num(b->disk, "bytes");
	int r = 0;

	b->start = b->region * export_region_bytes(bytes);
	b->end = min_u64(bytes, b->start + export_region_bytes(bytes));
	b->covered.n = 0;
	b->written.n = 0;
	for (size_t i = json_array_size(stack); i > kept && !r; i--)
		r = apply_piece(b, json_array_get(stack, i - 1), err);
	if (!r && kept < json_array_size(export_region(b->before, b->region)))
		r = hide_parent(b, err);
	if (!r)
		r = join_fragments(b, err);
	for (size_t i = 0; i < b->written.n && !r; i++)
		r = areas_insert(all, &b->written.v[i], err);
	return r;
}

static char *disk_path(const struct repo *repo, uint32_t id, const json_t *disk)
{
	const char *suffix;

	(void)repo_id_of(js_text(disk, "file"), &suffix);
	return repo_path(repo, id, suffix);
}

static int rebuild_disk(struct rebuild *b, struct repo *repo, uint32_t id, uint32_t parent_id, struct err *err)
{
	MEM_AUTO char *path = disk_path(repo, id, b->disk);
	MEM_AUTO char *parent = disk_path(repo, parent_id, b->disk);
	MEM_AUTO uint8_t *buffer = mem_buffer(4096, MIB);
	AREAS_AUTO struct areas all = { 0 };
	int r, closed;

	if (!path || !parent || !buffer)
		return err_set(err, ERR_NOMEM, "import");
	b->buffer = buffer;
	r = backup_writer_open(&b->writer, repo->s, path, b->before ? parent : NULL, js_num(b->disk, "bytes"), err);
	if (r)
		return r;
	for (b->region = 0; export_region(b->disk, b->region) && !r; b->region++)
		r = rebuild_region(b, &all, err);
	closed = snap_disk_close(b->writer.disk, r ? NULL : err);
	areas_free(&b->covered);
	areas_free(&b->written);
	if (r || closed)
		return r ? r : closed;
	json_object_del(b->disk, "regions");
	json_object_del(b->disk, "credit");
	if (json_object_update_new(b->disk, json_pack("{s:s, s:b}", "file", path_basename(path), "full", !b->before)))
		return err_set(err, ERR_NOMEM, "import");
	return areas_save(&all, b->disk, err);
}

static int copy_config(struct repo *repo, uint32_t id, const char *files, struct export_config config, struct err *err)
{
	MEM_AUTO char *from = str_fmt("%s/" SNAP_EXPORT_CONFIG "%s", files, config.suffix);
	MEM_AUTO char *to = repo_path(repo, id, config.suffix);
	MEM_AUTO char *data = NULL;
	size_t len;
	int r;

	if (!*config.sum)
		return 0;
	if (!from || !to)
		return err_set(err, ERR_NOMEM, "import");
	r = export_config_read(repo->s, from, config.sum, &data, &len, err);
	if (r)
		return r;
	return ss_replace_file(repo->s, to, data, len, err);
}

static int check_parent(const struct repo *repo, uint32_t id, const json_t *catalog, struct err *err)
{
	json_auto_t *manifest = NULL;
	const int r = manifest_load(repo, id, &manifest, err);

	if (!r && js_num(manifest, "created_us") != js_num(json_object_get(catalog, "manifest"), "created_us"))
		return err_set(err, ERR_BUSY, "another backup was added to %s; use another directory", repo->dir);
	return r;
}

static int write_backup(const struct snap_import_params *p, struct repo *repo, uint32_t id, uint32_t parent,
			struct err *err)
{
	json_auto_t *manifest = json_deep_copy(json_object_get(p->catalog, "manifest"));
	const json_t *disks = json_object_get(manifest, "disks");
	int r = manifest ? repo_void(repo, id, err) : err_set(err, ERR_NOMEM, "import");

	json_object_set_new(manifest, "id", json_integer(id));
	for (unsigned i = 0; i < EXPORT_CONFIG_FILES && !r; i++)
		r = copy_config(repo, id, p->files, export_config_at(manifest, i), err);
	for (size_t i = 0; i < json_array_size(disks) && !r; i++) {
		struct rebuild b = { .params = p, .disk = json_array_get(disks, i) };

		b.before = export_same_disk(p->previous, b.disk);
		if (b.before)
			json_object_set_new(manifest, "parent", json_integer(parent));
		r = rebuild_disk(&b, repo, id, parent, err);
	}
	if (!r)
		r = manifest_save(repo, id, manifest, err);
	if (r)
		(void)repo_remove_files(repo, id, NULL);
	else
		(void)repo_unlink(repo, id, BACKUP_VOID, NULL);
	return r;
}

int snap_import(const struct snap_import_params *p, uint32_t *id, struct err *err)
{
	struct repo repo;
	uint32_t newest;
	int r = export_catalog_check(p->catalog, err);

	if (!r)
		r = repo_open(p->store, p->dir, REPO_ADD, &repo, err);
	if (r)
		return r;
	newest = repo.n ? repo.id[repo.n - 1] : 0;
	*id = (uint32_t)max_u64(newest + 1, (uint32_t)js_num(json_object_get(p->catalog, "manifest"), "id"));
	if (p->previous)
		r = check_parent(&repo, newest, p->previous, err);
	if (!r)
		r = write_backup(p, &repo, *id, newest, err);
	repo_close(&repo);
	return r;
}
