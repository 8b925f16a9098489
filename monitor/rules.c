/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The types of alarms, and their settings. */
#include "monitor/private.h"

struct rule {
	json_t *json;
	const char *name;
	enum codec_switch enabled;
	json_t *threshold; /* NULL: the default */
	uint64_t changes;
};

static const struct codec_field rule_fields[] = {
	CODEC_FIELD(struct rule, name, 0),
	CODEC_FIELD(struct rule, enabled, 0),
	CODEC_FIELD(struct rule, threshold, 0),
	CODEC_FIELD(struct rule, changes, 0),
};
static const struct codec rule_codec = CODEC(struct rule, rule_fields);

static const struct vm_section rule_section = {
	.name = "alarm rules",
	.noun = "alarm rule",
	.listing = "alarm rule list",
	.codec = &rule_codec,
};
VM_REGISTER_SECTION(rule_section)

struct monitor_state monitor;

static const struct monitor_type types[] = {
	{ "autostart-waiting", "a VM with autostart cannot start yet", MONITOR_LOCAL, true, 30, 0, 0, NULL },
	{ "backup-damaged", "verification has found a damaged backup", MONITOR_INCIDENT, true, 0, 0, 0, NULL },
	{ "backup-failed", "the last run of a backup job has failed", MONITOR_SHARED, true, 0, 0, 0, NULL },
	{ "backup-held", "a backup has data that its VM does not", MONITOR_INCIDENT, true, 0, 0, 0, NULL },
	{ "backup-mixed", "two VMs have shared one set of backups", MONITOR_INCIDENT, true, 0, 0, 0, NULL },
	{ "backup-overdue", "a scheduled backup has not been completed", MONITOR_SHARED, false, 0, 12, 8760, "hours" },
	{ "backup-space", "a backup target is nearly full", MONITOR_SHARED, false, 0, 90, 100, "percent" },
	{ "backup-stale", "a VM lacks a good backup that was due", MONITOR_SHARED, true, 0, 12, 8760, "hours" },
	{ "backup-test", "the backup of a VM has failed its boot test", MONITOR_SHARED, true, 0, 0, 0, NULL },
	{ "backup-unquiesced", "a VM's backups are no longer quiesced", MONITOR_SHARED, false, 0, 0, 0, NULL },
	{ "certificate", "the HTTPS certificate expires soon", MONITOR_LOCAL, false, 0, 30, 3650, "days" },
	{ "datastore-lost", "a host cannot use a datastore", MONITOR_LOCAL, true, 3, 0, 0, NULL },
	{ "datastore-overcommitted", "the disks on a datastore can outgrow it", MONITOR_SHARED, false, 0, 200, 10000,
	  "percent" },
	{ "datastore-read-only", "a datastore is read-only on a host that should write to it", MONITOR_LOCAL, false, 10,
	  0, 0, NULL },
	{ "datastore-space", "a datastore is nearly full", MONITOR_SHARED, false, 0, 85, 100, "percent" },
	{ "failover-capacity", "protected VMs could not restart after a host failure", MONITOR_SHARED, false, 30, 0, 0,
	  NULL },
	{ "ha-failed", "HA cannot restart a VM", MONITOR_INCIDENT, true, 0, 0, 0, NULL },
	{ "ha-restart", "HA has restarted a VM", MONITOR_INCIDENT, false, 0, 0, 0, NULL },
	{ "host-down", "a host of the cluster does not answer", MONITOR_SHARED, true, 10, 0, 0, NULL },
	{ "host-fenced", "a host was fenced from a datastore", MONITOR_INCIDENT, true, 0, 0, 0, NULL },
	{ "host-outdated", "a host does not follow the cluster's settings", MONITOR_SHARED, true, 10, 0, 0, NULL },
	{ "network-conflict", "a network differs between hosts", MONITOR_LOCAL, false, 10, 0, 0, NULL },
	{ "network-down", "a switch, a network or the port of a VM does not work", MONITOR_LOCAL, true, 4, 0, 0, NULL },
	{ "notification-failed", "alarms cannot be sent to a target", MONITOR_SHARED, false, 60, 0, 0, NULL },
	{ "path-lost", "a datastore has lost one of its paths", MONITOR_LOCAL, false, 6, 0, 0, NULL },
	{ "recovery-failed", "the locks of a dead host cannot be released", MONITOR_LOCAL, true, 0, 0, 0, NULL },
	{ "resource-missing", "a host lacks a datastore or network of the cluster", MONITOR_LOCAL, false, 10, 0, 0,
	  NULL },
	{ "restore-unfinished", "a VM runs from its backup, and is not being moved", MONITOR_LOCAL, false, 15, 0, 0,
	  NULL },
	{ "schedule-failed", "a run of a schedule has failed for a VM", MONITOR_INCIDENT, false, 0, 0, 0, NULL },
	{ "schedule-missed", "a schedule has not run at its time", MONITOR_INCIDENT, false, 0, 0, 0, NULL },
	{ "session-lost", "a session of open-iscsi is missing", MONITOR_LOCAL, false, 10, 0, 0, NULL },
	{ "snapshot-old", "a VM has an old snapshot", MONITOR_SHARED, false, 0, 7, 3650, "days" },
	{ "system-disk", "a host's system disk is nearly full, or cannot be written", MONITOR_LOCAL, false, 0,
	  VM_STATE_DISK_PERCENT, 100, "percent" },
	{ "thaw-failed", "a guest's script has failed after a snapshot", MONITOR_INCIDENT, true, 0, 0, 0, NULL },
	{ "uplink-lost", "a team has lost one of its NICs", MONITOR_LOCAL, false, 4, 0, 0, NULL },
	{ "vm-change-refused", "a change of the registry came too late to be entered", MONITOR_INCIDENT, false, 0, 0, 0,
	  NULL },
	{ "vm-conflict", "there is a second copy of a VM", MONITOR_SHARED, false, 0, 0, 0, NULL },
	{ "vm-crashed", "a VM has ended unexpectedly", MONITOR_INCIDENT, true, 0, 0, 0, NULL },
	{ "vm-frames-dropped", "a guest sends from a MAC address that it may not use", MONITOR_LOCAL, false, 0, 0, 0,
	  NULL },
	{ "vm-lost", "a VM without HA has stopped with its host", MONITOR_SHARED, true, 10, 0, 0, NULL },
	{ "vm-paused", "a VM is paused by a fault, or its guest has panicked", MONITOR_LOCAL, true, 4, 0, 0, NULL },
};

