/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Allows writing to a datastore that ESXi has used, or to a share.  Until then, operations that write are refused. */
#include <string.h>

#include "hostd/datastore_mounts.h"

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
	const int r = datastore_mount_as(h, entry, VM_MOUNT_ADOPTING, c->err);
	const struct vm_datastore_state *d;
	struct err ignored;

	if (r) {
		err_wrap(c->err, "cannot adopt %s", entry->name);
		(void)datastore_mount(h, entry, &ignored);
		return r;
	}
	d = datastore_look(h, entry, &all);
	if (d->details)
		datastore_note_adoption(h, d);
	hostd_event(h, "datastore.mounted", entry->name, "mounted on %s", entry->mountpoint);
	return 0;
}

/* The reconciler may have mounted it again while the unit was awaited. */
static int remount_adopted(struct vm_call *c, const struct vm_datastore *entry)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = NULL;
	struct hostd *h = hostd_of(c);
	const struct vm_datastore_state *d = datastore_look(h, entry, &all);
	const bool remounts = datastore_awaits_remount(d);
	int r = remounts ? datastore_unmount(h, entry, c->err) : 0;

	if (!r && remounts && d->kind->is_probed)
		return adopt_probed(c, entry);
	if (!r)
		r = vm_host_settings_edit(c, save_adoption);
	if (!r && remounts)
		r = datastore_mount(h, entry, c->err);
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
	unit = datastore_hold(&entry, c->err);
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

static const struct vm_op operations[] = {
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
};
VM_REGISTER(operations)
