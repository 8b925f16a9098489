/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Removes a backup, or a whole set. */
#include "backup/runs.h"

static int op_remove_here(struct vm_call *c)
{
	const struct backup_job job = backup_job_given(c);
	uint32_t id = 0;
	const struct snap_backup_remove_params p = { .id = &id, .n = 1, .progress = c->progress };
	BACKUP_SET_AUTO struct backup_set set = { 0 };
	char dir[PATH_MAX];
	uint64_t damaged;
	int r = backup_locate_in(c, &job, dir, &id);

	if (r)
		return r;
	backup_set_read(c, NULL, dir, &set);
	if (id == set.description.id)
		return err_set(c->err, ERR_REFUSED,
			       "cannot remove the newest backup of a VM; take another first, or remove the whole set; "
			       "see 'hv backup remove-set'");
	r = backup_remove_with_reserve(c, dir, &p, &damaged);
	backup_health_update(c, dir, r == -EUCLEAN);
	return r;
}

/* The description goes last, so that an interrupted removal can be repeated.  Files of others stay. */
int backup_set_remove(struct vm_call *c, struct backup_set *set)
{
	static const char *const rest[] = { "lunette-backup.lock", "lunette-restore.lock", BACKUP_SET_FILE };
	const struct snap_backup_remove_params p = { .all = true, .progress = c->progress };
	char path[PATH_MAX];
	uint64_t damaged;
	const int r = backup_remove_with_reserve(c, set->dir, &p, &damaged);

	if (r)
		return r;
	for (size_t i = 0; i < ARRAY_LEN(rest); i++)
		if (unlink(path_format(path, "%s/%s", set->dir, rest[i])) && errno != ENOENT)
			return err_sys(c->err, errno, "cannot remove %s", path);
	hv_lock_release(set->lock);
	set->lock = NULL;
	if (rmdir(set->dir))
		vm_warn(c, "the backups are removed, but the directory %s stays: %m", set->dir);
	return hv_sync_parent(set->dir, c->err);
}

static int locate_set(struct vm_call *c, char dir[PATH_MAX])
{
	const struct backup_job job = backup_job_given(c);
	const char *text = js_string(c->args, "set"), *slash = strchr(text, '/');
	char parent[PATH_MAX];
	int r;

	if (!slash || !slash[1] || slash[1] == '.' || strchr(slash + 1, '/'))
		return err_set(c->err, ERR_INVALID, "\"%s\" is not a set: expected JOB/SET; see 'hv backup list'",
			       text);
	r = backup_target_open(c->env, &job, parent, c->err);
	if (!r && access(path_format(dir, "%s%s", parent, slash), F_OK))
		r = err_set(c->err, ERR_NOT_FOUND, "there is no set %s; see 'hv backup list'", text);
	return r;
}

static int op_remove_set_here(struct vm_call *c)
{
	BACKUP_SET_AUTO struct backup_set set = { 0 };
	char dir[PATH_MAX];
	int r = locate_set(c, dir);

	if (!r)
		r = backup_set_lock(c, dir, &set);
	if (r)
		return r;
	if (!js_flag(c->args, "yes"))
		return err_set(c->err, ERR_REFUSED,
			       "this permanently removes all backups of \"%s\" in %s; confirm with --yes",
			       set.description.name ?: "", dir);
	r = backup_set_remove(c, &set);
	backup_health_update(c, dir, false);
	return r;
}

static int op_remove(struct vm_call *c)
{
	const int r = backup_refuse_in_rehearsal(c);

	return r ? r : backup_health_work(c, "worker.backup-remove", "backup");
}

static int op_remove_set(struct vm_call *c)
{
	const int r = backup_refuse_in_rehearsal(c);

	return r ? r : backup_health_work(c, "worker.backup-remove-set", "set");
}

static const struct vm_op operations[] = {
	{ .name = "backup.remove",
	  .summary = "remove a backup; later ones stay complete",
	  .args = VM_ARGS(BACKUP_ARG),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_remove },
	{ .name = "backup.remove-set",
	  .summary = "remove all backups that a job has of a VM",
	  .args = VM_ARGS({ "set", VM_ARG_TEXT, VM_ARG_MAIN, "JOB/SET", NULL },
			  { "yes", VM_ARG_FLAG, VM_ARG_SHORT, NULL, "confirm the removal" }),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_remove_set },
	{ .name = "worker.backup-remove", .args = VM_ARGS(BACKUP_ARG, BACKUP_JOB_ARG), .run = op_remove_here },
	{ .name = "worker.backup-remove-set",
	  .args = VM_ARGS(BACKUP_JOB_ARG, VM_ARG("set", VM_ARG_TEXT, VM_ARG_REQUIRED), VM_ARG("yes", VM_ARG_FLAG, 0)),
	  .run = op_remove_set_here },
};
VM_REGISTER(operations)
