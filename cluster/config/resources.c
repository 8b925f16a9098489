/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Datastores and networks for all hosts.  The configuration has the arguments with which each host adds them.  A host
 * notes in its settings which ones it has added, so an administrator can still change or remove one on a single host.
 */
#include "cluster/private.h"

#define RETRY_S 30u

struct kind {
	const struct vm_section *section; /* its name is also that in the configuration */
	const char *add, *remove;
};

static const struct kind kinds[] = {
	{ &vm_datastore_section, "datastore.add", "datastore.remove" },
	{ &vm_network_section, "network.add", "network.remove" },
};

/* Keeps apply() from adopting what add_first() may still remove again. */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;

static const struct kind *kind_of(const struct vm_call *c)
{
	return strstr(c->op->name, kinds[0].section->noun) ? &kinds[0] : &kinds[1];
}

static int call(const char *operation, json_t *args, json_t **result, struct err *err)
{
	json_auto_t *owned = args;
	const struct hostd_request request = {
		.actor = vm_actor_named("cluster", NULL), .operation = operation, .args = owned, .routed = true
	};

	return hostd_run(cluster_state.hostd, &request, NULL, result, err);
}

/* Whether VMs use a network is checked once, for the whole cluster. */
static json_t *removal(const struct kind *k, const char *name)
{
	return json_pack("{s:s, s:o*}", "name", name, "force", k == &kinds[1] ? json_true() : NULL);
}

/* ---- on each host ---- */

static json_t **applied_in(struct vm_host_settings *host, const char *section)
{
	return str_equal(section, vm_datastore_section.name) ? &host->cluster_datastores : &host->cluster_networks;
}

static int store_applied(struct vm_call *c, struct vm_host_settings *host)
{
	const char *name = js_string(c->args, "name");
	json_t *applied = vm_host_settings_object(host, applied_in(host, js_string(c->args, "section")));

	if (json_object_set(applied, name, json_object_get(c->args, "id")))
		json_object_del(applied, name);
	return 0;
}

static int note_applied(const struct kind *k, const char *name, json_t *id, struct err *err)
{
	json_auto_t *args = json_pack("{s:s, s:s, s:O*}", "section", k->section->name, "name", name, "id", id);

	return vm_host_settings_edit(&(struct vm_call){ .env = cluster_state.env, .args = args, .err = err },
				     store_applied);
}

static bool has_own(const struct kind *k, const char *name)
{
	return vm_settings_get(cluster_state.env, k->section, name, NULL);
}

static int remove_here(const struct kind *k, const char *name, struct err *err)
{
	const int r = has_own(k, name) ? call(k->remove, removal(k, name), NULL, err) : 0;

	if (r)
		return r;
	return note_applied(k, name, NULL, err);
}

/* A host keeps what it already has under that name.  A device name can mean another volume on another host. */
static int add_here(const struct kind *k, const char *name, const json_t *wanted, struct err *err)
{
	VM_SETTINGS_AUTO struct vm_settings present = vm_settings_read(cluster_state.env, k->section);
	const json_t *own = json_object_get(present.entries, name);
	json_auto_t *added = NULL;
	int r = own ? 0 : call(k->add, json_deep_copy(json_object_get(wanted, "arguments")), &added, err);

	if (!r && js_string(wanted, "uuid") && !js_is(own ?: added, "uuid", js_string(wanted, "uuid"))) {
		if (added)
			(void)call(k->remove, removal(k, name), NULL, NULL);
		return err_set(err, ERR_REFUSED,
			       "it would be another volume on this host; add it here with the right device");
	}
	if (r)
		return r;
	return note_applied(k, name, json_object_get(wanted, "id"), err);
}

