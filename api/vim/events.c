/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The EventManager, over the events of all hosts.  Collectors follow the order in which this host has got them. */
#include <fnmatch.h>

#include "api/vim/trees.h"

#define MAX_EVENTS 1000
#define DEFAULT_PAGE 10

/* A change of power is both a task and an event of the VM, and the first counts.  Only the task knows the user, and a
 * VM on another host.  "vm.on" also follows each pause. */
static const struct rule {
	const char *kind, *message; /* patterns */
	const char *type, *text;
	const char *power; /* the state after it */
} rules[] = {
	{ "task.done", "@(start|PowerOnVM_Task)", "VmPoweredOnEvent", "is powered on", "on" },
	{ "vm.on", "*", "VmPoweredOnEvent", "is powered on", "on" },
	{ "task.done", "@(suspend|SuspendVM_Task)", "VmSuspendedEvent", "is suspended", "off" },
	{ "vm.off", "suspended*", "VmSuspendedEvent", "is suspended", "off" },
	{ "vm.off", "migrated*", "VmEmigratingEvent", "has left its host", NULL },
	{ "task.done", "PowerOffVM_Task", "VmPoweredOffEvent", "is powered off", "off" },
	{ "vm.off", "*", "VmPoweredOffEvent", "is powered off", "off" },
	{ "task.done", "@(create|CreateVM_Task)", "VmCreatedEvent", "was created", NULL },
	{ "task.done", "@(register|RegisterVM_Task|CreateVM_Task)", "VmRegisteredEvent", "was registered", NULL },
	{ "task.done", "@(delete|unregister|Destroy_Task)", "VmRemovedEvent", "was removed", NULL },
	{ "task.done", "@(set|ReconfigVM_Task)", "VmReconfiguredEvent", "was reconfigured", NULL },
	{ "task.done", "@(reset|ResetVM_Task)", "VmResettingEvent", "was reset", NULL },
	{ "task.done", "reboot", "VmGuestRebootEvent", "was asked to reboot", NULL },
	{ "vm.customization", "running", "CustomizationStartedEvent", "is being customized", NULL },
	{ "vm.customization", "done", "CustomizationSucceeded", "was customized", NULL },
	{ "vm.customization", "failed", "CustomizationFailed", "could not be customized", NULL },
	{ "task.done", "EnterMaintenanceMode_Task", "EnteredMaintenanceModeEvent", "has entered maintenance mode",
	  NULL },
	{ "task.done", "ExitMaintenanceMode_Task", "ExitMaintenanceModeEvent", "has left maintenance mode", NULL },
};

static bool applies(const struct rule *rule, const json_t *e)
{
	return js_is(e, "type", rule->kind) && !fnmatch(rule->message, js_string(e, "message") ?: "", FNM_EXTMATCH);
}

static const char *severity_of(const json_t *e)
{
	const char *type = js_string(e, "type") ?: "";

	return !fnmatch("*.@(failed|crashed|lost|fenced|damaged|error)", type, FNM_EXTMATCH)		    ? "error"
	       : !fnmatch("*.@(raised|alert|unavailable|blocked|interrupted|reverted)", type, FNM_EXTMATCH) ? "warning"
													    : "info";
}

static json_t *argument(struct vim_call *v, const char *type, const char *member, json_t *ref)
{
	json_t *name = NULL;
	struct object o;

	if (vim_object_find(v, ref, &o))
		vim_object_get(v, &o, "name", &name);
	return DATA(type, VAL("name", json_incref(name)), VAL(member, ref));
}

static const json_t *datastore_in(struct vim_call *v, const json_t *e)
{
	const char *type = js_string(e, "type") ?: "", *message = js_string(e, "message") ?: "";
	const json_t *datastore = vim_datastore_of(v, js_string(e, "subject"));
	char id[PATH_MAX];

	if (js_string(e, "datastore"))
		return vim_find_datastore(v, path_format(id, "datastore-%s", js_string(e, "datastore")));
	if (datastore || !(strstr(type, "datastore.") || strstr(message, "datastore")))
		return datastore;
	/* The name in a record without an ID may since have gone to another datastore. */
	return vim_find_datastore(v, path_format(id, "datastore-%s", js_string(e, "subject") ?: ""));
}

/* A host that has left the cluster has no reference. */
static json_t *host_argument(struct vim_call *v, const json_t *e)
{
	json_t *host;

	EACH(host, json_object_get(vim_cluster(v), "hosts")) {
		json_auto_t *place =
			json_pack("{s:O*}", "host_id", js_string(e, "host") ? json_object_get(host, "id") : NULL);

		if (!js_string(e, "host") || js_is(e, "host", js_string(host, "name")))
			return DATA("HostEventArgument", STR("name", js_string(host, "name")),
				    VAL("host", vim_host_of(place)));
	}
	return NULL;
}

