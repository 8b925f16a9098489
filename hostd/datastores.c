/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Datastores.  Those in the host's settings are mounted and kept mounted.  A datastore that ESXi has used is mounted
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
#include "hostd/private.h"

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

int hostd_check_writable(struct hostd *h, const char *path, struct err *err)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = vm_datastores_survey(&h->env, path);
	int r = vm_datastores_enter(all, path, err);
	const struct vm_datastore_state *d;
	char real[PATH_MAX];

	if (r || !path_resolve_existing(path, real))
		return r;
	if (strcmp(real, path) != 0) {
		vm_datastores_put(&all);
		all = vm_datastores_survey(&h->env, real);
	}
	d = vm_datastores_at(all, real);
	r = vm_datastores_enter(all, real, err);
	if (r || !d)
		return r;
	if (!vm_datastore_is_usable(d, VM_DATASTORE_READ))
		return err_set(err, ERR_GONE,
			       "the vmfs-fuse daemon of %s does not answer in %s; mount the datastore again",
			       d->mountpoint, h->env.control_dirs[0]);
	if (d->needs_adoption)
		return err_set(err, ERR_REFUSED,
			       "%s the datastore at %s; unmount it on all ESXi hosts, then allow "
			       "writing with 'hv datastore adopt %s'",
			       d->kind->esxi_use, d->mountpoint, d->uuid);
	if (d->refusal)
		return err_set(err, ERR_REFUSED, "the datastore at %s is read-only: %s", d->mountpoint, d->refusal);
	return 0;
}

/* ---- mounting ---- */

/* The state of an entry, which is offline if the entry has just been removed.  It is valid as long as *@all. */
static const struct vm_datastore_state *look(struct hostd *h, const struct vm_datastore *entry,
					     struct vm_datastores **all)
{
	static const struct vm_datastore_state absent = { .condition = VM_DATASTORE_OFFLINE };
	const struct vm_datastore_state *d;

	vm_datastores_put(all);
	*all = vm_datastores_survey(&h->env, entry->mountpoint);
	d = vm_datastores_at(*all, entry->mountpoint);
	return d && str_equal(d->mountpoint, entry->mountpoint) ? d : &absent;
}

static int mount_as(struct hostd *h, const struct vm_datastore *entry, enum vm_mount_mode mode, struct err *err)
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

/* Another volume at the entry's mount point stays. */
static int unmount(struct hostd *h, const struct vm_datastore *entry, struct err *err)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = NULL;
	const struct vm_datastore_state *d = look(h, entry, &all);

	return d->condition == VM_DATASTORE_OFFLINE ? 0 : d->kind->unmount(&h->env, d, err);
}

