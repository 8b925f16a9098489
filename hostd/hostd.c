/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Start and end of the host daemon, and its control socket. */
#include <malloc.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/clock.h"
#include "config.h"
#include "hostd/activity/activity.h"
#include "hostd/private.h"

#define STOP_WAIT_S 10u

static int op_host(struct vm_call *c)
{
	CODEC_AUTO struct vm_host_settings settings = vm_host_settings(c->env);
	char name[HOST_NAME_MAX + 1];

	json_object_update_new(c->result, vm_host_capacity());
	js_bool(c->result, "maintenance", settings.maintenance != NULL);
	js_str(c->result, "name", vm_own_name(c->env, name));
	js_str(c->result, "version", PACKAGE_VERSION);
	js_u64(c->result, "uptime_s", clock_boot_ns() / NS_PER_S);
	return 0;
}

static const struct vm_op operations[] = {
	{ .name = "host.status",
	  .summary = "show the capacity and version of this host",
	  .flags = VM_OP_API,
	  .output = "Name=name Version=version CPUs=cpus MHz per CPU=cpu_mhz Memory=memory_bytes "
		    "Available=memory_available_bytes Swap=swap_bytes",
	  .run = op_host },
};
VM_REGISTER(operations)

void hostd_set_cluster(struct hostd *h, const struct vm_cluster *cluster)
{
	h->env.cluster = cluster;
}

const struct vm_env *hostd_env(const struct hostd *h)
{
	return &h->env;
}

bool hostd_is_stopping(const struct hostd *h)
{
	return h->stopping;
}

struct hostd *hostd_of(const struct vm_call *c)
{
	return (struct hostd *)c->env;
}

static int check_arguments(struct vm_call *c)
{
	const struct vm_arg *arg;
	char dir[PATH_MAX];
	int r = 0;

	for (arg = c->op->args; !r && arg && arg->name; arg++) {
		const char *path = arg->flags & VM_ARG_WRITTEN ? js_string(c->args, arg->name) : NULL;

		if (path && (arg->type == VM_ARG_DIRECTORY || arg->type == VM_ARG_DATASTORE)) {
			r = vm_resolve_dir(c, path, dir);
			if (!r)
				r = hostd_check_writable(hostd_of(c), dir, c->err);
		} else if (path) {
			r = hostd_check_writable(hostd_of(c), path, c->err);
		}
	}
	return r;
}

/* Checks the paths that the operation writes, the VM's own directory, and those of its disks. */
static int check_operation(struct vm_call *c, const struct vm_op *op)
{
	MACHINE_AUTO struct hv_machine *m = NULL;
	struct hostd *h = hostd_of(c);
	int r = check_arguments(c);

	/* Stopping a VM must work while its datastore does not answer. */
	if (r || !c->vmx || !(op->flags & VM_OP_WRITES) || js_string(c->args, "overlay") ||
	    (op->flags & VM_OP_RUNTIME && vm_is_supervised(c->env, c->vmx)))
		return r;
	r = hostd_check_writable(h, c->vmx, c->err);
	if (r || op->flags & VM_OP_OFFLINE || hv_machine_load(c->vmx, c->store, &m, NULL))
		return r;
	for (size_t i = 0; i < m->n_drives && !r; i++)
		if (m->drives[i].kind == HV_DRIVE_DISK && !path_below(m->drives[i].path, m->dir))
			r = hostd_check_writable(h, m->drives[i].path, c->err);
	return r;
}

static int handle(void *ctx, struct rpc_request *req)
{
	const struct hostd_request request = { .actor = vm_actor_local(req->pid, req->uid),
					       .operation = req->command,
					       .args = req->args };
	json_t *result = NULL;
	int r = hostd_run(ctx, &request, req->progress, &result, req->err);

	json_object_update_new(req->result, result);
	return r;
}

/* The descriptor stays open, so the lock lasts as long as the process. */
static int lock_state(const struct vm_env *env, struct err *err)
{
	char path[PATH_MAX];
	const int fd = open(path_format(path, "%s/hostd.lock", env->state_dir), O_RDWR | O_CREAT | O_CLOEXEC, 0600);

	if (fd < 0)
		return err_sys(err, errno, "cannot open %s", path);
	return flock(fd, LOCK_EX | LOCK_NB)
		       ? err_set(err, ERR_BUSY, "another lunette-hostd uses %s; stop it first", env->state_dir)
		       : 0;
}

