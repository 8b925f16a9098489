/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Verbs that copy contents from and to a file descriptor of the caller. */
#include "mount/state/rdm.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/mem.h"

#define COPY_BYTES ((size_t)4 << 20)

/* With huge pages, direct I/O needs few segments and so few device requests. */
static char *copy_buffer(void)
{
	char *buf = mem_buffer(2 << 20, COPY_BYTES);

	if (buf)
		(void)madvise(buf, COPY_BYTES, MADV_HUGEPAGE);
	return buf;
}

static int stopped(const char *path, struct err *err)
{
	return err_set(err, ERR_INTERRUPTED, "%s: stopped", path);
}

/* May wait for a reader for ever: a signal makes it look whether it is to stop. */
int verb_write_all(struct verb_env *env, const char *path, int fd, const char *buf, size_t len, struct err *err)
{
	while (len) {
		ssize_t n = write(fd, buf, len);

		if (n < 0 && errno == EINTR) {
			if (!progress_report(env->progress, path, 0, 0, "bytes"))
				return stopped(path, err);
			continue;
		}
		if (n < 0)
			return err_sys(err, errno, "writing the copy");
		buf += n;
		len -= (size_t)n;
	}
	return 0;
}

int verb_open_file(struct verb_env *env, const json_t *args, int fd, char *path, size_t size,
		   struct vmfs_inode **inode, struct vmfs_attr *a, struct err *err)
{
	int r = arg_str(args, "path", true, path, size, err);

	if (r)
		return r;
	if (fd < 0)
		return err_set(err, ERR_INVALID, "%s: no file descriptor came with the request", path);
	r = vmfs_path_lookup(env->fs, path, true, inode, err);
	if (r)
		return r;
	r = vmfs_getattr(*inode, a, err);
	if (!r && S_ISDIR(a->mode))
		r = err_set(err, ERR_IS_DIR, "%s: is a directory", path);
	if (r)
		vmfs_iput(*inode, 1);
	return r;
}

static int name_error(int r, const char *path, struct err *err)
{
	if (r)
		err_wrap(err, "%s", path);
	return r;
}

static int verify(struct vmfs_inode *inode, const char *path, struct err *err)
{
	int r = vmfs_verify(inode, NULL, NULL, err);

	if (r == -EUCLEAN)
		err_wrap(err, "cannot copy %s without vmfs get --salvage", path);
	return r == -EUCLEAN ? r : name_error(r, path, err);
}

/* The content of an RDM: its LUN's, if that is wanted. */
static int copy_lun(struct verb_env *env, const json_t *args, const char *path,
		    struct vmfs_inode *inode, int fd, char *buf, uint64_t *done, struct err *err)
{
	struct rdm lun;
	int r;

	if (!arg_bool(args, "rdm")) {
		r = (int)vmfs_read(inode, buf, 1, 0, err);      /* its error says which LUN it is */
		err_wrap(err, "%s", path);
		return r < 0 ? r : err_set(err, ERR_UNSUPPORTED, "%s: a raw device mapping", path);
	}
	r = rdm_open(inode, env->root, &lun, err);
	if (r) {
		err_wrap(err, "%s", path);
		return r;
	}
	while (!r && *done < lun.size) {
		ssize_t n = rdm_read(&lun, buf, COPY_BYTES, *done, err);

		r = n < 0 ? (int)n : verb_write_all(env, path, fd, buf, (size_t)n, err);
		*done += n > 0 ? (uint64_t)n : 0;
		if (!r && !progress_report(env->progress, path, *done, lun.size, "bytes"))
			r = stopped(path, err);
	}
	bio_close(lun.dev);
	return r;
}

/* The content, in order, holes as zeroes: for pipes and terminals. */
int verb_cat(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	MEM_AUTO char *buf = copy_buffer();
	char path[ARG_PATH_MAX];
	struct vmfs_inode *inode;
	struct vmfs_attr a;
	uint64_t off = 0;
	int r = buf ? 0 : err_set(err, ERR_NOMEM, "cat");

	if (!r)
		r = verb_open_file(env, args, fd, path, sizeof(path), &inode, &a, err);
	if (r)
		return r;
	if (a.type == VMFS_T_RDM)
		r = copy_lun(env, args, path, inode, fd, buf, &off, err);
	else
		r = verify(inode, path, err);
	while (!r && a.type != VMFS_T_RDM) {
		ssize_t n = vmfs_read(inode, buf, COPY_BYTES, off, err);

		if (n <= 0) {
			r = name_error((int)n, path, err);
			break;
		}
		r = verb_write_all(env, path, fd, buf, (size_t)n, err);
		if (r)
			break;
		off += (uint64_t)n;
		if (!progress_report(env->progress, "reading", off, a.size, "bytes")) {
			r = stopped(path, err);
			break;
		}
	}
	vmfs_iput(inode, 1);
	js_u64(res, "bytes", off);
	return r;
}

static int get_lun(struct verb_env *env, const json_t *args, const char *path, struct vmfs_inode *inode, int fd,
		   struct err *err)
{
	MEM_AUTO char *buf = copy_buffer();
	uint64_t off = 0;

