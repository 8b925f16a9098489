/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Adds, changes, lists and removes named targets. */
#include "backup/site/site.h"

#define MIN_PASSWORD 8u

struct change {
	struct vm_call call;  /* first, so that an editor finds the rest */
	const json_t *before; /* NULL: the target is new */
	json_t *after;
};

static bool has_share_settings(const json_t *o)
{
	return js_string(o, "user") || js_string(o, "share_password") || js_string(o, "options");
}

static int check_password(struct vm_call *c)
{
	const char *password = js_string(c->args, "password");
	json_auto_t *nothing = json_object(), *sealed = NULL;

	if (!password)
		return 0;
	if (strlen(password) < MIN_PASSWORD)
		return err_set(c->err, ERR_RANGE, "the target's password needs at least %u characters", MIN_PASSWORD);
	return backup_seal(nothing, password, &sealed, c->err);
}

/* Only a new location may be other storage than before. */
static int examine(struct vm_call *c, const char *path, json_t *target)
{
	int r;

	if (!js_string(c->args, "location"))
		return 0;
	r = backup_target_mark(c, path, target);
	if (!r && js_string(c->args, "password") && c->op == vm_op_named("backup.target.add"))
		r = backup_site_check_password(c, target);
	return r;
}

static int locate_share(struct vm_call *c, json_t *target)
{
	const int r = backup_mounts_try(c, target, examine);

	json_object_set_new(target, "target", json_sprintf(BACKUP_SHARE_ROOT "/%s", js_string(target, "name")));
	js_u64(target, "revision", clock_wall_us());
	return r;
}

static int locate_directory(struct vm_call *c, json_t *target)
{
	const char *location = js_string(target, "location");
	char path[PATH_MAX];
	int r;

	if (strstr(location, ":/") || strncmp(location, "//", 2) == 0 || *location == '\\')
		return err_set(c->err, ERR_INVALID, "a share must be written nfs://SERVER/PATH or smb://SERVER/SHARE");
	if (has_share_settings(target))
		return err_set(c->err, ERR_INVALID, "a directory takes no login and no mount options; leave them out");
	r = backup_target_directory(c, location, path);
	if (r)
		return r;
	if (path_below(path, BACKUP_SHARE_ROOT))
		return err_set(c->err, ERR_INVALID, "%s is on the share of a target; give the URL of the directory",
			       path);
	js_str(target, "location", path);
	return examine(c, path, target);
}

/* A login is never sent to another location than the one that it was given for.  Empty text removes a setting. */
static void apply_arguments(const json_t *args, json_t *target)
{
	const char *location = js_string(args, "location");
	const bool moves = location && !js_is(target, "location", location);

	if (moves || js_is(args, "user", "")) {
		json_object_del(target, "user");
		json_object_del(target, "share_password");
	}
	if (moves)
		json_object_del(target, "options");
	json_object_update_new(target, json_deep_copy(args));
	json_object_del(target, "local");
	if (js_is(target, "user", ""))
		json_object_del(target, "user");
	if (js_is(target, "options", ""))
		json_object_del(target, "options");
}

static int check_conflicts(const struct change *change, json_t *targets)
{
	const char *name = js_string(change->after, "name"), *other;
	json_t *current = json_object_get(targets, name), *entry;
	struct err *err = change->call.err;

	if (current && !change->before)
		return err_set(err, ERR_EXISTS, "the backup target \"%s\" exists; change it, or choose another name",
			       name);
	if (change->before && !json_equal(current, change->before))
		return err_set(err, ERR_BUSY, "another command has changed the target \"%s\"; try again", name);
	json_object_foreach(targets, other, entry)
		if (entry != current && js_is(entry, "location", js_string(change->after, "location")))
			return err_set(err, ERR_EXISTS, "this location is already the target \"%s\"; use that", other);
	return 0;
}

