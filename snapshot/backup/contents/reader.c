/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reads parts of a backup's disk.  Each area is compared with its checksum when it is first read. */
#include <inttypes.h>
#include <string.h>

#include "common/str.h"
#include "snapshot/backup/contents/contents.h"

const json_t *backup_find_disk(const json_t *manifest, const char *key, const char *value)
{
	json_t *disk;
	size_t i;

	json_array_foreach(json_object_get(manifest, "disks"), i, disk)
		if (strcmp(js_text(disk, key), value) == 0)
			return disk;
	return NULL;
}

static int open_disk(struct backup_reader *b, const json_t *entry, unsigned flags, struct snap_disk **disk,
		     struct err *err)
{
	MEM_AUTO char *path = str_fmt("%s/%s", b->repo->dir, js_text(entry, "file"));
	int r;

	if (!path)
		return err_set(err, ERR_NOMEM, "%s", b->repo->dir);
	r = disk_open_within(b->disk, b->repo->s, path, flags, disk, err);
	if (r || snap_disk_bytes(*disk) == js_num(entry, "bytes"))
		return r;
	return err_set(err, ERR_CORRUPT, "%s has %" PRIu64 " bytes, expected %" PRIu64, path, snap_disk_bytes(*disk),
		       js_num(entry, "bytes"));
}

static void close_level(struct backup_level *l)
{
	area_reader_close(&l->areas);
	(void)snap_disk_close(l->disk, NULL);
}

static int add_levels(struct backup_reader *b, const json_t *manifest, const char *node, unsigned flags,
		      struct err *err)
{
	const json_t *entry = disk_at(json_object_get(manifest, "disks"), node);
	const uint32_t id = (uint32_t)js_num(manifest, "id"), parent_id = (uint32_t)js_num(manifest, "parent");
	struct backup_level *l = &b->level[b->n];
	json_auto_t *parent = NULL;
	int r;

	if (js_num(entry, "bytes") != snap_disk_bytes(b->disk) || b->n == SNAP_MAX_LINKS)
		return err_set(err, ERR_CORRUPT, "%s: backup %u has no disk %s of that size", b->repo->dir, id, node);
	l->id = id;
	r = open_disk(b, entry, flags, &l->disk, err);
	if (!r)
		r = area_reader_open(&l->areas, b->repo, entry, l->disk, err);
	if (r) {
		close_level(l);
		return r;
	}
	b->n++;
	if (json_is_true(json_object_get(entry, "full")))
		return 0;
	r = manifest_load(b->repo, parent_id, &parent, err);
	if (r)
		err_wrap(err, "cannot verify backup %u, whose manifest 'vmfs backup clean' rebuilds", parent_id);
	return r ? r : add_levels(b, parent, node, flags, err);
}

int backup_reader_open(struct backup_reader *b, const struct backup_disk *disk, unsigned flags, struct err *err)
{
	int r;

	b->repo = disk->repo;
	b->level = mem_calloc(SNAP_MAX_LINKS, sizeof(*b->level));
	if (!b->level)
		return err_set(err, ERR_NOMEM, "%s", b->repo->dir);
	r = open_disk(b, disk->entry, flags, &b->disk, err);
	if (!r && !add_levels(b, disk->manifest, js_text(disk->entry, "node"), flags, &b->unlisted))
		err_clear(&b->unlisted);
	return r;
}

void backup_reader_close(struct backup_reader *b)
{
	while (b->n)
		close_level(&b->level[--b->n]);
	(void)snap_disk_close(b->disk, NULL);
	ranges_free(&b->lost);
	mem_free(b->level);
}

static int check_listed(const struct backup_reader *b, struct err *err)
{
	if (b->unlisted.errnum && err)
		*err = b->unlisted;
	return -b->unlisted.errnum;
}

int backup_reader_find(struct backup_reader *b, uint64_t off, uint64_t len, struct backup_part *part, struct err *err)
{
	const struct area *area = &part->area;

	part->len = len;
	for (part->level = b->level; part->level < b->level + b->n; part->level++) {
		const int r = area_list_find(&part->level->areas.list, off, &part->area, err);

		if (r)
			return r;
		if (area->len)
			part->len = min_u64(part->len, (area->off > off ? area->off : area_end(area)) - off);
		if (area->len && area->off <= off)
			return 0;
	}
	part->level = NULL;
	return check_listed(b, err);
}

