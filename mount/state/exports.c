/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Files that are served to machines.  One that a machine writes to is its own: nobody has it open through the mount,
 * whose caches would not know.
 */
#include "mount/state/exports_priv.h"

#include <string.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/mem.h"

int exports_new(struct mnt *m, struct exports **e, struct err *err)
{
	*e = mem_zalloc(sizeof(**e));
	if (!*e)
		return err_set(err, ERR_NOMEM, "exports");
	(*e)->m = m;
	(*e)->control_dirs[0] = m->p.control_dir;
	pthread_mutex_init(&(*e)->mtx, NULL);
	pthread_cond_init(&(*e)->cond, NULL);
	return 0;
}

bool exports_has(const struct exports *e, uint32_t id)
{
	bool written = false;

	for (const struct export *x = e ? e->list : NULL; x && !written; x = x->next)
		if (x->disk)
			vdisk_live_has(x->disk, id, &written);
	return written;
}

static bool mnt_exports(struct mnt *m, uint32_t id)
{
	bool is;

	pthread_mutex_lock(&m->mtx);
	is = exports_has(m->exports, id);
	pthread_mutex_unlock(&m->mtx);
	return is;
}

bool mnt_is_exported(struct mnt *m, const struct node *n)
{
	return mnt_exports(m, vmfs_inode_id(n->inode));
}

int exports_check(const struct verb_env *env, const struct vmfs_inode *inode, const char *path,
		  struct err *err)
{
	if (env->exports && mnt_exports(env->exports->m, vmfs_inode_id(inode)))
		return err_set(err, ERR_BUSY, "%s: in use as a VM disk (see 'vmfs exports')", path);
	return 0;
}

void export_free(struct exports *e, struct export *x)
{
	bool shared = false;

	for (const struct export *o = e->list; o; o = o->next)
		shared |= o->disk == x->disk;
	vhost_stop(x->v);
	if (!shared)
		vdisk_close(x->disk);
	mem_free(x->path);
	mem_free(x->socket);
	mem_free(x);
}

static void take_out(struct exports *e, struct export *x)
{
	struct mnt *m = e->m;

	pthread_mutex_lock(&m->mtx);
	for (struct export **p = &e->list; *p; p = &(*p)->next) {
		if (*p == x) {
			*p = x->next;
			break;
		}
	}
	pthread_mutex_unlock(&m->mtx);
}

void exports_end(struct exports *e)
{
	if (!e)
		return;
	while (e->list) {
		struct export *x = e->list;

		vhost_stop(x->v);
		x->v = NULL;
		take_out(e, x);
		export_free(e, x);
	}
	pthread_mutex_destroy(&e->mtx);
	pthread_cond_destroy(&e->cond);
	mem_free(e);
}

/* What @path is kept by @o from. */
static int busy(const struct export *o, const char *path, struct err *err)
{
	if (o->file.multi_writer)
		return err_set(err, ERR_BUSY, "%s: is a multi-writer disk of %s; set sharing to multi-writer in all of its "
			       "VMs, or power them off", path, *o->vmx.path ? o->vmx.path : "another export");
	return o->socket ? err_set(err, ERR_BUSY, "%s: is exported at %s", path, o->socket) :
			   err_set(err, ERR_BUSY, "%s: is being changed", path);
}

/* Does @path name what @o exports: by its name now, or by that of then, unless that has become another's? */
static bool is_named(const struct exports *e, const struct export *o, const char *path, const char *place)
{
	const enum vdisk_live_part part = vdisk_live_part(o->disk, path, place);
	struct vmfs_inode *other;
	int r;

	if (part == VDISK_LIVE_TOP || strcmp(o->path, path) != 0)
		return part == VDISK_LIVE_TOP;
	if (part)
		return true;
	r = vmfs_path_lookup(e->m->fs, path, true, &other, NULL);
	if (!r)
		vmfs_iput(other, 1);
	return r == -ENOENT;
}

struct export *exports_find(const struct exports *e, const char *path, bool part)
{
	MEM_AUTO char *place = vdisk_live_place(e->m->fs, path);