/* Only the daemon's own look at a new mount can keep it busy, but that takes a while on a large volume. */
static int unmount_new(struct hostd *h, const struct vm_datastore *entry, struct err *err)
{
	const uint64_t deadline_ns = clock_boot_ns() + UNMOUNT_PATIENCE_S * NS_PER_S;
	VM_DATASTORES_AUTO struct vm_datastores *all = NULL;
	const struct vm_datastore_state *d;
	int r;

	do {
		d = look(h, entry, &all);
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
	const int r = mount_as(h, entry, VM_MOUNT_READ_ONLY, err);
	const struct vm_datastore_state *d;

	if (r)
		return r;
	d = look(h, entry, &all);
	entry->uuid = d->uuid ?: uuid_of_twin(h, d, &others);
	entry->esxi_used = !d->details || d->esxi_used;
	codec_keep(&vm_datastore_codec, entry);
	return unmount_new(h, entry, err);
}

static bool has_ro_option(const struct vm_datastore *entry)
{
	char options[PATH_MAX];

	path_format(options, "%s", entry->options ?: "");
	return hasmntopt(&(struct mntent){ .mnt_opts = options }, "ro");
}

static int remount_writable(struct hostd *h, const struct vm_datastore *entry, struct err *err)
{
	int r = unmount_new(h, entry, err);

	if (!r)
		r = mount_as(h, entry, awaits_adoption(h, entry) ? VM_MOUNT_ADOPTING : VM_MOUNT_WRITABLE, err);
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

/* From now on, the volume decides whether it is adopted. */
static void note_adoption(struct hostd *h, const struct vm_datastore_state *d)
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
	int r = unmount_new(h, entry, err);
	const struct vm_datastore_state *d;
	struct err cause;

	if (r || !mount_as(h, entry, VM_MOUNT_ADOPTING, &cause))
		return r;
	r = mount_as(h, entry, VM_MOUNT_AS_POSSIBLE, err);
	d = look(h, entry, &all);
	if (r || !d->details)
		return r;
	note_adoption(h, d);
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

/* Device names can change, so the volume must be the one that was added. */
static int mount_datastore(struct hostd *h, const struct vm_datastore *entry, struct err *err)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = NULL;
	int r = mount_as(h, entry, VM_MOUNT_AS_POSSIBLE, err);
	const struct vm_datastore_state *d;

	if (r)
		return r;
	d = look(h, entry, &all);
	if (d->displaced || (d->details && !str_equal(entry->uuid, d->uuid))) {
		(void)unmount_new(h, entry, err);
		return err_set(
			err, ERR_REFUSED,
			"the device of datastore %s now holds another volume; remove the datastore and add it again",
			entry->name);
	}
	if (d->read_only && !d->needs_adoption && !d->refusal && !has_ro_option(entry)) {
		r = d->kind->is_probed ? remount_probed(h, entry, err) : remount_writable(h, entry, err);
		d = look(h, entry, &all);
	}
	if (r)
		return r;
	if (d->refusal)
		note_refusal(entry);
	if (d->details && !d->read_only && (d->adopted || awaits_adoption(h, entry)))
		note_adoption(h, d);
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

static int remove_entry(const struct vm_call *c, const struct vm_datastore *entry, struct err *err)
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

/* The entry is saved first, with the flag "adding", so that a new daemon completes what the last one began. */
static int complete_addition(struct hostd *h, struct vm_datastore *entry, struct err *err)
{
	CODEC_AUTO struct vm_datastore other = { 0 };
	int r = unmount(h, entry, err);

	if (!r)
		r = probe(h, entry, err);
	if (!r && vm_datastore_lookup(&h->env, entry->uuid, &other) && str_equal(other.uuid, entry->uuid))
		r = err_set(
			err, ERR_EXISTS,
			"this host already has the volume, as the datastore \"%s\"; a copy needs its own ID first (%s)",
			other.name,
			vm_datastore_kind_of(entry) == &vm_nfs_kind ? "delete its .lunette" : "vmfs resignature");
	if (!r)
		r = mount_datastore(h, entry, err);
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

/* It was mounted before its adoption. */
static bool awaits_remount(const struct vm_datastore_state *d)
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
		return complete_addition(h, entry, err);
	d = look(h, entry, &all);
	if (d->displaced)
		return err_set(err, ERR_BUSY, "another volume is mounted on %s; unmount that", entry->mountpoint);
	if (d->condition == VM_DATASTORE_OFFLINE)
		return mount_datastore(h, entry, err);
	if (d->condition != VM_DATASTORE_UNWATCHED)
		note_availability(h, entry, vm_datastore_outage(d));
	if (d->condition == VM_DATASTORE_ONLINE && awaits_remount(d) && !d->needs_adoption && !was_refused_lately(d))
		return unmount(h, entry, err) ? 0 : mount_datastore(h, entry, err);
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
	return mount_datastore(h, entry, err);
}

const char *datastores_why_read_only(const struct vm_datastore_state *d)
{
	if (!d->managed || !d->read_only || d->needs_adoption || has_ro_option(&d->setting))
		return NULL;
	if (d->refusal)
		return d->refusal;
	if (awaits_remount(d))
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
		judge(look(pass->h, &entry, &all), &row, problem);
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

/* ---- operations ---- */

static struct hostd_unit *hold(const struct vm_datastore *entry, struct err *err)
{
	struct hostd_unit *unit = hostd_unit_hold(&hostd_datastore_reconciler, entry->mountpoint);

	if (!unit)
		err_set(err, ERR_BUSY, "datastore %s is being mounted or unmounted; try again", entry->name);
	return unit;
}

/* Resolves the symbolic links above @dir, without touching what may be mounted on it. */
static char *real_mountpoint(const char *dir, char real[PATH_MAX])
{
	MEM_AUTO char *parent = path_dirname(dir);
	char above[PATH_MAX];

	if (parent && realpath(parent, above) && strcmp(above, "/") != 0)
		return path_format(real, "%s/%s", above, path_basename(dir));
	return path_format(real, "%s", dir);
}

/* Do VMs or backups still wait at @mountpoint for the volume that was removed from it? */
static bool is_awaited(struct vm_call *c, const char *mountpoint)
{
	const struct vm_thing thing = { .kind = VM_THING_DATASTORE, .mountpoint = mountpoint };
	CODEC_AUTO struct vm_host_settings host = vm_host_settings(c->env);
	VM_USERS_AUTO struct vm_users users = { 0 };

	return js_string(host.former_datastores, mountpoint) && (vm_users_find(c, &thing, &users) || users.n);
}

static bool is_free(void *call, const char *dir)
{
	struct vm_call *c = call;
	char real[PATH_MAX];

	return !vm_datastore_lookup_at(c->env, real_mountpoint(dir, real), NULL) && !is_awaited(c, real);
}

/* Returns the mount point at which the users of the volume @uuid wait for it, or NULL. */
static char *former_mountpoint(struct vm_call *c, const char *uuid, char mountpoint[PATH_MAX])
{
	CODEC_AUTO struct vm_host_settings host = vm_host_settings(c->env);
	const char *dir;
	json_t *removed;

	json_object_foreach(host.former_datastores, dir, removed)
		if (str_equal(json_string_value(removed), uuid) && !mnt_point_name(dir, mountpoint) &&
		    is_awaited(c, dir))
			return path_format(mountpoint, "%s", dir);
	return NULL;
}

static int prepare_mountpoint(struct vm_call *c, const char *wanted, char mountpoint[PATH_MAX])
{
	int r;

	if (mnt_point_name(wanted, mountpoint) ||
	    vm_datastore_lookup_at(c->env, real_mountpoint(wanted, mountpoint), NULL))
		return err_set(c->err, ERR_EXISTS, "the mount point %s is in use; choose another", wanted);
	r = vm_make_private_dir(wanted, c->err);
	if (!r && !realpath(wanted, mountpoint))
		r = err_sys(c->err, errno, "cannot use the mount point %s", wanted);
	return r;
}

static int add_datastore(struct vm_call *c, struct vm_datastore *entry)
{
	const struct vm_settings_change change = { .section = &vm_datastore_section,
						   .name = js_string(c->args, "name"),
						   .mode = VM_SETTINGS_ADD,
						   .record = entry };
	VM_DATASTORES_AUTO struct vm_datastores *all = NULL;
	struct hostd *h = hostd_of(c);
	const struct vm_datastore_state *d;
	struct err ignored;
	int r;

	if (vm_datastore_lookup_at(c->env, entry->mountpoint, NULL))
		return err_set(c->err, ERR_EXISTS, "the mount point %s is in use; choose another", entry->mountpoint);
	r = vm_settings_change(c, &change);
	if (r)
		return r;
	r = complete_addition(h, entry, c->err);
	if (r) {
		(void)unmount(h, entry, &ignored);
		(void)remove_entry(c, entry, &ignored);
		return r;
	}
	d = look(h, entry, &all);
	if (d->mountpoint)
		datastore_describe(h, d, c->result);
	if (d->needs_adoption)
		vm_warn(c,
			"%s this datastore, so it is read-only; "
			"to write to it, unmount it on all ESXi hosts and run 'hv datastore adopt'",
			d->kind->esxi_use);
	return 0;
}

/* With @may_return, a volume that is awaited elsewhere is removed again, and @wanted receives that mount point. */
static int add_at(struct vm_call *c, char wanted[PATH_MAX], bool may_return)
{
	CODEC_AUTO struct vm_datastore entry = { 0 };
	char mountpoint[PATH_MAX], former[PATH_MAX];
	int r = prepare_mountpoint(c, wanted, mountpoint);
	struct hostd_unit *unit;

	if (r)
		return r;
	codec_update(&vm_datastore_codec, &entry, c->args);
	entry.kind = vm_datastore_kind_for(entry.device)->name;
	entry.mountpoint = mountpoint;
	entry.adding = true;
	unit = hold(&entry, c->err);
	if (!unit)
		return -EBUSY;
	r = add_datastore(c, &entry);
	if (!r && may_return && former_mountpoint(c, entry.uuid, former)) {
		r = unmount_new(hostd_of(c), &entry, c->err);
		if (!r)
			r = remove_entry(c, &entry, c->err);
		path_format(wanted, "%s", former);
		json_object_clear(c->result);
	}
	hostd_unit_release(unit);
	return r;
}

/*
 * The default mount point can belong to a datastore that was renamed, or to one whose VMs have stayed registered.  No
 * other volume gets it then, or their paths would lead there.
 */
static int op_add(struct vm_call *c)
{
	const char *name = js_string(c->args, "name"), *given = js_string(c->args, "mountpoint");
	char standard[PATH_MAX], first[PATH_MAX], wanted[PATH_MAX];
	int r = vm_datastore_check_name(c->env, name, NULL, c->err);

	if (!r)
		r = vm_datastore_check_device(js_string(c->args, "device"), c->err);
	if (r)
		return r;
	if (given)
		return add_at(c, path_format(wanted, "%s", given), false);
	r = vm_directory_choose(path_format(standard, VM_VOLUMES_DIR "/%s", name), is_free, c, first, c->err);
	if (!r)
		r = add_at(c, path_format(wanted, "%s", first), true);
	if (!r && strcmp(wanted, first) != 0)
		r = add_at(c, wanted, false);
	return r;
}

static int find_entry(struct vm_call *c, struct vm_datastore *entry)
{
	const char *given = js_string(c->args, "name");

	if (vm_datastore_lookup(c->env, given, entry) && entry->mountpoint)
		return 0;
	return err_set(c->err, ERR_NOT_FOUND, "this host has no datastore \"%s\"; see 'hv datastore list'", given);
}

/* The storage of a lost LUN never answers again. */
static int let_go(struct vm_call *c, const struct vm_datastore *entry)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = NULL;
	const struct vm_datastore_state *d = look(hostd_of(c), entry, &all);

	if (js_flag(c->args, "force") && d->condition == VM_DATASTORE_STALLED && !d->exports)
		return d->kind->abandon(c->env, d, c->err);
	return unmount(hostd_of(c), entry, c->err);
}

static int op_remove(struct vm_call *c)
{
	CODEC_AUTO struct vm_datastore entry = { 0 };
	struct vm_thing thing = { .kind = VM_THING_DATASTORE };
	struct hostd_unit *unit;
	char what[PATH_MAX];
	int r = find_entry(c, &entry);

	if (r)
		return r;
	thing.id = entry.uuid;
	thing.mountpoint = entry.mountpoint;
	r = vm_thing_check_unused(c, &thing, path_format(what, "cannot remove the datastore \"%s\"", entry.name));
	if (r)
		return r;
	unit = hold(&entry, c->err);
	if (!unit)
		return -EBUSY;
	r = let_go(c, &entry);
	if (!r)
		r = remove_entry(c, &entry, c->err);
	hostd_unit_release(unit);
	return r;
}

static int save_name(struct vm_call *c, struct vm_host_settings *host)
{
	const char *name = js_string(c->args, "to");
	json_auto_t *names = json_pack("{s:s}", js_string(c->result, "uuid"), name), *refused = json_object();

	vm_datastores_rename(host, names, refused);
	if (!json_object_size(names))
		return err_set(c->err, ERR_EXISTS, "another datastore is called \"%s\"; choose another name", name);
	return 0;
}

/* A volume has one name in a cluster. */
static int op_rename(struct vm_call *c)
{
	const char *name = js_string(c->args, "to");
	CODEC_AUTO struct vm_datastore entry = { 0 };
	int r = find_entry(c, &entry);

	if (!r && !entry.uuid)
		r = err_set(c->err, ERR_BUSY, "datastore %s is being added; try again", entry.name);
	if (!r)
		r = vm_datastore_check_name(c->env, name, entry.uuid, c->err);
	if (r)
		return r;
	if (vm_is_clustered(c->env))
		return vm_run_step(c, "cluster.datastore.rename",
				   json_pack("{s:s, s:s}", "name", entry.uuid, "to", name));
	js_str(c->result, "uuid", entry.uuid);
	js_str(c->result, "name", name);
	if (str_equal(entry.name, name))
		return 0;
	r = vm_host_settings_edit(c, save_name);
	if (!r)
		hostd_event(hostd_of(c), "datastore.renamed", name, "renamed from %s", entry.name);
	return r;
}

static int save_adoption(struct vm_call *c, struct vm_host_settings *state)
{
	js_bool(vm_host_settings_object(state, &state->adopted), js_string(c->result, "uuid"), true);
	json_object_del(state->adopted_on_disk, js_string(c->result, "uuid"));
	return 0;
}

/* Nothing is saved before the server has accepted the adoption, because a cluster would spread that. */
static int adopt_probed(struct vm_call *c, const struct vm_datastore *entry)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = NULL;
	struct hostd *h = hostd_of(c);
	const int r = mount_as(h, entry, VM_MOUNT_ADOPTING, c->err);
	const struct vm_datastore_state *d;
	struct err ignored;

	if (r) {
		err_wrap(c->err, "cannot adopt %s", entry->name);
		(void)mount_datastore(h, entry, &ignored);
		return r;
	}
	d = look(h, entry, &all);
	if (d->details)
		note_adoption(h, d);
	hostd_event(h, "datastore.mounted", entry->name, "mounted on %s", entry->mountpoint);
	return 0;
}

/* The reconciler may have mounted it again while the unit was awaited. */
static int remount_adopted(struct vm_call *c, const struct vm_datastore *entry)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = NULL;
	struct hostd *h = hostd_of(c);
	const struct vm_datastore_state *d = look(h, entry, &all);
	const bool remounts = awaits_remount(d);
	int r = remounts ? unmount(h, entry, c->err) : 0;

	if (!r && remounts && d->kind->is_probed)
		return adopt_probed(c, entry);
	if (!r)
		r = vm_host_settings_edit(c, save_adoption);
	if (!r && remounts)
		r = mount_datastore(h, entry, c->err);
	return r;
}

