/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Enters the VMs of the other hosts in this host's inventory.  Their reports say where each VM runs, and count their
 * changes.  The rest of a status is too large to broadcast, and is fetched when that count changes.
 */
#include <stdio.h>

#include "cluster/private.h"

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t outdated = PTHREAD_COND_INITIALIZER;
static json_t *fetched;	 /* by host: its last reply to "peer.vms" */
static uint64_t version; /* a hash of the hosts, their counts and their datastores */

/* ---- what this host tells others ---- */

static bool is_missing_elsewhere(json_t *reports, const char *vmx)
{
	const char *host;
	json_t *report;

	json_object_foreach(reports, host, report)
		if (!datastore_above(json_object_get(report, "datastores"), vmx))
			return true;
	return false;
}

static bool needs_description(const struct vm_record *vm, const json_t *own_report, json_t *reports)
{
	if (vm->local.incoming || (!vm->name && !vm->local.state))
		return false;
	if (!vm->shared)
		return true;
	return !vm->remote.state && datastore_above(json_object_get(own_report, "datastores"), vm->vmx) &&
	       is_missing_elsewhere(reports, vm->vmx);
}

/* Reads files only if that is needed, because every migration causes a request. */
static struct vm_records own_records(const struct vm_env *env, const json_t *own_report, json_t *reports)
{
	struct vm_records list = vm_table_list(env->vms);

	for (size_t i = 0; i < list.n; i++) {
		if (needs_description(&list.vm[i], own_report, reports)) {
			vm_records_free(&list);
			vm_table_refresh(env->vms, env, VM_REFRESH_BRIEF);
			return vm_table_list(env->vms);
		}
	}
	return list;
}

/*
 * Returns a "report"; "running", the VMs of the cluster's inventory that run here; "others", which only this host
 * lists; and "described", the VMs of datastores that some host lacks.
 */
static int op_own_vms(struct vm_call *c)
{
	json_t *running = js_obj(c->result, "running"), *others = js_arr(c->result, "others");
	json_t *described = js_obj(c->result, "described");
	json_auto_t *reports = reports_live(), *report = NULL;
	VM_RECORDS_AUTO struct vm_records list = { 0 };

	vm_inventory_sync(c->env, true);
	report = report_create();
	json_object_set(c->result, "report", report);
	list = own_records(c->env, report, reports);
	for (const struct vm_record *vm = list.vm; vm < list.vm + list.n; vm++) {
		json_t *row;

		if (vm->shared && !vm->local.incoming)
			json_object_set_new(running, vm->vmx, vm_status_encode(&vm->local));
		if (!needs_description(vm, report, reports))
			continue;
		row = vm_record_encode(vm);
		if (vm->shared) {
			json_object_set_new(described, vm->vmx, row);
		} else {
			json_object_del(row, "id"); /* unique only on this host */
			json_array_append_new(others, row);
		}
	}
	return 0;
}

static const struct vm_op operations[] = {
	{ .name = "peer.vms", .run = op_own_vms },
};
VM_REGISTER(operations)

/* ---- what they tell it ---- */

/* Steals @key. */
static struct vm_record *add_record(struct vm_records *list, json_t *key)
{
	struct vm_record *vm = &list->vm[list->n];

	vm->key = key;
	vm->vmx = json_string_value(key) ?: "";
	list->n++;
	return vm;
}

/* The report has the state, which can be newer than the fetched status. */
static void add_running(struct vm_records *list, const char *host, const json_t *report, const char *vmx)
{
	const json_t *reply = json_object_get(fetched, host);
	const json_t *brief = json_object_get(json_object_get(report, "vms"), vmx);
	const json_t *full = json_object_get(json_object_get(reply, "running"), vmx);
	struct vm_record *vm = add_record(list, json_string(vmx));
	json_auto_t *status = json_object();
	static const char *const reported[] = { "pid", "reason", "panicked", "agent_silent_s" };

	if (js_number(full, "pid") == js_number(brief, "pid"))
		json_object_update(status, (json_t *)full);
	for (size_t i = 0; i < ARRAY_LEN(reported); i++) {
		json_object_del(status, reported[i]);
		json_object_set(status, reported[i], json_object_get(brief, reported[i]));
	}
	vm->remote = vm_status_decode(status);
	vm->remote.usage.cpu_percent = js_number(brief, "cpu_percent");
	vm->remote.usage.memory_bytes = js_number(brief, "memory_demand_bytes");
	vm->remote.heard_ns = js_number(report, "received");
	snprintf(vm->remote_host, sizeof(vm->remote_host), "%s", host);
	vm->foreign = json_incref(json_object_get(json_object_get(reply, "described"), vmx));
}

