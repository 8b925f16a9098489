/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* An ESXi host as the source.  A VM is planned as for an import, but its data is fetched only when the guest reads it.
 */
#include <sys/socket.h>
#include <unistd.h>

#include "common/mix.h"
#include "config.h"
#include "import/trial/trial.h"

#define SERVER "lunette-import-files"

static int open_remote(struct trial *t)
{
	int r;

	if (!import_open_remote)
		return err_set(
			t->c->err, ERR_GONE,
			"a trial of an ESXi host needs the host daemon; start it with 'systemctl start lunette-hostd'");
	r = import_open_remote(t->c, &t->host);
	if (r)
		return r;
	t->host->snapshot_name = IMPORT_TRIAL_SNAPSHOT;
	t->machines = json_deep_copy(json_object_get(t->host->inventory, "machines"));
	return 0;
}

static void close_remote(struct trial *t)
{
	if (t->host)
		t->host->ops->close(t->host);
}

/* The VMs share one connection. */
static int with_host(struct trial_vm *vm, int (*step)(struct trial_vm *vm, struct import_source *host))
{
	struct trial *t = vm->t;
	int r;

	pthread_mutex_lock(&t->host_mutex);
	t->host->c = &vm->c;
	t->host->waits_for_locks = !vm->is_running;
	r = step(vm, t->host);
	t->host->c = t->c;
	pthread_mutex_unlock(&t->host_mutex);
	return r;
}

/* ---- the plan ---- */

static int plan(struct trial_vm *vm, struct import_source *host)
{
	json_auto_t *state = json_pack("{s:{}}", "prefixes");
	struct import_job j = {
		.c = &vm->c, .source = host, .vm = vm->listed, .name = "source", .state = state, .keeps_devices = true
	};
	int r;

	import_plan_free(&vm->plan);
	path_format(j.home, "%s/%s", vm->dir, j.name);
	r = vm_make_private_dir(j.home, &vm->err);
	if (!r)
		r = import_target(&j, js_string(vm->listed, "vmx"), j.vmx);
	if (!r)
		r = import_plan(&j, &vm->plan);
	if (r)
		return r;
	strcpy(vm->vmx, j.vmx);
	dict_free(vm->config);
	vm->config = vm->plan.config;
	vm->plan.config = NULL;
	return 0;
}

static uint64_t stamp_of(const struct trial_vm *vm)
{
	uint64_t stamp = 0;
	const char *key;
	json_t *text;

	for (size_t i = 0; (key = dict_name(vm->config, i)) != NULL; i++)
		stamp = mix_u64(stamp ^ vm_path_hash(key)) ^ vm_path_hash(dict_get(vm->config, key) ?: "");
	json_object_foreach(vm->plan.texts, key, text)
		stamp = mix_u64(stamp ^ vm_path_hash(json_string_value(text)));
	return stamp;
}

/* Those of a running VM change all the time, so its stamp is 0. */
static int read_vm(struct trial_vm *vm, struct import_source *host)
{
	int r = host->ops->refresh(host, vm->listed);

	vm->is_running = vm_state_of(vm->listed) == VM_STATE_ON;
	host->waits_for_locks = !vm->is_running;
	if (!r)
		r = plan(vm, host);
	if (!r)
		vm->stamp = vm->is_running ? 0 : stamp_of(vm);
	return r;
}

static int delete_snapshot(struct trial_vm *vm, struct import_source *host)
{
	const struct progress *progress = vm->c.progress;
	int r;

	vm->c.progress = NULL; /* this cannot be cancelled */
	r = host->ops->snapshot(host, vm->listed, false);
	vm->c.progress = progress;
	return r;
}

static void report_snapshot(struct trial_vm *vm)
{
	struct trial *t = vm->t;

	pthread_mutex_lock(&t->mutex);
	vm_warn(t->c, "%s has kept the snapshot " IMPORT_TRIAL_SNAPSHOT "; delete it on the ESXi host",
		js_string(vm->listed, "name"));
	pthread_mutex_unlock(&t->mutex);
}

