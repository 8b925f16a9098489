/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmfs/admin/unused.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/mem.h"
#include "common/mounts.h"
#include "common/str.h"
#include "lockmgr/lockmgr.h"
#include "vmfs/admin/clear_hosts.h"
#include "vmfs/lvm/discover.h"
#include "vmfs/lvm/volume.h"
#include "vmfs/ondisk/fmt_fs.h"

#define MAX_VOLUMES 16 /* on one disk */

struct mount_query {
	char name[PATH_MAX]; /* as vmfs-fuse enters it in the table of mounts */
	const char *root;
	bool holds_volume;
};

/* Only sources in /dev are examined, because a stat() of an image file can block. */
static bool is_source(const char *source, const char *, const void *ctx)
{
	const struct mount_query *query = ctx;
	struct bio_identity device, mounted;
	char dev_dir[PATH_MAX];

	if (strcmp(source, query->name) == 0)
		return true;
	snprintf(dev_dir, sizeof(dev_dir), "%s/dev", query->root ?: "");
	if (!path_below(source, dev_dir) || bio_identity(source, query->root, &mounted, nullptr) ||
	    bio_identity(query->name, query->root, &device, nullptr))
		return false;
	/* A mount of a whole disk does not use a partition that holds no volume. */
	if (device.partition && !mounted.partition && !query->holds_volume)
		return false;
	return disk_overlaps(&device, &mounted);
}

static bool is_mounted(const char *device, const char *root, bool holds_volume)
{
	struct mount_query query = { .root = root, .holds_volume = holds_volume };

	if (bio_is_url(device) ? bio_url_name(device, query.name, sizeof(query.name)) : !realpath(device, query.name))
		return false;
	return mounts_any(is_source, &query);
}

bool vmfs_is_mounted(const char *device, const char *root)
{
	return is_mounted(device, root, true);
}

/* A read-only mount shows only in the table of mounts. */
static int check_not_mounted(const char *device, const char *root, bool holds_volume, struct err *err)
{
	if (is_mounted(device, root, holds_volume))
		return err_set(err, ERR_BUSY, "the volume is mounted on this host; unmount it first");
	return 0;
}

static int check_no_heartbeat(struct vmfs_volume *vol, const struct vmfs_geom *geom, struct err *err)
{
	MEM_AUTO struct lkm_host *hosts = nullptr;
	struct lkm_region region;
	struct lkm_io io;

	vmfs_volume_lkm_io(vol, &io);
	vmfs_volume_lkm_region(vol, geom, &region);
	const int count = lkm_scan(&io, &region, &hosts, err);

	for (int i = 0; i < count; i++)
		if (hosts[i].kind != LKM_HOST_LOCAL_DEAD)
			return err_set(err, ERR_BUSY,
				       "heartbeat slot %u is in use (%s); unmount the volume on every host, or use "
				       "--force if that host is off",
				       hosts[i].slot, lkm_host_kind_to_str(hosts[i].kind));
	return count < 0 ? count : 0;
}

/* No host can mount a volume whose headers are unreadable, so such a volume may be overwritten. */
static int check_heartbeats(struct vmfs_member *first, const struct vmfs_unused_params *params, struct err *err)
{
	struct vmfs_volume *vol;
	struct vmfs_geom geom;
	struct vmfs_desc desc;
	int rc = 0;

	if (vmfs_volume_open_members(first, 1, VMFS_VOLUME_PARTIAL, &vol, nullptr))
		return 0;
	if (!vmfs_volume_read_desc(vol, &desc, &geom, nullptr))
		rc = params->watch ? vmfs_watch_hosts(vol, params->progress, err) : check_no_heartbeat(vol, &geom, err);
	vmfs_volume_disown(vol);
	vmfs_volume_close(vol);
	return rc;
}

