/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * High Availability.  The coordinator restarts a protected VM that is wanted on and whose lock is free.  The records
 * only spare it from reading the locks of VMs that are known to run, or that were off and have not changed.  The HA
 * thread itself never waits: it hands each check and each restart to a worker, within the budgets of ha_queue.c.
 */
#include <search.h>
#include <stdio.h>
#include <stdlib.h>

#include "cluster/ha/ha_vm.h"

#define TICK_US 250000
#define PRIORITIES 3
#define PRIORITY_CHECK_S 2u  /* how long a VM waits for the check of one with a higher priority, */
#define PRIORITY_START_S 10u /* and for its restart */
#define COLD_START_S 30u
#define RECENT_S 300u  /* a VM that has run since then may have died with the former coordinator */
#define ROTATION_S 60u /* one settled VM is checked this often, in case its start went unnoticed */
#define SHOWN_WAIT_S 2u

/* Protected by ha_state.mutex. */
static struct ha_vm *vms;
static void *vms_by_path; /* for tsearch() */
static size_t n_vms;
static struct ha_budget *budgets;

struct tick {
	json_t *reports;
	bool cold;
	struct job {
		struct ha_vm *vm;
		enum ha_queue queue;
		void *(*run)(void *vm);
	} *jobs;
	size_t n_jobs;
};

static uint64_t seconds_since(uint64_t ns)
{
	return (clock_boot_ns() - ns) / NS_PER_S;
}

/* ---- which VMs need work ---- */

static void put_off(struct ha_vm *vm, const char *reason)
{
	vm->waits_ns = vm->waits_ns ?: clock_boot_ns();
	vm->waits_for = reason;
}

static void add_job(struct tick *t, const char *host, struct job job)
{
	const json_t *datastores = json_object_get(json_object_get(t->reports, host), "datastores");

	shared_set(&job.vm->reader, json_string(host));
	shared_set(&job.vm->datastore, json_string(datastore_above(datastores, job.vm->vmx)));
	if (job.vm->datastore)
		t->jobs[t->n_jobs++] = job;
}

/* A lost datastore has an alarm of its own.  Only the VMs that are known to be wanted on add theirs. */
static void add_check(struct tick *t, struct ha_vm *vm)
{
	static const char unreachable[] = "no host can reach its datastore";
	const char *reader = report_reader(t->reports, vm->vmx);

	if (reader)
		add_job(t, reader, (struct job){ vm, vm->queue, ha_check });
	else if (vm->queue == HA_QUEUE_UNKNOWN)
		put_off(vm, unreachable);
	else if (vm->queue != HA_QUEUE_OFF)
		ha_set_problem(vm, unreachable);
}

static void request_check(struct ha_vm *vm, enum ha_queue queue)
{
	vm->settled = false;
	if (queue < vm->queue)
		vm->queue = queue;
}

static uint64_t heard_ns(const struct tick *t, const char *host)
{
	return js_number(json_object_get(t->reports, host), "received");
}

static void note_running(struct ha_vm *vm, const struct vm_record *record)
{
	vm->running = true;
	vm->queue = HA_QUEUE_OFF;
	vm->settled = false;
	vm->checked_ns = vm->launched_ns = vm->waits_ns = 0;
	strcpy(vm->remote_host, record->remote_host);
}

/* Decides how urgently a VM that is not known to run needs a check. */
static void note_absent(const struct tick *t, struct ha_vm *vm, const struct vm_record *record)
{
	const uint64_t stamp = record->foreign ? record->generation : record->files.stamp;
	const bool host_answers = !*vm->remote_host || seconds_since(heard_ns(t, vm->remote_host)) < HA_FRESH_REPORT_S;

	if (vm->running || (record->ran_ns != vm->ran_ns && seconds_since(record->ran_ns) < RECENT_S)) {
		request_check(vm, host_answers && (vm->running || vm->checked_ns) ? HA_QUEUE_ENDED : HA_QUEUE_LOST);
		vm->ended_ns = clock_boot_ns();
	} else if (stamp != vm->stamp) {
		request_check(vm, HA_QUEUE_UNKNOWN);
	}
	vm->running = false;
	vm->ran_ns = record->ran_ns;
	vm->stamp = stamp;
}

