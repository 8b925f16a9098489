/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmops/hv_disks.h"

#include <stdlib.h>
#include <string.h>

#include "common/clock.h"
#include "common/log.h"
#include "common/parallel.h"
#include "vmops/files/disk_check.h"
#include "vmops/hv_live.h"
#include "vmops/private.h"

#define PARALLEL_DISKS 4u
#define CHECK_WAIT_NS (NS_PER_S / 2)
/* What the .vmx says now. */
static char *path_now(void *ctx)
{
	const struct hv_disk *n = ctx;
	const struct hv_drive *d;
	struct snap_store *s;
	struct hv_machine *m;
	char *path;

	if (mnt_store_host(n->all->control_dirs, &s, NULL))
		return NULL;
	d = hv_machine_load(n->vmx, s, &m, NULL) ? NULL : hv_machine_drive(m, n->node);
	path = d && d->path ? mem_strdup(d->path) : NULL;
	hv_machine_free(m);
	snap_store_close(s);
	return path;
}

static bool may_reconnect(void *ctx)
{
	const struct hv_disks *all = ((struct hv_disk *)ctx)->all;

	return !all->may_reconnect || all->may_reconnect(all->ctx);
}

static void writes_in_doubt(void *ctx)
{
	const struct hv_disks *all = ((struct hv_disk *)ctx)->all;

	if (all->writes_in_doubt)
		all->writes_in_doubt(all->ctx);
}

void hv_disks_clean(void *ctx, const char *vmx)
{
	const struct hv_disks *all = ctx;
	char *real = realpath(vmx, NULL);

	if (real)
		hv_live_forget(all->control_dirs, real);
	free(real);
}

/* Returns 1 if the user may write only to the flat file, and not to its descriptor. */
static int take_plain(const struct hv_disks *all, const char *path, struct err *err)
{
	struct snap_disk *disk = NULL;
	struct snap_store *s;
	int r = mnt_store_host(all->control_dirs, &s, err), c;

	if (r)
		return r;
	r = snap_disk_take(s, path, err) ?: snap_disk_open(s, path, SNAP_OPEN_WRITE, &disk, err);
	if (!r && !all->resumes)
		r = snap_disk_renew(disk, err);
	if (disk && r == -EACCES)
		r = 1;
	c = snap_disk_close(disk, r ? NULL : err);
	snap_store_close(s);
	return r ?: c;
}

/* No other process can read the disk once it is served. */
static int verify_now(const struct hv_disks *all, const char *path, struct err *err)
{
	struct snap_disk *disk = NULL;
	struct snap_store *s;
	int r = mnt_store_host(all->control_dirs, &s, err);

	if (r)
		return r;
	r = snap_disk_open(s, path, SNAP_OPEN_SEQUENTIAL, &disk, err);
	if (!r)
		r = snap_disk_verify_links(disk, NULL, err);
	(void)snap_disk_close(disk, NULL);
	snap_store_close(s);
	return r;
}

/* QEMU could open a plain flat file itself, but a guest can turn its write cache on.  nbdkit has none. */
static int serve_file(struct hv_disk *n, const struct hv_drive *d, struct err *err)
{
	int r = 0;

	if (d->extent_path ? d->read_only : !n->all->any_filesystem)
		return 0;
	if (d->extent_path)
		r = take_plain(n->all, d->path, err);
	else if (!d->read_only)
		r = verify_now(n->all, d->path, err);
	if (r)
		return r == 1 ? 0 : r;
	return hv_bridge_start_chain(d->path, d->read_only, n->all->control_dirs[0], &n->bridge, err);
}

/* An entry cannot move, because its threads point to it.  The @node "" finds a free one. */
static struct hv_disk *find_disk(struct hv_disks *all, const char *node)
{
	struct hv_disk *n = all->disk;

	while (n < all->disk + all->n && strcmp(n->node, node) != 0)
		n++;
	return n;
}

bool hv_disks_is_physical(const struct hv_machine *m, const struct hv_drive *d)
{
	MEM_AUTO char *map = NULL;
	bool physical;

	return !snap_disk_is_rdm(m->store, d->path, &map, &physical, NULL) && physical;
}

static void warn_of_unused_shares(const struct hv_drive *d)
{
	log_warn("hv", "sched.%s.shares is not applied: only persistent disks on a datastore have shares", d->node);
}

void hv_disks_set_shares(struct hv_disks *all, const struct hv_drive *d)
{
	struct hv_disk *n = find_disk(all, d->node);
	struct err err;

	if (n == all->disk + all->n || !n->disk)
		warn_of_unused_shares(d);
	else if (mnt_disk_set_shares(n->disk, d->shares, &err))
		log_warn("hv", "sched.%s.shares applies when the datastore is mounted again: %s", d->node, err.msg);
}

