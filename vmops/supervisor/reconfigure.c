/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Changes to the configuration of a running VM, and to the place of its files. */
#include <fcntl.h>
#include <fnmatch.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "common/huge.h"
#include "common/log.h"
#include "vmops/supervisor/supervisor.h"

/* In addition to the settings that hv-core describes. */
#define LIVE_KEYS                                                                           \
	"@(sched.cpu.affinity|snapshot.*|guestinfo.*|" KEY_METADATA "|" KEY_CUSTOMIZATION   \
	"|?(*.)@(ctkEnabled|backupOptional)|" SNAP_KEY_SINGLE_HOST "|" SNAP_KEY_GEN_COUNTER \
	"|ethernet?.@(startConnected|networkName|wakeOnPcktRcv|allowGuest*|upt*))"

static uint64_t balloon_target_mb(const struct supervisor *s, const struct hv_machine *m)
{
	const uint64_t all = m->memory_mb + 1; /* QEMU rounds it down to the size of the memory */

	return min_u64(m->balloon_mb ?: all, cgroups_balloon_mb(&s->cgroups, m) ?: all);
}

/* To form huge pages, the kernel would fill the balloon's holes again. */
int sv_set_page_size(struct supervisor *s, const struct hv_machine *m, struct err *err)
{
	const int tmpfs = hv_instance_tmpfs(s->qemu);
	const int r = tmpfs > 0 ? huge_tmpfs_enable(tmpfs, balloon_target_mb(s, m) >= m->memory_mb) : 0;

	return r ? err_sys(err, -r, "cannot set the page size of the VM's memory") : 0;
}

int sv_set_balloon(struct supervisor *s, const struct hv_machine *m, struct err *err)
{
	const uint64_t mb = balloon_target_mb(s, m);
	const int r = sv_set_page_size(s, m, err);

	if (r)
		return r;
	return hv_instance_call(s->qemu, "balloon", json_pack("{s:I}", "value", (json_int_t)mb << 20), NULL, err);
}

void sv_reopen_media(struct supervisor *s)
{
	struct err err;

	for (size_t i = 0; i < s->m->n_drives; i++)
		if (s->m->drives[i].kind == HV_DRIVE_CDROM && s->m->drives[i].path &&
		    hv_instance_change_cd(s->qemu, &s->m->drives[i], &err))
			log_warn("hv", "%s: %s", s->m->drives[i].node, err.msg);
}

static int resize_disk(struct supervisor *s, struct hv_disk *disk, struct err *err)
{
	const struct hv_drive *d = hv_machine_drive(s->m, disk->node);
	json_auto_t *now = json_object();
	int r = mnt_disk_describe(disk->disk, now, err);
	struct hv_drive served;

	if (r || !d || js_number(now, "size") <= disk->bytes)
		return r;
	served = *d;
	served.blkio_fd = disk->blkio_fd;
	served.read_only = js_flag(now, "read_only");
	sv_pause(s, PAUSE_RESIZE, true);
	r = sv_sync(s, err);
	if (!r)
		r = hv_instance_resize_disk(s->qemu, &served, js_number(now, "size"), err);
	sv_pause(s, PAUSE_RESIZE, false);
	if (!r)
		disk->bytes = js_number(now, "size");
	return r;
}

/* The daemon itself notifies a vhost-user disk. */
int sv_resize_disks(struct supervisor *s, struct err *err)
{
	int r = 0;

	s->check_sizes = false;
	for (struct hv_disk *disk = s->disks.disk; disk < s->disks.disk + s->disks.n && !r; disk++)
		if (disk->blkio_fd || disk->bridge.has_thread)
			r = resize_disk(s, disk, err);
	if (r)
		s->check_sizes = true;
	return r;
}

static struct hv_nic *find_nic(struct hv_machine *m, unsigned index)
{
	for (size_t i = 0; i < m->n_nics; i++)
		if (m->nics[i].index == index)
			return &m->nics[i];
	return NULL;
}

