/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * vmfs recover: copies files out of the rescue view.  The copier sees all of them as one disk, one behind the other.
 * So it takes the readable areas of every file first, and one set of ranges says where to continue.
 */
#include <limits.h>

#include "common/copy/copier.h"
#include "common/crc.h"
#include "fsck/rescue/output.h"
#include "fsck/rescue/view.h"

#define STEP_BYTES (4 * MIB)
#define ZERO_BYTES 65536u

struct recovery {
	struct vmfs_fs *fs;
	struct view *v;
	const struct vmfs_catalog_file **selected;
	size_t nselected;
	struct output output;
	uint64_t read_off, read_sum; /* of the last read, until its data is known to be written */
	uint64_t bytes;
	uint32_t fingerprint;
};

static int select_paths(struct recovery *r, const struct fsck_recover_params *p, struct err *err)
{
	r->nselected = p->npaths ?: 1;
	r->selected = mem_calloc(r->nselected, sizeof(struct vmfs_catalog_file *));
	if (!r->selected)
		return err_set(err, ERR_NOMEM, "list of files");
	for (size_t i = 0; i < r->nselected; i++) {
		struct vmfs_inode *inode;
		const int rc = vmfs_path_lookup(r->fs, p->npaths ? p->paths[i] : "/", false, &inode, err);

		if (rc)
			return rc;
		r->selected[i] = vmfs_catalog_find(&r->v->catalog, vmfs_inode_id(inode));
		vmfs_iput(inode, 1);
		if (r->selected[i]->fd.type == VMFS_FD_SYSTEM)
			return err_set(err, ERR_INVALID, "%s is a system file; use vmfs get", r->selected[i]->path);
	}
	return 0;
}

static bool is_within(const struct vmfs_catalog_file *file, const struct vmfs_catalog_file *top)
{
	while (file != top && file != file->parent)
		file = file->parent;
	return file == top;
}

static bool is_selected(const struct recovery *r, const struct vmfs_catalog_file *file)
{
	for (size_t i = 0; i < r->nselected; i++)
		if (is_within(file, r->selected[i]) || is_within(r->selected[i], file))
			return file->fd.type != VMFS_FD_SYSTEM;
	return false;
}

/* Length 0: the whole file. */
static void add_loss(struct recovery *r, const struct vmfs_catalog_file *file, uint64_t off, uint64_t len,
		     const char *reason)
{
	struct fsck_result *result = &r->v->result;
	struct fsck_loss *loss;

	repair_lost_file(&r->v->rp, file->fd.addr, NULL, reason);
	if (r->v->rp.rc)
		return;
	loss = &result->losses[result->num_losses - 1];
	loss->offset = off;
	loss->length = len;
	repair_set_loss_path(&r->v->rp, loss, file->path);
}

static void add_numbers(struct recovery *r, uint64_t a, uint64_t b, uint64_t c)
{
	const uint64_t numbers[] = { a, b, c };

	r->fingerprint = crc32c(r->fingerprint, numbers, sizeof(numbers));
}

/* Includes the damage: what an earlier run has copied as zeroes or in doubt must still be listed at the end. */
static void add_to_fingerprint(struct recovery *r, const struct vmfs_catalog_file *file)
{
	r->fingerprint = crc32c(r->fingerprint, file->path, strlen(file->path));
	if (file->fd.type != VMFS_FD_FILE)
		return;
	add_numbers(r, file->fd.length, file->fd.mtime, file->fd.generation);
	for (size_t i = 0; i < file->nextents; i++)
		if (file->extents[i].kind == VMFS_EXT_DATA)
			add_numbers(r, file->extents[i].file_off, file->extents[i].len, file->extents[i].volume_off);
	for (size_t i = 0; i < file->ndamage; i++)
		add_numbers(r, file->damage[i].off, file->damage[i].len, 0);
}

static bool read_link(struct recovery *r, const struct vmfs_catalog_file *file, char target[PATH_MAX])
{
	const uint64_t len = file->fd.length;

	if (!len || len >= PATH_MAX || vmfs_catalog_read(r->fs, file, target, len, 0, NULL))
		return false;
	target[len] = '\0';
	return strlen(target) == len;
}

