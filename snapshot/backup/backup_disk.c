/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* One disk of a backup, and those below it that go: step 4 of backup_merge.c. */
#include <string.h>

#include "common/checked.h"
#include "common/str.h"
#include "snapshot/backup/areas/areas.h"
#include "snapshot/chain/copy/layer.h"

/* Of those that go, below a disk that stays: the highest first. */
struct below {
	char *path[SNAP_MAX_LINKS];
	unsigned n;
	char *base;                     /* what is below them; NULL: nothing */
	struct repo *repo;
	const json_t *entry;            /* of the disk that stays, in its new manifest */
	bool down;                      /* where to: less is copied so */
};

static void below_fini(struct below *b)
{
	while (b->n)
		mem_free(b->path[--b->n]);
	mem_free(b->base);
	b->base = NULL;
}

/* Those between are copied either way: it's either what the upper disk has, or what is seen of the lowest. */
static int find_way(struct snap_store *s, const char *top, struct below *b, struct err *err)
{
	uint64_t newer = 0, older = 0, bytes;
	struct snap_run run = { .len = 0 };
	struct snap_disk *d;
	int r;

	b->down = !b->base;
	if (b->down || !b->n)
		return 0;
	r = snap_disk_open(s, top, SNAP_OPEN_SEQUENTIAL, &d, err);
	if (r)
		return r;
	bytes = snap_disk_bytes(d);
	for (uint64_t at = 0; at < bytes && !r; at += run.len) {
		r = snap_disk_map(d, at, bytes - at, &run, err);
		if (r || run.kind != SNAP_K_DATA)
			continue;
		newer += run.link == d->n - 1 ? run.len : 0;
		older += run.link == d->n - 1 - b->n ? run.len : 0;
	}
	(void)snap_disk_close(d, NULL);
	b->down = newer < older;
	return r;
}

static int find_below(struct snap_store *s, const char *top, const struct repo_merge *m, struct below *b, struct err *err)
{
	const char *at = top, *rest;
	char *parent;
	int r;

	*b = (struct below){ .n = 0 };
	for (;;) {
		r = link_parent(s, at, &parent, err);
		if (r || !parent)
			break;
		if (!merge_has(m, repo_id_of(path_basename(parent), &rest)) || b->n == SNAP_MAX_LINKS) {
			b->base = parent;
			break;
		}
		at = b->path[b->n++] = parent;
	}
	if (!r)
		r = find_way(s, top, b, err);
	if (r)
		below_fini(b);
	return r;
}

int merge_disk_room(struct snap_store *s, const char *top, const struct repo_merge *m, uint64_t *coming, bool *up,
		    struct err *err)
{
	struct snap_disk *from;
	struct below b;
	int r = find_below(s, top, m, &b, err);

	if (r || !b.n) {
		below_fini(&b);
		return r;
	}
	*up |= !b.down;
	r = disk_open_upper(s, b.down ? top : b.path[0], b.n, &from, err);
	if (!r) {
		r = room_in(b.down ? b.path[b.n - 1] : top, from, coming, err);
		(void)snap_disk_close(from, NULL);
	}
	below_fini(&b);
	return r;
}

static int tell_progress(const struct progress *progress, const struct area_list *list, uint64_t at, struct err *err)
{
	return progress_report(progress, "merge", at, list->disk_bytes, "bytes") ? 0 :
	       err_set(err, ERR_INTERRUPTED, "stopped");
}

#define MERGE_RANGES 4096u              /* in memory at a time */

/* Writes only within the areas, where @from hides @to, so a wrong read of a grain table cannot spoil anything else. */
static int copy_listed(struct snap_disk *from, struct snap_disk *to, struct area_list *list, const struct progress *progress,
		       struct err *err)
{
	const struct layer_copy copy = { .from = from, .to = to, .progress = progress, .what = "merge" };
	RANGES_AUTO struct ranges ranges = { 0 };
	struct area x = { 0 };
	int r;

	do {
		r = area_list_find(list, area_end(&x), &x, err);
		if (!r && x.len)
			r = ranges_add(&ranges, x.off, area_end(&x), err);
		if (!r && (!x.len || ranges.n == MERGE_RANGES))
			r = layer_copy_ranges(&copy, &ranges, err);
	} while (!r && x.len);
	return r ? r : snap_disk_flush(to, err);
}

