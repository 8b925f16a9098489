/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Finds the VMs of a batch: those of a struct vm_selection, narrowed by hosts, datastores and the caller's rights. */
#include "hostd/private.h"

static const char *const places[] = { "folders", "pools", "tags" };

static struct vm_members members_of(const json_t *selection)
{
	return vm_members_view(json_object_get(selection, VM_MEMBERS));
}

static struct vm_selection base_of(const json_t *selection)
{
	return (struct vm_selection){ .members = json_object_get(selection, VM_MEMBERS),
				      .folders = json_object_get(selection, "folders"),
				      .tags = json_object_get(selection, "tags"),
				      .pools = json_object_get(selection, "pools") };
}

static bool has_base(const json_t *selection)
{
	const struct vm_selection base = base_of(selection);

	return json_array_size(members_of(selection).vms) || json_array_size(base.folders) ||
	       json_array_size(base.tags) || json_array_size(base.pools);
}

static bool is_narrowed(const json_t *selection)
{
	return json_array_size(members_of(selection).hosts) ||
	       json_array_size(json_object_get(selection, "datastores"));
}

static bool is_limited(const json_t *identity)
{
	return js_is(identity, "role", "operator");
}

/* ---- parsing ---- */

static bool sees_name(const json_t *identity, const struct vm_registry *registry, const char *text)
{
	const struct vm_registration *vm = vm_registry_find(registry, text);

	return vm ? batch_shows(identity, registry, vm) : strpbrk(text, "*?") != NULL;
}

static bool sees_place(const json_t *identity, const struct vm_registry *registry, const char *kind, json_t *name)
{
	json_auto_t *only = json_pack("{s:[O]}", kind, name);
	const struct vm_selection selection = base_of(only);

	VM_REGISTRY_FOREACH(registry, vm)
		if (vm_selection_has(registry, &selection, vm) && batch_shows(identity, registry, vm))
			return true;
	return false;
}

/* The refusal does not tell what exists. */
static int check_visible(struct vm_call *c, const json_t *identity)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	json_auto_t *names = json_array();
	json_t *item;
	size_t i;

	json_array_extend(names, json_object_get(c->args, "vms"));
	json_array_extend(names, json_object_get(c->args, "exclude"));
	json_array_foreach(names, i, item)
		if (!sees_name(identity, registry, json_string_value(item)))
			return err_set(c->err, ERR_NOT_PERMITTED, "your account has no access to a VM \"%s\"",
				       json_string_value(item));
	for (size_t k = 0; k < ARRAY_LEN(places); k++)
		json_array_foreach(json_object_get(c->args, places[k]), i, item)
			if (!sees_place(identity, registry, places[k], item))
				return err_set(c->err, ERR_NOT_PERMITTED,
					       "\"%s\" selects no VM to which your account has access",
					       json_string_value(item));
	return 0;
}

static int parse_datastores(struct vm_call *c, json_t *selection)
{
	const json_t *given = json_object_get(c->args, "datastores");
	VM_DATASTORES_AUTO struct vm_datastores *all = given ? vm_datastores_survey(c->env, NULL) : NULL;
	json_t *uuids = given ? js_arr(selection, "datastores") : NULL, *name;
	size_t i;

	json_array_foreach(given, i, name) {
		const struct vm_datastore_state *d = vm_datastores_find(all, json_string_value(name));

		if (!d || !d->uuid)
			return err_set(c->err, ERR_NOT_FOUND,
				       "this host has no datastore \"%s\"; see 'hv datastore list'",
				       json_string_value(name));
		json_array_append_new(uuids, json_string(d->uuid));
	}
	return 0;
}

static int parse_members(struct vm_call *c, json_t *selection)
{
	const json_t *given = json_object_get(c->args, "hosts");
	json_auto_t *config = vm_hosts_config(c->env), *hosts = NULL, *members = NULL;
	struct vm_members before = members_of(selection);
	int r = given ? vm_members_parse_hosts(config, given, &hosts, c->err) : 0;

	if (hosts)
		before.hosts = hosts;
	if (!r)
		r = vm_selection_parse(c, before, &members);
	if (!r)
		json_object_set(selection, VM_MEMBERS, members);
	return r;
}

/* Returns the first of @names that is given as an empty list, as an unset variable of a script is. */
static const char *first_empty(const json_t *args, const char *const *names, size_t n)
{
	for (size_t i = 0; i < n; i++)
		if (json_object_get(args, names[i]) && !json_array_size(json_object_get(args, names[i])))
			return names[i];
	return NULL;
}

