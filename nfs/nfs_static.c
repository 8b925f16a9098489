/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The static programs cannot resolve the name of a server. */
#include "nfs/nfs.h"

static int refuse(const struct nas_url *url, struct err *err)
{
	return err_set(err, ERR_UNSUPPORTED, "cannot open %s: the static programs have no NFS; install the packages",
		       url->text);
}

int nas_open(const struct nas_url *url, const struct nas_params *params, struct vmfs_fs **fs, struct err *err)
{
	(void)params;
	(void)fs;
	return refuse(url, err);
}

int nas_qualify(const struct nas_url *url, nas_verdict_fn *verdict, void *ctx, struct err *err)
{
	(void)verdict;
	(void)ctx;
	return refuse(url, err);
}
