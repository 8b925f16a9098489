/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The command "health", and its subscribers: supervisors and the host daemon.  Nothing here does I/O. */
#include "mount/state/exports_priv.h"

#include <string.h>

#include "common/deadline.h"
#include "common/mem.h"
#include "common/process.h"
#include "vmfs/admin/stats.h"

#define SAMPLE_NS 250000000ull /* a lease lapses without an event */
#define SAMPLES_PER_BEAT 4u
#define KEPT_CHANGES 64u

/* Of the exports of one VM. */
struct disks {
	uint64_t requests, read_bytes, written_bytes, wait_ns, bytes;
	uint64_t all_exports, unconnected_exports;
	bool no_space;
};

struct subscriber {
	struct subscriber *next;
	int fd;
	enum vmfs_lease lease;
	struct disks disks;
	uint64_t changes;
	char vmx[]; /* empty: the whole datastore */
};

struct mnt_health {
	struct mnt *m;
	pthread_t thread;
	pthread_mutex_t mutex;
	pthread_cond_t wake;
	bool started, stop;
	struct subscriber *subscribers;
	uint64_t changes;
	uint32_t changed_dir[KEPT_CHANGES];
};

static void add_counter(json_t *o, const char *key, uint64_t value)
{
	js_u64(o, key, js_number(o, key) + value);
}

static void put_share(const struct vmfs_share_info *share, json_t *device, json_t *io)
{
	js_str(device, "name", share->url);
	js_bool(device, "session_lost", !share->connected);
	js_u64(device, "session_losses", share->losses);
	js_u64(io, "disk_requests", share->requests);
	js_u64(io, "disk_read_bytes", share->read_bytes);
	js_u64(io, "disk_written_bytes", share->written_bytes);
	js_u64(io, "disk_wait_ns", share->wait_ns);
}

/* The counters have the names of those of a VM. */
static void put_devices(struct vmfs_fs *fs, const struct vmfs_fs_info *info, json_t *res)
{
	struct vmfs_volume *vol = vmfs_get_volume(fs);
	json_t *devices = js_arr(res, "device_states"), *io = js_obj(res, "device_io");
	struct bio_stats st;

	if (info->share.url)
		put_share(&info->share, js_add(devices), io);
	for (int i = 0; i < vmfs_volume_ndevs(vol); i++) {
		json_t *device = js_add(devices);

		bio_stats(vmfs_volume_dev(vol, i), &st);
		js_str(device, "name", bio_info(vmfs_volume_dev(vol, i))->name);
		js_bool(device, "session_lost", st.path.has_path && !st.path.up);
		js_u64(device, "session_losses", st.path.losses);
		add_counter(io, "disk_requests", st.op[BIO_READ].ops + st.op[BIO_WRITE].ops);
		add_counter(io, "disk_read_bytes", st.op[BIO_READ].bytes);
		add_counter(io, "disk_written_bytes", st.op[BIO_WRITE].bytes);
		add_counter(io, "disk_wait_ns", st.op[BIO_READ].latency.sum_ns + st.op[BIO_WRITE].latency.sum_ns);
	}
}

/* A lease is of no use to a host that cannot write.  A full LUN is reported separately. */
static enum vmfs_lease usable_lease(struct vmfs_fs *fs, const struct vmfs_fs_info *info)
{
	struct lkm_status st;

	if (!info->fence || info->waits_for_space)
		return vmfs_lease(fs);
	vmfs_host_status(fs, &st);
	if (st.state >= LKM_FENCED)
		return VMFS_LEASE_LOST;
	return st.state == LKM_OK ? VMFS_LEASE_OK : VMFS_LEASE_LAPSED;
}

/* The caller holds e->mtx. */
static struct disks count_disks(struct exports *e, const char *vmx, const struct vmfs_fs_info *info)
{
	struct disks d = { 0 };

