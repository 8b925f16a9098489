/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "mount/vdisk/vdisk_live_priv.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/str.h"
#include "mount/vdisk/vdisk_chain.h"
#include "mount/vdisk/vdisk_file_priv.h"

#define LINKS_MAX 40                    /* symbolic ones, as the kernel */
#define LOOK_MS 50                      /* how often to see what a freeze waits for */

/* ---- queues: those of the disk behind, opened and closed on their threads ---- */

struct live_queue {
	struct vdisk_queue in;
	bool open;
};

static void close_in(struct live_queue *lq)
{
	if (lq->open)
		vdisk_queue_close(&lq->in);
	lq->open = false;
}

static int live_queue_open(struct vdisk *d, struct vdisk_queue *q, unsigned depth, struct err *err)
{
	(void)d;
	(void)depth;
	q->impl = mem_zalloc(sizeof(struct live_queue));
	return q->impl ? 0 : err_set(err, ERR_NOMEM, "queue");
}

static void live_queue_close(struct vdisk_queue *q)
{
	close_in(q->impl);
	mem_free(q->impl);
}

static bool open_in(struct vdisk_queue *q)
{
	struct live_queue *lq = q->impl;
	struct err err;
	int r;

	if (lq->open)
		return true;
	r = vdisk_queue_open(live_of(q->d)->inner, q->depth, q->wake, q->wake_ctx, &lq->in, &err);
	if (r)
		log_error("vdisk", "queue: %s", err.msg);
	lq->in.outer = q;
	lq->open = !r;
	return lq->open;
}

static void live_submit(struct vdisk_queue *q, struct vdisk_req *r)
{
	struct live_queue *lq = q->impl;

	if (!open_in(q)) {
		vdisk_complete(r, -EIO);
		return;
	}
	r->q = &lq->in;
	lq->in.inflight++;
	lq->in.d->ops->submit(&lq->in, r);
}

static int live_poll(struct vdisk_queue *q)
{
	struct live_queue *lq = q->impl;

	return lq->open ? lq->in.d->ops->poll(&lq->in) : 0;
}

static int live_fd(struct vdisk_queue *q)
{
	struct live_queue *lq = q->impl;

	return lq->open && lq->in.d->ops->fd ? lq->in.d->ops->fd(&lq->in) : -1;
}

static int live_wait(struct vdisk_queue *q, const int *fds, unsigned n)
{
	struct live_queue *lq = q->impl;

	return lq->open ? vdisk_wait(&lq->in, fds, n) : -EOPNOTSUPP;
}

static void live_abandon(struct vdisk_queue *q)
{
	struct live_queue *lq = q->impl;

	if (lq->open)
		lq->in.d->ops->abandon(&lq->in);
}

static void live_parked(struct vdisk_queue *q)
{
	close_in(q->impl);
}

/* ---- names ---- */

char *vdisk_live_place(struct vmfs_fs *fs, const char *path)
{
	MEM_AUTO char *at = mem_strdup(path);

	for (int i = 0; at && i < LINKS_MAX; i++) {
		struct vmfs_inode *dir, *inode;
		MEM_AUTO char *target = NULL, *from = NULL;
		char name[256], *place;

		if (vmfs_path_parent(fs, at, &dir, name, NULL))
			return NULL;
		if (!vmfs_lookup(dir, name, &inode, NULL)) {
			(void)vmfs_readlink(inode, &target, NULL);
			vmfs_iput(inode, 1);
		}
		place = target ? NULL : str_fmt("%x/%s", vmfs_inode_id(dir), name);
		vmfs_iput(dir, 1);
		if (!target)
			return place;
		from = live_dir_of(at);
		mem_free(at);
		at = from ? live_join(from, target) : NULL;
	}
	return NULL;
}

static bool is_at(const char *place, const char *asked)
{
	return place && asked && strcmp(place, asked) == 0;
}

enum vdisk_live_part vdisk_live_part(struct vdisk *d, const char *path, const char *place)
{
	struct live *l = live_of(d);
	enum vdisk_live_part part = VDISK_LIVE_NONE;
	MEM_AUTO char *mounted = NULL;

