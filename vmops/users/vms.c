/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The VMs that use a file, a datastore or a network.  This host reads the VMs that it can, and asks the other hosts
 * about the rest.  A VM that no host can read counts with what it was last known to use.
 */
#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>

#include "vmops/private.h"

struct search {
	struct vm_call *c;
	const struct vm_thing *thing;
	struct vm_users *users;
	struct vm_registry *registry;
	const struct vm_datastores *datastores;
	json_t *unread; /* its keys are the IDs of the VMs that no host has read */
};

static const struct codec_field user_fields[] = {
	CODEC_FIELD(struct vm_user, noun, 0),	     CODEC_FIELD(struct vm_user, name, 0),
	CODEC_FIELD(struct vm_user, remedy, 0),	     CODEC_FIELD(struct vm_user, path, 0),
	CODEC_FIELD(struct vm_user, essential, 0),   CODEC_FIELD(struct vm_user, vmx, 0),
	CODEC_FIELD(struct vm_user, running, 0),     CODEC_FIELD(struct vm_user, registered, 0),
	CODEC_FIELD(struct vm_user, borrowed, 0),    CODEC_FIELD(struct vm_user, medium, 0),
	CODEC_FIELD(struct vm_user, dispensable, 0), CODEC_FIELD(struct vm_user, uid, 0),
};
static const struct codec user_codec = CODEC(struct vm_user, user_fields);

/* ---- which VMs to read ---- */

static void add_vms_in(json_t *vms, const struct snap_refs *refs, const char *dir, bool descend)
{
	json_auto_t *names = snap_refs_exclude(refs, dir) ? NULL : list_directory(dir);
	char path[PATH_MAX];
	json_t *name;
	size_t i;

	json_array_foreach(names, i, name) {
		path_format(path, "%s/%s", dir, json_string_value(name));
		if (vm_is_config(path))
			json_object_set_nocheck(vms, path, json_true());
		else if (descend && *json_string_value(name) != '.')
			add_vms_in(vms, refs, path, false);
	}
}

static void drop_excluded(json_t *vms, const struct snap_refs *refs)
{
	const char *vmx;
	json_t *unused;
	void *next;

	json_object_foreach_safe(vms, next, vmx, unused) {
		MEM_AUTO char *dir = path_dirname(vmx);

		if (dir && snap_refs_exclude(refs, dir))
			json_object_del(vms, vmx);
	}
}

/* Does @paths have a file that could be the medium of a drive, or the output of a port? */
static bool has_media(json_t *paths)
{
	const char *path;
	json_t *unused;

	json_object_foreach(paths, path, unused)
		if (fnmatch("?(*/vmware*.log|*.@(vmdk|vmx|vmtx|vmxf|vms[dns]|vmem|vmstate|nvram|efivars|tpm|hlog))",
			    path, FNM_EXTMATCH))
			return true;
	return false;
}

/* Adds the VMs in the directories of the thing's files, and those at the top of a datastore.  Drops those that the
 * index of references excludes. */
static void add_neighbours(const struct search *s, json_t *vms)
{
	json_auto_t *dirs = json_object();
	struct snap_refs *refs;
	const char *key;
	json_t *entry;

	json_object_foreach(s->thing->paths, key, entry) {
		MEM_AUTO char *dir = path_dirname(key);

		json_object_set_nocheck(dirs, dir, json_true());
	}
	/* The index is read from every datastore, so the job must not outwait one that fails. */
	VM_DATASTORES_FOREACH(s->datastores, d) {
		const bool has_view = s->c->vmx && path_below(s->c->vmx, d->mountpoint);
		const bool is_entered = !vm_datastores_enter(s->datastores, d->mountpoint, NULL);

		if (is_entered && !has_view && vm_datastore_is_usable(d, VM_DATASTORE_READ))
			vm_view_datastore(s->c, d->mountpoint);
	}
	refs = snap_refs_load(s->c->store, has_media(s->thing->paths));
	json_object_foreach(dirs, key, entry) {
		snap_refs_add_target(refs, key);
		add_vms_in(vms, refs, key, false);
	}
	VM_DATASTORES_FOREACH(s->datastores, d)
		if (vm_datastore_is_usable(d, VM_DATASTORE_READ) &&
		    !vm_datastores_enter(s->datastores, d->mountpoint, NULL))
			add_vms_in(vms, refs, d->mountpoint, true);
	drop_excluded(vms, refs);
	snap_refs_free(refs);
}

