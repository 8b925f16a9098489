/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmfs/admin/unused.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include "common/mem.h"
#include "common/mounts.h"
#include "lockmgr/lockmgr.h"
#include "vmfs/admin/clear_hosts.h"
#include "vmfs/lvm/volume.h"
#include "vmfs/ondisk/fmt_fs.h"

#define MAX_VOLUMES 16 /* on one disk */

static bool has_source(const char *source, const char *, const void *name)
{
	return strcmp(source, name) == 0;
}

/* A read-only mount shows only in the table of mounts. */
static int check_not_mounted(const char *device, struct err *err)
{
	char name[PATH_MAX];
	const bool named = bio_is_url(device) ? !bio_url_name(device, name, sizeof(name)) : !!realpath(device, name);

	if (named && mounts_any(has_source, name))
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
static int check_member(struct vmfs_member *member, bool watch, const struct progress *progress, struct err *err)
{
	struct vmfs_volume *vol;
	struct vmfs_geom geom;
	struct vmfs_desc desc;
	int rc = 0;

	if (vmfs_member_read(member, nullptr) ||
	    vmfs_volume_open_members(member, 1, VMFS_VOLUME_PARTIAL, &vol, nullptr))
		return 0;
	if (!vmfs_volume_read_desc(vol, &desc, &geom, nullptr))
		rc = watch ? vmfs_watch_hosts(vol, progress, err) : check_no_heartbeat(vol, &geom, err);
	vmfs_volume_disown(vol);
	vmfs_volume_close(vol);
	return rc;
}

int vmfs_check_unused(const char *device, bool watch, const struct progress *progress, struct err *err)
{
	const struct vmfs_place anywhere = {};
	struct vmfs_member members[MAX_VOLUMES];
	struct bio_dev *dev;
	int rc = bio_open(device, nullptr, &dev, err);

	if (rc)
		return rc;
	int count = vmfs_member_find(dev, &anywhere, members, MAX_VOLUMES, nullptr);

	if (count < 0)
		count = vmfs_member_find_lost(dev, false, members, nullptr);
	rc = check_not_mounted(device, err);
	for (int i = 0; !rc && i < count && i < MAX_VOLUMES; i++)
		rc = check_member(&members[i], watch, progress, err);
	if (rc)
		err_wrap(err, "cannot format %s", bio_info(dev)->name);
	bio_close(dev);
	return rc;
}
