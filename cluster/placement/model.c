/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Translates between the cluster's reports and configuration, and the planner. */
#include "cluster/private.h"

#define STARTING_CPU_MHZ 500u /* assumed for each CPU of a VM that does not run yet */

struct loader {
	struct model *m;
	const json_t *report[PLAN_MAX_HOSTS];
	unsigned machine_version[PLAN_MAX_HOSTS]; /* 0: the host names none, and is tried */
	json_t *ports[PLAN_MAX_HOSTS];		  /* in use: an object with the .vmx of each */
	const json_t *excluded;
	json_t *registered; /* .vmx of a shared VM: its index in the registry */
	json_t *index;	    /* ID of a VM: an array of the planner's indexes */
	json_t *users;	    /* likewise, by the path of each disk that is outside its VM's folder */
};

static const char *text_at(const json_t *array, int i)
{
	return json_string_value(json_array_get(array, (size_t)i));
}

int priority_rank(const char *name)
{
	static const char *const names[] = { "low", "medium", "high" };

	for (size_t i = 0; name && i < ARRAY_LEN(names); i++)
		if (strcmp(name, names[i]) == 0)
			return (int)i + 1;
	return 0;
}

static bool provides(const struct loader *l, int host, const json_t *needs)
{
	const json_t *report = l->report[host];
	bool all = needs != NULL;
	json_t *item;
	size_t i;

	if (l->machine_version[host])
		all &= js_number(needs, "machine_version") <= l->machine_version[host];
	json_array_foreach(json_object_get(needs, "networks"), i, item)
		all &= string_index(json_object_get(report, "networks"), json_string_value(item)) >= 0;
	json_array_foreach(json_object_get(needs, "paths"), i, item)
		all &= datastore_above(json_object_get(report, "datastores"), json_string_value(item)) != NULL;
	return all;
}

/* A CD image that is on no datastore is known to exist only on @home. */
static bool has_extras(const struct loader *l, int host, int home, const char *vmx, const json_t *needs)
{
	bool all = js_number(needs, "host_cpus") <= js_number(l->report[host], "cpus");
	json_t *item;
	size_t i;

	json_array_foreach(json_object_get(needs, "media"), i, item)
		all &= host == home ||
		       datastore_above(json_object_get(l->report[host], "datastores"), json_string_value(item)) != NULL;
	json_array_foreach(json_object_get(needs, "ports"), i, item)
		all &= !js_string(l->ports[host], json_string_value(item)) ||
		       js_is(l->ports[host], json_string_value(item), vmx);
	return all;
}

/* "/web/web.vmx" */
static const char *folder_and_file(const char *vmx)
{
	const char *file = strrchr(vmx, '/');

	if (!file)
		return vmx;
	return memrchr(vmx, '/', (size_t)(file - vmx)) ?: vmx;
}

/* A move keeps both names, but adds "_N" to a folder's that is taken. */
static bool may_become(const char *from, const char *to)
{
	const char *before = folder_and_file(from), *after = folder_and_file(to);
	const size_t len = *before ? strcspn(before + 1, "/") + 1 : 0;

	if (strncmp(before, after, len) != 0)
		return false;
	after += len;
	if (*after == '_')
		after += 1 + strspn(after + 1, "0123456789");
	return strcmp(before + len, after) == 0;
}

/* During a move to another datastore, the reports and the registry get the new path at different times. */
static const struct vm_registration *registration_of(const struct loader *l, const char *vmx)
{
	if (json_object_get(l->registered, vmx))
		return &l->m->registry->vm[js_number(l->registered, vmx)];
	VM_REGISTRY_FOREACH(l->m->registry, vm)
		if (vm->shared && (may_become(vm->vmx, vmx) || may_become(vmx, vm->vmx)) &&
		    !report_owner(l->m->reports, vm->vmx))
			return vm;
	return NULL;
}

static void add_index(json_t *map, const char *key, size_t index)
{
	json_array_append_new(json_object_get(map, key) ?: js_arr(map, key), json_integer((json_int_t)index));
}

