/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * vmfs recover: copy the files out of a volume that cannot be mounted. Headers and system files are
 * repaired on an overlay as far as possible; bitmaps, locks and hash tables are not needed.
 */
#include <dirent.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/partial_file.h"
#include "fsck/repair/repair.h"

#define MAX_DEPTH 128

struct found {
	uint32_t addr, generation;
	uint64_t voff;
	bool directory, system, listed;
	char *path; /* below the output directory, once copied */
};

struct recovery {
	struct repair rp;
	struct found *files; /* sorted by address */
	size_t count;
	uint8_t *buf;
	uint64_t unreadable_metadata; /* bytes */

	/* The copy in progress. */
	int out;
	const char *path;
	struct repair_file *reading;
	uint64_t file_off, dev_off;
};

static void on_unreadable(void *user, uint64_t off, size_t len)
{
	struct recovery *r = user;

	if (r->reading)
		repair_loss(&r->rp, r->reading, r->file_off + off - r->dev_off, len, "read error; filled with zeroes");
	else
		r->unreadable_metadata += len;
}

static void output_failed(struct recovery *r, const char *path)
{
	REPAIR_TRY(&r->rp, err_sys(&r->rp.err, errno, "cannot write %s in the output directory", path));
}

static void add_found(struct recovery *r, const struct vmfs_fd *fd, uint64_t voff)
{
	if (!fd->links)
		r->rp.result->deleted++;
	else if (repair_grow(&r->rp, &r->files, r->count, sizeof(*r->files)))
		r->files[r->count++] = (struct found){ .addr = fd->addr,
						       .generation = fd->generation,
						       .voff = voff,
						       .directory = vmfs_fd_is_dir(fd),
						       .system = fd->type == VMFS_FD_SYSTEM };
}

static void scan_descriptor_file(struct recovery *r)
{
	const struct fsck_res *res = &r->rp.c.res[VMFS_RES_FD];
	struct repair_file f;

	for (uint64_t i = 0; res->usable && !r->rp.rc && i < res->count; i++) {
		repair_progress(&r->rp, "reading file descriptors", i, res->count);
		repair_load(&r->rp, i, &f);
		if (f.fd.addr == f.addr && (le64_at(f.raw + offsetof(struct lock_disk, addr)) == f.voff ||
					    repair_fd_has(&r->rp, i, FSCK_FD_ALIVE)))
			add_found(r, &f.fd, f.voff);
	}
}

/* Find descriptors in blocks that the map of .fdc.sf no longer lists. */
static void scan_volume(struct recovery *r)
{
	struct repair *rp = &r->rp;
	const struct vmfs_geom *g = &rp->c.g;

	for (uint64_t voff = 0; !rp->rc && voff + MIB <= g->volume_bytes; voff += MIB) {
		repair_progress(rp, "scanning for file descriptors", voff, g->volume_bytes);
		repair_read(rp, voff, r->buf, MIB);
		for (size_t at = 0; at < MIB; at += g->fd_bytes) {
			struct vmfs_fd fd;

			if (le32_at(r->buf + at) != LOCK_TYPE_FD ||
			    le64_at(r->buf + at + offsetof(struct lock_disk, addr)) != voff + at)
				continue;
			fsck_fd_load(g, r->buf + at, &fd);
			if (fd.addr && (!rp->c.res[VMFS_RES_FD].usable || fsck_fd_index(&rp->c, fd.addr) == UINT64_MAX))
				add_found(r, &fd, voff + at);
		}
	}
}

static int by_address(const void *a, const void *b)
{
	const struct found *x = a, *y = b;

	return (x->addr > y->addr) - (x->addr < y->addr);
}

static struct found *find(struct recovery *r, uint32_t addr)
{
	return r->count ? bsearch(&(struct found){ .addr = addr }, r->files, r->count, sizeof(*r->files), by_address)
			: NULL;
}

static void put(struct recovery *r, const uint8_t *data, size_t len, uint64_t off)
{
	r->rp.result->bytes += len;
	errno = ENOSPC; /* the cause of a short write */
	if (!repair_is_zero(data, len) && pwrite(r->out, data, len, (off_t)off) != (ssize_t)len)
		output_failed(r, r->path);
}

static bool is_present(struct repair *rp, uint64_t voff)
{
	struct bio_dev *dev;
	uint64_t off, run;

	return !vmfs_volume_map(rp->vol, voff, 512, &dev, &off, &run, NULL);
}