static int adopt(struct vm_call *c, const struct vm_datastore_state *d)
{
	CODEC_AUTO struct vm_datastore entry = { 0 };
	struct hostd_unit *unit;
	int r;

	js_str(c->result, "uuid", d->uuid);
	if (d->adopted && !d->read_only)
		return 0;
	if (!d->managed && d->esxi_used && d->read_only)
		return err_set(c->err, ERR_REFUSED,
			       "cannot adopt %s: the host daemon has not mounted it; mount it again with -o adopt",
			       d->mountpoint);
	if (!d->managed || !vm_datastore_lookup_at(c->env, d->mountpoint, &entry))
		return vm_host_settings_edit(c, save_adoption);
	unit = hold(&entry, c->err);
	if (!unit)
		return -EBUSY;
	r = remount_adopted(c, &entry);
	hostd_unit_release(unit);
	return r;
}

/* Takes a name, or the mount point, label or UUID of any mounted datastore. */
static int op_adopt_here(struct vm_call *c)
{
	const char *given = js_string(c->args, "name");
	VM_DATASTORES_AUTO struct vm_datastores *all = NULL;
	CODEC_AUTO struct vm_datastore entry = { 0 };
	const struct vm_datastore_state *d;
	char mountpoint[PATH_MAX];
	int r = 0;

	if (vm_datastore_lookup(c->env, given, &entry) && entry.mountpoint)
		path_format(mountpoint, "%s", entry.mountpoint);
	else
		r = vm_resolve_dir(c, given, mountpoint);
	if (r)
		return r;
	all = vm_datastores_survey(c->env, mountpoint);
	d = vm_datastores_at(all, mountpoint);
	if (!d || !d->uuid || strcmp(d->mountpoint, mountpoint) != 0)
		return err_set(c->err, ERR_GONE,
			       "cannot adopt %s: it is not a mounted datastore; see 'hv datastore list'", mountpoint);
	return adopt(c, d);
}