static void add_vm(struct loader *l, const char *vmx, const json_t *vm, int host, bool arriving)
{
	struct model *m = l->m;
	const struct vm_registration *entry = registration_of(l, vmx);
	const char *name = entry ? entry->name : NULL;
	const json_t *ha = entry ? entry->ha : NULL;
	const json_t *needs = json_object_get(vm, "needs");
	const uint64_t mhz =
		js_number(vm, "pid") ? js_number(vm, "cpu_demand_mhz") : js_number(vm, "cpus") * STARTING_CPU_MHZ;
	const uint64_t used = js_number(vm, "memory_demand_bytes"), size = js_number(vm, "memory_bytes");
	const int home = host == PLAN_NONE ? string_index(m->hosts, js_string(vm, "home")) : host;
	struct plan_vm *p = &m->in.vms[m->in.n_vms];
	struct model_vm *v = &m->vms[m->in.n_vms];

	*v = (struct model_vm){ .vmx = vmx,
				.name = name ?: vmx,
				.pinned = js_string(needs, "pinned"),
				.networks = json_object_get(needs, "networks"),
				.source = text_at(m->hosts, host),
				.arriving = arriving };
	if (host == PLAN_NONE && js_number(vm, "pid"))
		v->source = report_owner(m->reports, vmx);
	p->host = host;
	p->reserved_mhz = (int64_t)js_number(vm, "cpu_reservation_mhz");
	p->size_mb = (int64_t)vm_memory_footprint_mb(size / MIB);
	/* No other host would give a VM more than its limit. */
	p->demand[PLAN_CPU] = (int64_t)min_u64(mhz, vm_pools_cpu_limit_mhz(vm) ?: mhz);
	p->demand[PLAN_MEMORY] = (int64_t)max_u64((!used || js_flag(vm, "young") ? max_u64(used, size) : used) / MIB,
						  js_number(vm, "memory_reservation_mb"));
	p->priority = priority_rank(js_string(ha, "priority"));
	p->is_protected = ha != NULL;
	for (int h = 0; h < (int)m->in.n_hosts; h++) {
		if (!provides(l, h, needs) || json_object_get(json_object_get(l->excluded, vmx), text_at(m->hosts, h)))
			continue;
		p->compatible |= 1ull << h;
		v->preferred |= (uint64_t)has_extras(l, h, home, vmx, needs) << h;
	}
	if (entry)
		add_index(l->index, entry->uid, m->in.n_vms);
	for (size_t i = 1; i < json_array_size(json_object_get(needs, "paths")); i++) /* the first is the .vmx */
		add_index(l->users, text_at(json_object_get(needs, "paths"), (int)i), m->in.n_vms);
	m->in.n_vms++;
}

/* A VM that waits for its datastore keeps its memory and its place in the rules, because it may resume. */
static void add_running(struct loader *l, const char *vmx, const json_t *vm, int host)
{
	struct model *m = l->m;

	add_vm(l, vmx, vm, host, false);
	if (vm_is_active(vm))
		return;
	m->vms[m->in.n_vms - 1].pinned = "its datastore is unavailable";
	m->in.vms[m->in.n_vms - 1].is_protected = false;
}

int model_find(const struct model *m, const char *vmx)
{
	for (size_t i = 0; i < m->in.n_vms; i++)
		if (!m->vms[i].arriving && m->in.vms[i].host != PLAN_NONE && strcmp(m->vms[i].vmx, vmx) == 0)
			return (int)i;
	return -1;
}

/* A migrating VM takes space on both hosts, and stays out of new plans.  It is protected only once. */
static void add_reservation(struct loader *l, const json_t *reservation, const json_t *to_place)
{
	const int host = string_index(l->m->hosts, js_string(reservation, "host"));
	const char *vmx = js_string(reservation, "vmx") ?: "";
	struct model *m = l->m;
	bool elsewhere = false;

	if (host < 0 || json_object_get(to_place, vmx))
		return;
	for (size_t i = 0; i < m->in.n_vms; i++) {
		if (strcmp(m->vms[i].vmx, vmx) != 0)
			continue;
		if (m->in.vms[i].host == host)
			return;
		elsewhere = true;
		m->vms[i].pinned = "it is migrating";
	}
	add_vm(l, vmx, json_object_get(reservation, "requirements"), host, true);
	m->vms[m->in.n_vms - 1].pinned = "it is starting or migrating";
	m->in.vms[m->in.n_vms - 1].is_protected &= !elsewhere;
}

