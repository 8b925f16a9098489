/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The operations of this host's store on paths: names, directories, owners and volumes. */
#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/mem.h"
#include "common/mounts.h"
#include "common/uuid.h"
#include "snapshot/store/anchor.h"
#include "snapshot/store/store_host.h"

static int host_map_lun(struct snap_store *s, const char *path, const char *device, uint64_t *bytes, struct err *err)
{
	const struct snap_mounts *m = mounts_of(s);

	return m->map_lun ? m->map_lun(m->ctx, path, device, bytes, err)
			  : err_set(err, ERR_UNSUPPORTED, "%s: raw device mappings require a VMFS datastore", path);
}

static int host_unlink(struct snap_store *s, const char *path, struct err *err)
{
	const struct anchor_path at = anchor_resolve(path);

	(void)s;
	return unlinkat(at.fd, at.name, 0) ? err_sys(err, errno, "remove %s", path) : 0;
}

static int host_rename(struct snap_store *s, const char *from, const char *to, struct err *err)
{
	(void)s;
	return anchor_rename(from, to) ? err_sys(err, errno, "rename %s to %s", from, to) : 0;
}

static int host_rmdir(struct snap_store *s, const char *path, struct err *err)
{
	(void)s;
	return rmdir(path) ? err_sys(err, errno, "remove %s", path) : 0;
}

static int host_mkdir(struct snap_store *s, const char *path, struct err *err)
{
	const int r = mounts_check_present(AT_FDCWD, path, err);

	(void)s;
	if (r)
		return r;
	return mkdir(path, 0755) ? err_sys(err, errno, "make directory %s", path) : 0;
}

static int host_list(struct snap_store *s, const char *dir, bool (*found)(void *ctx, const char *name), void *ctx,
		     struct err *err)
{
	const int fd = anchor_open(dir, O_RDONLY | O_DIRECTORY);
	DIR *d = fd < 0 ? NULL : fdopendir(fd);
	struct dirent *e;
	int r = 0;

	(void)s;
	if (!d) {
		r = err_sys(err, errno, "%s", dir);
		if (fd >= 0)
			close(fd);
		return r;
	}
	for (errno = 0; (e = readdir(d)) != NULL; errno = 0)
		if (!found(ctx, e->d_name))
			break;
	if (!e && errno)
		r = err_sys(err, errno, "list %s", dir);
	closedir(d);
	return r;
}

static int host_sync(struct snap_store *s, const char *dir, struct err *err)
{
	int fd = anchor_open(dir, O_RDONLY | O_DIRECTORY), r = 0;

	(void)s;
	if (fd < 0)
		return err_sys(err, errno, "%s", dir);
	if (fsync(fd) && errno != EINVAL)
		r = err_sys(err, errno, "flush %s", dir);
	close(fd);
	return r;
}

/* False also without a memo, because the answer would cost as much as it saves. */
static bool has_one_name(const char *path)
{
	struct memo_file *known = memo_file(path);
	struct anchor_path at;
	struct stat st;

	if (!known || known->one_name)
		return known;
	at = anchor_resolve(path);
	if (fstatat(at.fd, at.name, &st, AT_SYMLINK_NOFOLLOW))
		known->one_name = errno == ENOENT;
	else
		known->one_name = S_ISREG(st.st_mode) && st.st_nlink == 1;
	return known->one_name;
}

static bool host_same(struct snap_store *s, const char *a, const char *b)
{
	struct stat x, y;

	(void)s;
	if (strcasecmp(path_basename(a), path_basename(b)) != 0 && has_one_name(a) && has_one_name(b))
		return false;
	return anchor_stat(a, &x) == 0 && anchor_stat(b, &y) == 0 && x.st_dev == y.st_dev && x.st_ino == y.st_ino;
}

static void host_store_close(struct snap_store *s)
{
	mem_free(s);
}

/* A label's link in /vmfs/volumes is that of the first volume which has it. */
static char *host_volume(struct snap_store *s, const char *base, const char *name)
{
	const struct snap_mounts *m = mounts_of(s);
	char *path = str_fmt("/vmfs/volumes/%s", name), *root = NULL;
	const bool is_there = path && access(path, F_OK) == 0;
	struct vuuid u;

	if (m->find_volume && (!is_there || vuuid_parse(name, &u)))
		root = m->find_volume(m->ctx, base, name);
	if (is_there && !root)
		return path;
	mem_free(path);
	return root;
}

