/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmfs/lvm/unused.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/mem.h"
#include "common/mounts.h"
#include "common/str.h"
#include "vmfs/lvm/discover.h"
#include "vmfs/lvm/volume.h"
#include "vmfs/lvm/watch.h"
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

static int check_hosts_gone(struct vmfs_volume *vol, const struct vmfs_geom *geom,
			    const struct vmfs_unused_params *params, struct err *err)
{
	struct vmfs_watch watch = { .all_hosts = true, .progress = params->progress };
	MEM_AUTO struct lkm_host *hosts = nullptr;

	vmfs_volume_lkm_io(vol, &watch.io);
	vmfs_volume_lkm_region(vol, geom, &watch.region);
	const int count =
		params->watch ? vmfs_watch_hosts(&watch, &hosts, err) : lkm_scan(&watch.io, &watch.region, &hosts, err);

	for (int i = 0; !params->watch && i < count; i++)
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
		rc = check_hosts_gone(vol, &geom, params, err);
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

static bool is_growing(const struct vmfs_sighting *extent, const struct vmfs_unused_params *params)
{
	return params->growing && vmfs_has_extent(params->growing, extent, params->root);
}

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
		if (!vmfs_is_other_extent(&search->self, &other) || is_growing(&other, search->params))
			continue;
		search->rc = check_not_mounted(name, search->params->root, true, search->err);
		if (!search->rc && other.m.vol.first_pe == 0)
			search->rc = check_heartbeats(&other.m, search->params, search->err);
		if (search->rc)
			err_wrap(search->err, "it forms one volume with %s", name);
	}
	return false;
}

static int check_other_extents(const struct vmfs_sighting *extent, const struct vmfs_unused_params *params,
			       struct err *err)
{
	struct extent_search search = { .self = *extent, .params = params, .err = err };
	struct vmfs_sightings seen = {};

	if (bio_is_url(bio_info(extent->m.dev)->name)) {
		const int rc = bio_each_sibling(extent->m.dev, check_neighbor, &search, err);

		return rc < 0 ? rc : search.rc;
	}
	search.rc = vmfs_scan_neighbors(&seen, extent->m.dev, params->root, err);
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

int vmfs_check_unused(struct bio_dev *dev, const struct vmfs_unused_params *params, struct err *err)
{
	const char *name = bio_info(dev)->name;
	struct vmfs_member members[MAX_VOLUMES];
	const int count = read_members(dev, members);
	struct vmfs_sighting extent = {};
	int rc = check_not_mounted(name, params->root, count > 0, err);

	bio_identify(dev, params->root, &extent.id);
	for (int i = 0; !rc && i < count; i++) {
		extent.m = members[i];
		if (extent.m.vol.first_pe == 0)
			rc = check_heartbeats(&extent.m, params, err);
		if (!rc && extent.m.vol.num_devs > 1)
			rc = check_other_extents(&extent, params, err);
	}
	if (rc)
		err_wrap(err, "cannot overwrite %s", name);
	return rc;
}
