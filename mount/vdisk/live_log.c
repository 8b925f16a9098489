/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "mount/vdisk/live_log.h"

#include <string.h>

#include "common/log.h"
#include "mount/client/write_log.h"
#include "mount/vdisk/vdisk_live_priv.h"

/*
 * The file whose lock stands for the whole disk.  There is none if the top link has several extents, or if a replay
 * would need another datastore.
 */
static struct vmfs_inode *written_extent(struct live *l)
{
	const unsigned links = snap_disk_nlinks(l->disk);
	struct vmfs_inode *extent = NULL;
	unsigned found = 0;

	for (size_t i = 0; i < l->nfiles; i++) {
		if (l->file[i].inode && l->file[i].link == found) {
			extent = l->file[i].inode;
			found++;
		}
	}
	if (found != links || snap_disk_top_extents(l->disk) != 1)
		return NULL;
	return extent && vmfs_is_held(extent) ? extent : NULL;
}

struct recovery {
	struct vmfs_fs *fs;
	struct vdisk_live_names names;
	char volume[VUUID_TEXT_LEN + 1];
};

static int store_all(struct live *l, struct wlog *log, struct err *err)
{
	struct snap_piece pieces[WLOG_HALF_WRITES];

	for (unsigned half = 0; half < WLOG_HALVES; half++) {
		const unsigned n = wlog_pieces(log, half, pieces);
		int r = snap_disk_write_many(l->disk, pieces, n, err);

		if (!r)
			r = snap_disk_flush(l->disk, err);
		if (r)
			return r;
		wlog_clear(log, half);
	}
	return 0;
}

static int replay_held(const struct recovery *rec, struct wlog *log, struct vmfs_inode *extent, struct err *err)
{
	const struct vdisk_file_params params = { 0 };
	struct wlog_subject *subject = wlog_subject(log);
	struct vmfs_hold_record ours;
	struct vdisk *d;
	int r = vmfs_hold_record(extent, &ours, err);

	if (r)
		return r;
	subject->file = ours; /* for the next daemon, if this one dies too */
	r = vdisk_live_open(rec->fs, subject->disk, &params, NULL, &rec->names, &d, err);
	if (r)
		return r;
	if (written_extent(live_of(d)) == extent)
		r = store_all(live_of(d), log, err);
	else
		r = err_set(err, ERR_STALE, "another disk has taken its name");
	vdisk_close(d);
	return r;
}

/* An error means that it is worth another attempt. */
static int replay(const struct recovery *rec, struct wlog *log, struct err *err)
{
	const struct wlog_subject *subject = wlog_subject(log);
	struct vmfs_inode *extent;
	int r = vmfs_start_writing(rec->fs, err);

	if (!r)
		r = vmfs_hold_inherit(rec->fs, &subject->file, &extent, err);
	if (r && err->cause != ERR_STALE && r != -ENOENT && r != -EUCLEAN)
		return r;
	if (!r) {
		r = replay_held(rec, log, extent, err);
		vmfs_unhold(extent);
		vmfs_iput(extent, 1);
	}
	if (r) {
		wlog_mark_lost(log);
		log_warn("vdisk", "%s: dropped the unflushed writes of the last daemon: %s", subject->disk, err->msg);
	} else {
		log_info("vdisk", "%s: stored the unflushed writes of the last daemon", subject->disk);
	}
	return 0;
}

static int recover_path(const struct recovery *rec, const char *path, struct err *err)
{
	struct wlog *log;
	int r = wlog_open(path, &log, err);

	if (r)
		return r == -ENOENT ? 0 : r;
	if (wlog_is_empty(log))
		r = 0;
	else if (strcmp(wlog_subject(log)->volume, rec->volume) == 0)
		r = replay(rec, log, err);
	else if (!proc_id_is_alive(&wlog_subject(log)->client))
		wlog_mark_lost(log); /* its socket now serves another datastore */
	wlog_close(log);
	return r;
}

static void recover_found(void *rec, const char *path)
{
	struct err err;
	const int r = recover_path(rec, path, &err);

	if (r && r != -EBUSY)
		log_warn("vdisk", "cannot replay a write log: %s", err.msg);
}

/* False: the volume is read-only. */
static bool prepare(struct recovery *rec, struct vmfs_fs *fs, const struct vdisk_live_names *names)
{
	struct vmfs_fs_info info;

	*rec = (struct recovery){ .fs = fs, .names = *names };
	rec->names.handed_over = true; /* a disk has no log during an operation, so none needs recovery */
	vmfs_get_info(fs, &info);
	vuuid_format(&info.fs_uuid, rec->volume);
	return !info.read_only;
}

void vdisk_log_recover(struct vmfs_fs *fs, const struct vdisk_live_names *names, const char *dir)
{
	struct recovery rec;

	if (dir && prepare(&rec, fs, names))
		wlog_each(dir, rec.volume, recover_found, &rec);
}

int vdisk_log_recover_socket(struct vmfs_fs *fs, const struct vdisk_live_names *names, const char *socket,
			     struct err *err)
{
	struct recovery rec;
	char link[PATH_MAX];
	pid_t client = 0;
	const int r = prepare(&rec, fs, names) ? recover_path(&rec, wlog_link_path(link, socket), err) : 0;
	const enum wlog_state state = wlog_state_at(socket, &client);

	if (r || state == WLOG_NONE)
		return r;
	if (state == WLOG_LOST)
		return err_set(err, ERR_REFUSED,
			       "unflushed writes of the VM at %s were lost; end its process (%d), and start it again",
			       socket, (int)client);
	return err_set(err, ERR_BUSY, "the VM at %s has unflushed writes; mount their datastore for writing first",
		       socket);
}