/* Two hosts can have different VMs at one path outside the datastores, so the key of those includes the host. */
static void add_foreign(struct vm_records *list, const char *host)
{
	const json_t *reply = json_object_get(fetched, host);
	const char *vmx;
	json_t *row;
	size_t i;

	json_object_foreach(json_object_get(reply, "described"), vmx, row)
		add_record(list, json_string(vmx))->foreign = json_incref(row);
	json_array_foreach(json_object_get(reply, "others"), i, row)
		add_record(list, json_sprintf("%s:%s", host, js_string(row, "vmx") ?: ""))->foreign = json_incref(row);
}

static size_t count_records(json_t *reports)
{
	const char *host;
	json_t *report;
	size_t n = 0;

	json_object_foreach(reports, host, report) {
		const json_t *reply = json_object_get(fetched, host);

		n += json_object_size(json_object_get(report, "vms"));
		n += json_object_size(json_object_get(reply, "described"));
		n += json_array_size(json_object_get(reply, "others"));
	}
	return n;
}

static uint64_t version_of(json_t *reports)
{
	const char *host;
	json_t *report;
	uint64_t sum = 0;

	json_object_foreach(reports, host, report) {
		const uint64_t count = js_number(json_object_get(report, "changes"), "count");
		const uint64_t datastores = json_array_size(json_object_get(report, "datastores"));

		sum += vm_path_hash(host) * (1 + count + (datastores << 32));
	}
	return sum;
}

void remote_vms_update(void)
{
	json_auto_t *member = shared_get(&cluster_state.member), *reports = NULL;
	VM_RECORDS_AUTO struct vm_records list = { 0 };
	const char *host, *vmx;
	json_t *report, *unused;

	pthread_mutex_lock(&mutex);
	reports = reports_live();
	json_object_del(reports, js_string(member, "host") ?: "");
	list.vm = mem_calloc(count_records(reports) + 1, sizeof(*list.vm));
	if (list.vm) {
		json_object_foreach(reports, host, report)
			json_object_foreach(json_object_get(report, "vms"), vmx, unused)
				if (strcmp(report_owner(reports, vmx), host) == 0)
					add_running(&list, host, report, vmx);
		json_object_foreach(reports, host, report)
			add_foreign(&list, host);
		vm_table_set_remote(cluster_state.env->vms, &list);
	}
	if (version != version_of(reports))
		pthread_cond_signal(&outdated);
	version = version_of(reports);
	pthread_mutex_unlock(&mutex);
}

static uint64_t sequence_of(const json_t *reply)
{
	return js_number(json_object_get(reply, "report"), "sequence");
}

static void store_reply(const char *host, json_t *reply, uint64_t asked_ns)
{
	const json_t *old;
	const char *vmx;
	json_t *row;
	size_t i;

	json_object_foreach(json_object_get(reply, "described"), vmx, row)
		js_str(row, "host", host);
	json_array_foreach(json_object_get(reply, "others"), i, row)
		js_str(row, "host", host);
	pthread_mutex_lock(&mutex);
	if (!fetched)
		fetched = json_object();
	old = json_object_get(fetched, host);
	js_u64(reply, "received", clock_boot_ns());
	/* Replies can overtake each other, and the sequence starts again when a host boots. */
	if (asked_ns > js_number(old, "received") || sequence_of(reply) >= sequence_of(old))
		json_object_set(fetched, host, reply);
	pthread_mutex_unlock(&mutex);
	if (json_object_get(reply, "report"))
		report_store(host, json_object_get(reply, "report"));
	else
		reports_refresh(host);
}

void remote_vms_fetch(void)
{
	const uint64_t asked_ns = clock_boot_ns();
	json_auto_t *member = shared_get(&cluster_state.member);
	json_auto_t *calls = member ? peer_ask_all("peer.vms", NULL) : NULL;
	json_t *call;
	size_t i;

	json_array_foreach(calls, i, call)
		if (json_object_get(call, "result") && !is_local_host(js_string(call, "host")))
			store_reply(js_string(call, "host"), json_object_get(call, "result"), asked_ns);
	remote_vms_update();
}

json_t *remote_vms_registrar(const char *vmx)
{
	json_auto_t *reports = NULL;
	json_t *found = NULL, *report, *row;
	const char *host;
	size_t i;

	remote_vms_fetch();
	reports = reports_live();
	pthread_mutex_lock(&mutex);
	json_object_foreach(reports, host, report) {
		if (!datastore_above(json_object_get(report, "datastores"), vmx))
			continue;
		json_array_foreach(json_object_get(json_object_get(fetched, host), "others"), i, row)
			if (!found && js_is(row, "vmx", vmx) && js_string(row, "registered"))
				found = json_string(host);
	}
	pthread_mutex_unlock(&mutex);
	return found;
}

void *remote_vms_thread(void *unused)
{
	for (uint64_t seen = 0;; usleep(250000)) {
		pthread_mutex_lock(&mutex);
		while (version == seen)
			pthread_cond_wait(&outdated, &mutex);
		seen = version;
		pthread_mutex_unlock(&mutex);
		remote_vms_fetch();
	}
	return unused;
}
