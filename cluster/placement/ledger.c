/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The placement ledger.  A start, restart or migration first reserves its place on the coordinator, which decides from
 * memory alone.  The holder then shows the reservation in its own report, so it survives a change of coordinator and
 * ends with the holder's daemon.  The coordinator's copy only bridges the time until that report arrives.
 */
#include "cluster/private.h"

#define GRANT_S 20u

static const char *const purposes[] = { [LEDGER_START] = "start",
					[LEDGER_RESTART] = "restart",
					[LEDGER_MIGRATE] = "migrate",
					[LEDGER_PLANNED] = "planned",
					[LEDGER_FORCED] = "forced" };

static pthread_mutex_t ledger_mutex = PTHREAD_MUTEX_INITIALIZER;
static json_t *granted; /* by ID */
static pthread_mutex_t held_mutex = PTHREAD_MUTEX_INITIALIZER;
static json_t *held;

/* ---- on the coordinator.  The VM to place has the index 0. ---- */

static bool plans_on(struct model *m, uint64_t hosts)
{
	const uint64_t compatible = m->in.vms[0].compatible;

	m->in.vms[0].compatible = hosts;
	if (model_plan(m, NULL))
		m->moves[0] = (struct plan_move){ .from = PLAN_NONE, .to = PLAN_NONE, .reason = PLAN_NO_HOST };
	m->in.vms[0].compatible = compatible;
	return m->moves[0].to != PLAN_NONE;
}

static int refuse(const struct model *m, struct err *err)
{
	json_auto_t *move = model_describe(m, &m->moves[0]);
	const bool by_rule =
		m->moves[0].reason == PLAN_FORBIDDEN && m->in.rules[m->moves[0].rule].type != PLAN_FEW_HOSTS;

	return err_set(err, ERR_REFUSED, "%s; see 'hv %s'", js_string(move, "reason"),
		       by_rule ? "drs rule list" : "cluster status");
}

/* The host checks its datastores and networks by itself, with better messages. */
static int place_on(struct model *m, const char *host, struct err *err)
{
	const int wanted = string_index(m->hosts, host);
	int r;

	if (wanted < 0 || !m->in.hosts[wanted].available) {
		r = check_host(m->member, host, err);
		if (r)
			return r;
		return err_set(err, ERR_REFUSED,
			       "host %s is offline, in maintenance mode or without a datastore; "
			       "see 'hv cluster status'",
			       host);
	}
	if (m->vms[0].source && !model_connected(m, 0, 1ull << wanted, err))
		return -EPERM;
	return plans_on(m, 1ull << wanted) ? 0 : refuse(m, err);
}

/* A VM starts on the host that was chosen for it, or else in manual mode on the one that was asked, if it can. */
static bool choose_among(struct model *m, const json_t *requirements, uint64_t hosts)
{
	const int chosen = string_index(m->hosts, js_string(requirements, "chosen_host"));
	const int asked = string_index(m->hosts, js_string(requirements, "home"));
	const uint64_t preferred = m->vms[0].preferred & hosts;
	const uint64_t manual =
		asked >= 0 && js_is(config_part(m->member, "settings"), "drs", "manual") ? 1ull << asked : 0;

	if (chosen >= 0 && plans_on(m, preferred & 1ull << chosen))
		return true;
	return plans_on(m, preferred & manual) || plans_on(m, preferred) || plans_on(m, hosts & manual) ||
	       plans_on(m, hosts);
}

/* Hosts on which its networks work come first.  A VM that suits no host goes to the one that was asked. */
static int choose(struct model *m, const json_t *requirements, struct err *err)
{
	const uint64_t compatible = m->in.vms[0].compatible, connected = model_connected(m, 0, compatible, NULL);
	const char *asked = js_string(requirements, "home");

	if (!compatible && asked)
		return place_on(m, asked, err);
	if (connected != compatible && choose_among(m, requirements, connected))
		return 0;
	return choose_among(m, requirements, compatible) ? 0 : refuse(m, err);
}

