/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Finding the devices of a volume whose partition tables or LVM headers may be lost. */
#include "common/log.h"
#include "fsck/repair/repair.h"

/* @plain: the place as the user gave it. */
static void set_place(struct fsck_devices *devs, int i, const struct vmfs_member *m, const struct vmfs_place *plain)
{
	struct vmfs_member found;

	devs->place[i] = (struct vmfs_place){ !m->partition, m->off, m->partition };
	devs->table_lost[i] = vmfs_member_find(devs->dev[i], plain, &found, 1, NULL) < 0 &&
			      vmfs_member_find(devs->dev[i], NULL, &found, 1, NULL) < 0;
}

static void take_volume(struct fsck_devices *devs, struct vmfs_volume *vol, const struct vmfs_source *source)
{
	devs->count = vmfs_volume_ndevs(vol);
	for (int i = 0; i < devs->count; i++) {
		devs->dev[i] = vmfs_volume_member(vol, i)->dev;
		set_place(devs, i, vmfs_volume_member(vol, i), &source->place);
	}
	vmfs_volume_disown(vol);
	vmfs_volume_close(vol);
}

static int add_device(struct fsck_devices *devs, const struct vmfs_source *source, const char *path,
		      const struct vmfs_sighting *seen, struct err *err)
{
	const struct bio_open_params params = { .flags = vmfs_source_bio_flags(source->flags) };
	int rc = bio_open(path, &params, &devs->dev[devs->count], err);

	if (rc)
		return rc;
	devs->place[devs->count] = source->place;
	if (seen)
		set_place(devs, devs->count, &seen->m, &source->place);
	devs->count++;
	return 0;
}

/* The volume that the first extent belongs to, if its LVM entry or its descriptor survives. */
static bool identify_volume(const struct fsck_devices *devs, struct vuuid *uuid)
{
	struct bio_dev *dev = devs->dev[0];
	alignas(4096) uint8_t raw[4096];
	struct vmfs_member m = { .off = devs->place[0].offset };
	struct vmfs_desc desc;
	bool found = vmfs_member_find(dev, &devs->place[0], &m, 1, NULL) > 0;

	if (!found && !devs->place[0].at_offset && vmfs_member_find_lost(dev, true, &m, NULL) <= 0)
		return false;
	if (m.dev && !vmfs_member_read(&m, NULL)) {
		*uuid = m.vol.uuid;
		return true;
	}
	if (bio_pread(dev, raw, sizeof(raw), m.off + LVM_DATA_OFF + VMFS_DESC_VOFF, NULL) ||
	    vmfs_desc_decode(raw, sizeof(raw), &desc, NULL))
		return false;
	*uuid = desc.volume_uuid;
	return true;
}

static bool is_further_extent(const struct vmfs_sighting *x)
{
	return !x->error && x->m.vol.first_pe;
}

/* Look where vmfs_source_open() looks for extents. */
static int look_around(const struct vmfs_source *source, const char *head, struct vmfs_sightings *s, struct err *err)
{
	MEM_AUTO char *dir = path_dirname(head);
	struct bio_identity id;

	if (!dir)
		return err_set(err, ERR_NOMEM, "cannot look for further extents");
	if (bio_identity(head, source->root, &id, NULL))
		return 0;
	if (id.is_lun)
		(void)vmfs_scan_devices(s, source->root, NULL);
	else if (!bio_is_url(head))
		(void)vmfs_scan_dir(s, dir, NULL, source->root, NULL);
	return 0;
}

static bool mixes_with_named(const struct vmfs_sightings *s, size_t named, const struct vmfs_sighting *x)
{
	for (size_t i = 0; i < named; i++)
		if (vmfs_mixes_with_copy(&s->v[i], x))
			return true;
	return false;
}