	for (struct export *x = e->list; x; x = x->next)
		if (is_named(e, x, path, place))
			return x;
	for (struct export *x = e->list; x && part; x = x->next)
		if (vdisk_live_part(x->disk, path, place))
			return x;
	return NULL;
}

/* Is it one that is exported already?  Then x->disk is that.  To be asked before a disk is opened to be written to: that
 * ends what seems to be interrupted, and may be under way. */
static int find_same(struct exports *e, struct export *x, struct err *err)
{
	struct export *o = exports_find(e, x->path, !x->file.read_only && !x->also);

	if (o && !o->socket)
		return busy(o, x->path, err);
	if (x->also && !o)
		return err_set(err, ERR_NOT_FOUND, "%s: isn't exported yet", x->path);
	if (!o || (o->file.read_only && x->file.read_only && !x->also))
		return 0;
	if (o->file.multi_writer && x->file.multi_writer && !x->also)
		return 0;
	if (!x->also || o->file.multi_writer || o->file.read_only != x->file.read_only || atomic_load(&o->stop))
		return busy(o, x->path, err);
	x->disk = o->disk;
	x->vhost.logical_block = o->vhost.logical_block;
	return 0;
}

static void forget_pages(void *ctx, uint32_t id)
{
	struct exports *e = ctx;
	const fuse_ino_t ino = node_ino_of(e->m, id);

	if (ino)
		fuse_lowlevel_notify_inval_inode(e->m->se, ino, 0, 0);
}

static unsigned count_opens(void *ctx, uint32_t id)
{
	struct exports *e = ctx;
	unsigned n = 0;

	pthread_mutex_lock(&e->m->mtx);
	for (const struct handle *h = e->m->handles; h; h = h->next)
		n += vmfs_inode_id(h->node->inode) == id;
	pthread_mutex_unlock(&e->m->mtx);
	return n;
}

/* m->mtx held. */
static int check_files(const struct exports *e, struct vdisk *d, const char *path, struct err *err)
{
	for (const struct export *o = e->list; o; o = o->next)
		if (o->disk && o->disk != d && vdisk_live_clash(o->disk, d))
			return busy(o, path, err);
	for (const struct handle *h = e->m->handles; h; h = h->next) {
		bool written = false;

		vdisk_live_has(d, vmfs_inode_id(h->node->inode), &written);
		if (written)
			return err_set(err, ERR_BUSY, "%s: is open through the mount; stop the VM or program that is using it", path);
	}
	return 0;
}

static bool on_progress(void *ctx, const char *what, uint64_t done, uint64_t total, const char *unit)
{
	const struct exports_use *u = ctx;

	return !atomic_load(&u->x->stop) && progress_report(u->progress, what, done, total, unit);
}

/* From now on it can't be opened. */
static int put_in(struct exports *e, struct export *x, struct err *err)
{
	struct mnt *m = e->m;
	int r;

	pthread_mutex_lock(&m->mtx);
	r = check_files(e, x->disk, x->path, err);
	if (!r) {
		x->next = e->list;
		e->list = x;
	}
	pthread_mutex_unlock(&m->mtx);
	return r;
}

/* A name in a directory, by the library: the kernel is told. */
static void changed(void *ctx, uint32_t dir_id, const char *name)
{
	struct exports *e = ctx;
	const fuse_ino_t ino = node_ino_of(e->m, dir_id);

	mnt_health_note_change(e->m->health, dir_id);
	if (!ino)
		return;
	fuse_lowlevel_notify_inval_entry(e->m->se, ino, name, strlen(name));
	fuse_lowlevel_notify_inval_inode(e->m->se, ino, 0, 0);
}

void export_end(struct exports *e, struct export *x)
{
	atomic_store(&x->stop, true);
	while (x->users)
		pthread_cond_wait(&e->cond, &e->mtx);
	vhost_stop(x->v);
	x->v = NULL;
	vdisk_live_each(x->disk, forget_pages, e);
	take_out(e, x);
	export_free(e, x);
}

/* Opens the disk and adds @x to the list.  Each retry reopens the disk, because a program that still had one of its
 * files open may have written to it.  e->mtx held. */
