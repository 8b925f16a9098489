/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The undo file, and the only code that writes a repair to the devices. The file holds both the old
 * and the new contents of each range, so an interrupted repair can be completed as well as undone.
 * The format is described in doc/format/undo-file.md.
 */
#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include "common/crc.h"
#include "fsck/repair/repair.h"

#define UNDO_MAGIC "LUNUNDO"
#define UNDO_VERSION 1u
#define MAX_RECORD ((size_t)256 << 10)
#define MAX_SECTOR 4096

enum record_type { RECORD_CHANGE = 1, RECORD_SAME = 2, RECORD_END = 3 };

struct undo_header {
	char magic[8];
	le32 version, devices;
	struct vuuid id;
	le64 marker_off;
	le32 marker_slot, crc;
};

struct undo_record {
	le32 type, device;
	le64 off;
	le32 len, crc;
};

struct marker {
	char magic[8];
	le32 version;
	struct vuuid id;
	char path[484];
};
static_assert(sizeof(struct marker) == HB_BYTES, "marker size");

struct undo {
	struct repair *rp;
	const char *path;
	FILE *file;
	struct undo_header header;
	uint32_t device, len; /* of the current record */
	uint64_t off;
	uint8_t *before, *after, *current;
	bool forward;
	uint8_t slot_found[MAX_SECTOR], slot_final[MAX_SECTOR]; /* the marker's sector */
};

static bool is_marker(const uint8_t *sector, struct marker *m)
{
	memcpy(m, sector, sizeof(*m));
	m->path[sizeof(m->path) - 1] = '\0';
	return memcmp(m->magic, FSCK_MARKER_MAGIC, sizeof(m->magic)) == 0;
}

char *repair_marker_path(const uint8_t *sector)
{
	struct marker m;

	return is_marker(sector, &m) ? mem_strdup(m.path) : NULL;
}

static bool undo_open(struct undo *u, bool create)
{
	struct repair *rp = u->rp;
	int fd;

	u->before = repair_alloc(rp, MAX_RECORD);
	u->after = repair_alloc(rp, MAX_RECORD);
	u->current = repair_alloc(rp, MAX_RECORD);
	if (rp->rc)
		return false;
	fd = open(u->path, O_CLOEXEC | (create ? O_WRONLY | O_CREAT | O_EXCL : O_RDONLY), 0600);
	u->file = fd < 0 ? NULL : fdopen(fd, create ? "w" : "r");
	if (!u->file)
		rp->rc = err_sys(&rp->err, errno, "cannot %s undo file %s%s", create ? "create" : "open", u->path,
				 create ? " (choose another with --undo-file)" : "");
	else if (flock(fd, LOCK_EX | LOCK_NB) && errno == EWOULDBLOCK)
		REPAIR_FAIL(rp, ERR_BUSY, "another vmfs-fsck is using %s; wait for it to finish", u->path);
	if (!u->file && fd >= 0)
		close(fd);
	return u->file && !rp->rc;
}

static void undo_close(struct undo *u)
{
	if (u->file)
		fclose(u->file);
	mem_free(u->before);
	mem_free(u->after);
	mem_free(u->current);
}

static uint32_t record_crc(const struct undo *u, const struct undo_record *r)
{
	uint32_t crc = crc32c(le32_get(u->header.crc), r, offsetof(struct undo_record, crc));

	return crc32c(crc32c(crc, u->before, le32_get(r->len)), u->after, le32_get(r->len));
}

static void put_record(struct undo *u, enum record_type type, uint64_t off, size_t len)
{
	struct undo_record r = {
		.type = le32_of(type), .device = le32_of(u->device), .off = le64_of(off), .len = le32_of((uint32_t)len)
	};

	r.crc = le32_of(record_crc(u, &r));
	fwrite(&r, sizeof(r), 1, u->file);
	fwrite(u->before, 1, len, u->file);
	if (type == RECORD_CHANGE)
		fwrite(u->after, 1, len, u->file);
}

static int save_range(void *user, uint64_t off, size_t len)
{
	struct undo *u = user;
	struct repair *rp = u->rp;

	repair_dev_read(rp, rp->devs->dev[u->device], off, u->before, len);
	repair_dev_read(rp, rp->overlay[u->device], off, u->after, len);
	put_record(u, memcmp(u->before, u->after, len) == 0 ? RECORD_SAME : RECORD_CHANGE, off, len);
	repair_progress(rp, "writing the undo file", off, bio_info(rp->overlay[u->device])->size_bytes);
	return rp->rc;
}

