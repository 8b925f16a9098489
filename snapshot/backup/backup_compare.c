/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Finds where a disk differs from its backup although CBT reports no change.  No checksum says which of the two is
 * right, so the backup is held: it stays until the user removes it.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "common/checked.h"
#include "common/copy/ranges.h"
#include "common/log.h"
#include "snapshot/backup/areas/areas.h"

#define STEP ((size_t)4 << 20)
#define MAX_RANGES 1024u /* the last one also covers all further differences */
#define HELD_FIRST_LINE "version=1\n"
#define RANGE_TEXT 48u
#define RANGES_IN_TEXT 3u

struct comparison {
	const struct areas_copy *copy;
	struct snap_disk *backup;
	uint8_t *buf; /* STEP bytes for each disk */
	struct ranges *differences;
};

static int note_differences(struct comparison *c, uint64_t off, size_t len, struct err *err)
{
	struct ranges *set = c->differences;
	int r = 0;

	for (size_t at = 0, n; at < len && !r; at += n) {
		const uint64_t start = set->n < MAX_RANGES ? off + at : set->v[set->n - 1].off;

		n = (size_t)min_u64(len - at, AREA_BLOCK);
		if (memcmp(c->buf + at, c->buf + STEP + at, n) != 0)
			r = ranges_add(set, start, off + at + n, err);
	}
	return r;
}

/* The first difference counts only if it is read several times. */
static int compare_data(struct comparison *c, uint64_t off, size_t len, struct err *err)
{
	const unsigned tries = c->differences->n ? 1 : BACKUP_READ_TRIES;
	bool same = false;
	int r = 0;

	for (unsigned try = 0; try < tries && !same && !r; try++) {
		if (try) {
			backup_drop_cache(c->copy->from);
			backup_drop_cache(c->backup);
		}
		r = snap_disk_read(c->copy->from, c->buf, len, off, err);
		if (!r)
			r = snap_disk_read(c->backup, c->buf + STEP, len, off, err);
		same = !r && memcmp(c->buf, c->buf + STEP, len) == 0;
	}
	if (!r && !same)
		r = note_differences(c, off, len, err);
	return r ? r : c->copy->report(c->copy->ctx, len, off + len, err);
}

/* Makes @run describe @off, unless it still does. */
static int map_at(struct snap_disk *d, uint64_t off, uint64_t end, struct snap_run *run, struct err *err)
{
	return off < run->off + run->len ? 0 : snap_disk_map(d, off, end - off, run, err);
}

static int compare_range(struct comparison *c, uint64_t off, uint64_t end, struct err *err)
{
	struct snap_run source = { 0 }, backup = { 0 };
	int r = 0;

	while (off < end && !r) {
		uint64_t next;

		r = map_at(c->copy->from, off, end, &source, err);
		if (!r)
			r = map_at(c->backup, off, end, &backup, err);
		if (r)
			return r;
		next = min_u64(source.off + source.len, backup.off + backup.len);
		if (source.kind == SNAP_K_DATA || backup.kind == SNAP_K_DATA) {
			next = min_u64(max_u64(next, off + MIB), min_u64(off + STEP, end));
			r = compare_data(c, off, (size_t)(next - off), err);
		}
		off = next;
	}
	return r;
}

int backup_compare(const struct areas_copy *copy, struct snap_disk *backup, uint64_t off, uint64_t end,
		   struct ranges *differences, struct err *err)
{
	MEM_AUTO uint8_t *buf = mem_aligned(4096, 2 * STEP);
	struct comparison c = { .copy = copy, .backup = backup, .buf = buf, .differences = differences };
	int r = buf ? 0 : err_set(err, ERR_NOMEM, "cannot compare the backup");

	for (uint64_t len = 0; off < end && !r; off += len) {
		bool changed;

		r = copy->wanted(copy->ctx, off, &len, &changed, err);
		if (!r && !changed)
			r = compare_range(&c, off, min_u64(off + len, end), err);
	}
	return r;
}

