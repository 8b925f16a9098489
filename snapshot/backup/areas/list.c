/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A listing has its last areas as text.  Those before are in a file, in pages whose checksums it has. */
#include <errno.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "common/crc.h"
#include "common/json.h"
#include "common/le.h"
#include "snapshot/backup/areas/areas.h"

#define PAGE_AREAS 1024u
#define PAGE_BYTES (PAGE_AREAS * sizeof(struct area_record))
#define ADDITIVE 1u /* in the length, which is in whole sectors */

struct area_record {
	le64 off, len;
	uint8_t sum[32];
};
static_assert(sizeof(struct area_record) == 48, "area_record");

static bool is_area_file(const char *name, uint32_t *id)
{
	const char *rest;

	*id = repo_id_of(name, &rest);
	return *id && !fnmatch(AREA_FILE_PATTERN, rest, FNM_EXTMATCH);
}

uint64_t area_listing_bytes(const json_t *listing)
{
	uint64_t bytes = js_num(listing, "area_bytes");
	json_t *item;
	size_t i;

	json_array_foreach(json_object_get(listing, "areas"), i, item)
		bytes += area_of(item).len;
	return bytes;
}

void area_listing_copy(const json_t *from, json_t *to)
{
	static const char *const members[] = { "areas", "area_file", "area_pages", "area_bytes" };

	for (size_t i = 0; i < ARRAY_LEN(members); i++)
		if (json_object_set(to, members[i], json_object_get(from, members[i])))
			json_object_del(to, members[i]);
}

/* ---- reading ---- */

static int refuse_damaged(const struct area_list *list, struct err *err)
{
	return err_set(err, ERR_CORRUPT, "the checksums in %s are damaged or missing", list->path ?: "the manifest");
}

/* *@end is that of the area before. */
static bool follows(const struct area_list *list, uint64_t off, uint64_t len, uint64_t *end)
{
	const bool valid = off >= *end && len && !((off | len) % VMDK_SECTOR) && range_ok(off, len, list->disk_bytes);

	*end = off + len;
	return valid;
}

static int open_pages(struct area_list *list, const struct repo *repo, const json_t *listing, struct err *err)
{
	const json_t *pages = json_object_get(listing, "area_pages");
	uint32_t id;
	int r;

	if (!is_area_file(js_text(listing, "area_file"), &id))
		return refuse_damaged(list, err);
	list->path = str_fmt("%s/%s", repo->dir, js_text(listing, "area_file"));
	list->page = mem_calloc(list->pages, sizeof(*list->page));
	list->records = mem_alloc(PAGE_BYTES);
	if (!list->path || !list->page || !list->records)
		return err_set(err, ERR_NOMEM, "checksums");
	for (size_t i = 0; i < list->pages; i++) {
		struct area_page *page = &list->page[i];

		if (sscanf(json_string_value(json_array_get(pages, i)) ?: "", "%" SCNu64 " %" SCNx32, &page->end,
			   &page->crc) != 2 ||
		    (i && page->end <= page[-1].end))
			return refuse_damaged(list, err);
	}
	r = sf_open(repo->s, list->path, 0, &list->file, err);
	return r == -ENOENT ? refuse_damaged(list, err) : r;
}

int area_list_open(struct area_list *list, const struct repo *repo, const json_t *listing, uint64_t disk_bytes,
		   struct err *err)
{
	uint64_t end;
	int r;

	*list = (struct area_list){ .disk_bytes = disk_bytes,
				    .pages = json_array_size(json_object_get(listing, "area_pages")),
				    .loaded = SIZE_MAX };
	r = areas_load(&list->tail, listing, err);
	if (!r && list->pages)
		r = open_pages(list, repo, listing, err);
	if (r)
		return r;
	list->count = (uint64_t)list->pages * PAGE_AREAS + list->tail.n;
	end = list->page ? list->page[list->pages - 1].end : 0;
	for (size_t i = 0; i < list->tail.n; i++)
		if (!follows(list, list->tail.v[i].off, list->tail.v[i].len, &end))
			return refuse_damaged(list, err);
	return 0;
}

