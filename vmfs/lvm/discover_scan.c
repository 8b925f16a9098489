/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Looking at devices and files. */
#include <dirent.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/str.h"
#include "vmfs/lvm/discover.h"
#include "vmfs/lvm/survey.h"
#include "vmfs/lvm/volume_priv.h"

/* Nothing smaller holds an LVM's tables. */
#define MIN_FILE_BYTES (LVM_DEV_OFF + 0x1000)
#define MAX_FILES 10000                 /* in one directory */

static void sighting_fini(struct vmfs_sighting *s)
{
	mem_free(s->path);
	mem_free(s->why);
}

void vmfs_sightings_fini(struct vmfs_sightings *s)
{
	for (size_t i = 0; i < s->n; i++)
		sighting_fini(&s->v[i]);
	mem_free(s->v);
	*s = (struct vmfs_sightings){ 0 };
}

static bool is_known(const struct vmfs_sightings *s, const struct vmfs_sighting *x)
{
	for (size_t i = 0; i < s->n; i++)
		if (bio_same_place(&s->v[i].id, s->v[i].m.off, &x->id, x->m.off))
			return true;
	return false;
}

/* The head extent's FS descriptor, if it is where it is on every volume that ESX makes. */
static void read_desc(struct vmfs_sighting *s, struct bio_dev *dev)
{
	struct vmfs_volume *vol;
	struct vmfs_member m = s->m;

	m.dev = dev;
	if (s->error || m.vol.first_pe ||
	    vmfs_volume_open_members(&m, 1, VMFS_VOLUME_PARTIAL, &vol, NULL))
		return;
	s->have_desc = !vmfs_volume_read_desc(vol, &s->desc, NULL, NULL);
	vmfs_volume_disown(vol);
	vmfs_volume_close(vol);
}

/* Takes @x over; 0 or -ENOMEM. */
static int add(struct vmfs_sightings *s, struct vmfs_sighting *x, struct err *err)
{
	if (s->n == s->cap) {
		size_t cap = s->cap ? 2 * s->cap : 8;
		void *v = mem_realloc(s->v, cap * sizeof(*s->v));

		if (!v)
			goto nomem;
		s->v = v;
		s->cap = cap;
	}
	if (!x->path)
		goto nomem;
	s->v[s->n++] = *x;
	return 0;
nomem:
	sighting_fini(x);
	return err_set(err, ERR_NOMEM, "list of extents");
}

static int add_member(struct vmfs_sightings *s, const char *path, const struct bio_identity *id,
		      struct vmfs_member *m, struct err *err)
{
	struct vmfs_sighting x = { .id = *id, .m = *m };
	struct err why;

	if (is_known(s, &x))
		return 0;
	err_clear(&why);
	x.error = vmfs_member_read(&x.m, &why);
	x.disk_bytes = bio_info(m->dev)->size_bytes;
	x.path = mem_strdup(path);
	x.cause = why.cause;
	x.why = x.error ? mem_strdup(why.msg) : NULL;
	read_desc(&x, m->dev);
	x.m.dev = NULL;
	return add(s, &x, err);
}

int vmfs_scan_path(struct vmfs_sightings *s, const char *path, const struct vmfs_place *place,
		   const char *root, struct err *err)
{
	const struct bio_open_params p = { .engine = BIO_ENGINE_SYNC };
	struct vmfs_member found[VMFS_MAX_PARTITIONS];
	struct bio_identity id;
	struct bio_dev *dev;
	int n, rc = bio_open(path, &p, &dev, err);

	if (rc)
		return rc;
	rc = bio_check_raw(dev, place && place->at_offset, err);
	if (!rc)
		rc = bio_identity(path, root, &id, err);
	n = rc ? rc : vmfs_member_find(dev, place, found, (int)ARRAY_LEN(found), err);
	if (n == -EUCLEAN && s->lost_tables && vmfs_member_find_lost(dev, false, found, NULL) > 0)
		n = 1;
	for (int i = 0; i < n && i < (int)ARRAY_LEN(found) && rc == 0; i++)
		rc = add_member(s, path, &id, &found[i], err);
	bio_close(dev);
	return n < 0 ? n : rc;
}

