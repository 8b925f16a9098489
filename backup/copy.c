/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The backup of one VM, with verification and retention.  It begins on the VM's host, and does not mind a migration. */
#include "backup/private.h"

#define DAY_S 86400u
#define MAX_PAUSE_US 100000u

struct copy {
	struct vm_call *c;
	const json_t *job;
	struct backup_set *set;
	struct snap_backup_result result;
	uint64_t begun_ns;
};

static bool pace(void *ctx, const char *what, uint64_t done, uint64_t total, const char *unit)
{
	const struct copy *k = ctx;
	const uint64_t rate = js_number(k->job, "rate");
	const uint64_t due_ns =
		k->begun_ns + (rate ? (uint64_t)((double)k->result.read_bytes / (double)rate * 1e9) : 0);

	for (uint64_t now; progress_report(k->c->progress, what, done, total, unit);
	     usleep((useconds_t)min_u64((due_ns - now) / 1000 + 1, MAX_PAUSE_US)))
		if ((now = clock_boot_ns()) >= due_ns)
			return true;
	return false;
}

static void on_left_out(void *ctx, const char *node, const char *file)
{
	vm_warn(((struct copy *)ctx)->c, "%s (%s) is not in the backup, because %s", node, file,
		strchr(node, ':') ? "snapshots exclude it" : "it is not a readable state file in the VM's directory");
}

static void on_problem(void *ctx, const char *what)
{
	vm_warn(((struct copy *)ctx)->c, "%s", what);
}

/* Also after a cancellation. */
static int delete_snapshot(const struct copy *k, json_int_t id, struct err *err)
{
	json_auto_t *vms = host_state_member(k->c->env, "vms");
	const char *vm = vm_name_of_uid(vms, k->set->owner) ? k->set->owner : k->c->vmx;
	struct vm_call quiet = { .env = k->c->env, .err = err };

	return vm_run_anywhere(&quiet, "snapshot.delete",
			       json_pack("{s:s, s:I, s:b, s:b}", "vm", vm, "id", id, "if_there", true, "wait", true),
			       NULL);
}

/* Changed block tracking makes the later backups incremental. */
static void track_changes(struct vm_call *c)
{
	MACHINE_AUTO struct hv_machine *m = NULL;
	struct err err;

	for (size_t i = 0; (m || !hv_machine_load(c->vmx, c->store, &m, NULL)) && i < m->n_drives; i++) {
		const struct hv_drive *d = &m->drives[i];
		json_auto_t *info = NULL;

		if (d->kind == HV_DRIVE_DISK && d->mode == HV_MODE_PERSISTENT &&
		    !vm_run(c->env, "disk.info", json_pack("{s:s}", "path", d->path), NULL, &info, NULL) &&
		    !js_flag(info, "tracked") &&
		    vm_run(c->env, "disk.track", json_pack("{s:s, s:b}", "path", d->path, "on", true), NULL, NULL,
			   &err))
			vm_warn(c, "%s is copied in full, because its changes cannot be tracked: %s", d->node, err.msg);
	}
}

/* @ids: the change IDs of backup @last, or NULL to take a snapshot in any case.  -EAGAIN: one is needed after all. */
static int copy_since(struct copy *k, uint32_t last, json_t *ids)
{
	const struct progress paced = { pace, k };
	struct vm_call *c = k->c;
	struct snap_backup_params p = { .from = c->store,
					.vmx = c->vmx,
					.to = c->store,
					.dir = k->set->dir,
					.owner = k->set->owner,
					.progress = &paced,
					.left_out = on_left_out,
					.anew = on_problem,
					.ctx = k };
	json_auto_t *taken = NULL;
	struct err err;
	int r;

	r = vm_run_anywhere(c, "snapshot.create",
			    json_pack("{s:s, s:s, s:s, s:b, s:O*}", "vm", c->vmx, "name", VM_BACKUP_SNAPSHOT,
				      "description", VM_BACKUP_TEMPORARY, "wait", true, "if_changed", ids),
			    &taken);
	if (r == -EINVAL && ids)
		return -EAGAIN; /* a host of release 0.1.0 refuses "if_changed" */
	if (r)
		return r;
	json_array_extend(json_object_get(c->result, "warnings"), json_object_get(taken, "warnings"));
	p.uid = (uint32_t)js_number(taken, "id");
	p.same_as = p.uid ? 0 : last;
	k->begun_ns = clock_boot_ns();
	js_u64(k->set->description, "time", clock_wall_s());
	r = snap_backup(&p, &k->result, c->err);
	if (!r) {
		js_u64(k->set->description, "run", js_number(c->args, "run"));
		js_u64(k->set->description, "id", k->result.id);
		r = backup_set_save(k->set, c->err);
	}
	if (p.uid && delete_snapshot(k, p.uid, &err))
		vm_warn(c, "the backup's snapshot is deleted later: %s", err.msg);
	return r;
}

