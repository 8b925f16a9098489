/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "tools/lib/hypervisor.h"

#include "vmops/vmops.h"

const char *hypervisor_setting(const struct cli *c, const char *section, const char *name, const char *key)
{
	const struct vm_env env = { .control_dirs = c->control_dirs, .state_dir = c->state_dir };
	static struct vm_host_settings host;

	if (!host.json && vm_host_settings_read(&env, &host, NULL))
		return NULL;
	return js_string(json_object_get(str_equal(section, "vms") ? host.vms : host.datastores, name), key);
}

int hypervisor_call(const struct cli *c, const char *name, json_t *args, const struct progress *progress,
		    json_t **result, struct err *err)
{
	const struct vm_env env = { .control_dirs = c->control_dirs, .state_dir = c->state_dir };

	return vm_client_call(&env, name, args, progress, result, err);
}