static bool can_read(const struct search *s, const struct vm_registration *vm)
{
	if (vm->elsewhere || vm_datastores_error(s->datastores, vm->vmx, NULL))
		return false;
	return !vm->shared || vm_datastores_at(s->datastores, vm->vmx);
}

/* ---- one VM ---- */

static const char *remedy_for(const struct vm_thing *thing, const struct vm_user *user)
{
	if (thing->kind == VM_THING_NETWORK)
		return "move the NICs to another network first";
	if (thing->kind == VM_THING_DATASTORE && user->running)
		return "move the running VMs to another datastore, or stop them, first";
	if (thing->kind == VM_THING_DATASTORE)
		return "move or unregister the VMs, or detach their disks and images, first";
	if (user->borrowed)
		return "delete the linked clone first";
	if (vm_thing_has(thing, user->vmx) && !user->running)
		return "delete or unregister the VM instead";
	return user->running ? "power the VM off first" : "remove it from the VM, or delete the VM, first";
}

static void add_user(const struct search *s, struct vm_user user)
{
	user.noun = "VM";
	user.name = user.name ?: user.vmx;
	user.remedy = user.remedy ?: remedy_for(s->thing, &user);
	user.essential = user.running && s->thing->kind != VM_THING_NETWORK;
	vm_users_add(s->users, &user);
}

/* A host that gives up a datastore disturbs no VM that runs elsewhere. */
static bool counts_other_hosts(const struct vm_thing *thing)
{
	return thing->kind != VM_THING_DATASTORE || thing->everywhere;
}

static bool is_running(const struct search *s, const char *vmx)
{
	char host[256];

	if (vm_is_supervised(s->c->env, vmx))
		return true;
	return counts_other_hosts(s->thing) && !vm_datastores_error(s->datastores, vmx, NULL) &&
	       vm_remote_owner(s->c->env, vmx, host, sizeof(host));
}

static bool awaits_upload(const char *vmx)
{
	DICT_AUTO struct dict *config = NULL;

	return !hv_dict_read(vmx, &config, NULL) && dict_get(config, KEY_INCOMPLETE);
}

static struct vm_user describe_vm(const struct search *s, const char *vmx)
{
	const struct vm_registration *vm = vm_registry_at(s->registry, vmx);
	struct vm_user user = { .vmx = vmx, .name = vm ? vm->name : NULL, .uid = vm ? vm->uid : NULL };

	user.running = is_running(s, vmx);
	user.registered = user.name && (s->thing->kind != VM_THING_FILES || !awaits_upload(vmx));
	return user;
}

/* The user that stands for a VM whose files cannot be read. */
static struct vm_user describe_unread(const struct search *s, const struct vm_registration *vm)
{
	char key[PATH_MAX];
	VM_RECORD_AUTO struct vm_record record =
		vm_table_get(s->c->env->vms, vm->elsewhere ? vm_table_foreign_key(key, vm->host, vm->vmx) : vm->vmx);
	const enum vm_state state = vm_record_state(&record);

	return (struct vm_user){
		.name = vm->name,
		.vmx = vm->vmx,
		.uid = vm->uid,
		.registered = true,
		.running = counts_other_hosts(s->thing) && (state == VM_STATE_ON || state == VM_STATE_PAUSED),
		.remedy = "make the inaccessible VM available again, or unregister it, first",
	};
}

static void add_remembered(const struct search *s, const struct vm_registration *vm)
{
	json_auto_t *uses = vm_uses_recall(s->c->env, vm->uid);
	const char *path;
	json_t *use;

	json_object_foreach(json_object_get(uses, "files"), path, use) {
		struct vm_user user;

		/* The same path outside a datastore is another file on another host. */
		if (!vm_thing_has(s->thing, path) || (vm->elsewhere && !vm_datastores_at(s->datastores, path)))
			continue;
		user = describe_unread(s, vm);
		user.path = path;
		user.borrowed = js_flag(use, "borrowed");
		user.medium = js_flag(use, "medium");
		add_user(s, user);
	}
}

/* The state files are those that only VMware reads. */
static bool is_dispensable(const struct vm_file_entry *f)
{
	return f->kind == VM_FILE_OUTPUT ||
	       (f->kind == VM_FILE_STATE && !fnmatch("*.@(log|hlog|nvram|vmss|vmem|vmxf)", f->path, FNM_EXTMATCH));
}

static void note_unread(const struct search *s, const char *vmx)
{
	const struct vm_registration *vm = vm_registry_at(s->registry, vmx);

	if (vm)
		js_bool(s->unread, vm->uid, true);
}