static int open_and_add(struct exports *e, struct export *x, struct err *err)
{
	const uint64_t deadline = clock_boot_ns() + MNT_CLOSE_DELAY_NS;
	const struct vdisk_live_names names = {
		.changed = changed, .ctx = e, .root = e->m->p.sysroot, .mountpoint = e->m->p.mountpoint,
		.control_dirs = e->control_dirs, .vmx_elsewhere = x->vmx.elsewhere, .idle = !x->socket,
		.handed_over = x->handed_over, .resumes = x->resumes, .earlier = x->earlier,
		.count_opens = count_opens,
	};

	for (;;) {
		int r = vdisk_live_open(e->m->fs, x->path, &x->file, x->vmx.path, &names, &x->disk, err);

		if (!r)
			r = put_in(e, x, err);
		if (r != -EBUSY || clock_boot_ns() >= deadline)
			return r;
		vdisk_close(x->disk);
		x->disk = NULL;
		err_clear(err);
		usleep(MNT_RETRY_US);
	}
}

/* Into the list, its disk opened if it is the first of it.  e->mtx held. */
static int begin(struct exports *e, struct export *x, struct err *err)
{
	int r = find_same(e, x, err);

	if (!r)
		r = x->disk ? put_in(e, x, err) : open_and_add(e, x, err);
	if (r)
		err_wrap(err, "%s", x->path);
	return r;
}

int export_serve(struct exports *e, struct export *x, struct err *err)
{
	struct vhost_params p = x->vhost;
	char id[VBLK_ID_BYTES + 1];
	int r = begin(e, x, err);

	if (r)
		return r;
	vdisk_live_each(x->disk, forget_pages, e);
	snprintf(id, sizeof(id), "vmfs-%08x", x->id);
	p.id = id;
	p.path = x->socket;
	p.disk = x->disk;
	if (!x->also)
		r = vdisk_live_sector_size(x->disk, x->known_sector, &x->vhost.logical_block, err);
	p.logical_block = x->vhost.logical_block;
	if (!r)
		r = vhost_start(&p, &x->v, err);
	if (r) {
		err_wrap(err, "%s", x->path);
		take_out(e, x);
	}
	return r;
}

/* ---- disks that verbs change ---- */

/* e->mtx held. */
static int open_disk(struct exports *e, const char *path, const struct exports_vmx *vmx, struct export **out,
		     struct err *err)
{
	struct export *x = mem_zalloc(sizeof(*x));
	int r;

	if (!x)
		return err_set(err, ERR_NOMEM, "%s", path);
	x->path = mem_strdup(path);
	x->vmx = *vmx;
	r = x->path ? begin(e, x, err) : err_set(err, ERR_NOMEM, "%s", path);
	if (r)
		export_free(e, x);
	else
		*out = x;
	return r;
}

int exports_use(struct exports *e, const char *path, const struct exports_vmx *vmx, const struct progress *progress,
		struct exports_use *use, struct progress *told, struct err *err)
{
	struct export *x;
	int r = 0;

	pthread_mutex_lock(&e->mtx);
	x = exports_find(e, path, false);
	if (!x && vmx->served)
		r = err_set(err, ERR_BUSY, "%s: the VM is running, but this datastore's daemon does not serve the "
					   "disk; if the disk was moved, use its former datastore", path);
	else if (!x)
		r = open_disk(e, path, vmx, &x, err);
	else if (atomic_load(&x->stop))
		r = err_set(err, ERR_BUSY, "%s: its export is just ending", path);
	if (!r) {
		x->users++;
		*use = (struct exports_use){ x, x->disk, progress, x->socket != NULL };
		*told = (struct progress){ on_progress, use };
	}
	pthread_mutex_unlock(&e->mtx);
	return r;
}

bool exports_is_ending(const struct exports_use *use)
{
	return atomic_load(&use->x->stop);
}

/* e->mtx held. */
static void drop_user(struct exports *e, struct export *x)
{
	if (!--x->users && !x->socket) {
		take_out(e, x);
		export_free(e, x);
	}
	pthread_cond_broadcast(&e->cond);
}

void exports_unuse(struct exports *e, struct exports_use *use)
{
	vdisk_live_each(use->disk, forget_pages, e);
	pthread_mutex_lock(&e->mtx);
	drop_user(e, use->x);
	pthread_mutex_unlock(&e->mtx);
}
