/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Starts VMs once for each boot of the host, however long they must wait.  The queue is saved in the control directory,
 * which a reboot clears.
 */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/clock.h"
#include "hostd/private.h"

#define QUEUE_FILE "autostart.json"
#define QUEUE_VERSION 1
#define DONE_FILE "autostart.done"
#define ORDER_WAIT_S 30u    /* of a VM that is ready, for those with a lower order */
#define REGISTRY_WAIT_S 60u /* of a local VM, which may be what the cluster's datastore needs */
#define FIRST_PAUSE_S 2u
#define MAX_TEMPORARY_PAUSE_S 16u
#define MAX_PAUSE_S 512u

struct waiter {
	char *vmx;
	json_t *run;		/* the ID of the VM's last run; NULL: not read yet */
	const char *name, *uid; /* valid during a pass */
	uint64_t order, delay_s;
	uint64_t ready_ns;	    /* since when it has its datastores and networks; 0: it has not */
	uint64_t pause_s, retry_ns; /* after a start that has failed */
	bool done;
	struct err problem;
};

/* One pass judges all VMs by the same facts, so that none overtakes another. */
struct facts {
	struct hostd *h;
	const struct vm_host_settings *host;
	const struct vm_registry *registry;
	const struct vm_links *links;
	const struct vm_datastores *datastores;
	json_t *missing_networks; /* rows: those of the cluster that this host cannot add yet */
	bool is_current;
};

/* Only one pass runs at a time. */
static struct waiter *queue;
static size_t queue_length;
static uint64_t next_start_ns, loaded_ns;
static _Atomic bool finished;

#define FOR_EACH_WAITER(w) for (struct waiter * (w) = queue; (w) < queue + queue_length; (w)++)

/* ---- the queue ---- */

static char *control_path(char path[PATH_MAX], const struct hostd *h, const char *name)
{
	return path_format(path, "%s/%s", h->env.control_dirs[0], name);
}

static bool load_queue(struct hostd *h, const struct vm_registry *registry)
{
	json_auto_t *saved = NULL;
	char path[PATH_MAX];
	const bool is_boot = vm_json_read(control_path(path, h, QUEUE_FILE), QUEUE_VERSION, &saved, NULL) != 0;

	queue = mem_zalloc((registry->n + 1) * sizeof(*queue));
	if (!queue)
		return false;
	next_start_ns = js_number(saved, "next_start_ns");
	loaded_ns = clock_boot_ns();
	VM_REGISTRY_FOREACH(registry, vm) {
		const json_t *known = json_object_get(json_object_get(saved, "waiting"), vm->vmx);
		struct waiter *w = &queue[queue_length];

		if (!vm->autostart || (!is_boot && !known))
			continue;
		w->vmx = mem_strdup(vm->vmx);
		if (!w->vmx)
			continue;
		w->run = json_incref(json_object_get(known, "run"));
		queue_length++;
	}
	return true;
}

static void save_queue(struct hostd *h)
{
	json_auto_t *saved = json_pack("{s:i}", "version", QUEUE_VERSION);
	json_t *waiting = js_obj(saved, "waiting");
	char path[PATH_MAX];

	js_u64(saved, "next_start_ns", next_start_ns);
	FOR_EACH_WAITER(w)
		if (!w->done)
			json_object_set(js_obj(waiting, w->vmx), "run", w->run);
	if (!json_object_size(waiting) && !hv_write_new(control_path(path, h, DONE_FILE), "", 0, 0644, NULL))
		(void)unlink(control_path(path, h, QUEUE_FILE));
	else
		(void)vm_json_write(control_path(path, h, QUEUE_FILE), saved, NULL);
}

static int compare_waiters(const void *left, const void *right)
{
	const struct waiter *a = left, *b = right;

	if (a->order != b->order)
		return a->order < b->order ? -1 : 1;
	return strcmp(a->name ?: "", b->name ?: "");
}

/* The record of an exit lasts until the host reboots. */
static bool has_run(const struct vm_env *env, const char *vmx)
{
	VM_RECORD_AUTO struct vm_record vm = vm_table_get(env->vms, vmx);
	json_auto_t *last_exit = vm_last_exit(env, vmx);

	return last_exit || vm.local.pid || (vm.remote.pid && vm_status_is_active(&vm.remote));
}