/* Shortens *@len to a range for which the answer holds. */
static bool is_lost(const struct backup_reader *b, uint64_t off, uint64_t *len)
{
	struct ranges_item lost;

	if (!ranges_find(&b->lost, off, off + *len, &lost))
		return false;
	*len = (lost.off == off ? lost.end : lost.off) - off;
	return lost.off == off;
}

static int note_mismatch(const struct backup_reader *b, const struct backup_part *part, int r, struct err *err)
{
	if (r != -EUCLEAN)
		return r;
	backup_note_damage(b->repo, part->level->id, "a read has found a checksum mismatch");
	return err_set(err, ERR_IO, "%s: backup %u is damaged at byte %" PRIu64 "; use an earlier one", b->repo->dir,
		       part->level->id, part->area.off);
}

static int read_part(struct backup_reader *b, uint8_t *buf, uint64_t *len, uint64_t off, struct err *err)
{
	struct backup_part part;
	int r;

	if (is_lost(b, off, len))
		return snap_disk_read(b->disk, buf, (size_t)*len, off, err);
	r = backup_reader_find(b, off, *len, &part, err);
	*len = part.len;
	if (r || !part.level) {
		memset(buf, 0, (size_t)part.len);
		return r;
	}
	r = area_reader_read(&part.level->areas, &part.area, buf, (size_t)part.len, off, err);
	return note_mismatch(b, &part, r, err);
}

int backup_reader_read(struct backup_reader *b, void *buf, size_t size, uint64_t off, struct err *err)
{
	int r = 0;

	for (uint64_t done = 0, len; !r && done < size; done += len) {
		len = size - done;
		r = read_part(b, (uint8_t *)buf + done, &len, off + done, err);
	}
	return r;
}

int backup_reader_map(struct backup_reader *b, uint64_t off, uint64_t *len, bool *is_data, struct err *err)
{
	struct backup_part part;
	int r;

	if (is_lost(b, off, len))
		return disk_map_data(b->disk, off, len, is_data, err);
	r = backup_reader_find(b, off, *len, &part, err);
	*len = part.len;
	*is_data = false;
	if (r || !part.level)
		return r;
	r = area_reader_map(&part.level->areas, &part.area, off, len, is_data, err);
	return note_mismatch(b, &part, r, err);
}

/* ---- by the path of the disk ---- */

static int open_file(struct snap_backup_reader *b, const char *file, struct err *err)
{
	json_auto_t *manifest = NULL;
	const char *rest;
	const uint32_t id = repo_id_of(file, &rest);
	int r = manifest_load(&b->repo, id, &manifest, err);
	const struct backup_disk disk = { &b->repo, manifest, backup_find_disk(manifest, "file", file) };

	if (r)
		return r;
	if (!disk.entry)
		return err_set(err, ERR_CORRUPT, "%s: backup %u has no disk %s", b->dir, id, file);
	b->created_us = js_num(manifest, "created_us");
	r = backup_reader_open(&b->contents, &disk, 0, err);
	return r ? r : check_listed(&b->contents, err);
}

int snap_backup_reader_open(struct snap_store *s, const char *path, struct snap_backup_reader **out, uint64_t *bytes,
			    struct err *err)
{
	struct snap_backup_reader *b = mem_zalloc(sizeof(*b));
	int r;

	if (!b || !(b->dir = path_dirname(path))) {
		mem_free(b);
		return err_set(err, ERR_NOMEM, "%s", path);
	}
	r = repo_open(s, b->dir, REPO_READ, &b->repo, err);
	if (r)
		b->repo.s = NULL;
	if (!r)
		r = open_file(b, path_basename(path), err);
	if (r) {
		snap_backup_reader_close(b);
		return r;
	}
	*bytes = snap_disk_bytes(b->contents.disk);
	*out = b;
	return 0;
}

void snap_backup_reader_close(struct snap_backup_reader *b)
{
	if (!b)
		return;
	backup_reader_close(&b->contents);
	if (b->repo.s)
		repo_close(&b->repo);
	mem_free(b->dir);
	mem_free(b);
}

int snap_backup_reader_read(struct snap_backup_reader *b, void *buf, size_t size, uint64_t off, struct err *err)
{
	return backup_reader_read(&b->contents, buf, size, off, err);
}