static int refuse_empty(struct vm_call *c, const char *name)
{
	return err_set(c->err, ERR_INVALID, "--%s is empty; give it a value, or leave it out", name);
}

int batch_selection_parse(struct vm_call *c, json_t *selection)
{
	static const char *const bases[] = { "vms", "folders", "pools", "tags" };
	const bool was_only_narrowed = is_narrowed(selection) && !has_base(selection);
	const char *emptied = was_only_narrowed ? NULL : first_empty(c->args, bases, ARRAY_LEN(bases));
	json_auto_t *identity = NULL;
	int r = batch_identify(hostd_of(c), json_object_get(c->args, "caller"), &identity, c->err);

	if (!r && is_limited(identity))
		r = check_visible(c, identity);
	for (size_t k = 0; k < ARRAY_LEN(places); k++)
		json_object_set(selection, places[k], json_object_get(c->args, places[k]));
	if (!r)
		r = vm_selection_check(c, selection);
	if (!r)
		r = parse_members(c, selection);
	if (!r)
		r = parse_datastores(c, selection);
	if (r)
		return r;
	if (!has_base(selection) && !is_narrowed(selection))
		return err_set(
			c->err, ERR_INVALID,
			"no VM is selected; give --vms, --folders, --pools, --tags, --hosts, --datastores or --all");
	/* Hosts and datastores alone would select among all VMs. */
	if (!has_base(selection) && emptied)
		return refuse_empty(c, emptied);
	if (!is_limited(identity))
		vm_selection_warn(c, json_object_get(selection, VM_MEMBERS));
	return 0;
}

/* ---- hosts and datastores ---- */

/* A shared VM that is not running is on no host but its home. */
static bool is_on_host(const json_t *config, const json_t *hosts, const struct vm_registration *vm, const json_t *row)
{
	const bool rests = vm_state_of(row) != VM_STATE_ON && vm_state_of(row) != VM_STATE_PAUSED;
	const char *name = rests ? vm->place.home : js_string(row, "host");
	const struct vm_host host = vm_host_by_name(config, vm->host ?: name);

	return host.name && vm_members_have(hosts, host.uid);
}

static bool has_path(const struct vm_datastores *all, const json_t *uuids, const char *path)
{
	const struct vm_datastore_state *d = path ? vm_datastores_at(all, path) : NULL;

	return d && d->uuid && string_index(uuids, d->uuid) >= 0;
}

static bool is_on_datastore(const struct vm_datastores *all, const json_t *uuids, const struct vm_registration *vm,
			    const json_t *row)
{
	json_t *drive;
	size_t i;

	if (vm->elsewhere)
		return false;
	json_array_foreach(json_object_get(row, "drives"), i, drive)
		if (js_is(drive, "kind", "disk") && has_path(all, uuids, js_string(drive, "path")))
			return true;
	return has_path(all, uuids, vm->vmx);
}

/* The keys of @found become the IDs of the VMs that are on the selection's hosts and datastores. */
static int locate(struct vm_call *c, const struct vm_registry *registry, const json_t *selection, json_t *found)
{
	const json_t *hosts = members_of(selection).hosts, *uuids = json_object_get(selection, "datastores");
	VM_DATASTORES_AUTO struct vm_datastores *all = vm_datastores_survey(c->env, NULL);
	json_auto_t *config = vm_hosts_config(c->env), *list = NULL;
	const int r = hostd_call(hostd_of(c), "host", "list", NULL, NULL, &list, c->err);
	json_t *row;
	size_t i;

	json_array_foreach(json_object_get(list, "machines"), i, row) {
		const struct vm_registration *vm = vm_registry_by_uid(registry, js_string(row, "uid"));

		if (!vm || (json_array_size(hosts) && !is_on_host(config, hosts, vm, row)))
			continue;
		if (!json_array_size(uuids) || is_on_datastore(all, uuids, vm, row))
			js_bool(found, vm->uid, true);
	}
	return r;
}

/* ---- selecting ---- */

/* A VM that the caller does not see is known only by the ID that it has given. */
static void add_row(json_t *rows, const char *uid, const char *name)
{
	json_array_append_new(rows, json_pack("{s:s, s:s}", "uid", uid, "name", name ?: uid));
}

