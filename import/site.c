/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The operation "site.export". */
#include <sys/stat.h>
#include <unistd.h>

#include "import/private.h"

int (*import_export_site)(struct vm_call *c);

static int op_export(struct vm_call *c)
{
	const char *file = js_string(c->args, "file");
	char dir[PATH_MAX];
	struct stat st;
	const bool exists = !lstat(file, &st);

	if (exists && !S_ISREG(st.st_mode))
		return err_set(c->err, ERR_INVALID, "%s is not a regular file; name a new one", file);
	if (exists && !js_flag(c->args, "replace"))
		return err_set(c->err, ERR_EXISTS,
			       "%s exists, and may have been edited; give --replace, or another name", file);
	if (access(path_beside(dir, file, "."), W_OK))
		return err_sys(c->err, errno, "cannot write %s", file);
	return import_export_site(c);
}

static const struct vm_op operations[] = {
	{ .name = "site.export",
	  .summary = "read the inventory of a vCenter into a file for 'hv site apply'",
	  .args = VM_ARGS({ "source", VM_ARG_TEXT, VM_ARG_MAIN, "vcenter://HOST", NULL },
			  { "file", VM_ARG_PATH, VM_ARG_MAIN, "FILE", NULL }, IMPORT_HOST_ARGS,
			  { "replace", VM_ARG_FLAG, 0, NULL, "overwrite FILE" }),
	  .flags = VM_OP_CHANGES,
	  .host = VM_HOST_CALLER,
	  .run = op_export },
};
VM_REGISTER(operations)