static bool is_live_key(struct hv_machine *old, struct hv_machine *new, const char *key)
{
	const struct hv_setting *setting = hv_setting_find(key);
	const struct hv_drive *before, *after;
	char device[HV_NODE_MAX];
	unsigned index;

	if (setting && setting->hot_add)
		return strcasecmp(key, "numvcpus") == 0 ? old->hardware.max_cpus : old->hardware.max_mb;
	if (setting)
		return setting->flags & HV_SETTING_LIVE;
	if (!fnmatch(LIVE_KEYS, key, FNM_EXTMATCH | FNM_CASEFOLD) || hv_key_is_passive(key))
		return true;
	if (sscanf(key, "ethernet%u.", &index) == 1)
		return !find_nic(old, index) || !find_nic(new, index);
	if (!fnmatch("scsi[0-3].*", key, FNM_CASEFOLD))
		return !old->adapter_present[key[4] - '0'];
	snprintf(device, sizeof(device), "%.*s", (int)strcspn(key, "."), key);
	before = hv_machine_drive(old, device);
	after = hv_machine_drive(new, device);
	if (before)
		return after ? before->kind == HV_DRIVE_CDROM && after->kind == HV_DRIVE_CDROM
			     : before->kind == HV_DRIVE_DISK;
	return after && after->kind == HV_DRIVE_DISK;
}

/* The number of devices that only @a has. */
static unsigned count_own_devices(const struct hv_machine *a, struct hv_machine *b)
{
	unsigned n = 0;

	for (unsigned c = 0; c < HV_MAX_CONTROLLERS; c++)
		n += a->adapter_present[c] && !b->adapter_present[c];
	for (size_t i = 0; i < a->n_drives; i++)
		n += !hv_machine_drive(b, a->drives[i].node);
	for (size_t i = 0; i < a->n_nics; i++)
		n += !find_nic(b, a->nics[i].index);
	return n;
}

static int refuse_key(const char *key, struct err *err)
{
	const struct hv_setting *setting = hv_setting_find(key);
	const char *option = setting ? setting->hot_add : NULL;

	return err_set(err, ERR_BUSY, "cannot change %s while the VM runs; power it off first%s%s%s", key,
		       option ? ", and set " : "", option ?: "", option ? "=TRUE to allow this" : "");
}

/* A limit decides which device a virtio disk is. */
static int check_limits(const struct hv_machine *old, const struct hv_machine *new, struct err *err)
{
	for (const struct hv_drive *d = new->drives; d < new->drives + new->n_drives; d++) {
		const struct hv_drive *was = hv_machine_drive(old, d->node);
		const bool changed = was && (d->iops_limit != was->iops_limit || d->bps_limit != was->bps_limit);

		if (changed && (d->iops_limit || d->bps_limit) && !hv_drive_is_limited(new, d))
			return err_set(err, ERR_BUSY,
				       "cannot limit %s: the VM was started without support for I/O limits; "
				       "power it off first",
				       d->node);
		if (changed && d->bus == HV_BUS_VIRTIO && hv_drive_is_limited(new, d) != hv_drive_is_limited(old, was))
			return err_set(err, ERR_BUSY,
				       "cannot add or remove the I/O limit of the virtio disk %s while the VM runs; "
				       "power it off first",
				       d->node);
	}
	return 0;
}

/* Fills @undo with the old values of the keys that change. */
static int check_live(struct supervisor *s, struct hv_machine *new, json_t *settings, json_t *undo, struct err *err)
{
	DICT_AUTO struct dict *config = NULL;
	int r = hv_dict_read(s->vmx, &config, err);
	const char *key;
	json_t *value;

	if (r)
		return r;
	json_object_foreach(settings, key, value) {
		const char *before = dict_get(config, key);

		if (strcmp(before ?: "", json_string_value(value) ?: "") != 0 && !is_live_key(s->m, new, key))
			return refuse_key(key, err);
		settings_set(undo, "", key, before);
	}
	if (count_own_devices(new, s->m) + count_own_devices(s->m, new) > 1)
		return err_set(err, ERR_INVALID,
			       "cannot add or remove several devices of a running VM at once; change them one by one");
	r = check_limits(s->m, new, err);
	if (r)
		return r;
	return hv_hardware_check_growth(new, err);
}

static int add_disk(struct supervisor *s, struct hv_machine *m, struct hv_drive *d, struct err *err)
{
	struct hv_machine only = { .store = s->store, .drives = d, .n_drives = 1 };
	int r = vm_fencing_require(s->env->control_dirs, m, d, err);

	if (!r)
		r = hv_machine_open_disks(&only, err);
	if (!r)
		r = hv_disks_add(&s->disks, m, d, s->run.accel, err);
	if (!r)
		r = hv_disks_await_checks(&s->disks, err);
	if (!r)
		r = hv_instance_add_disk(s->qemu, m, d, err);
	if (r)
		hv_disks_remove(&s->disks, d->node);
	return r;
}