static int add_item(struct recovery *r, const struct vmfs_catalog_file *file, const char *parent, struct err *err)
{
	const bool is_link = file->fd.type == VMFS_FD_SYMLINK;
	struct output_file *item = &r->output.files[r->output.count];
	char target[PATH_MAX];
	int rc;

	if (file->fd.type == VMFS_FD_RDM) {
		add_loss(r, file, 0, 0, "a raw device mapping; its data is on another LUN");
		return 0;
	}
	if (is_link && !read_link(r, file, target)) {
		add_loss(r, file, 0, 0, "the target of the symbolic link is damaged; not recovered");
		return 0;
	}
	r->output.count++;
	item->source = file;
	item->start = r->bytes;
	item->end = item->start + (file->fd.type == VMFS_FD_FILE ? file->fd.length : 0);
	if (item->end > INT64_MAX)
		return err_set(err, ERR_TOO_BIG, "the files have more than 8 EiB in all; name some of them");
	r->bytes = round_up(item->end, ZERO_BYTES);
	add_to_fingerprint(r, file);
	item->link = is_link ? mem_strdup(target) : NULL;
	if (is_link && !item->link)
		return err_set(err, ERR_NOMEM, "list of files");
	rc = output_name(&r->output, item, parent, err);
	if (!rc && !r->output.resumed)
		rc = output_create(&r->output, item, err);
	if (!rc && strcmp(path_basename(item->path), path_basename(file->path)) != 0)
		repair_action(&r->v->rp, "%s is called %s, because its name is taken", file->path, item->path);
	return rc;
}

static int add_children(struct recovery *r, const struct vmfs_catalog_file *dir, const char *path, struct err *err)
{
	int rc = 0;

	for (size_t i = 0; !rc && i < dir->nchildren; i++) {
		const struct vmfs_catalog_file *file = dir->children[i];

		if (!is_selected(r, file))
			continue;
		rc = add_item(r, file, path, err);
		if (!rc && file->fd.type == VMFS_FD_DIR)
			rc = add_children(r, file, r->output.files[r->output.count - 1].path, err);
	}
	return rc;
}

/* ---- the copier's disk ---- */

/* The last item that starts at or before @off. */
static struct output_file *item_at(const struct recovery *r, uint64_t off)
{
	size_t low = 0, high = r->output.count;

	while (high - low > 1) {
		const size_t middle = low + (high - low) / 2;

		if (r->output.files[middle].start <= off)
			low = middle;
		else
			high = middle;
	}
	return &r->output.files[low];
}

static int map_files(void *ctx, uint64_t off, uint64_t *len, bool *is_data, struct err *err)
{
	const struct output_file *item = item_at(ctx, off);
	const uint64_t rest = round_up(item->end, ZERO_BYTES) - off;
	const struct vmfs_extent e = vmfs_catalog_extent(item->source, off - item->start, min_u64(*len, rest));

	(void)err;
	*len = e.len;
	*is_data = e.kind == VMFS_EXT_DATA;
	return 0;
}

/* A file's sum covers exactly its ranges that do not remain.  The copier has one thread here. */
static void count_last_read(struct recovery *r)
{
	if (r->read_sum && !ranges_find(&r->output.remaining, r->read_off, r->read_off + 1, NULL))
		item_at(r, r->read_off)->sum += r->read_sum;
	r->read_sum = 0;
}

static int read_files(void *ctx, void *buf, size_t len, uint64_t off, struct err *err)
{
	struct recovery *r = ctx;
	const struct output_file *item = item_at(r, off);
	const int rc = vmfs_catalog_read(r->fs, item->source, buf, len, off - item->start, err);

	count_last_read(r);
	r->read_off = off;
	if (rc)
		err_wrap(err, "%s", item->source->path);
	else
		r->read_sum = copier_sum(buf, len, off - item->start);
	return rc;
}

static int write_files(void *ctx, const void *buf, size_t len, uint64_t off, struct err *err)
{
	struct recovery *r = ctx;
	const struct output_file *item = item_at(r, off);

	return output_write(&r->output, item, buf, len, off - item->start, err);
}

static int finish_item(struct recovery *r, struct output_file *item, struct err *err)
{
	const int rc = item->finished ? 0 : output_finish(&r->output, item, err);

	item->finished = !rc || rc == -EFBIG;
	if (rc != -EFBIG)
		return rc;
	add_loss(r, item->source, 0, 0, "the output file system does not support a file of this length");
	return 0;
}

static int checkpoint(void *ctx, const struct ranges *remaining, struct err *err)
{
	struct recovery *r = ctx;
	bool has_finished = false;
	int rc;

	count_last_read(r);
	rc = output_save(&r->output, err);
	for (struct output_file *item = r->output.files; !rc && item < r->output.files + r->output.count; item++) {
		if (item->finished || item->source->fd.type == VMFS_FD_DIR ||
		    ranges_find(remaining, item->start, item->end, NULL))
			continue;
		rc = finish_item(r, item, err);
		has_finished = true;
	}
	return !rc && has_finished ? output_save(&r->output, err) : rc;
}

/* ---- the whole ---- */

