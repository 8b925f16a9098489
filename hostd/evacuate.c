/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Empties a datastore.  Each VM is moved by "move" on its own host, which claims the space and survives an
 * interruption by itself.  The result comes from a new search for the datastore's users, not from the plan.
 */
#include <string.h>
#include <sys/statvfs.h>

#include "common/checked.h"
#include "common/number.h"
#include "hostd/private.h"

#define MAX_PARALLEL 8u
#define LOCK_NAME ".lunette-evacuation"
#define ALL_SPACE (UINT64_MAX / 2)

/* ---- the arguments ---- */

static int find_writable(struct vm_call *c, const struct vm_datastores *all, const char *name,
			 const struct vm_datastore_state **found)
{
	const struct vm_datastore_state *d = vm_datastores_find(all, name);

	*found = d;
	if (!d)
		return err_set(c->err, ERR_NOT_FOUND, "there is no datastore %s; see 'hv datastore list'", name);
	if (!d->uuid || !vm_datastore_is_usable(d, VM_DATASTORE_WRITE))
		return err_set(c->err, ERR_REFUSED, "datastore %s is read-only or unavailable; see 'hv datastore list'",
			       d->name);
	return vm_datastores_enter(all, d->mountpoint, c->err);
}

static int measure(struct vm_call *c, const struct vm_datastore_state *d, uint64_t *capacity, uint64_t *free_bytes)
{
	struct statvfs fs;

	if (statvfs(d->mountpoint, &fs))
		return err_sys(c->err, errno, "cannot measure datastore %s", d->name);
	*capacity = (uint64_t)fs.f_blocks * fs.f_frsize;
	*free_bytes = (uint64_t)fs.f_bfree * fs.f_frsize;
	return 0;
}

/* A VM on it could neither restart on nor migrate to a host that has only the source. */
static int check_reach(const struct evacuation *e, const json_t *status, const struct vm_datastore_state *d)
{
	json_t *host;
	size_t i;

	json_array_foreach(json_object_get(status, "hosts"), i, host) {
		const json_t *usable = js_is(host, "state", "online") ? json_object_get(host, "datastores") : NULL;

		if (string_index(usable, e->source->mountpoint) >= 0 && string_index(usable, d->mountpoint) < 0)
			return err_set(
				e->c->err, ERR_REFUSED,
				"host %s can write to %s, but not to %s; add it with 'hv cluster datastore add', "
				"or wait until that host has mounted it",
				js_string(host, "name"), e->source->name, d->name);
	}
	return 0;
}

static int add_target(struct evacuation *e, const json_t *status, const char *name)
{
	const struct vm_datastore_state *d;
	uint64_t capacity = 0, free_bytes = 0;
	char prefix[PATH_MAX];
	int r = find_writable(e->c, e->datastores, name, &d);

	if (!r)
		r = check_reach(e, status, d);
	if (!r)
		r = measure(e->c, d, &capacity, &free_bytes);
	if (r)
		return r;
	if (d == e->source)
		return err_set(e->c->err, ERR_INVALID, "%s cannot be its own destination", d->name);
	for (size_t i = 0; i < e->n_targets; i++)
		if (e->target[i].datastore == d)
			return 0;
	if (e->n_targets == EVACUATION_MAX_TARGETS)
		return err_set(e->c->err, ERR_INVALID, "give at most %u destinations", EVACUATION_MAX_TARGETS);
	path_format(prefix, "%s/" LOCK_NAME, d->mountpoint);
	free_bytes = min_u64(free_bytes, snap_space_available(e->c->store, prefix, ALL_SPACE));
	e->target[e->n_targets++] = (struct evacuation_target){ d, free_bytes };
	return 0;
}

static int measure_excess(struct evacuation *e)
{
	const char *level = js_string(e->c->args, "until");
	uint64_t percent, capacity = 0, free_bytes = 0, used;
	char digits[PATH_MAX];
	int r;

	path_format(digits, "%.*s", (int)strlen(level) - str_ends_nocase(level, "%"), level);
	if (!number_parse(digits, 1, 99, &percent))
		return err_set(e->c->err, ERR_INVALID, "the fill level \"%s\" must be from 1%% to 99%%", level);
	r = measure(e->c, e->source, &capacity, &free_bytes);
	used = capacity - free_bytes;
	e->excess_bytes = used - min_u64(used, capacity / 100 * percent);
	return r;
}