static void watch(struct tick *t, struct ha_vm *vm)
{
	VM_RECORD_AUTO struct vm_record record = vm_table_get(cluster_state.env->vms, vm->vmx);
	const uint64_t now = clock_boot_ns();

	record.remote.heard_ns = heard_ns(t, record.remote_host);
	if (vm->history.restarts && ha_is_stable(&record, &vm->history, now))
		ha_forget_history(vm);
	if (ha_is_known_to_run(&record, now))
		note_running(vm, &record);
	else
		note_absent(t, vm, &record);
	switch (ha_decide(&record, &vm->policy, &vm->history, now)) {
	case HA_ACTION_NONE:
		*vm->problem = '\0';
		vm->announced = false;
		if (!vm->history.restarts)
			vm->history.check_at_ns = 0;
		break;
	case HA_ACTION_WAIT:
		break;
	case HA_ACTION_CHECK:
		if (!vm->settled)
			add_check(t, vm);
		break;
	case HA_ACTION_END_GUEST:
		add_job(t, report_owner(t->reports, vm->vmx),
			(struct job){ vm, HA_QUEUE_RESTART, ha_end_failed_guest });
		break;
	case HA_ACTION_GIVE_UP:
		ha_set_problem(vm, "the guest has failed, and the restart limit is reached; use 'hv reset'");
		break;
	}
}

static bool lacks_any(const json_t *now, json_t *before)
{
	const char *host;
	json_t *unused;

	json_object_foreach(before, host, unused)
		if (!json_object_get(now, host))
			return true;
	return false;
}

/* A host may have started a VM after its last report. */
static bool has_lost_host(json_t *reports)
{
	static json_t *reported, *beaten;
	json_t *beating = shared_get(&cluster_state.beating);
	const bool lost = lacks_any(reports, reported) || lacks_any(beating, beaten);

	shared_set(&reported, json_incref(reports));
	shared_set(&beaten, beating);
	return lost;
}

/* Requests the checks for which a VM's own record gives no reason. */
static void request_rechecks(const struct tick *t)
{
	static uint64_t rotated_ns;
	const bool lost_host = has_lost_host(t->reports);
	struct ha_vm *oldest = NULL;

	for (struct ha_vm *vm = vms; vm; vm = vm->next) {
		if (vm->queue == HA_QUEUE_LOCKED && js_flag(ha_state.freed, json_string_value(vm->datastore)))
			request_check(vm, HA_QUEUE_LOST);
		if (lost_host)
			request_check(vm, HA_QUEUE_OFF);
		if (vm->settled && (!oldest || vm->checked_ns < oldest->checked_ns))
			oldest = vm;
	}
	json_object_clear(ha_state.freed);
	if (oldest && seconds_since(rotated_ns) >= ROTATION_S) {
		request_check(oldest, HA_QUEUE_OFF);
		rotated_ns = clock_boot_ns();
	}
}

/* ---- the order of restarts ---- */

/* What the VMs above one priority are doing. */
struct superiors {
	bool restarting;
	uint64_t checked_ns; /* the oldest check of those that may have failed */
};

static struct superiors superiors_of(int priority)
{
	struct superiors s = { .checked_ns = UINT64_MAX };

	for (const struct ha_vm *vm = vms; vm; vm = vm->next) {
		if (vm->priority <= priority)
			continue;
		s.restarting |= vm->phase >= HA_FAILED;
		if (vm->queue != HA_QUEUE_OFF && !vm->unreadable)
			s.checked_ns = min_u64(s.checked_ns, vm->checked_ns);
	}
	return s;
}

/* The locks of a dead host become free one by one, and a VM with a higher priority must get its place first. */
static bool must_yield(const struct ha_vm *vm, const struct superiors *s)
{
	const uint64_t waited = seconds_since(vm->failed_ns);

	return (s->restarting && waited < PRIORITY_START_S) ||
	       (s->checked_ns < vm->failed_ns && waited < PRIORITY_CHECK_S);
}