static int read_back(struct snap_disk *d, struct area_list *list, const struct progress *progress, struct err *err)
{
	struct area x = { 0 };
	bool intact = true;
	int r = 0;

	backup_drop_cache(d);
	while (area_end(&x) < list->disk_bytes && intact && !r) {
		r = area_list_find(list, area_end(&x), &x, err);
		if (!r && x.len)
			r = area_verify(&x, d, NULL, &intact, err);
		if (!r)
			r = tell_progress(progress, list, area_end(&x), err);
	}
	return r || intact ? r : err_set(err, ERR_CORRUPT, "the merged data has a checksum mismatch from byte %llu",
					 (unsigned long long)x.off);
}

/* A merge that release 0.3.0 has begun has no listing of what is copied, so the whole result is verified. */
static int copy_down(struct snap_disk *from, struct snap_disk *to, const struct below *b, const struct progress *progress,
		     struct err *err)
{
	const json_t *merging = json_object_get(b->entry, BACKUP_MERGING);
	const char *rest;
	const bool is_listed = js_num(merging, "onto") == repo_id_of(path_basename(b->path[b->n - 1]), &rest);
	AREA_LIST_AUTO struct area_list list = { 0 };
	int r = area_list_open(&list, b->repo, is_listed ? merging : b->entry, snap_disk_bytes(to), err);

	if (!r)
		r = is_listed ? copy_listed(from, to, &list, progress, err) : fold_copy(from, to, "merge", progress, err);
	if (!r)
		r = read_back(to, &list, progress, err);
	if (r == -EUCLEAN)
		backup_drop_cache(from);
	return r;
}

/* What the disk at @top and those on the lowest have gets into that, and that in the place of @top. */
static int merge_down(struct snap_store *s, const char *top, const struct below *b, const struct progress *progress,
		      struct err *err)
{
	const char *base = b->path[b->n - 1];
	struct vmdk_desc td = { 0 }, bd = { 0 };
	struct snap_disk *from = NULL, *to = NULL;
	bool embedded, new;
	int r = snap_disk_open(s, base, SNAP_OPEN_WRITE | SNAP_OPEN_SEQUENTIAL | SNAP_OPEN_PART, &to, err), c;

	if (!r)
		r = disk_open_upper(s, top, b->n, &from, err);
	if (!r && snap_disk_bytes(from) != snap_disk_bytes(to))
		r = err_set(err, ERR_CORRUPT, "%s has %llu bytes, %s %llu", top, (unsigned long long)snap_disk_bytes(from), base,
			    (unsigned long long)snap_disk_bytes(to));
	if (!r)                         /* nobody reads it by itself from now on */
		r = fold_spoil(disk_top(to), top, &new, err);
	if (!r) {
		disk_top(to)->renewed = true;   /* its children know it by that id */
		r = copy_down(from, to, b, progress, err);
	}
	c = snap_disk_close(to, r ? NULL : err);
	(void)snap_disk_close(from, NULL);
	r = r ? r : c;
	if (!r)
		r = desc_load(s, top, &td, &embedded, err);
	if (!r)
		r = desc_load(s, base, &bd, &embedded, err);
	if (!r)
		r = vmdk_desc_copy_content_id(&bd, &td, err);
	if (!r)
		r = vmdk_desc_set(&bd, FOLD_PART_OF, NULL, err);
	if (!r)
		r = rename_files(s, base, top, &bd, err);
	vmdk_desc_fini(&bd);
	vmdk_desc_fini(&td);
	return r;
}

/* What the disk reads of @area from its links from @lo on gets into its top, which hides them: so it's verified first. */
static int copy_area_up(struct area_reader *reader, const struct area *area, unsigned lo, uint8_t *buf, struct err *err)
{
	struct snap_disk *d = reader->disk;
	struct snap_run run = { .len = 0 };
	int r = area_reader_verify(reader, area, err);

	for (uint64_t at = area->off; at < area_end(area) && !r; at += run.len) {
		bool wanted;

		r = snap_disk_map(d, at, area_end(area) - at, &run, err);
		wanted = !r && run.kind != SNAP_K_HOLE && run.link >= lo && run.link < d->n - 1;
		if (wanted && run.kind == SNAP_K_DATA) {
			run.len = min_u64(run.len, FOLD_COPY_BYTES);
			r = area_reader_read(reader, area, buf, (size_t)run.len, at, err);
			if (!r)
				r = snap_disk_write(d, buf, (size_t)run.len, at, err);
		} else if (wanted) {
			r = snap_disk_zero(d, at, run.len, err);
		}
	}
	return r;
}

