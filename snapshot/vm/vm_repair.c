/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What a VM's files say about a disk that is being repaired.  They are read leniently, because some may be lost. */
#include <string.h>
#include <strings.h>

#include "common/str.h"
#include "snapshot/chain/repair.h"
#include "snapshot/vm/vm.h"

struct search {
	struct snap_store *s;
	const char *disk;
	struct repair_hint *hint;
	char *vmsd_path;
	struct dict *vmsd;
};

static const char *disk_field(const struct search *f, unsigned snap, unsigned disk, const char *field)
{
	char key[64];

	return dict_get(f->vmsd, key_of(key, "snapshot%u.disk%u.%s", snap, disk, field));
}

static uint32_t snapshot_field(const struct search *f, unsigned snap, const char *field)
{
	char key[64];

	return dict_u32(f->vmsd, key_of(key, "snapshot%u.%s", snap, field));
}

/* Files may have been copied from elsewhere, so a name that leads nowhere is looked for in the disk's directory. */
static char *resolve(const struct search *f, const char *name)
{
	char *path = snap_resolve(f->s, f->vmsd_path, name);

	if (!path || ss_exists(f->s, path))
		return path;
	mem_free(path);
	return snap_resolve(f->s, f->vmsd_path, path_basename(name));
}

static bool is_the_disk(const struct search *f, const char *name)
{
	MEM_AUTO char *path = resolve(f, name);

	return path && ss_is_link(f->s, path, f->disk);
}

/* The disk at @node that snapshot @uid has frozen; NULL: none. */
static char *frozen_by(const struct search *f, uint32_t uid, const char *node)
{
	for (unsigned i = 0; uid && snapshot_field(f, i, "uid"); i++)
		for (unsigned k = 0; snapshot_field(f, i, "uid") == uid && disk_field(f, i, k, "fileName"); k++)
			if (strcasecmp(disk_field(f, i, k, "node") ?: "", node) == 0)
				return resolve(f, disk_field(f, i, k, "fileName"));
	return NULL;
}

/* True if a snapshot has frozen the disk. */
static bool ask_snapshots(const struct search *f)
{
	const char *name;

	for (unsigned i = 0; snapshot_field(f, i, "uid"); i++) {
		for (unsigned k = 0; (name = disk_field(f, i, k, "fileName")); k++) {
			if (!is_the_disk(f, name))
				continue;
			f->hint->ancestor =
				frozen_by(f, snapshot_field(f, i, "parent"), disk_field(f, i, k, "node") ?: "");
			return true;
		}
	}
	return false;
}

/* True if the VM uses the disk now, on top of a snapshot. */
static bool ask_config(const struct search *f)
{
	MEM_AUTO char *path = str_fmt("%.*s.vmx", (int)(strlen(f->vmsd_path) - strlen(".vmsd")), f->vmsd_path);
	struct dict *vmx = NULL;
	struct snap_vmx_drive d;

	if (!path || snap_vmx_read(f->s, path, &vmx, NULL))
		return false;
	for (size_t pos = 0; !f->hint->ancestor && snap_vmx_next_drive(vmx, &pos, &d);)
		if (is_the_disk(f, d.file))
			f->hint->ancestor = frozen_by(f, dict_u32(f->vmsd, "snapshot.current"), d.node);
	dict_free(vmx);
	return f->hint->ancestor != NULL;
}

static void find_rival(const struct search *f)
{
	const char *name;

	for (unsigned i = 0; snapshot_field(f, i, "uid"); i++)
		for (unsigned k = 0; !f->hint->rival && (name = disk_field(f, i, k, "fileName")); k++)
			if (is_numbered(name, f->disk))
				f->hint->rival = resolve(f, name);
}

static bool ask_vmsd(void *ctx, const char *name)
{
	struct search *f = ctx;
	MEM_AUTO char *path = str_ends_nocase(name, ".vmsd") ? snap_resolve(f->s, f->disk, name) : NULL;
	struct dict *vmsd = NULL;

	if (!path || snap_vmx_read(f->s, path, &vmsd, NULL))
		return true;
	f->vmsd_path = path;
	f->vmsd = vmsd;
	if (!ask_snapshots(f) && !ask_config(f))
		find_rival(f);
	dict_free(vmsd);
	if (f->hint->ancestor || f->hint->rival)
		f->hint->source = mem_strdup(path);
	return !f->hint->ancestor && !f->hint->rival;
}

static int find_hint(struct snap_store *s, const char *disk, struct repair_hint *hint, struct err *err)
{
	struct search f = { .s = s, .disk = disk, .hint = hint };
	MEM_AUTO char *dir = path_dirname(disk);

	return dir ? s->ops->list(s, dir, ask_vmsd, &f, err) : err_set(err, ERR_NOMEM, "%s", disk);
}

int snap_disk_repair_with_parent(struct snap_store *s, const char *path, const char *parent, snap_found *found,
				 void *ctx, uint64_t *mended, struct err *err)
{
	struct repair m = { .s = s, .found = found, .ctx = ctx, .find_hint = find_hint, .vm_of_disk = snap_vm_of_disk };
	const int r = repair_chain(&m, path, parent, err);

	*mended = m.mended;
	return r;
}

int snap_disk_repair(struct snap_store *s, const char *path, snap_found *found, void *ctx, uint64_t *mended,
		     struct err *err)
{
	return snap_disk_repair_with_parent(s, path, NULL, found, ctx, mended, err);
}
