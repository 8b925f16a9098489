/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The definitions of schedules.  Nothing changes the author, the operation or the arguments of one. */
#include "backup/scheduled/scheduled.h"

#define MAX_SCHEDULES 256u
#define MAX_OF_AUTHOR 16u /* who is no administrator */
#define MAX_ARGUMENT_BYTES 16384u
#define MAX_WINDOW_MINUTES (24 * 60u)
#define DEFAULT_KEEP 3u
#define MAX_KEEP 16u

static const struct codec_field entry_fields[] = {
	CODEC_FIELD(struct schedule_entry, version, 0),	   CODEC_FIELD(struct schedule_entry, name, 0),
	CODEC_FIELD(struct schedule_entry, schedule, 0),   CODEC_FIELD(struct schedule_entry, time_zone, 0),
	CODEC_FIELD(struct schedule_entry, operation, 0),  CODEC_FIELD(struct schedule_entry, arguments, CODEC_SECRET),
	CODEC_FIELD(struct schedule_entry, members, 0),	   CODEC_FIELD(struct schedule_entry, folders, 0),
	CODEC_FIELD(struct schedule_entry, pools, 0),	   CODEC_FIELD(struct schedule_entry, tags, 0),
	CODEC_FIELD(struct schedule_entry, datastores, 0), CODEC_FIELD(struct schedule_entry, parallel, 0),
	CODEC_FIELD(struct schedule_entry, window, 0),	   CODEC_FIELD(struct schedule_entry, keep, 0),
	CODEC_FIELD(struct schedule_entry, keep_hours, 0), CODEC_FIELD(struct schedule_entry, enabled, CODEC_ALWAYS),
	CODEC_FIELD(struct schedule_entry, author, 0),	   CODEC_FIELD(struct schedule_entry, caller, CODEC_SECRET),
	CODEC_FIELD(struct schedule_entry, uid, 0),	   CODEC_FIELD(struct schedule_entry, since_us, 0),
};
static const struct codec entry_codec = CODEC(struct schedule_entry, entry_fields);

static enum vm_capability needs(const void *record)
{
	(void)record;
	return VM_CAP_SCHEDULES;
}

/* The other site may still have the same VMs. */
static void cloned(void *record)
{
	((struct schedule_entry *)record)->enabled = false;
}

const struct vm_section schedule_section = {
	.name = VM_SCHEDULE_SECTION,
	.noun = "schedule",
	.listing = "schedule list",
	.codec = &entry_codec,
	.max_entries = MAX_SCHEDULES,
	.needs = needs,
	.cloned = cloned,
};
VM_REGISTER_SECTION(schedule_section)

struct schedule_entry schedule_view(const json_t *entry)
{
	struct schedule_entry s;

	codec_view(&entry_codec, entry, &s);
	return s;
}

bool schedule_exists(const struct vm_env *env, const char *uid)
{
	VM_SETTINGS_AUTO struct vm_settings all = vm_settings_read(env, &schedule_section);
	const char *name;
	json_t *entry;

	json_object_foreach(all.entries, name, entry)
		if (uid && str_equal(schedule_view(entry).uid, uid))
			return true;
	return false;
}

bool schedule_takes_snapshots(const struct schedule_entry *s)
{
	return str_equal(s->operation, "snapshot.create");
}

/* ---- the datastores and the host among its arguments ---- */

static json_t *with_ids(const struct vm_env *env, const char *operation, const json_t *given)
{
	json_t *arguments = json_deep_copy(given);
	json_auto_t *config = vm_hosts_config(env);
	const struct vm_host host = vm_host_find(config, js_string(arguments, "host"));

	if (batch_kind_named(operation))
		vm_datastores_identify_arguments(env, vm_op_named(operation), arguments);
	if (host.name)
		js_str(arguments, "host", host.uid);
	return arguments;
}

