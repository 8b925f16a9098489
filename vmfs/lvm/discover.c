/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A volume, given some of its extents. */
#include "vmfs/lvm/discover.h"

#include <stdio.h>
#include <string.h>

#include "common/checked.h"
#include "common/log.h"
#include "common/mem.h"
#include "vmfs/lvm/survey.h"

struct search {
	const struct vmfs_source *src;
	const char *root;
	struct vmfs_sightings s;
	size_t given;                   /* the first of them were named */
	int member[LVM_MAX_DEVS];       /* sightings that make the volume */
	int n;
};

static const struct vmfs_sighting *first(const struct search *f)
{
	return &f->s.v[f->member[0]];
}

/* "1, 3" */
static void list_partitions(const struct search *f, char *text, size_t size)
{
	size_t at = 0;

	text[0] = '\0';
	for (size_t i = 0; i < f->s.n && at < size - 1; i++) {
		int k = snprintf(text + at, size - at, "%s%u", i ? ", " : "",
				 f->s.v[i].m.partition);

		at += k > 0 ? (size_t)k : 0;
	}
}

/* What the first path holds decides which volume is meant. */
static int choose_first(struct search *f, struct err *err)
{
	char text[128];
	size_t good = f->s.n;

	for (size_t i = 0; i < f->s.n; i++) {
		if (f->s.v[i].error)
			continue;
		if (good < f->s.n && !vmfs_same_volume(&f->s.v[good], &f->s.v[i])) {
			list_partitions(f, text, sizeof(text));
			return err_set(err, ERR_INVALID, "%s holds %zu VMFS volumes, in partitions %s:"
				       " name one (--partition)", f->src->paths[0], f->s.n, text);
		}
		good = good < f->s.n ? good : i;
	}
	if (good == f->s.n) {
		const struct vmfs_sighting *bad = &f->s.v[0];

		return err_set(err, bad->cause, "%s", bad->why ? bad->why : bad->path);
	}
	f->member[f->n++] = (int)good;
	return 0;
}

static int add_member(struct search *f, size_t i, struct err *err)
{
	if (f->n == (int)LVM_MAX_DEVS)
		return err_set(err, ERR_INVALID, "more than %u extents", LVM_MAX_DEVS);
	f->member[f->n++] = (int)i;
	return 0;
}

/* All that were named, whether they fit or not: opening says what is wrong with them. */
static int take_given(struct search *f, struct err *err)
{
	int rc = 0;

	for (int p = 0; rc == 0 && p < f->src->npaths; p++) {
		size_t before = f->s.n;

		rc = vmfs_scan_path(&f->s, f->src->paths[p], f->src->places ? &f->src->places[p] :
				    &f->src->place, f->root, err);
		if (rc)
			break;
		if (f->s.n == before)
			log_warn("volume", "%s: the same device was named before", f->src->paths[p]);
		if (p == 0)
			rc = choose_first(f, err);
		for (size_t i = before; rc == 0 && i < f->s.n; i++) {
			const struct vmfs_sighting *x = &f->s.v[i];
			bool only = f->s.n - before == 1;

			if (i != (size_t)f->member[0] && (only || vmfs_same_volume(first(f), x)))
				rc = add_member(f, i, err);
		}
	}
	f->given = f->s.n;
	return rc;
}

/* ---- the others ---- */

static bool covers(const struct vmfs_sighting *a, const struct vmfs_sighting *b)
{
	return lvm_vol_conflict(&a->m.vol, &b->m.vol);
}

static uint64_t units(const struct vmfs_sighting *s)
{
	return div_up(s->m.vol.logical_size, LVM_PE_BYTES);
}

/* Do these two agree about the volume?  Or is one the head, and the other an extent that an unfinished
 * growth has changed already (the head's entry comes last)? */
static bool fits(const struct vmfs_sighting *a, const struct vmfs_sighting *b)
{
	const struct lvm_vol *head = a->m.vol.first_pe ? &b->m.vol : &a->m.vol;
	const struct lvm_vol *v = a->m.vol.first_pe ? &a->m.vol : &b->m.vol;

	if (v->generation == head->generation)
		return v->logical_size == head->logical_size && v->num_devs == head->num_devs;
	return head->first_pe == 0 && v->generation > head->generation &&
	       v->logical_size > head->logical_size && v->num_devs >= head->num_devs;
}

/* An unfinished growth leaves an extent beyond the end that the head has recorded. */
static bool is_beyond(const struct vmfs_sighting *head, const struct vmfs_sighting *x)
{
	return head->m.vol.first_pe == 0 && x->m.vol.first_pe >= units(head);
}

bool vmfs_is_other_extent(const struct vmfs_sighting *a, const struct vmfs_sighting *b)
{
	return vmfs_same_volume(a, b) && !covers(a, b) && fits(a, b) && !vmfs_mixes_with_copy(a, b) &&
	       !is_beyond(a, b) && !is_beyond(b, a);
}

static const struct vmfs_sighting *head_of(const struct search *f)
{
	for (int i = 0; i < f->n; i++)
		if (f->s.v[f->member[i]].m.vol.first_pe == 0)
			return &f->s.v[f->member[i]];
	return NULL;
}