static int op_adopt(struct vm_call *c)
{
	const int r = op_adopt_here(c);

	if (r || !vm_is_clustered(c->env))
		return r;
	return vm_run_step(c, "peer.adoption", json_pack("{s:s}", "uuid", js_string(c->result, "uuid")));
}

/* A read-only mount has no heartbeat. */
static int find_mounts(struct vm_call *c, const struct vm_thing *thing, struct vm_users *users)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = NULL;

	if (thing->kind != VM_THING_VOLUME)
		return 0;
	all = vm_datastores_survey(c->env, NULL);
	VM_DATASTORES_FOREACH(all, d)
		if (str_equal(d->uuid, thing->id))
			vm_users_add(users, &(struct vm_user){ .noun = "the mount at",
							       .name = d->mountpoint,
							       .remedy = "unmount it first" });
	return 0;
}
VM_REGISTER_USERS(find_mounts)

const struct vm_arg hostd_datastore_args[] = {
	{ "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL },
	{ "device", VM_ARG_DEVICE, VM_ARG_MAIN, "DEVICE", NULL },
	{ "mountpoint", VM_ARG_PATH, VM_ARG_LOCAL, "DIR", "mount point (default: /vmfs/volumes/NAME)" },
	{ "options", VM_ARG_MOUNT_OPTIONS, VM_ARG_SHORT, "OPTIONS", "mount options of vmfs-fuse(8)" },
	VM_HOST_OPTION,
	{ 0 },
};

static const struct vm_op operations[] = {
	{ .name = "datastore.add",
	  .summary = "mount a VMFS volume or an NFS share now and at every boot\n\n"
		     "The DEVICE of a share is nfs://SERVER/PATH or SERVER:/PATH.",
	  .args = hostd_datastore_args,
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .host = VM_HOST_NAMED,
	  .run = op_add },
	{ .name = "datastore.adopt",
	  .summary = "allow writing to a datastore that ESXi has used, or to an NFS share",
	  .args = VM_ARGS({ "name", VM_ARG_DATASTORE, VM_ARG_MAIN, "DATASTORE", NULL }, VM_HOST_OPTION),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .host = VM_HOST_NAMED,
	  .run = op_adopt },
	{ .name = "peer.adopt",
	  .args = VM_ARGS(VM_ARG("name", VM_ARG_DATASTORE, VM_ARG_REQUIRED)),
	  .flags = VM_OP_CHANGES | VM_OP_UNRECORDED,
	  .run = op_adopt_here },
	{ .name = "datastore.rename",
	  .summary = "rename a datastore; its mount point stays",
	  .args = VM_ARGS({ "name", VM_ARG_TEXT, VM_ARG_MAIN, "DATASTORE", NULL },
			  { "to", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL }, VM_HOST_OPTION),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .host = VM_HOST_NAMED,
	  .run = op_rename },
	{ .name = "datastore.remove",
	  .summary = "unmount a datastore and forget it; its data stays",
	  .args = VM_ARGS({ "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL }, VM_FORCE_REMOVAL, VM_HOST_OPTION),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .host = VM_HOST_NAMED,
	  .run = op_remove },
};
VM_REGISTER(operations)