static json_t *with_names(const struct vm_env *env, const struct schedule_entry *s)
{
	json_t *arguments = json_deep_copy(s->arguments);
	json_auto_t *config = vm_hosts_config(env);
	const struct vm_host host = vm_host_by_uid(config, js_string(arguments, "host"));

	if (batch_kind_named(s->operation))
		vm_datastores_name_arguments(env, vm_op_named(s->operation), arguments);
	if (host.name)
		js_str(arguments, "host", host.name);
	return arguments;
}

static bool uses_datastore(const struct schedule_entry *s, const char *uuid)
{
	return string_index(s->datastores, uuid) >= 0 || js_is(s->arguments, "dir", uuid) ||
	       js_is(s->arguments, "from", uuid);
}

static bool uses_host(const struct schedule_entry *s, const char *uid)
{
	return vm_members_have(vm_members_view(s->members).hosts, uid) || js_is(s->arguments, "host", uid);
}

/* ---- who may use one ---- */

static bool is_admin(struct vm_call *c)
{
	json_auto_t *identity = NULL;

	if (batch_identify(hostd_of(c), json_object_get(c->args, "caller"), &identity, NULL))
		return false;
	return !identity || js_is(identity, "role", "admin");
}

static bool is_author(const struct vm_call *c, const struct schedule_entry *s)
{
	const json_t *caller = json_object_get(c->args, "caller");

	if (json_object_get(caller, "account"))
		return json_equal(json_object_get(caller, "account"), json_object_get(s->caller, "account"));
	return js_string(caller, "login") && js_is(s->caller, "login", js_string(caller, "login")) &&
	       js_flag(caller, "system") == js_flag(s->caller, "system");
}

static int check_access(struct vm_call *c, const struct schedule_entry *s)
{
	if (is_admin(c) || (s->json && is_author(c, s)))
		return 0;
	return err_set(c->err, ERR_NOT_PERMITTED, "your account has no schedule of this name");
}

int schedule_find(struct vm_call *c, struct schedule_entry *s)
{
	const int r = vm_settings_find(c, &schedule_section, js_string(c->args, "name"), s);
	const int refusal = check_access(c, s);

	return refusal ? refusal : r;
}

static int check_count(struct vm_call *c)
{
	VM_SETTINGS_AUTO struct vm_settings all = vm_settings_read(c->env, &schedule_section);
	CODEC_AUTO struct schedule_entry s = { 0 };
	unsigned n = 0;

	while (vm_settings_next(&all, &s))
		n += is_author(c, &s);
	if (n < MAX_OF_AUTHOR || is_admin(c))
		return 0;
	return err_set(c->err, ERR_RANGE, "an account can have %u schedules; remove one", MAX_OF_AUTHOR);
}

/* Each run checks again.  This only refuses a schedule that could do nothing at present. */
static int check_rights(struct vm_call *c, const struct schedule_entry *s)
{
	json_auto_t *rows = json_array();
	int r = s->caller ? batch_select(c, s->caller, s->json, rows) : 0;
	json_t *row;
	size_t i;

	json_array_foreach(rows, i, row) {
		json_auto_t *args = json_deep_copy(s->arguments) ?: json_object();

		js_str(args, "vm", js_string(row, "uid"));
		r = batch_admit(hostd_of(c), s->caller, NULL, s->operation, args, c->err);
		if (!r)
			break;
	}
	return r;
}

/* ---- changes ---- */

static int check_datastore(struct vm_call *c, const char *dir)
{
	CODEC_AUTO struct vm_datastore entry = { 0 };

	if (!dir || *dir == '/' || vm_datastore_lookup(c->env, dir, &entry))
		return 0;
	return err_set(c->err, ERR_NOT_FOUND, "this host has no datastore \"%s\"; see 'hv datastore list'", dir);
}