static int add_rule(struct loader *l, const char *name, const json_t *rule, struct err *err)
{
	struct plan_rule *p = &l->m->in.rules[l->m->in.n_rules++];
	const struct vm_members members = vm_members_view(json_object_get(rule, VM_MEMBERS));
	json_t *vms = members.vms, *item;
	size_t i, n = 0;

	json_array_append_new(l->m->rules, json_string(name));
	p->type = js_is(rule, "type", "affinity")	 ? PLAN_TOGETHER
		  : js_is(rule, "type", "anti-affinity") ? PLAN_APART
							 : PLAN_ON_HOSTS;
	p->soft = js_flag(rule, "soft");
	json_array_foreach(l->m->hosts, i, item) {
		const struct vm_host host =
			vm_host_by_name(json_object_get(l->m->member, "config"), json_string_value(item));

		if (vm_members_have(members.hosts, host.uid) != js_is(rule, "type", "avoid"))
			p->hosts |= 1ull << i;
	}
	json_array_foreach(vms, i, item)
		n += json_array_size(json_object_get(l->index, vm_member_view(item).id));
	p->vms = mem_calloc(n + 1, sizeof(int));
	if (!p->vms)
		return err_set(err, ERR_NOMEM, "plan");
	/* A VM that is on two hosts must be apart from others on both, and together with them where it will be. */
	json_array_foreach(vms, i, item) {
		const json_t *places = json_object_get(l->index, vm_member_view(item).id);

		for (size_t k = p->type == PLAN_APART ? 0 : json_array_size(places) - 1; k < json_array_size(places);
		     k++)
			p->vms[p->n_vms++] = (int)json_integer_value(json_array_get(places, k));
	}
	return 0;
}

static bool is_full_base(json_t *to_place, const char *path)
{
	json_t *requirements;
	const char *vmx;

	json_object_foreach(to_place, vmx, requirements)
		if (string_index(json_object_get(requirements, "full_bases"), path) >= 0)
			return true;
	return false;
}

/* A base disk that is @full may also be open on hosts outside the cluster. */
static int add_base_limit(struct model *m, const char *path, const json_t *users, bool full, struct err *err)
{
	struct plan_rule *p = &m->in.rules[m->in.n_rules];
	uint64_t hosts = 0;

	if (!full && json_array_size(users) < VMFS_MAX_READERS)
		return 0;
	p->vms = mem_calloc(json_array_size(users), sizeof(int));
	if (!p->vms)
		return err_set(err, ERR_NOMEM, "plan");
	m->in.n_rules++;
	json_array_append_new(m->rules, json_string(path));
	for (; p->n_vms < json_array_size(users); p->n_vms++) {
		const int vm = (int)json_integer_value(json_array_get(users, p->n_vms));

		p->vms[p->n_vms] = vm;
		if (m->in.vms[vm].host != PLAN_NONE)
			hosts |= 1ull << m->in.vms[vm].host;
	}
	p->type = PLAN_FEW_HOSTS;
	p->max_hosts = full ? __builtin_popcountll(hosts) : (int)VMFS_MAX_READERS;
	return 0;
}

static int add_rules(struct loader *l, json_t *to_place, struct err *err)
{
	struct model *m = l->m;
	json_t *rules = config_part(m->member, "rules"), *entry;
	const char *key;
	int r = 0;

	m->in.rules = mem_calloc(json_object_size(rules) + json_object_size(l->users) + 1, sizeof(*m->in.rules));
	if (!m->in.rules)
		return err_set(err, ERR_NOMEM, "plan");
	json_object_foreach(rules, key, entry)
		if (!r)
			r = add_rule(l, key, entry, err);
	json_object_foreach(l->users, key, entry)
		if (!r)
			r = add_base_limit(m, key, entry, is_full_base(to_place, key), err);
	return r;
}

static void note_ports(struct loader *l, int host, const char *vmx, const json_t *vm)
{
	json_t *port;
	size_t i;

	json_array_foreach(host < 0 ? NULL : json_object_get(json_object_get(vm, "needs"), "ports"), i, port)
		json_object_set_new(l->ports[host] = l->ports[host] ?: json_object(), json_string_value(port),
				    json_string(vmx));
}

