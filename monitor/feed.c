/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The operation "watch": what every page of the console shows, as changes since a cursor.  The cursor is a
 * generation of the inventory, which has the VMs.  One thread keeps the other sections, while there are clients.
 */
#include "common/deadline.h"
#include "monitor/private.h"

#define TICK_US 250000u
#define IDLE_S 90u
#define MAX_WAIT_S 50u
#define FIRST_WAIT_S 30u
#define LOAD_S 5u
#define STORAGE_S 15u
#define UNSURE_S 5u /* for VMs whose state only their files can tell */
#define SLOW_S 120u

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t ready = PTHREAD_COND_INITIALIZER, wanted = PTHREAD_COND_INITIALIZER;
static json_t *sections; /* each has a "value", and the "cursor" of its last change */
static uint64_t section_changes, asked_ns;
static bool is_current;

/* Of the thread: when each part was last read, and what it was read for. */
struct reader {
	uint64_t load_ns, storage_ns, unsure_ns, backups_ns, news_ns;
	uint64_t busy, total, activity, news;
	json_t *alarms;
	bool has_tasks;
};

/* Steals @value. */
static void put(const char *section, json_t *value)
{
	pthread_mutex_lock(&mutex);
	if (value && !json_equal(value, json_object_get(json_object_get(sections, section), "value"))) {
		json_t *entry = js_obj(sections, section);

		js_u64(entry, "cursor", vm_table_advance(monitor.env->vms));
		json_object_set_new(entry, "value", json_deep_copy(value));
		section_changes++;
	}
	pthread_mutex_unlock(&mutex);
	json_decref(value);
}

/* Steals @args.  @member NULL: the whole result. */
static void put_query(const char *section, const char *operation, json_t *args, const char *member)
{
	json_auto_t *reply = hostd_query(monitor.hostd, operation, args);

	put(section, json_incref(member ? json_object_get(reply, member) : reply));
}

static bool has_status(const struct vm_record *vm)
{
	return vm_record_status(vm)->state != 0;
}

static json_t *read_usage(void)
{
	VM_RECORDS_AUTO struct vm_records list = vm_table_select(monitor.env->vms, has_status);
	json_t *usage = json_array();

	for (size_t i = 0; i < list.n; i++) {
		const struct vm_status *status = vm_record_status(&list.vm[i]);
		json_t *row = js_add(usage);

		js_u64(row, "key", list.vm[i].serial);
		json_object_set(row, "registered", json_object_get(list.vm[i].registration, "registered"));
		json_object_set(row, "uid", json_object_get(list.vm[i].registration, "uid"));
		js_u64(row, "cpu_percent", status->usage.cpu_percent);
		js_u64(row, "memory_bytes", status->usage.memory_bytes);
	}
	return usage;
}

static void read_load(struct reader *r)
{
	json_t *host = hostd_query(monitor.hostd, "host.status", NULL);

	json_object_set_new(host, "cpu_percent", json_real(monitor_cpu_percent(&r->busy, &r->total)));
	put("host", host);
	put("usage", read_usage());
	if (vm_is_clustered(monitor.env))
		put_query("cluster", "cluster.status", json_pack("{s:b}", "cached", true), NULL);
	else
		put("cluster", json_pack("{s:b, s:[]}", "clustered", false, "hosts"));
	r->load_ns = clock_boot_ns();
}

static void read_trees(void)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(monitor.env);

	for (size_t i = 0; registry && i < VM_TREES; i++) {
		json_t *paths = json_array(), *unused;
		const char *path;

		json_object_foreach(vm_tree_nodes(vm_trees[i], registry->owner), path, unused) {
			size_t at = json_array_size(paths);

			while (at && strcmp(json_string_value(json_array_get(paths, at - 1)), path) > 0)
				at--;
			json_array_insert_new(paths, at, json_string(path));
		}
		put(vm_trees[i]->section->name, paths);
	}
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
		put("backups", json_incref(rows));
	r->backups_ns = clock_boot_ns();
}

static bool is_due(uint64_t last_ns, unsigned seconds)
{
	return !last_ns || clock_boot_ns() - last_ns >= seconds * NS_PER_S;
}

/* The sections count as generations too, but are no news for each other. */
static uint64_t count_news(void)
{
	json_auto_t *reports = cluster_member_reports();
	uint64_t count = vm_table_wait(monitor.env->vms, 0, 0) - section_changes;
	const char *name;
	json_t *report;

	json_object_foreach(reports, name, report)
		count += js_number(report, "generation");
	return count;
}

static void read_changes(struct reader *r)
{
	json_auto_t *alarms = monitor_alarms();
	const uint64_t activity = hostd_activity(), count = count_news() + activity;
	const bool news = count != r->news && is_due(r->news_ns, 1);

	if (activity != r->activity || r->has_tasks || !r->news_ns) {
		json_auto_t *reply = hostd_query(monitor.hostd, "task.list",
						 json_pack("{s:b, s:b}", "running", true, "cached", true));

		r->has_tasks = json_array_size(json_object_get(reply, "tasks"));
		put("tasks", json_incref(json_object_get(reply, "tasks")));
	}
	if (alarms != r->alarms)
		put_query("alarms", "alarm.list", NULL, "alarms");
	if (is_due(r->unsure_ns, UNSURE_S)) {
		vm_table_refresh(monitor.env->vms, monitor.env, VM_REFRESH_UNSURE | VM_REFRESH_ROUTINE);
		r->unsure_ns = clock_boot_ns();
	}
	if (news || is_due(r->storage_ns, STORAGE_S)) {
		put_query("datastores", "datastore.list", NULL, "datastores");
		put_query("networks", "network.list", NULL, "networks");
		read_trees();
		r->storage_ns = clock_boot_ns();
	}
	if (news || is_due(r->load_ns, LOAD_S))
		read_load(r);
	if (news || is_due(r->backups_ns, SLOW_S))
		read_backups(r);
	if (news) {
		put("activity", json_integer((json_int_t)clock_wall_us()));
		r->news = count;
		r->news_ns = clock_boot_ns();
	}
	r->activity = activity;
	json_decref(r->alarms);
	r->alarms = json_incref(alarms);
}

