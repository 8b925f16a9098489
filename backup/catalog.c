/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Lists, verifies, removes and restores the backups of jobs.  The target itself is the catalog. */
#include <stdio.h>

#include "backup/private.h"

struct listing {
	struct vm_call *c;
	const char *job, *set_name;
	json_t *set;
};

/* A first backup that was interrupted at its very end has no description. */
static json_t *read_set(const char *dir)
{
	json_t *set = NULL;
	char path[PATH_MAX];

	(void)vm_json_read(path_format(path, "%s/" BACKUP_SET_FILE, dir), BACKUP_VERSION, &set, NULL);
	return set ?: json_pack("{s:o}", "name", js_utf8(path_basename(dir)));
}

int backup_locate(struct vm_call *c, char dir[PATH_MAX], uint32_t *id, json_t **set)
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
	r = backup_job_find(c, job_name, &job) ?: backup_target_open(c->env, job, parent, c->err);
	if (r)
		return r;
	*id = (uint32_t)n;
	if (access(path_format(path, "%s/B%04u.json", path_format(dir, "%s/%s", parent, set_name), *id), F_OK))
		return err_set(c->err, ERR_NOT_FOUND, "there is no backup %s; see 'hv backup list'", text);
	if (set)
		*set = read_set(dir);
	return 0;
}

static json_t *add_row(const struct listing *l, uint64_t id, uint64_t time)
{
	json_t *row = js_add(json_object_get(l->c->result, "backups"));

	json_object_set_new(row, "backup", json_sprintf("%s/%s/%u", l->job, l->set_name, (unsigned)id));
	js_str(row, "job", l->job);
	json_object_set(row, "name", json_object_get(l->set, "name"));
	js_u64(row, "time", time);
	if (js_number(l->set, "verified_time") >= time)
		js_u64(row, "verified_time", js_number(l->set, "verified_time"));
	return row;
}

