/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A flat base disk that was extended below a snapshot gets its former capacity back.  Its file is not changed. */
#include <inttypes.h>

#include "common/mem.h"
#include "snapshot/chain/repair.h"

struct larger {
	struct snap_store *s;
	uint64_t bytes;
	char *path;
};

static bool find_larger(void *ctx, const char *child)
{
	struct larger *l = ctx;
	uint64_t bytes;

	if (snap_disk_read_bytes(l->s, child, &bytes, NULL) || bytes <= l->bytes)
		return true;
	l->path = mem_strdup(child);
	return false;
}

static int shrink(struct link *p, uint64_t sectors, struct err *err)
{
	struct vmdk_extent x = p->desc.ext[0];
	MEM_AUTO char *file = mem_strdup(x.file);
	MEM_AUTO char *adapter = mem_strdup(vmdk_desc_get(&p->desc, "ddb.adapterType") ?: "lsilogic");
	int r;

	if (!file || !adapter)
		return err_set(err, ERR_NOMEM, "%s", p->path);
	x.file = file;
	x.sectors = sectors;
	r = vmdk_desc_set_extents(&p->desc, &x, 1, err);
	if (!r)
		r = vmdk_desc_set_adapter(&p->desc, adapter, err);
	if (!r)
		r = link_write_desc(p, err);
	return r;
}

int repair_parent_size(struct repair *m, const struct link *c, struct link *p, struct err *err)
{
	const uint64_t was = p->desc.sectors * VMDK_SECTOR, bytes = c->desc.sectors * VMDK_SECTOR;
	const enum vmdk_ext_type type = p->desc.ext[0].type;
	struct larger other = { .s = m->s, .bytes = bytes };
	MEM_AUTO char *user = NULL;
	int r;

	if (was <= bytes)
		return 0;
	if (p->desc.next != 1 || (type != VMDK_X_VMFS && type != VMDK_X_FLAT))
		return err_set(err, ERR_REFUSED,
			       "cannot repair %s: its parent %s is larger and not a single flat file; 'vdisk convert' "
			       "copies the chain at the size of the child",
			       c->path, p->path);
	r = snap_children(m->s, p->path, find_larger, &other, err);
	user = other.path;
	if (!user && m->vm_of_disk)
		user = m->vm_of_disk(m->s, p->path);
	if (!r && user)
		r = err_set(err, ERR_REFUSED,
			    "cannot repair %s: its parent %s is larger, and %s uses it at that size; 'vdisk convert' "
			    "copies the chain at the size of the child",
			    c->path, p->path, user);
	if (!r)
		r = link_check_writable(p, err);
	if (!r)
		r = shrink(p, c->desc.sectors, err);
	if (!r)
		repair_report(m,
			      "%s: reduced the capacity from %" PRIu64 " to %" PRIu64
			      " bytes, as in its child %s; the data file is unchanged",
			      p->path, was, bytes, c->path);
	return r;
}