static int describe(struct trial_vm *vm, bool has_disks)
{
	const int r = trial_describe(vm, has_disks);

	import_plan_report(&vm->plan, &vm->c);
	return r;
}

static int examine_remote(struct trial_vm *vm)
{
	const bool may_snapshot = js_flag(vm->t->c->args, "snapshot");
	int r;

	if (!js_string(vm->listed, "vmx"))
		return err_set(&vm->err, ERR_GONE, "the ESXi host cannot access it");
	r = with_host(vm, read_vm);
	if (!r && vm->plan.has_own_snapshot && may_snapshot && !with_host(vm, delete_snapshot))
		r = with_host(vm, read_vm);
	if (r)
		return r;
	if (vm->plan.has_own_snapshot)
		report_snapshot(vm);
	if (vm->is_running && vm->plan.has_own_snapshot)
		err_set(&vm->obstacle, ERR_BUSY, "it is running, and has the snapshot of an earlier trial");
	if (vm->is_running && !may_snapshot)
		err_set(&vm->obstacle, ERR_BUSY, "it is running; shut it down, or use --snapshot");
	return describe(vm, false);
}

/* ---- a running VM ---- */

static int check_snapshot_covers(struct trial_vm *vm)
{
	const char *target;
	json_t *file;

	json_object_foreach(vm->plan.files, target, file)
		if (js_flag(file, "independent"))
			return err_set(&vm->err, ERR_BUSY,
				       "it is running, and no snapshot has its independent disk %s; shut it down",
				       js_string(file, "source"));
	return 0;
}

static int use_snapshot_disks(struct trial_vm *vm)
{
	struct snap_vmx_drive d;
	char key[PATH_MAX];
	int r = 0;

	for (size_t pos = 0; !r && snap_vmx_next_drive(vm->config, &pos, &d);) {
		const char *frozen = js_string(vm->plan.frozen, d.node);

		if (!d.present || !d.disk)
			continue;
		if (!frozen)
			return err_set(&vm->err, ERR_BUSY, "it is running, and its snapshot lacks %s; shut it down",
				       d.node);
		r = dict_set(vm->config, path_format(key, "%s.fileName", d.node), frozen, &vm->err);
	}
	return r;
}

static int take_snapshot(struct trial_vm *vm, struct import_source *host)
{
	int r = check_snapshot_covers(vm);

	if (r)
		return r;
	vm->took_snapshot = true; /* also if the answer is lost */
	r = host->ops->snapshot(host, vm->listed, true);
	if (r == -EOPNOTSUPP)
		err_wrap(&vm->err, "it is running, and the ESXi host has refused a snapshot");
	if (!r)
		r = plan(vm, host);
	if (!r)
		r = use_snapshot_disks(vm);
	return r;
}

/* ---- the files ---- */

static int write_files(struct trial_vm *vm, json_t *served)
{
	char link[PATH_MAX];
	const char *target;
	json_t *item;
	int r = 0;

	json_object_foreach(vm->plan.files, target, item) {
		if (symlink(path_format(link, "../files/%zu", json_array_size(served)), target))
			return err_sys(&vm->err, errno, "cannot create %s", target);
		json_array_append(served, json_object_get(item, "source"));
	}
	json_object_foreach(vm->plan.texts, target, item)
		if (!r)
			r = hv_write_new(target, json_string_value(item), json_string_length(item), 0600, &vm->err);
	if (r)
		return r;
	return snap_vmx_write(vm->c.store, vm->vmx, vm->config, &vm->err);
}

static int receive(struct trial_vm *vm)
{
	json_auto_t *message = NULL;
	FD_AUTO int unused = -1;

	if (ctl_recv(&vm->server_conn, NULL, &message, &unused))
		return err_set(&vm->err, ERR_CHILD, SERVER " has ended unexpectedly; see the host's log");
	if (json_object_get(message, "error"))
		return ctl_take_error(json_object_get(message, "error"), &vm->err);
	vm->fetched_bytes = js_number(json_object_get(message, "return"), "bytes");
	return 0;
}

