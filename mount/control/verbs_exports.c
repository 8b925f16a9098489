/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Verbs export, unexport, exports. */
#include "mount/state/exports_priv.h"

#include <string.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/mem.h"
#include "vmfs/admin/stats.h"

#define FIRST_WRITER_NS 5000000000ull
#define RETRY_US 200000u

int exports_vmx_of(const json_t *args, struct exports_vmx *vmx, struct err *err)
{
	int r;

	*vmx = (struct exports_vmx){ .elsewhere = arg_bool(args, "vmx_elsewhere"), .served = arg_bool(args, "served") };
	r = arg_str(args, "vmx", false, vmx->path, sizeof(vmx->path), err);
	if (!r && vmx->elsewhere && vmx->path[0] != '/')
		r = err_set(err, ERR_INVALID, "argument \"vmx\": '%s': an absolute path is expected", vmx->path);
	return r;
}

static struct exports *of(struct verb_env *env, struct err *err)
{
	if (!env->exports)
		err_set(err, ERR_INVALID, "cannot export: the volume isn't mounted; mount it with vmfs-fuse");
	return env->exports;
}

static int arg_id(const json_t *args, const char *key, bool *set, uint32_t *id, struct err *err)
{
	uint64_t v = 0;
	int r = arg_u64(args, key, false, &v, err);

	if (!r && v >= UINT32_MAX)
		r = err_set(err, ERR_INVALID, "argument \"%s\": %llu is no id", key, (unsigned long long)v);
	*set = !r && arg_has(args, key);
	*id = (uint32_t)v;
	return r;
}

static int arg_policy(const json_t *args, const char *key, enum vdisk_policy *p, struct err *err)
{
	char text[16];

	if (!arg_has(args, key))
		return 0;
	if (arg_str(args, key, true, text, sizeof(text), NULL) || vdisk_policy_parse(text, p))
		return err_set(err, ERR_INVALID, "argument \"%s\": \"error\" or \"pause\" is expected", key);
	return 0;
}

/* Where it is if nobody says so: beside the control socket.  The first 8 digits of the UUID are only a second. */
static int default_socket(const struct mnt *m, uint32_t id, char *sock, size_t size, struct err *err)
{
	char text[VUUID_TEXT_LEN + 1];
	int n;

	if (!m->p.control_dir)
		return err_set(err, ERR_INVALID, "argument \"socket\" is missing");
	vuuid_format(&m->info.fs_uuid, text);
	n = snprintf(sock, size, "%s/%.17s-%x.vhost", m->p.control_dir, text, id);
	return n < 0 || (size_t)n >= size ? err_set(err, ERR_NAME_TOO_LONG, "%s", m->p.control_dir) : 0;
}

static int arg_known_sector(const json_t *args, uint32_t *known, struct err *err)
{
	const bool reconnects = arg_bool(args, "replace") && arg_has(args, "socket");
	uint64_t bytes = 0;
	const int r = arg_u64(args, "block", false, &bytes, err);

	if (!r && bytes && (arg_bool(args, "also") || (bytes != 512 && bytes != 4096)))
		return err_set(err, ERR_INVALID, "invalid sector size: use 512 or 4096, and only for a disk's first export");
	*known = reconnects && !bytes ? VDISK_SECTOR_AS_IN_0_2 : (uint32_t)bytes;
	return r;
}

/* 0: not given. */
static int arg_shares(const json_t *args, unsigned *shares, struct err *err)
{
	uint64_t number = 0;
	const int r = arg_u64(args, "shares", false, &number, err);

	if (!r && arg_has(args, "shares") && (!number || number > IO_FLOW_MAX_SHARES))
		return err_set(err, ERR_INVALID, "invalid shares: use 1 to %u", IO_FLOW_MAX_SHARES);
	*shares = (unsigned)number;
	return r;
}

static int parse(struct export *x, const json_t *args, struct err *err)
{
	uint64_t queues = VBLK_QUEUES_MAX, mode = 0;
	int r = arg_policy(args, "on_enospc", &x->file.on_enospc, err);

	if (!r)
		r = arg_policy(args, "on_error", &x->file.on_error, err);
	if (!r)
		r = arg_u64(args, "queues", false, &queues, err);
	if (!r && (!queues || queues > VBLK_QUEUES_MAX))
		r = err_set(err, ERR_INVALID, "%llu queues: 1 to %u", (unsigned long long)queues,
			    VBLK_QUEUES_MAX);
	if (!r)
		r = arg_u64(args, "mode", false, &mode, err);
	if (!r && (mode & ~0777ull))
		r = err_set(err, ERR_INVALID, "argument \"mode\": more than permissions");
	if (!r)
		r = arg_id(args, "uid", &x->vhost.set_uid, &x->vhost.uid, err);
	if (!r)
		r = arg_id(args, "gid", &x->vhost.set_gid, &x->vhost.gid, err);
	if (!r)
		r = arg_known_sector(args, &x->known_sector, err);
	x->vhost.nqueues = (unsigned)queues;
	x->vhost.mode = (uint32_t)mode;
	x->vhost.emulated = arg_bool(args, "emulated");
	x->file.read_only = arg_bool(args, "read_only");
	x->file.multi_writer = arg_bool(args, "multi_writer");
	x->handed_over = arg_bool(args, "handed_over");
	x->resumes = arg_bool(args, "resumes");
	x->earlier = arg_bool(args, "earlier_state");
	x->also = arg_bool(args, "also");
	return r;
}

