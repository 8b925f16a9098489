/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * High Availability.  The coordinator restarts a protected VM that is wanted on and whose lock is free.  The records
 * only spare it from reading the locks of VMs that are known to run.  The HA thread itself never waits: each check and
 * each restart has a thread of its own, and their number is limited for each datastore.
 */
#include <stdio.h>

#include "cluster/ha_policy.h"
#include "cluster/private.h"

#define TICK_US 250000
#define IDLE_CHECK_S 3u	     /* for VMs that are off or have no host */
#define PRIORITY_CHECK_S 2u  /* how long a VM waits for the check of one with a higher priority, */
#define PRIORITY_START_S 10u /* and for its restart */
#define COLD_START_S 30u
#define THREADS_PER_DATASTORE 32u

enum ha_phase { HA_WATCHED, HA_CHECKING, HA_FAILED, HA_RESTARTING };

struct ha_vm {
	struct ha_vm *next;
	int priority; /* 0: no longer protected */
	struct ha_policy policy;
	struct ha_history history;
	enum ha_phase phase;
	bool announced; /* the next attempt has its event already, because it found the VM locked */
	bool suspect;	/* not known to run, nor to be off */
	uint64_t checked_ns, failed_ns;
	json_t *reader, *datastore; /* strings, for the thread that works on it */
	json_t *requirements, *failed_hosts;
	char problem[ERR_MSG_MAX];
	char vmx[];
};

/* Protects all of these and the members of each VM.  Never held while waiting. */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct ha_vm *vms;
static json_t *threads; /* their number, by datastore */
static json_t *news;	/* problems that are not events yet */

static uint64_t seconds_since(uint64_t ns)
{
	return (clock_boot_ns() - ns) / NS_PER_S;
}

static void set_problem(struct ha_vm *vm, const char *problem)
{
	if (strcmp(vm->problem, problem) != 0)
		json_array_append_new(news, json_pack("[s, o]", vm->vmx, js_utf8(problem)));
	snprintf(vm->problem, sizeof(vm->problem), "%s", problem);
}

static void postpone(struct ha_vm *vm, uint64_t seconds)
{
	vm->history.check_at_ns = clock_boot_ns() + seconds * NS_PER_S;
}

static void forget_history(struct ha_vm *vm)
{
	vm->history.restarts = 0;
	vm->announced = false;
	*vm->problem = '\0';
	json_object_clear(vm->failed_hosts);
}

static void count_thread(const struct ha_vm *vm, int change)
{
	const char *datastore = json_string_value(vm->datastore);

	js_u64(threads, datastore, js_number(threads, datastore) + (uint64_t)change);
}

/* ---- checks ---- */

/* Has a host stopped this run of the VM without being able to record that? */
static bool has_deferred_stop(const char *vmx, const json_t *requirements)
{
	json_auto_t *reports = shared_get(&cluster_state.reports);
	const char *name, *run;
	json_t *report;

	json_object_foreach(reports, name, report)
		if ((run = js_string(json_object_get(report, "stops"), vmx)) != NULL &&
		    (!js_string(requirements, "run") || js_is(requirements, "run", run)))
			return true;
	return false;
}

static void *check(void *arg)
{
	const uint64_t begun = clock_boot_ns();
	struct ha_vm *vm = arg;
	const char *reader = json_string_value(vm->reader);
	json_auto_t *found = NULL;
	struct err err;
	const int r = peer_call(reader, "peer.requirements", json_pack("{s:s}", "vm", vm->vmx), NULL, &found, &err);
	const bool moved = js_string(found, "vmx") && !js_is(found, "vmx", vm->vmx);
	const bool stopped = js_flag(found, "failed") && !moved && has_deferred_stop(vm->vmx, found);

	if (stopped)
		(void)peer_call(reader, "stop.record",
				json_pack("{s:s, s:s}", "vm", vm->vmx, "run", js_string(found, "run") ?: ""), NULL,
				NULL, NULL);
	pthread_mutex_lock(&mutex);
	vm->phase = HA_WATCHED;
	vm->checked_ns = begun;
	vm->suspect = !r && !moved && js_flag(found, "powered") && !js_flag(found, "failed");
	if (r) {
		set_problem(vm, err.msg);
	} else if (stopped || moved || !js_flag(found, "powered")) {
		forget_history(vm);
	} else if (vm->suspect) {
		if (!vm->history.restarts)
			*vm->problem = '\0';
	} else if (vm->history.restarts >= vm->policy.max_restarts) {
		set_problem(vm, "the restart limit is reached; see 'hv events', then use 'hv start'");
	} else {
		vm->phase = HA_FAILED;
		vm->failed_ns = clock_boot_ns();
		shared_set(&vm->requirements, json_incref(found));
	}
	postpone(vm, vm->suspect ? 0 : IDLE_CHECK_S);
	count_thread(vm, -1);
	pthread_mutex_unlock(&mutex);
	return NULL;
}

