/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Extents together: do they make a volume, and which of its bytes lie where.
 * Source: format/lvm.md 2.4, 2.7. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "common/log.h"
#include "common/mem.h"
#include "vmfs/lvm/volume_priv.h"

#define ULL(v) ((unsigned long long)(v))

/* ---- do they belong together ---- */

static int by_first_pe(const void *a, const void *b)
{
	const struct vmfs_member *x = a, *y = b;

	return x->vol.first_pe < y->vol.first_pe ? -1 : x->vol.first_pe > y->vol.first_pe;
}

static int check_same(const struct vmfs_member *a, const struct vmfs_member *b, struct err *err)
{
	const char *na = bio_info(a->dev)->name, *nb = bio_info(b->dev)->name, *what = NULL;

	if (!vuuid_equal(&a->vol.uuid, &b->vol.uuid) || a->vol.snap_id != b->vol.snap_id)
		what = "volume id";
	else if (a->direct || b->direct)
		what = "having an LVM";
	else if (a->vol.generation != b->vol.generation)
		return err_set(err, ERR_CORRUPT, "LVM volume entries of %s and %s differ in generation:"
			       " %llu and %llu; the extent with the lower one is stale, it missed a"
			       " change of the volume", na, nb, ULL(a->vol.generation),
			       ULL(b->vol.generation));
	else if (a->vol.logical_size != b->vol.logical_size)
		what = "logicalSize";
	else if (a->vol.num_devs != b->vol.num_devs)
		what = "numDevs";
	else if (a->lvm.major != b->lvm.major)
		what = "LVM version";
	if (!what)
		return 0;
	return err_set(err, ERR_CORRUPT, "LVM volume entries of %s and %s differ in %s: they are not"
		       " extents of one volume", na, nb, what);
}

/* A growth of the volume changes the entries of its extents one after the other, the head's last: what
 * others say beyond that isn't true yet.  (grow_lvm.c; running it again finishes it.) */
static void believe_head(struct vmfs_volume *vol)
{
	const struct vmfs_member *head = NULL;

	for (int i = 0; i < vol->ndevs; i++)
		if (vol->devs[i].vol.first_pe == 0)
			head = &vol->devs[i];
	for (int i = 0; head && i < vol->ndevs; i++) {
		struct lvm_vol *v = &vol->devs[i].vol;
		const uint64_t units = div_up(head->vol.logical_size, LVM_PE_BYTES);

		if (v->generation <= head->vol.generation ||
		    v->logical_size <= head->vol.logical_size ||
		    v->num_devs < head->vol.num_devs || v->first_pe >= units ||
		    !vuuid_equal(&v->uuid, &head->vol.uuid))
			continue;
		log_warn("vmfs", "%s: a growth of the volume was not finished",
			 bio_info(vol->devs[i].dev)->name);
		v->generation = head->vol.generation;
		v->logical_size = head->vol.logical_size;
		v->num_devs = head->vol.num_devs;
		v->last_pe = min_u64(v->last_pe, units - 1);
		v->num_pes = (uint32_t)(v->last_pe - v->first_pe + 1);
	}
}

/* ---- what is missing ---- */

#define MAX_GAPS 256

struct gaps {
	int n;                          /* ranges of units on no extent */
	uint64_t first[MAX_GAPS], end[MAX_GAPS];
	int before[MAX_GAPS];   /* extents before it that are there */
};

static int by_voff(const void *a, const void *b)
{
	const struct volume_run *x = a, *y = b;

	return x->voff < y->voff ? -1 : x->voff > y->voff;
}

static int check_ranges(const struct vmfs_volume *vol, struct err *err)
{
	const uint64_t units = div_up(vol->bytes, LVM_PE_BYTES);

	for (int i = 0; i < vol->ndevs; i++) {
		const struct lvm_vol *e = &vol->devs[i].vol;

		if (i && lvm_vol_conflict(&vol->devs[i - 1].vol, e))
			return err_set(err, ERR_CORRUPT, "LVM: %s holds units from %llu on, the extents"
				       " before it end at %llu (given twice, or a copy?)",
				       bio_info(vol->devs[i].dev)->name, ULL(e->first_pe),
				       ULL(vol->devs[i - 1].vol.last_pe + 1));
		if (e->last_pe >= units)
			return err_set(err, ERR_CORRUPT, "LVM: extents end at unit %llu, logicalSize at"
				       " %llu", ULL(e->last_pe + 1), ULL(units));
	}
	return 0;
}