static int read_arguments(struct evacuation *e)
{
	struct vm_call *c = e->c;
	const uint64_t parallel = js_number(c->args, "parallel");
	int r = find_writable(c, e->datastores, js_string(c->args, "name"), &e->source);
	json_auto_t *status = NULL;
	json_t *name;
	size_t i;

	if (!r)
		r = vm_run(c->env, "cluster.status", NULL, NULL, &status, c->err);
	json_array_foreach(json_object_get(c->args, "to"), i, name)
		if (!r)
			r = add_target(e, status, json_string_value(name));
	if (!r && !e->n_targets)
		r = err_set(c->err, ERR_INVALID, "give at least one destination");
	if (!r && json_object_get(c->args, "parallel") && (!parallel || parallel > MAX_PARALLEL))
		r = err_set(c->err, ERR_INVALID, "from 1 to %u VMs can move at a time", MAX_PARALLEL);
	e->only = json_object_get(c->args, "only");
	e->is_partial = js_string(c->args, "until");
	if (!r && e->is_partial)
		r = measure_excess(e);
	return r;
}

/* ---- the moves ---- */

static int move_vm(struct batch_step *s)
{
	const struct evacuation *e = s->batch->ctx;
	const struct evacuation_item *item = &e->item[js_number(s->row, "item")];

	return batch_step_run(s, json_pack("{s:s, s:s}", "dir", item->to->uuid, "from", e->source->uuid));
}

static void move_generation(struct evacuation *e, unsigned generation)
{
	struct batch_task b = { .c = e->c,
				.kind = batch_kind_named("move"),
				.parallel = (unsigned)js_number(e->c->args, "parallel"),
				.step = move_vm,
				.ctx = e };
	json_auto_t *rows = json_array();
	json_t *row;
	size_t i;

	for (i = 0; i < e->n; i++) {
		const struct evacuation_item *item = &e->item[i];

		if (item->vm && item->state == EVACUATION_PLANNED && item->generation == generation)
			json_array_append_new(rows,
					      json_pack("{s:s, s:I}", "uid", item->vm->uid, "item", (json_int_t)i));
	}
	batch_run(&b, rows);
	json_array_foreach(rows, i, row) {
		struct evacuation_item *item = &e->item[js_number(row, "item")];

		item->state = batch_row_succeeded(row) ? EVACUATION_MOVED : EVACUATION_FAILED;
		item->note = json_incref(json_object_get(row, "note"));
	}
}

static void move_image(const struct evacuation *e, struct evacuation_item *item)
{
	const int r = evacuation_move_image(e->c, e->source, item);

	item->state = r ? EVACUATION_FAILED : EVACUATION_MOVED;
	item->note = r ? js_utf8(e->c->err->msg) : NULL;
}

static bool goes_on(const struct evacuation *e)
{
	return progress_report(e->c->progress, "evacuate", 0, 0, "");
}

/* A parent's disks can be removed only after its linked clones have left them.  A failure ends only its own item. */
static int run_plan(struct evacuation *e)
{
	mnt_view_end();
	for (struct evacuation_item *item = e->item; item < e->item + e->n && goes_on(e); item++) {
		if (item->state != EVACUATION_PLANNED)
			continue;
		if (item->vm)
			move_generation(e, item->generation);
		else
			move_image(e, item);
	}
	if (!goes_on(e))
		return err_set(e->c->err, ERR_INTERRUPTED,
			       "the evacuation was cancelled; repeat the command to continue");
	return 0;
}

/* ---- the report ---- */

static json_t *add_row(struct vm_call *c, const char *kind, const char *name, const char *state, const char *note)
{
	json_t *row = js_add(json_object_get(c->result, "items"));

	js_str(row, "kind", kind);
	js_str(row, "name", name);
	js_str(row, "state", state);
	if (note)
		js_str(row, "note", note);
	if (str_equal(state, "failed") || str_equal(state, "left"))
		js_u64(c->result, "errors", js_number(c->result, "errors") + 1);
	return row;
}

static char *name_on(const struct vm_datastore_state *d, const char *path, char name[PATH_MAX])
{
	return path_format(name, "[%s] %s", d->name, (path_below(path, d->mountpoint) ?: "/") + 1);
}

static void report_items(const struct evacuation *e)
{
	static const char *const states[] = { [EVACUATION_PLANNED] = "planned",
					      [EVACUATION_MOVED] = "moved",
					      [EVACUATION_FAILED] = "failed" };
	char name[PATH_MAX];

	for (const struct evacuation_item *item = e->item; item < e->item + e->n; item++) {
		const char *note = item->generation ? "a linked clone, which gets a copy of its parent's data" : NULL;
		json_t *row;

		if (item->state == EVACUATION_STAYS)
			continue;
		row = add_row(e->c, item->vm ? "VM" : "image",
			      item->vm ? item->vm->name : name_on(e->source, item->image, name), states[item->state],
			      json_string_value(item->note) ?: note);
		js_u64(row, "bytes", item->bytes);
		if (item->vm)
			js_str(row, "uid", item->vm->uid);
		if (item->to)
			js_str(row, "to", item->to->name);
	}
}