/* ---- restarts ---- */

/* If the VM has failed to start on all hosts, they are tried again. */
static void wait_for_host(struct ha_vm *vm, struct err *why)
{
	err_wrap(why, "waiting for a host");
	if (json_object_size(vm->failed_hosts))
		json_object_clear(vm->failed_hosts);
	else
		set_problem(vm, why->msg);
	postpone(vm, strcmp(vm->problem, why->msg) == 0 ? IDLE_CHECK_S : 0);
}

static void *restart(void *arg)
{
	struct ha_vm *vm = arg;
	json_auto_t *reply = NULL, *host = NULL;
	struct ledger_request request = { LEDGER_RESTART, vm->vmx, vm->requirements, NULL, NULL };
	json_t *reservation = NULL;
	uint64_t attempt;
	struct err err;
	int r;

	pthread_mutex_lock(&mutex);
	request.excluded = json_copy(vm->failed_hosts);
	attempt = vm->history.restarts + 1;
	pthread_mutex_unlock(&mutex);
	r = ledger_reserve(&request, &reservation, &err);
	json_decref(request.excluded);
	if (!r) {
		host = json_incref(json_object_get(reservation, "host"));
		if (!vm->announced)
			hostd_event(cluster_state.hostd, "ha.restart", vm->vmx, "restarting on %s (attempt %llu)",
				    json_string_value(host), (unsigned long long)attempt);
		r = peer_call(json_string_value(host), "peer.restart", json_pack("{s:s}", "vm", vm->vmx), NULL, &reply,
			      &err);
		ledger_release(&reservation);
	}
	pthread_mutex_lock(&mutex);
	if (!host) {
		wait_for_host(vm, &err);
	} else if (r) {
		err_wrap(&err, "host %s", json_string_value(host));
		set_problem(vm, err.msg);
		js_bool(vm->failed_hosts, json_string_value(host), true);
	}
	if (host)
		vm->announced = !r && !js_flag(reply, "failed");
	if (host && !vm->announced)
		ha_count_restart(&vm->history, clock_boot_ns());
	vm->phase = HA_WATCHED;
	count_thread(vm, -1);
	pthread_mutex_unlock(&mutex);
	return NULL;
}

/* The restart follows as after a crash. */
static void *end_failed_guest(void *arg)
{
	struct ha_vm *vm = arg;
	struct err err;
	json_t *args;
	int r;

	pthread_mutex_lock(&mutex);
	args = json_pack("{s:s, s:b, s:I}", "vm", vm->vmx, "restart_on_panic", vm->policy.monitoring.restart_on_panic,
			 "agent_timeout", (json_int_t)vm->policy.monitoring.agent_timeout_s);
	pthread_mutex_unlock(&mutex);
	r = peer_call(json_string_value(vm->reader), "peer.end-failed", args, NULL, NULL, &err);
	pthread_mutex_lock(&mutex);
	if (r)
		set_problem(vm, err.msg);
	postpone(vm, IDLE_CHECK_S);
	vm->phase = HA_WATCHED;
	count_thread(vm, -1);
	pthread_mutex_unlock(&mutex);
	return NULL;
}

/* ---- the HA thread ---- */

static void launch(struct ha_vm *vm, enum ha_phase phase, void *(*run)(void *vm))
{
	if (js_number(threads, json_string_value(vm->datastore)) >= THREADS_PER_DATASTORE ||
	    thread_start(run, vm, NULL))
		return;
	vm->phase = phase;
	count_thread(vm, 1);
}

static void choose_reader(struct ha_vm *vm, json_t *reports, const char *host)
{
	shared_set(&vm->reader, json_string(host));
	shared_set(&vm->datastore, json_string(datastore_above(
					   json_object_get(json_object_get(reports, host), "datastores"), vm->vmx)));
}

static void start_check(struct ha_vm *vm, json_t *reports)
{
	const char *reader = report_reader(reports, vm->vmx);

	if (!reader) {
		set_problem(vm, "no host can reach its datastore");
		return;
	}
	vm->suspect |= !vm->checked_ns;
	choose_reader(vm, reports, reader);
	launch(vm, HA_CHECKING, check);
}

