/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "fsck/rescue/view.h"

#include "common/log.h"

const char *view_why_unreadable(struct view *v, uint64_t voff, uint64_t *len)
{
	struct ranges_item bad;
	struct bio_dev *dev;
	uint64_t off, run;
	int i = 0;

	if (vmfs_volume_map(v->rp.vol, voff, *len, &dev, &off, &run, NULL))
		return "on a missing part of the volume; filled with zeroes";
	*len = run;
	while (v->rp.overlay[i] != dev)
		i++;
	if (!bio_failing_find(v->failing.dev[i], off, off + run, &bad))
		return NULL;
	if (bad.off > off) {
		*len = bad.off - off;
		return NULL;
	}
	*len = bad.end - off;
	return v->failing.mapfile[i] ? "not copied by ddrescue; filled with zeroes" : "read error; filled with zeroes";
}

bool view_is_readable(struct view *v, uint64_t voff, uint64_t len)
{
	for (uint64_t at = 0, run; at < len; at += run) {
		run = len - at;
		if (view_why_unreadable(v, voff + at, &run))
			return false;
	}
	return true;
}

static void report_volume(struct view *v)
{
	struct repair *rp = &v->rp;
	const struct fsck_report *found = &v->result.after;

	if (!rp->c.fds || !vmfs_volume_complete(rp->vol))
		repair_lost_file(rp, VMFS_FD_ROOT, NULL,
				 "part of the volume or a system file is lost; files may be missing");
	if (v->result.overwritten)
		repair_lost_file(rp, VMFS_FD_ROOT, NULL,
				 "another file system or partition was created over the volume; files may be missing");
	if (rp->displaced)
		repair_lost_file(rp, VMFS_FD_ROOT, NULL, "the device's data is displaced; files may be missing");
	if (v->failing.chosen)
		return;
	if (found->suspects.n)
		repair_lost_file(rp, VMFS_FD_ROOT, NULL,
				 "another partition may be a damaged datastore, and was not read");
	else if (rp->c.g.vmfs_l && found->offset && !found->partition)
		repair_lost_file(rp, VMFS_FD_ROOT, NULL,
				 "this is ESXi's system volume; look for the datastore with vmfs volumes --scan");
}

/* Gives each loss its path, and each file its losses. */
static void assign_losses(struct view *v)
{
	for (size_t i = 0; i < v->result.num_losses; i++) {
		struct fsck_loss *loss = &v->result.losses[i];
		struct vmfs_catalog_file *file = vmfs_catalog_find(&v->catalog, loss->fd_addr);

		repair_set_loss_path(&v->rp, loss, file ? file->path : NULL);
		if (file && file->fd.type == VMFS_FD_FILE && loss->reason != view_lost_name &&
		    repair_grow(&v->rp, &file->damage, file->ndamage, sizeof(*file->damage)))
			file->damage[file->ndamage++] =
				(struct vmfs_damage){ loss->offset, loss->length ?: file->fd.length, loss->reason };
	}
}

static void build(struct view *v)
{
	static void (*const steps[])(struct view *) = { view_find_files, report_volume, view_build_tree,
							assign_losses };
	struct repair *rp = &v->rp;

	v->building = true;
	repair_begin(rp, &(struct bio_overlay_params){ &v->building });
	view_set_aside_extents(v);
	repair_open_volume(rp);
	view_restore_extents(v);
	if (!rp->rc)
		repair_inspect_hosts(rp);
	if (!rp->rc)
		view_watch_hosts(v);
	if (!rp->rc && rp->watch_ms)
		view_replay_esxi(v);
	repair_rounds(rp);
	if (rp->displaced) {
		rp->doubt = "the device's data is displaced, so any part may be wrong";
		/* A reader that cannot find its file prints no report. */
		log_warn("volume", "the device's data is displaced; " VMFS_DISPLACED_ADVICE);
	}
	for (size_t i = 0; !rp->rc && i < ARRAY_LEN(steps); i++)
		steps[i](v);
}