static void add_restarts(struct tick *t, int priority)
{
	const struct superiors superiors = superiors_of(priority);

	for (struct ha_vm *vm = vms; vm; vm = vm->next) {
		if (vm->priority != priority || vm->phase != HA_FAILED)
			continue;
		if (t->cold) {
			snprintf(vm->problem, sizeof(vm->problem), "waiting for the other hosts to start");
			vm->failed_ns = clock_boot_ns();
		} else if (must_yield(vm, &superiors)) {
			put_off(vm, "waiting for VMs with a higher priority");
		} else {
			t->jobs[t->n_jobs++] = (struct job){ vm, HA_QUEUE_RESTART, ha_restart };
		}
	}
}

/* After a power failure, the first host to boot waits for the others, unless VMs show that the cluster is up. */
static bool is_cold_start(const json_t *member, json_t *reports, bool leads)
{
	static uint64_t since_ns;
	static bool over;
	bool complete = true;
	const char *name;
	json_t *host;

	json_object_foreach(over ? NULL : config_part(member, "hosts"), name, host) {
		const json_t *report = json_object_get(reports, name);

		complete &= json_array_size(json_object_get(report, "datastores")) > 0;
		over |= json_object_size(json_object_get(report, "vms")) > 0;
	}
	if (leads && !since_ns)
		since_ns = clock_boot_ns();
	over |= complete || (since_ns && seconds_since(since_ns) >= COLD_START_S);
	return !over;
}

/* ---- the list of protected VMs ---- */

static int by_path(const void *left, const void *right)
{
	const struct ha_vm *a = left, *b = right;

	return strcmp(a->vmx, b->vmx);
}

static struct ha_vm *find_or_add(const char *vmx)
{
	struct ha_vm **found = tfind(&(struct ha_vm){ .vmx = vmx }, &vms_by_path, by_path), *vm;

	if (found)
		return *found;
	vm = mem_zalloc(sizeof(*vm) + strlen(vmx) + 1);
	if (!vm)
		return NULL;
	vm->vmx = strcpy((char *)(vm + 1), vmx);
	if (!tsearch(vm, &vms_by_path, by_path)) {
		mem_free(vm);
		return NULL;
	}
	vm->queue = HA_QUEUE_UNKNOWN;
	vm->failed_hosts = json_object();
	vm->next = vms;
	n_vms++;
	return vms = vm;
}

static void load_protection(const struct vm_registry *registry)
{

	for (struct ha_vm *vm = vms; vm; vm = vm->next)
		vm->priority = 0;
	VM_REGISTRY_FOREACH(registry, entry) {
		const json_t *ha = entry->ha;
		struct ha_vm *vm = ha && entry->shared ? find_or_add(entry->vmx) : NULL;

		if (!vm)
			continue;
		vm->priority = priority_rank(js_string(ha, "priority")) ?: 1;
		if (vm->policy.max_restarts != js_number(ha, "max_restarts"))
			request_check(vm, HA_QUEUE_UNKNOWN);
		vm->policy.max_restarts = js_number(ha, "max_restarts");
		vm->policy.monitoring = vm_monitoring_decode(ha);
	}
}

static void drop_unprotected(void)
{
	for (struct ha_vm **link = &vms, *vm; (vm = *link) != NULL;) {
		if (vm->priority || vm->phase == HA_CHECKING || vm->phase == HA_RESTARTING) {
			link = &vm->next;
			continue;
		}
		*link = vm->next;
		tdelete(vm, &vms_by_path, by_path);
		n_vms--;
		json_decref(vm->reader);
		json_decref(vm->datastore);
		json_decref(vm->requirements);
		json_decref(vm->failed_hosts);
		mem_free(vm);
	}
}

/* ---- the thread ---- */