static int read_vm(const struct search *s, const char *vmx)
{
	VM_FILES_AUTO struct vm_files files = { 0 };
	struct vm_user user = { 0 };
	int r;

	if (str_equal(vmx, s->c->vmx))
		return 0;
	/* That also holds if the .vmx is damaged. */
	if (vm_thing_has(s->thing, vmx)) {
		user = describe_vm(s, vmx);
		user.path = vmx;
		add_user(s, user);
		if (s->thing->kind == VM_THING_DATASTORE)
			return 0;
	}
	r = vm_files_collect(s->c, s->datastores, vmx, NULL, &files);
	if (r == -ENOMEM)
		return r;
	if (r)
		note_unread(s, vmx);
	for (const struct vm_file_entry *f = files.entry; f < files.entry + files.n; f++) {
		if (!vm_thing_has(s->thing, f->path) || str_equal(f->path, vmx))
			continue;
		if (f->kind == VM_FILE_DIRECTORY && s->thing->kind == VM_THING_FILES)
			continue;
		if (!user.vmx)
			user = describe_vm(s, vmx);
		user.path = f->path;
		user.borrowed = f->borrowed;
		user.medium = f->kind == VM_FILE_MEDIA;
		user.dispensable = is_dispensable(f);
		add_user(s, user);
	}
	return 0;
}

static int read_vms(const struct search *s, json_t *vms)
{
	const char *vmx;
	json_t *unused;
	int r = 0;

	json_object_foreach(vms, vmx, unused)
		if (!r)
			r = read_vm(s, vmx);
	return r;
}

/* ---- linked clones are noted at their parent, so they are found even if no host has their datastore ---- */

struct children {
	const struct search *s;
	const char *parent;
};

static bool is_explained(const struct vm_users *users, const char *parent, bool borrowed)
{
	for (size_t i = 0; i < users->n; i++)
		if (str_equal(users->user[i].path, parent) && (users->user[i].borrowed || !borrowed))
			return true;
	return false;
}

static bool add_child(void *ctx, const char *child)
{
	const struct children *k = ctx;
	const struct search *s = k->s;
	const bool borrowed = !same_directory(child, k->parent);
	char real[PATH_MAX];

	if (vm_thing_has(s->thing, realpath(child, real)) || is_explained(s->users, k->parent, borrowed))
		return true;
	vm_users_add(s->users, &(struct vm_user){ .noun = "the delta disk",
						  .name = child,
						  .remedy = borrowed ? "delete the linked clone first" : NULL,
						  .path = k->parent,
						  .vmx = child,
						  .borrowed = borrowed });
	return true;
}

static void add_children(const struct search *s)
{
	const char *path;
	json_t *unused;

	json_object_foreach(s->thing->paths, path, unused)
		if (str_ends_nocase(path, ".vmdk"))
			(void)snap_children(s->c->store, path, add_child, &(struct children){ s, path }, NULL);
}

/* ---- VMs that this host cannot read ---- */

/* Reads those of the "vms", an object whose keys are IDs, that this host can, and returns their IDs in "read". */
static int op_peer_users(struct vm_call *c)
{
	const struct vm_thing thing = { .kind = js_string(c->args, "mountpoint") ? VM_THING_DATASTORE : VM_THING_FILES,
					.mountpoint = js_string(c->args, "mountpoint"),
					.everywhere = true,
					.paths = json_object_get(c->args, "paths") };
	VM_DATASTORES_AUTO struct vm_datastores *datastores = vm_datastores_survey(c->env, NULL);
	json_auto_t *vms = json_object(), *unread = json_object();
	json_t *read = js_obj(c->result, "read"), *list = js_arr(c->result, "users");
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	VM_USERS_AUTO struct vm_users users = { 0 };
	const struct search s = { c, &thing, &users, registry, datastores, unread };
	const char *uid;
	json_t *unused;
	int r;

	VM_REGISTRY_FOREACH(registry, vm) {
		if (!json_object_get(json_object_get(c->args, "vms"), vm->uid) || !can_read(&s, vm))
			continue;
		js_bool(read, vm->uid, true);
		json_object_set(vms, vm->vmx, json_true());
	}
	r = read_vms(&s, vms);
	json_object_foreach(unread, uid, unused)
		json_object_del(read, uid);
	/* The same path outside a datastore is another file on the host that asks. */
	for (size_t i = 0; i < users.n; i++)
		if (vm_datastores_at(datastores, users.user[i].path))
			json_array_append_new(list, codec_encode(&user_codec, &users.user[i]));
	return r;
}