static int store_target(struct vm_call *c, json_t *targets)
{
	const struct change *change = (struct change *)c;
	const int r = check_conflicts(change, targets);

	if (!r)
		json_object_set_new(targets, js_string(change->after, "name"), json_deep_copy(change->after));
	return r;
}

static int move_jobs(struct vm_call *c, json_t *jobs)
{
	const struct change *change = (struct change *)c;
	const char *name;
	json_t *job;

	json_object_foreach(jobs, name, job) {
		if (!js_is(job, "target", js_string(change->before, "target")))
			continue;
		if (!js_is(job, "target_id", js_string(change->after, "target_id")))
			vm_warn(c, "the job \"%s\" now uses other storage; its former backups are not moved", name);
		js_str(job, "target", js_string(change->after, "target"));
		js_str(job, "target_id", js_string(change->after, "target_id"));
	}
	return 0;
}

/* The jobs move first, so that repeating an interrupted command completes it. */
static int change_target(struct vm_call *c, const json_t *before)
{
	json_auto_t *targets = vm_shared_read(c->env, BACKUP_TARGET_SECTION);
	json_auto_t *target = json_deep_copy(before) ?: json_object();
	const bool connects = js_string(c->args, "location") || has_share_settings(c->args);
	struct change change = { *c, before, target };
	int r = check_password(c);

	apply_arguments(c->args, target);
	if (!r)
		r = check_conflicts(&change, targets);
	if (!r && connects)
		r = backup_is_share(target) ? locate_share(c, target) : locate_directory(c, target);
	if (!r)
		r = check_conflicts(&change, targets);
	if (!r && before && !backup_target_same(before, target))
		r = vm_shared_edit(&change.call, BACKUP_SECTION, move_jobs);
	if (!r)
		r = vm_shared_edit(&change.call, BACKUP_TARGET_SECTION, store_target);
	if (r)
		return r;
	if (connects)
		backup_target_review(c, target);
	js_str(c->result, "name", js_string(target, "name"));
	js_str(c->result, "target", js_string(target, "target"));
	return 0;
}

static int op_add(struct vm_call *c)
{
	json_auto_t *datastores = host_state_member(c->env, "datastores");
	const char *name = js_string(c->args, "name");
	const int r = vm_shared_check_name(c, "backup target");

	if (r)
		return r;
	if (strchr(name, '@') || json_object_get(datastores, name))
		return err_set(
			c->err, ERR_INVALID,
			"a target cannot have an @ sign in its name, or the name of a datastore; choose another");
	if (!js_string(c->args, "password"))
		vm_warn(c, "the target has no password, so accounts and other secrets are not saved in it");
	return change_target(c, NULL);
}

static int op_set(struct vm_call *c)
{
	json_auto_t *before = NULL;
	const int r = backup_target_find(c, js_string(c->args, "name"), &before);

	if (r)
		return r;
	if (json_object_size(c->args) == 1)
		return err_set(c->err, ERR_INVALID, "no setting was given; see 'hv backup target set --help'");
	if (js_flag(c->args, "local") && !js_string(c->args, "location"))
		return err_set(c->err, ERR_INVALID, "--local applies only to a new location; give --location too");
	if (js_string(c->args, "password") && js_string(before, "password"))
		vm_warn(c, "saved configurations keep their password; the next run saves one with the new password");
	return change_target(c, before);
}

static json_t *jobs_using(const struct vm_env *env, const json_t *target)
{
	json_auto_t *jobs = vm_shared_read(env, BACKUP_SECTION);
	const char *path = js_string(target, "target"), *name;
	json_t *names = json_array(), *job;

	json_object_foreach(jobs, name, job)
		if (js_is(job, "target", path) ||
		    (backup_is_share(target) && path_below(js_string(job, "target") ?: "", path)))
			json_array_append_new(names, json_string(name));
	return names;
}