static int copy_up(struct snap_disk *d, const struct below *b, const struct progress *progress, struct err *err)
{
	MEM_AUTO uint8_t *buf = mem_aligned(4096, FOLD_COPY_BYTES);
	AREA_READER_AUTO struct area_reader reader = { 0 };
	struct area x = { 0 };
	int r = buf ? area_reader_open(&reader, b->repo, b->entry, d, err) : err_set(err, ERR_NOMEM, "merge");

	while (area_end(&x) < snap_disk_bytes(d) && !r) {
		r = area_list_find(&reader.list, area_end(&x), &x, err);
		if (!r && x.len)
			r = copy_area_up(&reader, &x, d->n - 1 - b->n, buf, err);
		if (!r)
			r = tell_progress(progress, &reader.list, area_end(&x), err);
	}
	return r ? r : snap_disk_flush(d, err);
}

static int merge_up(struct snap_store *s, const char *top, const struct below *b, const struct progress *progress,
		    struct err *err)
{
	struct snap_disk *d;
	struct vmdk_desc base;
	bool embedded;
	int r = snap_disk_open(s, top, SNAP_OPEN_WRITE | SNAP_OPEN_SEQUENTIAL, &d, err), c;

	if (r)
		return r;
	disk_top(d)->renewed = true;    /* it shows what it did */
	r = copy_up(d, b, progress, err);
	c = snap_disk_close(d, r ? NULL : err);
	r = r ? r : c;
	if (!r)
		r = desc_load(s, b->base, &base, &embedded, err);
	if (r)
		return r;
	r = fold_repoint(s, top, b->base, &base, err);
	vmdk_desc_fini(&base);
	return r;
}

struct spare { const char *stem; const struct vmdk_desc *d; char *name; };

/* An extent that is called as the disk's, and isn't. */
static bool find_spare(void *ctx, const char *name)
{
	struct spare *p = ctx;
	size_t n = strlen(p->stem);

	if (strncmp(name, p->stem, n) != 0 || name[n] != '-' ||
	    (!str_ends_nocase(name, "-sesparse.vmdk") && !str_ends_nocase(name, "-flat.vmdk")))
		return true;
	for (size_t i = 0; i < p->d->next; i++)
		if (p->d->ext[i].file && strcmp(p->d->ext[i].file, name) == 0)
			return true;
	p->name = mem_strdup(name);
	return false;
}

/* What the disk at @top was, before another one took its place, goes. */
static int drop_spare(struct repo *repo, const char *top, struct err *err)
{
	MEM_AUTO char *stem = name_with(path_basename(top), "");
	struct vmdk_desc d;
	struct spare p = { .stem = stem, .d = &d };
	bool embedded, more = true;
	int r = stem ? desc_load(repo->s, top, &d, &embedded, err) : err_set(err, ERR_NOMEM, "%s", top);

	if (r)
		return r;
	while (more && !r) {
		r = repo->s->ops->list(repo->s, repo->dir, find_spare, &p, err);
		more = p.name != NULL;
		if (more) {
			MEM_AUTO char *path = str_fmt("%s/%s", repo->dir, p.name);

			r = r ? r : unlink_any(repo->s, path, err);
		}
		mem_free(p.name);
		p.name = NULL;
	}
	vmdk_desc_fini(&d);
	return r;
}

static int merge_below(const char *top, const struct below *b, const struct progress *progress, struct err *err)
{
	struct snap_store *s = b->repo->s;
	int r = -EUCLEAN;

	for (unsigned try = 0; r == -EUCLEAN && try < BACKUP_READ_TRIES; try++) {
		r = chain_verify(s, top, NULL, err);
		if (!r)
			r = b->down ? merge_down(s, top, b, progress, err) : merge_up(s, top, b, progress, err);
		if (!r && try)
			backup_warn_of_wrong_read(top);
	}
	return r;
}

int merge_disk(struct repo *repo, const char *top, const json_t *entry, const struct repo_merge *m, const struct progress *progress,
	       struct err *err)
{
	struct snap_store *s = repo->s;
	struct below b;
	int r = find_below(s, top, m, &b, err);

	if (r)
		return r;
	b.repo = repo;
	b.entry = entry;
	if (b.n)
		r = merge_below(top, &b, progress, err);
	for (unsigned i = 0; i < b.n && !r; i++)        /* there may be no room for the next disk otherwise */
		r = remove_begun(s, b.path[i], err);
	below_fini(&b);
	return r ? r : drop_spare(repo, top, err);
}