static void begin_probe(struct hv_disks *all)
{
	if (all->blkio == HV_BLKIO_UNTRIED)
		all->blkio = hv_blkio_probe_begin(all->qemu, &all->probe, NULL) ? HV_BLKIO_UNUSED : HV_BLKIO_PROBING;
}

void hv_disks_prepare(struct hv_disks *all, const struct hv_machine *m)
{
	for (const struct hv_drive *d = m->drives; d < m->drives + m->n_drives; d++) {
		const bool is_emulated = d->kind == HV_DRIVE_DISK && d->bus != HV_BUS_VIRTIO && d->path;
		json_auto_t *daemons = is_emulated ? ctl_hinted_sockets(all->control_dirs, d->path) : NULL;

		if (json_array_size(daemons))
			begin_probe(all);
	}
}

/* QEMU can use libblkio only if it has started with such a disk. */
static bool uses_blkio(struct hv_disks *all)
{
	begin_probe(all);
	if (all->blkio == HV_BLKIO_PROBING)
		all->blkio = hv_blkio_probe_end(&all->probe, NULL) ? HV_BLKIO_UNUSED : HV_BLKIO_USED;
	return all->blkio == HV_BLKIO_USED;
}

int hv_disks_add(struct hv_disks *all, const struct hv_machine *m, struct hv_drive *d, enum hv_accel accel,
		 struct err *err)
{
	const bool boots = strcmp(d->node, m->layout.boot_disk) == 0;
	/* QEMU's own virtio device bypasses libblkio's pool, also for buffers in memory that the daemon cannot map. */
	const bool virtio = all->virtio || d->bus == HV_BUS_VIRTIO;
	const bool direct = virtio && !(boots && accel == HV_ACCEL_TCG) && !hv_drive_is_limited(m, d);
	const json_t *incoming = json_object_get(all->incoming, d->node);
	struct hv_disk *n = find_disk(all, "");
	const struct mnt_disk_params p = { .path = d->path, .vmx = m->vmx_path, .path_now = path_now,
					   .may_reconnect = may_reconnect, .writes_in_doubt = writes_in_doubt,
					   .ctx = n, .incoming = incoming, .shares = d->shares, .resumes = all->resumes,
					   .sector_bytes = (uint32_t)js_number(incoming, "sector_size"),
					   .read_only = d->read_only || js_flag(incoming, "read_only"),
					   .multi_writer = d->multi_writer,
					   .emulated = !direct, .queues = hv_vhost_queues(m), .control_dirs = all->control_dirs };
	int r;

	r = incoming ? 0 : disk_check_not_original(m, d, err);
	if (r)
		return r;
	if (all->incoming && !incoming)
		return err_set(err, ERR_REFUSED, "%s is in the .vmx, but not in the running VM; restart the VM", d->node);
	if (incoming) {
		d->read_only = p.read_only;
		d->capacity_bytes = js_number(incoming, "size");
		js_get(incoming, "uuid", d->uuid, sizeof(d->uuid));
	}
	if (d->mode == HV_MODE_INDEP_NONPERSISTENT && d->shares)
		warn_of_unused_shares(d);
	if (d->mode == HV_MODE_INDEP_NONPERSISTENT)
		return 0;
	if (!incoming && !d->extent_path && hv_disks_is_physical(m, d))
		log_warn("hv", "%s " HV_DISKS_PHYSICAL_WARNING, d->node);
	*n = (struct hv_disk){ .all = all, .vmx = mem_strdup(m->vmx_path), .bytes = d->capacity_bytes };
	n->multi_writer = d->multi_writer;
	strcpy(n->node, d->node);
	strcpy(n->uuid, d->uuid);
	all->n += n == all->disk + all->n;
	r = n->vmx ? mnt_disk_attach(&p, &n->disk, err) : err_set(err, ERR_NOMEM, "drive");
	if (r == 1 && d->multi_writer)
		return err_set(err, ERR_REFUSED, "%s: a multi-writer disk must be on a VMFS datastore; "
			       "move the VM and the disk to one", d->node);
	if (r == 1 && all->needed)
		return err_set(err, ERR_NOT_FOUND, "%s: is on no volume that is mounted on this host by vmfs-fuse", d->path);
	if (r == 1 && d->shares)
		warn_of_unused_shares(d);
	if (r == 1)
		r = serve_file(n, d, err);
	else if (!r && direct)
		d->vhost_fd = mnt_disk_fd(n->disk);
	else if (!r && !virtio && uses_blkio(all))
		n->blkio_fd = mnt_disk_fd_for_blkio(n->disk);
	else if (!r)
		r = hv_bridge_start(mnt_disk_fd(n->disk), &n->bridge, err);
	d->blkio_fd = n->blkio_fd;
	d->nbd_fd = n->bridge.fd;
	if (n->disk && mnt_disk_sector_bytes(n->disk))
		d->sector_bytes = mnt_disk_sector_bytes(n->disk);
	n->sector_bytes = d->sector_bytes;
	if (!r && n->disk && (!incoming || js_flag(incoming, "unchecked")))
		r = disk_verifier_start(n->disk, d->node, &n->verifier, err);
	return r;
}

