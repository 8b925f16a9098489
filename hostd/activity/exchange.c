/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Exchanges records with the other hosts, and merges them for a list. */
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "common/clock.h"
#include "hostd/activity/activity.h"

static _Atomic uint64_t imports; /* that brought something new */

static bool identify(const struct vm_env *env, char name[HOST_NAME_MAX + 1], unsigned *slot)
{
	return env->cluster && env->cluster->identify(name, slot);
}

uint64_t activity_next_id(const struct hostd *h, uint64_t last)
{
	char name[HOST_NAME_MAX + 1];
	uint64_t id = last + 1;
	unsigned slot;

	if (identify(&h->env, name, &slot))
		while (id % VM_HOST_SLOTS != slot)
			id++;
	return id;
}

/* ---- lists ---- */

/* Sets this host's @name.  Returns whether the lists can have records of others. */
static bool has_company(const struct vm_env *env, char name[HOST_NAME_MAX + 1])
{
	if (identify(env, name, &(unsigned){ 0 }))
		return true;
	vm_host_name(name);
	return activity_has_copies(NULL);
}

bool activity_is_cluster_wide(const struct vm_call *c)
{
	char name[HOST_NAME_MAX + 1];

	return !js_string(c->args, "host") && !js_flag(c->args, "local") && has_company(c->env, name);
}

const char *activity_other_host(const struct vm_call *c)
{
	char name[HOST_NAME_MAX + 1];

	(void)has_company(c->env, name);
	return js_is(c->args, "host", name) ? NULL : js_string(c->args, "host");
}

int activity_list(struct vm_call *c, int (*list)(struct vm_call *c))
{
	const char *host = activity_other_host(c);
	json_auto_t *reports = NULL, *result = NULL;
	int r;

	if (!host || !c->env->cluster)
		return list(c);
	reports = c->env->cluster->reports();
	if (json_object_get(reports, host) || activity_has_copies(host))
		return list(c);
	r = c->env->cluster->call(host, c->op->name, json_deep_copy(c->args), c->progress, &result, c->err);
	json_object_update(c->result, result);
	return r;
}

void activity_refresh(const struct vm_call *c, const char *host)
{
	const char *other = activity_other_host(c);

	if (c->env->cluster && (other || activity_is_cluster_wide(c)) && !js_flag(c->args, "cached"))
		c->env->cluster->fetch_activity(other ?: host);
}

struct sorted_record {
	const char *host;
	uint64_t position; /* among the records of that host */
	uint64_t order;
	json_t *record;
};

static int by_host(const void *first, const void *second)
{
	const struct sorted_record *a = first, *b = second;

	return strcmp(a->host, b->host) ?: (a->position > b->position) - (a->position < b->position);
}

static int by_order(const void *first, const void *second)
{
	const struct sorted_record *a = first, *b = second;

	if (a->order != b->order)
		return a->order < b->order ? -1 : 1;
	return by_host(a, b);
}

/*
 * A record has no number if an earlier release or a command without the daemon wrote it.  It is placed by its time,
 * but stays between its neighbors of the same host.  @all is sorted by_host().
 */
static void number_by_time(struct sorted_record *all, size_t n)
{
	uint64_t floor = 0;

	for (size_t i = 0; i < n; i++) {
		if (i && strcmp(all[i].host, all[i - 1].host) != 0)
			floor = 0;
		if (all[i].order)
			floor = all[i].order;
		else
			all[i].order = max_u64(activity_time_us(all[i].record), floor);
	}
	for (size_t i = n; i-- > 1;)
		if (!js_number(all[i - 1].record, "order") && strcmp(all[i - 1].host, all[i].host) == 0)
			all[i - 1].order = min_u64(all[i - 1].order, all[i].order);
}

/* A host that was removed, and has joined again under another name, sends its records a second time. */
static bool is_repeated(const struct sorted_record *a, const struct sorted_record *b)
{
	return a->order == b->order && strcmp(a->host, b->host) != 0 &&
	       js_number(a->record, "id") == js_number(b->record, "id") && js_number(a->record, "order") &&
	       activity_time_us(a->record) == activity_time_us(b->record);
}