/* Marks backup @id and those that it needs, as far as their disk @node was copied by CBT.  Returns the lowest, or 0. */
static uint32_t mark_suspects(const struct repo *repo, uint32_t id, const char *node)
{
	uint32_t lowest = 0;

	while (id) {
		json_auto_t *manifest = NULL;
		const json_t *disk;
		struct err err;
		bool full;

		if (manifest_load(repo, id, &manifest, &err))
			return id;
		disk = disk_at(json_object_get(manifest, "disks"), node);
		full = json_is_true(json_object_get(disk, "full"));
		/* A merge turns an incremental backup into a full one with "changes". */
		if (full && !json_object_get(disk, "changes"))
			break;
		json_object_set_new(manifest, BACKUP_SUSPECT, json_true());
		if (manifest_save(repo, id, manifest, &err))
			log_warn("vmdk", "cannot record that backup %u may lack data: %s", id, err.msg);
		lowest = id;
		id = full ? 0 : (uint32_t)js_num(manifest, "parent");
	}
	return lowest;
}

static void describe(const char *node, const struct ranges *differences, uint32_t first, uint32_t id,
		     struct err *report)
{
	char ranges[RANGES_IN_TEXT * RANGE_TEXT] = "", which[RANGE_TEXT];
	size_t len = 0;

	for (size_t i = 0; i < min_u64(differences->n, RANGES_IN_TEXT); i++)
		len += (size_t)snprintf(ranges + len, sizeof(ranges) - len, "%s%" PRIu64 "-%" PRIu64, i ? ", " : "",
					differences->v[i].off, differences->v[i].end - 1);
	if (first == id)
		snprintf(which, sizeof(which), "backup %u", id);
	else
		snprintf(which, sizeof(which), "backups %u to %u", first, id);
	(void)err_set(report, ERR_STALE,
		      "%s has changed without a recorded write, in bytes %s%s: "
		      "either %s and any off-site copies " BACKUP_SUSPECT_TEXT
		      "; backup %u is kept until you remove it",
		      node, ranges, differences->n > RANGES_IN_TEXT ? " and others" : "", which, id);
}

/* A file of its own survives the loss of the manifest.  Each disk can add its lines. */
static int save_held(const struct repo *repo, uint32_t id, const char *lines, struct err *err)
{
	MEM_AUTO char *path = repo_path(repo, id, BACKUP_HELD), *before = NULL, *text = NULL;
	size_t len;

	if (path && !ss_read_file(repo->s, path, NVRAM_MAX, &before, &len, NULL) && strstr(before, lines))
		return 0;
	text = str_fmt("%s%s\n", before ?: HELD_FIRST_LINE, lines);
	if (!path || !text)
		return err_set(err, ERR_NOMEM, "%s", repo->dir);
	return ss_replace_file(repo->s, path, text, strlen(text), err);
}

const char *backup_why_held(const struct repo *repo, uint32_t id, char why[ERR_MSG_MAX])
{
	MEM_AUTO char *path = repo_path(repo, id, BACKUP_HELD), *text = NULL;
	size_t len;
	const int r = path ? ss_read_file(repo->s, path, NVRAM_MAX, &text, &len, NULL) : -ENOMEM;
	const char *line =
		r || len <= strlen(HELD_FIRST_LINE) ? "the reason is unreadable" : text + strlen(HELD_FIRST_LINE);

	snprintf(why, ERR_MSG_MAX, "%.*s", (int)strcspn(line, "\n"), line);
	return r == -ENOENT ? NULL : why;
}

int backup_hold_differing(const struct repo *repo, uint32_t id, const char *node, const struct ranges *differences,
			  struct err *report, struct err *err)
{
	MEM_AUTO char *lines = mem_alloc(ERR_MSG_MAX + differences->n * RANGE_TEXT);
	char *end;

	if (!lines)
		return err_set(err, ERR_NOMEM, "%s", repo->dir);
	describe(node, differences, mark_suspects(repo, id, node) ?: id, id, report);
	end = stpcpy(lines, report->msg);
	for (const struct ranges_item *range = differences->v; range < differences->v + differences->n; range++)
		end += snprintf(end, RANGE_TEXT, "\n%" PRIu64 "-%" PRIu64, range->off, range->end - 1);
	return save_held(repo, id, lines, err);
}

int snap_backup_hold(struct snap_store *s, const char *dir, uint32_t id, const char *why, struct err *err)
{
	return save_held(&(struct repo){ .s = s, .dir = dir }, id, why, err);
}