/* Add the further extents in @s: those of volume @uuid, or any if that is unknown. The first @named were named. */
static int add_extents(struct fsck_devices *devs, const struct vmfs_source *source, const struct vmfs_sightings *s,
		       size_t named, const struct vuuid *uuid, struct err *err)
{
	const struct vmfs_sighting *taken[LVM_MAX_DEVS];
	int n = 0, rc = 0;

	for (size_t i = 0; !rc && i < s->n && devs->count < (int)LVM_MAX_DEVS; i++) {
		const struct vmfs_sighting *x = &s->v[i], *twin = NULL;

		if (!is_further_extent(x) || (i >= named && mixes_with_named(s, named, x)))
			continue;
		if (uuid && !vuuid_equal(uuid, &x->m.vol.uuid)) {
			if (i < named)
				rc = err_set(err, ERR_INVALID, "%s is an extent of another volume", x->path);
			continue;
		}
		for (int k = 0; k < n; k++)
			if (lvm_vol_conflict(&taken[k]->m.vol, &x->m.vol))
				twin = taken[k];
		if (!twin) {
			taken[n++] = x;
			rc = add_device(devs, source, x->path, x, err);
		} else if (twin >= s->v + named && disk_compare(&twin->id, &x->id) != DISK_SAME) {
			rc = err_set(err, ERR_REFUSED, "%s and %s are copies of one extent; name the right one",
				     twin->path, x->path);
		} else if (i < named) {
			log_warn("volume", "%s is not used: %s has the same extent", x->path, twin->path);
		}
	}
	return rc;
}

/* Only a first extent has heartbeats. */
static bool has_heartbeats(const struct vmfs_source *source, const char *path)
{
	alignas(4096) uint8_t sector[4096];
	struct vmfs_member m = { .off = source->place.offset };
	struct bio_dev *dev;
	bool found = false;
	uint64_t voff;

	if (bio_open(path, &(struct bio_open_params){ 0 }, &dev, NULL))
		return false;
	if ((source->place.at_offset || vmfs_member_find_lost(dev, true, &m, NULL) > 0) &&
	    !bio_pread(dev, sector, sizeof(sector), m.off + LVM_DATA_OFF + VMFS_HB_VOFF, NULL))
		found = vmfs_sector_records_offset(sector, &voff) && voff == VMFS_HB_VOFF;
	bio_close(dev);
	return found;
}

/*
 * The first extent is the named device that says so, or else a damaged one with heartbeats, or the first damaged one.
 * Sets @is_damaged for each path. NULL: the devices make no volume.
 */
static const char *choose_head(const struct vmfs_source *source, struct vmfs_sightings *s, bool *is_damaged)
{
	const char *intact = NULL, *damaged = NULL;
	int candidates = 0;

	for (int p = 0; p < source->npaths; p++) {
		const char *path = source->paths[p];
		const size_t before = s->n;
		const int rc = vmfs_scan_path(s, path, &source->place, source->root, NULL);

		if (rc && rc != -EUCLEAN && rc != -EIO)
			return NULL;
		if (!rc && (s->n == before || is_further_extent(&s->v[before])))
			continue;
		candidates++;
		is_damaged[p] = rc || s->v[before].error;
		if (!is_damaged[p] && intact)
			return NULL;
		if (!is_damaged[p])
			intact = path;
		else if (!damaged || (!has_heartbeats(source, damaged) && has_heartbeats(source, path)))
			damaged = path;
	}
	if (candidates > 1 && !(source->flags & VMFS_SOURCE_PARTIAL))
		return NULL;
	return intact ? intact : damaged;
}

/* Only the rescue view can find the place of a damaged further extent. */
static int add_damaged(struct fsck_devices *devs, const struct vmfs_source *source, const char *path, struct err *err)
{
	if ((source->flags & VMFS_SOURCE_SALVAGE) && devs->count < (int)LVM_MAX_DEVS)
		return add_device(devs, source, path, NULL, err);
	log_warn("volume", "%s is not used: it has no valid LVM header", path);
	return 0;
}