/* The VM that has gone longest without a worker comes first, so that none starves. */
static int by_turn(const void *left, const void *right)
{
	const struct ha_vm *a = ((const struct job *)left)->vm, *b = ((const struct job *)right)->vm;

	if (a->launched_ns != b->launched_ns)
		return a->launched_ns < b->launched_ns ? -1 : 1;
	return b->priority - a->priority;
}

/* A job that cannot start is found again in the next tick. */
static void launch(const struct job *job)
{
	struct ha_vm *vm = job->vm;

	vm->budget = ha_budget_take(&budgets, job->queue, json_string_value(vm->datastore));
	if (!vm->budget) {
		put_off(vm, ha_queue_reason(job->queue));
	} else if (thread_start(job->run, vm, NULL)) {
		vm->budget->threads--;
		put_off(vm, "the coordinator cannot start a thread; check its memory and its limit of tasks");
	} else {
		vm->phase = job->run == ha_restart ? HA_RESTARTING : HA_CHECKING;
		vm->launched_ns = clock_boot_ns();
		vm->waits_ns = 0;
	}
}

static void tick(json_t *reports, bool cold)
{
	const uint64_t news = vm_news_latest(cluster_state.env->vms, VM_TOPIC_ANY_VM);
	MEM_AUTO struct job *jobs = mem_alloc((n_vms + 1) * sizeof(*jobs));
	struct tick t = { .reports = reports, .cold = cold, .jobs = jobs };

	if (!jobs)
		return;
	drop_unprotected();
	request_rechecks(&t);
	for (struct ha_vm *vm = vms; vm; vm = vm->next) {
		if (vm->priority && vm->phase == HA_WATCHED && (!vm->settled || vm->news != news)) {
			vm->news = news;
			watch(&t, vm);
		}
	}
	for (int priority = 1; priority <= PRIORITIES; priority++)
		add_restarts(&t, priority);
	qsort(jobs, t.n_jobs, sizeof(*jobs), by_turn);
	ha_budgets_renew(&budgets);
	for (size_t i = 0; i < t.n_jobs; i++)
		launch(&jobs[i]);
}

void *ha_thread(void *unused)
{
	struct vm_registry *loaded = NULL;
	json_t *item;

	ha_state.freed = json_object();
	ha_state.news = json_array();
	for (;; usleep(TICK_US)) {
		json_auto_t *member = shared_get(&cluster_state.member), *reports = reports_live(), *problems = NULL;
		const bool leads = coordinator_is_local(), cold = is_cold_start(member, reports, leads);
		VM_REGISTRY_AUTO struct vm_registry *registry = leads ? vm_registry_get(cluster_state.env) : NULL;
		size_t i;

		pthread_mutex_lock(&ha_state.mutex);
		/* Settings that cannot be read end no protection. */
		if (loaded != registry && (registry || !leads)) {
			vm_registry_put(&loaded);
			loaded = vm_registry_hold(registry);
			load_protection(loaded);
		}
		tick(reports, cold);
		problems = ha_state.news;
		ha_state.news = json_array();
		pthread_mutex_unlock(&ha_state.mutex);
		json_array_foreach(problems, i, item)
			hostd_event(cluster_state.hostd, "ha.failed", json_string_value(json_array_get(item, 0)), "%s",
				    json_string_value(json_array_get(item, 1)));
		if (!member)
			member_await();
	}
	return unused;
}

static json_t *problem_of(const struct ha_vm *vm)
{
	if (*vm->problem)
		return js_utf8(vm->problem);
	return vm->waits_ns && seconds_since(vm->waits_ns) >= SHOWN_WAIT_S ? json_string(vm->waits_for) : NULL;
}

json_t *ha_history(void)
{
	json_t *history = json_object();

	pthread_mutex_lock(&ha_state.mutex);
	for (const struct ha_vm *vm = vms; vm; vm = vm->next)
		json_object_set_new(history, vm->vmx,
				    json_pack("{s:I, s:o*}", "restarts", (json_int_t)vm->history.restarts, "problem",
					      problem_of(vm)));
	pthread_mutex_unlock(&ha_state.mutex);
	return history;
}