/* An event of the host daemon becomes up to two, so each has two keys. */
static json_t *new_event(struct vim_call *v, const json_t *e, unsigned part, const char *vm_name, const json_t *vm)
{
	const uint64_t key = (js_number(e, "id") * 2 + part) % INT32_MAX;
	const json_t *datastore = vm_name ? NULL : datastore_in(v, e);

	return DATA(NULL, INT("key chainId", key), TIME("createdTime", js_number(e, "time")),
		    STR("userName", js_string(e, "user") ?: ""),
		    VAL("datacenter",
			argument(v, "DatacenterEventArgument", "datacenter", vim_ref("Datacenter", ID_DATACENTER))),
		    VAL("computeResource", argument(v, "ComputeResourceEventArgument", "computeResource",
						    vim_get_compute_resource(v, NULL))),
		    VAL("host", host_argument(v, e)),
		    VAL("vm", vm_name ? DATA("VmEventArgument", STR("name", vm_name),
					     REF("vm", "VirtualMachine", js_string(vm, "moid") ?: "0"))
				      : NULL),
		    VAL("ds", datastore ? argument(v, "DatastoreEventArgument", "datastore",
						   vim_ref_to("Datastore", datastore))
					: NULL),
		    VAL("#position", json_integer((json_int_t)js_number(e, "cursor") * 2 + part)),
		    STR("#folder", js_string(vm, "folder")), STR("#pool", js_string(vm, "pool")),
		    STR("#severity", severity_of(e)), VAL("#time", json_incref(vim_arg(e, "time"))));
}

/* @power has the last power event of each VM. */
static void convert(struct vim_call *v, const json_t *e, const json_t *vm, json_t *power, json_t *out)
{
	const char *subject = js_string(e, "subject") ?: "", *name = js_string(vm, "name") ?: subject,
		   *id = js_string(vm, "moid") ?: subject;
	unsigned matches = 0;

	for (const struct rule *r = rules; r < rules + ARRAY_LEN(rules); r++) {
		const bool of_vm = !strstr(r->type, "MaintenanceMode");
		json_t *last = json_object_get(power, id), *event;

		if (!applies(r, e) || (r->power && matches))
			continue;
		matches++;
		if (r->power && js_is(last, "#power", r->power)) {
			if (js_is(last, "userName", "") && js_string(e, "user"))
				js_str(last, "userName", js_string(e, "user"));
			continue;
		}
		event = vim_extend(new_event(v, e, matches - 1, of_vm ? name : NULL, vm),
				   DATA(r->type, VAL("fullFormattedMessage", json_sprintf("%s %s", name, r->text)),
					VAL("template", of_vm ? json_boolean(js_flag(vm, "template")) : NULL),
					STR("#power", r->power)));
		if (strstr(r->type, "Reconfigured"))
			json_object_set_new(event, "configSpec", EMPTY("VirtualMachineConfigSpec"));
		if (r->power)
			json_object_set(power, id, event);
		json_array_append_new(out, event);
	}
	if (!matches)
		json_array_append_new(
			out,
			vim_extend(new_event(v, e, 0, js_string(vm, "name"), vm),
				   DATA("EventEx",
					VAL("fullFormattedMessage",
					    json_sprintf("%s%s%s: %s", name, *name ? ": " : "", js_string(e, "type"),
							 js_string(e, "message"))),
					VAL("eventTypeId", json_sprintf("lunette.%s", js_string(e, "type"))),
					STR("severity", severity_of(e)), STR("message", js_string(e, "message")))));
}

/* An event without an ID has the VM's name or path.  Those before a removal belong to an earlier VM of that name. */
static json_t *owners_of(struct vim_call *v, const json_t *events)
{
	json_t *known = vim_keep(v, json_object()), *by_uid = vim_keep(v, json_object());
	json_t *owners = vim_keep(v, json_array()), *vms = vim_all_vms(v), *vm;
	const char *id;

	json_object_foreach(vms, id, vm) {
		json_object_set(by_uid, js_string(vm, "uid"), vm);
		json_object_set(known, js_string(vm, "registered"), vm);
		json_object_set(known, js_string(vm, "vmx"), vm);
	}
	for (size_t i = json_array_size(events); i-- > 0;) {
		const json_t *e = json_array_get(events, i);

		vm = json_object_get(known, js_string(e, "subject"));
		if (vm && js_is(e, "type", "task.done") &&
		    vim_has_word("delete unregister Destroy_Task", js_string(e, "message"))) {
			json_object_del(known, js_string(vm, "vmx"));
			json_object_del(known, js_string(e, "subject"));
			vm = NULL;
		}
		if (js_string(e, "uid"))
			vm = json_object_get(by_uid, js_string(e, "uid"));
		json_array_insert(owners, 0, vm ?: json_null());
	}
	return owners;
}