static void sync_file(struct undo *u)
{
	MEM_AUTO char *parent = path_dirname(u->path);
	int dir = parent ? open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;

	if (dir < 0 || fflush(u->file) || ferror(u->file) || fsync(fileno(u->file)) || fsync(dir))
		REPAIR_TRY(u->rp, err_sys(&u->rp->err, errno,
					  "cannot write undo file %s (choose another with --undo-file)", u->path));
	if (dir >= 0)
		close(dir);
}

void repair_write_undo(struct repair *rp, const char *path)
{
	const struct heartbeat_region *hb = &rp->heartbeats;
	const uint64_t end = hb->off + (uint64_t)hb->slots * hb->stride;
	struct undo u = { .rp = rp, .path = path };

	u.header = (struct undo_header){
		.magic = UNDO_MAGIC,
		.version = le32_of(UNDO_VERSION),
		.devices = le32_of((uint32_t)rp->devs->count),
		.marker_off = le64_of(end - hb->stride),
		.marker_slot = le32_of(hb->slots - 1),
	};
	vuuid_generate(clock_wall_s(), &u.header.id);
	u.header.crc = le32_of(crc32c(0, &u.header, offsetof(struct undo_header, crc)));
	if (undo_open(&u, true)) {
		fwrite(&u.header, sizeof(u.header), 1, u.file);
		/* The descriptor identifies the volume; every read-write mount changes a heartbeat. */
		save_range(&u, hb->off - (VMFS_HB_VOFF - VMFS_DESC_VOFF), MAX_SECTOR);
		for (uint64_t off = hb->off; off < end; off += MAX_RECORD)
			save_range(&u, off, MAX_RECORD);
		for (; u.device < (uint32_t)rp->devs->count; u.device++)
			if (bio_overlay_each(rp->overlay[u.device], save_range, &u))
				REPAIR_FAIL(rp, ERR_NOMEM, "cannot write the undo file: out of memory");
		u.device = 0;
		put_record(&u, RECORD_END, 0, 0);
		sync_file(&u);
		repair_watch_hosts(rp, 0);
		if (rp->rc)
			unlink(path);
	}
	undo_close(&u);
}

/* Returns the record's type; RECORD_END after an error. */
static uint32_t next_record(struct undo *u)
{
	struct undo_record r = { 0 };
	bool ok = fread(&r, sizeof(r), 1, u->file) == 1;

	u->device = le32_get(r.device);
	u->off = le64_get(r.off);
	u->len = le32_get(r.len);
	ok = ok && u->len <= MAX_RECORD && u->device < (uint32_t)u->rp->devs->count &&
	     fread(u->before, 1, u->len, u->file) == u->len;
	if (ok && le32_get(r.type) == RECORD_CHANGE)
		ok = fread(u->after, 1, u->len, u->file) == u->len;
	else if (ok)
		memcpy(u->after, u->before, u->len);
	if (!ok || record_crc(u, &r) != le32_get(r.crc))
		REPAIR_FAIL(u->rp, ERR_CORRUPT, "cannot use undo file %s: it is incomplete or damaged", u->path);
	return u->rp->rc ? RECORD_END : le32_get(r.type);
}

static bool at_marker(const struct undo *u, size_t at)
{
	return !u->device && u->off + at == le64_get(u->header.marker_off);
}

/* Every sector must hold its old or its new contents. */
static void verify(struct undo *u)
{
	fseek(u->file, sizeof(u->header), SEEK_SET);
	while (next_record(u) != RECORD_END) {
		struct bio_dev *dev = u->rp->devs->dev[u->device];
		uint32_t sector = bio_info(dev)->sector_size;
		struct marker m;

		repair_dev_read(u->rp, dev, u->off, u->current, u->len);
		for (size_t at = 0; at < u->len; at += sector) {
			if (at_marker(u, at)) {
				memcpy(u->slot_found, u->current + at, sector);
				memcpy(u->slot_final, (u->forward ? u->after : u->before) + at, sector);
				if (is_marker(u->slot_found, &m) && vuuid_equal(&m.id, &u->header.id))
					continue;
			}
			if (memcmp(u->current + at, u->before + at, sector) != 0 &&
			    memcmp(u->current + at, u->after + at, sector) != 0)
				REPAIR_FAIL(u->rp, ERR_REFUSED,
					    "cannot apply %s: the volume has changed since that file was "
					    "written, or is a different volume (device offset %#llx)",
					    u->path, ULL(u->off + at));
		}
	}
}

