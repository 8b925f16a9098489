/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Mounts the datastores in the host's settings, and keeps them mounted.  A datastore that ESXi has used is mounted
 * read-only until it is adopted, because an idle ESXi host cannot be detected.  The user's adoption is kept in the
 * settings until a mount has recorded it on the volume.  From then on the volume decides.  An NFS share
 * always needs an adoption, and stays read-only while its server fails the fencing probe.
 *
 * The reconciler has one unit for each mount point, because that stays when a datastore is renamed.
 */
#include <mntent.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/log.h"
#include "common/mounts.h"
#include "hostd/datastore_mounts.h"

#define CHECK_S 5u
#define PROBE_AGAIN_S 60u
#define UNMOUNT_PATIENCE_S 60u
#define FENCE_NOTICE_S 2u /* for the supervisors to see it, and end their VMs */

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static json_t *unavailable; /* by mount point: whether the last event said so */
static json_t *probed;	    /* by mount point: when it last failed the fencing probe, in nanoseconds since the boot */

static bool awaits_adoption(struct hostd *h, const struct vm_datastore *entry)
{
	CODEC_AUTO struct vm_host_settings host = vm_host_settings(&h->env);

	return vm_datastore_awaits_adoption(&host, entry);
}

const struct vm_datastore_state *datastore_look(struct hostd *h, const struct vm_datastore *entry,
						struct vm_datastores **all)
{
	static const struct vm_datastore_state absent = { .condition = VM_DATASTORE_OFFLINE };
	const struct vm_datastore_state *d;

	vm_datastores_put(all);
	*all = vm_datastores_survey(&h->env, entry->mountpoint);
	d = vm_datastores_at(*all, entry->mountpoint);
	return d && str_equal(d->mountpoint, entry->mountpoint) ? d : &absent;
}

int datastore_mount_as(struct hostd *h, const struct vm_datastore *entry, enum vm_mount_mode mode, struct err *err)
{
	const struct vm_datastore_kind *kind = vm_datastore_kind_of(entry);
	struct vm_datastore with_secret = *entry;
	char device[PATH_MAX];
	int r;

	if (!kind)
		return err_set(err, ERR_UNSUPPORTED, "the datastore is of the unknown kind \"%s\"; upgrade this host",
			       entry->kind);
	r = vm_make_private_dir(entry->mountpoint, err);
	if (r)
		return r;
	mounts_reserve(entry->mountpoint, true);
	with_secret.device = vm_device_with_secret(&h->env, entry->device ?: "", device);
	return kind->mount(&h->env, &with_secret, mode, err);
}

int datastore_unmount(struct hostd *h, const struct vm_datastore *entry, struct err *err)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = NULL;
	const struct vm_datastore_state *d = datastore_look(h, entry, &all);

	return d->condition == VM_DATASTORE_OFFLINE ? 0 : d->kind->unmount(&h->env, d, err);
}

int datastore_unmount_new(struct hostd *h, const struct vm_datastore *entry, struct err *err)
{
	const uint64_t deadline_ns = clock_boot_ns() + UNMOUNT_PATIENCE_S * NS_PER_S;
	VM_DATASTORES_AUTO struct vm_datastores *all = NULL;
	const struct vm_datastore_state *d;
	int r;

	do {
		d = datastore_look(h, entry, &all);
		r = d->condition == VM_DATASTORE_OFFLINE && !d->displaced ? 0 : d->kind->unmount(&h->env, d, err);
	} while (r == -EBUSY && err->cause == ERR_SYSTEM && clock_boot_ns() < deadline_ns);
	return r;
}

/* A second read-only mount of a device has no control socket, so the first one must identify it. */
static const char *uuid_of_twin(struct hostd *h, const struct vm_datastore_state *d, struct vm_datastores **all)
{
	*all = vm_datastores_survey(&h->env, NULL);
	VM_DATASTORES_FOREACH(*all, other)
		if (other->managed && other->details && str_equal(other->source, d->source))
			return other->uuid;
	return NULL;
}

/* Looks at the volume through a read-only mount first.  Sets the entry's "uuid" and "esxi_used". */
static int probe(struct hostd *h, struct vm_datastore *entry, struct err *err)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = NULL;
	VM_DATASTORES_AUTO struct vm_datastores *others = NULL;
	const int r = datastore_mount_as(h, entry, VM_MOUNT_READ_ONLY, err);
	const struct vm_datastore_state *d;

	if (r)
		return r;
	d = datastore_look(h, entry, &all);
	entry->uuid = d->uuid ?: uuid_of_twin(h, d, &others);
	entry->esxi_used = !d->details || d->esxi_used;
	codec_keep(&vm_datastore_codec, entry);
	return datastore_unmount_new(h, entry, err);
}