	/* The .vmx names a disk that has moved as /vmfs/volumes/UUID/... */
	(void)live_find_elsewhere(l->store, path, &mounted, NULL);
	pthread_mutex_lock(&l->mtx);
	if (l->away && mounted && strcmp(l->path, mounted) == 0)
		part = VDISK_LIVE_TOP;
	if (is_at(l->place, place) || is_at(l->next, place) || (l->away && strcmp(l->path, path) == 0))
		part = VDISK_LIVE_TOP;
	for (size_t i = 0; i < l->nfiles && !part; i++)
		if (is_at(l->file[i].place, place))
			part = VDISK_LIVE_FILE;
	pthread_mutex_unlock(&l->mtx);
	return part;
}

int live_expect(struct live *l, const char *path, struct err *err)
{
	char *next = path ? vdisk_live_place(l->fs, path) : NULL, *old;

	if (path && !next)
		return err_set(err, ERR_NOMEM, "%s", path);
	pthread_mutex_lock(&l->mtx);
	old = l->next;
	l->next = next;
	pthread_mutex_unlock(&l->mtx);
	mem_free(old);
	return 0;
}

int live_called(struct live *l, const char *path, char **name, bool *away, struct err *err)
{
	int r = l->host ? 0 : live_find_elsewhere(l->store, path, name, err);

	if (r)
		return r;
	*away = l->host || *name;
	if (!*away || l->host)
		*name = mem_strdup(path);
	return *name ? 0 : err_set(err, ERR_NOMEM, "%s", path);
}

char *live_meant(struct live *l, const char *path)
{
	return l->away && !l->host ? live_known_as(l->store, path) : mem_strdup(path);
}

void live_is_called(struct live *l, char *path, bool away)
{
	char *old, *place;

	pthread_mutex_lock(&l->mtx);
	old = l->path;
	place = l->place;
	l->path = path;
	l->away = away;
	l->place = l->next;
	l->next = NULL;
	pthread_mutex_unlock(&l->mtx);
	mem_free(old);
	mem_free(place);
}

bool vdisk_live_vmx_is_elsewhere(struct vdisk *d)
{
	return live_of(d)->names.vmx_elsewhere;
}

bool vdisk_live_path(struct vdisk *d, char *path, size_t size)
{
	struct live *l = live_of(d);
	bool away;

	pthread_mutex_lock(&l->mtx);
	snprintf(path, size, "%s", l->path);
	away = l->away;
	pthread_mutex_unlock(&l->mtx);
	return away;
}

void vdisk_live_get_status(struct vdisk *d, struct vdisk_file_status *st)
{
	struct live *l = live_of(d);

	*st = (struct vdisk_file_status){ 0 };
	if (pthread_mutex_trylock(&l->op))      /* it is being changed: another time */
		return;
	if (l->by_file)
		vdisk_file_get_status(l->inner, st);
	else
		vdisk_chain_get_status(l->inner, st);
	pthread_mutex_unlock(&l->op);
}

/* ---- what is behind ---- */

static void on_quiet(void *ctx)
{
	struct live *l = ctx;

	pthread_mutex_lock(&l->mtx);
	l->quiet = true;
	pthread_cond_broadcast(&l->cond);
	pthread_mutex_unlock(&l->mtx);
}

static int freeze(struct live *l, struct err *err)
{
	struct vdisk_file_status st = { 0 };
	bool quiet = false;
	int r;

	l->quiet = false;
	r = vdisk_freeze(&l->d, on_quiet, l);
	if (r)
		return err_sys(err, -r, "%s: freezing", l->path);
	while (!quiet && !st.waiting) {
		struct timespec ts;

		clock_gettime(CLOCK_REALTIME, &ts);
		ts.tv_nsec += LOOK_MS * 1000000L;
		ts.tv_sec += ts.tv_nsec / 1000000000L;
		ts.tv_nsec %= 1000000000L;
		pthread_mutex_lock(&l->mtx);
		if (!l->quiet)
			pthread_cond_timedwait(&l->cond, &l->mtx, &ts);
		quiet = l->quiet;
		pthread_mutex_unlock(&l->mtx);
		if (!quiet && l->by_file)
			vdisk_file_get_status(l->inner, &st);
		else if (!quiet)
			vdisk_chain_get_status(l->inner, &st);
	}
	if (quiet)
		return 0;
	vdisk_thaw(&l->d);
	return err_set(err, ERR_BUSY, "%s: requests wait: %s", l->path, st.why);
}

static void on_resized(void *ctx)
{
	struct live *l = ctx;

	vdisk_set_bytes(&l->d, atomic_load(&l->inner->bytes));
}