static int add_nic(struct supervisor *s, struct hv_machine *m, struct hv_nic *nic, struct err *err)
{
	int r = sv_connect_nic(s, nic, err);

	if (!r)
		r = hv_instance_add_nic(s->qemu, m, nic, err);
	network_disconnect(nic);
	return r;
}

/* The changes that can be undone by applying them in the other direction. */
static int apply_changes(struct supervisor *s, struct hv_machine *from, struct hv_machine *to, struct err *err)
{
	int r = cgroups_apply(&s->cgroups, to, err);

	if (!r)
		r = cgroups_add(&s->cgroups, hv_instance_pid(s->qemu), err);
	if (!r && !CPU_EQUAL(&from->affinity.cpus, &to->affinity.cpus))
		hv_affinity_apply(to, hv_instance_pid(s->qemu));
	for (size_t i = 0; i < to->n_drives && !r; i++) {
		const struct hv_drive *d = &to->drives[i], *was = hv_machine_drive(from, d->node);

		if (was && d->kind == HV_DRIVE_CDROM && strcmp(was->path ?: "", d->path ?: "") != 0)
			r = hv_instance_change_cd(s->qemu, d, err);
		else if (was && (d->iops_limit != was->iops_limit || d->bps_limit != was->bps_limit))
			r = hv_instance_limit_disk(s->qemu, d, err);
		if (was && d->shares != was->shares)
			hv_disks_set_shares(&s->disks, d);
	}
	for (struct hv_nic *n = to->nics; n < to->nics + to->n_nics && !r; n++) {
		const struct hv_nic *was = find_nic(from, n->index);

		n->connected &= !js_is(s->options, "net", "none");
		if (was && strcmp(was->network, n->network) != 0) {
			r = sv_reconnect_nic(s, n, err);
			migration_announce(s);
		}
		if (!r && was && was->connected != n->connected)
			r = hv_instance_set_link(s->qemu, n, err);
	}
	if (r)
		return r;
	return sv_set_balloon(s, to, err);
}

static int add_new_device(struct supervisor *s, struct hv_machine *new, struct err *err)
{
	for (unsigned c = 0; c < HV_MAX_CONTROLLERS; c++)
		if (new->adapter_present[c] && !s->m->adapter_present[c])
			return hv_instance_add_adapter(s->qemu, new, c, err);
	for (size_t i = 0; i < new->n_drives; i++)
		if (!hv_machine_drive(s->m, new->drives[i].node))
			return add_disk(s, new, &new->drives[i], err);
	for (size_t i = 0; i < new->n_nics; i++)
		if (!find_nic(s->m, new->nics[i].index))
			return add_nic(s, new, &new->nics[i], err);
	return 0;
}

static int remove_old_device(struct supervisor *s, struct hv_machine *new, struct err *err)
{
	int r = 0;

	for (const struct hv_drive *d = s->m->drives; d < s->m->drives + s->m->n_drives && !r; d++)
		if (!hv_machine_drive(new, d->node) && (r = hv_instance_remove_disk(s->qemu, s->m, d, err)) == 0)
			hv_disks_remove(&s->disks, d->node);
	for (const struct hv_nic *n = s->m->nics; n < s->m->nics + s->m->n_nics && !r; n++)
		if (!find_nic(new, n->index))
			r = hv_instance_remove_nic(s->qemu, s->m, n, err);
	return r;
}

static int load_model(struct supervisor *s, const struct dict *config, const char *vmx, struct hv_machine **new,
		      struct err *err)
{
	const int r = hv_machine_from_dict(config, vmx, s->store, new, err);

	if (!r) {
		(*new)->hardware = s->m->hardware;
		(*new)->layout.features = s->m->layout.features;
	}
	return r;
}

/* An addition cannot be undone, so it comes last, and the hardware record has it even if a later one fails. */
static int grow(struct supervisor *s, struct hv_machine *new, struct err *err)
{
	const int r = hv_instance_grow(s->qemu, new, err);

	hv_hardware_set_version(new);
	s->m->hardware = new->hardware;
	sv_publish_options(s);
	if (r)
		return r;
	return sv_set_balloon(s, new, err);
}

/* *@m receives the old model. */
static void swap_model(struct supervisor *s, struct hv_machine **m)
{
	struct hv_machine *old = s->m;

	s->m = *m;
	*m = old;
	sv_publish_config(s);
	sv_save_status(s);
	sv_find_datastores(s);
}