	if (!buf)
		return err_set(err, ERR_NOMEM, "get");
	if (arg_bool(args, "rdm") && ftruncate(fd, 0))
		return err_sys(err, errno, "%s: the copy", path);
	return copy_lun(env, args, path, inode, fd, buf, &off, err);
}

/* The content into a regular file, holes as holes. */
int verb_get(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	char path[ARG_PATH_MAX];
	struct vmfs_inode *inode;
	struct vmfs_attr a;
	int r = verb_open_file(env, args, fd, path, sizeof(path), &inode, &a, err);

	if (r)
		return r;
	if (a.type == VMFS_T_RDM) {
		r = get_lun(env, args, path, inode, fd, err);
		vmfs_iput(inode, 1);
		js_attr(res, &a);
		return r;
	}
	r = verify(inode, path, err);
	if (!r && (ftruncate(fd, 0) || ftruncate(fd, (off_t)a.size)))
		r = err_sys(err, errno, "%s: size %llu of the copy", path,
			    (unsigned long long)a.size);
	if (!r)
		r = name_error(verb_copy_out(env, path, inode, a.size, fd, err), path, err);
	vmfs_iput(inode, 1);
	js_attr(res, &a);
	return r;
}

struct put {
	struct verb_env *env;
	struct vmfs_inode *inode;
	const char *path;
	char *buf;
	int fd;
	uint64_t size;                  /* of the source; 0 and unknown for pipes */
	uint64_t done;
};

static int put_write(struct put *p, size_t n, uint64_t off, struct err *err)
{
	const int r = vmfs_write_many(p->inode, &(struct vmfs_piece){ p->buf, n, off }, 1, err);

	if (r) {
		err_wrap(err, "cannot write %s", p->path);
		return r;
	}
	p->done = off + n;
	if (!progress_report(p->env->progress, p->path, p->done, p->size, "bytes"))
		return stopped(p->path, err);
	return 0;
}

/* Read until the buffer is full or the source ends. */
static ssize_t fill(struct put *p, size_t len, bool at, uint64_t off, struct err *err)
{
	char *buf = p->buf;
	size_t have = 0;

	while (have < len) {
		ssize_t n = at ? pread(p->fd, buf + have, len - have, (off_t)(off + have)) :
				 read(p->fd, buf + have, len - have);

		if (n < 0 && errno == EINTR) {
			if (!progress_report(p->env->progress, p->path, off, p->size, "bytes"))
				return stopped(p->path, err);
			continue;
		}
		if (n < 0)
			return err_sys(err, errno, "reading the source at %llu",
				       (unsigned long long)(off + have));
		if (n == 0)
			break;
		have += (size_t)n;
	}
	return (ssize_t)have;
}

static int put_stream(struct put *p, struct err *err)
{
	uint64_t off = 0;

	for (;;) {
		ssize_t n = fill(p, COPY_BYTES, false, off, err);
		int r;

		if (n <= 0)
			return (int)n;
		r = put_write(p, (size_t)n, off, err);
		if (r)
			return r;
		off += (uint64_t)n;
	}
}

/* A regular file: its holes stay holes. */
static int put_sparse(struct put *p, struct err *err)
{
	struct vmfs_attr a = { .size = p->size };
	uint64_t off = 0;

	while (off < p->size) {
		off_t data = lseek(p->fd, (off_t)off, SEEK_DATA), hole;

		if (data < 0 && errno == ENXIO)
			break;
		if (data < 0) {         /* no such thing there: all is data */
			data = (off_t)off;
			hole = (off_t)p->size;
		} else {
			hole = lseek(p->fd, data, SEEK_HOLE);
			if (hole < 0)
				hole = (off_t)p->size;
		}
		for (off = (uint64_t)data; off < (uint64_t)hole && off < p->size;) {
			size_t want = (size_t)min_u64((uint64_t)hole - off, COPY_BYTES);
			ssize_t n = fill(p, want, true, off, err);
			int r;

			if (n < 0)
				return (int)n;
			if (n == 0)     /* the source was cut meanwhile */
				return err_set(err, ERR_SHORT_IO, "%s: source ends at %llu of %llu",
					       p->path, (unsigned long long)off,
					       (unsigned long long)p->size);
			r = put_write(p, (size_t)n, off, err);
			if (r)
				return r;
			off += (uint64_t)n;
		}
	}
	return vmfs_setattr(p->inode, VMFS_SET_SIZE, &a, err);
}

static int put_attrs(struct vmfs_inode *inode, const json_t *args, struct err *err)
{
	uint64_t mtime = 0, atime = 0;
	struct vmfs_attr a = { 0 };
	unsigned mask = 0;
	int r = arg_u64(args, "mtime", false, &mtime, err);

	if (!r)
		r = arg_u64(args, "atime", false, &atime, err);
	if (r)
		return r;
	a.mtime = (uint32_t)min_u64(mtime, UINT32_MAX);
	a.atime = (uint32_t)min_u64(atime, UINT32_MAX);
	if (arg_has(args, "mtime"))
		mask |= VMFS_SET_MTIME;
	if (arg_has(args, "atime"))
		mask |= VMFS_SET_ATIME;
	return mask ? vmfs_setattr(inode, mask, &a, err) : 0;
}

