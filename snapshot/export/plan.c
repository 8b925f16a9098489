/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Chooses the pieces of an exported disk.  A region with changes gets one more piece.  A region whose stack has grown
 * to twice its contents starts over with a single one.  That is paid from a credit which grows with the changes, so
 * that an export stays small even if all regions are due at once.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "snapshot/export/export.h"

#define MAX_GROWTH 2.0
#define GROWTH_PER_PIECE (1.0 / 64) /* so that tiny pieces do not pile up either */
#define IDLE_CREDIT 400u	    /* each export also adds this fraction of the data to the credit */

struct plan {
	struct export_disk *disk;
	const struct snap_export_params *params;
	const json_t *before; /* the disk in the previous catalog, or NULL */
	uint64_t region_bytes;
};

struct candidate {
	size_t region;
	uint64_t bytes; /* of a single piece, at most */
	double growth;
};

/* ---- sources ---- */

/* @listing has the "areas". */
static int load_source(struct export_source *source, struct repo *repo, uint32_t id, const json_t *disk,
		       const json_t *listing, struct err *err)
{
	int r;

	source->repo = repo;
	source->id = id;
	source->path = str_fmt("%s/%s", repo->dir, js_text(disk, "file"));
	if (!source->path)
		return err_set(err, ERR_NOMEM, "export");
	r = area_list_open(&source->areas, repo, listing, js_num(disk, "bytes"), err);
	if (r == -EUCLEAN)
		backup_note_damage(repo, id, "an export has found damage");
	return r;
}

/* Does the previous export have the disk as it was in the backup of @created_us, where it had this @sum? */
static bool has_state(const struct plan *p, uint64_t created_us, const char *sum)
{
	const json_t *previous = p->params->previous, *entry = p->disk->entry;

	if (!p->before || js_num(json_object_get(previous, "manifest"), "created_us") != created_us)
		return false;
	/* A copy by an earlier release may lack changes that a later full backup has. */
	if (!*js_text(entry, BACKUP_SUM))
		return js_num(p->before, BACKUP_CBT_VERSION) >= js_num(entry, BACKUP_CBT_VERSION);
	return json_is_true(json_object_get(previous, SNAP_EXPORT_SUMMED)) &&
	       strcmp(js_text(p->before, BACKUP_SUM), sum) == 0;
}

/* Adds the backup of @manifest, and those that it needs. */
static int load_levels(const struct plan *p, struct repo *repo, const json_t *manifest, struct err *err)
{
	struct export_disk *d = p->disk;
	const json_t *disk = disk_at(json_object_get(manifest, "disks"), js_text(d->entry, "node"));
	const uint32_t id = (uint32_t)js_num(manifest, "id");
	json_auto_t *parent = NULL;
	const json_t *older;
	int r;

	if (js_num(disk, "bytes") != js_num(d->entry, "bytes") || d->nlevels == ARRAY_LEN(d->level))
		return err_set(err, ERR_CORRUPT, "backup %u has no disk %s of that size", id,
			       js_text(d->entry, "node"));
	d->additive |= js_num(manifest, "schema") == BACKUP_SCHEMA;
	r = backup_refuse_damaged(repo, id, err);
	if (!r)
		r = load_source(&d->level[d->nlevels++], repo, id, disk, disk, err);
	if (r || json_is_true(json_object_get(disk, "full")))
		return r;
	r = manifest_load(repo, (uint32_t)js_num(manifest, "parent"), &parent, err);
	older = disk_at(json_object_get(parent, "disks"), js_text(disk, "node"));
	if (!r && d->nlevels == 1 && has_state(p, js_num(parent, "created_us"), js_text(older, BACKUP_SUM)))
		r = load_source(&d->changes, repo, id, disk, disk, err);
	if (r)
		return r;
	return load_levels(p, repo, parent, err);
}

static int load_sources(const struct plan *p, struct repo *repo, const json_t *manifest, struct err *err)
{
	struct export_disk *d = p->disk;
	const json_t *changes = json_object_get(d->entry, "changes");
	const int r = load_levels(p, repo, manifest, err);

	d->changes.newest = d->level;
	for (size_t i = 1; i < d->nlevels; i++)
		d->level[i].newest = d->level;
	if (r || d->changes.path || !changes ||
	    !has_state(p, js_num(changes, "since_us"), js_text(changes, BACKUP_SINCE_SUM)))
		return r;
	return load_source(&d->changes, repo, p->params->id, d->entry, changes, err);
}

static void free_source(struct export_source *source)
{
	(void)snap_disk_close(source->disk, NULL);
	area_list_close(&source->areas);
	mem_free(source->path);
}

void export_disk_free(struct export_disk *d)
{
	for (size_t i = 0; d->fresh && i < d->nregions; i++)
		export_piece_free(&d->fresh[i]);
	free_source(&d->changes);
	for (size_t i = d->nlevels; i-- > 0;)
		free_source(&d->level[i]);
	mem_free(d->fresh);
}

/* ---- pieces ---- */

static struct export_selection selection_of(const struct plan *p, size_t region, struct export_source *sources,
					    size_t n)
{
	return (struct export_selection){ sources, n, region * p->region_bytes, (region + 1) * p->region_bytes };
}

