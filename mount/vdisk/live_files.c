/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Which files a disk in use lies in: nobody else may write to them, or remove them. */
#include "mount/vdisk/vdisk_live_priv.h"

#include <unistd.h>

#include "common/mem.h"
#include "common/str.h"

#define CLOSE_ATTEMPTS 100u
#define CLOSE_PAUSE_US 20000u

struct files { struct live *l; struct live_file *file; size_t n; int r; struct err *err; };

static bool add_file(void *ctx, unsigned link, const char *path, bool fixed)
{
	struct files *f = ctx;
	struct live_file *p;
	struct vmfs_inode *inode;

	if (!f->l->store->ops->local(f->l->store, path))
		return true;            /* another volume's: it's kept there while it's open */
	p = mem_realloc(f->file, (f->n + 1) * sizeof(*p));
	if (!p) {
		f->r = err_set(f->err, ERR_NOMEM, "files");
		return false;
	}
	f->file = p;
	f->r = vmfs_path_lookup(f->l->fs, path, true, &inode, f->err);
	if (f->r)
		return false;
	p[f->n++] = (struct live_file){ vmfs_inode_id(inode), vdisk_live_place(f->l->fs, path), fixed ? inode : NULL,
					fixed, link };
	if (fixed)
		vmfs_pin(inode);
	else
		vmfs_iput(inode, 1);
	return true;
}

void live_free_files(struct live_file *file, size_t n)
{
	for (size_t i = 0; i < n; i++) {
		mem_free(file[i].place);
		if (file[i].pinned)
			vmfs_unpin(file[i].inode);
		if (file[i].inode)
			vmfs_iput(file[i].inode, 1);
	}
	mem_free(file);
}

int live_note_files(struct live *l, struct snap_disk *disk, struct err *err)
{
	struct files f = { .l = l, .err = err };
	struct live_file *old;
	size_t n;

	if (!l->host)
		f.r = snap_disk_files(disk, add_file, &f, err) ?: f.r;
	if (f.r) {
		live_free_files(f.file, f.n);
		return f.r;
	}
	pthread_mutex_lock(&l->mtx);
	old = l->file;
	n = l->nfiles;
	l->file = f.file;
	l->nfiles = f.n;
	pthread_mutex_unlock(&l->mtx);
	live_free_files(old, n);
	return 0;
}

int live_check_same(struct live *l, struct snap_disk *disk, struct err *err)
{
	struct files f = { .l = l, .err = err };
	int r = l->host ? 0 : snap_disk_files(disk, add_file, &f, err) ?: f.r;

	for (size_t i = 0; i < f.n && !r; i++) {
		bool known = !f.file[i].inode;

		for (size_t k = 0; k < l->nfiles && !known; k++)
			known = l->file[k].inode && l->file[k].id == f.file[i].id;
		if (!known)
			r = err_set(err, ERR_BUSY, "%s: the disk in use was renamed, and this is a different disk", l->path);
	}
	live_free_files(f.file, f.n);
	return r;
}

int live_note_raw(struct live *l, struct err *err)
{
	struct files f = { .l = l, .err = err };

	add_file(&f, 0, l->path, true);
	l->file = f.file;
	l->nfiles = f.n;
	return f.r;
}

void live_unpin(struct live *l, int link)
{
	for (size_t i = 0; i < l->nfiles; i++) {
		struct live_file *f = &l->file[i];
		/* Merging a link without CBT ends the tracking of its parent. */
		const bool parents_cbt = (int)f->link + 1 == link && f->place && str_ends_nocase(f->place, "-ctk.vmdk");

		if (f->pinned && (link < 0 || f->link == (unsigned)link || parents_cbt)) {
			f->pinned = false;
			vmfs_unpin(f->inode);
		}
	}
}

/* Of the first extent of @link. */
static unsigned count_opens(const struct live *l, unsigned link)
{
	for (size_t i = 0; l->names.count_opens && i < l->nfiles; i++)
		if (l->file[i].link == link && l->file[i].inode)
			return l->names.count_opens(l->names.ctx, l->file[i].id);
	return 0;
}

/* The wait is for brief readers such as the inventory, and for the kernel, which reports a close() late. */
int live_check_readers(struct live *l, unsigned link, struct err *err)
{
	struct snap_link_info parent;
	int r;

	for (unsigned attempt = 0; attempt < CLOSE_ATTEMPTS; attempt++) {
		if (count_opens(l, link - 1) <= count_opens(l, link))
			return 0;
		usleep(CLOSE_PAUSE_US);
	}
	r = snap_disk_link(l->disk, link - 1, &parent, err);
	if (r)
		return r;
	return err_set(err, ERR_BUSY, "%s is being read; stop the VM, overlay or program that is using it", parent.path);
}

bool vdisk_live_has(struct vdisk *d, uint32_t id, bool *written)
{
	struct live *l = live_of(d);
	bool has = false;

	pthread_mutex_lock(&l->mtx);
	*written = false;
	for (size_t i = 0; i < l->nfiles; i++) {
		if (!l->file[i].inode || l->file[i].id != id)
			continue;
		has = true;
		/* the top's come last */
		*written = !l->p.read_only && l->file[i].link == l->file[l->nfiles - 1].link;
	}
	pthread_mutex_unlock(&l->mtx);
	return has;
}

void vdisk_live_each(struct vdisk *d, void (*fn)(void *ctx, uint32_t id), void *ctx)
{
	struct live *l = live_of(d);
	size_t n = 0;
	uint32_t *id;

	pthread_mutex_lock(&l->mtx);
	id = mem_calloc(l->nfiles + 1, sizeof(*id));
	for (size_t i = 0; id && i < l->nfiles; i++)
		if (l->file[i].inode)
			id[n++] = l->file[i].id;
	pthread_mutex_unlock(&l->mtx);
	for (size_t i = 0; i < n; i++)
		fn(ctx, id[i]);
	mem_free(id);
}

bool vdisk_live_clash(struct vdisk *a, struct vdisk *b)
{
	struct live *l = live_of(a);
	bool clash = false, wa, wb;

	if (l->p.multi_writer && live_of(b)->p.multi_writer)
		return false;
	for (size_t i = 0; !clash; i++) {
		uint32_t id = 0;
		bool there;

		pthread_mutex_lock(&l->mtx);
		there = i < l->nfiles;
		if (there)
			id = l->file[i].id;
		pthread_mutex_unlock(&l->mtx);
		if (!there)
			break;
		clash = vdisk_live_has(a, id, &wa) && vdisk_live_has(b, id, &wb) && (wa || wb);
	}
	return clash;
}