/* The units of missing devices.  Only PE entries show them: a device may hold several pieces. */
static int find_gaps(const struct vmfs_volume *vol, struct run_list *l, struct gaps *g, struct err *err)
{
	uint64_t next = 0;
	int before = 0;

	if (l->n)
		qsort(l->v, l->n, sizeof(*l->v), by_voff);
	for (size_t i = 0; i <= l->n; i++) {
		const uint64_t first = div_up(i < l->n ? l->v[i].voff : vol->bytes, LVM_PE_BYTES);

		if (first > next) {
			if (g->n == MAX_GAPS)
				return err_set(err, ERR_NOT_FOUND, "LVM: more than %d parts of the volume are"
					       " missing; attach all of its devices", MAX_GAPS);
			while (before < vol->ndevs && vol->devs[before].vol.first_pe < next)
				before++;
			g->first[g->n] = next;
			g->end[g->n] = first;
			g->before[g->n++] = before;
		}
		if (i < l->n)
			next = div_up(l->v[i].voff + l->v[i].len, LVM_PE_BYTES);
	}
	return 0;
}

/* Their names: the SD table lists the devices in the order of their extents. */
static size_t put_names(const struct vmfs_volume *vol, int first, int n, char *text, size_t size)
{
	size_t at = 0;

	for (int i = first; i < first + n && at < size - 1; i++) {
		char name[LVM_SD_ENTRY_BYTES];
		int k;

		vmfs_member_sd_name(&vol->devs[0], (uint32_t)i, name, sizeof(name));
		if (!name[0])
			continue;
		k = snprintf(text + at, size - at, "%s%s", at ? ", " : ", on ", name);
		at += k > 0 ? (size_t)k : 0;
	}
	return at;
}

/* "units 1..2 of 3 (512 MiB), on naa.600a:1; units ..." */
static void describe_gaps(const struct vmfs_volume *vol, const struct gaps *g, char *text,
			  size_t size)
{
	int absent = (int)vol->devs[0].vol.num_devs - vol->ndevs;
	size_t at = 0;

	text[0] = '\0';
	for (int i = 0; i < g->n && at < size - 1; i++) {
		/* which device is which is known when each range is one, or one is all of them */
		int n = g->n == absent ? 1 : g->n == 1 ? absent : 0;
		int k = snprintf(text + at, size - at, "%sunits %llu..%llu of %llu (%llu MiB)",
				 i ? "; " : "", ULL(g->first[i]), ULL(g->end[i] - 1),
				 ULL(div_up(vol->bytes, LVM_PE_BYTES)),
				 ULL((g->end[i] - g->first[i]) * (LVM_PE_BYTES / MIB)));

		at += k > 0 ? (size_t)k : 0;
		if (n > 0 && at < size - 1)
			at += put_names(vol, g->before[i] + (n == 1 ? i : 0), n, text + at, size - at);
	}
	if (g->n != absent && g->n != 1 && at < size - 1)
		put_names(vol, 0, (int)vol->devs[0].vol.num_devs, text + at, size - at);
}

static int check_extents(struct vmfs_volume *vol, const struct gaps *g, unsigned flags,
			 struct err *err)
{
	const struct lvm_vol *v = &vol->devs[0].vol;
	char text[400];

	describe_gaps(vol, g, text, sizeof(text));
	if ((uint32_t)vol->ndevs >= v->num_devs) {
		if (g->n || (uint32_t)vol->ndevs > v->num_devs)
			return err_set(err, ERR_CORRUPT, "volume %s: %d of %u extents given, %s are on"
				       " none", v->name, vol->ndevs, v->num_devs,
				       g->n ? text : "no units");
		return 0;
	}
	if (flags & VMFS_VOLUME_PARTIAL && v->first_pe == 0 && g->n) {
		vmfs_volume_set_read_only(vol, ERR_READ_ONLY, "volume %s: %u of its %u extents %s"
					  " missing: %s", v->name, v->num_devs - (uint32_t)vol->ndevs,
					  v->num_devs, vol->ndevs + 1 == (int)v->num_devs ? "is" : "are",
					  text);
		vol->complete = false;
		return 0;
	}
	return err_set(err, ERR_NOT_FOUND, "volume %s has %u extents, %d %s here; missing: %s%s",
		       v->name, v->num_devs, vol->ndevs, vol->ndevs == 1 ? "is" : "are",
		       g->n ? text : "(no units)",
		       v->first_pe ? "; its head is among them, without which nothing can be read" : "");
}