static int check_entry(struct vm_call *c, const struct schedule_entry *s)
{
	const struct backup_job times = { .schedule = s->schedule, .time_zone = s->time_zone };
	int r = batch_check(s->operation, s->arguments, s->parallel, c->err);
	uint64_t next;

	if (!r)
		r = check_datastore(c, js_string(s->arguments, "dir"));
	if (!r)
		r = check_datastore(c, js_string(s->arguments, "from"));
	if (r)
		return r;
	if (batch_kind_named(s->operation)->flags & BATCH_REMOVES)
		return err_set(c->err, ERR_REFUSED, "a schedule cannot remove VMs");
	if (json_dumpb(s->arguments, NULL, 0, JSON_COMPACT) > MAX_ARGUMENT_BYTES)
		return err_set(c->err, ERR_RANGE, "the arguments of a schedule have at most %u bytes",
			       MAX_ARGUMENT_BYTES);
	if (s->window > MAX_WINDOW_MINUTES)
		return err_set(c->err, ERR_RANGE, "a window has at most %u minutes", MAX_WINDOW_MINUTES);
	if (!schedule_takes_snapshots(s) && (s->keep || s->keep_hours))
		return err_set(c->err, ERR_INVALID, "only a schedule that takes snapshots can keep any");
	if (schedule_takes_snapshots(s) && (!s->keep || s->keep > MAX_KEEP || s->keep_hours > UINT32_MAX))
		return err_set(c->err, ERR_RANGE, "a schedule keeps 1 to %u snapshots of each VM", MAX_KEEP);
	if (schedule_takes_snapshots(s) && (js_string(s->arguments, "name") || js_string(s->arguments, "description")))
		return err_set(c->err, ERR_INVALID, "a schedule gives its snapshots their name and description itself");
	if (s->time_zone && time_zone_check(s->time_zone, c->err))
		return -c->err->errnum;
	return backup_schedule_next(&times, clock_wall_s(), &next, c->err);
}

/* Applies the arguments to @before, and returns the new entry in @s. */
static int apply(struct vm_call *c, const struct schedule_entry *before, struct schedule_entry *s)
{
	static const char *const options[] = { "schedule", "time_zone",	 "parallel", "window",
					       "keep",	   "keep_hours", "enabled" };
	json_auto_t *entry = codec_encode(&entry_codec, before);
	int r;

	for (size_t i = 0; i < ARRAY_LEN(options); i++)
		json_object_set(entry, options[i], json_object_get(c->args, options[i]));
	if (js_is(entry, "time_zone", ""))
		json_object_del(entry, "time_zone");
	r = batch_selection_parse(c, entry);
	codec_decode(&entry_codec, entry, s);
	if (!before->enabled || !str_equal(before->schedule, s->schedule) ||
	    !str_equal(before->time_zone ?: "", s->time_zone ?: ""))
		s->since_us = clock_wall_us();
	return r ? r : check_entry(c, s);
}

static int op_add(struct vm_call *c)
{
	const struct vm_actor actor = hostd_actor();
	json_auto_t *arguments =
		with_ids(c->env, js_string(c->args, "operation"), json_object_get(c->args, "arguments"));
	char uid[VM_UID_TEXT];
	struct schedule_entry first = { .version = SCHEDULE_VERSION,
					.uid = uid,
					.name = js_string(c->args, "name"),
					.operation = js_string(c->args, "operation"),
					.arguments = arguments,
					.enabled = true,
					.author = actor.user,
					.caller = json_object_get(c->args, "caller") };
	CODEC_AUTO struct schedule_entry s = { 0 };
	const struct vm_settings_change change = {
		.section = &schedule_section, .name = first.name, .mode = VM_SETTINGS_ADD, .record = &s
	};
	int r = vm_settings_check_name(c, &schedule_section, first.name);

	if (!js_string(c->args, "schedule"))
		return err_set(c->err, ERR_INVALID, "the schedule has no times; give --schedule");
	first.keep = schedule_takes_snapshots(&first) ? DEFAULT_KEEP : 0;
	if (!r)
		r = vm_uid_create(uid, c->err);
	if (!r)
		r = check_count(c);
	if (!r)
		r = apply(c, &first, &s);
	if (!r)
		r = check_rights(c, &s);
	return r ? r : vm_settings_change(c, &change);
}