/* From now on @inner does what is asked; the old one is closed. */
static int exchange(struct live *l, struct vdisk *inner, bool by_file, struct snap_disk *disk,
		    uint64_t *paused_ns, struct err *err)
{
	struct vdisk *old = l->inner;
	uint64_t t = clock_boot_ns();
	int r = freeze(l, err);

	if (r)
		return r;
	l->inner = inner;
	l->by_file = by_file;
	l->disk = disk;
	vdisk_on_resize(inner, on_resized, l);
	vdisk_thaw(&l->d);
	*paused_ns = max_u64(*paused_ns, clock_boot_ns() - t);
	vdisk_close(old);
	return 0;
}

static int open_file(struct live *l, const char *path, struct vdisk **inner, struct err *err)
{
	struct vmfs_inode *inode;
	int r = vmfs_path_lookup(l->fs, path, true, &inode, err);

	if (r)
		return r;
	r = vdisk_file_open(l->fs, inode, &l->p, inner, err);
	/* Writes to the extent of a disk bypass CBT.  Its time must show that, also if this process is killed. */
	if (!r && l->raw && !l->p.read_only && str_ends_nocase(path, "-flat.vmdk") &&
	    vmfs_setattr(inode, VMFS_SET_MTIME, &(struct vmfs_attr){ .mtime = clock_wall_s() }, NULL))
		log_warn("vdisk", "%s: cannot update the modification time; if the disk has CBT, take a full backup", path);
	vmfs_iput(inode, 1);
	return r;
}

static int open_chain(struct live *l, struct snap_disk *disk, struct vdisk **inner, struct err *err)
{
	const struct vdisk_chain_params p = { l->p.read_only, l->fs, l->p.on_enospc, l->p.on_error, &l->op };

	return vdisk_chain_open(disk, NULL, &p, inner, err);
}

static int open_to_write(struct live *l, struct snap_disk **disk, struct err *err)
{
	int r = snap_disk_open(l->store, l->path, SNAP_OPEN_WRITE, disk, err);

	if (!r && l->names.idle)
		snap_disk_keep_id(*disk);
	return r;
}

static int to_chain(struct live *l, uint64_t *paused_ns, struct err *err)
{
	struct snap_disk *disk;
	struct vdisk *inner;
	int r = l->disk && snap_disk_is_cut_off(l->disk) ? snap_disk_again(l->disk, err) : 0;

	if (r)
		return r;
	if (l->disk && l->unnoted)
		return live_note_files(l, l->disk, err);
	if (l->disk)
		return live_check_same(l, l->disk, err);
	r = open_to_write(l, &disk, err);
	if (r)
		return r;
	r = live_check_same(l, disk, err);
	if (!r)
		r = open_chain(l, disk, &inner, err);
	if (r) {
		(void)snap_disk_close(disk, NULL);
		return r;
	}
	r = exchange(l, inner, false, disk, paused_ns, err);
	if (r)
		vdisk_close(inner);
	return r;
}

int live_to_chain(struct live *l, uint64_t *paused_ns, struct err *err)
{
	int r = live_log_pause(l, err);

	if (r)
		return r;
	r = to_chain(l, paused_ns, err);
	if (r && !l->disk)
		live_log_resume(l);
	return r;
}

static void to_file(struct live *l, uint64_t *paused_ns)
{
	const char *file;
	struct vdisk *inner = NULL;
	struct err err;
	int r;

	if (!l->disk || l->host || l->away || !snap_disk_is_plain(l->disk, &file))
		return;
	r = open_file(l, file, &inner, &err);
	if (!r && inner->block > l->d.block) {
		vdisk_close(inner);             /* the machine knows smaller blocks */
		return;
	}
	if (!r)
		r = exchange(l, inner, true, NULL, paused_ns, &err);
	if (r) {
		log_warn("vdisk", "%s goes on as a chain: %s", l->path, err.msg);
		vdisk_close(inner);
	}
}

void live_to_best(struct live *l, uint64_t *paused_ns)
{
	to_file(l, paused_ns);
	live_log_resume(l);
}

/* ---- open and close ---- */

bool vdisk_live_is_descriptor(const char *path)
{
	static const char flat[] = "-flat.vmdk", vmdk[] = ".vmdk";
	size_t n = strlen(path);

	if (n >= sizeof(flat) - 1 && strcasecmp(path + n - (sizeof(flat) - 1), flat) == 0)
		return false;
	return n >= sizeof(vmdk) - 1 && strcasecmp(path + n - (sizeof(vmdk) - 1), vmdk) == 0;
}

