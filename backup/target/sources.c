/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Finds what the targets hold, so that backups can be listed and restored without their job. */
#include <sys/statvfs.h>

#include "backup/site/site.h"
#include "backup/worker.h"

#define MAX_THREADS 32u

int backup_target_find(struct vm_call *c, const char *name, struct backup_target *target)
{
	return vm_settings_find(c, &backup_target_section, name, target);
}

bool backup_target_holds(const struct backup_target *target, const struct backup_job *job)
{
	return str_equal(target->target, job->target) && str_equal(target->target_id, job->target_id);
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
	const struct backup_job place = backup_job_given(c);
	const char *root = place.target;
	json_t *directories = js_arr(c->result, "directories"), *item;
	json_auto_t *names = NULL;
	char dir[PATH_MAX];
	struct statvfs space;
	size_t i;
	const int r = backup_target_check(c->env, &place, c->err);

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
int backup_target_query(const struct vm_env *env, const struct backup_job *place, const char *operation, json_t *args,
			json_t **result, struct err *err)
{
	uint64_t deadline_ns = clock_boot_ns() + BACKUP_QUERY_LIMIT_S * NS_PER_S;
	const struct progress limit = { is_in_time, &deadline_ns };
	struct backup_work work = {
		.operation = operation, .job = place, .progress = &limit, .limit_s = BACKUP_QUERY_LIMIT_S
	};
	const int r = backup_work_run(env, &work, args, result, err);

	if (r == -EINTR)
		return err_set(err, ERR_GONE, "the backup target %s does not respond; check its server and network",
			       place->target);
	return r;
}

int backup_target_probe(const struct vm_env *env, const struct backup_job *place, json_t **found, struct err *err)
{
	return backup_target_query(env, place, "worker.backup-target-probe", NULL, found, err);
}

static void probe(json_t *row, void *env)
{
	json_auto_t *found = NULL;
	const struct backup_job place = backup_job_view(row);
	struct err err;

	if (backup_target_probe(env, &place, &found, &err))
		js_str(row, "error", err.msg);
	else
		json_object_update(row, found);
}

json_t *backup_target_survey(const struct vm_env *env)
{
	VM_SETTINGS_AUTO struct vm_settings targets = vm_settings_read(env, &backup_target_section);
	CODEC_AUTO struct backup_target target = { 0 };
	json_t *rows = json_array();
	struct vm_env context = *env;

	while (vm_settings_next(&targets, &target)) {
		json_t *row = codec_encode_public(&backup_target_codec, &target);

		json_object_del(row, "revision");
		js_bool(row, "has_password", target.password);
		json_array_append_new(rows, row);
	}
	vm_for_each_parallel(rows, MAX_THREADS, probe, &context);
	return rows;
}

static void source_in(const struct backup_target *target, const char *directory, struct backup_job *source)
{
	struct backup_job place = backup_target_place(target);
	char name[PATH_MAX];

	place.name = path_format(name, "%s@%s", directory, target->name);
	place.directory = directory;
	codec_copy(&backup_job_codec, &place, source);
}

/* @problem may be NULL. */
static void add_source(json_t *sources, const struct backup_target *target, const char *directory, const char *problem)
{
	CODEC_AUTO struct backup_job source = { 0 };

	source_in(target, directory, &source);
	source.unavailable = problem;
	if (!json_object_get(sources, source.name))
		json_object_set_new(sources, source.name, backup_job_encode(&source));
}

/* The jobs of a target that has just failed do not wait for it again. */
static void add_unavailable(json_t *sources, const struct backup_target *target, const char *problem)
{
	bool has_job = false;
	const char *name;
	json_t *entry;

	json_object_foreach(sources, name, entry) {
		const struct backup_job job = backup_job_view(entry);

		if (backup_target_holds(target, &job)) {
			js_str(entry, "unavailable", problem);
			has_job = true;
		}
	}
	if (!has_job)
		add_source(sources, target, "", problem);
}

json_t *backup_sources(const struct vm_env *env)
{
	VM_SETTINGS_AUTO struct vm_settings jobs = vm_settings_read(env, &backup_job_section);
	json_auto_t *rows = backup_target_survey(env);
	json_t *sources = json_deep_copy(jobs.entries) ?: json_object(), *row, *directory;
	size_t i, k;

	json_array_foreach(rows, i, row) {
		const struct backup_target target = backup_target_view(row);
		const char *problem = js_string(row, "error");

		if (problem)
			add_unavailable(sources, &target, problem);
		json_array_foreach(json_object_get(row, "directories"), k, directory) {
			const char *name = json_string_value(directory);
			const struct backup_job job = backup_job_view(json_object_get(jobs.entries, name));

			if (!backup_target_holds(&target, &job))
				add_source(sources, &target, name, NULL);
		}
	}
	return sources;
}

int backup_source_find(struct vm_call *c, const char *name, struct backup_job *source)
{
	const char *at = strrchr(name, '@');
	CODEC_AUTO struct backup_target target = { 0 };
	char directory[PATH_MAX];
	int r = backup_job_find(c, name, source);

	if (!r || !at || at == name || *name == '.' || strchr(name, '/'))
		return r;
	r = backup_target_find(c, at + 1, &target);
	if (!r)
		source_in(&target, path_format(directory, "%.*s", (int)(at - name), name), source);
	return r;
}

static const struct vm_op operations[] = {
	{ .name = "worker.backup-target-probe", .args = VM_ARGS(BACKUP_JOB_ARG), .run = op_probe },
};
VM_REGISTER(operations)