/* Returns how many of @members have been filled.  Those with damaged headers are left out. */
static int read_members(struct bio_dev *dev, struct vmfs_member members[MAX_VOLUMES])
{
	const struct vmfs_place anywhere = {};
	int found = vmfs_member_find(dev, &anywhere, members, MAX_VOLUMES, nullptr);
	int count = 0;

	if (found < 0)
		found = vmfs_member_find_lost(dev, false, members, nullptr);
	for (int i = 0; i < found && i < MAX_VOLUMES; i++)
		if (!vmfs_member_read(&members[i], nullptr))
			members[count++] = members[i];
	return count;
}

/* The heartbeats are on the first extent, and a mount may name any extent. */
struct extent_search {
	struct vmfs_sighting self;
	const struct vmfs_unused_params *params;
	struct err *err;
	int rc;
};

/* Returns false, so that the caller closes @dev. */
static bool check_neighbor(void *ctx, struct bio_dev *dev)
{
	struct extent_search *search = ctx;
	const char *name = bio_info(dev)->name;
	struct vmfs_member members[MAX_VOLUMES];
	const int count = read_members(dev, members);
	struct vmfs_sighting other = {};

	bio_identify(dev, search->params->root, &other.id);
	for (int i = 0; !search->rc && i < count; i++) {
		other.m = members[i];
		if (!vmfs_is_other_extent(&search->self, &other))
			continue;
		search->rc = check_not_mounted(name, search->params->root, true, search->err);
		if (!search->rc && other.m.vol.first_pe == 0)
			search->rc = check_heartbeats(&other.m, search->params, search->err);
		if (search->rc)
			err_wrap(search->err, "it forms one volume with %s", name);
	}
	return false;
}

static int scan_neighbors(const struct extent_search *search, struct vmfs_sightings *seen)
{
	if (search->self.id.is_lun)
		return vmfs_scan_devices(seen, search->params->root, search->err);
	MEM_AUTO char *dir = path_dirname(bio_info(search->self.m.dev)->name);

	if (!dir)
		return err_set(search->err, ERR_NOMEM, "cannot look for the other extents");
	return vmfs_scan_dir(seen, dir, nullptr, search->params->root, search->err);
}

static int check_other_extents(const struct vmfs_member *member, const struct vmfs_unused_params *params,
			       struct err *err)
{
	struct extent_search search = { .self.m = *member, .params = params, .err = err };
	struct vmfs_sightings seen = {};

	bio_identify(member->dev, params->root, &search.self.id);
	if (bio_is_url(bio_info(member->dev)->name)) {
		const int rc = bio_each_sibling(member->dev, check_neighbor, &search, err);

		return rc < 0 ? rc : search.rc;
	}
	search.rc = scan_neighbors(&search, &seen);
	for (size_t i = 0; !search.rc && i < seen.n; i++) {
		struct bio_dev *dev;

		if (!vmfs_is_other_extent(&search.self, &seen.v[i]))
			continue;
		search.rc = bio_open(seen.v[i].path, nullptr, &dev, err);
		if (search.rc)
			break;
		check_neighbor(&search, dev);
		bio_close(dev);
	}
	vmfs_sightings_fini(&seen);
	return search.rc;
}

static bool belongs_to(const struct vmfs_member *member, struct vmfs_volume *vol)
{
	return vol && vuuid_equal(&member->vol.uuid, &vmfs_volume_lvm_vol(vol, 0)->uuid);
}

int vmfs_check_unused(struct bio_dev *dev, const struct vmfs_unused_params *params, struct err *err)
{
	const char *name = bio_info(dev)->name;
	struct vmfs_member members[MAX_VOLUMES];
	const int count = read_members(dev, members);

	if (count == 1 && belongs_to(&members[0], params->growing))
		return 0;
	int rc = check_not_mounted(name, params->root, count > 0, err);

	for (int i = 0; !rc && i < count; i++) {
		if (members[i].vol.first_pe == 0)
			rc = check_heartbeats(&members[i], params, err);
		if (!rc && members[i].vol.num_devs > 1)
			rc = check_other_extents(&members[i], params, err);
	}
	if (rc)
		err_wrap(err, "cannot overwrite %s", name);
	return rc;
}