/* Oldest first; borrowed. */
static json_t *all_events(struct vim_call *v)
{
	json_t *list = json_object_get(v->cache, "all events"), *events, *owners, *e;
	json_auto_t *power = json_object();

	if (list)
		return list;
	list = js_arr(v->cache, "all events");
	events = json_object_get(
		vim_query(v, "events", json_pack("{s:b, s:b}", "cursors", true, "cached", vim_is_waiting(v))),
		"events");
	owners = owners_of(v, events);
	EACH(e, events)
		convert(v, e, json_is_object(json_array_get(owners, e_index)) ? json_array_get(owners, e_index) : NULL,
			power, list);
	return list;
}

static bool concerns(struct vim_call *v, const json_t *e, const json_t *by)
{
	const char *kind = js_string(vim_arg(by, "entity"), "#kind"), *id = vim_arg_text(by, "entity") ?: "";
	const bool only_self = vim_arg_is(by, "recursion", "self");

	if (vim_type_is(kind, "VirtualMachine"))
		return vim_arg_is(e, "vm.vm", id);
	if (vim_type_is(kind, "Datastore"))
		return str_equal(vim_arg_text(e, "ds.datastore"), js_string(vim_find_datastore(v, id), "moid"));
	if (vim_type_is(kind, "HostSystem"))
		return str_equal(vim_arg_text(e, "host.host"), js_string(vim_find_host(v, id), "moid")) &&
		       !(only_self && vim_arg(e, "vm"));
	if (only_self)
		return false;
	if (vim_has_word(ID_VM_FOLDER " " ID_POOL, id))
		return vim_arg(e, "vm");
	if (vim_type_is(kind, "ResourcePool"))
		return vm_tree_is_within(js_string(e, "#pool"), js_string(vim_find_pool(v, id), "path"));
	if (vim_find_folder(v, id))
		return vm_tree_is_within(js_string(e, "#folder"), js_string(vim_find_folder(v, id), "path"));
	return vim_has_word(ID_ROOT " " ID_DATACENTER " " ID_HOST_FOLDER " " ID_COMPUTE, id);
}

static bool has_type(const json_t *e, const json_t *filter, const char *path)
{
	return !vim_arg(filter, path) || vim_arg_has(filter, path, js_string(e, "#type")) ||
	       vim_arg_has(filter, path, js_string(e, "eventTypeId")) || vim_arg_has(filter, path, "Event") ||
	       (vim_arg_has(filter, path, "VmEvent") && strncmp(js_string(e, "#type"), "Vm", 2) == 0);
}

static bool selects(struct vim_call *v, const json_t *filter, const json_t *e)
{
	const int64_t time = (int64_t)js_number(e, "#time"), chain = vim_arg_number(filter, "eventChainId", 0);
	const char *user = js_string(e, "userName");

	return (!vim_arg(filter, "entity") || concerns(v, e, vim_arg(filter, "entity"))) &&
	       time >= vim_arg_time(filter, "time.beginTime", 0) &&
	       time <= vim_arg_time(filter, "time.endTime", INT64_MAX) &&
	       (!vim_arg(filter, "userName") || (*user ? vim_arg_has(filter, "userName.userList", user)
						       : vim_arg_flag(filter, "userName.systemUser"))) &&
	       (!chain || chain == (int64_t)js_number(e, "chainId")) &&
	       (!vim_arg(filter, "category") || vim_arg_has(filter, "category", js_string(e, "#severity"))) &&
	       has_type(e, filter, "type") && has_type(e, filter, "eventTypeId");
}

static uint64_t position_of(const json_t *event)
{
	return js_number(event, "#position");
}

/* Up to @limit of the events whose positions lie between @after and @before: the first ones, or with @newest the last.
 */
static json_t *select_events(struct vim_call *v, const json_t *filter, uint64_t after, uint64_t before, uint64_t limit,
			     bool newest)
{
	const bool as_merged = v->method->run == vim_do_query_events;
	json_t *list = vim_array("Event"), *e;

	EACH(e, all_events(v)) {
		size_t at = json_array_size(items(list));

		if (position_of(e) <= after || position_of(e) >= before || !selects(v, filter, e))
			continue;
		while (!as_merged && at && position_of(json_array_get(items(list), at - 1)) > position_of(e))
			at--;
		json_array_insert(items(list), at, e);
	}
	while (json_array_size(items(list)) > limit)
		json_array_remove(items(list), newest ? 0 : limit);
	return list;
}