static void write_records(struct undo *u, const uint8_t *marker)
{
	struct repair *rp = u->rp;
	uint8_t *data = u->forward ? u->after : u->before;
	uint32_t type;

	fseek(u->file, sizeof(u->header), SEEK_SET);
	while ((type = next_record(u)) != RECORD_END) {
		struct bio_dev *dev = rp->devs->dev[u->device];
		uint32_t sector = bio_info(dev)->sector_size;

		for (size_t at = 0; at < u->len; at += sector)
			if (at_marker(u, at))
				memcpy(data + at, marker, sector);
		if (type == RECORD_CHANGE)
			rp->rc = bio_pwrite(dev, data, u->len, u->off, 0, &rp->err);
	}
	for (int i = 0; i < rp->devs->count; i++)
		REPAIR_TRY(rp, bio_flush(rp->devs->dev[i], &rp->err));
}

/* The marker is not a valid heartbeat, so no host joins while it is there, even after a crash. */
static void write_under_marker(struct undo *u)
{
	struct repair *rp = u->rp;
	struct bio_dev *dev = rp->devs->dev[0];
	struct marker m = { .magic = FSCK_MARKER_MAGIC, .version = le32_of(UNDO_VERSION), .id = u->header.id };
	uint8_t marker[MAX_SECTOR] = { 0 }, previous[MAX_SECTOR];
	uint64_t off = le64_get(u->header.marker_off);
	char *absolute = realpath(u->path, NULL);

	snprintf(m.path, sizeof(m.path), "%s", absolute ? absolute : u->path);
	free(absolute);
	memcpy(marker, &m, sizeof(m));
	verify(u);
	memcpy(previous, u->slot_found, sizeof(previous));
	REPAIR_TRY(rp, bio_compare_write(dev, off, previous, marker, NULL, BIO_FUA, &rp->err));
	if (rp->rc)
		return;
	verify(u); /* a host may have joined just before the marker was set */
	if (rp->rc) {
		(void)bio_compare_write(dev, off, marker, previous, NULL, BIO_FUA, NULL);
		return;
	}
	write_records(u, marker);
	REPAIR_TRY(rp, bio_compare_write(dev, off, marker, u->slot_final, NULL, BIO_FUA, &rp->err));
	if (rp->rc)
		err_wrap(&rp->err, "the changes were only partly written (run the command again)");
}

static void read_header(struct undo *u)
{
	struct undo_header *h = &u->header;

	if (fread(h, sizeof(*h), 1, u->file) != 1 || memcmp(h->magic, UNDO_MAGIC, sizeof(h->magic)) != 0)
		REPAIR_FAIL(u->rp, ERR_BAD_MAGIC, "%s is not a vmfs-fsck undo file", u->path);
	else if (le32_get(h->version) != UNDO_VERSION)
		REPAIR_FAIL(u->rp, ERR_UNSUPPORTED, "undo file %s has version %u; use the vmfs-fsck that wrote it",
			    u->path, le32_get(h->version));
	else if (le32_get(h->crc) != crc32c(0, h, offsetof(struct undo_header, crc)))
		REPAIR_FAIL(u->rp, ERR_CORRUPT, "cannot use undo file %s: its header is damaged", u->path);
	else if (le32_get(h->devices) != (uint32_t)u->rp->devs->count)
		REPAIR_FAIL(u->rp, ERR_REFUSED, "undo file %s is for a volume with %u extents; name all of them",
			    u->path, le32_get(h->devices));
}

void repair_apply(struct repair *rp, const char *path, bool forward)
{
	struct undo u = { .rp = rp, .path = path, .forward = forward };

	if (undo_open(&u, false)) {
		unsigned slot;

		read_header(&u);
		slot = le32_get(u.header.marker_slot);
		if (!rp->rc && bio_presence_lock(rp->devs->dev[0], slot, NULL) == -EBUSY)
			REPAIR_FAIL(rp, ERR_BUSY, "another process is using the volume; wait for it to finish");
		if (!rp->rc) {
			write_under_marker(&u);
			(void)bio_presence_unlock(rp->devs->dev[0], slot, NULL);
		}
	}
	undo_close(&u);
}