static bool has_ro_option(const struct vm_datastore *entry)
{
	char options[PATH_MAX];

	path_format(options, "%s", entry->options ?: "");
	return hasmntopt(&(struct mntent){ .mnt_opts = options }, "ro");
}

static int remount_writable(struct hostd *h, const struct vm_datastore *entry, struct err *err)
{
	int r = datastore_unmount_new(h, entry, err);

	if (!r)
		r = datastore_mount_as(h, entry, awaits_adoption(h, entry) ? VM_MOUNT_ADOPTING : VM_MOUNT_WRITABLE,
				       err);
	if (r)
		err_wrap(err, "cannot mount the datastore for writing (to read it, add it with -o ro)");
	return r;
}

static int save_adoption_on_disk(struct vm_call *c, struct vm_host_settings *state)
{
	const char *uuid = js_string(c->args, "uuid");
	const bool is_adopted = js_flag(c->args, "adopted");

	if (js_flag(state->adopted_on_disk, uuid) && (!is_adopted || js_flag(state->adopted, uuid)))
		return VM_SETTINGS_UNCHANGED;
	if (is_adopted)
		js_bool(vm_host_settings_object(state, &state->adopted), uuid, true);
	js_bool(vm_host_settings_object(state, &state->adopted_on_disk), uuid, true);
	return 0;
}

void datastore_note_adoption(struct hostd *h, const struct vm_datastore_state *d)
{
	json_auto_t *args = json_pack("{s:s, s:b}", "uuid", d->uuid, "adopted", d->adopted), *result = json_object();
	struct err err;
	struct vm_call c = { .env = &h->env, .args = args, .result = result, .err = &err };

	if (vm_host_settings_edit(&c, save_adoption_on_disk))
		log_warn("hostd", "%s", err.msg);
}

/* If the server refuses the user's adoption, that is dropped, and the share is mounted for reading. */
static int remount_probed(struct hostd *h, const struct vm_datastore *entry, struct err *err)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = NULL;
	int r = datastore_unmount_new(h, entry, err);
	const struct vm_datastore_state *d;
	struct err cause;

	if (r || !datastore_mount_as(h, entry, VM_MOUNT_ADOPTING, &cause))
		return r;
	r = datastore_mount_as(h, entry, VM_MOUNT_AS_POSSIBLE, err);
	d = datastore_look(h, entry, &all);
	if (r || !d->details)
		return r;
	datastore_note_adoption(h, d);
	hostd_event(h, "datastore.failed", entry->name, "cannot adopt it: %s", cause.msg);
	return 0;
}

static void note_refusal(const struct vm_datastore *entry)
{
	pthread_mutex_lock(&mutex);
	probed = probed ?: json_object();
	js_u64(probed, entry->mountpoint, clock_boot_ns());
	pthread_mutex_unlock(&mutex);
}

/* The probe needs a new mount, which readers notice. */
static bool was_refused_lately(const struct vm_datastore_state *d)
{
	uint64_t refused_ns;

	pthread_mutex_lock(&mutex);
	refused_ns = js_number(probed, d->mountpoint);
	pthread_mutex_unlock(&mutex);
	return d->refusal && refused_ns && clock_boot_ns() - refused_ns < PROBE_AGAIN_S * NS_PER_S;
}

int datastore_mount(struct hostd *h, const struct vm_datastore *entry, struct err *err)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = NULL;
	int r = datastore_mount_as(h, entry, VM_MOUNT_AS_POSSIBLE, err);
	const struct vm_datastore_state *d;

	if (r)
		return r;
	d = datastore_look(h, entry, &all);
	if (d->displaced || (d->details && !str_equal(entry->uuid, d->uuid))) {
		(void)datastore_unmount_new(h, entry, err);
		return err_set(
			err, ERR_REFUSED,
			"the device of datastore %s now holds another volume; remove the datastore and add it again",
			entry->name);
	}
	if (d->read_only && !d->needs_adoption && !d->refusal && !has_ro_option(entry)) {
		r = d->kind->is_probed ? remount_probed(h, entry, err) : remount_writable(h, entry, err);
		d = datastore_look(h, entry, &all);
	}
	if (r)
		return r;
	if (d->refusal)
		note_refusal(entry);
	if (d->details && !d->read_only && (d->adopted || awaits_adoption(h, entry)))
		datastore_note_adoption(h, d);
	hostd_event(h, "datastore.mounted", entry->name, "mounted on %s%s", entry->mountpoint,
		    d->needs_adoption ? ", read-only until it is adopted" : "");
	return 0;
}

