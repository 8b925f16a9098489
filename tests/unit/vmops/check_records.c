/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The table of records, and what HA and the alarms decide from a record. */
#include <fcntl.h>

#include "cluster/ha/ha_policy.h"
#include "monitor/private.h"
#include "tests/unit/vmops/fixture.h"
#include "vmops/inventory/private.h"

#define NOW (1000 * NS_PER_S)
#define DAY_US 86400000000ull
#define RUNNING .state = VM_STATE_ON, .pid = 7, .heard_ns = NOW
#define PAUSED(why) .state = VM_STATE_PAUSED, .reason = VM_REASON_##why, .pid = 7, .heard_ns = NOW
#define SILENT .state = VM_STATE_UNKNOWN, .reason = VM_REASON_SILENT, .pid = 7

static const struct {
	enum ha_action action;
	struct vm_record vm;
	struct ha_history history;
} ha_cases[] = {
	{ HA_ACTION_NONE, { .local = { RUNNING } }, { 0 } },
	{ HA_ACTION_NONE, { .remote = { RUNNING } }, { 0 } },
	{ HA_ACTION_NONE, { .local = { SILENT } }, { 0 } },
	{ HA_ACTION_NONE, { .remote = { PAUSED(FULL) } }, { 0 } },
	{ HA_ACTION_NONE, { .local = { PAUSED(DATASTORE) }, .remote = { RUNNING } }, { 0 } },
	{ HA_ACTION_NONE, { .local = { RUNNING, .agent_silent_s = 59 } }, { 0 } },
	{ HA_ACTION_NONE, { .remote = { RUNNING, .agent_silent_s = 600, .does_io = true } }, { 0 } },
	{ HA_ACTION_END_GUEST, { .local = { RUNNING, .panicked = true, .does_io = true } }, { 0 } },
	{ HA_ACTION_NONE, { .local = { PAUSED(REQUEST), .agent_silent_s = 60, .panicked = true } }, { 0 } },
	{ HA_ACTION_CHECK, { .files.state = VM_STATE_ON }, { 0 } },
	{ HA_ACTION_CHECK, { .remote = { PAUSED(DATASTORE) } }, { 0 } },
	{ HA_ACTION_CHECK, { .remote = { .state = VM_STATE_ON, .pid = 7, .heard_ns = NOW / 2 } }, { 0 } },
	{ HA_ACTION_CHECK, { .local = { .state = VM_STATE_PAUSED, .reason = VM_REASON_STARTING } }, { 0 } },
	{ HA_ACTION_CHECK, { .local = { PAUSED(MIGRATION), .incoming = true } }, { 0 } },
	{ HA_ACTION_WAIT, { .files.state = VM_STATE_OFF }, { .check_at_ns = NOW + 1 } },
	{ HA_ACTION_WAIT, { .local = { RUNNING, .panicked = true } }, { .check_at_ns = NOW + 1 } },
	{ HA_ACTION_END_GUEST, { .local = { RUNNING, .agent_silent_s = 60 } }, { 0 } },
	{ HA_ACTION_END_GUEST, { .remote = { RUNNING, .panicked = true } }, { .restarts = 2 } },
	{ HA_ACTION_GIVE_UP, { .remote = { RUNNING, .panicked = true } }, { .restarts = 3 } },
};

START_TEST(ha_follows_the_record)
{
	const struct ha_policy policy = { { .restart_on_panic = true, .agent_timeout_s = 60 }, 3 };

	ck_assert_int_eq(ha_decide(&ha_cases[_i].vm, &policy, &ha_cases[_i].history, NOW), ha_cases[_i].action);
}
END_TEST