/* ---- the table of runs ---- */

static int by_place(const void *a, const void *b)
{
	const struct volume_run *x = a, *y = b;

	if (x->dev != y->dev)
		return x->dev < y->dev ? -1 : 1;
	return x->off < y->off ? -1 : x->off > y->off;
}

/* No byte of a device twice. */
static int check_overlap(const struct run_list *l, struct err *err)
{
	MEM_AUTO struct volume_run *r = mem_calloc(l->n, sizeof(*r));

	if (!r)
		return err_set(err, ERR_NOMEM, "table of %zu extents", l->n);
	memcpy(r, l->v, l->n * sizeof(*r));
	qsort(r, l->n, sizeof(*r), by_place);
	for (size_t i = 1; i < l->n; i++)
		if (r[i].dev != VOLUME_ABSENT && r[i].dev == r[i - 1].dev &&
		    r[i].off < r[i - 1].off + r[i - 1].len)
			return err_set(err, ERR_CORRUPT,
				       "LVM: volume bytes %llu and %llu lie on the same device bytes %llu",
				       (unsigned long long)r[i - 1].voff,
				       (unsigned long long)r[i].voff, (unsigned long long)r[i].off);
	return 0;
}

/* Sort, merge what continues, and require that nothing is missing or double. */
static int finish_runs(struct vmfs_volume *vol, struct run_list *l, struct err *err)
{
	uint64_t next = 0;
	size_t n = 0;

	if (l->n)
		qsort(l->v, l->n, sizeof(*l->v), by_voff);
	for (size_t i = 0; i < l->n; i++) {
		struct volume_run *r = &l->v[i], *last = n ? &l->v[n - 1] : NULL;

		if (r->voff != next)
			return err_set(err, ERR_CORRUPT,
				       "LVM: extents %s at volume offset %llu (next begins at %llu)",
				       r->voff < next ? "overlap" : "have a hole",
				       (unsigned long long)next, (unsigned long long)r->voff);
		if (r->off % vol->sector || r->len % vol->sector)
			return err_set(err, ERR_CORRUPT,
				       "LVM: extent of %llu bytes at %llu, sectors have %u bytes",
				       (unsigned long long)r->len, (unsigned long long)r->off,
				       vol->sector);
		next += r->len;
		if (last && last->dev == r->dev && last->cut == r->cut &&
		    last->off + last->len == r->off)
			last->len += r->len;
		else
			l->v[n++] = *r;
	}
	l->n = n;
	if (next != vol->bytes)
		return err_set(err, ERR_CORRUPT,
			       "LVM: extents hold %llu bytes of the volume, logicalSize is %llu",
			       (unsigned long long)next, (unsigned long long)vol->bytes);
	return check_overlap(l, err);
}

static int add_gaps(struct vmfs_volume *vol, const struct gaps *g, struct run_list *l,
		    struct err *err)
{
	int rc = 0;

	for (int i = 0; rc == 0 && i < g->n; i++) {
		uint64_t at = g->first[i] * LVM_PE_BYTES;
		struct volume_run r = {
			.voff = at, .len = min_u64(g->end[i] * LVM_PE_BYTES, vol->bytes) - at,
			.off = at, .dev = VOLUME_ABSENT,
		};

		rc = volume_add_run(l, &r, err);
	}
	return rc;
}

static int add_device(struct vmfs_volume *vol, int i, struct run_list *runs, struct err *err)
{
	const struct vmfs_member *m = &vol->devs[i];
	uint64_t missing = vmfs_member_missing(m);
	struct volume_run all = { .len = vol->bytes, .off = m->off, .dev = i };

	if (m->direct)
		return volume_add_run(runs, &all, err);
	if (m->foreign.shares_sectors)
		vmfs_volume_set_read_only(vol, ERR_REFUSED, "cannot write to %s: the volume overlaps the VMFS volume at"
					  " offset %llu; copy its files with vmfs recover", bio_info(m->dev)->name,
					  ULL(m->foreign.volume_off));
	if (missing) {
		vmfs_volume_set_read_only(vol, ERR_TRUNCATED, "%s: LVM device metadata: totalBytes"
					  " %llu, the device has %llu: %llu bytes are missing",
					  bio_info(m->dev)->name, ULL(m->lvm.total_bytes), ULL(m->len),
					  ULL(missing));
		vol->complete = false;
	}
	return volume_read_pes(m, i, runs, err);
}