static int check_filter(struct vim_call *v)
{
	const json_t *filter = vim_arg(v->args, "filter");
	struct object o;
	int r = vim_only(v, filter,
			 "entity time userName eventChainId disableFullMessage category type eventTypeId maxCount");

	if (!r && vim_arg(filter, "entity"))
		r = vim_object_need(v, vim_arg(filter, "entity.entity"), "ManagedEntity", &o);
	return r;
}

int vim_do_query_events(struct vim_call *v)
{
	const int r = check_filter(v);

	if (!r)
		v->result = select_events(
			v, vim_arg(v->args, "filter"), 0, UINT64_MAX,
			min_u64((uint64_t)vim_arg_number(v->args, "filter.maxCount", 0) ?: MAX_EVENTS, MAX_EVENTS),
			true);
	return r;
}

/* A collector stands after the event at its "position". */
int vim_do_event_collector(struct vim_call *v)
{
	int r = check_filter(v);

	if (r)
		return r;
	return vim_store_create(
		v, "EventHistoryCollector",
		DATA(NULL, VAL("filter", json_incref(vim_arg(v->args, "filter"))), INT("page", DEFAULT_PAGE)),
		&v->result);
}

/* Oldest first; borrowed. */
static json_t *last_page(struct vim_call *v, const json_t *collector)
{
	return items(vim_keep(
		v, select_events(v, vim_arg(collector, "filter"), 0, UINT64_MAX, js_number(collector, "page"), true)));
}

/* govmomi expects the newest first, and stops at the first one that it knows. */
static GETTER(get_latest_page)
{
	json_t *page = last_page(v, o->data), *list = vim_array("Event"), *e;

	EACH(e, page)
		json_array_insert(items(list), 0, e);
	return list;
}

static void update_collector(struct vim_call *v, const char *member, uint64_t value)
{
	json_t *data = json_copy(v->self.data);

	js_u64(data, member, value);
	vim_store_replace(v, v->self.id, data);
}

int vim_do_read_events(struct vim_call *v)
{
	const uint64_t count = (uint64_t)vim_arg_number(v->args, "maxCount", 0),
		       position = js_number(v->self.data, "position");
	const bool back = v->method->operation;
	size_t n;

	if (!count || count > MAX_EVENTS)
		return vim_invalid(v, "maxCount");
	v->result = select_events(v, vim_arg(v->self.data, "filter"), back ? 0 : position,
				  back ? position + 1 : UINT64_MAX, count, back);
	if ((n = json_array_size(items(v->result))))
		update_collector(v, "position", position_of(json_array_get(items(v->result), back ? 0 : n - 1)) - back);
	return 0;
}

int vim_do_move_collector(struct vim_call *v)
{
	const uint64_t count = (uint64_t)vim_arg_number(v->args, "maxCount", 0);
	const json_t *first =
		strcmp(v->method->operation, "reset") == 0 ? json_array_get(last_page(v, v->self.data), 0) : NULL;

	if (count > MAX_EVENTS)
		return vim_invalid(v, "maxCount");
	if (strcmp(v->method->operation, "size") == 0)
		update_collector(v, "page", count);
	else
		update_collector(v, "position", first ? position_of(first) - 1 : 0);
	return 0;
}

static GETTER(get_latest_event)
{
	return json_incref(json_array_get(all_events(v), json_array_size(all_events(v)) - 1));
}

static GETTER(get_description)
{
	static const char *const categories[] = { "info", "warning", "error" };
	json_t *details = vim_array("EventDescriptionEventDetail"), *names = vim_array("ElementDescription");
	json_auto_t *seen = json_object();

	for (size_t i = 0; i < ARRAY_LEN(categories); i++)
		vim_add(names, vim_description(categories[i], categories[i]));
	for (const struct rule *r = rules; r < rules + ARRAY_LEN(rules); js_bool(seen, r->type, true), r++)
		if (!js_flag(seen, r->type))
			vim_add(details,
				DATA("EventDescriptionEventDetail", STR("key", r->type), STR("category", "info"),
				     STR("formatOnDatacenter formatOnComputeResource formatOnHost formatOnVm "
					 "fullFormat",
					 r->text)));
	return DATA("EventDescription", VAL("category", names), VAL("eventInfo", details));
}

const struct property event_manager_properties[] = { { "description", .get = get_description },
						     { "latestEvent", .get = get_latest_event },
						     { 0 } };
const struct property event_collector_properties[] = { { "latestPage", .get = get_latest_page }, { 0 } };