	for (struct export *x = e->list; x; x = x->next) {
		const bool is_wanted = x->socket && strcmp(x->vmx.path, vmx) == 0;
		struct vdisk_file_status file;
		struct vhost_status st;

		d.all_exports++;
		if (!x->socket || (*vmx && !is_wanted))
			continue;
		vhost_get_status(x->v, &st);
		d.unconnected_exports += !*vmx && !st.connected;
		if (!is_wanted)
			continue;
		vdisk_file_get_status(x->disk, &file);
		d.requests += st.answered;
		d.read_bytes += st.read_bytes;
		d.written_bytes += st.written_bytes;
		d.wait_ns += st.wait_ns;
		d.bytes += x->disk->bytes;
		d.no_space |= file.no_space || (info->waits_for_space && st.taken > st.answered);
	}
	return d;
}

static void put_disks(json_t *res, const struct disks *d)
{
	js_u64(res, "requests", d->requests);
	js_u64(res, "bytes", d->bytes);
	js_u64(res, "exports", d->all_exports);
	js_u64(res, "unconnected_exports", d->unconnected_exports);
	js_u64(res, "disk_read_bytes", d->read_bytes);
	js_u64(res, "disk_written_bytes", d->written_bytes);
	js_u64(res, "disk_wait_ns", d->wait_ns);
	if (d->no_space)
		js_bool(res, "no_space", true);
}

static void put_lease(json_t *res, enum vmfs_lease lease)
{
	static const char *const names[] = { [VMFS_LEASE_OK] = "ok",
					     [VMFS_LEASE_LAPSED] = "lapsed",
					     [VMFS_LEASE_LOST] = "lost" };

	js_str(res, "lease", names[lease]);
}

static void put_volume(json_t *res, const struct vmfs_fs_info *info)
{
	verb_put_kind(info, res);
	js_str(res, "label", info->label);
	js_bool(res, "read_only", info->read_only);
	js_bool(res, "esxi_used", info->esxi_used);
	js_bool(res, "adopted", info->esxi_used && !info->needs_adoption);
	js_bool(res, "exclusive", !info->read_only && !info->shared);
	js_u64(res, "vmfs_version", info->version);
	js_u64(res, "block_bytes", info->block_bytes);
	js_u64(res, "max_file_bytes", info->max_file_bytes);
	js_bool(res, "lun_full", info->lun_full);
	if (info->recovery_failures)
		js_u64(res, "unrecovered_slot", info->recovery_slot);
}

/* ---- subscribers, under the mutex ---- */

/* The inode numbers of the directories that commands have changed.  0 stands for all. */
static void put_changes(json_t *res, const struct mnt_health *h, struct subscriber *s)
{
	json_t *dirs = js_arr(res, "changed_dirs");

	if (h->changes - s->changes > KEPT_CHANGES) {
		json_array_append_new(dirs, json_integer(0));
		s->changes = h->changes;
	}
	for (; s->changes < h->changes; s->changes++)
		json_array_append_new(dirs, json_integer(h->changed_dir[s->changes % KEPT_CHANGES]));
}

/* While a command has the exports locked, their last figures stand. */
static int publish_to(struct mnt_health *h, struct subscriber *s, const struct vmfs_fs_info *info,
		      enum vmfs_lease lease, bool always)
{
	struct exports *e = h->m->exports;
	const struct disks before = s->disks;
	json_auto_t *res = NULL;

	if (!pthread_mutex_trylock(&e->mtx)) {
		s->disks = count_disks(e, s->vmx, info);
		pthread_mutex_unlock(&e->mtx);
	}
	if (!always && lease == s->lease && s->disks.no_space == before.no_space && s->disks.bytes == before.bytes)
		return 0;
	s->lease = lease;
	res = json_object();
	put_lease(res, lease);
	put_disks(res, &s->disks);
	if (!*s->vmx) {
		put_volume(res, info);
		put_devices(h->m->fs, info, res);
		put_changes(res, h, s);
	}
	return ctl_link_push(s->fd, res);
}

static void drop(struct subscriber **link)
{
	struct subscriber *s = *link;

	*link = s->next;
	fd_close(&s->fd);
	mem_free(s);
}