static const struct vm_op operations[] = {
	{ .name = "peer.users",
	  .args = VM_ARGS(VM_ARG("vms", VM_ARG_OBJECT, VM_ARG_REQUIRED), VM_ARG("paths", VM_ARG_OBJECT, 0),
			  VM_ARG("mountpoint", VM_ARG_TEXT, 0)),
	  .run = op_peer_users },
};
VM_REGISTER(operations)

/* Removes the VMs that a host has read from the unread ones. */
static void ask_other_hosts(const struct search *s)
{
	json_auto_t *calls = NULL;
	json_t *call, *item;
	struct vm_user user;
	const char *uid;
	size_t i, k;

	mnt_view_end();
	calls = s->c->env->cluster->ask_all("peer.users",
					    json_pack("{s:o, s:O*, s:s*}", "vms", json_copy(s->unread), "paths",
						      s->thing->paths, "mountpoint", s->thing->mountpoint));
	json_array_foreach(calls, i, call) {
		const json_t *result = json_object_get(call, "result");

		json_object_foreach(json_object_get(result, "read"), uid, item)
			json_object_del(s->unread, uid);
		json_array_foreach(json_object_get(result, "users"), k, item) {
			codec_view(&user_codec, item, &user);
			user.running &= counts_other_hosts(s->thing);
			user.remedy = NULL;
			add_user(s, user);
		}
	}
}

static void add_unread(const struct search *s)
{
	if (json_object_size(s->unread) && s->c->env->cluster && vm_is_clustered(s->c->env))
		ask_other_hosts(s);
	VM_REGISTRY_FOREACH(s->registry, vm)
		if (json_object_get(s->unread, vm->uid) && (vm->elsewhere || !str_equal(vm->vmx, s->c->vmx)))
			add_remembered(s, vm);
}

/* ---- the search ---- */

static int find_file_users(struct search *s)
{
	VM_DATASTORES_AUTO struct vm_datastores *datastores = vm_datastores_survey(s->c->env, NULL);
	json_auto_t *vms = vm_running(s->c->env);
	json_auto_t *unread = json_object();
	int r;

	s->datastores = datastores;
	s->unread = unread;
	VM_REGISTRY_FOREACH(s->registry, vm) {
		if (vm->elsewhere && !counts_other_hosts(s->thing))
			continue;
		if (!vm->elsewhere)
			json_object_set(vms, vm->vmx, json_true());
		if (!can_read(s, vm))
			js_bool(unread, vm->uid, true);
	}
	if (s->thing->kind == VM_THING_FILES)
		add_neighbours(s, vms);
	r = read_vms(s, vms);
	if (r)
		return r;
	add_unread(s);
	add_children(s);
	return 0;
}

static int find_network_users(const struct search *s)
{
	json_auto_t *list = NULL;
	const int r = vm_run(s->c->env, "list", NULL, NULL, &list, s->c->err);
	json_auto_t *described = json_object();
	json_t *vm, *nic;
	size_t i, k;

	json_array_foreach(json_object_get(list, "machines"), i, vm) {
		const char *name = js_string(vm, "registered");

		if (json_object_get(vm, "nics"))
			json_object_set(described, js_string(vm, "uid"), json_true());
		json_array_foreach(json_object_get(vm, "nics"), k, nic)
			if (js_is(nic, "network", s->thing->name))
				add_user(s, (struct vm_user){ .name = name,
							      .vmx = js_string(vm, "vmx"),
							      .uid = js_string(vm, "uid"),
							      .registered = name });
	}
	VM_REGISTRY_FOREACH(s->registry, entry) {
		json_auto_t *uses =
			json_object_get(described, entry->uid) ? NULL : vm_uses_recall(s->c->env, entry->uid);

		if (json_object_get(json_object_get(uses, "networks"), s->thing->name))
			add_user(s, describe_unread(s, entry));
	}
	return r;
}

int vm_find_using_vms(struct vm_call *c, const struct vm_thing *thing, struct vm_users *users)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	struct search s = { .c = c, .thing = thing, .users = users, .registry = registry };

	if (thing->kind == VM_THING_NETWORK)
		return find_network_users(&s);
	if (thing->kind == VM_THING_FILES || thing->kind == VM_THING_DATASTORE)
		return find_file_users(&s);
	return 0;
}
