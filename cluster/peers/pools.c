/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Keeps the entitlements of this host's VMs current, also on a single host.  Without pools, the thread sleeps. */
#include "cluster/private.h"

#define INTERVAL_NS (2 * NS_PER_S)
#define LOCK_CHECK_NS (10 * NS_PER_S)
#define ASLEEP_NS (3600 * NS_PER_S)
#define REST_FACTOR 20u /* the thread rests that much longer than it has worked */

/* Only its lock shows whether a VM that no host reports still runs. */
static void check_locks(void)
{
	static uint64_t checked_ns;

	if (checked_ns && clock_boot_ns() - checked_ns < LOCK_CHECK_NS)
		return;
	vm_table_refresh(cluster_state.env->vms, cluster_state.env,
			 VM_REFRESH_UNSURE | VM_REFRESH_BRIEF | VM_REFRESH_ROUTINE);
	checked_ns = clock_boot_ns();
}

static bool runs_unreported(const struct vm_record *vm)
{
	return vm->shared && !vm_record_status(vm)->state && vm->files.state == VM_STATE_ON;
}

static bool has_left_its_host(const char *vmx, uint64_t reported_ns)
{
	VM_RECORD_AUTO struct vm_record vm = vm_table_get(cluster_state.env->vms, vmx);
	const bool is_off = vm.files.state == VM_STATE_OFF || vm.files.state == VM_STATE_SUSPENDED;

	return vm.shared && (vm_record_status(&vm)->state || (is_off && vm.files.read_ns > reported_ns));
}

/* The VMs of a host whose daemon or network is gone keep their entitlements, so its last report still counts. */
static json_t *what_remains(json_t *report)
{
	json_t *remains = json_copy(report), *vms = js_obj(remains, "vms"), *row;
	const char *vmx;

	json_object_del(remains, VM_MEMBER_ARRIVING);
	json_object_foreach(json_object_get(report, "vms"), vmx, row)
		if (!has_left_its_host(vmx, js_number(report, "received")))
			json_object_set(vms, vmx, row);
	return remains;
}

static bool any_runs_unreported(void)
{
	VM_RECORDS_AUTO struct vm_records list = vm_table_select(cluster_state.env->vms, runs_unreported);

	return list.n;
}

static json_t *other_hosts(const json_t *before)
{
	json_auto_t *member = shared_get(&cluster_state.member), *reports = reports_live();
	json_t *others = json_object(), *entry;
	const char *name;

	json_object_foreach(config_part(member, "hosts"), name, entry) {
		json_t *last = json_object_get(before, name);

		if (is_local_host(name))
			continue;
		if (json_object_get(reports, name)) {
			json_object_set(others, name, json_object_get(reports, name));
			continue;
		}
		check_locks();
		if (json_is_object(last))
			json_object_set_new(others, name, what_remains(last));
		else if (any_runs_unreported())
			json_object_set(others, name, json_null());
	}
	return others;
}

static bool has_pools(void)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(cluster_state.env);

	return vm_pools_exist(registry);
}

static void await_pools(struct vm_table *t)
{
	uint64_t cursor = vm_news_latest(t, VM_TOPIC_MEMBERS);

	while (!has_pools()) {
		const uint64_t seen = cursor;

		do
			cursor = vm_news_wait(t, cursor, clock_boot_ns() + ASLEEP_NS);
		while (vm_news_latest(t, VM_TOPIC_MEMBERS) <= seen);
	}
}

static uint64_t thread_cpu_us(void)
{
	struct timespec t = { 0 };

	clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
	return (uint64_t)t.tv_sec * 1000000 + (uint64_t)t.tv_nsec / 1000;
}

static uint64_t enforce(json_t *others)
{
	const uint64_t begun_us = thread_cpu_us(), due_ns = vm_pools_enforce(cluster_state.env, others);

	usleep((useconds_t)min_u64((thread_cpu_us() - begun_us) * REST_FACTOR, 1000000));
	return due_ns;
}

/* A host without VMs only remembers the reports. */
void *pools_thread(void *unused)
{
	struct vm_table *t = cluster_state.env->vms;
	uint64_t enforced = 0, due_ns = 0;
	json_t *others = NULL;

	for (;;) {
		const uint64_t generation = vm_table_wait(t, 0, 0);
		json_auto_t *before = others;

		others = has_pools() ? other_hosts(before) : NULL;
		if (due_ns || generation != enforced)
			due_ns = enforce(others);
		enforced = generation;
		if (due_ns)
			(void)vm_table_wait(t, generation, due_ns);
		else if (others)
			(void)vm_table_wait(t, generation,
					    clock_boot_ns() + (json_object_size(others) ? INTERVAL_NS : ASLEEP_NS));
		else
			await_pools(t);
	}
	return unused;
}
