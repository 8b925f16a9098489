/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The contents of a backup's disk: its own areas, over those of the backups that it needs. */
#ifndef LUNETTE_SNAPSHOT_CONTENTS_H
#define LUNETTE_SNAPSHOT_CONTENTS_H

#include "common/copy/ranges.h"
#include "snapshot/backup/areas/areas.h"

/* @entry is one of the "disks" of @manifest, which need not be saved yet. */
struct backup_disk {
	struct repo *repo;
	const json_t *manifest, *entry;
};

/* ---- reader.c ---- */

struct backup_level {
	uint32_t id;
	struct snap_disk *disk;
	struct area_reader areas;
	uint64_t damaged_end; /* of the last area in which a search for damage has found some */
};

struct backup_reader {
	struct repo *repo;
	struct snap_disk *disk;
	struct backup_level *level; /* from the backup down to the full one that it needs */
	size_t n;
	struct err unlisted; /* why the levels end before a full one; errnum 0: they do not */
	struct ranges lost;  /* was reported as damaged, and is read as it is */
};

/* A range whose data comes from one area. */
struct backup_part {
	uint64_t len;
	struct backup_level *level; /* NULL: it is zeroes */
	struct area area;
};

const json_t *backup_find_disk(const json_t *manifest, const char *key, const char *value);
/* @b is zeroed; close it in any case.  @flags are those of snap_disk_open().  One thread at a time may use it. */
int backup_reader_open(struct backup_reader *b, const struct backup_disk *disk, unsigned flags, struct err *err);
void backup_reader_close(struct backup_reader *b);
#define BACKUP_READER_AUTO __attribute__((cleanup(backup_reader_close)))
/* Reads no data.  part->len is at most @len, and is also set on failure. */
int backup_reader_find(struct backup_reader *b, uint64_t off, uint64_t len, struct backup_part *part, struct err *err);
/* These fail unless the data matches its checksums, or is in b->lost.  A mismatch is recorded as damage. */
int backup_reader_read(struct backup_reader *b, void *buf, size_t size, uint64_t off, struct err *err);
/* Shortens *@len to a range that is all data or all zeroes. */
int backup_reader_map(struct backup_reader *b, uint64_t off, uint64_t *len, bool *is_data, struct err *err);

struct snap_backup_reader {
	char *dir;
	struct repo repo;
	uint64_t created_us;
	struct backup_reader contents;
};

/* ---- sum.c: the additive checksum of a whole disk ---- */

#define BACKUP_SUM "sum"	     /* of a manifest's disk; releases up to 0.3.0 recorded none */
#define BACKUP_SINCE_SUM "since_sum" /* of its "changes": the sum of the disk to which they apply */

/* The sum of @disk, if it differs from @before only in the areas of @listing.  @before has a sum; NULL: zeroes. */
int backup_sum_derive(const struct backup_disk *disk, const struct backup_disk *before, const json_t *listing,
		      const struct progress *progress, char sum[SHA256_TEXT], struct err *err);
/* The same from its own areas and its parent.  @sum is "" if that has none. */
int backup_sum_compute(const struct backup_disk *disk, const struct progress *progress, char sum[SHA256_TEXT],
		       struct err *err);
bool backup_has_sums(const json_t *manifest);
/* Adds the sums that @manifest lacks, without saving it.  The backups that it needs get theirs durably, so @repo must
 * be open for changes. */
int backup_sums_note(struct repo *repo, json_t *manifest, const struct progress *progress, struct err *err);
/* The same for the saved backup @id. */
int backup_sums_complete(struct repo *repo, uint32_t id, const struct progress *progress, struct err *err);
/* The sum of a disk in the result of snap_backup_sums(), or "". */
const char *backup_sum_lookup(const json_t *sums, const struct backup_disk *disk);

/* ---- copy.c ---- */

struct backup_copy {
	struct backup_disk from;
	struct snap_store *to;
	const char *path;
	struct snap_clone_params clone;
	struct snap_disk *existing; /* is only compared: -EEXIST if it differs.  May be NULL */
	bool salvage;		    /* copy damaged ranges as they are */
	snap_found *found;	    /* gets each damaged range; may be NULL */
	void *ctx;
	uint64_t problems; /* counts those */
};

/* The copy gets its name only if the bytes that were written match the backup's checksums, or were reported. */
int backup_copy_disk(struct backup_copy *copy, struct err *err);
int backup_refuse_restore(const struct repo *repo, uint32_t id, struct err *err);

#endif
