/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Finds what the targets hold, so that backups can be listed and restored without their job. */
#include <sys/statvfs.h>

#include "backup/site/site.h"
#include "backup/worker.h"

#define MAX_THREADS 32u

int backup_target_find(struct vm_call *c, const char *name, json_t **target)
{
	json_auto_t *targets = vm_shared_read(c->env, BACKUP_TARGET_SECTION);

	*target = json_incref(json_object_get(targets, name));
	if (*target)
		return 0;
	return err_set(c->err, ERR_NOT_FOUND, "there is no backup target \"%s\"; see 'hv backup target list'", name);
}

bool backup_target_same(const json_t *a, const json_t *b)
{
	return js_is(a, "target", js_string(b, "target") ?: "") &&
	       js_is(a, "target_id", js_string(b, "target_id") ?: "");
}

static bool is_job_directory(const char *dir)
{
	json_auto_t *names = list_directory(dir);
	char path[PATH_MAX];
	json_t *name;
	size_t i;

	if (string_index(names, BACKUP_SITE_DIRECTORY) >= 0)
		return true;
	json_array_foreach(names, i, name)
		if (!access(path_format(path, "%s/%s/" BACKUP_SET_FILE, dir, json_string_value(name)), F_OK))
			return true;
	return false;
}

static int op_probe(struct vm_call *c)
{
	const json_t *target = json_object_get(c->args, "job");
	const char *root = js_string(target, "target");
	json_t *directories = js_arr(c->result, "directories"), *item;
	json_auto_t *names = NULL;
	char dir[PATH_MAX];
	struct statvfs space;
	size_t i;
	const int r = backup_target_check(c->env, target, c->err);

	if (r)
		return r;
	names = list_directory(root);
	if (!names || statvfs(root, &space))
		return err_sys(c->err, errno, "cannot read %s", root);
	js_u64(c->result, "capacity_bytes", space.f_blocks * space.f_frsize);
	js_u64(c->result, "free_bytes", space.f_bavail * space.f_frsize);
	json_array_foreach(names, i, item) {
		const char *name = json_string_value(item);

		if (*name != '.' && is_job_directory(path_format(dir, "%s/%s", root, name)))
			json_array_append_new(directories, json_string(name));
	}
	return 0;
}

static bool is_in_time(void *deadline_ns, const char *what, uint64_t done, uint64_t total, const char *unit)
{
	(void)what, (void)done, (void)total, (void)unit;
	return clock_boot_ns() < *(const uint64_t *)deadline_ns;
}

/* The SMB client wakes a waiting process every few seconds, so the worker's own limit is not enough. */
int backup_target_query(const struct vm_env *env, const json_t *owner, const char *operation, json_t *args,
			json_t **result, struct err *err)
{
	json_auto_t *place = backup_target_place(owner);
	uint64_t deadline_ns = clock_boot_ns() + BACKUP_QUERY_LIMIT_S * NS_PER_S;
	const struct progress limit = { is_in_time, &deadline_ns };
	struct backup_work work = {
		.operation = operation, .job = place, .progress = &limit, .limit_s = BACKUP_QUERY_LIMIT_S
	};
	const int r = backup_work_run(env, &work, args, result, err);

	if (r == -EINTR)
		return err_set(err, ERR_GONE, "the backup target %s does not respond; check its server and network",
			       js_string(place, "target"));
	return r;
}

int backup_target_probe(const struct vm_env *env, const json_t *owner, json_t **found, struct err *err)
{
	return backup_target_query(env, owner, "worker.backup-target-probe", NULL, found, err);
}

static void probe(json_t *row, void *env)
{
	json_auto_t *found = NULL;
	struct err err;

	if (backup_target_probe(env, row, &found, &err))
		js_str(row, "error", err.msg);
	else
		json_object_update(row, found);
}

json_t *backup_target_survey(const struct vm_env *env)
{
	static const char *const shown[] = { "name", "location", "user", "options", "target", "target_id" };
	json_auto_t *targets = vm_shared_read(env, BACKUP_TARGET_SECTION);
	json_t *rows = json_array(), *target, *row;
	struct vm_env context = *env;
	const char *name;

	json_object_foreach(targets, name, target) {
		row = js_add(rows);
		for (size_t i = 0; i < ARRAY_LEN(shown); i++)
			json_object_set(row, shown[i], json_object_get(target, shown[i]));
		js_bool(row, "has_password", js_string(target, "password"));
	}
	vm_for_each_parallel(rows, MAX_THREADS, probe, &context);
	return rows;
}

static json_t *source_in(const json_t *target, const char *directory)
{
	return json_pack("{s:s++, s:s, s:s, s:s, s:s*}", "name", directory, "@", js_string(target, "name"), "directory",
			 directory, "target", js_string(target, "target"), "target_id", js_string(target, "target_id"),
			 "unavailable", js_string(target, "error"));
}

static void add_source(json_t *sources, const json_t *target, const char *directory)
{
	json_auto_t *source = source_in(target, directory);

	if (!json_object_get(sources, js_string(source, "name")))
		json_object_set(sources, js_string(source, "name"), source);
}

/* The jobs of a target that has just failed do not wait for it again. */
static void add_unavailable(json_t *sources, const json_t *target)
{
	bool has_job = false;
	const char *name;
	json_t *job;

	json_object_foreach(sources, name, job) {
		if (backup_target_same(job, target)) {
			js_str(job, "unavailable", js_string(target, "error"));
			has_job = true;
		}
	}
	if (!has_job)
		add_source(sources, target, "");
}

json_t *backup_sources(const struct vm_env *env)
{
	json_auto_t *jobs = vm_shared_read(env, BACKUP_SECTION), *targets = backup_target_survey(env);
	json_t *sources = json_deep_copy(jobs), *target, *directory;
	size_t i, k;

	json_array_foreach(targets, i, target) {
		if (js_string(target, "error"))
			add_unavailable(sources, target);
		json_array_foreach(json_object_get(target, "directories"), k, directory)
			if (!backup_target_same(json_object_get(jobs, json_string_value(directory)), target))
				add_source(sources, target, json_string_value(directory));
	}
	return sources;
}

int backup_source_find(struct vm_call *c, const char *name, json_t **source)
{
	const char *at = strrchr(name, '@');
	json_auto_t *target = NULL;
	char directory[PATH_MAX];
	int r = backup_job_find(c, name, source);

	if (!r || !at || at == name || *name == '.' || strchr(name, '/'))
		return r;
	r = backup_target_find(c, at + 1, &target);
	if (!r)
		*source = source_in(target, path_format(directory, "%.*s", (int)(at - name), name));
	return r;
}

static const struct vm_op operations[] = {
	{ .name = "worker.backup-target-probe", .args = VM_ARGS(BACKUP_JOB_ARG), .run = op_probe },
};
VM_REGISTER(operations)
