/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "cluster/peers/report_delta.h"

#include <string.h>

#include "common/checked.h"

static bool is_usage(const char *key)
{
	static const char *const usage[] = { "cpu_percent", "cpu_ns", "cpu_demand_mhz", "memory_demand_bytes" };

	for (size_t i = 0; i < ARRAY_LEN(usage); i++)
		if (strcmp(key, usage[i]) == 0)
			return true;
	return false;
}

static bool has_changed(const json_t *before, json_t *vm, bool with_usage)
{
	const char *key;
	json_t *value;

	json_object_foreach(vm, key, value)
		if (!json_equal(value, json_object_get(before, key)) && (with_usage || !is_usage(key)))
			return true;
	return json_object_size(before) != json_object_size(vm);
}

static void mark_removed(json_t *delta, json_t *before, const json_t *now)
{
	const char *key;
	json_t *unused;

	json_object_foreach(before, key, unused)
		if (!json_object_get(now, key))
			json_object_set(delta, key, json_null());
}

json_t *report_delta_create(json_t *base, json_t *report, size_t round)
{
	json_t *before = json_object_get(base, "vms"), *now = json_object_get(report, "vms");
	json_t *delta = json_object(), *changed = js_obj(delta, "vms"), *value;
	const size_t rounds = div_up(json_object_size(now), REPORT_DELTA_USAGES) ?: 1;
	const char *key;

	json_object_foreach(report, key, value)
		if (value != now && !json_equal(value, json_object_get(base, key)))
			json_object_set(delta, key, value);
	mark_removed(delta, base, report);
	json_object_foreach(now, key, value)
		if (has_changed(json_object_get(before, key), value, round++ % rounds == 0))
			json_object_set(changed, key, value);
	mark_removed(changed, before, now);
	js_u64(delta, "protocol", REPORT_DELTA_PROTOCOL);
	js_u64(delta, "base", js_number(base, "sequence"));
	return delta;
}

static json_t *patched(json_t *base, json_t *delta)
{
	json_t *result = json_copy(base), *value;
	const char *key;

	json_object_foreach(delta, key, value) {
		if (json_is_null(value))
			json_object_del(result, key);
		else
			json_object_set(result, key, value);
	}
	return result;
}

json_t *report_delta_apply(json_t *base, json_t *message)
{
	json_t *report;

	if (js_number(message, "protocol") != REPORT_DELTA_PROTOCOL)
		return json_incref(message);
	if (!base || js_number(message, "base") != js_number(base, "sequence"))
		return NULL;
	report = patched(base, message);
	json_object_del(report, "base");
	json_object_set(report, "protocol", json_object_get(base, "protocol"));
	json_object_set_new(report, "vms", patched(json_object_get(base, "vms"), json_object_get(message, "vms")));
	return report;
}
