/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The exported form of a backup; see doc/format/offsite.md.  A disk is divided into regions.  Each region is a stack of
 * immutable pieces, which later exports share.  A catalog lists them.
 */
#ifndef LUNETTE_SNAPSHOT_EXPORT_H
#define LUNETTE_SNAPSHOT_EXPORT_H

#include "common/checked.h"
#include "snapshot/backup/contents/contents.h"

#define EXPORT_VERSION 2
#define EXPORT_PLAIN_VERSION 1 /* without additive checksums */
#define EXPORT_PIECE_HEADER "Lunette piece 1\n"
#define EXPORT_CONFIG_FILES (1u + SNAP_FIRMWARE_KINDS)

/* ---- catalog.c ---- */

/* A piece as a catalog lists it. */
struct export_ref {
	uint64_t generation, bytes;
	char sum[SHA256_TEXT]; /* of its index */
};
/* bytes is 0 if @text is not valid. */
struct export_ref export_ref_parse(const json_t *text);
json_t *export_ref_format(const struct export_ref *ref);
/* Its file name; mem_free() it. */
char *export_ref_path(const struct export_ref *ref, const json_t *disk, size_t region);
uint64_t export_region_bytes(uint64_t disk_bytes);
/* The pieces of a region of a catalog's @disk (may be NULL), oldest first. */
json_t *export_region(const json_t *disk, size_t region);
/* The disk of @catalog (may be NULL) with the node and size of @disk, or NULL. */
json_t *export_same_disk(const json_t *catalog, const json_t *disk);
int export_catalog_check(const json_t *catalog, struct err *err);

/* The .vmx, or a file with firmware state. */
struct export_config {
	const char *suffix, *sum; /* sum "": the backup has none */
};
struct export_config export_config_at(const json_t *manifest, unsigned i);

/* ---- piece.c ---- */

/* Areas, and the disk of the backup @id for which their checksums hold. */
struct export_source {
	struct repo *repo;
	uint32_t id;
	char *path;
	struct area_list areas;
	struct snap_disk *disk;	      /* opened when it is first needed */
	struct export_source *newest; /* whose disk shares its links with this one; NULL for itself */
	struct snap_run run;	      /* the last one that was mapped */
};

/* A line of a piece's index: data or zeroes.  The last part of an area has the checksum of the whole area. */
struct export_part {
	struct area range;
	bool zero;
	struct export_source *source;
};

/* The areas in a region that no earlier one of the @n sources hides completely. */
struct export_selection {
	struct export_source *sources;
	size_t n;
	uint64_t start, end;
};

struct export_piece {
	/* Of a new piece.  A long index is dropped, and made again when it is read. */
	struct export_selection from;
	struct export_ref ref;
	struct export_part *part;
	size_t n;
	char *index;
	size_t index_bytes;

	/* The position of the reader: in the file, and in part[current]. */
	uint64_t position, done;
	size_t current;
	struct area_hash hash;
};
int export_selection_bytes(const struct export_selection *from, uint64_t *bytes, struct err *err);
/* Sets the sum and the size in p->ref; the size is 0 if there is no area. */
int export_piece_create(struct export_piece *p, const struct export_selection *from, struct err *err);
/* Reads the next @len bytes, which must exist.  The last byte of an area comes only if the area is intact. */
int export_piece_read(struct export_piece *p, uint8_t *buf, size_t len, struct err *err);
/* Reads and verifies the index of a stored piece. */
int export_piece_load(struct export_piece *p, struct snap_file *file, const struct export_ref *ref, struct err *err);
/* Reads its next data, and adds that to p->hash. */
int export_piece_take(struct export_piece *p, struct snap_file *file, uint8_t *buf, size_t len, struct err *err);
/* Goes on to its next part.  -EUCLEAN: an area has ended that does not match its checksum. */
int export_piece_end_part(struct export_piece *p, struct err *err);
/* Compares the data of a piece that was just loaded with its checksums. */
int export_piece_verify(struct export_piece *p, struct snap_file *file, struct err *err);
void export_piece_free(struct export_piece *p);

/* ---- plan.c ---- */

struct export_disk {
	json_t *entry;				    /* in the new catalog */
	struct export_source level[SNAP_MAX_LINKS]; /* from the backup down to the full one that it needs */
	size_t nlevels;
	struct export_source changes; /* since the previous export; path NULL: unknown */
	struct export_piece *fresh;   /* for each region, its newest piece; ref.bytes 0: the previous export has that */
	bool additive;		      /* some checksums may be */
	size_t nregions;
};
/* Replaces the areas of d->entry, a disk of @manifest, with "regions".  Free @d in any case. */
int export_disk_plan(struct export_disk *d, struct repo *repo, const json_t *manifest,
		     const struct snap_export_params *p, struct err *err);
void export_disk_free(struct export_disk *d);

#endif
