/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The operations that can run on many VMs.  A row here also gives the subcommand of hv its selectors. */
#include "hostd/private.h"

#define MAX_PARALLEL 32u
#define ON (1u << VM_STATE_ON)
#define PAUSED (1u << VM_STATE_PAUSED)
#define OFF (1u << VM_STATE_OFF)
#define DOWN (OFF | 1u << VM_STATE_SUSPENDED)

static const struct batch_kind kinds[] = {
	{ "start", 4, BATCH_REPEATABLE | BATCH_NO_TEMPLATES, ON | PAUSED, "host" },
	/* Also for a VM that is off, because HA may be about to restart it. */
	{ "stop", MAX_PARALLEL, BATCH_REPEATABLE, 0, NULL },
	{ "reboot", 4, BATCH_REQUEST, DOWN, NULL },
	{ "reset", 4, BATCH_DESTROYS, DOWN, NULL },
	{ "pause", 8, BATCH_REPEATABLE, DOWN | PAUSED, NULL },
	{ "resume", 4, BATCH_REPEATABLE, ON | OFF, NULL },
	{ "suspend", 4, BATCH_REPEATABLE, DOWN, NULL },

	{ "set", 4, 0, 0, NULL },
	{ "template", 4, 0, 0, NULL },
	{ "check", 4, BATCH_REPEATABLE, 0, NULL },
	{ "unregister", 4, BATCH_DESTROYS | BATCH_REMOVES, 0, NULL },
	{ "delete", 4, BATCH_DESTROYS | BATCH_REMOVES, 0, NULL },

	{ "snapshot.create", 4, BATCH_NO_TEMPLATES, 0, "id" },
	{ "snapshot.revert", 4, BATCH_DESTROYS, 0, NULL },
	{ "snapshot.delete", 2, BATCH_DESTROYS, 0, NULL },
	{ "snapshot.delete-all", 2, BATCH_DESTROYS, 0, NULL },
	{ "snapshot.consolidate", 2, BATCH_REPEATABLE, 0, NULL },

	{ "move", 2, BATCH_REPEATABLE, 0, NULL },
	{ "migrate", 2, BATCH_REPEATABLE, DOWN, NULL },
	{ "ha.enable", 4, BATCH_REPEATABLE | BATCH_HA, 0, NULL },
	{ "ha.disable", 4, BATCH_REPEATABLE | BATCH_HA, 0, NULL },

	{ "update.guest.scan", 8, BATCH_REPEATABLE, DOWN, "compliance" },
	{ "update.guest.remediate", 4, BATCH_REPEATABLE | BATCH_FINISHES, DOWN, "compliance" },
};

const struct batch_kind *batch_kind_named(const char *operation)
{
	for (const struct batch_kind *kind = kinds; kind < kinds + ARRAY_LEN(kinds); kind++)
		if (str_equal(kind->operation, operation) && vm_op_named(operation))
			return kind;
	return NULL;
}

bool batch_destroys(const struct batch_kind *kind, const json_t *arguments)
{
	return kind->flags & BATCH_DESTROYS || js_flag(arguments, "hard") || js_string(arguments, "remove");
}

static bool is_zero(const json_t *arguments, const char *name)
{
	return json_object_get(arguments, name) && !js_number(arguments, name);
}

int batch_check(const char *operation, const json_t *arguments, uint64_t parallel, struct err *err)
{
	static const char *const of_one_vm[] = { "vm", "vnc", "overlay" };
	json_auto_t *sample = json_deep_copy(arguments) ?: json_object();

	if (!batch_kind_named(operation))
		return err_set(err, ERR_INVALID, "\"%s\" is not an operation that can run on many VMs",
			       operation ?: "");
	if (parallel > MAX_PARALLEL)
		return err_set(err, ERR_RANGE, "at most %u VMs can be worked on at a time", MAX_PARALLEL);
	for (size_t i = 0; i < ARRAY_LEN(of_one_vm); i++)
		if (json_object_get(arguments, of_one_vm[i]))
			return err_set(err, ERR_INVALID, "the argument \"%s\" applies to only one VM", of_one_vm[i]);
	if (str_equal(operation, "stop") && is_zero(arguments, "timeout"))
		return err_set(err, ERR_INVALID, "a stop of many VMs waits until each is off; give a timeout above 0");
	if (str_equal(operation, "snapshot.revert") || str_equal(operation, "snapshot.delete"))
		if (json_is_integer(json_object_get(arguments, "id")))
			return err_set(err, ERR_INVALID, "each VM numbers its own snapshots; give the snapshot's name");
	js_str(sample, "vm", "any");
	return vm_args_check(vm_op_named(operation), sample, err);
}