/* Appends to @problems. */
static void apply(const struct kind *k, json_t *problems)
{
	CODEC_AUTO struct vm_host_settings state = { 0 };
	json_auto_t *member = shared_get(&cluster_state.member);
	json_t *wanted = config_part(member, k->section->name), *applied, *entry;
	const char *name;
	struct err err;

	if (!member || vm_host_settings_read(cluster_state.env, &state, NULL))
		return;
	applied = *applied_in(&state, k->section->name);
	json_object_foreach(applied, name, entry) {
		if (json_equal(entry, json_object_get(json_object_get(wanted, name), "id")))
			continue;
		if (remove_here(k, name, &err))
			json_array_append_new(problems,
					      json_sprintf("cannot remove %s %s: %s", k->section->noun, name, err.msg));
	}
	json_object_foreach(wanted, name, entry)
		if (!json_equal(json_object_get(applied, name), json_object_get(entry, "id")) &&
		    !(json_object_get(applied, name) && has_own(k, name)) && add_here(k, name, entry, &err))
			json_array_append_new(problems,
					      json_sprintf("cannot add %s %s: %s", k->section->noun, name, err.msg));
}

static void apply_all(json_t *problems)
{
	pthread_mutex_lock(&mutex);
	for (size_t i = ARRAY_LEN(kinds); i-- > 0;)
		apply(&kinds[i], problems);
	pthread_mutex_unlock(&mutex);
}

void *resources_thread(void *unused)
{
	json_t *reported = json_array(), *seen = NULL, *problem;

	for (unsigned tick = 0;; tick++, sleep(1)) {
		json_auto_t *member = shared_get(&cluster_state.member), *problems = json_array();
		json_auto_t *wanted = json_pack("[O?, O?]", config_part(member, kinds[0].section->name),
						config_part(member, kinds[1].section->name));
		size_t i;

		if (json_equal(wanted, seen) && (!json_array_size(reported) || tick % RETRY_S))
			continue;
		shared_set(&seen, json_incref(wanted));
		apply_all(problems);
		json_array_foreach(problems, i, problem)
			if (string_index(reported, json_string_value(problem)) < 0)
				hostd_event(cluster_state.hostd, "cluster.error", NULL, "%s",
					    json_string_value(problem));
		shared_set(&reported, json_incref(problems));
	}
	return unused;
}

static int op_apply(struct vm_call *c)
{
	js_bool(c->result, "answered", true);
	apply_all(js_arr(c->result, "problems"));
	return 0;
}

/* ---- the commands ---- */

static void apply_on(json_t *call_entry, void *unused)
{
	json_t *result = NULL;
	struct err err;

	(void)unused;
	if (peer_call(js_string(call_entry, "host"), "peer.apply", NULL, NULL, &result, &err))
		result = json_pack("{s:[o]}", "problems", js_utf8(err.msg));
	json_object_update_new(call_entry, result);
}

static int apply_everywhere(struct vm_call *c)
{
	json_auto_t *member = shared_get(&cluster_state.member), *reports = reports_live(), *calls = json_array();
	json_t *entry, *problem;
	const char *name;
	size_t i, k;

	json_object_foreach(config_part(member, "hosts"), name, entry)
		if (vm_capability_in(json_object_get(reports, name), VM_CAP_CLUSTER_RESOURCES) || is_local_host(name))
			json_array_append_new(calls, json_pack("{s:s}", "host", name));
		else
			vm_warn(c, "host %s follows when it is online and runs this release", name);
	vm_for_each_parallel(calls, PLAN_MAX_HOSTS, apply_on, NULL);
	json_array_foreach(calls, i, entry)
		json_array_foreach(json_object_get(entry, "problems"), k, problem)
			if (strstr(json_string_value(problem) ?: "", js_string(c->args, "name")) ||
			    !js_flag(entry, "answered"))
				return err_set(
					c->err, ERR_CHILD,
					"the cluster has the change, but host %s does not yet, and keeps trying: %s",
					js_string(entry, "host"), json_string_value(problem));
	return 0;
}

static int check_new(struct vm_call *c, const json_t *config)
{
	const struct kind *k = kind_of(c);

	if (json_object_get(json_object_get(config, k->section->name), js_string(c->args, "name")))
		return err_set(c->err, ERR_EXISTS, "the cluster already has the %s \"%s\"; remove it first",
			       k->section->noun, js_string(c->args, "name"));
	return 0;
}

