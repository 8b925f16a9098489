/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Guards a VM's files outside a datastore, where other hosts may reach them too (doc/locking.md 2.12). */
#include <dirent.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "blockio/blockio.h"
#include "common/dict.h"
#include "common/mem.h"
#include "common/mounts.h"
#include "common/process.h"
#include "common/str.h"
#include "snapshot/store/anchor.h"

#define VM_FILES "*.@(vmdk|vmx|vmtx|vmsd)?(.*)"
#define ESXI_LOCKS ".lck-+([0-9a-f])"
#define VM_LOCKS "*.vmx.lck"
#define OVERRIDE "LUNETTE_IGNORE_ESXI_LOCKS"

static bool matches(const char *pattern, const char *name)
{
	return !fnmatch(pattern, name, FNM_EXTMATCH | FNM_CASEFOLD);
}

/* This asks neither a file server nor a datastore's daemon. */
static dev_t device_of(int fd)
{
	struct statx st = { 0 };

	(void)statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &st);
	return makedev(st.stx_dev_major, st.stx_dev_minor);
}

/* NULL: a local filesystem, or a datastore.  FUSE on a block device, such as NTFS, is local. */
static const char *share_type(int fd)
{
	const dev_t device = device_of(fd);
	const char *type = mounts_have_device(device) ? NULL : bio_network_filesystem(fd);

	return type && major(device) && !strcmp(type, "FUSE") ? NULL : type;
}

/* With this, the client continues to write after another host has had its lock. */
static bool recovers_lost_locks(void)
{
	FD_AUTO int fd = open("/sys/module/nfs/parameters/recover_lost_locks", O_RDONLY | O_CLOEXEC);
	char value;

	return fd >= 0 && read(fd, &value, 1) == 1 && value == 'Y';
}

static bool locks_exclude_hosts(int fd)
{
	return !share_type(fd) || (mounts_have_nfs_locks(device_of(fd)) && !recovers_lost_locks());
}

/* Returns 1, 0, or -1 with errno. */
static int is_locked(const char *path)
{
	FD_AUTO int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
	struct flock lock = { .l_type = F_WRLCK, .l_whence = SEEK_SET };

	if (fd < 0 || fcntl(fd, F_OFD_GETLK, &lock))
		return -1;
	return lock.l_type != F_UNLCK;
}

bool snap_share_contains(const char *path)
{
	FD_AUTO int fd = anchor_open(path, O_PATH);

	return fd >= 0 && share_type(fd);
}

int snap_share_check_locks(const char *path, struct err *err)
{
	FD_AUTO int fd = anchor_open(path, O_PATH);
	const char *type = fd < 0 ? NULL : share_type(fd);

	if (!type || (locks_exclude_hosts(fd) && is_locked(path) >= 0))
		return 0;
	return err_set(err, ERR_REFUSED, "%s is on %s, and the locks of this mount may not exclude other hosts", path,
		       type);
}

bool snap_share_is_this_host(const char *name)
{
	char host[HOST_NAME_MAX + 1] = "";

	return name && !gethostname(host, sizeof(host) - 1) && !strcasecmp(name, host);
}

static bool belongs_to_this_host(const char *vmx)
{
	struct snap_store *store = NULL;
	MEM_AUTO char *text = NULL;
	struct dict *config = NULL;
	size_t len;
	bool ours;
	int r = snap_store_host(&store, NULL);

	if (!r)
		r = ss_read_file(store, vmx, DICT_MAX_BYTES, &text, &len, NULL);
	if (!r)
		r = dict_parse(text, len, &config, NULL);
	ours = !r && snap_share_is_this_host(dict_get(config, SNAP_KEY_SINGLE_HOST));
	dict_free(config);
	snap_store_close(store);
	return ours;
}

/* A lock file that no process here holds is another host's, unless the VM can run only on this one. */
static int check_vm_lock(const char *dir, const char *name, struct err *err)
{
	MEM_AUTO char *lock = str_fmt("%s/%s", dir, name);
	MEM_AUTO char *vmx = str_fmt("%s/%.*s", dir, (int)(strlen(name) - strlen(".lck")), name);

	if (!lock || !vmx)
		return err_set(err, ERR_NOMEM, "%s", dir);
	if (is_locked(lock) == 1 || access(vmx, F_OK) || belongs_to_this_host(vmx) || access(lock, F_OK))
		return 0;
	return err_set(err, ERR_REFUSED,
		       "another host may be running the VM, and this mount cannot show its lock; stop the VM there, or "
		       "remove %s if it runs nowhere",
		       lock);
}

int snap_share_check_users(const char *path, struct err *err)
{
	MEM_AUTO char *dir = NULL;
	FD_AUTO int fd = -1;
	struct dirent *entry;
	char real[PATH_MAX];
	DIR *list;
	int r = 0;

	if (!matches(VM_FILES, path_basename(path)))
		return 0;
	dir = path_dirname(path);
	fd = dir ? anchor_open(dir, O_PATH) : -1;
	/* The daemon of an NFS datastore refuses too, but through the mount it can only say EBUSY. */
	if (fd < 0 || mounts_have_vmfs(device_of(fd)))
		return 0;
	if (realpath(path, real) && strcmp(real, path) != 0)
		return snap_share_check_users(real, err);
	list = opendir(dir);
	if (!list)
		return errno == EACCES ? 0 : err_sys(err, errno, "cannot list %s", dir);
	while (!r && (entry = readdir(list)) != NULL) {
		if (matches(ESXI_LOCKS, entry->d_name))
			r = err_set(err, ERR_REFUSED,
				    "an ESXi host has locked files in %s (%s); power off the VM there, or remove the "
				    ".lck-* files if no ESXi host uses this directory",
				    dir, entry->d_name);
		else if (matches(VM_LOCKS, entry->d_name) && !locks_exclude_hosts(fd))
			r = check_vm_lock(dir, entry->d_name, err);
	}
	closedir(list);
	return r;
}

/* The locks do not say which files they are for, so they count for the whole directory. */
int snap_share_check_source(const char *path, struct err *err)
{
	struct err why = { 0 };

	if (str_equal(getenv(OVERRIDE), "1") || snap_share_check_users(path, &why) != -EPERM)
		return 0;
	return err_set(err, ERR_REFUSED,
		       "cannot read %s: %s; if the locks are stale, as in a snapshot of the share, set " OVERRIDE "=1",
		       path, why.msg);
}