static void reap_server(struct trial_vm *vm)
{
	ctl_conn_fini(&vm->server_conn);
	(void)proc_wait(vm->server);
	vm->server = 0;
}

static int start_server(struct trial_vm *vm, json_t *served)
{
	MEM_AUTO char *program = proc_find_helper(SERVER, LUNETTE_LIBEXECDIR);
	json_auto_t *request = json_deep_copy(vm->t->c->args);
	const char *const argv[] = { program ?: SERVER, NULL };
	char mountpoint[PATH_MAX];
	FD_AUTO int theirs = -1;
	int r = vm_make_private_dir(path_format(mountpoint, "%s/files", vm->dir), &vm->err);

	ctl_conn_init(&vm->server_conn, -1, CTL_MAX_REPLY);
	if (!r)
		r = fd_socketpair(&vm->server_conn.sock, &theirs, &vm->err);
	if (!r)
		r = proc_spawn(&(struct proc_params){ .argv = argv, .stdio = { theirs } }, &vm->server, &vm->err);
	if (r) {
		ctl_conn_fini(&vm->server_conn);
		return r;
	}
	fd_close(&theirs);
	js_str(request, "mountpoint", mountpoint);
	js_bool(request, "waits_for_locks", !vm->is_running);
	json_object_set(request, "files", served);
	(void)ctl_send(&vm->server_conn, request, -1);
	r = receive(vm);
	if (r)
		reap_server(vm);
	return r;
}

bool trial_server_has_failed(const struct trial_vm *vm)
{
	return vm->server > 0 && fd_wait(vm->server_conn.sock, 0);
}

static int attach_remote(struct trial_vm *vm)
{
	json_auto_t *served = json_array();
	int r = vm->is_running ? with_host(vm, take_snapshot) : 0;

	if (!r)
		r = write_files(vm, served);
	if (!r)
		r = start_server(vm, served);
	if (!r)
		r = trial_check_confinement(vm);
	if (!r)
		r = describe(vm, !vm->took_snapshot); /* a check would object to the disks of a snapshot */
	return r;
}

static int stop_server(struct trial_vm *vm)
{
	int r;

	if (vm->server <= 0)
		return 0;
	(void)shutdown(vm->server_conn.sock, SHUT_WR);
	r = receive(vm);
	reap_server(vm);
	if (r == -EBUSY && vm->is_running)
		err_set(&vm->err, ERR_BUSY,
			"it is running, and the ESXi host locks its disks also below a snapshot; shut it down");
	return r;
}

/* The disks below the snapshot cannot change while it exists. */
static int check_unchanged(struct trial_vm *vm, struct import_source *host)
{
	const uint64_t stamp = vm->stamp;
	const int r = read_vm(vm, host);

	if (r || (vm->took_snapshot ? vm->plan.has_own_snapshot : vm->stamp == stamp))
		return r;
	return err_set(&vm->err, ERR_STALE, "it has changed during its trial; try it again");
}

static int detach_remote(struct trial_vm *vm)
{
	const bool was_served = vm->server > 0;
	const uint64_t stamp = vm->stamp;
	int r = stop_server(vm);
	struct err cause;

	if (!r && was_served && trial_report_progress(vm->t))
		r = with_host(vm, check_unchanged);
	else if (!r && was_served)
		r = err_set(&vm->err, ERR_INTERRUPTED, "cancelled");
	vm->stamp = stamp;
	cause = vm->err;
	if (vm->took_snapshot && with_host(vm, delete_snapshot))
		report_snapshot(vm);
	vm->err = cause;
	return r;
}

const struct trial_source trial_remote_source = { open_remote, examine_remote, attach_remote, detach_remote,
						  close_remote };
