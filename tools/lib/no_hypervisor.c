/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* For a build with --disable-hypervisor. */
#include "tools/lib/hypervisor.h"

const char *hypervisor_setting(const struct cli *c, const char *section, const char *name, const char *key)
{
	(void)c;
	(void)section;
	(void)name;
	(void)key;
	return NULL;
}

int hypervisor_call(const struct cli *c, const char *name, json_t *args, const struct progress *progress,
		    json_t **result, struct err *err)
{
	(void)c;
	(void)progress;
	json_decref(args);
	*result = NULL;
	return err_set(err, ERR_UNSUPPORTED,
		       "cannot run %s for a VM that may be running: this build has no hypervisor; unmount the "
		       "datastore and use --volume, or install the full build",
		       name);
}