static bool add_backup(void *ctx, const struct snap_backup_info *info)
{
	json_t *row = add_row(ctx, info->id, info->created_us / 1000000), *left_out = js_arr(row, "left_out");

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

static void list_job(struct listing *l, const json_t *job, const char *vmx)
{
	const char *wanted = js_string(l->c->args, "name");
	char parent[PATH_MAX], dir[PATH_MAX];
	json_auto_t *names = NULL;
	json_t *name;
	size_t i;

	if (backup_target_open(l->c->env, job, parent, l->c->err))
		note_gap(l, l->c->err->msg);
	else
		names = list_directory(parent);
	json_array_foreach(names, i, name) {
		json_auto_t *set = l->set = read_set(path_format(dir, "%s/%s", parent, json_string_value(name)));

		l->set_name = json_string_value(name);
		if (*l->set_name == '.' || (wanted && !js_is(set, "name", wanted) && !js_is(set, "vmx", vmx)))
			continue;
		if (!js_flag(l->c->args, "latest")) {
			if (snap_backup_list(l->c->store, dir, add_backup, note_gap, l, l->c->err))
				note_gap(l, l->c->err->msg);
		} else if (js_number(set, "id")) {
			add_row(l, js_number(set, "id"), js_number(set, "time"));
		}
	}
}

static int op_list(struct vm_call *c)
{
	json_auto_t *jobs = vm_shared_read(c->env, BACKUP_SECTION), *vms = host_state_member(c->env, "vms"),
		    *only = NULL;
	const char *vmx = js_string(json_object_get(vms, js_string(c->args, "name")), "vmx");
	const int r = js_string(c->args, "job") ? backup_job_find(c, js_string(c->args, "job"), &only) : 0;
	struct listing l = { .c = c };
	json_t *job;

	js_arr(c->result, "backups");
	json_object_foreach(r ? NULL : jobs, l.job, job)
		if (!only || js_is(only, "name", l.job))
			list_job(&l, job, vmx ?: "");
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
	const int r =
		backup_locate(c, dir, &id, NULL)
			?: snap_backup_verify(c->store, dir, id, c->progress, keep_first, &first, &problems, c->err);

	return r || !problems ? r : err_set(c->err, ERR_CORRUPT, "%s; the next backup is a full one", first.msg);
}

static int op_remove(struct vm_call *c)
{
	uint32_t id = 0;
	const struct snap_backup_remove_params p = { .id = &id, .n = 1, .progress = c->progress };
	json_auto_t *set = NULL;
	char dir[PATH_MAX];
	uint64_t damaged;
	const int r = backup_locate(c, dir, &id, &set);

	if (!r && id == js_number(set, "id"))
		return err_set(
			c->err, ERR_REFUSED,
			"cannot remove the newest backup of a VM; take another first, or delete the directory %s", dir);
	return r ?: snap_backup_remove(c->store, dir, &p, &damaged, c->err);
}

/* Returns the name of the registered VM that the backups in @dir are of, or NULL.  It must be readable. */
static int find_original(struct vm_call *c, const json_t *vms, const char *dir, const char **found)
{
	char stem[PATH_MAX], set_name[PATH_MAX];
	const char *name;
	json_t *entry;
	int r = 0;

	json_object_foreach((json_t *)vms, name, entry) {
		const char *vmx = js_string(entry, "vmx") ?: "";

		if (r || *found ||
		    strncmp(vm_file(stem, path_basename(vmx), 0, "-"), path_basename(dir),
			    strlen(path_basename(dir)) - 8) != 0)
			continue;
		r = vm_datastore_require(c->env, vmx, c->err);
		if (r)
			err_wrap(c->err, "cannot tell whether %s is the original; unregister it if it is lost", name);
		else if (!backup_set_name(vmx, set_name, NULL) && strcmp(set_name, path_basename(dir)) == 0)
			*found = name;
	}
	return r;
}

static int op_restore(struct vm_call *c)
{
	json_auto_t *set = NULL, *vms = host_state_member(c->env, "vms"), *args = NULL;
	const char *name = js_string(c->args, "name"), *original = NULL;
	char dir[PATH_MAX], home[PATH_MAX];
	uint32_t id = 0;
	int r;

	if (!name == !js_flag(c->args, "replace"))
		return err_set(c->err, ERR_INVALID, "give either --name for a new VM, or --replace");
	r = backup_locate(c, dir, &id, &set) ?: name ? 0 : find_original(c, vms, dir, &original);
	if (r)
		return r;
	args = json_pack("{s:s, s:I, s:s, s:s*}", "from", dir, "id", (json_int_t)id, "name", name ?: original ?: js_string(set, "name"),
			 "dir", js_string(c->args, "dir"));
	if (original) {
		js_str(args, "vm", original);
		return vm_run_step(c, "restore.replace", json_incref(args));
	}
	if (!js_string(args, "dir")) {
		MEM_AUTO char *folder = path_dirname(js_string(set, "vmx") ?: "/");

		js_str(args, "dir", path_beside(home, folder ?: "", "."));
	}
	js_bool(args, "new_identity", name != NULL);
	return vm_run_step(c, "restore.new", json_incref(args));
}

static const struct vm_op operations[] = {
	{ .name = "backup.list",
	  .summary = "list the backups of all VMs, or of one",
	  .args = VM_ARGS({ "name", VM_ARG_TEXT, VM_ARG_OPERAND, "VM", NULL },
			  { "job", VM_ARG_TEXT, 0, "JOB", "only those of this job" },
			  { "latest", VM_ARG_FLAG, 0, NULL, "only the newest of each VM, without details" }),
	  .flags = VM_OP_API,
	  .output =
		  "backups: BACKUP=backup VM=name TIME (UTC)=time SIZE=bytes FULL=full VERIFIED (UTC)=verified_time DAMAGED=damaged WITHOUT=left_out",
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
	{ .name = "backup.restore",
	  .summary = "restore a backup as a new VM, or in place of the original",
	  .args = VM_ARGS(
		  BACKUP_ARG,
		  { "name", VM_ARG_TEXT, 0, "NAME", "create a VM with this name, a new UUID and new MAC addresses" },
		  { "replace", VM_ARG_FLAG, 0, NULL, "keep the identity, and replace the original if it exists" },
		  { "dir", VM_ARG_DIRECTORY, VM_ARG_SHORT | VM_ARG_WRITTEN, "DATASTORE",
		    "datastore or directory (default: that of the original)" }),
	  .flags = VM_OP_CHANGES | VM_OP_API | VM_OP_INVENTORY,
	  .output = "=vmx",
	  .run = op_restore,
	  .recover = vm_recover_creation },
};
VM_REGISTER(operations)
