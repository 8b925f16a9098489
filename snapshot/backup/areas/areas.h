/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * An area is a range that a backup has copied, with its checksum.  An additive checksum is the sum of those of its
 * blocks, in which zeroes count as 0.  So holes cost nothing, and a merge reads only the blocks that it replaces.
 * A listing is the JSON object with a disk's areas.  See doc/format/disks.md.
 */
#ifndef LUNETTE_SNAPSHOT_AREAS_H
#define LUNETTE_SNAPSHOT_AREAS_H

#include "common/checked.h"
#include "snapshot/backup/backup.h"

#define AREA_BLOCK 4096u
#define AREA_FILE_PATTERN ".+([0-9a-f]).areas" /* after "B0001" */

struct area {
	uint64_t off, len;
	char sum[SHA256_TEXT];
	bool additive; /* otherwise the SHA-256 of all its bytes */
	bool hole;     /* during a backup: it need not be read */
};

static inline uint64_t area_end(const struct area *a)
{
	return a->off + a->len;
}

/* In order, and without overlaps. */
struct areas {
	struct area *v;
	size_t n, cap;
};

static inline void areas_free(struct areas *a)
{
	mem_free(a->v);
}
#define AREAS_AUTO __attribute__((cleanup(areas_free)))

/* ---- hash.c ---- */

/* The copier_sum() of each chunk of an area.  Chunks are aligned on the disk. */
struct area_chunks {
	uint64_t bytes, first; /* their size, and the number of the one at which the area begins */
	size_t n;
	uint64_t sum[];
};

struct area_hash {
	struct area_chunks *chunks; /* may be set after area_hash_begin(), if only whole sectors are added */
	struct sha256 plain;
	bool additive;
	bool in_hole; /* probably, so the disk's map is asked before a read */
	uint64_t position;
	uint8_t total[32];
	bool has_block, failed;
	uint8_t block[AREA_BLOCK]; /* the one at the position, so far */
};

/* Begins the kind of checksum that @area has, at its start.  @h is zeroed, or was used before. */
void area_hash_begin(struct area_hash *h, const struct area *area);
void area_hash_add(struct area_hash *h, const uint8_t *data, size_t len);
void area_hash_add_zeroes(struct area_hash *h, uint64_t len);
/* Adds what @d has from the position up to @end. */
int area_hash_add_disk(struct area_hash *h, struct snap_disk *d, uint64_t end, struct err *err);
int area_hash_end(struct area_hash *h, char sum[SHA256_TEXT], struct err *err);
void area_hash_drop(struct area_hash *h);
#define AREA_HASH_AUTO __attribute__((cleanup(area_hash_drop)))

/* Reads @area from @d, and compares it with its checksum; again after a mismatch.  Fills @chunks unless NULL. */
int area_verify(const struct area *area, struct snap_disk *d, struct area_chunks *chunks, bool *intact,
		struct err *err);
/* Sets the checksums of @whole and of its @n @parts from one reading.  *@zero_between: the rest is zeroes. */
int area_hash_parts(struct snap_disk *d, struct area *whole, struct area *parts, size_t n, bool *zero_between,
		    struct err *err);
/* Both checksums are additive.  @sign is 1 or -1. */
void area_sum_add(struct area *to, const char sum[SHA256_TEXT], int sign);
bool area_is_zero(const struct area *area);
/* Whether its checksum can be added to those of other areas. */
bool area_adds_up(const struct area *area, uint64_t disk_bytes);
/* An empty area, to which sums can be added. */
struct area area_total(void);

/* ---- backup_areas.c: in memory ---- */

int areas_append(struct areas *a, const struct area *x, struct err *err);
void areas_sort(struct areas *a);
/* One of a listing's "areas"; len 0: it isn't one. */
struct area area_of(const json_t *o);
/* The member "areas" of a listing. */
int areas_load(struct areas *a, const json_t *listing, struct err *err);
int areas_save(const struct areas *a, json_t *listing, struct err *err);
/* The index of the first area that ends after @off, or a->n. */
size_t areas_search(const struct areas *a, uint64_t off);

/* What the areas of an older backup are merged with. */
struct areas_merge {
	struct snap_disk *now, *older;
	bool additive;	  /* the kind of new checksums */
	bool full;	  /* the older one is, so the result has zeroes between its areas */
	uint64_t damaged; /* counts the mismatches; the result must then not be saved */
	bool subtracted;  /* a checksum depends on data that was read without one */
};