static void close_view(struct vmfs_catalog *catalog)
{
	struct view *v = view_of(catalog);

	for (size_t i = 0; i < catalog->count; i++) {
		mem_free(catalog->files[i].path);
		mem_free(catalog->files[i].children);
		mem_free(catalog->files[i].extents);
		mem_free(catalog->files[i].damage);
	}
	mem_free(catalog->files);
	ranges_free(&v->doubtful);
	ranges_free(&v->assumed);
	ranges_free(&v->pointer_blocks);
	bitmap_fini(&v->claimed);
	bio_close(v->watch.dev);
	mem_free(v->watch.slots);
	pthread_mutex_destroy(&v->watch.mutex);
	v->failing.count = v->ndevices;
	(void)repair_finish(&v->rp, NULL);
	fsck_result_fini(&v->result);
	fsck_devices_close(&v->failing);
	fsck_devices_close(&v->owned);
	mem_free(v);
}

int view_open(const struct fsck_devices *devs, const struct view_params *params, struct vmfs_fs **fs, struct err *err)
{
	struct view *v = mem_zalloc(sizeof(*v));
	struct repair *rp;
	int rc;

	if (!v)
		return err_set(err, ERR_NOMEM, "rescue view");
	rp = &v->rp;
	*rp = (struct repair){ .devs = &v->failing, .params = &v->repair_params, .result = &v->result, .rescue = true };
	v->catalog = (struct vmfs_catalog){ .check = view_check_hosts, .close = close_view };
	v->params = *params;
	rp->scan = params->scan;
	v->repair_params.check.progress = params->progress;
	pthread_mutex_init(&v->watch.mutex, NULL);
	v->failing = *devs;
	v->ndevices = devs->count;
	memset(v->failing.dev, 0, sizeof(v->failing.dev));
	for (int i = 0; i < devs->count; i++)
		REPAIR_TRY(rp, bio_failing_open(devs->dev[i], devs->mapfile[i], &v->failing.dev[i], &rp->err));
	build(v);
	REPAIR_TRY(rp, vmfs_open_volume(rp->vol, &(struct vmfs_open_params){ .catalog = &v->catalog }, fs, &rp->err));
	v->building = false;
	rc = rp->rc;
	if (rc && err)
		*err = rp->err;
	if (rc)
		close_view(&v->catalog);
	return rc;
}

int fsck_view_open(const struct vmfs_source *source, struct vmfs_fs **fs, struct err *err)
{
	const struct view_params params = { .scan = source->flags & VMFS_SOURCE_SCAN, .progress = source->progress };
	struct vmfs_source read_only = *source;
	struct fsck_devices devs;
	int rc;

	read_only.flags = VMFS_SOURCE_PARTIAL | VMFS_SOURCE_SALVAGE;
	rc = fsck_devices_open(&read_only, &devs, err);
	if (rc)
		return rc;
	rc = view_open(&devs, &params, fs, err);
	if (rc)
		fsck_devices_close(&devs);
	else
		view_of(vmfs_get_catalog(*fs))->owned = devs;
	return rc;
}

const struct fsck_result *fsck_view_result(const struct vmfs_fs *fs)
{
	return vmfs_get_catalog(fs) ? &view_of(vmfs_get_catalog(fs))->result : NULL;
}

bool fsck_view_affects(const struct vmfs_fs *fs, const struct fsck_loss *loss, uint32_t id)
{
	const struct vmfs_catalog_file *top = vmfs_catalog_find(vmfs_get_catalog(fs), id);

	if (id == VMFS_FD_ROOT || loss->fd_addr == id)
		return true;
	if (!top || !vmfs_fd_is_dir(&top->fd))
		return false;
	/* A file without a name may have been in any directory. */
	return loss->reason == view_lost_name || strcmp(loss->path, "/") == 0 || path_below(loss->path, top->path);
}
