/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reads parts of a backup's disk.  Each area is compared with its checksum when it is first read. */
#include <string.h>
#include <strings.h>

#include "common/bitmap.h"
#include "common/checked.h"
#include "common/str.h"
#include "snapshot/backup/areas/areas.h"
#include "snapshot/backup/instant.h"

struct level {
	uint32_t id;
	uint64_t created_us;
	struct snap_disk *disk;
	struct area_list areas;
	uint64_t *verified; /* a bit for each */
};

struct snap_backup_reader {
	char *dir;
	struct repo repo;
	struct level level[SNAP_MAX_LINKS]; /* from the backup down to the full one that it needs */
	size_t n;
};

const json_t *backup_find_disk(const json_t *manifest, const char *key, const char *value)
{
	json_t *disk;
	size_t i;

	json_array_foreach(json_object_get(manifest, "disks"), i, disk)
		if (strcmp(js_text(disk, key), value) == 0)
			return disk;
	return NULL;
}

static int add_levels(struct snap_backup_reader *b, uint32_t id, const char *key, const char *value, struct err *err)
{
	json_auto_t *manifest = NULL;
	MEM_AUTO char *path = NULL;
	int r = manifest_load(&b->repo, id, &manifest, err);
	const json_t *disk = r ? NULL : backup_find_disk(manifest, key, value);
	struct level *l = &b->level[b->n];

	if (!disk || b->n == ARRAY_LEN(b->level)) {
		if (r)
			return r;
		return err_set(err, ERR_CORRUPT, "%s: backup %u has no disk %s", b->dir, id, value);
	}
	b->n++;
	l->id = id;
	l->created_us = js_num(manifest, "created_us");
	path = str_fmt("%s/%s", b->dir, js_text(disk, "file"));
	r = path ? disk_open_within(b->level[0].disk, b->repo.s, path, 0, &l->disk, err)
		 : err_set(err, ERR_NOMEM, "%s", b->dir);
	if (!r)
		r = area_list_open(&l->areas, &b->repo, disk, js_num(disk, "bytes"), err);
	l->verified = bitmap_create(l->areas.count);
	if (!r && !l->verified)
		r = err_set(err, ERR_NOMEM, "%s", b->dir);
	if (r || json_is_true(json_object_get(disk, "full")))
		return r;
	return add_levels(b, (uint32_t)js_num(manifest, "parent"), "node", js_text(disk, "node"), err);
}

int snap_backup_reader_open(struct snap_store *s, const char *path, struct snap_backup_reader **out, uint64_t *bytes,
			    struct err *err)
{
	struct snap_backup_reader *b = mem_zalloc(sizeof(*b));
	const char *rest;
	int r;

	if (!b || !(b->dir = path_dirname(path))) {
		mem_free(b);
		return err_set(err, ERR_NOMEM, "%s", path);
	}
	r = repo_open(s, b->dir, REPO_READ, &b->repo, err);
	if (r)
		b->repo.s = NULL;
	if (!r)
		r = add_levels(b, repo_id_of(path_basename(path), &rest), "file", path_basename(path), err);
	if (r) {
		snap_backup_reader_close(b);
		return r;
	}
	*bytes = snap_disk_bytes(b->level[0].disk);
	*out = b;
	return 0;
}

void snap_backup_reader_close(struct snap_backup_reader *b)
{
	if (!b)
		return;
	while (b->n--) {
		(void)snap_disk_close(b->level[b->n].disk, NULL);
		area_list_close(&b->level[b->n].areas);
		mem_free(b->level[b->n].verified);
	}
	if (b->repo.s)
		repo_close(&b->repo);
	mem_free(b->dir);
	mem_free(b);
}

static int verify(struct snap_backup_reader *b, const struct level *l, const struct area *area, struct err *err)
{
	bool intact;
	const int r = area_verify(area, l->disk, &intact, err);

	if (!r && !intact) {
		backup_note_damage(&b->repo, l->id, "a read has found a checksum mismatch");
		return err_set(err, ERR_IO, "%s: backup %u is damaged at byte %llu; use an earlier one", b->dir, l->id,
			       (unsigned long long)area->off);
	}
	if (!r)
		bitmap_fill(l->verified, l->areas.index, l->areas.index + 1, true);
	return r;
}

/* Shortens *@len to the part that one backup has, and verifies that.  *@disk is NULL where none has data. */
static int find_part(struct snap_backup_reader *b, uint64_t off, uint64_t *len, struct snap_disk **disk,
		     struct err *err)
{
	*disk = NULL;
	for (struct level *l = b->level; l < b->level + b->n; l++) {
		struct area area;
		const int r = area_list_find(&l->areas, off, &area, err);

		if (r)
			return r;
		if (area.len)
			*len = min_u64(*len, (area.off > off ? area.off : area_end(&area)) - off);
		if (area.len && area.off <= off) {
			*disk = l->disk;
			return bitmap_has(l->verified, l->areas.index) ? 0 : verify(b, l, &area, err);
		}
	}
	return 0;
}

static int read_part(struct snap_backup_reader *b, uint8_t *buf, uint64_t *len, uint64_t off, struct err *err)
{
	struct snap_disk *disk;
	const int r = find_part(b, off, len, &disk, err);

	if (r)
		return r;
	if (disk)
		return snap_disk_read(disk, buf, (size_t)*len, off, err);
	memset(buf, 0, (size_t)*len);
	return 0;
}

int backup_reader_map(struct snap_backup_reader *b, uint64_t off, uint64_t *len, bool *is_data, struct err *err)
{
	struct snap_disk *disk;
	struct snap_run run;
	int r = find_part(b, off, len, &disk, err);

	*is_data = false;
	if (r || !disk)
		return r;
	r = snap_disk_map(disk, off, *len, &run, err);
	if (r)
		return r;
	*len = run.len;
	*is_data = run.kind == SNAP_K_DATA;
	return 0;
}

uint64_t backup_reader_created_us(const struct snap_backup_reader *b)
{
	return b->level[0].created_us;
}

int snap_backup_reader_read(struct snap_backup_reader *b, void *buf, size_t size, uint64_t off, struct err *err)
{
	int r = 0;

	for (uint64_t done = 0, len; !r && done < size; done += len) {
		len = size - done;
		r = read_part(b, (uint8_t *)buf + done, &len, off + done, err);
	}
	return r;
}