static int open_by_descriptor(struct live *l, const char *vmx, struct err *err)
{
	struct snap_disk *disk;
	const char *file;
	const bool as_is = l->p.read_only || l->names.handed_over;
	int r = as_is || !vmx || !*vmx ? 0 : live_settle_held(l, vmx, err);

	if (!r && !as_is)
		r = snap_disk_take(l->store, l->path, err);
	if (!r)
		r = l->p.read_only ? snap_disk_open(l->store, l->path, 0, &disk, err) : open_to_write(l, &disk, err);
	if (r)
		return r;
	r = live_note_files(l, disk, err);
	if (!r && snap_disk_is_plain(disk, &file)) {
		r = as_is ? 0 : snap_disk_renew(disk, err);
		if (!r)
			r = open_file(l, file, &l->inner, err);
		l->by_file = !r;
		(void)snap_disk_close(disk, NULL);
		return r;
	}
	if (!r)
		r = open_chain(l, disk, &l->inner, err);
	if (r)
		(void)snap_disk_close(disk, NULL);
	else
		l->disk = disk;
	return r;
}

static void live_free(struct live *l)
{
	live_free_files(l->file, l->nfiles);
	snap_store_close(l->store);
	snap_store_close(l->host);
	if (l->names.vmx_elsewhere)
		snap_store_close(l->vmx_store);
	mem_free(l->path);
	mem_free(l->place);
	mem_free(l->next);
	live_paths_fini(&l->vmx_dirs);
	pthread_mutex_destroy(&l->op);
	pthread_mutex_destroy(&l->log_mtx);
	pthread_mutex_destroy(&l->mtx);
	pthread_cond_destroy(&l->cond);
	mem_free(l);
}

static void live_close(struct vdisk *d)
{
	struct live *l = live_of(d);

	vdisk_close(l->inner);
	vdisk_fini(d);
	live_free(l);
}

static int add_vmx_dir(struct live *l, const char *vmx, struct err *err)
{
	MEM_AUTO char *dir = live_dir_of(vmx);

	return live_paths_add(&l->vmx_dirs, dir ? live_join("/", dir) : NULL, err);
}

int vdisk_live_open(struct vmfs_fs *fs, const char *path, const struct vdisk_file_params *params,
		    const char *vmx, const struct vdisk_live_names *names, struct vdisk **d,
		    struct err *err)
{
	static const struct vdisk_ops ops = { .req_bytes = sizeof(struct work),
					      .queue_open = live_queue_open,
					      .queue_close = live_queue_close,
					      .submit = live_submit, .poll = live_poll, .fd = live_fd,
					      .wait = live_wait,
					      .abandon = live_abandon, .parked = live_parked,
					      .close = live_close };
	struct live *l = mem_zalloc(sizeof(*l));
	int r;

	if (!l)
		return err_set(err, ERR_NOMEM, "disk");
	l->fs = fs;
	l->p = *params;
	l->raw = !vdisk_live_is_descriptor(path);
	l->path = mem_strdup(path);
	l->place = vdisk_live_place(fs, path);
	pthread_mutex_init(&l->op, NULL);
	pthread_mutex_init(&l->log_mtx, NULL);
	pthread_mutex_init(&l->mtx, NULL);
	pthread_cond_init(&l->cond, NULL);
	l->names = *names;
	r = l->path ? add_vmx_dir(l, vmx && *vmx ? vmx : path, err) : err_set(err, ERR_NOMEM, "disk");
	if (!r)
		r = live_store(fs, names, &l->store, err);
	l->vmx_store = l->store;
	if (!r && names->vmx_elsewhere)
		r = live_host_store(names, &l->vmx_store, err);
	if (!r && l->raw) {
		r = live_note_raw(l, err);
		if (!r)
			r = open_file(l, path, &l->inner, err);
	}
	if (!r && !l->raw)
		r = open_by_descriptor(l, vmx, err);
	if (r) {
		live_free(l);
		return r;
	}
	l->by_file = l->by_file || l->raw;
	vdisk_init(&l->d, &ops, atomic_load(&l->inner->bytes), l->inner->block, params->read_only);
	vdisk_on_resize(l->inner, on_resized, l);
	*d = &l->d;
	return 0;
}