/* @rc and @err say why the volume did not open. */
static int open_damaged(const struct vmfs_source *source, struct fsck_devices *devs, int rc, struct err *err)
{
	struct vmfs_sightings s = { .lost_tables = true };
	bool is_damaged[LVM_MAX_DEVS] = { 0 };
	const char *head = choose_head(source, &s, is_damaged);
	const size_t named = s.n;
	struct vuuid uuid;
	bool known;

	if (head || source->npaths == 1)
		rc = add_device(devs, source, head ? head : source->paths[0], NULL, err);
	known = !rc && head && identify_volume(devs, &uuid);
	if (known)
		rc = look_around(source, head, &s, err);
	if (!rc && head)
		rc = add_extents(devs, source, &s, named, known ? &uuid : NULL, err);
	for (int p = 0; !rc && head && p < source->npaths; p++)
		if (is_damaged[p] && strcmp(source->paths[p], head) != 0)
			rc = add_damaged(devs, source, source->paths[p], err);
	vmfs_sightings_fini(&s);
	if (rc)
		fsck_devices_close(devs);
	return rc;
}

/* A missing extent may be a damaged partition of a disk that has another extent. */
static int add_suspects(const struct vmfs_source *source, struct fsck_devices *devs, struct err *err)
{
	struct vmfs_suspects suspects;
	struct vmfs_survey survey;
	int rc = 0;

	if (!(source->flags & VMFS_SOURCE_SALVAGE) || source->npaths != 1)
		return 0;
	vmfs_survey_begin(&survey, devs->dev[0], true);
	suspects = vmfs_survey_suspects(&survey, devs->place[0].offset);
	for (unsigned i = 0; !rc && i < suspects.n && devs->count < (int)LVM_MAX_DEVS; i++) {
		rc = add_device(devs, source, source->paths[0], NULL, err);
		if (!rc)
			devs->place[devs->count - 1] = (struct vmfs_place){ .partition = suspects.partition[i] };
	}
	if (rc)
		fsck_devices_close(devs);
	return rc;
}

static int open_devices(const struct vmfs_source *source, struct fsck_devices *devs, struct err *err)
{
	struct vmfs_source lenient = *source;
	struct vmfs_volume *vol = NULL, *more = NULL;
	struct err why = { 0 };
	int rc = vmfs_source_open(source, &vol, &why);

	*devs = (struct fsck_devices){ .partial = source->flags & VMFS_SOURCE_PARTIAL };
	lenient.flags |= VMFS_SOURCE_LOST_TABLES;
	if (rc)
		vol = NULL;
	if (rc != -EINVAL && rc != -EPERM && (rc || !vmfs_volume_complete(vol)) &&
	    !vmfs_source_open(&lenient, &more, NULL)) {
		if (vmfs_volume_ndevs(more) > (vol ? vmfs_volume_ndevs(vol) : 1)) {
			struct vmfs_volume *fewer = vol;

			vol = more;
			more = fewer;
		}
		if (more)
			vmfs_volume_close(more);
	}
	if (vol) {
		const bool is_complete = vmfs_volume_complete(vol);

		take_volume(devs, vol, source);
		return is_complete ? 0 : add_suspects(source, devs, err);
	}
	if (rc != -EINVAL && rc != -EPERM)
		rc = open_damaged(source, devs, rc, &why);
	if (rc && err)
		*err = why;
	return rc;
}

int fsck_devices_open(const struct vmfs_source *source, struct fsck_devices *devs, struct err *err)
{
	struct vmfs_source shallow = *source;
	int rc;

	shallow.flags |= VMFS_SOURCE_NO_SEARCH;
	rc = open_devices(&shallow, devs, err);
	devs->root = source->root;
	devs->chosen = source->place.at_offset || source->place.partition;
	for (int p = 0; !rc && p < (int)LVM_MAX_DEVS; p++) {
		bool used = !source->mapfiles[p];

		for (int i = 0; source->mapfiles[p] && p < source->npaths && i < devs->count; i++) {
			if (source->npaths + devs->count > 2 &&
			    strcmp(bio_info(devs->dev[i])->name, source->paths[p]) != 0)
				continue;
			devs->mapfile[i] = source->mapfiles[p];
			used = true;
		}
		if (used)
			continue;
		fsck_devices_close(devs);
		return err_set(err, ERR_INVALID,
			       "the map file %s belongs to no extent; give one for each device, in the same order",
			       source->mapfiles[p]);
	}
	return rc;
}

void fsck_devices_close(struct fsck_devices *devs)
{
	while (devs->count)
		bio_close(devs->dev[--devs->count]);
}
