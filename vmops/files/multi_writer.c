/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmops/files/multi_writer.h"

#include <sys/stat.h>

#include "vmops/private.h"

int multi_writer_check_cluster(const struct vm_env *env, struct err *err)
{
	return vm_capability_require(env, VM_CAP_MULTI_WRITER, "a multi-writer disk", err);
}

static int check_place(const struct hv_machine *m, const struct hv_drive *d, struct err *err)
{
	const struct snap_store_ops *ops = m->store->ops;
	struct stat vmx, disk;

	if (stat(m->vmx_path, &vmx) || stat(d->path, &disk))
		return err_sys(err, errno, "cannot examine %s", d->path);
	if (!ops->vmfs_version || !ops->vmfs_version(m->store, d->path))
		return err_set(err, ERR_REFUSED,
			       "a multi-writer disk must be on a VMFS datastore; move the VM and the disk to one");
	if (vmx.st_dev != disk.st_dev)
		return err_set(err, ERR_REFUSED,
			       "a multi-writer disk must be on the datastore of its VM; move the VM there first");
	return 0;
}

int multi_writer_check_disk(const struct vm_env *env, const struct hv_machine *m, const struct hv_drive *d,
			    struct err *err)
{
	int r = multi_writer_check_cluster(env, err);

	if (!r)
		r = check_place(m, d, err);
	if (!r)
		r = snap_multi_writer_check(m->store, d->path, NULL, err);
	if (r)
		err_wrap(err, "%s", d->node);
	return r;
}

int multi_writer_refuse(const struct hv_machine *m, const char *action, const char *remedy, struct err *err)
{
	const struct hv_drive *d = hv_machine_multi_writer(m);

	if (!d)
		return 0;
	return err_set(err, ERR_REFUSED, "cannot %s the VM: %s is a multi-writer disk; %s", action, d->node, remedy);
}

int multi_writer_refuse_halt(const struct hv_machine *m, const char *action, struct err *err)
{
	return multi_writer_refuse(
		m, action, "the guest would continue with cluster locks that it has lost, so shut it down instead",
		err);
}
