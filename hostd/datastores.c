/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Adds, renames and removes the datastores of a host. */
#include <string.h>

#include "common/mounts.h"
#include "hostd/datastore_mounts.h"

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
	r = datastore_complete_addition(h, entry, c->err);
	if (r) {
		(void)datastore_unmount(h, entry, &ignored);
		(void)datastore_remove_entry(c, entry, &ignored);
		return r;
	}
	d = datastore_look(h, entry, &all);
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
	unit = datastore_hold(&entry, c->err);
	if (!unit)
		return -EBUSY;
	r = add_datastore(c, &entry);
	if (!r && may_return && former_mountpoint(c, entry.uuid, former)) {
		r = datastore_unmount_new(hostd_of(c), &entry, c->err);
		if (!r)
			r = datastore_remove_entry(c, &entry, c->err);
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
	const struct vm_datastore_state *d = datastore_look(hostd_of(c), entry, &all);

	if (js_flag(c->args, "force") && d->condition == VM_DATASTORE_STALLED && !d->exports)
		return d->kind->abandon(c->env, d, c->err);
	return datastore_unmount(hostd_of(c), entry, c->err);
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
	unit = datastore_hold(&entry, c->err);
	if (!unit)
		return -EBUSY;
	r = let_go(c, &entry);
	if (!r)
		r = datastore_remove_entry(c, &entry, c->err);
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