static int prepare(struct recovery *r, struct err *err)
{
	struct output *o = &r->output;
	int rc = output_load_files(o, r->v->catalog.count, err);

	if (!rc)
		rc = add_children(r, vmfs_catalog_find(&r->v->catalog, VMFS_FD_ROOT), "", err);
	if (!rc && o->resumed &&
	    (o->source != r->fingerprint || ranges_find(&o->remaining, r->bytes, UINT64_MAX, NULL)))
		return err_set(err, ERR_REFUSED,
			       "cannot continue the recovery in %s: the selected files, or their damage, are not the "
			       "same; recover the incomplete files into a new directory",
			       o->name);
	if (rc)
		return rc;
	rc = o->resumed ? output_resume(o, r->fs, err) : ranges_add(&o->remaining, 0, r->bytes, err);
	o->source = r->fingerprint;
	o->stamp = output_source_stamp(r->fs);
	return rc ? rc : output_save(o, err);
}

static void report_item(struct recovery *r, const struct output_file *item)
{
	const struct vmfs_catalog_file *file = item->source;
	struct ranges_item lost = { .end = item->start };

	if (file->fd.type == VMFS_FD_DIR)
		return;
	r->v->result.files++;
	for (size_t i = 0; i < file->nextents; i++)
		if (file->extents[i].kind == VMFS_EXT_DATA)
			r->v->result.bytes += file->extents[i].len;
	while (ranges_find(&r->output.remaining, lost.end, item->end, &lost))
		add_loss(r, file, lost.off - item->start, lost.end - lost.off, "read error; filled with zeroes");
}

static int copy_files(struct recovery *r, const struct progress *progress, struct err *err)
{
	const struct copier_params params = {
		.ops = { .map = map_files, .read = read_files, .write = write_files, .checkpoint = checkpoint },
		.ctx = r,
		.step = STEP_BYTES,
		.zero_unit = ZERO_BYTES,
		.salvage_unit = vmfs_volume_sector(r->v->rp.vol),
		.progress = progress,
		.what = "copying files",
		.total_bytes = r->bytes,
	};
	int rc = copier_run(&params, &r->output.remaining, NULL, err);

	if (!rc)
		rc = checkpoint(r, &r->output.remaining, err);
	for (size_t i = 0; !rc && i < r->output.count; i++)
		report_item(r, &r->output.files[i]);
	/* A directory gets its times after its contents. */
	for (size_t i = r->output.count; !rc && i > 0; i--)
		rc = finish_item(r, &r->output.files[i - 1], err);
	if (!rc && r->v->rp.rc)
		rc = err_set(err, ERR_NOMEM, "list of losses");
	if (!rc)
		rc = output_complete(&r->output, err);
	if (rc)
		err_wrap(err, "the recovery is incomplete, and the same command continues it");
	return rc;
}

static void drop_other_losses(struct recovery *r)
{
	struct fsck_result *result = &r->v->result;
	size_t kept = 0;

	for (size_t i = 0; i < result->num_losses; i++) {
		bool affects = false;

		for (size_t k = 0; k < r->nselected && !affects; k++)
			affects = fsck_view_affects(r->fs, &result->losses[i], r->selected[k]->fd.addr);
		if (affects)
			result->losses[kept++] = result->losses[i];
		else
			mem_free(result->losses[i].path);
	}
	result->num_losses = kept;
}

static int recover(struct recovery *r, const struct fsck_recover_params *params, struct err *err)
{
	int rc = select_paths(r, params, err);

	if (rc)
		return rc;
	drop_other_losses(r);
	rc = prepare(r, err);
	return rc ? rc : copy_files(r, params->progress, err);
}

int fsck_recover_paths(const struct fsck_devices *devs, const struct fsck_recover_params *params,
		       struct fsck_result *result, struct err *err)
{
	const struct view_params view = { .scan = params->scan,
					  .counts_deleted = !params->npaths,
					  .accepts_live_hosts = true,
					  .progress = params->progress };
	struct recovery r = { 0 };
	int rc = output_open(&r.output, params->dir, err);

	*result = (struct fsck_result){ 0 };
	if (!rc)
		rc = view_open(devs, &view, &r.fs, err);
	if (!rc) {
		r.v = view_of(vmfs_get_catalog(r.fs));
		rc = recover(&r, params, err);
		*result = r.v->result;
		r.v->result = (struct fsck_result){ 0 };
		(void)vmfs_close(r.fs, NULL);
	}
	mem_free(r.selected);
	output_close(&r.output);
	return rc;
}

int fsck_recover(const struct fsck_devices *devs, const char *dir, bool scan, const struct progress *progress,
		 struct fsck_result *result, struct err *err)
{
	const struct fsck_recover_params params = { .dir = dir, .scan = scan, .progress = progress };

	return fsck_recover_paths(devs, &params, result, err);
}