#define SCAN_BYTES ((size_t)4 << 20)

/*
 * @buf has the @len bytes at @off.  Returns in *@next where to go on.  Inside an extent, a header alone may be that of
 * a virtual disk, so the survey searches there.
 */
static int scan_chunk(struct vmfs_survey *survey, const uint8_t *buf, uint64_t off, size_t len, uint64_t *next,
		      const struct progress *progress, struct err *err)
{
	int rc = 0, first = survey->nextents;

	for (size_t at = 0; at < len; at += 512)
		if (le32_at(buf + at) == LVM_MAGIC)
			vmfs_survey_add(survey, off + at - LVM_DEV_OFF);
	for (int i = first; !rc && i < survey->nextents; i++) {
		const struct vmfs_survey_extent *e = &survey->extents[i];

		if (e->end <= *next)
			continue;
		rc = vmfs_survey_search(survey, e->off, e->end + 2 * LVM_DATA_OFF, progress, err);
		*next = round_down(e->end, 4096);
	}
	return rc;
}

static int add_surveyed(struct vmfs_sightings *s, const char *path, const struct bio_identity *id,
			struct vmfs_survey *survey, struct err *err)
{
	int rc = 0;

	for (int i = 0; i < survey->nparts; i++)
		vmfs_survey_add(survey, survey->parts[i].off);
	for (int i = 0; !rc && i < survey->nextents; i++) {
		const struct vmfs_place place = { .at_offset = true, .offset = survey->extents[i].off };
		struct vmfs_member m;

		if (vmfs_member_find(survey->dev, &place, &m, 1, NULL) > 0)
			rc = add_member(s, path, id, &m, err);
	}
	for (size_t i = 0; i < s->n; i++) {
		struct vmfs_member *m = &s->v[i].m;

		if (!s->v[i].error && strcmp(s->v[i].path, path) == 0)
			(void)vmfs_survey_find_foreign(survey, m, false, m->lvm.init_time_us / 1000000, &m->foreign);
	}
	return rc;
}

int vmfs_scan_headers(struct vmfs_sightings *s, const char *path, const char *root, const struct progress *progress,
		      struct err *err)
{
	const struct bio_open_params p = { .engine = BIO_ENGINE_SYNC };
	MEM_AUTO uint8_t *buf = mem_aligned(4096, SCAN_BYTES);
	struct bio_identity id;
	struct bio_dev *dev;
	struct vmfs_survey survey;
	uint64_t size;
	int rc, added;

	if (!buf)
		return err_set(err, ERR_NOMEM, "cannot scan %s", path);
	rc = bio_open(path, &p, &dev, err);
	if (rc)
		return rc;
	size = round_down(bio_info(dev)->size_bytes, 4096);
	rc = bio_check_raw(dev, true, err);
	if (!rc)
		rc = bio_identity(path, root, &id, err);
	if (rc) {
		bio_close(dev);
		return rc;
	}
	vmfs_survey_begin(&survey, dev, true);
	vmfs_survey_warn_of_suspects(&survey, UINT64_MAX);
	for (uint64_t off = LVM_DEV_OFF, next; !rc && off < size; off = next) {
		const size_t len = (size_t)min_u64(SCAN_BYTES, size - off);

		next = off + len;
		rc = bio_pread(dev, buf, len, off, err);
		if (rc == -EIO)
			log_warn("volume", "%s: cannot read %zu bytes at %llu; they were not scanned", path, len,
				 (unsigned long long)off);
		rc = rc == -EIO ? 0 : rc ? rc : scan_chunk(&survey, buf, off, len, &next, progress, err);
		if (!rc && !progress_report(progress, path, min_u64(next, size), size, "bytes"))
			rc = err_set(err, ERR_INTERRUPTED, "%s: the scan was stopped at byte %llu", path,
				     (unsigned long long)next);
	}
	added = add_surveyed(s, path, &id, &survey, rc ? NULL : err);
	bio_close(dev);
	return rc ? rc : added;
}