struct edit {
	struct vm_call call;
	const struct vm_datastore *entry;
	bool removes;
	bool leaves_users;
};

/* The entry is found by its mount point, because it may have been renamed meanwhile. */
static int edit_entry(struct vm_call *c, struct vm_host_settings *host)
{
	const struct edit *e = (const struct edit *)c;
	const char *name;
	json_t *stored;

	json_object_foreach(host->datastores, name, stored) {
		if (!js_is(stored, "mountpoint", e->entry->mountpoint))
			continue;
		if (e->leaves_users && e->entry->uuid)
			js_str(vm_host_settings_object(host, &host->former_datastores), e->entry->mountpoint,
			       e->entry->uuid);
		if (e->removes)
			json_object_del(host->datastores, name);
		else
			json_object_set_new(host->datastores, name, codec_encode(&vm_datastore_codec, e->entry));
		if (!e->removes)
			json_object_del(host->former_datastores, e->entry->mountpoint);
		return 0;
	}
	return VM_SETTINGS_UNCHANGED;
}

static int update_entry(struct hostd *h, const struct vm_datastore *entry, struct err *err)
{
	struct edit e = { .call = { .env = &h->env, .err = err }, .entry = entry };

	return vm_host_settings_edit(&e.call, edit_entry);
}

int datastore_remove_entry(const struct vm_call *c, const struct vm_datastore *entry, struct err *err)
{
	struct edit e = { .call = { .env = c->env, .result = c->result, .err = err }, .entry = entry, .removes = true };
	int r;

	e.leaves_users = js_flag(c->args, "force");
	r = vm_host_settings_edit(&e.call, edit_entry);
	if (!r)
		mounts_reserve(entry->mountpoint, false);
	/* Files that were written there later would be on the system disk. */
	if (!r && path_below(entry->mountpoint, VM_VOLUMES_DIR))
		(void)rmdir(entry->mountpoint);
	return r;
}

int datastore_complete_addition(struct hostd *h, struct vm_datastore *entry, struct err *err)
{
	CODEC_AUTO struct vm_datastore other = { 0 };
	int r = datastore_unmount(h, entry, err);

	if (!r)
		r = probe(h, entry, err);
	if (!r && vm_datastore_lookup(&h->env, entry->uuid, &other) && str_equal(other.uuid, entry->uuid))
		r = err_set(
			err, ERR_EXISTS,
			"this host already has the volume, as the datastore \"%s\"; a copy needs its own ID first (%s)",
			other.name, vm_datastore_kind_of(entry)->new_id_remedy);
	if (!r)
		r = datastore_mount(h, entry, err);
	entry->adding = false;
	if (r)
		return r;
	return update_entry(h, entry, err);
}

static void note_availability(struct hostd *h, const struct vm_datastore *entry, const char *outage)
{
	bool was_unavailable;

	pthread_mutex_lock(&mutex);
	unavailable = unavailable ?: json_object();
	was_unavailable = js_flag(unavailable, entry->mountpoint);
	js_bool(unavailable, entry->mountpoint, outage != NULL);
	pthread_mutex_unlock(&mutex);
	if (outage && !was_unavailable)
		hostd_event(h, "datastore.unavailable", entry->name, "%s; its VMs are paused", outage);
	else if (!outage && was_unavailable)
		hostd_event(h, "datastore.available", entry->name, "available again");
}

bool datastore_awaits_remount(const struct vm_datastore_state *d)
{
	return d->managed && d->read_only && d->esxi_used && !has_ro_option(&d->setting);
}

/* A daemon that is only slow is left alone. */
static int keep_mounted(struct hostd *h, struct vm_datastore *entry, struct err *err)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = NULL;
	const struct vm_datastore_state *d;
	struct statvfs st;
	int r;

	if (entry->adding)
		return datastore_complete_addition(h, entry, err);
	d = datastore_look(h, entry, &all);
	if (d->displaced)
		return err_set(err, ERR_BUSY, "another volume is mounted on %s; unmount that", entry->mountpoint);
	if (d->condition == VM_DATASTORE_OFFLINE)
		return datastore_mount(h, entry, err);
	if (d->condition != VM_DATASTORE_UNWATCHED)
		note_availability(h, entry, vm_datastore_outage(d));
	if (d->condition == VM_DATASTORE_ONLINE && datastore_awaits_remount(d) && !d->needs_adoption &&
	    !was_refused_lately(d))
		return datastore_unmount(h, entry, err) ? 0 : datastore_mount(h, entry, err);
	if (d->condition == VM_DATASTORE_FENCED) {
		hostd_event(h, "datastore.fenced", entry->name, "this host was fenced; mounting the datastore again");
		sleep(FENCE_NOTICE_S);
	} else if (d->condition != VM_DATASTORE_UNWATCHED || !statvfs(d->mountpoint, &st) || errno != ENOTCONN) {
		return 0;
	} else {
		hostd_event(h, "datastore.lost", entry->name, "the vmfs-fuse daemon has ended; restarting it");
	}
	r = d->kind->abandon(&h->env, d, err);
	if (r)
		return r;
	return datastore_mount(h, entry, err);
}

