/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Answers questions about the history.  Each host has what it has measured itself, so the answers of all are merged. */
#include <math.h>

#include "monitor/private.h"

const struct monitor_range monitor_ranges[MONITOR_RANGES] = {
	{ "hour", 20, 180 }, { "day", 300, 288 }, { "week", 1800, 336 }, { "month", 7200, 372 }, { "year", 86400, 366 },
};

static const char *const series[MONITOR_SERIES] = { "cpu_percent", "used_bytes", "read_bytes",	   "written_bytes",
						    "iops",	   "latency_ms", "received_bytes", "sent_bytes" };

static const struct monitor_range *range_of(const struct vm_call *c)
{
	size_t i = MONITOR_RANGES - 1;

	while (i && !js_is(c->args, "range", monitor_ranges[i].name))
		i--;
	return &monitor_ranges[i];
}

/* Hosts ask for a VM by its number. */
static char *file_of(struct vm_call *c, char path[PATH_MAX])
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	char object[PATH_MAX];

	VM_REGISTRY_FOREACH(registry, vm) {
		path_format(object, "vm-%llu", (unsigned long long)vm->id);
		if (js_is(c->args, "object", object))
			return monitor_history_path(path, path_format(object, "vm-%s", vm->uid));
	}
	return monitor_history_path(path, path_basename(js_string(c->args, "object")));
}

/* Returns "values", with a number or null for each series of each step. */
static int op_fetch(struct vm_call *c)
{
	const struct monitor_range *range = range_of(c);
	MEM_AUTO double *values = mem_calloc((size_t)range->rows * MONITOR_SERIES, sizeof(*values));
	json_t *list = js_arr(c->result, "values");
	char path[PATH_MAX];
	int r;

	if (access(file_of(c, path), F_OK))
		return 0;
	r = values ? monitor.fetch(path, range, js_number(c->args, "end"), values, c->err)
		   : err_set(c->err, ERR_NOMEM, "history");
	for (size_t i = 0; !r && i < (size_t)range->rows * MONITOR_SERIES; i++)
		json_array_append_new(list, isfinite(values[i]) ? json_real(values[i]) : json_null());
	return r;
}

/* The hosts' traffic to a datastore adds up.  A VM is on one host at a time. */
static void merge_step(const json_t *calls, size_t row, bool is_datastore, json_t *sample)
{
	for (size_t k = 0; k < MONITOR_SERIES; k++) {
		double sum = 0, n = 0;
		json_t *call;
		size_t i;

		json_array_foreach(calls, i, call) {
			const json_t *value = json_array_get(json_object_get(json_object_get(call, "result"), "values"),
							     row * MONITOR_SERIES + k);

			sum += json_number_value(value);
			n += json_is_number(value);
		}
		if (n < 1)
			continue;
		sum /= is_datastore && k != MONITOR_BYTES && k != MONITOR_LATENCY ? 1 : n;
		json_object_set_new(sample, series[k],
				    str_ends_nocase(series[k], "bytes") ? json_integer((json_int_t)(sum + 0.5))
									: json_real(sum));
	}
}

static int name_datastore(struct vm_call *c, char object[PATH_MAX])
{
	VM_DATASTORES_AUTO struct vm_datastores *all = vm_datastores_survey(c->env, NULL);
	const char *name = js_string(c->args, "datastore");
	const struct vm_datastore_state *d = vm_datastores_find(all, name);
	const char *uuid = d ? d->uuid : NULL;

	path_format(object, "datastore-%s", uuid ?: "");
	return uuid ? 0
		    : err_set(c->err, ERR_NOT_FOUND, "this host has no datastore \"%s\"; see 'hv datastore list'",
			      name);
}

/* *@shared: other hosts can have a part of the history. */
static int name_vm(struct vm_call *c, char object[PATH_MAX], bool *shared)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	const struct vm_registration *vm = vm_registry_at(registry, c->vmx);

	if (!vm)
		return err_set(c->err, ERR_NOT_FOUND, "only a registered VM has a history; see 'hv register'");
	*shared = vm->shared;
	path_format(object, "vm-%llu", (unsigned long long)vm->id);
	return 0;
}