void *monitor_feed_thread(void *unused)
{
	struct reader r = { 0 };

	sections = json_object();
	for (;; usleep(TICK_US)) {
		pthread_mutex_lock(&mutex);
		while (is_due(asked_ns, IDLE_S)) {
			is_current = false;
			pthread_cond_wait(&wanted, &mutex);
		}
		pthread_mutex_unlock(&mutex);
		read_changes(&r);
		pthread_mutex_lock(&mutex);
		is_current = true;
		pthread_cond_broadcast(&ready);
		pthread_mutex_unlock(&mutex);
	}
	return unused;
}

/* What the VM uses, without the details of its devices. */
static void put_resources(json_t *row, const json_t *vm)
{
	json_t *disks = js_arr(row, "disks"), *networks = js_arr(row, "networks"), *device;
	size_t i;

	json_array_foreach(json_object_get(vm, "drives"), i, device) {
		json_t *disk;

		if (!js_is(device, "kind", "disk"))
			continue;
		disk = js_add(disks);
		json_object_set(disk, "node", json_object_get(device, "node"));
		json_object_set(disk, "path", json_object_get(device, "path"));
		js_u64(disk, "bytes", js_number(device, "bytes"));
	}
	json_array_foreach(json_object_get(vm, "nics"), i, device)
		json_array_append(networks, json_object_get(device, "network"));
}

static void put_rows(struct vm_call *c, const struct vm_records *records)
{
	static const char *const copied[] = { "vmx",	   "uid",      "name",	       "registered", "state",
					      "reason",	   "error",    "host",	       "cpus",	     "memory_bytes",
					      "guest_os",  "template", "ip_addresses", "started",    "ha",
					      "autostart", "folder",   "wanted_on",    "tags",	     "guest_service",
					      "pool",	   "lost" };
	json_auto_t *list = json_object();
	json_t *machines = js_arr(list, "machines"), *rows = js_arr(c->result, "vms"), *vm;
	size_t i;

	for (i = 0; i < records->n; i++)
		json_array_append_new(machines, vm_record_encode(&records->vm[i]));
	c->env->cluster->complete_list(&(struct vm_call){ .env = c->env, .result = list });
	json_array_foreach(machines, i, vm) {
		json_t *row = js_add(rows);

		js_u64(row, "key", records->vm[i].serial);
		for (size_t k = 0; k < ARRAY_LEN(copied); k++)
			json_object_set(row, copied[k], json_object_get(vm, copied[k]));
		put_resources(row, vm);
	}
}

/* Returns whether there are any. */
static bool put_changes(struct vm_call *c, uint64_t since)
{
	struct vm_changes changes = vm_table_changes(c->env->vms, since);
	bool any = changes.complete || changes.records.n || json_array_size(changes.removed);
	const char *key;
	json_t *entry;

	js_bool(c->result, "complete", changes.complete);
	js_u64(c->result, "cursor", changes.generation);
	put_rows(c, &changes.records);
	json_array_extend(js_arr(c->result, "removed"), changes.removed);
	pthread_mutex_lock(&mutex);
	json_object_foreach(sections, key, entry) {
		if (changes.complete || js_number(entry, "cursor") > since) {
			json_object_set_new(c->result, key, json_deep_copy(json_object_get(entry, "value")));
			any = true;
		}
	}
	pthread_mutex_unlock(&mutex);
	vm_records_free(&changes.records);
	json_decref(changes.removed);
	return any;
}

static bool wait_for_sections(void)
{
	const uint64_t deadline_ns = clock_boot_ns() + FIRST_WAIT_S * NS_PER_S;
	bool current;

	pthread_mutex_lock(&mutex);
	asked_ns = clock_boot_ns();
	pthread_cond_signal(&wanted);
	while (!is_current && clock_boot_ns() < deadline_ns)
		clock_cond_wait(&ready, &mutex, deadline_ns);
	current = is_current;
	pthread_mutex_unlock(&mutex);
	return current;
}

static int op_watch(struct vm_call *c)
{
	const uint64_t deadline_ns = clock_boot_ns() + min_u64(js_number(c->args, "wait"), MAX_WAIT_S) * NS_PER_S;
	const uint64_t since = js_number(c->args, "since");
	struct vm_table *t = c->env->vms;

	if (!wait_for_sections())
		return err_set(c->err, ERR_BUSY, "the inventory has not been read yet; try again");
	for (;;) {
		const uint64_t generation = vm_table_wait(t, 0, 0);

		vm_table_refresh(t, c->env, VM_REFRESH_BRIEF | VM_REFRESH_ROUTINE);
		if (put_changes(c, since) || clock_boot_ns() >= deadline_ns)
			break;
		if (vm_table_wait(t, generation, deadline_ns) != generation)
			usleep(TICK_US); /* one reply for all steps of a short operation */
	}
	if (js_flag(c->args, "complete"))
		put_changes(c, 0);
	return 0;
}

static const struct vm_op operations[] = {
	{ .name = "watch",
	  .args = VM_ARGS(VM_ARG("since", VM_ARG_NUMBER, 0), VM_ARG("wait", VM_ARG_NUMBER, 0),
			  VM_ARG("complete", VM_ARG_FLAG, 0)),
	  .flags = VM_OP_API | VM_OP_UNHURRIED | VM_OP_OPERATOR,
	  .run = op_watch },
};
VM_REGISTER(operations)