const char *datastores_why_read_only(const struct vm_datastore_state *d)
{
	if (!d->managed || !d->read_only || d->needs_adoption || has_ro_option(&d->setting))
		return NULL;
	if (d->refusal)
		return d->refusal;
	if (datastore_awaits_remount(d))
		return "it is adopted, but stays read-only while it is in use; stop the VMs and programs that use it";
	return "it has become read-only; see the log of its vmfs-fuse daemon";
}

/* The alarm for an outage comes from the monitor, which also covers a pass that blocks and datastores that others have
 * mounted. */
static void judge(const struct vm_datastore_state *d, struct hostd_resource *row, char text[PATH_MAX])
{
	row->problem = vm_datastore_outage(d);
	if (row->problem) {
		row->state = HOSTD_RESOURCE_DOWN;
		return;
	}
	row->problem = datastores_why_read_only(d);
	if (row->problem)
		row->alarm = "datastore-read-only";
	else if (d->needs_adoption && !has_ro_option(&d->setting))
		row->problem = path_format(text, "%s it, so it is read-only; allow writing with 'hv datastore adopt'",
					   d->kind ? d->kind->esxi_use : vm_vmfs_kind.esxi_use);
	if (row->problem)
		row->state = HOSTD_RESOURCE_DEGRADED;
}

static bool reconcile(struct hostd_pass *pass)
{
	struct hostd_resource row = { .type = "datastore" };
	VM_DATASTORES_AUTO struct vm_datastores *all = NULL;
	CODEC_AUTO struct vm_datastore entry = { 0 };
	char problem[PATH_MAX];
	struct err err;
	json_t *reported;
	int r;

	if (!vm_datastore_lookup_at(&pass->h->env, pass->name, &entry))
		return true;
	r = keep_mounted(pass->h, &entry, &err);
	if (r && entry.device && *entry.device == '/' && access(entry.device, F_OK))
		hostd_blame_session(&err);
	if (r && !pass->failures)
		hostd_event(pass->h, "datastore.failed", entry.name, "%s", err.msg);
	row.name = entry.name;
	if (r) {
		row.problem = err.msg;
		row.state = HOSTD_RESOURCE_DOWN;
	} else {
		judge(datastore_look(pass->h, &entry, &all), &row, problem);
	}
	if (row.state == HOSTD_RESOURCE_DOWN)
		pass->again_ns = clock_boot_ns() + (r ? CHECK_S : 1) * NS_PER_S;
	reported = hostd_pass_report(pass, row);
	js_bool(reported, "mounted", !r);
	js_str(reported, "mountpoint", entry.mountpoint);
	return !r;
}

static json_t *wanted_datastores(struct hostd *h)
{
	CODEC_AUTO struct vm_host_settings host = vm_host_settings(&h->env);
	json_t *units = host.json ? json_object() : NULL, *entry;
	const char *name;

	json_object_foreach(host.datastores, name, entry)
		json_object_set_new(
			units, js_string(entry, "mountpoint"),
			json_pack("[s, O, b]", name, entry, js_flag(host.adopted, js_string(entry, "uuid") ?: "")));
	return units;
}

const struct hostd_reconciler hostd_datastore_reconciler = {
	.wanted = wanted_datastores,
	.reconcile = reconcile,
	.wakes = HOSTD_WAKE_DEVICES | HOSTD_WAKE_INVENTORY,
	.period_s = CHECK_S,
};

json_t *datastores_problem(const char *mountpoint)
{
	json_auto_t *rows = hostd_resources("datastore");
	json_t *row;
	size_t i;

	json_array_foreach(rows, i, row)
		if (js_is(row, "mountpoint", mountpoint) && !js_flag(row, "mounted"))
			return json_copy(json_object_get(row, "problem"));
	return NULL;
}

struct hostd_unit *datastore_hold(const struct vm_datastore *entry, struct err *err)
{
	struct hostd_unit *unit = hostd_unit_hold(&hostd_datastore_reconciler, entry->mountpoint);

	if (!unit)
		err_set(err, ERR_BUSY, "datastore %s is being mounted or unmounted; try again", entry->name);
	return unit;
}