/* Puts a piece with the areas of @sources on the region's stack.  *@bytes grows by the size of a new file. */
static int push_piece(const struct plan *p, size_t region, struct export_source *sources, size_t n, uint64_t *bytes,
		      struct err *err)
{
	const struct export_ref lowest = export_ref_parse(json_array_get(export_region(p->before, region), 0));
	const struct export_selection from = selection_of(p, region, sources, n);
	struct export_piece *piece = &p->disk->fresh[region];
	json_t *stack = export_region(p->disk->entry, region);
	struct export_ref ref;
	int r;

	if (!progress_report(p->params->progress, "prepare", region, p->disk->nregions, "regions"))
		return err_set(err, ERR_INTERRUPTED, "stopped");
	r = export_piece_create(piece, &from, err);
	if (r || !piece->ref.bytes)
		return r;
	ref = piece->ref;
	ref.generation = p->params->generation;
	if (!json_array_size(stack) && strcmp(ref.sum, lowest.sum) == 0) {
		ref = lowest;
		export_piece_free(piece);
	} else {
		*bytes += ref.bytes;
	}
	return json_array_append_new(stack, export_ref_format(&ref)) ? err_set(err, ERR_NOMEM, "export") : 0;
}

static int start_over(const struct plan *p, size_t region, uint64_t *bytes, struct err *err)
{
	export_piece_free(&p->disk->fresh[region]);
	json_array_clear(export_region(p->disk->entry, region));
	return push_piece(p, region, p->disk->level, p->disk->nlevels, bytes, err);
}

/* Continues the stack of c->region, rates it, and adds to the @credit. */
static int add_changes(const struct plan *p, struct candidate *c, uint64_t *credit, struct err *err)
{
	struct export_disk *d = p->disk;
	json_t *stack = export_region(d->entry, c->region);
	uint64_t changed = 0, stored = 0;
	const struct export_selection all = selection_of(p, c->region, d->level, d->nlevels);
	const struct export_selection changes = selection_of(p, c->region, &d->changes, 1);
	int r = export_selection_bytes(&all, &c->bytes, err);

	if (!r)
		r = export_selection_bytes(&changes, &changed, err);
	if (r)
		return r;
	if (changed >= c->bytes)
		return start_over(p, c->region, credit, err);
	if (json_array_extend(stack, export_region(p->before, c->region)))
		return err_set(err, ERR_NOMEM, "export");
	r = push_piece(p, c->region, &d->changes, 1, credit, err);
	for (size_t i = 0; i < json_array_size(stack); i++)
		stored += export_ref_parse(json_array_get(stack, i)).bytes;
	c->bytes = min_u64(c->bytes, stored);
	if (json_array_size(stack) > 1)
		c->growth = (double)stored / (double)c->bytes + (double)json_array_size(stack) * GROWTH_PER_PIECE;
	*credit += c->bytes / IDLE_CREDIT;
	return r;
}

static int by_growth(const void *x, const void *y)
{
	const struct candidate *a = x, *b = y;

	return (a->growth < b->growth) - (a->growth > b->growth);
}

/* Credit is carried over only while a region is waiting for it. */
static int plan_changes(const struct plan *p, struct err *err)
{
	const size_t n = p->disk->nregions;
	MEM_AUTO struct candidate *all = mem_calloc(n, sizeof(*all));
	uint64_t credit = js_num(p->before, "credit");
	int r = 0;

	if (!all)
		return err_set(err, ERR_NOMEM, "export");
	for (size_t i = 0; i < n && !r; i++) {
		all[i].region = i;
		r = add_changes(p, &all[i], &credit, err);
	}
	qsort(all, n, sizeof(*all), by_growth);
	for (size_t i = 0; i < n && !r && all[i].growth >= MAX_GROWTH; i++) {
		uint64_t spent = 0;

		if (all[i].bytes > credit) {
			json_object_set_new(p->disk->entry, "credit", json_integer((json_int_t)credit));
			break;
		}
		r = start_over(p, all[i].region, &spent, err);
		credit -= min_u64(spent, credit);
	}
	return r;
}

static int begin_regions(struct export_disk *d, struct err *err)
{
	json_t *regions = json_array();

	area_listing_copy(NULL, d->entry);
	json_object_del(d->entry, "changes");
	json_object_del(d->entry, BACKUP_MERGING);
	json_object_del(d->entry, "full");
	for (size_t i = 0; i < d->nregions; i++)
		json_array_append_new(regions, json_array());
	d->fresh = mem_calloc(d->nregions, sizeof(*d->fresh));
	if (json_object_set_new(d->entry, "regions", regions) || json_array_size(regions) != d->nregions || !d->fresh)
		return err_set(err, ERR_NOMEM, "export");
	return 0;
}

int export_disk_plan(struct export_disk *d, struct repo *repo, const json_t *manifest,
		     const struct snap_export_params *params, struct err *err)
{
	const uint64_t bytes = js_num(d->entry, "bytes");
	const struct plan p = { d, params, export_same_disk(params->previous, d->entry), export_region_bytes(bytes) };
	uint64_t new_bytes = 0;
	int r = load_sources(&p, repo, manifest, err);

	d->nregions = (size_t)div_up(bytes, p.region_bytes);
	if (!r)
		r = begin_regions(d, err);
	if (!r && d->changes.path)
		return plan_changes(&p, err);
	for (size_t i = 0; i < d->nregions && !r; i++)
		r = start_over(&p, i, &new_bytes, err);
	return r;
}
