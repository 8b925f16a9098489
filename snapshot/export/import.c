/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Turns an exported backup into a backup again.  The pieces of a region are read newest first, so each byte is written
 * once.  The new checksums are of the same reading that is compared with the original ones.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <strings.h>

#include "common/bitmap.h"
#include "snapshot/export/export.h"

struct rebuild {
	const struct snap_import_params *params;
	json_t *disk;	      /* in the new manifest */
	const json_t *before; /* in the previous catalog; NULL: the disk is a full one */
	bool additive, salvaged;
	struct backup_writer writer;
	uint8_t *buffer; /* of 1 MiB */

	/* The current region. */
	size_t region;
	uint64_t start, end;
	uint64_t *covered; /* a bit for each sector */
	struct areas written;
	bool damaged; /* some of those are marked so */
	bool blind;   /* a piece is lost, which may hide anything below it */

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

/* Close @file and free @piece in any case. */
static int open_piece(const struct snap_import_params *p, const char *name, const struct export_ref *ref,
		      struct snap_file **file, struct export_piece *piece, struct err *err)
{
	MEM_AUTO char *path = name ? str_fmt("%s/%s", p->files, name) : NULL;
	int r;

	*file = NULL;
	r = path ? sf_open(p->store, path, SNAP_NOFOLLOW, file, err) : err_set(err, ERR_NOMEM, "import");
	return r ? r : export_piece_load(piece, *file, ref, err);
}

static int remove_piece(const struct snap_import_params *p, const char *name, struct err *err)
{
	MEM_AUTO char *path = str_fmt("%s/%s", p->files, name);

	return unlink_any(p->store, path, err);
}

static int add_if_missing(const struct snap_import_params *p, const json_t *disk, size_t region, size_t k,
			  json_t *names, struct err *err)
{
	const struct export_ref ref = export_ref_parse(json_array_get(export_region(disk, region), k));
	MEM_AUTO char *name = export_ref_path(&ref, disk, region);
	struct export_piece piece = { 0 };
	struct snap_file *file;
	const bool intact = !open_piece(p, name, &ref, &file, &piece, NULL) && !export_piece_verify(&piece, file, NULL);

	export_piece_free(&piece);
	sf_close(file);
	if (!progress_report(p->progress, "check the download", region,
			     json_array_size(json_object_get(disk, "regions")), "regions"))
		return err_set(err, ERR_INTERRUPTED, "stopped");
	if (intact)
		return 0;
	if (json_array_append_new(names, json_string(name)))
		return err_set(err, ERR_NOMEM, "import");
	(void)remove_piece(p, name, NULL);
	return 0;
}

int snap_import_missing(const struct snap_import_params *p, json_t *names, struct err *err)
{
	json_t *disk, *stack;
	size_t i, region;
	int r = export_catalog_check(p->catalog, err);

	json_array_foreach(json_object_get(json_object_get(p->catalog, "manifest"), "disks"), i, disk) {
		const json_t *before = export_same_disk(p->previous, disk);

		json_array_foreach(json_object_get(disk, "regions"), region, stack)
			for (size_t k = inherited(disk, before, region); k < json_array_size(stack) && !r; k++)
				r = add_if_missing(p, disk, region, k, names, err);
	}
	return r;
}

/* ---- one region ---- */

/* Marks the range from @off as covered, up to where it differs in that, or @end.  Returns whether it was not before. */
static bool cover_next(struct rebuild *b, uint64_t off, uint64_t end, struct area *range)
{
	const uint64_t first = (off - b->start) / VMDK_SECTOR;
	const bool visible = !bitmap_has(b->covered, first);
	const uint64_t next = bitmap_find(b->covered, first, (end - b->start) / VMDK_SECTOR, visible);

	bitmap_fill(b->covered, first, next, true);
	*range = (struct area){ .off = off, .len = (next - first) * VMDK_SECTOR, .additive = b->additive };
	return visible;
}

static int write_zeroes(struct rebuild *b, struct area range, struct err *err)
{
	AREA_HASH_AUTO struct area_hash hash = { 0 };
	int r = backup_writer_zero(&b->writer, range.off, range.len, err);

	area_hash_begin(&hash, &range);
	area_hash_add_zeroes(&hash, range.len);
	if (!r)
		r = area_hash_end(&hash, range.sum, err);
	return r ? r : areas_append(&b->written, &range, err);
}

/* Takes the next @range.len bytes of data.  If they are @visible, they become an area of the new disk. */
static int take_data(struct rebuild *b, struct area range, bool visible, struct err *err)
{
	AREA_HASH_AUTO struct area_hash hash = { 0 };
	int r = 0;

	area_hash_begin(&hash, &range);
	for (uint64_t at = 0; at < range.len && !r; at += MIB) {
		const size_t len = (size_t)min_u64(range.len - at, MIB);

		if (!progress_report(b->params->progress, "rebuild", b->start, js_num(b->disk, "bytes"), "bytes"))
			return err_set(err, ERR_INTERRUPTED, "stopped");
		r = export_piece_take(&b->piece, b->file, b->buffer, len, err);
		if (r || !visible)
			continue;
		area_hash_add(&hash, b->buffer, len);
		r = backup_writer_put(&b->writer, b->buffer, len, range.off + at, err);
	}
	if (r || !visible)
		return r;
	r = area_hash_end(&hash, range.sum, err);
	return r ? r : areas_append(&b->written, &range, err);
}

static int apply_part(struct rebuild *b, const struct export_part *part, struct err *err)
{
	const uint64_t end = area_end(&part->range);
	struct area range;
	int r = 0;

	if (part->range.off < b->start || !range_ok(part->range.off, part->range.len, b->end))
		return err_set(err, ERR_CORRUPT, "byte %" PRIu64 " is outside the region", part->range.off);
	for (uint64_t at = part->range.off; at < end && !r; at += range.len) {
		const bool visible = cover_next(b, at, end, &range);

		if (!part->zero)
			r = take_data(b, range, visible, err);
		else if (visible && (b->before || b->blind))
			r = write_zeroes(b, range, err);
	}
	return r;
}

/* Gives the written areas from @first on a checksum that no data matches, so that every reader reports them. */
static void mark_damaged(struct rebuild *b, size_t first)
{
	for (size_t i = first; i < b->written.n; i++) {
		memset(b->written.v[i].sum, 'f', SHA256_TEXT - 1);
		b->damaged = true;
	}
}

static int apply_parts(struct rebuild *b, struct err *err)
{
	size_t first = b->written.n; /* of those from the current area */

	while (b->piece.current < b->piece.n) {
		const struct export_part *part = &b->piece.part[b->piece.current];
		int r = apply_part(b, part, err);

		if (r)
			return r;
		if (part->zero)
			area_hash_add_zeroes(&b->piece.hash, part->range.len);
		r = export_piece_end_part(&b->piece, err);
		if (r && (r != -EUCLEAN || !b->params->salvage))
			return r;
		if (r || b->blind)
			mark_damaged(b, first);
		if (*part->range.sum)
			first = b->written.n;
	}
	return 0;
}

static int apply_piece(struct rebuild *b, const json_t *listed, struct err *err)
{
	const struct export_ref ref = export_ref_parse(listed);
	MEM_AUTO char *name = export_ref_path(&ref, b->disk, b->region);
	int r = open_piece(b->params, name, &ref, &b->file, &b->piece, err);
	const bool lost = b->params->salvage && (r == -ENOENT || r == -EUCLEAN);

	if (!r)
		r = apply_parts(b, err);
	export_piece_free(&b->piece);
	sf_close(b->file);
	b->blind |= lost;
	if (lost)
		return 0;
	if (r) {
		err_wrap(err, "piece %s", name ?: "");
		return r;
	}
	return remove_piece(b->params, name, err);
}

/* A region that has started over has zeroes wherever it has no area.  After a lost piece, it may have had anything. */
static int fill_rest(struct rebuild *b, struct err *err)
{
	const uint64_t unit = backup_unit(js_num(b->disk, "bytes"));
	const size_t first = b->written.n;
	struct snap_run run = { 0 };
	int r = 0;

	for (uint64_t at = b->start; at < b->end && !r; at += run.len) {
		r = snap_disk_map(b->writer.disk, at, min_u64(b->end - at, unit - at % unit), &run, err);
		if (!r && (run.kind == SNAP_K_DATA || b->blind)) {
			const struct export_part zeroes = { .range = { .off = at, .len = run.len }, .zero = true };

			r = apply_part(b, &zeroes, err);
		}
	}
	if (b->blind)
		mark_damaged(b, first);
	return r;
}

/* A tall stack leaves many fragments, which would inflate the manifest. */
static int join_fragments(struct rebuild *b, struct err *err)
{
	const uint64_t units = div_up(b->end - b->start, backup_unit(js_num(b->disk, "bytes")));
	struct areas_merge merge = { .now = b->writer.disk, .additive = b->additive, .full = !b->before };
	int r = 0;

	areas_sort(&b->written);
	if (b->written.n > 2 * units && !b->damaged)
		r = areas_join(&b->written, &merge, err);
	if (!r && merge.damaged)
		r = err_set(err, ERR_IO, "%s does not read as it was written", backup_data_file(b->writer.disk));
	return r;
}

static int rebuild_region(struct rebuild *b, struct area_output *out, struct err *err)
{
	const json_t *stack = export_region(b->disk, b->region);
	const size_t kept = inherited(b->disk, b->before, b->region);
	const bool started_over = kept < json_array_size(export_region(b->before, b->region));
	const uint64_t bytes = js_num(b->disk, "bytes");
	MEM_AUTO uint64_t *covered = NULL;
	int r = 0;

	if (json_array_size(stack) == kept && !started_over)
		return 0;
	covered = bitmap_create(export_region_bytes(bytes) / VMDK_SECTOR);
	if (!covered)
		return err_set(err, ERR_NOMEM, "import");
	b->start = b->region * export_region_bytes(bytes);
	b->end = min_u64(bytes, b->start + export_region_bytes(bytes));
	b->covered = covered;
	b->written.n = 0;
	b->damaged = false;
	b->blind = false;
	for (size_t i = json_array_size(stack); i > kept && !r; i--)
		r = apply_piece(b, json_array_get(stack, i - 1), err);
	if (!r && (started_over || b->blind))
		r = fill_rest(b, err);
	if (!r)
		r = join_fragments(b, err);
	b->salvaged |= b->damaged;
	return r ? r : area_output_add(out, &b->written, err);
}

/* ---- the backup ---- */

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
	AREA_OUTPUT_AUTO struct area_output all = { .repo = repo, .id = id, .additive = b->additive };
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
	areas_free(&b->written);
	if (r || closed)
		return r ? r : closed;
	json_object_del(b->disk, "regions");
	json_object_del(b->disk, "credit");
	if (json_object_update_new(b->disk, json_pack("{s:s, s:b}", "file", path_basename(path), "full", !b->before)))
		return err_set(err, ERR_NOMEM, "import");
	return area_output_finish(&all, b->disk, err);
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
	r = backup_read_file(repo->s, from, config.sum, &data, &len, err);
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

/* Each piece has its checksums, but only the sum of the disk shows that they are all the pieces. */
static int check_sum(struct rebuild *b, struct repo *repo, const json_t *manifest, struct err *err)
{
	const struct backup_disk disk = { repo, manifest, b->disk };
	const char *known = backup_sum_lookup(b->params->sums, &disk);
	char sum[SHA256_TEXT];
	int r = 0;

	if (*known && json_object_set_new(b->disk, BACKUP_SUM, json_string(known)))
		return err_set(err, ERR_NOMEM, "import");
	if (!*js_text(b->disk, BACKUP_SUM) || b->salvaged)
		return 0;
	if (b->before)
		r = backup_sums_complete(repo, (uint32_t)js_num(manifest, "parent"), b->params->progress, err);
	if (!r)
		r = backup_sum_compute(&disk, b->params->progress, sum, err);
	if (r || strcmp(sum, js_text(b->disk, BACKUP_SUM)) == 0)
		return r;
	b->salvaged = b->params->salvage;
	if (b->salvaged)
		return 0;
	return err_set(err, ERR_CORRUPT,
		       "disk %s differs from the backup that was copied by its sum, although each piece is intact; "
		       "use another copy, or --salvage",
		       js_text(b->disk, "node"));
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

		b.additive = js_num(manifest, "schema") == BACKUP_SCHEMA;
		b.before = export_same_disk(p->previous, b.disk);
		if (b.before)
			json_object_set_new(manifest, "parent", json_integer(parent));
		r = rebuild_disk(&b, repo, id, parent, err);
		if (!r)
			r = check_sum(&b, repo, manifest, err);
		if (b.salvaged) {
			json_object_set_new(manifest, "salvaged", json_true());
			backup_note_damage(repo, id, "it was salvaged from a damaged copy");
		}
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