/* A start is refused only if it makes matters worse. */
static int admit(struct model *m, struct err *err)
{
	const struct plan_vm vm = m->in.vms[0];
	json_auto_t *before = NULL;

	m->in.vms[0] = (struct plan_vm){ .host = PLAN_NONE };
	before = admission_risks(m);
	m->in.vms[0] = vm;
	m->in.vms[0].host = m->moves[0].to;
	return admission_check(m, before, err);
}

static int decide(struct vm_call *c)
{
	const char *vmx = js_string(c->args, "vmx"), *host = js_string(c->args, "host");
	json_t *requirements = json_object_get(c->args, "requirements");
	json_auto_t *to_place = json_pack("{s:O}", vmx, requirements);
	json_auto_t *excluded = json_pack("{s:O*}", vmx, json_object_get(c->args, "excluded"));
	MODEL_AUTO struct model m = { 0 };
	int r = model_load(&m, &(struct model_request){ to_place, excluded, granted }, c->err);

	if (r || js_is(c->args, "purpose", purposes[LEDGER_FORCED])) {
		js_str(c->result, "host", host ?: "");
		if (r)
			return r;
		return check_host(m.member, host ?: "", c->err);
	}
	for (size_t i = 0; i < m.in.n_rules; i++)
		m.in.rules[i].soft |=
			m.in.rules[i].type == PLAN_TOGETHER && js_is(c->args, "purpose", purposes[LEDGER_PLANNED]);
	r = host ? place_on(&m, host, c->err) : choose(&m, requirements, c->err);
	if (r)
		return r;
	json_object_set(c->result, "host", json_array_get(m.hosts, (size_t)m.moves[0].to));
	if (!js_is(c->args, "purpose", purposes[LEDGER_START]))
		return 0;
	r = vm_pools_admit(cluster_state.env, vmx, requirements, granted, c->err);
	return r ? r : admit(&m, c->err);
}

static int grant(struct vm_call *c)
{
	const char *id;
	json_t *entry;
	void *next;
	int r;

	pthread_mutex_lock(&ledger_mutex);
	granted = granted ?: json_object();
	json_object_foreach_safe(granted, next, id, entry)
		if (js_number(entry, "expires") < clock_boot_ns())
			json_object_del(granted, id);
	r = decide(c);
	if (!r)
		json_object_set_new(granted, js_string(c->args, "id"),
				    json_pack("{s:s, s:s, s:o, s:I}", "vmx", js_string(c->args, "vmx"), "host",
					      js_string(c->result, "host"), "requirements",
					      json_deep_copy(json_object_get(c->args, "requirements")), "expires",
					      (json_int_t)(clock_boot_ns() + GRANT_S * NS_PER_S)));
	pthread_mutex_unlock(&ledger_mutex);
	return r;
}

/* False if the caller has a later configuration, or if the VM may just have moved to another datastore. */
static bool is_informed(struct vm_call *c)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(cluster_state.env);
	json_auto_t *member = shared_get(&cluster_state.member);

	return js_number(c->args, "generation") <= js_number(json_object_get(member, "config"), "generation") &&
	       vm_registry_at(registry, js_string(c->args, "vmx"));
}

/* A refusal may rest on a report from before the last stop or setting. */
static int op_reserve(struct vm_call *c)
{
	if (js_is(c->args, "purpose", purposes[LEDGER_MIGRATE]) || js_is(c->args, "purpose", purposes[LEDGER_PLANNED]))
		reports_refresh(js_string(c->args, "host")); /* its uplink may just have failed */
	if (is_informed(c) && !grant(c))
		return 0;
	reports_refresh(NULL);
	config_catch_up();
	return grant(c);
}

/* The VM must be in its host's report before the reservation goes. */
static int op_release(struct vm_call *c)
{
	reports_refresh(js_string(c->args, "host"));
	pthread_mutex_lock(&ledger_mutex);
	json_object_del(granted, js_string(c->args, "id"));
	pthread_mutex_unlock(&ledger_mutex);
	return 0;
}

