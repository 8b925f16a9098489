/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The operation "watch": what every page of the console shows, as changes since a cursor.  One thread keeps that
 * picture for all clients, while there are any.  It asks again only for what may have changed.
 */
#include "monitor/private.h"

#define TICK_US 250000u
#define IDLE_S 90u
#define MAX_WAIT_S 50u
#define FIRST_WAIT_S 30u
#define LOAD_S 5u
#define STORAGE_S 15u
#define UNSURE_S 5u /* for VMs whose state only their files can tell */
#define SLOW_S 120u
#define MAX_REMOVED 1000u

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER, wanted = PTHREAD_COND_INITIALIZER;
/* Each entry has the "cursor" of its last change, and a "value", which a removed VM lacks. */
static json_t *sections, *vms;
static uint64_t cursor, oldest; /* a client before the oldest cursor starts again */
static uint64_t asked_ns;
static bool is_current;

/* Of the thread: when each part was last read, and what it was read for. */
struct reader {
	uint64_t load_ns, storage_ns, vms_ns, backups_ns;
	uint64_t busy, total, activity, changes, pause_ns;
	json_t *state, *alarms;
	bool unsure, has_tasks, behind;
};

/* Steals @value. */
static void put(json_t *entries, const char *key, json_t *value)
{
	pthread_mutex_lock(&mutex);
	if (value && !json_equal(value, json_object_get(json_object_get(entries, key), "value")))
		json_object_set_new(
			entries, key,
			json_pack("{s:I, s:o}", "cursor", (json_int_t)++cursor, "value", json_deep_copy(value)));
	pthread_mutex_unlock(&mutex);
	json_decref(value);
}

/* Steals @args.  @member NULL: the whole result. */
static void put_query(const char *section, const char *operation, json_t *args, const char *member)
{
	json_auto_t *reply = hostd_query(monitor.hostd, operation, args);

	put(sections, section, json_incref(member ? json_object_get(reply, member) : reply));
}

static json_t *row_of(const json_t *vm)
{
	static const char *const copied[] = { "vmx",	  "name",	  "registered", "state",	"reason",
					      "error",	  "host",	  "cpus",	"memory_bytes", "guest_os",
					      "template", "ip_addresses", "started",	"ha",		"autostart" };
	json_t *row = json_object();

	for (size_t i = 0; i < ARRAY_LEN(copied); i++)
		json_object_set(row, copied[i], json_object_get(vm, copied[i]));
	return row;
}

static void note_removed(const json_t *listed)
{
	size_t removed = 0;
	const char *vmx;
	json_t *entry;
	void *next;

	pthread_mutex_lock(&mutex);
	json_object_foreach(vms, vmx, entry) {
		if (!json_object_get(listed, vmx) && !json_object_del(entry, "value"))
			js_u64(entry, "cursor", ++cursor);
		removed += !json_object_get(entry, "value");
	}
	json_object_foreach_safe(removed > MAX_REMOVED ? vms : NULL, next, vmx, entry) {
		oldest = cursor;
		if (!json_object_get(entry, "value"))
			json_object_del(vms, vmx);
	}
	pthread_mutex_unlock(&mutex);
}

static void read_vms(struct reader *r)
{
	const uint64_t begun = clock_boot_ns();
	json_auto_t *reply = hostd_query(monitor.hostd, "list", json_pack("{s:b}", "cached", true)),
		    *listed = json_object();
	json_t *vm;
	size_t i;

	r->unsure = !reply;
	json_array_foreach(json_object_get(reply, "machines"), i, vm) {
		const char *vmx = js_string(vm, "vmx") ?: "";

		js_bool(listed, vmx, true);
		put(vms, vmx, row_of(vm));
		if (js_flag(vm, "stale") ||
		    (!js_number(vm, "pid") && (js_is(vm, "state", "on") || js_is(vm, "state", "unknown")))) {
			r->unsure = true;
			if (!js_flag(vm, "stale"))
				vm_cache_expire(vmx);
		}
	}
	if (reply)
		note_removed(listed);
	r->vms_ns = clock_boot_ns();
	r->pause_ns = min_u64(4 * (r->vms_ns - begun), 2 * NS_PER_S);
}

static void add_usage(json_t *list, const char *vmx, const json_t *usage, const char *memory)
{
	json_array_append_new(list, json_pack("{s:s, s:I, s:I}", "vmx", vmx, "cpu_percent",
					      (json_int_t)js_number(usage, "cpu_percent"), "memory_bytes",
					      (json_int_t)js_number(usage, memory)));
}

static void read_load(struct reader *r, json_t *reports)
{
	json_auto_t *running = reports ? NULL : hostd_running();
	json_t *host = hostd_query(monitor.hostd, "host.status", NULL), *usage = json_array(), *report, *vm;
	const char *name, *vmx;

	json_object_set_new(host, "cpu_percent", json_real(monitor_cpu_percent(&r->busy, &r->total)));
	put(sections, "host", host);
	json_object_foreach(running, vmx, vm)
		add_usage(usage, vmx, json_object_get(vm, "usage"), "memory_bytes");
	json_object_foreach(reports, name, report)
		json_object_foreach(json_object_get(report, "vms"), vmx, vm)
			add_usage(usage, vmx, vm, "memory_demand_bytes");
	put(sections, "usage", usage);
	if (reports)
		put_query("cluster", "cluster.status", json_pack("{s:b}", "cached", true), NULL);
	else
		put(sections, "cluster", json_pack("{s:b, s:[]}", "clustered", false, "hosts"));
	r->load_ns = clock_boot_ns();
}