static void publish(struct mnt_health *h, bool to_vms, bool always)
{
	struct subscriber **link = &h->subscribers;
	struct vmfs_fs_info info;
	enum vmfs_lease lease;

	if (!*link)
		return;
	vmfs_get_info(h->m->fs, &info);
	lease = usable_lease(h->m->fs, &info);
	while (*link) {
		const bool wanted = to_vms || !*(*link)->vmx;

		if (wanted && publish_to(h, *link, &info, lease, always))
			drop(link);
		else
			link = &(*link)->next;
	}
}

static void *publisher(void *arg)
{
	struct mnt_health *h = arg;

	pthread_mutex_lock(&h->mutex);
	for (unsigned sample = 0; !h->stop; sample++) {
		publish(h, true, sample % SAMPLES_PER_BEAT == 0);
		if (h->subscribers)
			clock_cond_wait(&h->wake, &h->mutex, clock_boot_ns() + SAMPLE_NS);
		else
			pthread_cond_wait(&h->wake, &h->mutex);
	}
	pthread_mutex_unlock(&h->mutex);
	return NULL;
}

static void subscribe(struct mnt_health *h, const struct subscriber *told, const char *vmx, const json_t *args, int fd,
		      json_t *res)
{
	struct subscriber *s = mem_alloc(sizeof(*s) + strlen(vmx) + 1);

	if (!s)
		return;
	*s = *told;
	strcpy(s->vmx, vmx);
	pthread_mutex_lock(&h->mutex);
	if (!h->started)
		h->started = !pthread_create(&h->thread, NULL, publisher, h);
	s->fd = h->started ? ctl_link_accept(args, fd, res) : -1;
	s->changes = h->changes;
	s->next = h->subscribers;
	h->subscribers = s;
	pthread_cond_signal(&h->wake);
	pthread_mutex_unlock(&h->mutex);
}

/* The state of the lease, and of the disks of the VM "vmx".  It waits only briefly. */
int verb_health(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	const struct timespec limit = { .tv_sec = time(NULL) + 1 };
	struct subscriber told = { 0 };
	struct vmfs_fs_info info;
	char vmx[ARG_PATH_MAX];

	if (!env->exports)
		return err_set(err, ERR_INVALID, "health: the volume is not mounted; mount it with vmfs-fuse");
	vmfs_get_info(env->fs, &info);
	told.lease = usable_lease(env->fs, &info);
	put_lease(res, told.lease);
	put_volume(res, &info);
	if (!*js_get(args, "vmx", vmx, sizeof(vmx)))
		put_devices(env->fs, &info, res);
	if (!pthread_mutex_timedlock(&env->exports->mtx, &limit)) {
		told.disks = count_disks(env->exports, vmx, &info);
		pthread_mutex_unlock(&env->exports->mtx);
		put_disks(res, &told.disks);
	}
	if (fd >= 0 && env->mnt->health)
		subscribe(env->mnt->health, &told, vmx, args, fd, res);
	return 0;
}

struct mnt_health *mnt_health_create(struct mnt *m)
{
	struct mnt_health *h = mem_alloc(sizeof(*h));

	if (h)
		*h = (struct mnt_health){ .m = m,
					  .mutex = PTHREAD_MUTEX_INITIALIZER,
					  .wake = PTHREAD_COND_INITIALIZER };
	return h;
}

void mnt_health_note_change(struct mnt_health *h, uint32_t dir_id)
{
	if (!h)
		return;
	pthread_mutex_lock(&h->mutex);
	h->changed_dir[h->changes++ % KEPT_CHANGES] = dir_id;
	pthread_mutex_unlock(&h->mutex);
}

void mnt_health_publish(struct mnt_health *h)
{
	if (!h)
		return;
	pthread_mutex_lock(&h->mutex);
	publish(h, false, true);
	pthread_mutex_unlock(&h->mutex);
}

void mnt_health_stop(struct mnt_health *h)
{
	if (!h)
		return;
	pthread_mutex_lock(&h->mutex);
	h->stop = true;
	pthread_cond_signal(&h->wake);
	pthread_mutex_unlock(&h->mutex);
	if (h->started)
		pthread_join(h->thread, NULL);
	while (h->subscribers)
		drop(&h->subscribers);
}