int hv_disks_await_checks(struct hv_disks *all, struct err *err)
{
	const uint64_t deadline_ns = all->incoming ? 0 : clock_boot_ns() + CHECK_WAIT_NS;
	int r = 0;

	for (struct hv_disk *n = all->disk; n < all->disk + all->n && !r; n++)
		if (n->verifier)
			r = disk_verifier_await(n->verifier, deadline_ns, all->damaged, all->ctx, err);
	return r;
}

int hv_disks_attach(void *ctx, struct hv_machine *m, enum hv_accel accel, struct err *err)
{
	struct hv_disks *all = ctx;
	int r = 0;

	for (size_t i = 0; i < m->n_drives && !r; i++)
		if (m->drives[i].kind == HV_DRIVE_DISK)
			r = hv_disks_add(all, m, &m->drives[i], accel, err);
	hv_blkio_probe_cancel(&all->probe);
	if (all->blkio != HV_BLKIO_USED)
		all->blkio = HV_BLKIO_UNUSED;
	return r || all->damaged ? r : hv_disks_await_checks(all, err);
}

int hv_disks_reattach(struct hv_disks *all, const char *vmx, struct err *err)
{
	int r = 0;

	for (struct hv_disk *n = all->disk; n < all->disk + all->n; n++) {
		char *copy;

		if (!n->disk)
			continue;
		copy = mem_strdup(vmx);
		if (!copy)
			return err_set(err, ERR_NOMEM, "drive");
		mnt_disk_suspend(n->disk);
		mem_free(n->vmx);
		n->vmx = copy;
		r = mnt_disk_resume(n->disk, vmx, err) ?: r;
	}
	return r;
}

int hv_disks_describe(const struct hv_disks *all, const struct hv_machine *m, json_t *out, struct err *err)
{
	int r = 0;

	for (const struct hv_disk *n = all->disk; n < all->disk + all->n && !r; n++) {
		if (n->disk) {
			js_str(js_obj(out, n->node), "uuid", n->uuid);
			js_u64(json_object_get(out, n->node), "sector_size", n->sector_bytes);
			js_bool(json_object_get(out, n->node), "unchecked",
				n->verifier && disk_verifier_is_running(n->verifier));
			r = mnt_disk_describe(n->disk, json_object_get(out, n->node), err);
		}
	}
	for (const struct hv_drive *d = m->drives; d < m->drives + m->n_drives && !r; d++)
		if (d->kind == HV_DRIVE_DISK && !json_object_get(out, d->node))
			r = err_set(err, ERR_REFUSED, "%s is not on a datastore; move it there with 'hv move'", d->node);
	return r;
}

static int suspend_disk(void *all, size_t i, struct err *err)
{
	struct hv_disk *n = &((struct hv_disks *)all)->disk[i];

	(void)err;
	if (n->disk)
		mnt_disk_suspend(n->disk);
	return 0;
}

void hv_disks_suspend(struct hv_disks *all)
{
	(void)parallel_for(all->n, PARALLEL_DISKS, suspend_disk, all, NULL);
}

static int resume_disk(void *all, size_t i, struct err *err)
{
	struct hv_disk *n = &((struct hv_disks *)all)->disk[i];

	return n->disk ? mnt_disk_resume(n->disk, n->vmx, err) : 0;
}

int hv_disks_resume(struct hv_disks *all, struct err *err)
{
	return parallel_for(all->n, PARALLEL_DISKS, resume_disk, all, err);
}

static void detach(struct hv_disk *n)
{
	disk_verifier_stop(n->verifier);
	hv_bridge_stop(&n->bridge);
	mnt_disk_detach(n->disk);
	mem_free(n->vmx);
	*n = (struct hv_disk){ 0 };
}

void hv_disks_remove(struct hv_disks *all, const char *node)
{
	struct hv_disk *n = find_disk(all, node);

	if (n < all->disk + all->n)
		detach(n);
}

void hv_disks_drain_shared(struct hv_disks *all)
{
	for (struct hv_disk *n = all->disk; n < all->disk + all->n; n++)
		if (n->multi_writer)
			detach(n);
}

void hv_disks_detach(void *ctx)
{
	struct hv_disks *all = ctx;

	hv_blkio_probe_cancel(&all->probe);
	while (all->n)
		detach(&all->disk[--all->n]);
}