static void read_backups(struct reader *r)
{
	json_auto_t *reply = hostd_query(monitor.hostd, "backup.status", NULL), *rows = json_array();
	json_t *row;
	size_t i;

	json_array_foreach(json_object_get(reply, "vms"), i, row)
		if (json_array_size(json_object_get(row, "jobs")) || js_number(row, "time"))
			json_array_append(rows, row);
	if (reply)
		put(sections, "backups", json_incref(rows));
	r->backups_ns = clock_boot_ns();
}

/* A number that changes when a VM does on any host, or the cluster's configuration. */
static uint64_t count_changes(json_t *reports)
{
	json_auto_t *own = vm_recent_changes(monitor.env);
	uint64_t sum = js_number(own, "count");
	const char *name;
	json_t *report;

	json_object_foreach(reports, name, report)
		sum += 1 + js_number(json_object_get(report, "changes"), "count") + js_number(report, "generation");
	return sum;
}

static bool is_due(uint64_t last_ns, unsigned seconds)
{
	return !last_ns || clock_boot_ns() - last_ns >= seconds * NS_PER_S;
}

static void read_changes(struct reader *r)
{
	json_auto_t *reports = vm_is_clustered(monitor.env) ? cluster_reports() : NULL;
	json_auto_t *state = host_state_current(monitor.env), *alarms = monitor_alarms();
	const uint64_t activity = hostd_activity(), changes = count_changes(reports);
	bool news;

	r->behind |= activity != r->activity || changes != r->changes || state != r->state;
	news = r->behind && clock_boot_ns() - r->vms_ns > r->pause_ns;
	if (activity != r->activity || r->has_tasks || !r->vms_ns) {
		json_auto_t *reply = hostd_query(monitor.hostd, "task.list", json_pack("{s:b}", "running", true));

		r->has_tasks = json_array_size(json_object_get(reply, "tasks"));
		put(sections, "tasks", json_incref(json_object_get(reply, "tasks")));
	}
	if (alarms != r->alarms)
		put_query("alarms", "alarm.list", NULL, "alarms");
	if (news || is_due(r->vms_ns, r->unsure ? UNSURE_S : SLOW_S))
		read_vms(r);
	if (news || is_due(r->storage_ns, STORAGE_S)) {
		put_query("datastores", "datastore.list", NULL, "datastores");
		r->storage_ns = clock_boot_ns();
	}
	if (news || is_due(r->load_ns, LOAD_S))
		read_load(r, reports);
	if (news || is_due(r->backups_ns, SLOW_S))
		read_backups(r);
	if (news)
		put(sections, "activity", json_integer((json_int_t)clock_wall_us()));
	r->behind &= !news;
	r->activity = activity;
	r->changes = changes;
	json_decref(r->state);
	json_decref(r->alarms);
	r->state = json_incref(state);
	r->alarms = json_incref(alarms);
}

void *monitor_feed_thread(void *unused)
{
	struct reader r = { 0 };

	pthread_mutex_lock(&mutex);
	sections = json_object();
	vms = json_object();
	cursor = oldest = clock_wall_us();
	for (uint64_t announced = 0;; pthread_mutex_lock(&mutex)) {
		while (!asked_ns || is_due(asked_ns, IDLE_S)) {
			is_current = false;
			pthread_cond_wait(&wanted, &mutex);
		}
		pthread_mutex_unlock(&mutex);
		read_changes(&r);
		pthread_mutex_lock(&mutex);
		if (!is_current || cursor != announced)
			pthread_cond_broadcast(&changed);
		is_current = true;
		announced = cursor;
		pthread_mutex_unlock(&mutex);
		usleep(TICK_US);
	}
	return unused;
}

static void put_changes(json_t *result, uint64_t since)
{
	json_t *list = js_arr(result, "vms"), *removed = js_arr(result, "removed"), *entry;
	const char *key;

	js_bool(result, "complete", !since);
	json_object_foreach(sections, key, entry)
		if (js_number(entry, "cursor") > since)
			json_object_set_new(result, key, json_deep_copy(json_object_get(entry, "value")));
	json_object_foreach(vms, key, entry) {
		if (js_number(entry, "cursor") > since && json_object_get(entry, "value"))
			json_array_append_new(list, json_deep_copy(json_object_get(entry, "value")));
		else if (js_number(entry, "cursor") > since && since)
			js_str(js_add(removed), "vmx", key);
	}
}

static int op_watch(struct vm_call *c)
{
	uint64_t since = js_number(c->args, "since");
	struct timespec first, deadline;
	bool ready;

	clock_gettime(CLOCK_MONOTONIC, &first);
	deadline = first;
	first.tv_sec += FIRST_WAIT_S;
	deadline.tv_sec += (time_t)min_u64(js_number(c->args, "wait"), MAX_WAIT_S);
	pthread_mutex_lock(&mutex);
	asked_ns = clock_boot_ns();
	pthread_cond_signal(&wanted);
	while ((!is_current || since == cursor) &&
	       !pthread_cond_clockwait(&changed, &mutex, CLOCK_MONOTONIC, is_current ? &deadline : &first))
		;
	ready = is_current;
	if (since < oldest || since > cursor || js_flag(c->args, "complete"))
		since = 0;
	if (ready)
		put_changes(c->result, since);
	js_u64(c->result, "cursor", cursor);
	pthread_mutex_unlock(&mutex);
	return ready ? 0 : err_set(c->err, ERR_BUSY, "the inventory has not been read yet; try again");
}

static const struct vm_op operations[] = {
	{ .name = "watch",
	  .args = VM_ARGS(VM_ARG("since", VM_ARG_NUMBER, 0), VM_ARG("wait", VM_ARG_NUMBER, 0),
			  VM_ARG("complete", VM_ARG_FLAG, 0)),
	  .flags = VM_OP_API | VM_OP_UNHURRIED | VM_OP_OPERATOR,
	  .run = op_watch },
};
VM_REGISTER(operations)