static void note_missing_hosts(struct vm_call *c, const json_t *calls)
{
	json_auto_t *status = hostd_query(hostd_of(c), "cluster.status", json_pack("{s:b}", "cached", true));
	size_t answers = 0, i;
	json_t *call;

	json_array_foreach(calls, i, call)
		answers += json_object_get(call, "result") != NULL;
	if (answers < json_array_size(json_object_get(status, "hosts")))
		vm_warn(c, "the history lacks what the hosts that do not answer have measured");
}

static int ask(struct vm_call *c, json_t *args, bool shared, json_t **calls)
{
	json_auto_t *result = NULL;
	int r;

	if (shared) {
		*calls = peer_ask_all("peer.history", args);
		note_missing_hosts(c, *calls);
		return 0;
	}
	r = js_string(c->args, "host")
		    ? peer_call(js_string(c->args, "host"), "peer.history", args, NULL, &result, c->err)
		    : vm_run(c->env, "peer.history", args, NULL, &result, c->err);
	*calls = json_pack("[{s:O*}]", "result", result);
	return r;
}

static int op_history(struct vm_call *c)
{
	const struct monitor_range *range = range_of(c);
	const bool is_datastore = js_string(c->args, "datastore");
	const uint64_t end = clock_wall_s() / range->step_s * range->step_s;
	json_t *samples = js_arr(c->result, "samples");
	json_auto_t *calls = NULL;
	char object[PATH_MAX] = "host";
	bool shared = is_datastore;
	int r = 0;

	if (!!c->vmx + is_datastore + !!js_string(c->args, "host") > 1)
		return err_set(c->err, ERR_INVALID, "name only one of a VM, a datastore and a host");
	if (c->vmx)
		r = name_vm(c, object, &shared);
	else if (is_datastore)
		r = name_datastore(c, object);
	if (!r)
		r = ask(c, json_pack("{s:s, s:s, s:I}", "object", object, "range", range->name, "end", (json_int_t)end),
			shared, &calls);
	js_u64(c->result, "step_s", range->step_s);
	js_u64(c->result, "start", end - (uint64_t)range->rows * range->step_s);
	js_u64(c->result, "end", end);
	for (size_t row = 0; !r && row < range->rows; row++) {
		json_auto_t *sample =
			json_pack("{s:I}", "time", (json_int_t)(end - (range->rows - 1 - row) * range->step_s));

		merge_step(calls, row, is_datastore, sample);
		if (json_object_size(sample) > 1)
			json_array_append(samples, sample);
	}
	return r;
}

#define RANGE \
	{ "range", VM_ARG_CHOICE, VM_ARG_SHORT, "hour|day|week|month|year", "the period up to now (default: hour)" }

static const struct vm_op operations[] = {
	{ .name = "history",
	  .summary = "show the past load of a VM, a datastore or a host",
	  .args = VM_ARGS({ "vm", VM_ARG_VM, VM_ARG_OPERAND, "VM", NULL },
			  { "datastore", VM_ARG_TEXT, 0, "NAME", "a datastore instead of a VM" }, VM_HOST_OPTION,
			  RANGE),
	  .flags = VM_OP_API | VM_OP_OFFLINE | VM_OP_OPERATOR,
	  .output = "samples: TIME (UTC)=time CPU%=cpu_percent USED=used_bytes READ/S=read_bytes "
		    "WRITE/S=written_bytes IOPS=iops LATENCY (MS)=latency_ms RECEIVE/S=received_bytes "
		    "SEND/S=sent_bytes",
	  .run = op_history },
	{ .name = "peer.history",
	  .args = VM_ARGS(VM_ARG("object", VM_ARG_TEXT, VM_ARG_REQUIRED), VM_ARG("end", VM_ARG_NUMBER, VM_ARG_REQUIRED),
			  RANGE),
	  .run = op_fetch },
};
VM_REGISTER(operations)
