/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Lists, verifies and removes the backups of jobs.  The target itself is the catalog. */
#include <stdio.h>

#include "backup/target/target.h"

struct listing {
	struct vm_call *c;
	const json_t *vms;
	const char *job;
	const struct backup_set *set;
};

int backup_locate(struct vm_call *c, char dir[PATH_MAX], uint32_t *id)
{
	const char *text = js_string(c->args, "backup");
	char job_name[256], set_name[256], number[16], parent[PATH_MAX], path[PATH_MAX], extra;
	json_auto_t *job = NULL;
	uint64_t n = 0;
	int r;

	if (sscanf(text, "%255[^/]/%255[^/]/%15[0-9]%c", job_name, set_name, number, &extra) != 3 || *set_name == '.' ||
	    !hv_parse_u64(number, 1, UINT32_MAX, &n))
		return err_set(c->err, ERR_INVALID,
			       "\"%s\" is not a backup: expected JOB/SET/NUMBER; see 'hv backup list'", text);
	r = backup_source_find(c, job_name, &job);
	if (!r)
		r = backup_target_open(c->env, job, parent, c->err);
	if (r)
		return r;
	*id = (uint32_t)n;
	if (access(path_format(path, "%s/B%04u.json", path_format(dir, "%s/%s", parent, set_name), *id), F_OK))
		return err_set(c->err, ERR_NOT_FOUND, "there is no backup %s; see 'hv backup list'", text);

	return 0;
}

static json_t *add_row(const struct listing *l, uint64_t id, uint64_t time, const char *place)
{
	json_t *row = js_add(json_object_get(l->c->result, "backups"));
	const struct backup_set *set = l->set;
	const char *name = vm_name_of_uid(l->vms, set->owner) ?: js_string(set->description, "name");

	json_object_set_new(row, "backup", json_sprintf("%s/%s/%u", l->job, path_basename(set->dir), (unsigned)id));
	js_str(row, "job", l->job);
	js_str(row, "name", set->mixed || !name ? path_basename(set->dir) : name);
	js_bool(row, "mixed", set->mixed);
	if (*set->owner && !set->mixed)
		js_str(row, "uid", set->owner);
	if (place)
		js_str(row, "vmx", place);
	js_u64(row, "time", time);
	if (js_number(set->description, "verified_time") >= time)
		js_u64(row, "verified_time", js_number(set->description, "verified_time"));
	return row;
}

static bool add_backup(void *ctx, const struct snap_backup_info *info)
{
	json_t *row = add_row(ctx, info->id, info->created_us / 1000000, info->place),
	       *left_out = js_arr(row, "left_out");

	js_u64(row, "bytes", info->bytes);
	js_bool(row, "full", !info->parent);
	js_bool(row, "damaged", info->damaged);
	for (size_t i = 0; i < info->nleft_out; i++)
		json_array_append_new(left_out, js_utf8(info->left_out[i]));
	return true;
}

static void note_gap(void *ctx, const char *what)
{
	const struct listing *l = ctx;

	vm_warn(l->c, "%s", what);
	js_bool(l->c->result, "incomplete", true);
}

/* A name stands for the VM that is registered under it, or else for all former ones. */
static bool is_wanted(const struct listing *l)
{
	const struct backup_set *set = l->set;
	const char *wanted = js_string(l->c->args, "name");
	const json_t *vm = json_object_get(l->vms, vm_registered_name(l->vms, wanted));

	if (!wanted || strcmp(wanted, path_basename(set->dir)) == 0)
		return true;
	if (strcmp(js_string(vm, "uid") ?: wanted, set->owner) == 0)
		return true;
	if (!js_is(set->description, "name", wanted) || vm_name_of_uid(l->vms, set->owner))
		return false;
	if (vm)
		vm_warn(l->c, "a former VM of this name has backups too; list them as %s", path_basename(set->dir));
	return !vm;
}