static void watch(struct ha_vm *vm, json_t *reports)
{
	VM_RECORD_AUTO struct vm_record record = vm_table_get(cluster_state.env->vms, vm->vmx);
	const uint64_t now = clock_boot_ns();

	if (vm->history.restarts && ha_is_stable(&record, &vm->history, now))
		forget_history(vm);
	switch (ha_decide(&record, &vm->policy, &vm->history, now)) {
	case HA_ACTION_NONE:
		*vm->problem = '\0';
		vm->suspect = vm->announced = false;
		vm->checked_ns = 0;
		if (!vm->history.restarts)
			postpone(vm, 0);
		break;
	case HA_ACTION_WAIT:
		break;
	case HA_ACTION_CHECK:
		start_check(vm, reports);
		break;
	case HA_ACTION_END_GUEST:
		choose_reader(vm, reports, report_owner(reports, vm->vmx));
		if (vm->datastore)
			launch(vm, HA_CHECKING, end_failed_guest);
		break;
	case HA_ACTION_GIVE_UP:
		set_problem(vm, "the guest has failed, and the restart limit is reached; use 'hv reset'");
		break;
	}
}

/* The locks of a dead host become free one by one, and a VM with a higher priority must get its place first. */
static bool must_yield(const struct ha_vm *vm)
{
	const uint64_t waited = seconds_since(vm->failed_ns);

	for (const struct ha_vm *other = vms; other && waited < PRIORITY_START_S; other = other->next)
		if (other->priority > vm->priority &&
		    (other->phase >= HA_FAILED ||
		     (other->suspect && other->checked_ns < vm->failed_ns && waited < PRIORITY_CHECK_S)))
			return true;
	return false;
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

static struct ha_vm *find_or_add(const char *vmx)
{
	struct ha_vm *vm = vms;

	while (vm && strcmp(vm->vmx, vmx) != 0)
		vm = vm->next;
	if (vm || !(vm = mem_zalloc(sizeof(*vm) + strlen(vmx) + 1)))
		return vm;
	strcpy(vm->vmx, vmx);
	vm->failed_hosts = json_object();
	vm->next = vms;
	return vms = vm;
}

static void load_protection(const json_t *member)
{
	const char *name;
	json_t *entry;

	for (struct ha_vm *vm = vms; vm; vm = vm->next)
		vm->priority = 0;
	json_object_foreach(config_part(member, "vms"), name, entry) {
		json_t *ha = json_object_get(entry, "ha");
		struct ha_vm *vm = ha && js_string(entry, "vmx") ? find_or_add(js_string(entry, "vmx")) : NULL;

		if (!vm)
			continue;
		vm->priority = priority_rank(js_string(ha, "priority")) ?: 1;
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
		json_decref(vm->reader);
		json_decref(vm->datastore);
		json_decref(vm->requirements);
		json_decref(vm->failed_hosts);
		mem_free(vm);
	}
}

static void tick(json_t *reports, bool cold)
{
	drop_unprotected();
	for (struct ha_vm *vm = vms; vm; vm = vm->next)
		if (vm->priority && vm->phase == HA_WATCHED)
			watch(vm, reports);
	for (struct ha_vm *vm = vms; vm; vm = vm->next) {
		if (!vm->priority || vm->phase != HA_FAILED)
			continue;
		if (cold) {
			snprintf(vm->problem, sizeof(vm->problem), "waiting for the other hosts to start");
			vm->failed_ns = clock_boot_ns();
		} else if (!must_yield(vm)) {
			launch(vm, HA_RESTARTING, restart);
		}
	}
}

void *ha_thread(void *unused)
{
	json_t *loaded = NULL, *item;

	threads = json_object();
	news = json_array();
	for (;; usleep(TICK_US)) {
		json_auto_t *member = shared_get(&cluster_state.member), *reports = reports_live(), *problems = NULL;
		const bool leads = coordinator_is_local(), cold = is_cold_start(member, reports, leads);
		size_t i;

		pthread_mutex_lock(&mutex);
		if (loaded != (leads ? member : NULL)) {
			shared_set(&loaded, leads ? json_incref(member) : NULL);
			load_protection(loaded);
		}
		tick(reports, cold);
		problems = news;
		news = json_array();
		pthread_mutex_unlock(&mutex);
		json_array_foreach(problems, i, item)
			hostd_event(cluster_state.hostd, "ha.failed", json_string_value(json_array_get(item, 0)), "%s",
				    json_string_value(json_array_get(item, 1)));
		if (!member)
			member_await();
	}
	return unused;
}

json_t *ha_history(void)
{
	json_t *history = json_object();

	pthread_mutex_lock(&mutex);
	for (const struct ha_vm *vm = vms; vm; vm = vm->next)
		json_object_set_new(history, vm->vmx,
				    json_pack("{s:I, s:o*}", "restarts", (json_int_t)vm->history.restarts, "problem",
					      *vm->problem ? js_utf8(vm->problem) : NULL));
	pthread_mutex_unlock(&mutex);
	return history;
}
