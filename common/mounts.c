/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "common/mounts.h"

#include <libmount/libmount.h>
#include <string.h>
#include <sys/sysmacros.h>

static bool any(const char *types, bool (*match)(struct libmnt_fs *fs, const void *ctx), const void *ctx)
{
	struct libmnt_table *table = mnt_new_table_from_file("/proc/self/mountinfo");
	struct libmnt_iter *iter = mnt_new_iter(MNT_ITER_FORWARD);
	struct libmnt_fs *fs;
	bool found = false;

	while (!found && table && iter && mnt_table_next_fs(table, iter, &fs) == 0)
		found = mnt_fs_match_fstype(fs, types) && match(fs, ctx);
	mnt_free_iter(iter);
	mnt_unref_table(table);
	return found;
}

struct name_filter {
	bool (*match)(const char *source, const char *target, const void *ctx);
	const void *ctx;
};

static bool has_names(struct libmnt_fs *fs, const void *ctx)
{
	const struct name_filter *filter = ctx;

	return filter->match(mnt_fs_get_source(fs) ?: "", mnt_fs_get_target(fs), filter->ctx);
}

bool mounts_any(bool (*match)(const char *source, const char *target, const void *ctx), const void *ctx)
{
	return any("fuse.vmfs", has_names, &(struct name_filter){ match, ctx });
}

static bool has_device(struct libmnt_fs *fs, const void *device)
{
	return mnt_fs_get_devno(fs) == *(const dev_t *)device;
}

bool mounts_have_device(dev_t device)
{
	return major(device) == 0 && any("fuse.vmfs", has_device, &device);
}

/* The kernel shows "nolock" as local_lock=all. */
static bool has_server_locks(struct libmnt_fs *fs, const void *device)
{
	const char *options = mnt_fs_get_fs_options(fs) ?: "";

	return has_device(fs, device) && (strstr(options, "local_lock=none") || strstr(options, "local_lock=flock"));
}

bool mounts_have_nfs_locks(dev_t device)
{
	return any("nfs,nfs4", has_server_locks, &device);
}
