/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Lets the storage programs take the names of VMs and datastores that hv uses.  A file of the same name comes first. */
#include <limits.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "mount/mount.h"
#include "snapshot/snapshot.h"
#include "tools/lib/hypervisor.h"

static char *look_up(const struct cli *c, const char *section, const char *name, const char *key)
{
	return strchr(name, '/') ? NULL : (char *)hypervisor_setting(c, section, name, key);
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