static const struct vm_op operations[] = {
	{ .name = "peer.reserve",
	  .args = VM_ARGS(VM_ARG("id", VM_ARG_TEXT, VM_ARG_REQUIRED), VM_ARG("purpose", VM_ARG_TEXT, VM_ARG_REQUIRED),
			  VM_ARG("vmx", VM_ARG_TEXT, VM_ARG_REQUIRED),
			  VM_ARG("requirements", VM_ARG_OBJECT, VM_ARG_REQUIRED), VM_ARG("host", VM_ARG_TEXT, 0),
			  VM_ARG("excluded", VM_ARG_OBJECT, 0), VM_ARG("generation", VM_ARG_NUMBER, 0)),
	  .flags = PEER_CHANGE,
	  .run = op_reserve },
	{ .name = "peer.release",
	  .args = VM_ARGS(VM_ARG("id", VM_ARG_TEXT, VM_ARG_REQUIRED), VM_ARG("host", VM_ARG_TEXT, VM_ARG_REQUIRED)),
	  .flags = PEER_CHANGE,
	  .run = op_release },
};
VM_REGISTER(operations)

/* ---- on the host that asks ---- */

json_t *ledger_held(void)
{
	json_t *copy;

	pthread_mutex_lock(&held_mutex);
	copy = json_deep_copy(held);
	pthread_mutex_unlock(&held_mutex);
	return copy;
}

/* A coordinator that does not answer is no longer live, so the next attempt goes to the host that stands in. */
static int ask_coordinator(json_t *args, json_t **coordinator, json_t **reply, struct err *err)
{
	json_auto_t *reports = NULL;
	int r = 0;

	for (size_t attempt = 0; attempt < PLAN_MAX_HOSTS; attempt++) {
		shared_set(coordinator, coordinator_of_ledger());
		r = peer_call(json_string_value(*coordinator) ?: "", "peer.reserve", json_incref(args), NULL, reply,
			      err);
		shared_set(&reports, reports_live());
		if (!r || !*coordinator || is_local_host(json_string_value(*coordinator)) ||
		    json_object_get(reports, json_string_value(*coordinator)))
			break;
	}
	return r;
}

int ledger_reserve(const struct ledger_request *q, json_t **reservation, struct err *err)
{
	json_auto_t *member = shared_get(&cluster_state.member), *args = NULL, *reply = NULL, *coordinator = NULL;
	char id[DIGEST_TEXT];
	int r = random_text(id, err);

	if (r)
		return r;
	id[16] = '\0';
	args = json_pack("{s:s, s:s, s:s, s:O, s:s*, s:O*, s:O*}", "id", id, "purpose", purposes[q->purpose], "vmx",
			 q->vmx, "requirements", q->requirements, "host", q->host, "excluded", q->excluded,
			 "generation", config_part(member, "generation"));
	r = args ? ask_coordinator(args, &coordinator, &reply, err)
		 : err_set(err, ERR_INVALID, "%s is not valid UTF-8; rename it", q->vmx);
	if (r)
		return r;
	*reservation =
		json_pack("{s:s, s:s, s:s, s:o, s:O}", "id", id, "vmx", q->vmx, "host", js_string(reply, "host") ?: "",
			  "requirements", json_deep_copy(q->requirements), "coordinator", coordinator);
	pthread_mutex_lock(&held_mutex);
	json_object_set(held = held ?: json_object(), id, *reservation);
	pthread_mutex_unlock(&held_mutex);
	return 0;
}

void ledger_release(json_t **reservation)
{
	json_auto_t *r = *reservation, *reports = reports_live();

	*reservation = NULL;
	if (!r)
		return;
	if (json_object_get(reports, js_string(r, "coordinator")))
		(void)peer_call(js_string(r, "coordinator"), "peer.release",
				json_pack("{s:s, s:s}", "id", js_string(r, "id"), "host", js_string(r, "host")), NULL,
				NULL, NULL);
	pthread_mutex_lock(&held_mutex);
	json_object_del(held, js_string(r, "id"));
	pthread_mutex_unlock(&held_mutex);
}
