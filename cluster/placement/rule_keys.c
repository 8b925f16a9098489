/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The number by which vSphere clients know a rule.  It follows from the rule's first name, and is stored otherwise. */
#include "cluster/changes.h"
#include "common/crc.h"

uint64_t rules_key_of(const char *name, const json_t *rule)
{
	const uint64_t stored = js_number(json_object_get(rule, VM_MEMBERS), "key");

	return stored ?: crc32c(0, name, strlen(name)) % INT32_MAX + 1;
}

const char *rules_find_key(const json_t *config, uint64_t key)
{
	const char *name;
	json_t *rule;

	json_object_foreach(json_object_get(config, "rules"), name, rule)
		if (rules_key_of(name, rule) == key)
			return name;
	return NULL;
}

void rules_assign_key(const json_t *config, const char *name, json_t *rule, uint64_t key)
{
	while (rules_find_key(config, key))
		key = key % INT32_MAX + 1;
	if (key != rules_key_of(name, rule))
		js_u64(json_object_get(rule, VM_MEMBERS), "key", key);
}