const struct monitor_type *monitor_type_named(const char *name)
{
	for (size_t i = 0; name && i < ARRAY_LEN(types); i++)
		if (strcmp(types[i].name, name) == 0)
			return &types[i];
	return NULL;
}

bool monitor_is_enabled(const char *type)
{
	CODEC_AUTO struct rule rule = { 0 };

	vm_settings_get(monitor.env, &rule_section, type, &rule);
	return monitor_type_named(type) && rule.enabled != CODEC_OFF;
}

uint64_t monitor_threshold(const char *type)
{
	CODEC_AUTO struct rule rule = { 0 };

	vm_settings_get(monitor.env, &rule_section, type, &rule);
	return rule.threshold ? (uint64_t)json_integer_value(rule.threshold) : monitor_type_named(type)->threshold;
}

uint64_t monitor_rules_version(void)
{
	VM_SETTINGS_AUTO struct vm_settings rules = vm_settings_read(monitor.env, &rule_section);
	CODEC_AUTO struct rule rule = { 0 };
	uint64_t sum = 0;

	while (vm_settings_next(&rules, &rule))
		sum += rule.changes;
	return sum;
}

static int op_list(struct vm_call *c)
{
	json_t *list = js_arr(c->result, "rules");

	for (const struct monitor_type *t = types; t < types + ARRAY_LEN(types); t++)
		json_array_append_new(list,
				      json_pack("{s:s, s:s, s:b, s:o*, s:s*}", "type", t->name, "description",
						t->description, "enabled", monitor_is_enabled(t->name), "threshold",
						t->unit ? json_integer((json_int_t)monitor_threshold(t->name)) : NULL,
						"unit", t->unit));
	return 0;
}

static int edit_rule(struct vm_call *c, void *record, void *unused)
{
	struct rule *rule = record;

	(void)unused;
	codec_update(&rule_codec, rule, c->args);
	rule->changes++;
	return 0;
}

static int op_set(struct vm_call *c)
{
	const struct vm_settings_change change = { .section = &rule_section,
						   .name = js_string(c->args, "name"),
						   .mode = VM_SETTINGS_ADD_OR_CHANGE,
						   .edit = edit_rule };
	const struct monitor_type *t = monitor_type_named(change.name);

	if (!t)
		return err_set(c->err, ERR_NOT_FOUND, "there is no alarm type \"%s\"; see 'hv alarm rule list'",
			       js_string(c->args, "name"));
	if (json_object_size(c->args) == 1)
		return err_set(c->err, ERR_INVALID, "no setting was given; give --enabled or --threshold");
	if (json_object_get(c->args, "threshold") && !t->unit)
		return err_set(c->err, ERR_INVALID, "the alarm type %s has no threshold", t->name);
	if (js_number(c->args, "threshold") > t->max_threshold)
		return err_set(c->err, ERR_RANGE, "the threshold of %s is at most %u %s", t->name, t->max_threshold,
			       t->unit);
	return vm_settings_change(c, &change);
}

static const struct vm_op operations[] = {
	{ .name = "alarm.rule.list",
	  .summary = "list the types of alarms with their settings",
	  .flags = VM_OP_API,
	  .output = "rules: TYPE=type ENABLED=enabled THRESHOLD=threshold UNIT=unit DESCRIPTION=description",
	  .run = op_list },
	{ .name = "alarm.rule.set",
	  .summary = "turn a type of alarm on or off, or change its threshold",
	  .args = VM_ARGS({ "name", VM_ARG_TEXT, VM_ARG_MAIN, "TYPE", NULL },
			  { "enabled", VM_ARG_BOOLEAN, 0, "on|off", "whether it is raised (default: on)" },
			  { "threshold", VM_ARG_NUMBER, 0, "N", "in the unit that 'hv alarm rule list' shows" }),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_set },
};
VM_REGISTER(operations)
