/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Continuing a recovery.  What an earlier run has copied is read back and compared with its sum.  The source may be
 * failing, so it is read again only if it may have been written meanwhile.
 */
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/copy/copier.h"
#include "common/crc.h"
#include "common/process.h"
#include "fsck/rescue/output.h"
#include "fsck/rescue/view.h"

enum verdict {
	FINAL,	 /* right, and has its final name */
	PARTIAL, /* right, and has the suffix */
	MOVED,	 /* finished, and no longer there */
	AGAIN,
};

/* One side of a file, for the copier.  Offsets are those in the file. */
struct side {
	struct output *output;
	struct output_file *file;
	struct vmfs_fs *fs;
	int fd; /* of the copy; -1: the source */
	uint64_t sum;
};

/* A host that writes to the volume changes a heartbeat slot, but a program such as ddrescue does not. */
uint32_t output_source_stamp(const struct vmfs_fs *fs)
{
	const struct view *v = view_of(vmfs_get_catalog(fs));
	const struct heartbeat_region *region = &v->rp.heartbeats;
	uint32_t stamp = crc32c(0, v->watch.slots, (size_t)region->slots * region->stride);
	alignas(4096) uint8_t descriptor[4096];

	if (!bio_pread(v->watch.dev, descriptor, sizeof(descriptor), region->off - VMFS_HB_VOFF + VMFS_DESC_VOFF, NULL))
		stamp = crc32c(stamp, descriptor, sizeof(descriptor));
	for (int i = 0; i < v->failing.count; i++)
		stamp = copier_stamp_device(stamp, bio_info(v->failing.dev[i])->name);
	return stamp;
}

static int map_side(void *ctx, uint64_t off, uint64_t *len, bool *is_data, struct err *err)
{
	const struct side *s = ctx;
	off_t data;

	(void)err;
	if (s->fd < 0) {
		const struct vmfs_extent e = vmfs_catalog_extent(s->file->source, off, *len);

		*len = e.len;
		*is_data = e.kind == VMFS_EXT_DATA;
		return 0;
	}
	data = lseek(s->fd, (off_t)off, SEEK_DATA);
	*is_data = data < 0 ? errno != ENXIO : (uint64_t)data < off + 512;
	if (data >= 0)
		*len = min_u64(*len, *is_data ? MIB : round_down((uint64_t)data - off, 512));
	return 0;
}

static int read_side(void *ctx, void *buf, size_t len, uint64_t off, struct err *err)
{
	const struct side *s = ctx;
	size_t at = 0;

	if (s->fd < 0)
		return vmfs_catalog_read(s->fs, s->file->source, buf, len, off, err);
	for (ssize_t n = 1; n && at < len; at += (size_t)n) {
		n = pread(s->fd, (char *)buf + at, len - at, (off_t)(off + at));
		if (n < 0)
			return err_sys(err, errno, "cannot read its copy");
	}
	memset((char *)buf + at, 0, len - at);
	return 0;
}

static int add_to_sum(void *ctx, const void *buf, size_t len, uint64_t off, struct err *err)
{
	struct side *s = ctx;

	(void)err;
	s->sum += copier_sum(buf, len, off);
	return 0;
}

static int erase(void *ctx, const void *buf, size_t len, uint64_t off, struct err *err)
{
	const struct side *s = ctx;
	MEM_AUTO void *zeroes = mem_zalloc(len);

	(void)buf;
	if (!zeroes)
		return err_set(err, ERR_NOMEM, "copy buffer");
	return output_write(s->output, s->file, zeroes, len, off, err);
}

enum job { SUM_COPIED, ERASE_REMAINING };

static int run_job(struct side *s, enum job job, struct err *err)
{
	const struct output_file *file = s->file;
	const struct copier_params params = {
		.ops = { .map = map_side, .read = read_side, .write = job == SUM_COPIED ? add_to_sum : erase },
		.ctx = s,
		.step = MIB,
		.zero_unit = 4096,
		.progress = view_of(vmfs_get_catalog(s->fs))->params.progress,
		.what = "checking the earlier copy",
		.total_bytes = file->source->fd.length,
	};
	RANGES_AUTO struct ranges parts = { 0 };
	struct ranges_item left = { .end = file->start };
	int rc = job == SUM_COPIED ? ranges_add(&parts, 0, params.total_bytes, err) : 0;

	while (!rc && ranges_find(&s->output->remaining, left.end, file->end, &left)) {
		if (job == SUM_COPIED)
			rc = ranges_remove(&parts, left.off - file->start, left.end - file->start, err);
		else
			rc = ranges_add(&parts, left.off - file->start, left.end - file->start, err);
	}
	s->sum = 0;
	if (!rc)
		rc = copier_run(&params, &parts, NULL, err);
	if (rc)
		err_wrap(err, "cannot continue the recovery in %s: checking %s", s->output->name, file->path);
	return rc;
}