static void set_memory(const struct model *m, const json_t *report, struct plan_host *host)
{
	const unsigned percent =
		vm_overcommit_percent(js_string(config_part(m->member, "settings"), "memory_overcommit") ?: "1");
	const struct vm_host_memory memory = vm_memory_of_host(report, percent);

	host->capacity[PLAN_MEMORY] = (int64_t)memory.capacity_mb ?: 1;
	host->overcommit_mb = (int64_t)memory.overcommit_mb;
}

/* Returns the number of running VMs. */
static size_t add_hosts(struct loader *l, const json_t *reports)
{
	struct plan_input *in = &l->m->in;
	const char *name, *vmx;
	size_t n_vms = 0;
	json_t *entry, *vm;

	json_object_foreach(config_part(l->m->member, "hosts"), name, entry) {
		const json_t *report = json_object_get(reports, name);
		struct plan_host *host = &in->hosts[in->n_hosts];

		if (in->n_hosts == PLAN_MAX_HOSTS)
			break;
		host->capacity[PLAN_CPU] = (int64_t)(js_number(report, "cpus") * js_number(report, "cpu_mhz")) ?: 1;
		set_memory(l->m, report, host);
		host->available = report_is_live(report) && json_array_size(json_object_get(report, "datastores")) &&
				  !js_string(report, "maintenance");
		json_object_foreach(json_object_get(report, "vms"), vmx, vm)
			note_ports(l, (int)in->n_hosts, vmx, vm);
		json_object_update(l->m->reservations, json_object_get(report, "reservations"));
		l->machine_version[in->n_hosts] = vm_machine_version_in(report);
		l->report[in->n_hosts++] = report;
		json_array_append_new(l->m->hosts, json_string(name));
		n_vms += json_object_size(json_object_get(report, "vms"));
	}
	return n_vms;
}

static int load(struct loader *l, const struct model_request *request, struct err *err)
{
	struct model *m = l->m;
	size_t n = add_hosts(l, m->reports);
	const char *key;
	json_t *entry;

	json_object_update(m->reservations, request->granted);
	n += json_object_size(m->reservations) + json_object_size(request->to_place) + 1;
	m->in.threshold = (double)js_number(config_part(m->member, "settings"), "drs_threshold") / 100;
	m->in.vms = mem_calloc(n, sizeof(*m->in.vms));
	m->vms = mem_calloc(n, sizeof(*m->vms));
	m->moves = mem_calloc(n, sizeof(*m->moves));
	if (!m->in.vms || !m->vms || !m->moves)
		return err_set(err, ERR_NOMEM, "plan");
	VM_REGISTRY_FOREACH(m->registry, vm)
		if (vm->shared)
			js_u64(l->registered, vm->vmx, (uint64_t)(vm - m->registry->vm));
	json_object_foreach(m->reservations, key, entry)
		note_ports(l, string_index(m->hosts, js_string(entry, "host")), js_string(entry, "vmx"),
			   json_object_get(entry, "requirements"));
	json_object_foreach(request->to_place, key, entry)
		add_vm(l, key, entry, PLAN_NONE, false);
	for (int h = 0; h < (int)m->in.n_hosts; h++)
		json_object_foreach(json_object_get(l->report[h], "vms"), key, entry)
			if (!json_object_get(request->to_place, key))
				add_running(l, key, entry, h);
	json_object_foreach(m->reservations, key, entry)
		add_reservation(l, entry, request->to_place);
	return add_rules(l, request->to_place, err);
}

int model_load(struct model *m, const struct model_request *request, struct err *err)
{
	json_auto_t *index = json_object(), *users = json_object(), *registered = json_object();
	struct loader l = {
		.m = m, .excluded = request->excluded, .index = index, .users = users, .registered = registered
	};
	int r;

	*m = (struct model){ .hosts = json_array(),
			     .rules = json_array(),
			     .reports = shared_get(&cluster_state.reports),
			     .reservations = json_object() };
	r = member_require(false, &m->member, err);
	if (!r)
		r = vm_registry_read(cluster_state.env, &m->registry, err);
	if (!r)
		r = load(&l, request, err);
	for (size_t h = 0; h < PLAN_MAX_HOSTS; h++)
		json_decref(l.ports[h]);
	return r;
}