int batch_select(struct vm_call *c, const json_t *caller, const json_t *selection, json_t *rows)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = NULL;
	json_auto_t *identity = NULL, *located = is_narrowed(selection) ? json_object() : NULL;
	struct vm_selection base = base_of(selection);
	int r = vm_registry_read(c->env, &registry, c->err);

	base.all = located && !has_base(selection);
	if (!r)
		r = batch_identify(hostd_of(c), caller, &identity, c->err);
	if (!r && located)
		r = locate(c, registry, selection, located);
	if (r)
		return r;
	VM_REGISTRY_FOREACH(registry, vm) {
		if (!vm_selection_has(registry, &base, vm) || (located && !js_flag(located, vm->uid)))
			continue;
		if (batch_shows(identity, registry, vm))
			add_row(rows, vm->uid, vm->name);
		else if (vm_members_have(members_of(selection).vms, vm->uid))
			add_row(rows, vm->uid, NULL);
	}
	return 0;
}

bool batch_names_ids(const json_t *args)
{
	static const char *const others[] = { "folders", "pools", "tags", "hosts", "datastores", "exclude" };
	const json_t *vms = json_object_get(args, "vms");

	for (size_t i = 0; i < ARRAY_LEN(others); i++)
		if (json_array_size(json_object_get(args, others[i])))
			return false;
	for (size_t i = 0; i < json_array_size(vms); i++)
		if (!vm_uid_is_valid(json_string_value(json_array_get(vms, i))))
			return false;
	return json_array_size(vms) && !js_flag(args, "all");
}

static int select_ids(struct vm_call *c, json_t *rows)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	json_auto_t *identity = NULL, *seen = json_object();
	const int r = batch_identify(hostd_of(c), json_object_get(c->args, "caller"), &identity, c->err);
	json_t *item;
	size_t i;

	json_array_foreach(r ? NULL : json_object_get(c->args, "vms"), i, item) {
		const char *uid = json_string_value(item);
		const struct vm_registration *vm = vm_registry_by_uid(registry, uid);

		if (!js_flag(seen, uid))
			add_row(rows, uid, vm && batch_shows(identity, registry, vm) ? vm->name : NULL);
		js_bool(seen, uid, true);
	}
	return r;
}

int batch_select_given(struct vm_call *c, json_t *rows)
{
	static const char *const lists[] = { "vms", "folders", "pools", "tags", "hosts", "datastores", "exclude" };
	const char *empty = first_empty(c->args, lists, ARRAY_LEN(lists));
	json_auto_t *selection = json_object();
	int r;

	if (empty)
		return refuse_empty(c, empty);
	if (c->env->cluster)
		(void)c->env->cluster->catch_up();
	if (batch_names_ids(c->args))
		return select_ids(c, rows);
	r = batch_selection_parse(c, selection);
	return r ? r : batch_select(c, json_object_get(c->args, "caller"), selection, rows);
}

/* ---- describing ---- */

/* Filters an array of names, patterns or IDs, and returns it. */
static json_t *keep_visible(const json_t *identity, const struct vm_registry *registry, json_t *texts)
{
	for (size_t i = json_array_size(texts); i-- > 0;)
		if (!sees_name(identity, registry, json_string_value(json_array_get(texts, i))))
			json_array_remove(texts, i);
	return texts;
}

json_t *batch_selection_describe(struct vm_call *c, const json_t *selection)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	const struct vm_members members = members_of(selection);
	json_t *out = json_object(), *names, *item;
	json_auto_t *identity = NULL;
	size_t i;

	if (batch_identify(hostd_of(c), json_object_get(c->args, "caller"), &identity, NULL))
		return out;
	json_object_set_new(out, "vms", keep_visible(identity, registry, vm_members_texts(registry, members.vms)));
	json_object_set_new(out, "vm_uids", keep_visible(identity, registry, vm_members_ids(registry, members.vms)));
	json_object_set_new(out, "exclude",
			    keep_visible(identity, registry, vm_members_texts(registry, members.exclude)));
	json_object_set_new(out, "exclude_uids",
			    keep_visible(identity, registry, vm_members_ids(registry, members.exclude)));
	for (size_t k = 0; k < ARRAY_LEN(places); k++)
		json_object_set_new(out, places[k], json_deep_copy(json_object_get(selection, places[k])));
	names = js_arr(out, "hosts");
	json_array_foreach(members.hosts, i, item)
		json_array_append_new(names, json_string(vm_member_view(item).name));
	names = js_arr(out, "datastores");
	json_array_foreach(json_object_get(selection, "datastores"), i, item) {
		CODEC_AUTO struct vm_datastore entry = { 0 };

		(void)vm_datastore_lookup(c->env, json_string_value(item), &entry);
		json_array_append_new(names, json_string(entry.name ?: json_string_value(item)));
	}
	return out;
}