/* The copies of tasks are kept in the order of their last change, and other records in that of their host. */
static json_t *sort_records(enum activity_kind kind, json_t *records)
{
	const size_t n = json_array_size(records);
	MEM_AUTO struct sorted_record *all = mem_calloc(n + 1, sizeof(*all));
	json_t *sorted, *record;
	size_t i;

	if (!all)
		return json_incref(records);
	json_array_foreach(records, i, record)
		all[i] = (struct sorted_record){ .host = js_string(record, "host") ?: "",
						 .position = kind == ACTIVITY_TASKS ? js_number(record, "id") : i,
						 .order = js_number(record, "order"),
						 .record = record };
	qsort(all, n, sizeof(*all), by_host);
	number_by_time(all, n);
	qsort(all, n, sizeof(*all), by_order);
	sorted = json_array();
	for (i = 0; i < n; i++)
		if (!i || !is_repeated(&all[i - 1], &all[i]))
			json_array_append(sorted, all[i].record);
	return sorted;
}

json_t *activity_merge(const struct vm_call *c, enum activity_kind kind, json_t *own)
{
	const char *other = activity_other_host(c);
	char name[HOST_NAME_MAX + 1];
	json_auto_t *all = NULL;
	json_t *record;
	size_t i;

	if (!has_company(c->env, name))
		return own;
	json_array_foreach(own, i, record)
		js_str(record, "host", name);
	if (!other && !activity_is_cluster_wide(c))
		return own;
	all = activity_copies(kind, other);
	if (!other)
		json_array_extend(all, own);
	json_decref(own);
	return sort_records(kind, all);
}

/* ---- between hosts ---- */

/* Differs for each start of the daemon. */
static uint64_t series(void)
{
	static _Atomic uint64_t value;
	uint64_t unset = 0;

	atomic_compare_exchange_strong(&value, &unset, clock_wall_us());
	return value;
}

uint64_t hostd_activity(void)
{
	return events_last_own_id() + task_log_last_id() + imports;
}

/* Commands without the daemon also write to the audit log. */
json_t *hostd_activity_stamp(const struct hostd *h)
{
	char path[PATH_MAX];
	const uint64_t audit = vm_file_stamp(path_format(path, "%s/" VM_AUDIT_FILE, h->env.state_dir));
	const unsigned long long stamp = series() + task_log_revision() + events_last_own_id() + audit;

	return json_sprintf("%llx", stamp);
}

static int op_export(struct vm_call *c)
{
	json_t *given = json_object_get(c->args, "cursor"), *cursor = js_obj(c->result, "cursor");

	if (js_number(given, "series") == series())
		json_object_update(cursor, given);
	js_u64(cursor, "series", series());
	json_object_set_new(cursor, "stamp", hostd_activity_stamp(hostd_of(c)));
	json_object_set_new(c->result, "tasks", task_log_export(cursor));
	json_object_set_new(c->result, "events", events_export(cursor));
	json_object_set_new(c->result, "audit", audit_log_export(c->env, cursor));
	js_u64(c->result, "order", order_next());
	return 0;
}

void hostd_activity_import(struct hostd *h, const char *host, const json_t *reply)
{
	bool changed;

	order_observe(js_number(reply, "order"));
	changed = events_import(h, host, json_object_get(reply, "events"));
	task_log_skip_past(json_object_get(reply, "tasks"));
	changed |= activity_store(h, ACTIVITY_TASKS, host, json_object_get(reply, "tasks"));
	(void)activity_store(h, ACTIVITY_AUDIT, host, json_object_get(reply, "audit"));
	if (!changed)
		return;
	imports++;
	vm_table_advance(h->env.vms);
	vm_news_post(h->env.vms, VM_TOPIC_ACTIVITY);
}

static const struct vm_op operations[] = {
	{ .name = "peer.activity", .args = VM_ARGS(VM_ARG("cursor", VM_ARG_OBJECT, 0)), .run = op_export },
};
VM_REGISTER(operations)