START_TEST(ha_backs_off_and_forgets)
{
	static const uint64_t waits_s[] = { 5, 10, 20, 40, 80, 160, 300, 300 };
	const struct vm_record panicked = { .local = { RUNNING, .panicked = true } }, off = { 0 };
	struct ha_history history = { 0 };

	ck_assert_int_eq(ha_decide(&panicked, &(struct ha_policy){ .max_restarts = 3 }, &history, NOW), HA_ACTION_NONE);
	for (size_t i = 0; i < ARRAY_LEN(waits_s); i++) {
		ha_count_restart(&history, NOW);
		ck_assert_uint_eq(history.check_at_ns, NOW + waits_s[i] * NS_PER_S);
	}
	ck_assert(!ha_is_stable(&panicked, &history, NOW + 599 * NS_PER_S));
	ck_assert(ha_is_stable(&panicked, &history, NOW + 601 * NS_PER_S));
	ck_assert(!ha_is_stable(&off, &history, NOW + 601 * NS_PER_S));
}
END_TEST

static const struct {
	const char *type, *message; /* NULL: no condition */
	struct vm_record vm;
} alarm_cases[] = {
	{ "vm-paused", NULL, { .local = { RUNNING } } },
	{ "vm-paused", NULL, { .local = { PAUSED(REQUEST) } } },
	{ "vm-paused", NULL, { .local = { PAUSED(DATASTORE) } } },
	{ "vm-paused", NULL, { .remote = { PAUSED(FULL) } } },
	{ "vm-paused", "datastore full", { .local = { PAUSED(FULL) } } },
	{ "vm-paused", "does not answer", { .local = { SILENT } } },
	{ "vm-paused", "panicked", { .local = { RUNNING, .panicked = true } } },
	{ "snapshot-old", NULL, { .files = { .read_ns = 1 } } },
	{ "snapshot-old", NULL, { .files = { .read_ns = 1, .oldest_snapshot_us = 8 * DAY_US } } },
	{ "snapshot-old", NULL, { .files = { .read_ns = 1, .oldest_snapshot_us = 20 * DAY_US } } },
	{ "snapshot-old", "3 days old", { .files = { .read_ns = 1, .oldest_snapshot_us = 7 * DAY_US } } },
	{ "snapshot-old", "unknown", { .files = { .read_ns = 1, .outdated = true } } },
};

START_TEST(alarms_follow_the_record)
{
	struct vm_record vm = alarm_cases[_i].vm;
	json_auto_t *found = json_object();
	const char *message;

	vm.name = "web";
	monitor_judge_pause(found, &vm);
	monitor_judge_snapshots(found, &vm, 3, 10 * DAY_US);
	message = js_string(json_object_get(json_object_get(found, alarm_cases[_i].type), "web"), "message");
	if (alarm_cases[_i].message)
		ck_assert_ptr_nonnull(strstr(message ?: "", alarm_cases[_i].message));
	else
		ck_assert_ptr_null(message);
}
END_TEST

START_TEST(reasons_survive_their_encoding)
{
	json_auto_t *reply = parse("{'pid': 7, 'reason': 'of a later release'}"), *encoded = NULL;
	VM_STATUS_AUTO struct vm_status status = vm_status_decode(reply);

	encoded = vm_status_encode(&status);
	ck_assert_str_eq(js_string(encoded, "state"), "paused");
	ck_assert_str_eq(js_string(encoded, "reason"), "of a later release");
	for (enum vm_reason reason = VM_REASON_STARTING; reason <= VM_REASON_KILLED; reason++) {
		vm_state_put(reply, VM_STATE_PAUSED, reason);
		ck_assert_int_eq(vm_reason_of(reply), reason);
	}
}
END_TEST

static void expect_changes(struct vm_table *t, uint64_t *cursor, size_t changed, size_t removed)
{
	struct vm_changes c = vm_table_changes(t, *cursor);

	ck_assert_uint_eq(c.records.n, changed);
	ck_assert_uint_eq(json_array_size(c.removed), removed);
	*cursor = c.generation;
	vm_records_free(&c.records);
	json_decref(c.removed);
}