/* Each host unmounts a share in the background, because that can wait for its server. */
static int op_remove(struct vm_call *c)
{
	json_auto_t *target = NULL, *jobs = NULL;
	const int r = backup_target_find(c, js_string(c->args, "name"), &target);

	if (r)
		return r;
	jobs = jobs_using(c->env, target);
	if (json_array_size(jobs))
		return err_set(c->err, ERR_BUSY, "the job \"%s\" uses this target; remove the job, or give it another",
			       json_string_value(json_array_get(jobs, 0)));
	return vm_shared_edit(c, BACKUP_TARGET_SECTION, vm_shared_remove);
}

static void add_host_problem(json_t *row, const json_t *calls)
{
	json_t *call;
	size_t i;

	json_array_foreach(calls, i, call) {
		const json_t *problems = json_object_get(json_object_get(call, "result"), "problems");
		const char *problem = problems ? js_string(problems, js_string(row, "name"))
					       : "it does not answer, or runs an earlier release";

		if (problem && !js_string(row, "error"))
			json_object_set_new(row, "error",
					    json_sprintf("host %s: %s", js_string(call, "host"), problem));
	}
}

static int op_list(struct vm_call *c)
{
	json_auto_t *rows = backup_target_survey(c->env), *calls = peer_ask_all("peer.backup-mounts", NULL);
	json_t *row;
	size_t i;

	json_array_foreach(rows, i, row) {
		json_object_del(row, "target_id");
		json_object_set_new(row, "jobs", jobs_using(c->env, row));
		js_str(row, "state", js_string(row, "error") ? "offline" : "online");
		if (backup_is_share(row))
			add_host_problem(row, calls);
	}
	json_object_set(c->result, "targets", rows);
	return 0;
}

/* A location or an option that is refused can hold a password, so neither is logged. */
#define LOCATION_FLAGS (VM_ARG_MOUNTED | VM_ARG_SHARE | VM_ARG_SECRET)
/* clang-format off */
#define TARGET_NAME { "name", VM_ARG_TEXT, VM_ARG_MAIN, "TARGET", NULL }
#define TARGET_OPTIONS \
	{ "user", VM_ARG_TEXT, 0, "NAME", "the account on an SMB server (default: guest)" }, \
	{ "options", VM_ARG_TEXT, VM_ARG_SECRET, "LIST", "mount options of a share, such as vers=3" }, \
	{ "local", VM_ARG_FLAG, 0, NULL, "accept a directory below /mnt or /media where nothing is mounted" }, \
	VM_ARG("password", VM_ARG_TEXT, VM_ARG_SECRET), \
	VM_ARG("share_password", VM_ARG_TEXT, VM_ARG_SECRET)
/* clang-format on */

static const struct vm_op operations[] = {
	{ .name = "backup.target.add",
	  .summary = "attach a directory, nfs://SERVER/PATH or smb://SERVER/SHARE for backups",
	  .args = VM_ARGS(TARGET_NAME, { "location", VM_ARG_DIRECTORY, VM_ARG_MAIN | LOCATION_FLAGS, "LOCATION", NULL },
			  TARGET_OPTIONS),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_add },
	{ .name = "backup.target.set",
	  .summary = "change the location, login or password of a backup target",
	  .args = VM_ARGS(TARGET_NAME,
			  { "location", VM_ARG_DIRECTORY, LOCATION_FLAGS, "LOCATION",
			    "another directory or share; the jobs follow, but the backups are not moved" },
			  TARGET_OPTIONS),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_set },
	{ .name = "backup.target.remove",
	  .summary = "detach a backup target; its backups stay",
	  .args = VM_ARGS(TARGET_NAME),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_remove },
	{ .name = "backup.target.list",
	  .summary = "list the backup targets with their free space",
	  .flags = VM_OP_API,
	  .output = "targets: NAME=name LOCATION=location STATE=state SIZE=capacity_bytes FREE=free_bytes "
		    "PASSWORD=has_password JOBS=jobs ERROR=error",
	  .run = op_list },
};
VM_REGISTER(operations)
