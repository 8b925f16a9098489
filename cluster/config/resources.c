/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Datastores and networks for all hosts.  The configuration has the arguments with which each host adds them.  A host
 * notes in its settings which ones it has added, so an administrator can still change or remove one on a single host.
 */
#include <net/if.h>

#include "cluster/config/volumes.h"

#define RETRY_S 30u /* each attempt is a task */
#define ADOPTION_UNIT "adoption"

struct kind {
	const struct vm_section *section; /* its name is also that in the configuration */
	const char *type;		  /* in the table of resources */
	const char *add, *remove;
	const char *how_to_change;
};

static const struct kind kinds[] = {
	{ &vm_datastore_section, "cluster datastore", "datastore.add", "datastore.remove", "remove it first" },
	{ &vm_network_section, "cluster network", "network.add", "network.remove",
	  "change it with 'hv cluster network set', or remove it first" },
};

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

/* Whether it has users is checked once, for the whole cluster. */
static json_t *removal(const char *name)
{
	return json_pack("{s:s, s:b}", "name", name, "force", true);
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

/* The cluster has only renamed it, and volumes_follow() has been kept from that. */
static bool awaits_rename(const char *name)
{
	json_auto_t *member = shared_get(&cluster_state.member);
	CODEC_AUTO struct vm_datastore own = { 0 };
	const char *wanted;

	vm_settings_get(cluster_state.env, &vm_datastore_section, name, &own);
	wanted = volumes_datastore_name(json_object_get(member, "config"), own.uuid);
	return wanted && strcmp(wanted, name) != 0;
}

static int remove_here(const struct kind *k, const char *name, struct err *err)
{
	int r;

	if (k->section == &vm_datastore_section && awaits_rename(name))
		return err_set(err, ERR_BUSY, "it has yet to get its new name");
	r = has_own(k, name) ? call(k->remove, removal(name), NULL, err) : 0;
	if (r)
		return r;
	return note_applied(k, name, NULL, err);
}

/* A datastore has the same mount point on all hosts, also on one where the default is taken. */
static json_t *addition(const struct kind *k, const char *name, const json_t *wanted)
{
	json_t *args = json_deep_copy(json_object_get(wanted, "arguments"));
	char standard[PATH_MAX];

	if (k->section == &vm_datastore_section && !js_string(args, "mountpoint"))
		js_str(args, "mountpoint", path_format(standard, VM_VOLUMES_DIR "/%s", name));
	return args;
}

/* A host keeps what it already has under that name.  A device name can mean another volume on another host. */
static int add_here(const struct kind *k, const char *name, const json_t *wanted, struct err *err)
{
	VM_SETTINGS_AUTO struct vm_settings present = vm_settings_read(cluster_state.env, k->section);
	const json_t *own = json_object_get(present.entries, name);
	json_auto_t *added = NULL;
	int r = own ? 0 : call(k->add, addition(k, name, wanted), &added, err);

	if (!r && js_string(wanted, "uuid") && !js_is(own ?: added, "uuid", js_string(wanted, "uuid"))) {
		if (added)
			(void)call(k->remove, removal(name), NULL, NULL);
		return err_set(err, ERR_REFUSED,
			       "it would be another volume on this host; add it here with the right device");
	}
	if (r)
		return r;
	return note_applied(k, name, json_object_get(wanted, "id"), err);
}

/* The settings of a network, each with the argument that removes it.  "vlan" stands for the trunk too. */
static json_t *network_fields(void)
{
	return json_pack("{s:n, s:i, s:i, s:s}", "bridge", "vlan", 0, "mtu", 0, "allow_macs", "none");
}

/* An entry's "changed_in" has the ID with which each field was last given.  Release 0.4.0 always gives all it knows. */
static json_t *changes_since(const json_t *wanted, const json_t *applied)
{
	const json_t *settings = json_object_get(wanted, "arguments"),
		     *changed_in = json_object_get(wanted, "changed_in");
	json_t *args = json_pack("{s:O, s:b}", "name", json_object_get(settings, "name"), "live", true), *none;
	json_auto_t *fields = network_fields();
	const char *field;

	json_object_foreach(fields, field, none) {
		const bool given = changed_in ? js_number(changed_in, field) > (uint64_t)json_integer_value(applied)
					      : strcmp(field, "allow_macs") != 0;

		if (given)
			json_object_set(args, field, json_object_get(settings, field) ?: none);
	}
	if (json_object_get(args, "vlan"))
		json_object_set(args, "trunk", json_object_get(settings, "trunk"));
	return args;
}

static int change_network(const struct kind *k, const char *name, const json_t *applied, const json_t *wanted,
			  struct err *err)
{
	const int r = call("network.set", changes_since(wanted, applied), NULL, err);

	if (r)
		return r;
	return note_applied(k, name, json_object_get(wanted, "id"), err);
}

/* @applied is the ID of the entry that this host has followed.  It and @wanted may be NULL. */
static int follow(const struct kind *k, const char *name, const json_t *applied, const json_t *wanted, struct err *err)
{
	const char *step = "remove";
	int r = 0;

	if (json_equal(applied, json_object_get(wanted, "id")))
		return 0;
	if (js_flag(wanted, "changed") && applied && has_own(k, name)) {
		step = "change";
		r = change_network(k, name, applied, wanted, err);
	} else {
		if (applied)
			r = remove_here(k, name, err);
		if (!r && wanted) {
			step = "add";
			r = add_here(k, name, wanted, err);
		}
	}
	if (r)
		err_wrap(err, "cannot %s %s %s", step, k->section->noun, name);
	return r;
}

static json_t *follow_all(const struct kind *k, const json_t *member)
{
	CODEC_AUTO struct vm_host_settings state = { 0 };
	json_t *wanted = config_part(member, k->section->name), *problems = json_object(), *applied, *unused;
	json_auto_t *names = json_object();
	const char *name;
	struct err err;

	if (k->section == &vm_datastore_section)
		volumes_follow(member, problems);
	if (vm_host_settings_read(cluster_state.env, &state, NULL))
		return problems;
	applied = *applied_in(&state, k->section->name);
	json_object_update(names, applied);
	json_object_update(names, wanted);
	json_object_foreach(names, name, unused)
		if (follow(k, name, json_object_get(applied, name), json_object_get(wanted, name), &err) &&
		    !json_object_get(problems, name))
			json_object_set_new(problems, name, js_utf8(err.msg));
	return problems;
}

/* Returns the problems by name.  The caller holds the kind's unit. */
static json_t *apply(const struct kind *k)
{
	json_auto_t *member = shared_get(&cluster_state.member);

	return member ? follow_all(k, member) : json_object();
}

static bool has_device(const json_t *args)
{
	const char *device = js_string(args, "device") ?: "";

	if (js_string(args, "bridge"))
		return if_nametoindex(js_string(args, "bridge"));
	return path_below(device, "/dev") && !access(device, F_OK);
}

/* A network is tried again as soon as its bridge appears, and a datastore as soon as its device does. */
static json_t *wanted_units(struct hostd *h)
{
	CODEC_AUTO struct vm_host_settings state = vm_host_settings(hostd_env(h));
	json_auto_t *member = shared_get(&cluster_state.member);
	json_t *units = json_object(), *entry;
	const char *name;

	for (size_t i = 0; member && i < ARRAY_LEN(kinds); i++) {
		const char *section = kinds[i].section->name;
		json_t *unit = js_arr(units, section);

		json_array_append(unit, config_part(member, section));
		if (kinds[i].section == &vm_datastore_section) {
			json_array_append(unit, config_part(member, CLUSTER_VOLUMES));
			json_array_append_new(unit, json_integer((json_int_t)json_object_size(state.datastores)));
		}
		json_object_foreach(config_part(member, section), name, entry)
			if (js_number(*applied_in(&state, section), name) != js_number(entry, "id"))
				json_array_append(unit, json_boolean(has_device(json_object_get(entry, "arguments"))));
	}
	if (member)
		json_object_set_new(units, ADOPTION_UNIT,
				    json_pack("[O?, I]", state.adopted,
					      (json_int_t)json_object_size(config_part(member, "hosts"))));
	return units;
}

static bool reconcile(struct hostd_pass *pass)
{
	static json_t *reported[ARRAY_LEN(kinds)];
	const size_t i = !str_equal(pass->name, kinds[0].section->name);
	json_t *problems, *problem;
	const char *name;

	if (str_equal(pass->name, ADOPTION_UNIT)) {
		volumes_share_adoption(pass);
		return true;
	}
	problems = apply(&kinds[i]);
	json_object_foreach(problems, name, problem) {
		hostd_pass_report(pass, (struct hostd_resource){ kinds[i].type, name, HOSTD_RESOURCE_DOWN,
								 json_string_value(problem), "resource-missing" });
		if (!json_equal(problem, json_object_get(reported[i], name)))
			hostd_event(pass->h, "cluster.error", NULL, "%s", json_string_value(problem));
	}
	shared_set(&reported[i], problems);
	return true;
}

const struct hostd_reconciler cluster_resource_reconciler = { .wanted = wanted_units,
							      .reconcile = reconcile,
							      .period_s = RETRY_S };

static struct hostd_unit *hold(const struct kind *k, struct err *err)
{
	struct hostd_unit *unit = hostd_unit_hold(&cluster_resource_reconciler, k->section->name);

	if (!unit)
		err_set(err, ERR_BUSY, "another %s is being added or removed; try again", k->section->noun);
	return unit;
}

static int op_apply(struct vm_call *c)
{
	json_t *list = js_arr(c->result, "problems"), *problem;
	const char *name;

	js_bool(c->result, "answered", true);
	for (size_t i = ARRAY_LEN(kinds); i-- > 0;) {
		struct hostd_unit *unit = hold(&kinds[i], c->err);
		json_auto_t *problems = NULL;

		if (!unit)
			return -EBUSY;
		problems = apply(&kinds[i]);
		hostd_unit_release(unit);
		json_object_foreach(problems, name, problem)
			json_array_append(list, problem);
	}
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

/* Fails with the first problem that a host has with the entry "name". */
static int apply_everywhere(struct vm_call *c, struct err *err)
{
	json_auto_t *member = shared_get(&cluster_state.member), *reports = reports_live(), *calls = json_array();
	json_t *entry, *problem;
	char about[PATH_MAX];
	const char *name;
	size_t i, k;

	json_object_foreach(config_part(member, "hosts"), name, entry)
		if (json_object_get(reports, name) || is_local_host(name))
			json_array_append_new(calls, json_pack("{s:s}", "host", name));
		else
			vm_warn(c, "host %s follows when it is online", name);
	vm_for_each_parallel(calls, PLAN_MAX_HOSTS, apply_on, NULL);
	path_format(about, " %s %s: ", kind_of(c)->section->noun, js_string(c->args, "name"));
	json_array_foreach(calls, i, entry) {
		json_array_foreach(json_object_get(entry, "problems"), k, problem) {
			if (!js_flag(entry, "answered"))
				vm_warn(c, "host %s follows when it answers again", js_string(entry, "host"));
			else if (strstr(json_string_value(problem) ?: "", about))
				return err_set(err, ERR_CHILD, "host %s: %s", js_string(entry, "host"),
					       json_string_value(problem));
		}
	}
	return 0;
}

/* The change is in force, so a host that cannot follow yet is no failure of the command. */
int resources_announce(struct vm_call *c)
{
	struct err problem;

	if (apply_everywhere(c, &problem))
		vm_warn(c, "the cluster has the change, but not every host does yet; each keeps trying: %s",
			problem.msg);
	return 0;
}

static int check_new(struct vm_call *c, const json_t *config)
{
	const struct kind *k = kind_of(c);

	if (json_object_get(json_object_get(config, k->section->name), js_string(c->args, "name")))
		return err_set(c->err, ERR_EXISTS, "the cluster already has the %s \"%s\"; %s", k->section->noun,
			       js_string(c->args, "name"), k->how_to_change);
	return 0;
}

static json_t *meaning_of(const json_t *settings)
{
	const struct vm_network network = vm_network_of(settings);

	return vm_network_meaning(&network);
}

static json_t *put_entry(struct vm_call *c, json_t *config)
{
	const struct vm_section *section = kind_of(c)->section;
	json_t *entry = js_obj(json_object_get(config, section->name) ?: js_obj(config, section->name),
			       js_string(c->args, "name"));

	js_u64(entry, "id", js_number(config, "generation"));
	json_object_set_new(entry, "arguments", json_deep_copy(c->args));
	json_object_set(entry, "uuid", json_object_get(c->result, "uuid"));
	json_object_set(json_object_get(entry, "arguments"), "mountpoint", json_object_get(c->result, "mountpoint"));
	json_object_del(json_object_get(json_object_get(config, CLUSTER_VOLUMES), js_string(entry, "uuid") ?: ""),
			"name");
	if (section == &vm_network_section)
		json_object_set_new(entry, "meaning", meaning_of(c->args));
	else
		js_str(entry, "kind", vm_datastore_kind_for(js_string(c->args, "device"))->name);
	return entry;
}

static int check_kind(struct vm_call *c, const json_t *config)
{
	if (vm_datastore_kind_for(js_string(c->args, "device")) != &vm_nfs_kind)
		return 0;
	return vm_capability_require_in(c->env, config, VM_CAP_NFS, "adding an NFS datastore", c->err);
}

static int store_new(struct vm_call *c, json_t *config)
{
	const char *known = volumes_datastore_name(config, js_string(c->result, "uuid"));
	int r = check_new(c, config);

	if (!r && known)
		r = err_set(c->err, ERR_EXISTS, "the cluster already has the volume, as the datastore \"%s\"", known);
	if (!r)
		r = check_kind(c, config);
	put_entry(c, config);
	return r;
}

/* This host may have it already, as @own. */
static int check_addition(struct vm_call *c, const json_t *own)
{
	json_auto_t *member = NULL;
	const json_t *value;
	const char *key;
	int r = member_require(true, &member, c->err);

	if (!r)
		r = check_new(c, json_object_get(member, "config"));
	if (!r)
		r = check_kind(c, json_object_get(member, "config"));
	json_object_foreach(own ? (json_t *)c->args : NULL, key, value)
		if (!r && strcmp(key, "name") != 0 && !json_equal(value, json_object_get(own, key)))
			r = err_set(c->err, ERR_EXISTS,
				    "this host has the %s with another %s; give the same, or remove it first",
				    kind_of(c)->section->noun, key);
	return r;
}

/* This host adds a datastore first, which checks the arguments. */
static int add_first(struct vm_call *c)
{
	const struct kind *k = kind_of(c);
	VM_SETTINGS_AUTO struct vm_settings present = vm_settings_read(c->env, k->section);
	const json_t *own = json_object_get(present.entries, js_string(c->args, "name"));
	int r = check_addition(c, own);

	if (r)
		return r;
	json_object_set(c->result, "uuid", json_object_get(own, "uuid"));
	json_object_set(c->result, "mountpoint", json_object_get(own, "mountpoint"));
	r = own ? 0 : vm_run_step(c, k->add, json_deep_copy(c->args));
	if (r)
		return r;
	if (js_string(c->result, "mountpoint"))
		r = volumes_check_shared(js_string(c->result, "mountpoint"), c->err);
	if (!r)
		r = config_edit(c, true, store_new);
	if (r && !own)
		(void)vm_run(c->env, k->remove, removal(js_string(c->args, "name")), NULL, NULL, NULL);
	return r;
}

/* The unit keeps a pass from adopting what add_first() may still remove again. */
static int op_add(struct vm_call *c)
{
	struct hostd_unit *unit = hold(kind_of(c), c->err);
	int r;

	if (!unit)
		return -EBUSY;
	r = add_first(c);
	hostd_unit_release(unit);
	if (r)
		return r;
	return resources_announce(c);
}

/* A host keeps a network of its own with that name, so it must mean the same. */
static int check_namesakes(struct vm_call *c)
{
	json_auto_t *calls = peer_ask_all("network.list", NULL), *wanted = meaning_of(c->args);
	const char *name = js_string(c->args, "name");
	json_t *answer, *network;
	size_t i, k;

	json_array_foreach(calls, i, answer) {
		json_array_foreach(json_object_get(json_object_get(answer, "result"), "networks"), k, network) {
			json_auto_t *found = js_is(network, "name", name) ? meaning_of(network) : NULL;

			if (found && !json_equal(found, wanted))
				return err_set(c->err, ERR_EXISTS,
					       "the network \"%s\" is %s on host %s; give the same settings, "
					       "or change it there with 'hv network set'",
					       name, json_string_value(found), js_string(answer, "host"));
		}
	}
	return 0;
}

/* "host" chooses the host that adds it first, on which the device has this name.  The others must not be sent there. */
static int op_add_datastore(struct vm_call *c)
{
	json_auto_t *args = json_deep_copy(c->args);
	struct vm_call own = *c;

	json_object_del(args, "host");
	own.args = args;
	return op_add(&own);
}

/* Turns @settings, the arguments with which a host adds the network, into those after this call's change. */
static int change_settings(struct vm_call *c, json_t *settings)
{
	int r = vm_network_change(c, settings);

	js_str(settings, "name", js_string(c->args, "name"));
	if (!r && js_string(settings, "allow_macs"))
		r = vm_capability_require(c->env, VM_CAP_GUARDS, "allowing MAC addresses on a cluster network", c->err);
	return r;
}

/* No host has the network before the cluster does, so an interruption leaves it on all or on none. */
static int op_add_network(struct vm_call *c)
{
	json_auto_t *networks = vm_host_networks(c->env), *settings = json_object();
	struct vm_call own = *c;
	int r = change_settings(c, settings);

	own.args = settings;
	if (!r)
		r = check_addition(&own, json_object_get(networks, js_string(c->args, "name")));
	if (!r)
		r = check_namesakes(&own);
	if (!r)
		r = config_edit(&own, true, store_new);
	if (r)
		return r;
	return resources_announce(c);
}

static int no_entry(struct vm_call *c)
{
	const char *noun = kind_of(c)->section->noun;

	return err_set(
		c->err, ERR_NOT_FOUND,
		"the cluster has no %s \"%s\"; see 'hv %s list', and use 'hv %s' for one that only this host has", noun,
		js_string(c->args, "name"), noun, noun);
}

/* Returns the "changed_in" that follows the one of @entry. */
static json_t *note_given(const json_t *args, const json_t *entry, uint64_t id)
{
	json_t *changed_in = network_fields(), *unused;
	const char *field;

	json_object_foreach(changed_in, field, unused) {
		const bool given =
			json_object_get(args, field) || (str_equal(field, "vlan") && js_string(args, "trunk"));
		const uint64_t before =
			js_number(json_object_get(entry, "changed_in"), field) ?: js_number(entry, "id");

		js_u64(changed_in, field, given ? id : before);
	}
	return changed_in;
}

static int store_change(struct vm_call *c, json_t *config)
{
	json_t *entry = json_object_get(json_object_get(config, vm_network_section.name), js_string(c->args, "name"));
	json_auto_t *settings = json_deep_copy(json_object_get(entry, "arguments"));
	json_auto_t *changed_in = note_given(c->args, entry, js_number(config, "generation"));
	struct vm_call own = *c;
	int r;

	if (!entry)
		return no_entry(c);
	if (!js_string(settings, "bridge"))
		return err_set(c->err, ERR_REFUSED,
			       "running VMs cannot follow a change to or from NAT; "
			       "add another network, and move their NICs while they are off");
	r = change_settings(c, settings);
	if (r)
		return r;
	own.args = settings;
	entry = put_entry(&own, config);
	js_bool(entry, "changed", true);
	json_object_set(entry, "changed_in", changed_in);
	return 0;
}

static int op_set_network(struct vm_call *c)
{
	int r;

	if (json_object_size(c->args) == 1u + !!json_object_get(c->args, "live"))
		return err_set(c->err, ERR_INVALID, "no setting was given; see 'hv cluster network set --help'");
	r = config_edit(c, true, store_change);
	if (r)
		return r;
	return resources_announce(c);
}

/* The entry is kept in c->result, for put_back(). */
static int delete_entry(struct vm_call *c, json_t *config)
{
	json_t *entries = json_object_get(config, kind_of(c)->section->name);
	const char *name = js_string(c->args, "name");

	if (json_object_set(c->result, "removed", json_object_get(entries, name)))
		return no_entry(c);
	if (js_string(c->args, "uuid") && !js_is(json_object_get(entries, name), "uuid", js_string(c->args, "uuid")))
		return err_set(c->err, ERR_REFUSED, "the datastore \"%s\" was renamed meanwhile; try again", name);
	json_object_del(entries, name);
	return 0;
}

static int put_back(struct vm_call *c, json_t *config)
{
	const int r = check_new(c, config);

	if (!r)
		json_object_set(json_object_get(config, kind_of(c)->section->name), js_string(c->args, "name"),
				json_object_get(c->result, "removed"));
	return r;
}

/* A host that cannot let go takes the removal back for all, unless that is forced. */
static int op_remove(struct vm_call *c)
{
	int r = config_edit(c, true, delete_entry);
	struct err cause;

	if (r)
		return r;
	r = js_flag(c->args, "force") ? resources_announce(c) : apply_everywhere(c, &cause);
	if (!r) {
		json_object_del(c->result, "removed");
		return 0;
	}
	if (config_edit(c, true, put_back))
		return err_set(c->err, ERR_CHILD, "the cluster has the change, but %s", cause.msg);
	(void)apply_everywhere(c, NULL);
	return err_set(c->err, ERR_CHILD, "%s; the cluster keeps the %s", cause.msg, kind_of(c)->section->noun);
}

/* This host may lack the datastore, or have had to give it up. */
static int check_datastore_unused(struct vm_call *c, const char *name, const json_t *entry)
{
	json_auto_t *args = addition(&kinds[0], name, entry);
	struct vm_thing thing = { .kind = VM_THING_DATASTORE, .id = js_string(entry, "uuid"), .everywhere = true };
	CODEC_AUTO struct vm_datastore own = { 0 };
	char what[PATH_MAX];

	thing.mountpoint = vm_datastore_lookup(c->env, thing.id, &own) ? own.mountpoint : js_string(args, "mountpoint");
	return vm_thing_check_unused(c, &thing, path_format(what, "cannot remove the datastore \"%s\"", name));
}

static int op_remove_datastore(struct vm_call *c)
{
	json_auto_t *member = NULL, *args = json_deep_copy(c->args);
	const char *name = js_string(c->args, "name");
	int r = member_require(true, &member, c->err);
	struct vm_call own = *c;
	const json_t *entry;

	if (r)
		return r;
	name = volumes_datastore_name(json_object_get(member, "config"), name) ?: name;
	entry = json_object_get(config_part(member, vm_datastore_section.name), name);
	if (!entry)
		return no_entry(c);
	r = check_datastore_unused(c, name, entry);
	if (r)
		return r;
	js_str(args, "name", name);
	json_object_set(args, "uuid", json_object_get(entry, "uuid"));
	own.args = args;
	return op_remove(&own);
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
	  .host = VM_HOST_NAMED,
	  .run = op_add_datastore },
	{ .name = "cluster.datastore.remove",
	  .summary = "remove a cluster datastore from all hosts",
	  .args = VM_ARGS({ "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL }, VM_FORCE_REMOVAL),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_remove_datastore },
	{ .name = "cluster.network.add",
	  .summary = "add a network (port group) to all hosts, also to those that join later",
	  .args = vm_network_args,
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_add_network },
	{ .name = "cluster.network.set",
	  .summary = "change the settings of a cluster network on all hosts, also for running VMs",
	  .args = VM_ARGS({ "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL }, VM_BRIDGE_ARGS,
			  VM_ARG("live", VM_ARG_FLAG, 0)),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_set_network },
	{ .name = "cluster.network.remove",
	  .summary = "remove a cluster network from all hosts",
	  .args = vm_network_removal_args,
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_remove_network },
	{ .name = "peer.apply", .flags = PEER_CHANGE, .run = op_apply },
};
VM_REGISTER(operations)