/* The .vmx changes after a removal and before an addition, so that it names every disk that the guest can write to. */
int sv_reconfigure(struct supervisor *s, struct rpc_request *req)
{
	json_t *settings = json_object_get(req->args, "settings");
	json_auto_t *undo = json_object(), *layout = json_object();
	MACHINE_AUTO struct hv_machine *new = NULL;
	DICT_AUTO struct dict *config = NULL;
	struct err *err = req->err, ignored;
	int r;

	mnt_view_begin(s->env->control_dirs, s->vmx);
	r = hv_dict_read(s->vmx, &config, err);
	if (!r)
		r = settings_apply(settings, config, err);
	if (!r)
		r = load_model(s, config, s->vmx, &new, err);
	if (!r)
		r = check_live(s, new, settings, undo, err);
	if (!r)
		r = remove_old_device(s, new, err);
	if (!r)
		r = settings_save(settings, s->store, s->vmx, err);
	if (r)
		return r;
	sv_drop_missing_media(s, new);
	r = apply_changes(s, s->m, new, err);
	if (!r)
		r = add_new_device(s, new, err);
	if (r) {
		(void)apply_changes(s, new, s->m, &ignored);
		sv_ports_update(s, s->m);
		(void)settings_save(undo, s->store, s->vmx, &ignored);
		return r;
	}
	sv_guestinfo_reconfigure(settings, new);
	r = grow(s, new, err);
	if (r)
		err_wrap(err, "the settings were saved, but not all CPUs and memory were added; repeat the command");
	swap_model(s, &new);
	hv_layout_save(hv_instance_layout(s->qemu), layout);
	if (settings_save(layout, s->store, s->vmx, &ignored))
		log_warn("hv", "do not suspend or migrate the VM before its next start: %s", ignored.msg);
	return r;
}

/* The sockets and logs follow the VM to the runtime directory of its new path. */
static int rename_run_dir(struct supervisor *s, const char *vmx, struct err *err)
{
	char from[PATH_MAX], to[PATH_MAX];
	int r = vm_make_private_dir(run_path(to, s->env, vmx, ""), err);

	if (!r && renameat2(AT_FDCWD, run_path(from, s->env, s->vmx, ""), AT_FDCWD, to, RENAME_EXCHANGE))
		r = err_sys(err, errno, "cannot rename %s", from);
	return r;
}

static int change_home(struct supervisor *s, const char *vmx, struct err *err)
{
	struct hv_lock *lock = NULL;
	int r;

	pthread_mutex_lock(&s->home_mutex);
	r = hv_lock_take_for_run(vmx, &lock, err);
	if (!r)
		r = copy_firmware_state(s->vmx, 0, vmx, 0, err);
	if (!r)
		r = rename_run_dir(s, vmx, err);
	if (!r) {
		(void)unlink(s->vmx);
		hv_lock_release(s->lock);
		s->lock = lock;
		pthread_mutex_lock(&s->mutex);
		path_format(s->vmx, "%s", vmx);
		pthread_mutex_unlock(&s->mutex);
	} else {
		hv_lock_release(lock);
	}
	pthread_mutex_unlock(&s->home_mutex);
	return r;
}

/* The disks have moved, and "vmx" is a copy of the configuration in their directory. */
int sv_relocate(struct supervisor *s, struct rpc_request *req)
{
	const char *vmx = js_string(req->args, "vmx") ?: "";
	MACHINE_AUTO struct hv_machine *new = NULL;
	DICT_AUTO struct dict *config = NULL;
	int r;

	mnt_view_begin(s->env->control_dirs, vmx);
	r = hv_dict_read(vmx, &config, req->err);
	if (!r)
		r = load_model(s, config, vmx, &new, req->err);
	if (!r && strcmp(vmx, s->vmx) != 0)
		r = change_home(s, vmx, req->err);
	if (r)
		return r;
	sv_pause(s, PAUSE_OPERATION, true);
	(void)sv_sync(s, NULL);
	if (hv_disks_reattach(&s->disks, s->vmx, req->err))
		log_warn("hv", "the VM waits for a disk: %s", req->err->msg);
	sv_pause(s, PAUSE_OPERATION, false);
	sv_drop_missing_media(s, new);
	if (apply_changes(s, s->m, new, req->err))
		log_warn("hv", "%s", req->err->msg);
	swap_model(s, &new);
	s->check_clock = true; /* the copy may be older */
	return 0;
}