/* The directory and name that @path means; a directory stands for the source's name in it. */
static int put_place(struct verb_env *env, const json_t *args, const char *path,
		     struct vmfs_inode **dir, char name[256], struct err *err)
{
	char source[256] = "";
	struct vmfs_attr a;
	int r;

	if (vmfs_path_lookup(env->fs, path, true, dir, NULL) == 0) {
		r = vmfs_getattr(*dir, &a, err);
		if (!r && S_ISDIR(a.mode)) {
			r = arg_str(args, "source_name", false, source, sizeof(source), err);
			if (!r && !source[0])
				r = err_set(err, ERR_IS_DIR, "%s: is a directory", path);
			if (!r)
				snprintf(name, 256, "%s", source);
			if (r)
				vmfs_iput(*dir, 1);
			return r;
		}
		vmfs_iput(*dir, 1);
		if (r)
			return r;
	}
	return vmfs_path_parent(env->fs, path, dir, name, err);
}

static int put_copy(struct put *p, const json_t *args, struct err *err)
{
	struct stat st;
	int r;

	if (fstat(p->fd, &st))
		return err_sys(err, errno, "source of %s", p->path);
	p->size = S_ISREG(st.st_mode) ? (uint64_t)st.st_size : 0;
	/* A file that gets its length first is a thin disk. */
	r = (uint64_t)st.st_blocks * 512 + MIB <= p->size ?
	    vmfs_setattr(p->inode, VMFS_SET_SIZE, &(struct vmfs_attr){ .size = p->size }, err) : 0;
	if (!r)
		r = S_ISREG(st.st_mode) ? put_sparse(p, err) : put_stream(p, err);
	if (!r)
		r = put_attrs(p->inode, args, err);
	return r;
}

static bool is_existing_dir(struct vmfs_inode *dir, const char *name)
{
	struct vmfs_inode *inode;
	struct vmfs_attr a;
	bool is_dir;

	if (vmfs_lookup(dir, name, &inode, NULL))
		return false;
	is_dir = vmfs_getattr(inode, &a, NULL) == 0 && S_ISDIR(a.mode);
	vmfs_iput(inode, 1);
	return is_dir;
}

/* The new content appears whole, under a new object that takes the place of the old one: whoever
 * has the old one open keeps it, and what the kernel has cached of it stays true. */
int verb_put(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	static _Atomic unsigned counter;
	MEM_AUTO char *buf = copy_buffer();
	struct put p = { .env = env, .buf = buf, .fd = fd };
	char path[ARG_PATH_MAX], name[256], tmp[64];
	struct vmfs_cred cred = { 0, 0 };
	struct vmfs_inode *dir = NULL;
	uint64_t mode = 0600, uid = 0, gid = 0;
	struct vmfs_attr a;
	int r = buf ? 0 : err_set(err, ERR_NOMEM, "put");

	if (!r)
		r = arg_str(args, "path", true, path, sizeof(path), err);
	if (!r && fd < 0)
		r = err_set(err, ERR_INVALID, "%s: no file descriptor came with the request", path);
	if (!r)
		r = arg_u64(args, "mode", false, &mode, err);
	if (!r)
		r = arg_u64(args, "uid", false, &uid, err);
	if (!r)
		r = arg_u64(args, "gid", false, &gid, err);
	if (!r)
		r = put_place(env, args, path, &dir, name, err);
	if (r)
		return r;
	if (is_existing_dir(dir, name)) {
		vmfs_iput(dir, 1);
		return err_set(err, ERR_IS_DIR, "%s: \"%s\" is a directory", path, name);
	}
	p.path = path;
	cred.uid = (uint32_t)min_u64(uid, UINT32_MAX);
	cred.gid = (uint32_t)min_u64(gid, UINT32_MAX);
	snprintf(tmp, sizeof(tmp), ".put-%x-%x.tmp", (unsigned)getpid(),
		 atomic_fetch_add(&counter, 1));
	r = vmfs_create(dir, tmp, (uint32_t)mode & 07777u, &cred, &p.inode, err);
	if (r) {
		vmfs_iput(dir, 1);
		return r;
	}
	r = put_copy(&p, args, err);
	if (!r)
		r = vmfs_rename(dir, tmp, dir, name, 0, err);
	if (r)
		vmfs_unlink(dir, tmp, NULL);
	else
		r = vmfs_fsync(p.inode, false, err);
	if (env->changed)
		env->changed(env->ctx, vmfs_inode_id(dir), name);
	if (!r && vmfs_getattr(p.inode, &a, NULL) == 0)
		js_attr(res, &a);
	vmfs_iput(p.inode, 1);
	vmfs_iput(dir, 1);
	return r;
}
