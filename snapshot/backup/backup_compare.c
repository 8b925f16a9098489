/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Finds backups that lack changes which CBT did not report. */
#include <string.h>

#include "common/checked.h"
#include "common/log.h"
#include "snapshot/backup/areas/areas.h"

#define STEP ((size_t)4 << 20)

struct comparison {
	const struct areas_copy *copy;
	struct snap_disk *backup;
	uint8_t *buf; /* STEP bytes for each disk */
	bool same;
};

static int compare_data(struct comparison *c, uint64_t off, size_t len, struct err *err)
{
	int r = snap_disk_read(c->copy->from, c->buf, len, off, err);

	if (!r)
		r = snap_disk_read(c->backup, c->buf + STEP, len, off, err);
	if (r)
		return r;
	c->same = memcmp(c->buf, c->buf + STEP, len) == 0;
	return c->copy->report(c->copy->ctx, len, off + len, err);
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

	while (off < end && c->same && !r) {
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

int backup_compare(const struct areas_copy *copy, struct snap_disk *backup, uint64_t off, uint64_t end, bool *same,
		   struct err *err)
{
	MEM_AUTO uint8_t *buf = mem_aligned(4096, 2 * STEP);
	struct comparison c = { .copy = copy, .backup = backup, .buf = buf, .same = true };
	int r = buf ? 0 : err_set(err, ERR_NOMEM, "cannot compare the backup");

	for (uint64_t len = 0; off < end && c.same && !r; off += len) {
		bool changed;

		r = copy->wanted(copy->ctx, off, &len, &changed, err);
		if (!r && !changed)
			r = compare_range(&c, off, min_u64(off + len, end), err);
	}
	*same = c.same;
	return r;
}

uint32_t backup_mark_suspects(const struct repo *repo, uint32_t id, const char *node)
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
