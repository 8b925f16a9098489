/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Background work: stops that are not recorded, the snapshots that backups and clones have left, and the VM cache. */
#include <unistd.h>

#include "common/clock.h"
#include "hostd/private.h"

#define THREADS 16u
#define SWEEP_INTERVAL_S 20u
#define QUIET_VMS_PER_SWEEP 25u
#define GRACE_S 55u /* for a backup to begin reading its snapshot */
#define DESCRIBE_INTERVAL_S 3u
#define DESCRIBE_ALL_ROUNDS 100u

static void record_stop(json_t *args, void *ctx)
{
	json_auto_t *result = NULL;
	struct hostd *h = ctx;
	const char *vmx = js_string(args, "vm");

	if (vm_datastore_check(&h->env, vmx, NULL) || hostd_call(h, "upkeep", "stop.record", args, NULL, &result, NULL))
		return;
	vm_stop_forget(&h->env, vmx);
	if (js_flag(result, "running"))
		hostd_event(h, "vm.stop-superseded", vmx,
			    "the VM was started on another host before its stop was recorded");
}

void *upkeep_stops(void *arg)
{
	for (struct hostd *h = arg; !h->stopping; sleep(1)) {
		json_auto_t *stops = vm_deferred_stops(&h->env), *calls = json_array();
		const char *vmx;
		json_t *run;

		json_object_foreach(stops, vmx, run)
			json_array_append_new(calls, json_pack("{s:s, s:O}", "vm", vmx, "run", run));
		vm_for_each_parallel(calls, THREADS, record_stop, h);
	}
	return NULL;
}

static json_t *temporary_snapshots(struct hostd *h, const char *vmx, bool unused)
{
	json_auto_t *args = json_pack("{s:s, s:b}", "vm", vmx, "unused", unused), *result = NULL;

	(void)hostd_call(h, "upkeep", "snapshot.temporary", args, NULL, &result, NULL);
	return json_incref(json_object_get(result, "ids"));
}

/* @vm has the "ids" of its temporary snapshots, and "since" when they have been the same. */
static void sweep(json_t *vm, void *ctx)
{
	struct hostd *h = ctx;
	const char *vmx = js_string(vm, "vmx");
	json_auto_t *ids = temporary_snapshots(h, vmx, false), *unused = NULL, *task = NULL;

	if (!json_equal(ids, json_object_get(vm, "ids")))
		js_u64(vm, "since", clock_boot_ns());
	json_object_set_new(vm, "ids", json_incref(ids) ?: json_null());
	if (!json_array_size(ids) || clock_boot_ns() - js_number(vm, "since") < GRACE_S * NS_PER_S)
		return;
	unused = temporary_snapshots(h, vmx, true);
	task = json_pack("{s:s, s:s, s:{s:s, s:O, s:b}}", "operation", "snapshot.delete", "user", "upkeep", "arguments",
			 "vm", vmx, "id", json_array_get(unused, 0), "if_there", true);
	if (json_array_size(unused) && json_integer_value(json_array_get(unused, 0)) <=
					       json_integer_value(json_array_get(ids, json_array_size(ids) - 1)))
		(void)hostd_call(h, "upkeep", "task.start", task, NULL, NULL, NULL);
	js_u64(vm, "since", clock_boot_ns());
}

/* A running VM is swept by its host, and one of the cluster that is off by the coordinator. */
static json_t *vms_to_sweep(struct hostd *h, const json_t *before)
{
	json_auto_t *running = vm_running(&h->env), *state = NULL;
	const bool leads = !h->env.cluster || h->env.cluster->leads();
	json_t *vms = json_object(), *entry;
	const char *key;

	(void)host_state_read(&h->env, &state, NULL);
	json_object_foreach(json_object_get(state, "vms"), key, entry)
		if (leads || !json_object_get(json_object_get(state, "cluster_vms"), key))
			json_object_set(running, js_string(entry, "vmx"), entry);
	json_object_foreach(running, key, entry)
		json_object_set_new(vms, key,
				    json_incref(json_object_get(before, key)) ?: json_pack("{s:s}", "vmx", key));
	return vms;
}

/* VMs that are off and have no temporary snapshot take turns, so that a large inventory costs little. */
void *upkeep_snapshots(void *arg)
{
	json_auto_t *vms = NULL;
	struct hostd *h = arg;

	for (size_t round = 0; !h->stopping; round++) {
		json_auto_t *before = vms, *list = json_array(), *running = NULL;
		const char *vmx;
		size_t i = 0;
		json_t *vm;

		sleep(SWEEP_INTERVAL_S);
		vms = vms_to_sweep(h, before);
		running = hostd_running();
		json_object_foreach(vms, vmx, vm)
			if (i++ % div_up(json_object_size(vms), QUIET_VMS_PER_SWEEP) ==
				    round % div_up(json_object_size(vms), QUIET_VMS_PER_SWEEP) ||
			    json_array_size(json_object_get(vm, "ids")) || json_object_get(running, vmx))
				json_array_append(list, vm);
		vm_for_each_parallel(list, 2, sweep, h);
	}
	return NULL;
}

void *upkeep_descriptions(void *arg)
{
	struct hostd *h = arg;

	for (unsigned round = 0; !h->stopping; round++) {
		sleep(DESCRIBE_INTERVAL_S);
		vm_cache_refresh(&h->env, round % DESCRIBE_ALL_ROUNDS == 0);
	}
	return NULL;
}