static void list_set(struct listing l, const char *dir)
{
	BACKUP_SET_AUTO struct backup_set set = { 0 };
	struct vm_call *c = l.c;

	backup_set_read(c, l.vms, dir, &set);
	l.set = &set;
	if (!is_wanted(&l))
		return;
	if (set.mixed)
		vm_warn(c, BACKUP_MIXED_TEXT, dir);
	if (!js_flag(c->args, "latest")) {
		if (snap_backup_list(c->store, dir, add_backup, note_gap, &l, c->err))
			note_gap(&l, c->err->msg);
	} else if (js_number(set.description, "id")) {
		add_row(&l, js_number(set.description, "id"), js_number(set.description, "time"), NULL);
	}
}

static void list_job(struct listing *l, const json_t *job)
{
	char parent[PATH_MAX], dir[PATH_MAX];
	json_auto_t *names = NULL;
	json_t *name;
	size_t i;

	if (backup_target_open(l->c->env, job, parent, l->c->err))
		note_gap(l, l->c->err->msg);
	else
		names = list_directory(parent);
	json_array_foreach(names, i, name)
		if (*json_string_value(name) != '.')
			list_set(*l, path_format(dir, "%s/%s", parent, json_string_value(name)));
}

static int op_list(struct vm_call *c)
{
	json_auto_t *jobs = NULL, *vms = host_state_member(c->env, "vms"), *only = NULL;
	const int r = js_string(c->args, "job") ? backup_source_find(c, js_string(c->args, "job"), &only) : 0;
	struct listing l = { .c = c, .vms = vms };
	json_t *job;

	js_arr(c->result, "backups");
	if (r)
		return r;
	jobs = only ? json_pack("{s:O}", js_string(only, "name"), only) : backup_sources(c->env);
	json_object_foreach(jobs, l.job, job)
		list_job(&l, job);
	return r;
}

static void keep_first(void *err, const char *what)
{
	if (!((struct err *)err)->errnum)
		err_set(err, ERR_CORRUPT, "the backup is damaged: %s", what);
}

static int op_verify(struct vm_call *c)
{
	struct err first = { 0 };
	uint64_t problems = 0;
	char dir[PATH_MAX];
	uint32_t id = 0;
	int r = backup_locate(c, dir, &id);

	if (!r)
		r = snap_backup_verify(c->store, dir, id, c->progress, keep_first, &first, &problems, c->err);
	return r || !problems ? r : err_set(c->err, ERR_CORRUPT, "%s; the next backup is a full one", first.msg);
}

static int op_remove(struct vm_call *c)
{
	uint32_t id = 0;
	const struct snap_backup_remove_params p = { .id = &id, .n = 1, .progress = c->progress };
	BACKUP_SET_AUTO struct backup_set set = { 0 };
	char dir[PATH_MAX];
	uint64_t damaged;
	const int r = backup_locate(c, dir, &id);

	if (r)
		return r;
	backup_set_read(c, NULL, dir, &set);
	if (id == js_number(set.description, "id"))
		return err_set(
			c->err, ERR_REFUSED,
			"cannot remove the newest backup of a VM; take another first, or delete the directory %s", dir);
	return snap_backup_remove(c->store, dir, &p, &damaged, c->err);
}

static const struct vm_op operations[] = {
	{ .name = "backup.list",
	  .summary = "list the backups of all VMs, or of one",
	  .args = VM_ARGS({ "name", VM_ARG_TEXT, VM_ARG_OPERAND, "VM", NULL },
			  { "job", VM_ARG_TEXT, 0, "JOB", "only those of this job" },
			  { "latest", VM_ARG_FLAG, 0, NULL, "only the newest of each VM, without details" }),
	  .flags = VM_OP_API,
	  .output = "backups: BACKUP=backup VM=name TIME (UTC)=time SIZE=bytes FULL=full VERIFIED "
		    "(UTC)=verified_time DAMAGED=damaged WITHOUT=left_out",
	  .run = op_list },
	{ .name = "backup.verify",
	  .summary = "read a backup and compare it with its checksums",
	  .args = VM_ARGS(BACKUP_ARG),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_verify },
	{ .name = "backup.remove",
	  .summary = "remove a backup; later ones stay complete",
	  .args = VM_ARGS(BACKUP_ARG),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_remove },
};
VM_REGISTER(operations)
