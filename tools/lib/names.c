/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Lets the storage programs take the names of VMs and datastores that hv uses.  A file of the same name comes first. */
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/lib/cli.h"
#include "vmops/vmops.h"

/* Returns the member @key of the entry @name in this host's settings, or NULL.  The result stays valid. */
static char *look_up(const struct cli *c, const char *section, const char *name, const char *key)
{
	const struct vm_env env = { .control_dirs = c->control_dirs, .state_dir = c->state_dir };
	static json_t *state;

	if (strchr(name, '/') || (!state && host_state_read(&env, &state, NULL)))
		return NULL;
	return (char *)js_string(json_object_get(json_object_get(state, section), name), key);
}

/* Does not touch a mount point, which blocks while its datastore is suspended. */
static char *datastore_member(const struct cli *c, const char *name, const char *key)
{
	char *found = look_up(c, "datastores", name, key), mountpoint[PATH_MAX];

	return found && !mnt_point_name(name, mountpoint) && access(name, F_OK) ? found : NULL;
}

void cli_name_datastore(struct cli *c)
{
	if (c->ndevs == 1 && !(c->flags & CLI_NO_VOLUME))
		c->devices[0] = datastore_member(c, c->devices[0], "device") ?: c->devices[0];
}

void cli_name_directory(struct cli *c, int i)
{
	c->args[i] = datastore_member(c, c->args[i], "mountpoint") ?: c->args[i];
}

int cli_name_vm(struct cli *c, int i)
{
	struct stat st;

	if (!stat(c->args[i], &st) && S_ISREG(st.st_mode))
		return EXIT_OK;
	c->args[i] = look_up(c, "vms", c->args[i], "vmx") ?: c->args[i];
	if (strchr(c->args[i], '/') || vm_is_config(c->args[i]))
		return EXIT_OK;
	cli_error(c, "no VM is registered as \"%s\"; see 'hv list', or give the path of its .vmx", c->args[i]);
	return EXIT_FAILED;
}
