/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The filesystem-independent options of mount(8).  libfuse gets only those that all of its versions know. */
#include <fnmatch.h>
#include <stdio.h>
#include <string.h>

#include "tools/fuse/fuse_cli.h"

static const char *const for_libfuse[] = { "suid",	  "nosuid",	  "dev",	   "nodev",	 "exec",
					   "noexec",	  "sync",	  "async",	   "dirsync",	 "context=*",
					   "fscontext=*", "defcontext=*", "rootcontext=*", "allow_root", "auto_unmount",
					   "blkdev",	  "blksize=*",	  "max_read=*",	   "debug",	 NULL };

/* These are meant for mount(8), or only shown by the kernel, or have no effect on this filesystem. */
static const char *const without_effect[] = { "defaults",
					      "auto",
					      "noauto",
					      "user",
					      "user=*",
					      "nouser",
					      "users",
					      "nousers",
					      "owner",
					      "noowner",
					      "group",
					      "nogroup",
					      "_netdev",
					      "nofail",
					      "loop",
					      "loop=*",
					      "[xX]-*",
					      "comment=*",
					      "helper=*",
					      "uhelper=*",
					      "fsname=*",
					      "subtype=*",
					      "default_permissions",
					      "user_id=*",
					      "group_id=*",
					      "seclabel",
					      "norelatime",
					      "nostrictatime",
					      "diratime",
					      "nodiratime",
					      "lazytime",
					      "nolazytime",
					      "iversion",
					      "noiversion",
					      "mand",
					      "nomand",
					      "silent",
					      "loud",
					      "symfollow",
					      NULL };

static const char *const access_times[] = { "noatime", "atime", "relatime", "strictatime", NULL };

static bool is_one_of(const char *option, const char *const *patterns)
{
	while (*patterns && fnmatch(*patterns, option, 0) != 0)
		patterns++;
	return *patterns != NULL;
}

static int pass_on(struct fuse_cli *c, const char *option)
{
	const size_t have = strlen(c->kernel_opts), left = sizeof(c->kernel_opts) - have;

	if ((size_t)snprintf(c->kernel_opts + have, left, "%s%s", have ? "," : "", option) < left)
		return EXIT_OK;
	fuse_complain(c, "too many mount options");
	return EXIT_USAGE;
}

int fuse_generic_option(struct fuse_cli *c, const char *option)
{
	/* libfuse cannot set it, and setting it afterwards would miss the copies in other mount namespaces. */
	if (strcmp(option, "nosymfollow") == 0) {
		fuse_complain(c, "the option nosymfollow is not supported; set it on a bind mount of the datastore");
		return EXIT_FAILED;
	}
	if (is_one_of(option, for_libfuse))
		return pass_on(c, option);
	if (is_one_of(option, access_times))
		c->noatime = strcmp(option, "noatime") == 0;
	else if (!is_one_of(option, without_effect) && !c->unknown_option)
		c->unknown_option = option;
	return EXIT_OK;
}

int fuse_settle_generic_options(struct fuse_cli *c)
{
	if (c->unknown_option && !c->sloppy) {
		fuse_complain(c, "unknown mount option \"%s\"", c->unknown_option);
		return EXIT_FAILED;
	}
	return c->noatime ? pass_on(c, "noatime") : EXIT_OK;
}