void area_list_close(struct area_list *list)
{
	sf_close(list->file);
	mem_free(list->path);
	mem_free(list->page);
	mem_free(list->records);
	areas_free(&list->tail);
	*list = (struct area_list){ 0 };
}

static uint64_t length_of(const struct area_record *record)
{
	return le64_get(record->len) & ~(uint64_t)ADDITIVE;
}

static int load_page(struct area_list *list, size_t page, struct err *err)
{
	uint64_t end = page ? list->page[page - 1].end : 0;
	const int r = sf_read_padded(list->file, list->records, PAGE_BYTES, (uint64_t)page * PAGE_BYTES, err);
	bool valid;

	list->loaded = SIZE_MAX;
	if (r)
		return r;
	valid = crc32c(0, list->records, PAGE_BYTES) == list->page[page].crc;
	for (size_t i = 0; i < PAGE_AREAS && valid; i++)
		valid = follows(list, le64_get(list->records[i].off), length_of(&list->records[i]), &end);
	if (!valid || end != list->page[page].end)
		return refuse_damaged(list, err);
	list->loaded = page;
	return 0;
}

static uint64_t end_of_page(const struct area_list *list, size_t i)
{
	return list->page[i].end;
}

static uint64_t end_of_record(const struct area_list *list, size_t i)
{
	return le64_get(list->records[i].off) + length_of(&list->records[i]);
}

/* The first of @n that ends after @off, or @n. */
static size_t search(const struct area_list *list, size_t n, uint64_t (*end_of)(const struct area_list *list, size_t i),
		     uint64_t off)
{
	size_t low = 0;

	while (low < n) {
		const size_t middle = low + (n - low) / 2;

		if (end_of(list, middle) <= off)
			low = middle + 1;
		else
			n = middle;
	}
	return low;
}

int area_list_find(struct area_list *list, uint64_t off, struct area *area, struct err *err)
{
	const size_t page = search(list, list->pages, end_of_page, off);
	size_t i;

	*area = (struct area){ .off = list->disk_bytes };
	if (page == list->pages) {
		i = areas_search(&list->tail, off);
		if (i < list->tail.n)
			*area = list->tail.v[i];
	} else {
		const int r = page == list->loaded ? 0 : load_page(list, page, err);

		if (r)
			return r;
		i = search(list, PAGE_AREAS, end_of_record, off);
		area->off = le64_get(list->records[i].off);
		area->len = length_of(&list->records[i]);
		area->additive = le64_get(list->records[i].len) & ADDITIVE;
		sha256_to_hex(list->records[i].sum, area->sum);
	}
	list->index = (uint64_t)page * PAGE_AREAS + i;
	return 0;
}

/* Adds the areas from @at that begin before *@end.  One that reaches further moves that. */
static int load_up_to(struct area_list *list, uint64_t at, uint64_t *end, struct areas *found, struct err *err)
{
	struct area x;
	int r = 0;

	found->n = 0;
	for (; !r; at = area_end(&x)) {
		r = area_list_find(list, at, &x, err);
		if (r || !x.len || x.off >= *end)
			break;
		*end = max_u64(*end, area_end(&x));
		r = areas_append(found, &x, err);
	}
	return r;
}

int area_lists_next_unit(struct area_list *const *lists, size_t n, uint64_t *at, uint64_t limit, struct areas *found,
			 struct err *err)
{
	const uint64_t unit = backup_unit(lists[0]->disk_bytes);
	uint64_t end = limit, before;
	struct area x;
	int r = 0;

	for (size_t i = 0; i < n && !r; i++) {
		r = area_list_find(lists[i], *at, &x, err);
		if (x.len)
			end = min_u64(end, round_down(x.off, unit) + unit);
	}
	do {
		before = end;
		for (size_t i = 0; i < n && !r; i++)
			r = load_up_to(lists[i], *at, &end, &found[i], err);
	} while (end != before && !r);
	*at = end;
	return r;
}