static int run_on_copy(struct side *s, const char *name, enum job job, struct err *err)
{
	int rc;

	s->fd = openat(s->output->dir, name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
	if (s->fd < 0)
		return err_sys(err, errno, "cannot read %s in the output directory %s", name, s->output->name);
	rc = run_job(s, job, err);
	fd_close(&s->fd);
	return rc;
}

static bool is_complete(const struct side *s)
{
	return !ranges_find(&s->output->remaining, s->file->start, s->file->end, NULL);
}

static int refuse(const struct side *s, const char *why, struct err *err)
{
	return err_set(err, ERR_REFUSED, "cannot continue the recovery in %s: %s %s", s->output->name, s->file->path,
		       why);
}

static int compare_copy(struct side *s, const char *name, const struct stat *st, bool *same, struct err *err)
{
	char target[PATH_MAX] = "";
	int rc = 0;

	*same = false;
	if (S_ISLNK(st->st_mode) && s->file->link) {
		*same = readlinkat(s->output->dir, name, target, sizeof(target) - 1) > 0 &&
			strcmp(target, s->file->link) == 0;
	} else if (S_ISREG(st->st_mode)) {
		rc = run_on_copy(s, name, SUM_COPIED, err);
		*same = s->sum == s->file->sum;
	}
	return rc;
}

/* A file with the final name may be the user's work by now, so it is never replaced. */
static int judge_copy(struct side *s, enum verdict *verdict, struct err *err)
{
	const struct output_file *file = s->file;
	char name[PATH_MAX];
	struct stat st;
	bool same;
	int rc;

	if (!fstatat(s->output->dir, file->path, &st, AT_SYMLINK_NOFOLLOW)) {
		const bool has_twin = !faccessat(s->output->dir, output_partial_name(file->path, name), F_OK, 0);

		*verdict = FINAL;
		rc = compare_copy(s, file->path, &st, &same, err);
		if (rc || (same && !has_twin && (uint64_t)st.st_size == file->source->fd.length &&
			   (file->finished || is_complete(s) || st.st_mtime == (time_t)file->source->fd.mtime)))
			return rc;
		return refuse(s, "is not what was copied; move it away, and repeat the command", err);
	}
	if (errno == ENOENT &&
	    !fstatat(s->output->dir, output_partial_name(file->path, name), &st, AT_SYMLINK_NOFOLLOW)) {
		rc = compare_copy(s, name, &st, &same, err);
		*verdict = same ? PARTIAL : AGAIN;
		return rc;
	}
	if (errno != ENOENT)
		return output_failed(s->output, file->path, err);
	*verdict = (file->finished || !s->output->has_sums) && is_complete(s) ? MOVED : AGAIN;
	return 0;
}

static int judge(struct side *s, bool trusts_source, enum verdict *verdict, struct err *err)
{
	if (s->file->source->fd.type == VMFS_FD_DIR)
		return 0;
	if (!trusts_source || s->file->link) {
		const int rc = run_job(s, SUM_COPIED, err);

		if (rc)
			return rc;
		if (s->file->finished && !s->file->link && s->sum != s->file->sum)
			return refuse(s, "has changed on the source since it was copied; recover into a new directory",
				      err);
		s->file->sum = s->sum;
	}
	return judge_copy(s, verdict, err);
}

static int start_again(struct output *o, struct output_file *file, struct err *err)
{
	char name[PATH_MAX];
	int rc;

	output_partial_name(file->path, name);
	for (char *slash = strchr(name, '/'); slash; slash = strchr(slash + 1, '/')) {
		*slash = '\0';
		(void)mkdirat(o->dir, name, 0755);
		*slash = '/';
	}
	(void)unlinkat(o->dir, name, 0);
	file->sum = 0;
	rc = ranges_add(&o->remaining, file->start, file->end, err);
	return rc ? rc : output_create(o, file, err);
}

static int carry_out(struct side *s, enum verdict verdict, struct err *err)
{
	struct repair *rp = &view_of(vmfs_get_catalog(s->fs))->rp;
	struct output_file *file = s->file;
	const int dir = s->output->dir;
	char name[PATH_MAX];

	if (file->source->fd.type == VMFS_FD_DIR) {
		file->finished = false;
		return 0;
	}
	file->finished = verdict == MOVED || (verdict == FINAL && is_complete(s));
	if (verdict == MOVED)
		repair_action(rp, "%s was finished earlier, is no longer here, and is not copied again", file->path);
	if (file->finished)
		return 0;
	if (verdict == AGAIN) {
		repair_action(rp, "%s is missing or differs from its source, and is copied from its start", file->path);
		return start_again(s->output, file, err);
	}
	/* The last step of a recovery also renames the files that have unreadable ranges. */
	output_partial_name(file->path, name);
	if (verdict == FINAL && renameat(dir, file->path, dir, name))
		return output_failed(s->output, name, err);
	/* The copier skips zeroes. */
	return run_on_copy(s, name, ERASE_REMAINING, err);
}

int output_resume(struct output *o, struct vmfs_fs *fs, struct err *err)
{
	const bool trusts_source = o->has_sums && o->stamp == output_source_stamp(fs);
	MEM_AUTO enum verdict *verdicts = mem_calloc(o->count + 1, sizeof(*verdicts));
	int rc = 0;

	if (!verdicts)
		return err_set(err, ERR_NOMEM, "list of files");
	for (size_t i = 0; !rc && i < o->count; i++)
		rc = judge(&(struct side){ o, &o->files[i], fs, -1, 0 }, trusts_source, &verdicts[i], err);
	for (size_t i = 0; !rc && i < o->count; i++)
		rc = carry_out(&(struct side){ o, &o->files[i], fs, -1, 0 }, verdicts[i], err);
	return rc;
}