static uint32_t hash(const char *s)
{
	uint32_t h = 2166136261u;

	for (; *s; s++)
		h = (h ^ (uint8_t)*s) * 16777619u;
	return h;
}

static struct export *export_new(struct exports *e, const json_t *args, const char *path,
				 struct vmfs_inode *inode, struct err *err)
{
	struct export *x = mem_zalloc(sizeof(*x));
	char sock[ARG_PATH_MAX] = "";
	int r;

	if (!x) {
		err_set(err, ERR_NOMEM, "export");
		return NULL;
	}
	/* a descriptor is replaced when it changes; who looks for its socket knows its name */
	x->id = vdisk_live_is_descriptor(path) ? hash(path) : vmfs_inode_id(inode);
	x->file.on_enospc = VDISK_WAIT;
	r = arg_str(args, "socket", false, sock, sizeof(sock), err);
	if (!r && !sock[0])
		r = default_socket(e->m, x->id, sock, sizeof(sock), err);
	if (!r && sock[0] != '/')
		r = err_set(err, ERR_INVALID, "%s: the socket's path must be absolute", sock);
	if (!r)
		r = parse(x, args, err);
	if (!r)
		r = exports_vmx_of(args, &x->vmx, err);
	x->path = mem_strdup(path);
	x->socket = mem_strdup(sock);
	if (!r && (!x->path || !x->socket))
		r = err_set(err, ERR_NOMEM, "export");
	if (!r)
		return x;
	export_free(e, x);
	return NULL;
}

/* One at the same socket that nobody uses makes way. */
static void replace(struct exports *e, const struct export *x)
{
	for (struct export *o = e->list; o; o = o->next) {
		struct vhost_status st;

		if (!o->socket || strcmp(o->socket, x->socket) != 0)
			continue;
		vhost_get_status(o->v, &st);
		if (!st.connected && !o->users && !atomic_load(&o->stop))
			export_end(e, o);
		return;
	}
}

static int export_path(struct verb_env *env, const json_t *args, json_t *res, struct err *err)
{
	struct exports *e = of(env, err);
	char path[ARG_PATH_MAX];
	struct vmfs_inode *inode;
	struct export *x;
	unsigned shares = 0;
	int r;

	if (!e)
		return -EINVAL;
	r = arg_str(args, "path", true, path, sizeof(path), err);
	if (!r)
		r = arg_shares(args, &shares, err);
	if (!r)
		r = vmfs_path_lookup(env->fs, path, true, &inode, err);
	if (r)
		return r;
	x = export_new(e, args, path, inode, err);
	pthread_mutex_lock(&e->mtx);
	if (x && arg_bool(args, "replace"))
		replace(e, x);
	r = x ? export_serve(e, x, err) : -err->errnum;
	if (!r && shares)
		vdisk_file_set_shares(x->disk, shares);
	if (!r) {
		js_str(res, "path", x->path);
		js_str(res, "socket", x->socket);
		js_u64(res, "block", x->vhost.logical_block);
		js_bool(res, "multi_writer", x->file.multi_writer);
		js_u64(res, "size", atomic_load(&x->disk->bytes));
	} else if (x) {
		export_free(e, x);
	}
	pthread_mutex_unlock(&e->mtx);
	vmfs_iput(inode, 1);
	return r;
}

/* The first writer of a multi-writer disk begins as an ordinary one, so another host that starts with it must wait. */
int verb_export(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	const uint64_t patience_ns = arg_bool(args, "multi_writer") ? FIRST_WRITER_NS : 0;
	const uint64_t begun_ns = clock_boot_ns();
	struct vmfs_view view;
	int r;

	(void)fd;
	for (;;) {
		vmfs_view_begin(&view, env->fs);
		r = export_path(env, args, res, err);
		vmfs_view_end();
		if (r != -EBUSY || clock_boot_ns() - begun_ns >= patience_ns)
			break;
		err_clear(err);
		/* The jitter keeps hosts from retrying in step. */
		usleep(RETRY_US / 2 + (unsigned)(clock_boot_ns() % RETRY_US));
	}
	js_bool(res, "write_back", vmfs_volume_has_cache(vmfs_get_volume(env->fs), BIO_CACHE_WRITE_BACK));
	return r;
}