static bool copy_block(struct repair *rp, struct repair_file *f, struct repair_block *b, void *user)
{
	struct recovery *r = user;
	uint64_t len = b->off < f->fd.length ? min_u64(b->len, f->fd.length - b->off) : 0;
	struct bio_dev *dev;

	if (!b->res)
		repair_loss(rp, f, b->off, len, "invalid block address; filled with zeroes");
	else if (b->voff < rp->overwritten && !repair_fd_has(rp, fsck_fd_index(&rp->c, f->addr), FSCK_FD_SHAPE))
		repair_loss(rp, f, b->off, len, "stored in the overwritten start of the device");
	else if (rp->unproven && b->voff >= rp->unproven && !b->addr.tbz && is_present(rp, b->voff))
		repair_loss(rp, f, b->off, len, "may be on another extent; filled from the end of this device");
	if (!b->res || b->level || b->addr.tbz)
		return len;
	for (uint64_t at = 0, run; at < len && !rp->rc; at += run) {
		r->file_off = b->off + at;
		if (vmfs_volume_map(rp->vol, b->voff + at, min_u64(len - at, MIB), &dev, &r->dev_off, &run, NULL)) {
			repair_loss(rp, f, r->file_off, len - at,
				    "on a missing part of the volume; filled with zeroes");
			break;
		}
		r->reading = f;
		repair_dev_read(rp, dev, r->dev_off, r->buf, run);
		r->reading = NULL;
		put(r, r->buf, run, r->file_off);
		repair_progress(rp, "copying files", rp->result->files, r->count);
	}
	return true;
}

static void copy_contents(struct recovery *r, struct repair_file *f)
{
	const struct vmfs_geom *g = &r->rp.c.g;
	struct repair_counts n = repair_walk(&r->rp, f, copy_block, r);

	if (f->fd.zla == VMFS_ZLA_RESIDENT) {
		struct repair_block inside = { .len = g->fd_data_bytes,
					       .res = &r->rp.c.res[VMFS_RES_FD],
					       .voff = f->voff + g->fd_data_off };

		copy_block(&r->rp, f, &inside, r);
	}
	repair_report_counts(&r->rp, f, &n);
	repair_report_foreign(&r->rp, f);
	if (ftruncate(r->out, (off_t)f->fd.length))
		repair_loss(&r->rp, f, n.end, UINT64_MAX,
			    "the output file system does not support a file of this length");
}

static void copy_file(struct recovery *r, struct repair_file *f, int dir, const char *name)
{
	char target[4096] = "";
	struct partial_file out;

	REPAIR_TRY(&r->rp, partial_file_open(&out, dir, name, false, &r->rp.err));
	if (r->rp.rc)
		return;
	r->out = out.fd;
	(void)fchmod(out.fd, (f->fd.mode & 0777) | 0600);
	copy_contents(r, f);
	if (f->fd.type == VMFS_FD_SYMLINK && pread(out.fd, target, sizeof(target) - 1, 0) > 0 && target[0] &&
	    symlinkat(target, dir, name))
		output_failed(r, r->path);
	if (r->rp.rc || target[0])
		partial_file_discard(&out);
	else
		r->rp.rc = partial_file_commit(&out, &r->rp.err);
	r->rp.result->files++;
}

static int make_dir(struct recovery *r, int parent, const char *name)
{
	int fd = mkdirat(parent, name, 0755) && errno != EEXIST
			 ? -1
			 : openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

	if (fd < 0)
		output_failed(r, name);
	return fd;
}

static struct repair_entries entries_of(struct recovery *r, const struct found *dir)
{
	struct repair_entries list;
	struct repair_file f;

	repair_load_at(&r->rp, dir->voff, dir->addr, &f);
	repair_read_dir(&r->rp, &f, true, &list);
	return list;
}

static void copy_children(struct recovery *r, const struct found *dir, int out, int depth);

static const char *why_not_copied(const struct vmfs_geom *g, const struct vmfs_fd *fd)
{
	uint64_t blocks;

	if (fd->type == VMFS_FD_RDM)
		return "a raw device mapping; its data is on another LUN";
	if (fsck_map_levels(g, fd->zla, &blocks) < 0 || (fd->block_size != g->bs && fd->block_size != g->sb_bytes))
		return "its block map is destroyed; not recovered";
	return NULL;
}

static void copy_object(struct recovery *r, struct found *x, int out, const char *parent, const char *wanted, int depth)
{
	char name[VMFS_NAME_MAX + 32];
	struct timespec times[2] = { 0 };
	struct repair_file f;
	struct stat st;

	snprintf(name, sizeof(name), "%s", wanted);
	if (!*name)
		snprintf(name, sizeof(name), "#%x", x->addr);
	if (!fstatat(out, name, &st, AT_SYMLINK_NOFOLLOW))
		snprintf(name, sizeof(name), "%s#%x-%llx", wanted, x->addr, ULL(x->voff));
	r->path = x->path = str_fmt("%s/%s", parent, name);
	if (!x->path) {
		REPAIR_FAIL(&r->rp, ERR_NOMEM, "cannot recover %s: out of memory", name);
		return;
	}
	repair_load_at(&r->rp, x->voff, x->addr, &f);
	if (why_not_copied(&r->rp.c.g, &f.fd)) {
		repair_lost_file(&r->rp, f.addr, NULL, why_not_copied(&r->rp.c.g, &f.fd));
	} else if (x->directory) {
		int below = make_dir(r, out, name);

		if (below < 0)
			return;
		copy_children(r, x, below, depth + 1);
		close(below);
	} else {
		copy_file(r, &f, out, name);
	}
	times[0].tv_sec = f.fd.atime;
	times[1].tv_sec = f.fd.mtime;
	(void)utimensat(out, name, times, AT_SYMLINK_NOFOLLOW);
}