/* Does the plan's row for this use already say that it is still there? */
static bool is_reported(const struct evacuation *e, const struct vm_user *user)
{
	for (const struct evacuation_item *item = e->item; item < e->item + e->n; item++)
		if (item->state != EVACUATION_MOVED && user->registered &&
		    (user->medium ? str_equal(item->image, user->path)
				  : item->vm && str_equal(item->vm->uid, user->uid)))
			return true;
	return false;
}

static bool has_vm(const char *dir, const json_t *names)
{
	char path[PATH_MAX];
	json_t *name;
	size_t i;

	json_array_foreach(names, i, name)
		if (vm_is_config(path_format(path, "%s/%s", dir, json_string_value(name))))
			return true;
	return false;
}

static bool has_user(const struct vm_users *users, const char *path)
{
	for (const struct vm_user *user = users->user; user < users->user + users->n; user++)
		if (vm_path_is_within(user->path, path))
			return true;
	return false;
}

/* A VM that has moved leaves a note for the hosts that still look for it there. */
static bool has_only_notes(const json_t *names)
{
	json_t *name;
	size_t i;

	json_array_foreach(names, i, name)
		if (!str_ends_nocase(json_string_value(name), ".vmx.moved"))
			return false;
	return names != NULL;
}

/* A VM outside @path that needs a file in it, or NULL.  A registered one has its own row, so it comes last. */
static const struct vm_user *find_borrower(const struct vm_users *users, const char *path)
{
	const struct vm_user *found = NULL;

	for (const struct vm_user *user = users->user; user < users->user + users->n; user++)
		if (user->vmx && !vm_path_is_within(user->vmx, path) && vm_path_is_within(user->path, path) &&
		    (!found || found->registered))
			found = user;
	return found;
}

static void report_entry(const struct evacuation *e, const char *path, const struct vm_user *borrower)
{
	json_auto_t *names = list_directory(path);
	const char *kind = names ? "directory" : "file";
	char name[PATH_MAX], note[PATH_MAX];

	name_on(e->source, path, name);
	if (borrower && !borrower->registered)
		add_row(e->c, kind, name, "left",
			path_format(note, "%s needs it; register or delete that VM, and repeat the command",
				    borrower->name));
	else if (has_vm(path, names))
		add_row(e->c, "unregistered VM", name, "unused", "to keep it, register it and repeat the command");
	else if (!borrower && !has_only_notes(names))
		add_row(e->c, kind, name, "unused", "no VM uses it; copy what you want to keep");
}

static bool is_planned(const struct evacuation *e, const char *path)
{
	for (const struct evacuation_item *item = e->item; item < e->item + e->n; item++)
		if (item->state != EVACUATION_MOVED && vm_path_is_within(item->image, path))
			return true;
	return false;
}

/* These do not keep the datastore from being removed, but would be lost with its storage.  Only a search for the users
 * of single files finds the VMs that are not registered. */
static int report_unused(const struct evacuation *e, const struct vm_users *known)
{
	json_auto_t *entries = list_directory(e->source->mountpoint), *tops = json_object(), *paths = json_object();
	const struct vm_thing thing = { .kind = VM_THING_FILES, .paths = paths };
	VM_USERS_AUTO struct vm_users users = { 0 };
	char path[PATH_MAX];
	const char *top;
	json_t *entry;
	int r = 0;
	size_t i;

	json_array_foreach(entries, i, entry) {
		path_format(path, "%s/%s", e->source->mountpoint, json_string_value(entry));
		if (r || *json_string_value(entry) == '.' || has_user(known, path) || is_planned(e, path))
			continue;
		json_object_set_nocheck(tops, path, json_null());
		r = vm_paths_collect(paths, path, e->c->err);
	}
	if (!r && json_object_size(paths))
		r = vm_users_find(e->c, &thing, &users);
	json_object_foreach(r ? NULL : tops, top, entry)
		report_entry(e, top, find_borrower(&users, top));
	return r;
}