static int op_set(struct vm_call *c)
{
	CODEC_AUTO struct schedule_entry before = { 0 }, s = { 0 };
	const struct vm_settings_change change = { .section = &schedule_section,
						   .name = js_string(c->args, "name"),
						   .mode = VM_SETTINGS_CHANGE,
						   .record = &s,
						   .before = &before };
	int r = schedule_find(c, &before);

	if (!r && json_object_size(c->args) == 1u + !!json_object_get(c->args, "caller"))
		r = err_set(c->err, ERR_INVALID, "no setting was given; see 'hv schedule set --help'");
	if (!r)
		r = apply(c, &before, &s);
	return r ? r : vm_settings_change(c, &change);
}

static int op_remove(struct vm_call *c)
{
	CODEC_AUTO struct schedule_entry s = { 0 };
	int r = schedule_find(c, &s);

	if (!r)
		r = vm_settings_remove(c, &schedule_section, s.name);
	if (!r)
		(void)schedule_forget(&s, c->err); /* a record that stays is never read */
	if (!r && schedule_takes_snapshots(&s))
		vm_warn(c, "the snapshots that the schedule has taken no longer expire; delete them");
	return r;
}

/* ---- queries ---- */

static void describe(struct vm_call *c, const struct schedule_entry *s, const json_t *document, json_t *row)
{
	static const char *const copied[] = { "state", "error", "host", "started", "ended" };
	const struct schedule_state state = schedule_state_of(document, s);
	const uint64_t next = schedule_next(s, &state);

	json_object_update_new(row, codec_encode_public(&entry_codec, s));
	json_object_del(row, VM_MEMBERS);
	json_object_update_new(row, batch_selection_describe(c, s->json));
	json_object_set_new(row, "arguments", with_names(c->env, s));
	for (size_t i = 0; i < ARRAY_LEN(copied); i++)
		json_object_set(row, copied[i], json_object_get(state.manual_run ?: state.run, copied[i]));
	if (state.missed_time)
		js_u64(row, "missed_time", state.missed_time);
	if (next)
		js_u64(row, "next_time", next);
}

/* The keys of @uids become the IDs of the VMs in the argument "vms".  A caller can name only what it sees. */
static int find_given(struct vm_call *c, json_t *uids)
{
	json_auto_t *selection = json_object(), *rows = json_array();
	int r = batch_selection_parse(c, selection);
	json_t *row;
	size_t i;

	if (!r)
		r = batch_select(c, json_object_get(c->args, "caller"), selection, rows);
	json_array_foreach(rows, i, row)
		js_bool(uids, js_string(row, "uid"), true);
	return r;
}

/* Returns the IDs among @given that a run would select now.  One that would fail has none. */
static json_t *selected_among(struct vm_call *c, const struct schedule_entry *s, const json_t *given)
{
	json_auto_t *rows = json_array();
	json_t *uids = json_array(), *row;
	size_t i;

	(void)batch_select(c, s->caller, s->json, rows);
	json_array_foreach(rows, i, row)
		if (js_flag(given, js_string(row, "uid")))
			json_array_append(uids, json_object_get(row, "uid"));
	return uids;
}

/* @given may be NULL. */
static void list_schedule(struct vm_call *c, const struct schedule_entry *s, const json_t *document,
			  const json_t *given)
{
	json_auto_t *selected = given ? selected_among(c, s, given) : NULL;
	json_t *row;

	if (selected && !json_array_size(selected))
		return;
	row = js_add(json_object_get(c->result, "schedules"));
	describe(c, s, document, row);
	json_object_set(row, "selected_uids", selected);
}

static int op_list(struct vm_call *c)
{
	VM_SETTINGS_AUTO struct vm_settings all = vm_settings_read(c->env, &schedule_section);
	CODEC_AUTO struct schedule_entry s = { 0 };
	const bool sees_all = is_admin(c);
	json_auto_t *document = NULL, *given = json_object_get(c->args, "vms") ? json_object() : NULL;
	const int r = given ? find_given(c, given) : 0;

	if (r)
		return r;
	js_arr(c->result, "schedules");
	if (backup_is_rehearsal(c->env))
		vm_warn(c, "this site is a rehearsal, so no schedule runs");
	if (json_object_size(all.entries) && cluster_document_read(CLUSTER_SCHEDULE_DOCUMENT, &document, c->err)) {
		vm_warn(c, "cannot read the results of the schedules: %s", c->err->msg);
		js_bool(c->result, "incomplete", true);
	}
	while (vm_settings_next(&all, &s))
		if (sees_all || is_author(c, &s))
			list_schedule(c, &s, document, given);
	return 0;
}