static bool host_on_volume(struct snap_store *s, const char *path)
{
	const struct snap_mounts *m = mounts_of(s);

	return m->is_ours && m->is_ours(m->ctx, path);
}

static char *host_full_name(struct snap_store *s, const char *path)
{
	const struct snap_mounts *m = mounts_of(s);

	return m->full_name ? m->full_name(m->ctx, path) : NULL;
}

static void host_volumes(struct snap_store *s, bool (*found)(void *ctx, const char *root), void *ctx)
{
	const struct snap_mounts *m = mounts_of(s);

	if (m->volumes)
		m->volumes(m->ctx, found, ctx);
}

/* Only root can give a file away, and some filesystems have no owners or modes. */
static bool is_denied(int errnum)
{
	return errnum == EPERM || errnum == EACCES || errnum == EINVAL || errnum == EOPNOTSUPP || errnum == ENOSYS;
}

static int host_copy_owner(struct snap_store *s, const char *from, const char *to, struct err *err)
{
	struct anchor_path at;
	struct stat st;

	(void)s;
	if (anchor_stat(from, &st))
		return err_sys(err, errno, "%s", from);
	at = anchor_resolve(to);
	if (fchownat(at.fd, at.name, st.st_uid, st.st_gid, 0) &&
	    (!is_denied(errno) || (fchownat(at.fd, at.name, (uid_t)-1, st.st_gid, 0) && !is_denied(errno))))
		return err_sys(err, errno, "set the owner of %s", to);
	if (fchmodat(at.fd, at.name, st.st_mode & 0777, 0) && !is_denied(errno))
		return err_sys(err, errno, "set the mode of %s", to);
	return 0;
}

static void host_claim(struct snap_store *s, const char *path)
{
	const struct anchor_path at = anchor_resolve(path);
	struct stat st;

	(void)s;
	if (!fstatat(at.fd, at.name, &st, 0) && mounts_have_device(st.st_dev))
		(void)utimensat(at.fd, at.name, (struct timespec[]){ st.st_atim, { .tv_nsec = UTIME_OMIT } }, 0);
}

static unsigned host_vmfs_version(struct snap_store *s, const char *path)
{
	const struct snap_mounts *m = mounts_of(s);

	return m->vmfs_version ? m->vmfs_version(m->ctx, path) : 0;
}

static int host_exchange(struct snap_store *s, const char *a, const char *b, struct err *err)
{
	(void)s;
	if (!renameat2(AT_FDCWD, a, AT_FDCWD, b, RENAME_EXCHANGE))
		return 0;
	return err_sys(err, errno == EINVAL || errno == ENOSYS ? EOPNOTSUPP : errno, "exchange %s and %s", a, b);
}

static void host_references(struct snap_store *s, const char *root, const struct snap_ref_query *q)
{
	const struct snap_mounts *m = mounts_of(s);

	if (m->references)
		m->references(m->ctx, root, q);
}

static const struct snap_store_ops store_ops = {
	.open = host_store_open,
	.unlink = host_unlink,
	.rename = host_rename,
	.mkdir = host_mkdir,
	.rmdir = host_rmdir,
	.list = host_list,
	.sync = host_sync,
	.map_lun = host_map_lun,
	.same = host_same,
	.volume = host_volume,
	.on_volume = host_on_volume,
	.full_name = host_full_name,
	.volumes = host_volumes,
	.close = host_store_close,
	.references = host_references,
	.claim = host_claim,
	.copy_owner = host_copy_owner,
	.vmfs_version = host_vmfs_version,
	.exchange = host_exchange,
};

int snap_store_host(struct snap_store **s, struct err *err)
{
	struct host_store *h = mem_zalloc(sizeof(*h));

	if (!h)
		return err_set(err, ERR_NOMEM, "store");
	h->s.ops = &store_ops;
	h->s.is_host = true;
	*s = &h->s;
	return 0;
}

void snap_store_host_mounts(struct snap_store *s, const struct snap_mounts *m)
{
	((struct host_store *)s)->mounts = *m;
}