static bool fits_any(const struct search *f, const struct vmfs_sighting *x)
{
	for (int i = 0; i < f->n; i++)
		if (fits(&f->s.v[f->member[i]], x))
			return true;
	return false;
}

/* An extent of a snapshot among those of the original would give old data, and the reverse new data. */
static bool is_of_other_set(const struct search *f, const struct vmfs_sighting *x)
{
	for (int i = 0; i < f->n && !(f->src->flags & VMFS_SOURCE_FORCE); i++)
		if (vmfs_mixes_with_copy(&f->s.v[f->member[i]], x))
			return true;
	return false;
}

/* Another extent of the volume that we have none for yet?  *twice: we have, from elsewhere. */
static bool is_wanted(const struct search *f, const struct vmfs_sighting *x, int *twice)
{
	const struct vmfs_sighting *head = head_of(f);

	*twice = -1;
	if (!vmfs_same_volume(first(f), x) || !fits_any(f, x) || is_of_other_set(f, x) ||
	    (head && is_beyond(head, x)))
		return false;
	for (int i = 0; i < f->n; i++) {
		const struct vmfs_sighting *have = &f->s.v[f->member[i]];

		if (!covers(have, x))
			continue;
		if (have != x && (size_t)f->member[i] >= f->given &&
		    disk_compare(&have->id, &x->id) != DISK_SAME)
			*twice = f->member[i];
		return false;
	}
	return true;
}

/* The head first: it says how many they are. */
static int find_others(struct search *f, struct err *err)
{
	int rc = 0, twice;

	for (size_t k = f->given; k < 2 * f->s.n - f->given && rc == 0; k++) {
		bool heads = k < f->s.n;
		size_t i = heads ? k : k - f->s.n + f->given;
		const struct vmfs_sighting *x = &f->s.v[i];

		if (heads != (x->m.vol.first_pe == 0))
			continue;
		if (is_wanted(f, x, &twice))
			rc = add_member(f, i, err);
		else if (twice >= 0)
			rc = err_set(err, ERR_REFUSED, "units %llu..%llu of volume %s are on %s and on"
				     " %s, one of which is a copy: name the right one (--extent)",
				     (unsigned long long)x->m.vol.first_pe,
				     (unsigned long long)x->m.vol.last_pe, x->m.vol.name,
				     f->s.v[twice].path, x->path);
	}
	return rc;
}

static bool is_incomplete(const struct search *f)
{
	const struct vmfs_sighting *head = head_of(f);

	return (uint32_t)f->n < (head ? head : first(f))->m.vol.num_devs;
}

static void directory_of(const char *path, char *dir, size_t size)
{
	const char *slash = strrchr(path, '/');

	if (!slash)
		snprintf(dir, size, ".");
	else
		snprintf(dir, size, "%.*s", slash == path ? 1 : (int)(slash - path), path);
}

static int look_around(struct search *f, struct err *err)
{
	bool luns = false, incomplete = is_incomplete(f);
	char dir[4096];
	int rc = 0;

	for (int i = 0; i < f->n; i++)
		luns |= f->s.v[f->member[i]].id.is_lun;
	for (int p = 0; p < f->src->npaths && incomplete && !luns && rc == 0; p++) {
		directory_of(f->src->paths[p], dir, sizeof(dir));
		rc = vmfs_scan_dir(&f->s, dir, &f->src->place, f->root, err);
		if (rc == 0 && (f->src->place.at_offset || f->src->place.partition))
			rc = vmfs_scan_dir(&f->s, dir, NULL, f->root, err);
	}
	if (rc == 0 && luns && (incomplete || !(f->src->flags & VMFS_SOURCE_PEEK)))
		rc = vmfs_scan_devices(&f->s, f->root, err);
	if (rc == 0 && incomplete)
		rc = find_others(f, err);
	return rc;
}

/* Extents that would be there if they hadn't missed a change. */
static void name_stale(const struct search *f, struct err *err)
{
	for (size_t i = f->given; i < f->s.n && err; i++) {
		const struct vmfs_sighting *x = &f->s.v[i], *old = x, *new = first(f);
		size_t at = strlen(err->msg);

		if (!vmfs_same_volume(new, x) || covers(new, x))
			continue;
		if (is_of_other_set(f, x)) {
			snprintf(err->msg + at, sizeof(err->msg) - at, "; %s is not used unless you name it, because "
				 "one of it and %s is a copy", x->path, new->path);
			continue;
		}
		if (fits_any(f, x))
			continue;
		if (x->m.vol.generation > new->m.vol.generation) {
			old = new;
			new = x;
		}
		snprintf(err->msg + at, sizeof(err->msg) - at, "; %s is stale: generation"
			 " %llu, %s has %llu", old->path, (unsigned long long)old->m.vol.generation,
			 new->path, (unsigned long long)new->m.vol.generation);
	}
}

/* ---- open ---- */

