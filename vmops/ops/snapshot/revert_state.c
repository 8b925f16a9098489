/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * One write of the .vmx reverts the disks and the configuration.  The firmware state and the memory follow, and until
 * then a mark in that .vmx keeps the VM off.
 */
#include <string.h>
#include <unistd.h>

#include "common/number.h"
#include "vmops/files/saved_memory.h"
#include "vmops/private.h"
#include "vmops/recover.h"

/* "SNAPSHOT:RUN".  An older release ignores the mark, but replaces KEY_RUN when it starts the VM. */
#define KEY_REVERTING "lunette.reverting"

int vm_revert_mark(const void *ctx, struct dict *config, struct err *err)
{
	const struct vm_revert *revert = ctx;
	json_auto_t *settings = json_object();
	char mark[PATH_MAX];

	if (revert->name)
		settings_set(settings, "", "displayName", revert->name);
	if (dict_get(config, KEY_POWER))
		settings_set(settings, "", KEY_POWER, "off");
	if (str_ends_nocase(dict_get(config, KEY_CHECKPOINT) ?: "", VMSTATE_SUFFIX))
		settings_set(settings, "", KEY_CHECKPOINT, NULL);
	settings_set(settings, "", KEY_REVERTING,
		     path_format(mark, "%u:%s", revert->id, dict_get(config, KEY_RUN) ?: ""));
	return settings_apply(settings, config, err);
}

uint32_t vm_revert_pending(const struct dict *config)
{
	char mark[PATH_MAX];
	char *run = strchr(path_format(mark, "%s", dict_get(config, KEY_REVERTING) ?: ""), ':');
	uint64_t id;

	if (!run || !str_equal(run + 1, dict_get(config, KEY_RUN) ?: ""))
		return 0;
	*run = '\0';
	return number_parse(mark, 1, UINT32_MAX, &id) ? (uint32_t)id : 0;
}

int vm_revert_check_start(const struct dict *config, struct err *err)
{
	const uint32_t id = vm_revert_pending(config);

	if (!id)
		return 0;
	return err_set(
		err, ERR_REFUSED,
		"the revert to snapshot %u has not finished; if it was interrupted, repeat it, or use 'hv start'", id);
}

static bool restores_memory(struct vm_call *c, const struct dict *config, const char *state)
{
	struct err why;

	if (access(state, F_OK))
		return false;
	if (!saved_memory_check_disks(c->store, c->vmx, config, state, &why))
		return true;
	vm_warn(c, "the snapshot's memory is not restored, because %s", why.msg);
	return false;
}

static void remove_suspend_files(const char *vmx)
{
	char dir[PATH_MAX];
	json_auto_t *names = list_directory(path_beside(dir, vmx, "."));
	json_t *name;
	size_t i;

	json_array_foreach(names, i, name)
		if (is_vm_file(vmx, json_string_value(name)))
			remove_suspend_file(vmx, json_string_value(name));
}

int vm_revert_complete(struct vm_call *c)
{
	json_auto_t *settings = json_pack("{s:n}", KEY_REVERTING);
	DICT_AUTO struct dict *config = NULL;
	char state[PATH_MAX];
	bool has_memory;
	int r = hv_dict_read(c->vmx, &config, c->err);

	if (!r)
		r = copy_firmware_state(c->vmx, vm_revert_pending(config), c->vmx, 0, c->err);
	if (r)
		return r;
	has_memory = restores_memory(c, config, vm_file(state, c->vmx, vm_revert_pending(config), VMSTATE_SUFFIX));
	if (has_memory)
		settings_set(settings, "", KEY_CHECKPOINT, path_basename(state));
	js_str(c->result, "state", has_memory ? "suspended" : "off");
	remove_suspend_files(c->vmx);
	return settings_save(settings, c->store, c->vmx, c->err);
}
