/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "tools/lib/hypervisor.h"

#include "vmops/vmops.h"

const char *hypervisor_setting(const struct cli *c, const char *section, const char *name, const char *key)
{
	const struct vm_env env = { .control_dirs = c->control_dirs, .state_dir = c->state_dir };
	static json_t *state;

	if (!state && host_state_read(&env, &state, NULL))
		return NULL;
	return js_string(json_object_get(json_object_get(state, section), name), key);
}

int hypervisor_call(const struct cli *c, const char *name, json_t *args, const struct progress *progress,
		    json_t **result, struct err *err)
{
	const struct vm_env env = { .control_dirs = c->control_dirs, .state_dir = c->state_dir };

	return vm_client_call(&env, name, args, progress, result, err);
}
