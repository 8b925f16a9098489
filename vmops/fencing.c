/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Whether the storage of a VM keeps a second writer out (doc/locking.md 2.11, 2.12). */
#include <stdlib.h>
#include <string.h>

#include "vmops/private.h"

#define MAX_CHAIN 1024u /* ends a loop of parents */

struct survey {
	const char *const *control_dirs;
	const struct hv_machine *m;
	bool waived;  /* the administrator has restricted the VM to this host */
	bool written; /* the guest writes to the current disk of the chain */
	char parent[PATH_MAX];
	struct err *err;
	int result;
};

static void check_file(struct survey *s, const char *path)
{
	char real[PATH_MAX];
	struct err why;

	if (s->result || !realpath(path, real))
		return;
	s->result = snap_share_check_users(real, &why);
	if (s->result)
		s->result = err_set(s->err, ERR_BUSY, "%s", why.msg);
	else if (!s->waived)
		s->result = snap_share_check_locks(real, s->err);
}

static void check_extent(void *survey, const struct snap_extent_info *x)
{
	struct survey *s = survey;

	path_format(s->parent, "%s", x->parent ?: "");
	if (x->path && s->written)
		check_file(s, x->path);
	/* A mapping under a snapshot counts too, because a consolidation writes to it. */
	if (x->path && x->mapping && !s->waived && !s->result)
		s->result = mnt_rdm_check_fencing(s->control_dirs, x->path, s->err);
}

/* A descriptor that cannot be read is reported when the disk is opened. */
static void check_disk(struct survey *s, const struct hv_drive *d)
{
	char path[PATH_MAX];

	path_format(s->parent, "%s", d->path);
	for (unsigned depth = 0; depth < MAX_CHAIN && *s->parent && !s->result; depth++) {
		strcpy(path, s->parent);
		*s->parent = '\0';
		s->written = !depth;
		(void)snap_disk_read_extents(s->m->store, path, check_extent, s, NULL);
	}
	if (s->result)
		err_wrap(s->err, "%s", d->node);
}

static int check_storage(struct survey *s, const struct hv_drive *only)
{
	if (!only)
		check_file(s, s->m->vmx_path);
	for (const struct hv_drive *d = s->m->drives; d < s->m->drives + s->m->n_drives && !s->result; d++)
		if (d->kind == HV_DRIVE_DISK && (!only || d == only))
			check_disk(s, d);
	return s->result;
}

int vm_fencing_check(const char *const *control_dirs, const struct hv_machine *m, struct err *err)
{
	struct survey s = { .control_dirs = control_dirs, .m = m, .err = err };

	return check_storage(&s, NULL);
}

int vm_fencing_require(const char *const *control_dirs, const struct hv_machine *m, const struct hv_drive *only,
		       struct err *err)
{
	char host[HOST_NAME_MAX + 1];
	struct err why;
	struct survey s = {
		.control_dirs = control_dirs,
		.m = m,
		.waived = snap_share_is_this_host(m->single_host),
		.err = &why,
	};
	const int r = check_storage(&s, only);

	if (r == -EPERM && *m->single_host)
		return err_set(err, ERR_REFUSED, "%s; run the VM on host %s, which " SNAP_KEY_SINGLE_HOST " names",
			       why.msg, m->single_host);
	if (r == -EPERM)
		return err_set(err, ERR_REFUSED,
			       "%s; if no other host uses this storage, add the VM setting " SNAP_KEY_SINGLE_HOST "=%s",
			       why.msg, vm_host_name(host));
	if (r)
		*err = why;
	return r;
}
