/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* audit.log in the state directory: one JSON object on each line. */
#include <pthread.h>
#include <string.h>

#include "api/broker/broker.h"
#include "common/clock.h"
#include "common/log.h"

#define MAX_LOG_BYTES (16 << 20)
#define MAX_ARGUMENT_BYTES 4096u

/* Values of .vmx settings can be secrets, so only their keys are recorded. */
static void redact(json_t *args, const struct vm_op *op)
{
	const char *key;
	json_t *value;

	json_object_foreach(json_object_get(args, "settings"), key, value)
		json_string_set(value, "*");
	json_object_foreach(op ? args : NULL, key, value) {
		const struct vm_arg *arg = vm_arg_named(op, key);

		if (!arg || arg->flags & VM_ARG_SECRET || arg->type == VM_ARG_CONTENT ||
		    (arg->type == VM_ARG_DEVICE && strchr(json_string_value(value) ?: "", '@')))
			json_object_set_new(args, key, json_string("*"));
	}
	if (json_object_get(args, "set"))
		redact(json_object_get(args, "set"), vm_op_named("set"));
}

static const char *target_of(const json_t *args)
{
	static const char *const keys[] = { "vm", "path" };

	for (size_t i = 0; i < ARRAY_LEN(keys); i++)
		if (js_string(args, keys[i]))
			return js_string(args, keys[i]);
	return "";
}

void audit(struct channel *c, const char *action, const json_t *args, const char *outcome)
{
	static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
	json_auto_t *shown = json_deep_copy(args);
	json_auto_t *record = json_pack("{s:i, s:I, s:s*, s:s, s:s, s:o}", "version", 1, "time",
					(json_int_t)clock_wall_s(), "user", js_string(c->identity, "user"), "address",
					c->address, "action", action, "outcome", js_utf8(outcome));
	char path[PATH_MAX];
	struct err err;

	redact(shown, vm_op_named(action));
	if (json_dumpb(shown, NULL, 0, JSON_COMPACT) <= MAX_ARGUMENT_BYTES)
		json_object_set(record, "arguments", shown);
	else
		json_object_set_new(record, "target", js_utf8(path_format(path, "%.256s", target_of(args))));
	pthread_mutex_lock(&mutex);
	if (vm_log_append(path_format(path, "%s/audit.log", hostd_env(c->h)->state_dir), record, MAX_LOG_BYTES, &err))
		log_warn("api", "cannot record %s: %s", action, err.msg);
	pthread_mutex_unlock(&mutex);
}