unsigned vmfs_source_bio_flags(unsigned flags)
{
	return (flags & VMFS_SOURCE_WRITE ? BIO_OPEN_RDWR : 0u) |
	       (flags & VMFS_SOURCE_VOLATILE_PR ? BIO_OPEN_VOLATILE_PR : 0u) |
	       (flags & VMFS_SOURCE_WRITE_BACK ? BIO_OPEN_WRITE_BACK : 0u) |
	       (flags & VMFS_SOURCE_LATE_WRITES ? BIO_OPEN_LATE_WRITES : 0u) |
	       (flags & VMFS_SOURCE_NO_CAW ? BIO_OPEN_NO_CAW : 0u);
}

/* An image of a disk with 4096-byte sectors is opened as such a disk. */
static int open_member(const struct search *f, const struct vmfs_sighting *x,
		       struct vmfs_member *m, struct err *err)
{
	const struct bio_open_params p = {
		.flags = vmfs_source_bio_flags(f->src->flags),
		.sector_size = !x->id.file_dev ? 0 : x->m.lvm.disk_block_size == 4096 ? 4096 : 0,
	};
	struct vmfs_survey survey;
	int rc;

	*m = x->m;
	rc = bio_open(x->path, &p, &m->dev, err);
	if (!rc)
		rc = vmfs_member_read(m, err);
	if (rc || (f->src->flags & (VMFS_SOURCE_PEEK | VMFS_SOURCE_LOST_TABLES)))
		return rc;
	vmfs_survey_member(&survey, m, !(f->src->flags & VMFS_SOURCE_NO_SEARCH));
	if (m->foreign.sb.what)
		log_warn("volume", "%s: %s overlaps the VMFS volume and may have overwritten file data; see vmfs-fsck",
			 x->path, m->foreign.sb.what);
	if (m->partition)
		vmfs_survey_warn_of_suspects(&survey, m->off);
	return 0;
}

static int open_members(const struct search *f, struct vmfs_volume **vol, struct err *err)
{
	bool partial = f->src->flags & VMFS_SOURCE_PARTIAL;
	struct vmfs_member m[LVM_MAX_DEVS] = { 0 };
	int rc = 0, n;

	for (n = 0; n < f->n && rc == 0; n++)
		rc = open_member(f, &f->s.v[f->member[n]], &m[n], err);
	if (rc == 0)
		rc = vmfs_volume_open_members(m, f->n, partial ? VMFS_VOLUME_PARTIAL : 0, vol, err);
	for (int i = 0; i < n && rc; i++)
		bio_close(m[i].dev);
	return rc;
}

static void refuse(const struct search *f, struct vmfs_volume *vol, const char *path,
		   const char *what)
{
	/* Who may not write is told so by the refusal. */
	if (f->src->flags & VMFS_SOURCE_FORCE || !(f->src->flags & VMFS_SOURCE_WRITE))
		log_warn("volume", "%s", what);
	if (!(f->src->flags & VMFS_SOURCE_FORCE))
		vmfs_volume_set_read_only(vol, ERR_REFUSED, "%s.  To write to it, give it new UUIDs (vmfs "
							    "resignature %s%s) or keep them (--force-mount)", what, path,
					  f->n > 1 ? ", with the copies of all other extents" : "");
}

static void check_copies(const struct search *f, struct vmfs_volume *vol)
{
	char was[128], is[128], what[512];

	for (int i = 0; i < f->n; i++) {
		const struct vmfs_sighting *x = &f->s.v[f->member[i]];

		if (vmfs_identity_differs(x, was, is)) {
			snprintf(what, sizeof(what), "%.100s is a copy: its volume was made on %s, this is"
				 " %s", x->path, was, is);
			refuse(f, vol, x->path, what);
		}
		for (size_t k = 0; k < f->s.n; k++) {
			if (!f->s.v[k].id.is_lun || !vmfs_is_copy(x, &f->s.v[k]))
				continue;
			snprintf(what, sizeof(what), "%.100s and %.100s are copies of each other, with"
				 " volume %s", x->path, f->s.v[k].path, x->m.vol.name);
			refuse(f, vol, x->path, what);
		}
	}
}

int vmfs_source_open(const struct vmfs_source *src, struct vmfs_volume **vol, struct err *err)
{
	struct search f = { .src = src, .root = src->root ? src->root : "",
			    .s.lost_tables = src->flags & VMFS_SOURCE_LOST_TABLES };
	int rc;

	if (src->npaths < 1 || src->npaths > (int)LVM_MAX_DEVS)
		return err_set(err, ERR_INVALID, "%d devices: a volume has 1 to %u", src->npaths,
			       LVM_MAX_DEVS);
	rc = take_given(&f, err);
	if (rc == 0)
		rc = look_around(&f, err);
	if (rc == 0) {
		rc = open_members(&f, vol, err);
		if (rc == -ENOENT && is_incomplete(&f))
			name_stale(&f, err);
		if (rc == -ENOENT && is_incomplete(&f) && bio_is_url(src->paths[0]))
			err_wrap(err, "name each iscsi:// LUN of the volume");
	}
	if (rc == 0 && !(src->flags & VMFS_SOURCE_PEEK))
		check_copies(&f, *vol);
	vmfs_sightings_fini(&f.s);
	return rc;
}