static void update_queue(const struct facts *f)
{
	FOR_EACH_WAITER(w) {
		const struct vm_registration *vm = vm_registry_at(f->registry, w->vmx);
		json_auto_t *settings = NULL;

		w->name = vm ? vm->name : NULL;
		w->uid = vm ? vm->uid : NULL;
		if (w->done)
			continue;
		settings = vm_autostart_of(f->host, vm);
		w->order = js_number(settings, "order");
		w->delay_s = js_number(settings, "delay");
		w->done = !settings || has_run(&f->h->env, w->vmx);
	}
	qsort(queue, queue_length, sizeof(*queue), compare_waiters);
}

/* ---- what a VM waits for ---- */

static int check_network(const struct facts *f, const char *name, struct err *err)
{
	const json_t *entry = json_object_get(f->host->networks, name);
	const struct vm_network network = vm_network_of(entry);
	json_t *row;
	size_t i;

	json_array_foreach(f->missing_networks, i, row)
		if (!entry && js_is(row, "name", name))
			return err_set(err, ERR_GONE, "%s", hostd_resource_of(row).problem);
	return vm_network_check(f->links, &network, err);
}

static int check_needs(const struct facts *f, const json_t *needs, struct err *err)
{
	json_t *item;
	int r = 0;
	size_t i;

	json_array_foreach(json_object_get(needs, "paths"), i, item)
		if (!r)
			r = vm_datastores_error(f->datastores, json_string_value(item), err);
	json_array_foreach(json_object_get(needs, "networks"), i, item)
		if (!r)
			r = check_network(f, json_string_value(item), err);
	return r;
}

/* While this host was off, the cluster may have removed it, or restored its VM elsewhere. */
static bool awaits_registry(const struct facts *f, const struct waiter *w)
{
	if (f->is_current)
		return false;
	return vm_registry_at(f->registry, w->vmx)->shared || clock_boot_ns() - loaded_ns < REGISTRY_WAIT_S * NS_PER_S;
}

/* Also finds that the VM has run on a host that this one has not heard from. */
static int check_vm(const struct facts *f, struct waiter *w)
{
	json_auto_t *args = json_pack("{s:s, s:s}", "vm", w->vmx, "net", "vmx"), *vm = NULL;
	int r = vm_datastores_error(f->datastores, w->vmx, &w->problem);

	if (!r && awaits_registry(f, w))
		r = err_set(&w->problem, ERR_GONE, "this host cannot read the cluster's configuration");
	if (!r)
		r = hostd_call(f->h, "autostart", "peer.requirements", args, NULL, &vm, &w->problem);
	if (r)
		return r;
	if (!w->run)
		w->run = json_incref(json_object_get(vm, "run"));
	w->done = js_flag(vm, "template") || !json_equal(w->run, json_object_get(vm, "run"));
	return check_needs(f, json_object_get(vm, "needs"), &w->problem);
}

static bool examine(const struct facts *f, struct waiter *w)
{
	if (check_vm(f, w)) {
		w->ready_ns = 0;
		return false;
	}
	if (!w->ready_ns) {
		w->ready_ns = clock_boot_ns();
		err_clear(&w->problem);
	}
	return !w->done;
}

/* Such as a cluster without a quorum, the lock of a host that has died, or a backup target that is down. */
static bool is_temporary(const struct err *problem)
{
	const int e = problem->errnum;

	return e == ENODEV || e == ENOLINK || e == EBUSY || e == ETIMEDOUT || e == EHOSTDOWN || e == EPERM;
}

/* VMs that fail for one cause become due at the same moments, and so stay in order. */
static void schedule_retry(struct waiter *w, uint64_t pause_s)
{
	const uint64_t pause_ns = pause_s * NS_PER_S;

	w->pause_s = pause_s;
	w->retry_ns = (clock_boot_ns() / pause_ns + 1) * pause_ns;
}

/* A start may have failed for lack of a resource that now works, such as the session of a raw LUN. */
static void hasten_retries(void)
{
	static size_t worked;
	json_auto_t *rows = hostd_resources(NULL);
	size_t working = 0;

	for (size_t i = 0; i < json_array_size(rows); i++)
		working += hostd_resource_of(json_array_get(rows, i)).state == HOSTD_RESOURCE_OK;
	FOR_EACH_WAITER(w)
		if (w->pause_s && working > worked)
			schedule_retry(w, FIRST_PAUSE_S);
	worked = working;
}

/* ---- starting ---- */

/* Returns the VM to start now, or NULL.  Has the pass repeated when another becomes due. */
static struct waiter *choose(struct hostd_pass *pass, const struct facts *f)
{
	const uint64_t now_ns = clock_boot_ns();
	uint64_t lowest_waiting = UINT64_MAX;