static int copy_snapshot(struct copy *k)
{
	json_auto_t *ids = NULL;
	const uint32_t last = vm_backup_change_ids(k->c->store, k->set->dir, &ids);
	int r;

	track_changes(k->c);
	r = copy_since(k, last, ids);
	return r == -EAGAIN ? copy_since(k, 0, NULL) : r;
}

/* The backup after a damaged one is full, so the VM is protected again at once. */
static int verify_if_due(struct copy *k)
{
	const uint64_t days = js_number(k->job, "verify_days");
	struct vm_call *c = k->c;
	uint64_t problems = 0;
	int r;

	if (!days || (clock_wall_s() - js_number(k->set->description, "verified_time")) / DAY_S < days)
		return 0;
	r = snap_backup_verify(c->store, k->set->dir, 0, c->progress, on_problem, k, &problems, c->err);
	if (r)
		return r;
	js_u64(k->set->description, "verified_time", clock_wall_s());
	if (!problems)
		return backup_set_save(k->set, c->err);
	hostd_event(hostd_of(c), "backup.damaged", c->vmx, "verification has found damaged backups in %s", k->set->dir);
	return copy_snapshot(k);
}

static uint32_t count_of(const json_t *job, const char *key)
{
	return (uint32_t)min_u64(js_number(job, key), UINT32_MAX);
}

static int prune(struct copy *k)
{
	const struct snap_backup_remove_params p = { .keep = { count_of(k->job, "keep"), count_of(k->job, "keep_daily"),
							       count_of(k->job, "keep_weekly"),
							       count_of(k->job, "keep_monthly") },
						     .progress = k->c->progress,
						     .problem = on_problem,
						     .ctx = k };
	uint64_t damaged;
	const int r = snap_backup_remove(k->c->store, k->set->dir, &p, &damaged, k->c->err);

	if (r == -EBUSY) {
		vm_warn(k->c, "old backups are removed next time, because they are being read");
		return 0;
	}
	if (r)
		err_wrap(k->c->err, "the backup is complete, but old ones were not removed");
	return r;
}

static int op_copy(struct vm_call *c)
{
	BACKUP_SET_AUTO struct backup_set set = { 0 };
	struct copy k = { .c = c, .job = json_object_get(c->args, "job"), .set = &set };
	char parent[PATH_MAX];
	int r = backup_target_open(c->env, k.job, parent, c->err);

	js_arr(c->result, "warnings");
	if (!r)
		r = vm_make_private_dir(parent, c->err);
	if (!r)
		r = backup_set_open(c, parent, &set);
	if (!r && js_number(set.description, "run") != js_number(c->args, "run"))
		r = copy_snapshot(&k);
	if (!r)
		r = verify_if_due(&k);
	if (!r)
		r = prune(&k);
	if (r)
		return r;
	json_object_set_new(c->result, "backup",
			    json_sprintf("%s/%s/%u", js_string(k.job, "name"), path_basename(set.dir),
					 (unsigned)js_number(set.description, "id")));
	js_str(c->result, "uid", set.owner);
	js_str(c->result, "vmx", c->vmx);
	js_u64(c->result, "time", js_number(set.description, "time"));
	js_bool(c->result, "full", k.result.full);
	js_u64(c->result, "read_bytes", k.result.read_bytes);
	return 0;
}

static const struct vm_op operations[] = {
	{ .name = "backup.vm",
	  .args = VM_ARGS(VM_TARGET, VM_ARG("job", VM_ARG_OBJECT, VM_ARG_REQUIRED),
			  VM_ARG("run", VM_ARG_NUMBER, VM_ARG_REQUIRED)),
	  .flags = VM_OP_CHANGES | VM_OP_UNRECORDED | VM_OP_WRITES,
	  .run = op_copy },
};
VM_REGISTER(operations)
