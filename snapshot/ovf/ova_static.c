/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* For the static programs, which have neither libxml2 nor libarchive. */
#include "snapshot/snapshot.h"

static int left_out(const char *path, struct err *err)
{
	return err_set(err, ERR_UNSUPPORTED,
		       "%s: the static programs leave out OVA and OVF; use a full build, or tar and 'vdisk convert'",
		       path);
}

int snap_ova_export(struct snap_store *from, const char *vmx, const char *ova, const struct progress *progress,
		    struct err *err)
{
	(void)from;
	(void)vmx;
	(void)progress;
	return left_out(ova, err);
}

int snap_ova_import(const struct snap_ova_params *p, char **vmx, struct err *err)
{
	*vmx = NULL;
	return left_out(p->from, err);
}