int vmfs_scan_dir(struct vmfs_sightings *s, const char *dir, const struct vmfs_place *place,
		  const char *root, struct err *err)
{
	int rc = 0, left = MAX_FILES;
	struct dirent *e;
	DIR *d = opendir(dir);

	if (!d)
		return err_sys(err, errno, "%s", dir);
	while (rc != -ENOMEM && left-- > 0 && (e = readdir(d))) {
		char path[4096];
		struct stat st;

		if (e->d_name[0] == '.' ||
		    snprintf(path, sizeof(path), "%s/%s", dir, e->d_name) >= (int)sizeof(path) ||
		    stat(path, &st) || !S_ISREG(st.st_mode) || st.st_size < MIN_FILE_BYTES)
			continue;
		rc = vmfs_scan_path(s, path, place, root, err);
	}
	closedir(d);
	return rc == -ENOMEM ? rc : 0;
}

/* Has it a map on top, through which it is to be used? */
static bool is_below_mapper(const char *root, const char *name)
{
	char path[512];
	bool found = false;
	struct dirent *e;
	DIR *d;

	snprintf(path, sizeof(path), "%s/sys/class/block/%s/holders", root, name);
	d = opendir(path);
	while (d && !found && (e = readdir(d)))
		found = strncmp(e->d_name, "dm-", 3) == 0 && !bio_is_partition_map(root, e->d_name);
	if (d)
		closedir(d);
	return found;
}

/* Those that are slow to ask, or can hold no volume. */
static bool is_no_disk(const char *name)
{
	static const char *const kinds[] = { "ram", "sr", "fd", "zram", "mtdblock", "nbd" };

	for (size_t i = 0; i < ARRAY_LEN(kinds); i++) {
		size_t n = strlen(kinds[i]);

		if (strncmp(name, kinds[i], n) == 0 && name[n] >= '0' && name[n] <= '9')
			return strcmp(kinds[i], "nbd") != 0;
	}
	return false;
}

/* Call @fn with the path of each block device that is worth a look; it returns nonzero to end. */
static int each_device(const char *root, int (*fn)(void *ctx, const char *path), void *ctx,
		       struct err *err)
{
	char path[512], line[256], name[128];
	int rc = 0;
	FILE *f;

	snprintf(path, sizeof(path), "%s/proc/partitions", root);
	f = fopen(path, "re");
	if (!f)
		return err_sys(err, errno, "%s", path);
	while (rc == 0 && fgets(line, sizeof(line), f)) {
		if (sscanf(line, "%*u %*u %*u %127s", name) != 1 || is_no_disk(name) ||
		    strchr(name, '/') || is_below_mapper(root, name) || bio_is_partition_map(root, name))
			continue;
		snprintf(path, sizeof(path), "%s/dev/%s", root, name);
		if (access(path, F_OK) == 0)
			rc = fn(ctx, path);
	}
	fclose(f);
	return rc;
}

struct scan {
	struct vmfs_sightings *s;
	const char *root;
	struct err *err;
};

static int scan_device(void *ctx, const char *path)
{
	struct scan *x = ctx;
	struct err why;
	int rc;

	err_clear(&why);
	rc = vmfs_scan_path(x->s, path, NULL, x->root, &why);
	if (rc && why.cause != ERR_BAD_MAGIC && why.cause != ERR_CORRUPT)
		log_debug("volume", "%s", why.msg);
	if (rc == -ENOMEM && x->err)
		*x->err = why;
	return rc == -ENOMEM ? rc : 0;
}

int vmfs_scan_devices(struct vmfs_sightings *s, const char *root, struct err *err)
{
	struct scan x = { s, root ? root : "", err };

	return each_device(x.root, scan_device, &x, err);
}

int vmfs_scan_neighbors(struct vmfs_sightings *s, struct bio_dev *dev, const char *root, struct err *err)
{
	struct bio_identity id;

	bio_identify(dev, root, &id);
	if (id.is_lun || bio_info(dev)->is_block_device)
		return vmfs_scan_devices(s, root, err);
	MEM_AUTO char *dir = path_dirname(bio_info(dev)->name);

	if (!dir)
		return err_set(err, ERR_NOMEM, "cannot look for the other extents");
	return vmfs_scan_dir(s, dir, NULL, root, err);
}