/* ---- writing ---- */

/* A new name leaves the file of the present manifest intact. */
static int create_file(struct area_output *out, struct err *err)
{
	char suffix[32];
	uint64_t number;
	const int r = snap_random(&number, sizeof(number), err);

	if (r)
		return r;
	snprintf(suffix, sizeof(suffix), ".%016" PRIx64 ".areas", number);
	out->path = repo_path(out->repo, out->id, suffix);
	out->pages = json_array();
	if (!out->path)
		return err_set(err, ERR_NOMEM, "checksums");
	return sf_open(out->repo->s, out->path, SNAP_WRITE | SNAP_CREATE, &out->file, err);
}

static int write_page(struct area_output *out, struct err *err)
{
	MEM_AUTO struct area_record *records = mem_alloc(PAGE_BYTES);
	const uint64_t off = (uint64_t)json_array_size(out->pages) * PAGE_BYTES;
	const struct area *a = out->pending.v;
	const int r = out->file ? 0 : create_file(out, err);

	if (r || !records)
		return r ? r : err_set(err, ERR_NOMEM, "checksums");
	for (size_t i = 0; i < PAGE_AREAS; i++) {
		records[i].off = le64_of(a[i].off);
		records[i].len = le64_of(a[i].len | (a[i].additive ? ADDITIVE : 0));
		sha256_from_hex(a[i].sum, records[i].sum);
		out->paged_bytes += a[i].len;
	}
	out->pending.n = 0;
	if (json_array_append_new(out->pages, json_sprintf("%" PRIu64 " %08x", area_end(&a[PAGE_AREAS - 1]),
							   crc32c(0, records, PAGE_BYTES))))
		return err_set(err, ERR_NOMEM, "checksums");
	return sf_write(out->file, records, PAGE_BYTES, off, err);
}

int area_output_add(struct area_output *out, const struct areas *a, struct err *err)
{
	int r = 0;

	for (size_t i = 0; i < a->n && !r; i++) {
		r = areas_append(&out->pending, &a->v[i], err);
		if (!r && out->additive && out->pending.n == PAGE_AREAS)
			r = write_page(out, err);
	}
	return r;
}

int area_output_finish(struct area_output *out, json_t *listing, struct err *err)
{
	int r;

	area_listing_copy(NULL, listing);
	r = areas_save(&out->pending, listing, err);
	if (r || !out->file)
		return r;
	if (json_object_update_new(listing,
				   json_pack("{s:s, s:O, s:I}", "area_file", path_basename(out->path), "area_pages",
					     out->pages, "area_bytes", (json_int_t)out->paged_bytes)))
		return err_set(err, ERR_NOMEM, "checksums");
	r = sf_flush(out->file, err);
	return r ? r : ss_sync_dir_of(out->repo->s, out->path, err);
}

void area_output_free(struct area_output *out)
{
	sf_close(out->file);
	mem_free(out->path);
	json_decref(out->pages);
	areas_free(&out->pending);
}

static bool note_file(void *files, const char *name)
{
	uint32_t id;

	if (is_area_file(name, &id))
		js_u64(files, name, id);
	return true;
}

void area_files_tidy(struct repo *repo, uint32_t id)
{
	json_auto_t *files = json_object(), *manifest = NULL;
	const char *name;
	json_t *item;
	size_t i;

	(void)repo->s->ops->list(repo->s, repo->dir, note_file, files, NULL);
	if (!json_object_size(files) || manifest_load(repo, id, &manifest, NULL))
		return;
	json_array_foreach(json_object_get(manifest, "disks"), i, item) {
		json_object_del(files, js_text(item, "area_file"));
		json_object_del(files, js_text(json_object_get(item, "changes"), "area_file"));
		json_object_del(files, js_text(json_object_get(item, BACKUP_MERGING), "area_file"));
	}
	json_object_foreach(files, name, item)
		if (json_integer_value(item) == id)
			(void)repo_unlink(repo, id, strchr(name, '.'), NULL);
}
