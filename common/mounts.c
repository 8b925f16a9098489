/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reads /proc/self/mountinfo as proc(5) describes it.  libmount has no static build. */
#include "common/mounts.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#define VMFS_TYPE "fuse.vmfs"
#define NFS_SCHEME "nfs://"
/* The sticky bit has no effect on a private directory.  Unlike a file, this mark leaves the directory empty. */
#define RESERVED_MODE (S_ISVTX | S_IRWXU)

struct mount_entry {
	dev_t device;
	const char *target, *type, *source, *options;
};

/* Takes the next field from *@line, and decodes its octal escapes in place. */
static const char *take_field(char **line)
{
	char *field = strsep(line, " \n"), *to = field;

	if (!field)
		return "";
	for (const char *from = field; *from; to++) {
		if (*from == '\\' && strspn(from + 1, "01234567") >= 3) {
			*to = (char)((from[1] - '0') << 6 | (from[2] - '0') << 3 | (from[3] - '0'));
			from += 4;
		} else {
			*to = *from++;
		}
	}
	*to = '\0';
	return field;
}

static bool parse_entry(char *line, struct mount_entry *entry)
{
	char *rest = strstr(line, " - ");
	unsigned major, minor;

	if (!rest || sscanf(line, "%*u %*u %u:%u", &major, &minor) != 2)
		return false;
	rest += strlen(" - ");
	entry->device = makedev(major, minor);
	for (int field = 1; field <= 5; field++)
		entry->target = take_field(&line);
	entry->type = take_field(&rest);
	entry->source = take_field(&rest);
	entry->options = take_field(&rest);
	return true;
}

static bool any(bool (*match)(const struct mount_entry *entry, const void *ctx), const void *ctx)
{
	FILE *table = fopen("/proc/self/mountinfo", "re");
	struct mount_entry entry;
	char *line = NULL;
	bool found = false;
	size_t size = 0;

	if (!table)
		return false;
	while (!found && getline(&line, &size, table) > 0)
		found = parse_entry(line, &entry) && match(&entry, ctx);
	free(line);
	fclose(table);
	return found;
}

struct name_filter {
	bool (*match)(const char *source, const char *target, const void *ctx);
	const void *ctx;
};

static bool has_names(const struct mount_entry *entry, const void *ctx)
{
	const struct name_filter *filter = ctx;

	return !strcmp(entry->type, VMFS_TYPE) && filter->match(entry->source, entry->target, filter->ctx);
}

bool mounts_any(bool (*match)(const char *source, const char *target, const void *ctx), const void *ctx)
{
	return any(has_names, &(struct name_filter){ match, ctx });
}

static bool has_device(const struct mount_entry *entry, const void *device)
{
	return !strcmp(entry->type, VMFS_TYPE) && entry->device == *(const dev_t *)device;
}

bool mounts_have_device(dev_t device)
{
	return major(device) == 0 && any(has_device, &device);
}

static bool has_vmfs(const struct mount_entry *entry, const void *device)
{
	return has_device(entry, device) && strncmp(entry->source, NFS_SCHEME, strlen(NFS_SCHEME)) != 0;
}

bool mounts_have_vmfs(dev_t device)
{
	return major(device) == 0 && any(has_vmfs, &device);
}

/* The kernel shows "nolock" as local_lock=all. */
static bool has_server_locks(const struct mount_entry *entry, const void *device)
{
	const bool is_nfs = !strcmp(entry->type, "nfs") || !strcmp(entry->type, "nfs4");

	return is_nfs && entry->device == *(const dev_t *)device &&
	       (strstr(entry->options, "local_lock=none") || strstr(entry->options, "local_lock=flock"));
}

bool mounts_have_nfs_locks(dev_t device)
{
	return any(has_server_locks, &device);
}

/* The permissions of a directory on which nothing is mounted, or 0. */
static mode_t bare_mode(int dir, const char *path)
{
	struct statx st;

	if (statx(dir, path, AT_STATX_DONT_SYNC, STATX_TYPE | STATX_MODE, &st) || !S_ISDIR(st.stx_mode) ||
	    !(st.stx_attributes_mask & ~st.stx_attributes & STATX_ATTR_MOUNT_ROOT))
		return 0;
	return st.stx_mode & ALLPERMS;
}

void mounts_reserve(const char *path, bool reserved)
{
	const mode_t mode = bare_mode(AT_FDCWD, path);

	if (mode && reserved != (mode == RESERVED_MODE))
		(void)chmod(path, reserved ? RESERVED_MODE : S_IRWXU);
}

int mounts_check_present(int dir, const char *path, struct err *err)
{
	char parent[PATH_MAX];
	size_t len = strlen(path);

	while (len && path[len - 1] == '/')
		len--;
	while (len && path[len - 1] != '/')
		len--;
	snprintf(parent, sizeof(parent), "%.*s.", (int)len, path);
	if (bare_mode(dir, parent) != RESERVED_MODE)
		return 0;
	return err_set(err, ERR_GONE, "cannot create %s: no datastore is mounted there; see 'hv datastore list'", path);
}