/* Adds what @a leaves of the @older areas. */
int areas_add_older(struct areas *a, const struct areas *older, struct areas_merge *m, struct err *err);
/* Makes one area of those that touch within a unit, or with m->full, of all in a unit. */
int areas_join(struct areas *a, struct areas_merge *m, struct err *err);

/* ---- list.c: as they are stored.  Memory does not grow with their number. ---- */

struct area_list {
	struct snap_file *file;
	char *path;
	uint64_t disk_bytes;
	struct area_page {
		uint64_t end;
		uint32_t crc;
	} *page;
	size_t pages, loaded;
	struct area_record *records; /* of the loaded page */
	struct areas tail;
	uint64_t count, index; /* of all areas, and of the one that was found last */
};

/* Close @list in any case.  Both return -EUCLEAN if its file is damaged or missing. */
int area_list_open(struct area_list *list, const struct repo *repo, const json_t *listing, uint64_t disk_bytes,
		   struct err *err);
/* Finds the first area that ends after @off.  If there is none, @area is an empty one at the end of the disk. */
int area_list_find(struct area_list *list, uint64_t off, struct area *area, struct err *err);
void area_list_close(struct area_list *list);
#define AREA_LIST_AUTO __attribute__((cleanup(area_list_close)))
/* Loads the areas that @n lists have in the next unit that has any, from *@at and before @limit.  Advances *@at. */
int area_lists_next_unit(struct area_list *const *lists, size_t n, uint64_t *at, uint64_t limit, struct areas *found,
			 struct err *err);
uint64_t area_listing_bytes(const json_t *listing);
/* Replaces the members that make @to a listing.  @from NULL: removes them. */
void area_listing_copy(const json_t *from, json_t *to);

/* Set the first three members. */
struct area_output {
	const struct repo *repo;
	uint32_t id;
	bool additive; /* the manifest has BACKUP_SCHEMA, and so can name a file */
	struct snap_file *file;
	char *path;
	json_t *pages;
	uint64_t paged_bytes;
	struct areas pending;
};

int area_output_add(struct area_output *out, const struct areas *a, struct err *err);
/* Makes the file durable, and @listing a listing of the areas. */
int area_output_finish(struct area_output *out, json_t *listing, struct err *err);
void area_output_free(struct area_output *out);
#define AREA_OUTPUT_AUTO __attribute__((cleanup(area_output_free)))
/* Removes the files of areas that the durable manifest of backup @id does not name. */
void area_files_tidy(struct repo *repo, uint32_t id);

/* ---- reader.c: returns only data that was compared with its checksum ---- */

struct area_reader {
	struct snap_disk *disk; /* not owned */
	struct area_list list;
	struct area_chunks **verified; /* for each area */
};

/* Close @reader in any case. */
int area_reader_open(struct area_reader *reader, const struct repo *repo, const json_t *listing, struct snap_disk *disk,
		     struct err *err);
void area_reader_close(struct area_reader *reader);
#define AREA_READER_AUTO __attribute__((cleanup(area_reader_close)))
/* For these, @area is the one that was last found in reader->list, and contains the range.  -EUCLEAN: a mismatch. */
int area_reader_verify(struct area_reader *reader, const struct area *area, struct err *err);
int area_reader_read(struct area_reader *reader, const struct area *area, uint8_t *buf, size_t len, uint64_t off,
		     struct err *err);
/* Shortens *@len to a range that is all zeroes, or has data in each chunk. */
int area_reader_map(struct area_reader *reader, const struct area *area, uint64_t off, uint64_t *len, bool *is_data,
		    struct err *err);

/* ---- plan.c ---- */

/* Is something wanted of a disk at @off, and how far (*len) does that hold? */
typedef int areas_wanted(void *ctx, uint64_t off, uint64_t *len, bool *yes, struct err *err);

struct areas_copy {
	struct snap_disk *from;
	struct backup_writer *to; /* NULL: only the checksums are wanted */
	areas_wanted *wanted;
	/* @len more bytes are done, about up to @position on the disk.  Called by one thread at a time. */
	int (*report)(void *ctx, uint64_t len, uint64_t position, struct err *err);
	void *ctx;
	bool has_holes; /* the wanted ranges can include holes */
};

/* Copies the ranges that are wanted, and lists them.  No area crosses a unit.  Short gaps are included. */
int areas_note(struct area_output *out, json_t *listing, const struct areas_copy *copy, struct err *err);
/* backup_stream.c: copies @a, and sets its checksums. */
int areas_read(struct areas *a, const struct areas_copy *copy, struct err *err);

#endif
