/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The free space of targets. */
#include <fcntl.h>
#include <sys/statvfs.h>

#include "backup/runs.h"

#define MAX_RESERVE_BYTES (16u << 20)
#define RESERVE_FRACTION 200u
#define THREADS 16u

static char *reserve_path(char path[PATH_MAX], const struct backup_job *job)
{
	return path_format(path, "%s/.lunette-reserve", job->target);
}

/* Where fallocate() is missing, as on NFS 3, posix_fallocate() would send a request for each block. */
static bool fill(int fd, size_t bytes)
{
	MEM_AUTO char *zeroes = NULL;

	if (!fallocate(fd, 0, 0, (off_t)bytes))
		return true;
	if (errno != EOPNOTSUPP)
		return false;
	zeroes = mem_calloc(1, bytes);
	return zeroes && !hv_write_all(fd, zeroes, bytes) && !fsync(fd);
}

void backup_reserve_create(const struct backup_job *job)
{
	char path[PATH_MAX];
	FD_AUTO int fd = open(reserve_path(path, job), O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	struct statvfs fs;

	if (fd < 0)
		return;
	if (fstatvfs(fd, &fs) ||
	    !fill(fd, (size_t)min_u64(fs.f_blocks * fs.f_frsize / RESERVE_FRACTION, MAX_RESERVE_BYTES)))
		(void)unlink(path);
}

int backup_remove_with_reserve(struct vm_call *c, const char *dir, const struct snap_backup_remove_params *p,
			       uint64_t *damaged)
{
	const struct backup_job job = backup_job_given(c);
	char path[PATH_MAX];
	int r = snap_backup_remove(c->store, dir, p, damaged, c->err);

	if (r != -ENOSPC && r != -EDQUOT)
		return r;
	(void)unlink(reserve_path(path, &job));
	r = snap_backup_remove(c->store, dir, p, damaged, c->err);
	backup_reserve_create(&job);
	return r;
}

static int op_measure(struct vm_call *c)
{
	const struct backup_job job = backup_job_given(c);
	const char *target = job.target ?: "";
	char dir[PATH_MAX];
	struct statvfs fs;
	const int r = backup_target_open(c->env, &job, dir, c->err);

	if (r)
		return r;
	if (statvfs(target, &fs))
		return err_sys(c->err, errno, "cannot read the free space of %s", target);
	js_u64(c->result, "used_bytes", (fs.f_blocks - fs.f_bfree) * fs.f_frsize);
	js_u64(c->result, "free_bytes", fs.f_bavail * fs.f_frsize);
	return 0;
}

static int measure(const struct vm_env *env, const struct backup_job *job, json_t **result, struct err *err)
{
	struct backup_work work = { .operation = "worker.backup-space",
				    .job = job,
				    .limit_s = min_u64(backup_stall_limit(job), BACKUP_QUERY_LIMIT_S) };

	return backup_work_run(env, &work, NULL, result, err);
}

static int op_probe(struct vm_call *c)
{
	const struct backup_job job = backup_job_given(c);

	js_bool(c->result, "hung", measure(c->env, &job, NULL, c->err) == -ETIMEDOUT);
	return 0;
}

static void measure_row(json_t *row, void *ctx)
{
	const struct vm_call *c = ctx;
	const struct backup_job job = backup_job_view(json_object_get(row, "job"));
	json_t *result = NULL;

	if (!measure(c->env, &job, &result, NULL))
		json_object_update_new(row, result);
	json_object_del(row, "job");
}

/* Returns the "targets" of the enabled jobs.  One that does not answer has no sizes. */
static int op_space(struct vm_call *c)
{
	VM_SETTINGS_AUTO struct vm_settings jobs = vm_settings_read(c->env, &backup_job_section);
	CODEC_AUTO struct backup_job job = { 0 };
	json_auto_t *seen = json_object();
	json_t *rows = js_arr(c->result, "targets");

	while (vm_settings_next(&jobs, &job)) {
		const char *target = job.target ?: "";

		if (!job.enabled || js_flag(seen, target))
			continue;
		js_bool(seen, target, true);
		json_array_append_new(rows, json_pack("{s:s, s:O}", "target", target, "job", job.json));
	}
	vm_for_each_parallel(rows, THREADS, measure_row, c);
	return 0;
}

static const struct vm_op operations[] = {
	{ .name = "backup.space", .run = op_space },
	{ .name = "peer.backup-probe", .args = VM_ARGS(BACKUP_JOB_ARG), .run = op_probe },
	{ .name = "worker.backup-space", .args = VM_ARGS(BACKUP_JOB_ARG), .run = op_measure },
};
VM_REGISTER(operations)