	FOR_EACH_WAITER(w) {
		uint64_t due_ns = max_u64(next_start_ns, w->retry_ns);

		if (w->done)
			continue;
		if (lowest_waiting < w->order)
			due_ns = max_u64(due_ns, w->ready_ns + ORDER_WAIT_S * NS_PER_S);
		if (w->ready_ns && due_ns > now_ns)
			pass->again_ns = min_u64(pass->again_ns ?: UINT64_MAX, due_ns);
		else if (w->ready_ns && examine(f, w))
			return w;
		if (!w->ready_ns || is_temporary(&w->problem))
			lowest_waiting = min_u64(lowest_waiting, w->order);
	}
	return NULL;
}

static void start(const struct facts *f, struct waiter *w)
{
	json_auto_t *args = json_pack("{s:s}", "vm", w->uid);
	const struct hostd_request request = { vm_actor_named("autostart", NULL), "start", .args = args };
	const bool is_first = !w->pause_s;
	const int r = is_first ? hostd_run(f->h, &request, NULL, NULL, &w->problem)
			       : hostd_retry(f->h, &request, &w->problem);
	const uint64_t max_pause_s = is_temporary(&w->problem) ? MAX_TEMPORARY_PAUSE_S : MAX_PAUSE_S;

	if (!r)
		next_start_ns = clock_boot_ns() + w->delay_s * NS_PER_S;
	w->done = !r || r == -EINTR || f->host->maintenance || has_run(&f->h->env, w->vmx);
	if (w->done)
		return;
	if (is_first && r != -EBUSY) /* HA may be starting it */
		hostd_event(f->h, "autostart.failed", w->name, "%s", w->problem.msg);
	schedule_retry(w, is_first ? FIRST_PAUSE_S : min_u64(2 * w->pause_s, max_pause_s));
}

static void advance(struct hostd_pass *pass, const struct vm_host_settings *host, const struct vm_registry *registry,
		    bool is_current)
{
	VM_DATASTORES_AUTO struct vm_datastores *datastores = vm_datastores_survey(&pass->h->env, NULL);
	json_auto_t *missing = hostd_resources("cluster network");
	VM_LINKS_AUTO struct vm_links links = { 0 };
	const struct facts f = { pass->h, host, registry, &links, datastores, missing, is_current };
	struct waiter *next;

	if (json_object_size(host->networks))
		(void)vm_links_read(&links, NULL);
	update_queue(&f);
	hasten_retries();
	FOR_EACH_WAITER(w)
		if (!w->done && !w->ready_ns)
			(void)examine(&f, w);
	next = choose(pass, &f);
	if (next && !pass->h->stopping) {
		start(&f, next);
		pass->again_ns = clock_boot_ns();
	}
}

static void report(struct hostd_pass *pass, const struct waiter *w)
{
	char text[PATH_MAX];

	path_format(text, "the VM waits to start: %s", w->problem.msg);
	hostd_pass_report(
		pass, (struct hostd_resource){ "autostart", w->name, HOSTD_RESOURCE_DOWN, text, "autostart-waiting" });
}

static bool reconcile(struct hostd_pass *pass)
{
	const struct vm_cluster *cluster = pass->h->env.cluster;
	const bool is_current = !cluster || cluster->is_current(); /* before the registry is read */
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(&pass->h->env);
	CODEC_AUTO struct vm_host_settings host = { 0 };
	char path[PATH_MAX];

	finished = !access(control_path(path, pass->h, DONE_FILE), F_OK);
	if (finished)
		return true;
	if (!registry || vm_host_settings_read(&pass->h->env, &host, NULL) ||
	    (!queue && !load_queue(pass->h, registry)))
		return false;
	if (queue_length)
		advance(pass, &host, registry, is_current);
	save_queue(pass->h);
	FOR_EACH_WAITER(w)
		if (!w->done && w->problem.errnum)
			report(pass, w);
	return true;
}

static json_t *wanted(struct hostd *h)
{
	(void)h;
	return finished ? json_object() : json_pack("{s:b}", "", true);
}

const struct hostd_reconciler hostd_autostart_reconciler = {
	.wanted = wanted,
	.reconcile = reconcile,
	.wakes = HOSTD_WAKE_RESOURCES | HOSTD_WAKE_INVENTORY,
	.period_s = 5,
};