/* By the file's path or by the socket. */
static struct export *find(struct exports *e, const char *name)
{
	struct export *x;

	for (x = e->list; x; x = x->next)
		if (x->socket && strcmp(x->socket, name) == 0)
			return x;
	x = exports_find(e, name, false);
	return x && x->socket ? x : NULL;
}

static int with_export(struct verb_env *env, const json_t *args, bool end, json_t *res, struct err *err)
{
	struct exports *e = of(env, err);
	char name[ARG_PATH_MAX];
	struct export *x;
	unsigned shares = 0;
	int r;

	if (!e)
		return -EINVAL;
	r = arg_str(args, "path", true, name, sizeof(name), err);
	if (!r)
		r = arg_shares(args, &shares, err);
	if (r)
		return r;
	pthread_mutex_lock(&e->mtx);
	x = find(e, name);
	if (!x) {
		r = err_set(err, ERR_NOT_FOUND, "%s: isn't exported", name);
	} else if (atomic_load(&x->stop)) {
		r = err_set(err, ERR_BUSY, "%s: its export is just ending", name);
	} else {
		js_str(res, "path", x->path);
		js_str(res, "socket", x->socket);
		if (end)
			export_end(e, x);
		else if (shares)
			vdisk_file_set_shares(x->disk, shares);
	}
	pthread_mutex_unlock(&e->mtx);
	return r;
}

int verb_unexport(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	(void)fd;
	return with_export(env, args, true, res, err);
}

int verb_export_change(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	(void)fd;
	return with_export(env, args, false, res, err);
}

static bool is_served(void *export, const char *what, uint64_t done, uint64_t total, const char *unit)
{
	(void)what, (void)done, (void)total, (void)unit;
	return !atomic_load(&((struct export *)export)->stop);
}

int verb_export_verify(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	struct exports *e = of(env, err);
	char name[ARG_PATH_MAX];
	struct export *x;
	int r = e ? arg_str(args, "path", true, name, sizeof(name), err) : -EINVAL;

	(void)fd, (void)res;
	if (r)
		return r;
	pthread_mutex_lock(&e->mtx);
	x = find(e, name);
	if (x && atomic_load(&x->stop))
		x = NULL;
	if (x)
		x->users++;
	pthread_mutex_unlock(&e->mtx);
	if (!x)
		return err_set(err, ERR_NOT_FOUND, "%s is not exported", name);
	r = vdisk_live_verify(x->disk, &(struct progress){ is_served, x }, err);
	pthread_mutex_lock(&e->mtx);
	x->users--;
	pthread_cond_broadcast(&e->cond);
	pthread_mutex_unlock(&e->mtx);
	return r;
}

static void put_traffic(json_t *o, const struct vhost_status *st)
{
	js_u64(o, "disk_reads", st->reads);
	js_u64(o, "disk_writes", st->writes);
	js_u64(o, "disk_read_bytes", st->read_bytes);
	js_u64(o, "disk_written_bytes", st->written_bytes);
	js_u64(o, "disk_read_ns", st->read_ns);
	js_u64(o, "disk_write_ns", st->write_ns);
}

int verb_exports(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	struct exports *e = of(env, err);
	json_t *list;

	(void)args;
	(void)fd;
	if (!e)
		return -EINVAL;
	list = js_arr(res, "exports");
	pthread_mutex_lock(&e->mtx);
	for (struct export *x = e->list; x; x = x->next) {
		struct vdisk_file_status fst;
		struct vhost_status st;
		char now[ARG_PATH_MAX];
		json_t *o;

		if (!x->socket)
			continue;
		o = js_add(list);
		vhost_get_status(x->v, &st);
		vdisk_file_get_status(x->disk, &fst);
		js_bool(o, "elsewhere", vdisk_live_path(x->disk, now, sizeof(now)));
		js_str(o, "path", x->path);
		js_str(o, "disk", now);
		js_str(o, "socket", x->socket);
		js_str(o, "vmx", x->vmx.path);
		js_bool(o, "read_only", x->file.read_only);
		js_bool(o, "multi_writer", x->file.multi_writer);
		js_u64(o, "shares", fst.shares);
		js_u64(o, "queues", x->vhost.nqueues);
		js_str(o, "on_enospc", vdisk_policy_to_str(x->file.on_enospc));
		js_str(o, "on_error", vdisk_policy_to_str(x->file.on_error));
		js_u64(o, "size", atomic_load(&x->disk->bytes));
		js_u64(o, "block", x->vhost.logical_block);
		js_bool(o, "connected", st.connected);
		js_u64(o, "requests", st.answered);
		js_u64(o, "failed", st.failed);
		put_traffic(js_obj(o, "traffic"), &st);
		js_u64(o, "waiting", fst.waiting);
		js_str(o, "trouble", fst.waiting ? fst.why : st.trouble);
	}
	pthread_mutex_unlock(&e->mtx);
	return 0;
}