START_TEST(a_cursor_sees_each_change_once)
{
	json_auto_t *stored = parse("{'vms': {'a': {'vmx': '/a'}, 'b': {'vmx': '/b', 'host': 'here'}}}");
	VM_REGISTRY_AUTO struct vm_registry *two = vm_registry_decode(stored, "here");
	struct vm_record elsewhere[] = { { .vmx = "/a", .remote = { RUNNING } },
					 { .vmx = "/b", .remote = { RUNNING } } };
	VM_TABLE_AUTO struct vm_table *t = NULL;
	uint64_t cursor = 0;

	assert_ok(vm_table_create(0, &t, &err));
	vm_table_register(t, two);
	expect_changes(t, &cursor, 2, 0);
	vm_table_set_remote(t, &elsewhere[0]);
	vm_table_set_remote(t, &elsewhere[1]);
	expect_changes(t, &cursor, 1, 0); /* the other host's /b is another VM */
	vm_table_set_local(t, "/b", &(struct vm_status){ RUNNING });
	expect_changes(t, &cursor, 1, 0);
	vm_table_set_local(t, "/b", &(struct vm_status){ RUNNING, .usage.cpu_percent = 50 });
	expect_changes(t, &cursor, 0, 0);
	vm_table_register(t, NULL);
	expect_changes(t, &cursor, 1, 1); /* b still runs */
	vm_table_set_local(t, "/b", &(struct vm_status){ 0 });
	expect_changes(t, &cursor, 0, 1);
}
END_TEST

static _Atomic unsigned read_delay_us;

struct vm_summary real_read(const struct vm_reading *from, const char *vmx,
			    bool running) __asm__("__real_vm_summary_read");
struct vm_summary slow_read(const struct vm_reading *from, const char *vmx,
			    bool running) __asm__("__wrap_vm_summary_read");

/* As when another host still has the locks of the files. */
struct vm_summary slow_read(const struct vm_reading *from, const char *vmx, bool running)
{
	usleep(read_delay_us);
	return real_read(from, vmx, running);
}

static void write_vmx(const char *vmx, const char *annotation)
{
	FD_AUTO int fd = open(vmx, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);

	ck_assert_int_gt(dprintf(fd, "config.version = \"8\"\nmemSize = \"16\"\nannotation = \"%s\"\n", annotation), 0);
}

/* First a list after another host's change, then the answer to another host after a change here. */
START_TEST(a_command_waits_for_a_reported_change)
{
	char vmx[PATH_MAX];
	json_auto_t *stored = json_pack("{s:{s:{s:s}}}", "vms", "a", "vmx", path_format(vmx, "%s/a.vmx", root));
	json_auto_t *report = json_pack("{s:i, s:{s:i}}", "count", 1, "vms", vmx, 1);
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_decode(stored, "here");
	VM_TABLE_AUTO struct vm_table *t = NULL;
	VM_RECORD_AUTO struct vm_record vm = { 0 };

	write_vmx(vmx, "old");
	assert_ok(vm_table_create(0, &t, &err));
	vm_table_register(t, registry);
	vm_table_refresh(t, &env, 0);
	write_vmx(vmx, "new");
	if (_i)
		vm_entry_announce(t, vm_entry_find(t, vmx));
	else
		vm_table_follow_changes(t, NULL, report);
	read_delay_us = 800000;
	vm_table_refresh(t, &env, _i ? VM_REFRESH_BRIEF : 0);
	vm = vm_table_get(t, vmx);
	ck_assert_pstr_eq(js_string(vm.files.details, "error"), NULL);
	ck_assert_pstr_eq(js_string(vm.files.details, "annotation"), "new");
	ck_assert(!vm.files.outdated);
}
END_TEST

int main(void)
{
	Suite *s = suite_create("records");
	TCase *t = host_case(s, "records");

	tcase_add_loop_test(t, ha_follows_the_record, 0, ARRAY_LEN(ha_cases));
	tcase_add_test(t, ha_backs_off_and_forgets);
	tcase_add_loop_test(t, alarms_follow_the_record, 0, ARRAY_LEN(alarm_cases));
	tcase_add_test(t, reasons_survive_their_encoding);
	tcase_add_test(t, a_cursor_sees_each_change_once);
	tcase_add_loop_test(t, a_command_waits_for_a_reported_change, 0, 2);
	return suite_run(s);
}