/* ---- LUNs by identity ---- */

struct lun_search {
	const struct lvm_scsi_id *id;
	const char *root;
	char *path;
	size_t size;
	bool found;
	struct bio_identity first;      /* the device at path */
	char rival[64];                 /* another disk with the same ID */
};

static int is_lun(void *ctx, const char *path)
{
	struct lun_search *x = ctx;
	struct bio_identity lun;

	if (bio_identity(path, x->root, &lun, NULL) || lun.partition || disk_id_match(x->id, &lun) != DISK_SAME)
		return 0;
	if (!x->found) {
		snprintf(x->path, x->size, "%s", path);
		x->first = lun;
		x->found = true;
		return 0;
	}
	if (disk_compare(&x->first, &lun) == DISK_SAME)
		return 0;
	snprintf(x->rival, sizeof(x->rival), "%s", lun.name);
	return 1;
}

int vmfs_find_lun(const struct lvm_scsi_id *id, const char *root, char *path, size_t size,
		  struct err *err)
{
	struct lun_search x = { .id = id, .root = root ? root : "", .path = path, .size = size };
	char text[128];
	int rc;

	lvm_scsi_id_format(id, text, sizeof(text));
	if (!disk_id_is_comparable(id))
		return err_set(err, ERR_UNSUPPORTED, "LUN %s: cannot find a LUN by this identifier", text);
	rc = each_device(x.root, is_lun, &x, err);
	if (rc < 0)
		return rc;
	if (x.rival[0])
		return err_set(err, ERR_REFUSED, "LUN %s: both %s and %s have this ID; give each disk its own serial number",
			       text, x.first.name, x.rival);
	return x.found ? 0 : err_set(err, ERR_NOT_FOUND, "LUN %s: no block device here is that", text);
}

/* ---- comparing ---- */

bool vmfs_same_volume(const struct vmfs_sighting *a, const struct vmfs_sighting *b)
{
	return !a->error && !b->error && a->m.direct == b->m.direct &&
	       a->m.vol.snap_id == b->m.vol.snap_id &&
	       vuuid_equal(&a->m.vol.uuid, &b->m.vol.uuid);
}

bool vmfs_is_copy(const struct vmfs_sighting *a, const struct vmfs_sighting *b)
{
	return vmfs_same_volume(a, b) && a->m.vol.first_pe == b->m.vol.first_pe &&
	       vuuid_equal(&a->m.lvm.dev_id, &b->m.lvm.dev_id) &&
	       disk_compare(&a->id, &b->id) == DISK_DIFFERENT;
}

bool vmfs_has_extent(struct vmfs_volume *vol, const struct vmfs_sighting *s, const char *root)
{
	for (int i = 0; i < vmfs_volume_ndevs(vol); i++) {
		const struct vmfs_member *own = vmfs_volume_member(vol, i);
		struct bio_identity disk;

		if (!vuuid_equal(&own->lvm.dev_id, &s->m.lvm.dev_id))
			continue;
		bio_identify(own->dev, root, &disk);
		return disk_compare(&s->id, &disk) != DISK_DIFFERENT;
	}
	return false;
}

static enum disk_match match_own_disk(const struct vmfs_sighting *s)
{
	return s->error || s->m.direct ? DISK_UNKNOWN : disk_id_match(&s->m.lvm.disk_id, &s->id);
}

bool vmfs_mixes_with_copy(const struct vmfs_sighting *a, const struct vmfs_sighting *b)
{
	const enum disk_match x = match_own_disk(a), y = match_own_disk(b);

	return x != DISK_UNKNOWN && y != DISK_UNKNOWN && x != y;
}

bool vmfs_identity_differs(const struct vmfs_sighting *s, char was[128], char is[128])
{
	if (match_own_disk(s) != DISK_DIFFERENT)
		return false;
	lvm_scsi_id_format(&s->m.lvm.disk_id, was, 128);
	snprintf(is, 128, "%s%.60s", s->id.wwid[0] ? "" : "serial ",
		 s->id.wwid[0] ? s->id.wwid : s->id.serial);
	return true;
}