static int store_new(struct vm_call *c, json_t *config)
{
	const char *section = kind_of(c)->section->name;
	const int r = check_new(c, config);

	json_object_set_new(json_object_get(config, section) ?: js_obj(config, section), js_string(c->args, "name"),
			    json_pack("{s:I, s:o, s:s*}", "id", (json_int_t)js_number(config, "generation"),
				      "arguments", json_deep_copy(c->args), "uuid", js_string(c->result, "uuid")));
	return r;
}

/* This host adds it first, which checks the arguments. */
static int add_first(struct vm_call *c)
{
	json_auto_t *member = NULL;
	const struct kind *k = kind_of(c);
	VM_SETTINGS_AUTO struct vm_settings present = vm_settings_read(c->env, k->section);
	const json_t *own, *value;
	const char *key;
	int r = member_require(true, &member, c->err);

	if (!r)
		r = check_new(c, json_object_get(member, "config"));
	own = json_object_get(present.entries, js_string(c->args, "name"));
	json_object_foreach(own ? (json_t *)c->args : NULL, key, value)
		if (!r && strcmp(key, "name") != 0 && !json_equal(value, json_object_get(own, key)))
			r = err_set(c->err, ERR_EXISTS,
				    "this host has the %s with another %s; give the same, or remove it first",
				    k->section->noun, key);
	if (r)
		return r;
	json_object_set(c->result, "uuid", json_object_get(own, "uuid"));
	r = own ? 0 : vm_run_step(c, k->add, json_deep_copy(c->args));
	if (!r && (r = config_edit(c, true, store_new)) != 0 && !own)
		(void)vm_run(c->env, k->remove, removal(k, js_string(c->args, "name")), NULL, NULL, NULL);
	return r;
}

static int op_add(struct vm_call *c)
{
	int r;

	pthread_mutex_lock(&mutex);
	r = add_first(c);
	pthread_mutex_unlock(&mutex);
	if (r)
		return r;
	return apply_everywhere(c);
}

static int delete_entry(struct vm_call *c, json_t *config)
{
	json_auto_t *member = shared_get(&cluster_state.member);
	CODEC_AUTO struct vm_datastore datastore = { 0 };
	const char *name = js_string(c->args, "name");
	const struct kind *k = kind_of(c);

	if (k->section == &vm_datastore_section)
		vm_settings_get(c->env, k->section, name, &datastore);
	if (datastore.mountpoint && path_below(js_string(member, "dir") ?: "", datastore.mountpoint))
		return err_set(c->err, ERR_REFUSED,
			       "the cluster's state is on %s; move it with 'hv cluster move' first", name);
	if (json_object_del(json_object_get(config, k->section->name), name))
		return err_set(c->err, ERR_NOT_FOUND, "the cluster has no %s \"%s\"; see 'hv cluster status'",
			       k->section->noun, name);
	return 0;
}

static int op_remove(struct vm_call *c)
{
	int r = config_edit(c, true, delete_entry);

	if (r)
		return r;
	return apply_everywhere(c);
}

static int op_remove_network(struct vm_call *c)
{
	int r = vm_network_check_unused(c);

	if (r)
		return r;
	return op_remove(c);
}

static const struct vm_op operations[] = {
	{ .name = "cluster.datastore.add",
	  .summary = "add a datastore to all hosts, also to those that join later",
	  .args = hostd_datastore_args,
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_add },
	{ .name = "cluster.datastore.remove",
	  .summary = "remove a cluster datastore from all hosts",
	  .args = VM_ARGS({ "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL }),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_remove },
	{ .name = "cluster.network.add",
	  .summary = "add a network to all hosts, also to those that join later",
	  .args = vm_network_args,
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_add },
	{ .name = "cluster.network.remove",
	  .summary = "remove a cluster network from all hosts",
	  .args = vm_network_removal_args,
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_remove_network },
	{ .name = "peer.apply", .flags = PEER_CHANGE, .run = op_apply },
};
VM_REGISTER(operations)