int hostd_create(const struct hostd_params *p, struct hostd **out, struct err *err)
{
	static struct hostd h;
	static char state_dir[PATH_MAX];
	CODEC_AUTO struct vm_host_settings state = { 0 };
	char path[PATH_MAX];
	int r = vm_make_private_dir(p->env.state_dir, err);

	if (!r)
		r = lock_state(&p->env, err);
	if (!r)
		r = vm_host_settings_read(&p->env, &state, err);
	if (r)
		return r;
	if (!realpath(p->env.state_dir, state_dir))
		return err_sys(err, errno, "%s", p->env.state_dir);
	h.env = (struct vm_env){ .control_dirs = p->env.control_dirs,
				 .state_dir = state_dir,
				 .check = check_operation };
	h.mountpoints = json_array();
	for (const char *const *m = p->mountpoints; *m; m++)
		if (!mnt_point_name(*m, path) || json_array_append_new(h.mountpoints, json_string(path)))
			return err_set(err, ERR_NOT_FOUND,
				       "%s is not the mount point of a datastore; mount it with vmfs-fuse first", *m);
	activity_load(&h);
	events_load(&h);
	task_log_load(&h);
	*out = &h;
	return vm_inventory_open(&h.env, err);
}

int hostd_start(struct hostd *h, struct err *err)
{
	const struct thread_entry threads[] = {
		THREAD_ENTRY(watch_vms),
		THREAD_ENTRY(upkeep_logs),
		THREAD_ENTRY(upkeep_stops),
		THREAD_ENTRY(upkeep_snapshots),
		THREAD_ENTRY(export_metrics),
		THREAD_ENTRY(hostd_resources_thread),
		THREAD_ENTRY(hostd_netlink_thread),
		THREAD_ENTRY(hostd_inventory_thread),
	};
	const char *dir = h->env.control_dirs[0];
	char path[PATH_MAX];
	const struct rpc_params params = {
		.path = path_format(path, "%s/" VM_DAEMON_SOCKET, dir), .role = "hostd", .handle = handle, .ctx = h
	};
	int r;

	mallopt(M_ARENA_MAX, 4); /* each would keep the most that one of its tasks has needed */
	(void)mkdir(dir, 0755);
	r = rpc_start(&params, &h->server, err);
	if (r)
		return r;
	(void)unlink(path_format(path, "%s/" MNT_STATE_LINK, dir));
	if (symlink(h->env.state_dir, path))
		return err_sys(err, errno, "cannot create %s", path);
	hostd_event(h, "host.started", NULL, "lunette-hostd %s started", PACKAGE_VERSION);
	hostd_add_reconciler(&hostd_interface_reconciler);
	hostd_add_reconciler(&hostd_switch_reconciler);
	hostd_add_reconciler(&hostd_nat_reconciler);
	hostd_add_reconciler(&hostd_former_mac_reconciler);
	hostd_add_reconciler(&hostd_session_list_reconciler);
	hostd_add_reconciler(&hostd_session_reconciler);
	hostd_add_reconciler(&hostd_datastore_reconciler);
	hostd_add_reconciler(&hostd_autostart_reconciler);
	task_log_recover(tasks_recover);
	r = vm_inventory_start(&h->env, err);
	for (size_t i = 0; i < ARRAY_LEN(threads) && !r; i++)
		r = thread_start_entry(threads[i], h, err);
	return r;
}

void hostd_stop(struct hostd *h)
{
	const uint64_t deadline = clock_boot_ns() + STOP_WAIT_S * NS_PER_S;
	char path[PATH_MAX];

	h->stopping = true;
	(void)unlink(path_format(path, "%s/" VM_DAEMON_SOCKET, h->env.control_dirs[0]));
	while (task_log_running() && clock_boot_ns() < deadline)
		usleep(20000);
	hostd_event(h, "host.stopped", NULL, "lunette-hostd stopped; VMs and datastores stay up");
	rpc_drain(h->server);
}