static int find_schedules(struct vm_call *c, const struct vm_thing *thing, struct vm_users *users)
{
	VM_SETTINGS_AUTO struct vm_settings all = vm_settings_read(c->env, &schedule_section);
	struct vm_user user = { .noun = "schedule", .remedy = "change or remove the schedule first" };
	CODEC_AUTO struct vm_datastore datastore = { 0 };
	CODEC_AUTO struct schedule_entry s = { 0 };

	if (thing->kind == VM_THING_DATASTORE && (thing->everywhere || !vm_is_clustered(c->env)))
		(void)vm_datastore_lookup_at(c->env, thing->mountpoint, &datastore);
	while (vm_settings_next(&all, &s)) {
		user.name = s.name;
		if (datastore.uuid && uses_datastore(&s, datastore.uuid))
			vm_users_add(users, &user);
		if (thing->kind == VM_THING_HOST && uses_host(&s, thing->id))
			vm_users_add(users, &user);
	}
	return 0;
}
VM_REGISTER_USERS(find_schedules)

/* clang-format off */
#define NAME { "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL }
#define OPTIONS \
	{ "schedule", VM_ARG_TEXT, 0, "WHEN", "such as 'mon-fri 22:00', 'every 4h' or manual" }, \
	{ "time_zone", VM_ARG_TEXT, 0, "ZONE", "for those times; '': the host's (default)" }, \
	BATCH_SELECTION_ARGS, BATCH_PACE_ARGS, \
	{ "keep", VM_ARG_NUMBER, 0, "N", "keep the newest N of its snapshots of each VM (default: 3)" }, \
	{ "keep_hours", VM_ARG_NUMBER, 0, "N", "also delete those older than N hours; 0: never (default)" }, \
	{ "enabled", VM_ARG_BOOLEAN, 0, "on|off", "whether it runs at its times (default: on)" }, \
	BATCH_CALLER_ARG
/* clang-format on */
#define CHANGE (VM_OP_CHANGES | VM_OP_API | VM_OP_OPERATOR)

static const struct vm_op operations[] = {
	{ .name = "schedule.add",
	  .summary = "run a subcommand on the selected VMs at set times",
	  .args = VM_ARGS(NAME, VM_ARG("operation", VM_ARG_TEXT, VM_ARG_REQUIRED),
			  VM_ARG("arguments", VM_ARG_OBJECT, 0), OPTIONS),
	  .flags = CHANGE,
	  .run = op_add },
	{ .name = "schedule.set",
	  .summary = "change the times or the VMs of a schedule",
	  .args = VM_ARGS(NAME, OPTIONS),
	  .flags = CHANGE,
	  .run = op_set },
	{ .name = "schedule.remove",
	  .summary = "remove a schedule; its snapshots stay",
	  .args = VM_ARGS(NAME, BATCH_CALLER_ARG),
	  .flags = CHANGE,
	  .run = op_remove },
	{ .name = "schedule.list",
	  .summary = "list the schedules with their last results",
	  .args = VM_ARGS({ "vms", VM_ARG_NAMES, 0, "VM,...", "only those that select any of these VMs" },
			  BATCH_CALLER_ARG),
	  .flags = VM_OP_API | VM_OP_ADMIN | VM_OP_OPERATOR,
	  .output = "schedules: NAME=name OPERATION=operation SCHEDULE=schedule AUTHOR=author STATE=state "
		    "LAST (UTC)=started NEXT (UTC)=next_time ERROR=error",
	  .run = op_list },
};
VM_REGISTER(operations)