static void copy_children(struct recovery *r, const struct found *dir, int out, int depth)
{
	struct repair_entries list = entries_of(r, dir);

	for (size_t i = 0; i < list.n && !r->rp.rc && depth < MAX_DEPTH; i++) {
		const struct repair_entry *e = &list.v[i];
		struct found *x = find(r, e->fd_addr);

		if (!x && !e->stale && e->type != VMFS_FD_SYSTEM)
			repair_lost_file(&r->rp, dir->addr, e->name,
					 "its file descriptor is destroyed or unreadable; not recovered");
		else if (x && !x->path && !x->system && x->generation == e->generation && !(e->stale && x->listed))
			copy_object(r, x, out, dir->path, e->name, depth);
	}
	mem_free(list.v);
}

static void mark_listed(struct recovery *r, const struct found *dir)
{
	struct repair_entries list = entries_of(r, dir);

	for (size_t i = 0; i < list.n; i++) {
		struct found *x = find(r, list.v[i].fd_addr);

		if (x && !list.v[i].stale && x->generation == list.v[i].generation)
			x->listed = true;
	}
	mem_free(list.v);
}

static void copy_all(struct recovery *r, int out)
{
	struct found *root = find(r, VMFS_FD_ROOT);
	int orphans = -1;

	for (size_t i = 0; i < r->count; i++)
		if (r->files[i].directory)
			mark_listed(r, &r->files[i]);
	if (root && (root->path = mem_strdup("")))
		copy_children(r, root, out, 0);
	/* First the tops of detached trees, then whatever a cycle hides. */
	for (size_t i = 0; i < 2 * r->count && !r->rp.rc; i++) {
		struct found *x = &r->files[i % r->count];

		if (x->path || x->system || (x->listed && i < r->count))
			continue;
		if (orphans < 0)
			orphans = make_dir(r, out, "lost+found");
		copy_object(r, x, orphans, "/lost+found", "", 0);
		repair_lost_file(&r->rp, x->addr, NULL, "its name and directory are lost");
	}
	if (orphans >= 0) {
		repair_action(&r->rp, "files without a directory entry are in lost+found");
		close(orphans);
	}
	if (r->unreadable_metadata)
		repair_lost_file(&r->rp, VMFS_FD_ROOT, NULL, "some metadata is unreadable; files may be missing");
	if (syncfs(out))
		output_failed(r, "the files");
}

static int open_output(const char *path, DIR **dir, struct err *err)
{
	*dir = mkdir(path, 0700) && errno != EEXIST ? NULL : opendir(path);
	if (!*dir)
		return err_sys(err, errno, "cannot create the output directory %s", path);
	for (const struct dirent *e = readdir(*dir); e; e = readdir(*dir))
		if (strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0)
			return err_set(err, ERR_NOT_EMPTY,
				       "cannot recover into %s: it is not empty; choose a new directory", path);
	return 0;
}

int fsck_recover(const struct fsck_devices *devs, const char *dir, bool scan, const struct progress *progress,
		 struct fsck_result *result, struct err *err)
{
	const struct fsck_repair_params params = { .check.progress = progress };
	struct recovery r = { .rp = { .devs = devs, .params = &params, .result = result, .rescue = true } };
	struct repair *rp = &r.rp;
	DIR *out;

	rp->rc = open_output(dir, &out, &rp->err);
	repair_plan(rp, &(struct bio_overlay_params){ on_unreadable, &r });
	r.buf = repair_alloc(rp, MIB);
	if (!rp->rc && out) {
		/* File block addresses need no resource file. */
		rp->c.res[VMFS_RES_FB].usable = true;
		rp->c.res[VMFS_RES_FB].count = rp->c.g.blocks;
		rp->c.res[VMFS_RES_LFB].usable = rp->c.g.lfb;
		scan_descriptor_file(&r);
		if (scan || rp->descriptors_lost || !rp->c.res[VMFS_RES_FD].usable)
			scan_volume(&r);
		if (r.count)
			qsort(r.files, r.count, sizeof(*r.files), by_address);
		if (!rp->c.fds || !vmfs_volume_complete(rp->vol))
			repair_lost_file(rp, VMFS_FD_ROOT, NULL,
					 "part of the volume or a system file is lost; files may be missing");
		if (result->overwritten)
			repair_lost_file(
				rp, VMFS_FD_ROOT, NULL,
				"another file system or partition was created over the volume; files may be missing");
		copy_all(&r, dirfd(out));
	}
	for (size_t i = 0; i < result->num_losses; i++) {
		const struct found *x = find(&r, result->losses[i].fd_addr);

		repair_set_loss_path(rp, &result->losses[i], x ? x->path : NULL);
	}
	for (size_t i = 0; i < r.count; i++)
		mem_free(r.files[i].path);
	mem_free(r.files);
	mem_free(r.buf);
	if (out)
		closedir(out);
	return repair_finish(rp, err);
}