int model_load_fresh(struct model *m, const json_t *excluded, struct err *err)
{
	reports_refresh(NULL);
	return model_load(m, &(struct model_request){ .excluded = excluded }, err);
}

uint64_t model_connected(const struct model *m, size_t vm, uint64_t hosts, struct err *why)
{
	return cluster_networks_working(m, m->vms[vm].networks, m->vms[vm].source, hosts, why);
}

/* A VM can restart where it cannot migrate to, so those hosts are excluded only from this plan. */
int model_plan(struct model *m, struct err *err)
{
	MEM_AUTO struct plan_vm *vms = mem_calloc(m->in.n_vms + 1, sizeof(*vms));
	struct plan_input in = m->in;
	bool evacuates = false;
	int n;

	for (size_t h = 0; h < in.n_hosts; h++)
		evacuates |= in.hosts[h].evacuate;
	for (size_t i = 0; vms && i < in.n_vms; i++) {
		vms[i] = in.vms[i];
		if (vms[i].host != PLAN_NONE && m->vms[i].pinned)
			vms[i].compatible = 0;
		else if (vms[i].host != PLAN_NONE && (in.max_moves || evacuates))
			vms[i].compatible = model_connected(m, i, vms[i].compatible, NULL);
	}
	in.vms = vms;
	n = vms ? plan_compute(&in, m->moves) : -ENOMEM;
	m->n_moves = n < 0 ? 0 : (size_t)n;
	return n < 0 ? err_set(err, ERR_NOMEM, "plan") : 0;
}

static json_t *explain(const struct model *m, const struct plan_move *move)
{
	const char *from = text_at(m->hosts, move->from), *to = text_at(m->hosts, move->to);
	const uint64_t compatible = m->in.vms[move->vm].compatible;
	struct err why;

	switch (move->reason) {
	case PLAN_START:
		return json_string("least loaded host");
	case PLAN_EVACUATE:
		return json_sprintf("%s is entering maintenance mode", from);
	case PLAN_RULE:
		return json_sprintf("it breaks rule \"%s\"%s", text_at(m->rules, move->rule),
				    to ? "" : ", and no other host can take it");
	case PLAN_BALANCE:
		return json_sprintf("%s demand is %.0f%% on %s and %.0f%% on %s; gain %.0f, migration cost %.0f",
				    move->resource == PLAN_CPU ? "CPU" : "memory", 100 * move->from_load, from,
				    100 * move->to_load, to, move->gain, move->cost);
	case PLAN_NO_HOST:
		return json_string("no host is available");
	case PLAN_INCOMPATIBLE:
		if (from && m->vms[move->vm].pinned)
			return json_string(m->vms[move->vm].pinned);
		if (from && model_connected(m, (size_t)move->vm, compatible, &why) != compatible)
			return js_utf8(why.msg);
		return json_string("no available host has its datastores, networks and machine type");
	case PLAN_FORBIDDEN:
		if (m->in.rules[move->rule].type == PLAN_FEW_HOSTS)
			return json_sprintf(VM_FULL_BASE_TEXT, text_at(m->rules, move->rule), VMFS_MAX_READERS);
		return json_sprintf("rule \"%s\" forbids it", text_at(m->rules, move->rule));
	default:
		return json_string("not enough free memory or unreserved CPU");
	}
}

json_t *model_describe(const struct model *m, const struct plan_move *move)
{
	return json_pack("{s:s, s:s, s:s*, s:s*, s:o}", "vm", m->vms[move->vm].name, "vmx", m->vms[move->vm].vmx,
			 "from", text_at(m->hosts, move->from), "to", text_at(m->hosts, move->to), "reason",
			 explain(m, move));
}

void model_free(struct model *m)
{
	for (size_t i = 0; i < m->in.n_rules; i++)
		mem_free(m->in.rules[i].vms);
	mem_free(m->in.rules);
	mem_free(m->in.vms);
	mem_free(m->vms);
	mem_free(m->moves);
	json_decref(m->member);
	json_decref(m->hosts);
	json_decref(m->reports);
	json_decref(m->reservations);
	vm_registry_put(&m->registry);
	json_decref(m->rules);
}
