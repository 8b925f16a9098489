/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The wanted power state.  It is KEY_POWER in the .vmx, and changes only under the VM's lock.  A stop that cannot be
 * written there is deferred: it waits in this host's state directory, and applies only to the run that it ended.
 */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "vmops/private.h"

#define STOP_VERSION 1

static char *stop_path(char path[PATH_MAX], const struct vm_env *env, const char *vmx)
{
	return path_format(path, "%s/stops/%016llx.json", env->state_dir, vm_path_hash(vmx));
}

int vm_stop_defer(const struct vm_env *env, const char *vmx, const char *run, struct err *err)
{
	json_auto_t *record = json_pack("{s:i, s:s, s:s}", "version", STOP_VERSION, "vmx", vmx, "run", run ?: "");
	char path[PATH_MAX];
	int r = vm_make_private_dir(path_format(path, "%s/stops", env->state_dir), err);

	if (r)
		return r;
	return vm_json_write(stop_path(path, env, vmx), record, err);
}

void vm_stop_forget(const struct vm_env *env, const char *vmx)
{
	char path[PATH_MAX];

	if (!unlink(stop_path(path, env, vmx)))
		(void)hv_sync_parent(path, NULL);
}

json_t *vm_deferred_stops(const struct vm_env *env)
{
	char path[PATH_MAX];
	json_auto_t *names = list_directory(path_format(path, "%s/stops", env->state_dir));
	json_t *stops = json_object(), *name;
	size_t i;

	json_array_foreach(names, i, name) {
		json_auto_t *record = NULL;

		path_format(path, "%s/stops/%s", env->state_dir, json_string_value(name));
		if (str_ends_nocase(path, ".json") && !vm_json_read(path, STOP_VERSION, &record, NULL))
			json_object_set(stops, js_string(record, "vmx"), json_object_get(record, "run"));
	}
	return stops;
}

bool vm_is_wanted_on(const struct dict *config)
{
	return strcmp(dict_get(config, KEY_POWER) ?: "", "on") == 0;
}

bool vm_run_is_open(const struct dict *config)
{
	if (!vm_is_wanted_on(config) || dict_bool(dict_get(config, "cleanShutdown")) == 1)
		return false;
	return !str_equal(dict_get(config, KEY_ENDED_RUN), dict_get(config, KEY_RUN) ?: "");
}

int vm_want_off(struct vm_call *c, const char *run)
{
	DICT_AUTO struct dict *config = NULL;
	LOCK_AUTO struct hv_lock *lock = NULL;

	/* The second reading, under the lock, decides. */
	for (;;) {
		int r = hv_dict_read(c->vmx, &config, c->err);

		if (r || !vm_is_wanted_on(config) || (run && strcmp(run, dict_get(config, KEY_RUN) ?: "") != 0))
			return r;
		if (lock)
			return config_set(c->store, c->vmx, KEY_POWER, "off", c->err);
		dict_free(config);
		config = NULL;
		r = hv_lock_take(c->vmx, &lock, c->err);
		if (r)
			return r;
	}
}