static int report_rest(const struct evacuation *e)
{
	const struct vm_thing thing = { .kind = VM_THING_DATASTORE,
					.id = e->source->uuid,
					.mountpoint = e->source->mountpoint,
					.everywhere = true };
	VM_USERS_AUTO struct vm_users users = { 0 };
	json_auto_t *seen = json_object();
	char key[PATH_MAX], file[PATH_MAX], note[PATH_MAX];
	const int r = vm_users_find(e->c, &thing, &users);

	for (const struct vm_user *user = users.user; !r && user < users.user + users.n; user++) {
		path_format(key, "%s %s", user->noun, user->uid ?: user->name);
		if (is_reported(e, user) || json_object_get(seen, key))
			continue;
		json_object_set_nocheck(seen, key, json_true());
		if (user->vmx && !user->registered)
			path_format(note, "register it, and repeat the command");
		else if (user->vmx && user->path)
			path_format(note, "it uses %s; repeat the command, or detach that file",
				    name_on(e->source, user->path, file));
		else
			path_format(note, "%s", user->remedy ?: "");
		add_row(e->c, user->noun, user->name, "left", note);
	}
	return r ? r : report_unused(e, &users);
}

static int report_level(struct evacuation *e)
{
	const int r = js_flag(e->c->args, "dry_run") ? 0 : measure_excess(e);
	char note[PATH_MAX];

	if (!r && e->excess_bytes)
		add_row(e->c, "datastore", e->source->name, "left",
			path_format(note, "%llu MiB above that level; add a destination, or remove unused files",
				    (unsigned long long)div_up(e->excess_bytes, MIB)));
	return r;
}

/* ---- the operation ---- */

static int take_lock(const struct evacuation *e, struct snap_vm_lock **lock)
{
	struct vm_call *c = e->c;
	char path[PATH_MAX];
	const int r = snap_vm_lock(c->store, path_format(path, "%s/" LOCK_NAME, e->source->mountpoint),
				   "hv datastore evacuate", NULL, lock, c->err);

	if (r == -EBUSY)
		return err_set(c->err, ERR_BUSY, "another task is evacuating it; see 'hv task list'");
	return r == -ENOSPC ? 0 : r;
}

static void fail_task(const struct evacuation *e)
{
	json_auto_t *reply = NULL;
	struct err err;

	err_set(&err, ERR_CHILD, "the evacuation of %s is incomplete; follow the notes, and repeat it",
		e->source->name);
	reply = ctl_error_reply(&err);
	json_object_set(e->c->result, HOSTD_FAILURE, json_object_get(reply, "error"));
}

static int op_evacuate(struct vm_call *c)
{
	VM_DATASTORES_AUTO struct vm_datastores *all = vm_datastores_survey(c->env, NULL);
	const bool is_dry = js_flag(c->args, "dry_run");
	struct evacuation e = { .c = c, .datastores = all };
	struct snap_vm_lock *lock = NULL;
	int r = read_arguments(&e);

	if (!r && !is_dry)
		r = take_lock(&e, &lock);
	if (!r)
		r = evacuation_plan(&e);
	if (r)
		err_wrap(c->err, "cannot evacuate %s", e.source ? e.source->name : js_string(c->args, "name"));
	if (!r && !is_dry)
		r = run_plan(&e);
	snap_vm_unlock(lock);
	if (!r) {
		js_arr(c->result, "items");
		js_u64(c->result, "errors", 0);
		report_items(&e);
		r = e.is_partial ? report_level(&e) : report_rest(&e);
	}
	if (!r && !is_dry && js_number(c->result, "errors"))
		fail_task(&e);
	evacuation_free(&e);
	return r;
}

static int recover(struct vm_call *c)
{
	return vm_run_step(c, "datastore.evacuate", json_deep_copy(c->args));
}

static const struct vm_op operations[] = {
	{ .name = "datastore.evacuate",
	  .summary = "move all VMs and their CD images off a datastore, and list what is left",
	  .args = VM_ARGS({ "name", VM_ARG_TEXT, VM_ARG_MAIN, "DATASTORE", NULL },
			  { "to", VM_ARG_NAMES, VM_ARG_REQUIRED, "DATASTORE,...", "the destinations" },
			  { "until", VM_ARG_TEXT, 0, "PERCENT", "move only enough VMs to reach this fill level" },
			  { "parallel", VM_ARG_NUMBER, 0, "N", "VMs that move at a time (default: 2)" },
			  { "dry_run", VM_ARG_FLAG, 0, NULL, "only show the plan" }, VM_ARG("only", VM_ARG_NAMES, 0)),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .host = VM_HOST_CALLER,
	  .output = "items: KIND=kind NAME=name SIZE=bytes TO=to STATE=state NOTE=note",
	  .run = op_evacuate,
	  .recover = recover },
};
VM_REGISTER(operations)