static int put_together(struct vmfs_volume *vol, unsigned flags, struct run_list *runs,
			struct err *err)
{
	struct gaps gaps = { 0 };
	int rc = 0;

	believe_head(vol);
	for (int i = 0; i < vol->ndevs && rc == 0; i++) {
		const struct bio_info *info = bio_info(vol->devs[i].dev);

		if (i > 0)
			rc = check_same(&vol->devs[0], &vol->devs[i], err);
		vol->sector = info->sector_size > vol->sector ? info->sector_size : vol->sector;
		vol->read_only |= info->read_only;
	}
	vol->complete = true;
	vol->bytes = vol->devs[0].vol.logical_size;
	qsort(vol->devs, (size_t)vol->ndevs, sizeof(vol->devs[0]), by_first_pe);
	if (rc == 0)
		rc = check_ranges(vol, err);
	for (int i = 0; rc == 0 && i < vol->ndevs; i++)
		rc = add_device(vol, i, runs, err);
	if (rc == 0 && vol->devs[0].vol.num_devs > 1)
		rc = find_gaps(vol, runs, &gaps, err);
	if (rc == 0)
		rc = check_extents(vol, &gaps, flags, err);
	if (rc == 0)
		rc = add_gaps(vol, &gaps, runs, err);
	return rc ? rc : finish_runs(vol, runs, err);
}

int vmfs_volume_open_members(const struct vmfs_member *members, int n, unsigned flags,
			     struct vmfs_volume **volp, struct err *err)
{
	struct run_list runs = { 0 };
	struct vmfs_volume *vol;
	int rc;

	if (n < 1 || n > (int)LVM_MAX_DEVS)
		return err_set(err, ERR_INVALID, "%d devices, a volume has 1 to %u", n, LVM_MAX_DEVS);
	vol = mem_zalloc(sizeof(*vol));
	if (!vol)
		return err_set(err, ERR_NOMEM, "volume");
	memcpy(vol->devs, members, (size_t)n * sizeof(*members));
	vol->ndevs = n;
	pthread_mutex_init(&vol->members_mtx, NULL);
	vol->map = mem_zalloc(sizeof(*vol->map));
	if (!vol->map)
		rc = err_set(err, ERR_NOMEM, "volume");
	else
		rc = put_together(vol, flags, &runs, err);
	if (rc < 0) {
		mem_free(runs.v);
		mem_free(vol->map);
		pthread_mutex_destroy(&vol->members_mtx);
		mem_free(vol);
		return rc;
	}
	*vol->map = (struct volume_map){ .bytes = vol->bytes, .nruns = runs.n, .runs = runs.v };
	*volp = vol;
	return 0;
}

/* "partitions 1, 2" */
static int several(struct bio_dev *dev, const struct vmfs_member *m, int n, struct err *err)
{
	char text[128] = "";
	size_t at = 0;

	for (int i = 0; i < n && at < sizeof(text) - 1; i++) {
		int k = snprintf(text + at, sizeof(text) - at, "%s%u", i ? ", " : "", m[i].partition);

		at += k > 0 ? (size_t)k : 0;
	}
	return err_set(err, ERR_INVALID, "%s holds %d VMFS volumes, in partitions %s: name the"
		       " partition", bio_info(dev)->name, n, text);
}

int vmfs_volume_open(struct bio_dev *const *devs, int ndevs, struct vmfs_volume **volp,
		     struct err *err)
{
	struct vmfs_member m[LVM_MAX_DEVS];
	int rc = 0;

	if (ndevs < 1 || ndevs > (int)LVM_MAX_DEVS)
		return err_set(err, ERR_INVALID, "%d devices, a volume has 1 to %u", ndevs,
			       LVM_MAX_DEVS);
	for (int i = 0; rc >= 0 && i < ndevs; i++) {
		struct vmfs_member found[8];

		rc = vmfs_member_find(devs[i], NULL, found, (int)ARRAY_LEN(found), err);
		if (rc > 1)
			rc = several(devs[i], found, rc > (int)ARRAY_LEN(found) ?
				     (int)ARRAY_LEN(found) : rc, err);
		if (rc < 0)
			break;
		m[i] = found[0];
		rc = vmfs_member_read(&m[i], err);
	}
	return rc < 0 ? rc : vmfs_volume_open_members(m, ndevs, 0, volp, err);
}
