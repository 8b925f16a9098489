/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Snapshots: new children. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/checked.h"
#include "common/log.h"
#include "common/mem.h"
#include "snapshot/chain/io/ctk.h"
#include "snapshot/chain/live/live.h"

#define MAX_NUMBER 999999u
/* Longest disk whose delta can be COWD, which may take its length and tables in 32-bit sectors. */
#define COWD_MAX_SECTORS (((uint64_t)1 << 32) - ((uint64_t)1 << 26))

char *stem_of(const char *path)
{
	char *s = name_with(path, "");
	size_t n = s ? strlen(s) : 0;

	if (n > 7 && s[n - 7] == '-' && strspn(s + n - 6, "0123456789") == 6)
		s[n - 7] = '\0';
	return s;
}

bool is_numbered(const char *child, const char *parent)
{
	MEM_AUTO char *a = stem_of(path_basename(child)), *b = stem_of(path_basename(parent));
	MEM_AUTO char *whole = name_with(path_basename(child), "");

	return a && b && whole && strcmp(a, b) == 0 && strcmp(a, whole) != 0;
}

struct numbers {
	const char *stem;               /* without directory */
	uint8_t used[(MAX_NUMBER + 8) / 8];
};

static bool note_number(void *ctx, const char *name)
{
	struct numbers *n = ctx;
	size_t k = strlen(n->stem);
	unsigned v;

	if (strncmp(name, n->stem, k) == 0 && name[k] == '-' &&
	    strspn(name + k + 1, "0123456789") == 6) {
		v = (unsigned)strtoul(name + k + 1, NULL, 10);
		n->used[v / 8] |= (uint8_t)(1u << v % 8);
	}
	return true;
}

char *next_child_name(struct snap_store *s, const char *path, unsigned *least, struct err *err)
{
	MEM_AUTO char *stem = stem_of(path), *dir = path_dirname(path);
	MEM_AUTO struct numbers *n = mem_zalloc(sizeof(*n));

	if (!stem || !dir || !n) {
		err_set(err, ERR_NOMEM, "%s", path);
		return NULL;
	}
	n->stem = path_basename(stem);
	if (s->ops->list(s, dir, note_number, n, err))
		return NULL;
	for (unsigned v = least ? *least : 1; v <= MAX_NUMBER; v++) {
		if (n->used[v / 8] & 1u << v % 8)
			continue;
		if (least)
			*least = v + 1;
		return str_fmt("%s-%06u.vmdk", stem, v);
	}
	err_set(err, ERR_NO_SPACE, "%s: all delta disk numbers are in use", path);
	return NULL;
}

char *link_hint(struct snap_store *s, const char *child, const char *parent)
{
	return ss_same_dir(s, child, parent) ? mem_strdup(path_basename(parent)) : snap_full_name(s, parent);
}

static int make_extent(struct snap_store *s, const char *path, bool se, uint64_t sectors,
		       struct err *err)
{
	struct snap_file *f;
	int r = sf_open(s, path, SNAP_WRITE | SNAP_CREATE, &f, err);

	if (r)
		return r;
	r = se ? ext_se_make(f, sectors, err) : ext_cowd_make(f, sectors, err);
	if (!r)
		r = sf_order(f, err);
	sf_close(f);
	if (r)
		(void)s->ops->unlink(s, path, NULL);
	return r;
}

/* The parent tracks changes: so does the child. */
static int make_tracking(struct snap_store *s, const char *path, const struct ctk *parent, struct vmdk_desc *d,
			 struct err *err)
{
	MEM_AUTO char *ctk = ctk_name(path);
	struct ctk_stamp stamp;
	const bool has_stamp = !ctk_stamp_take(s, path, d, false, true, &stamp);
	int r = ctk ? ctk_make(s, ctk, d, parent, has_stamp ? &stamp : NULL, err) : err_set(err, ERR_NOMEM, "%s", path);

	if (r == -ENOSPC) {
		log_warn("vmdk", "%s: CBT is off, because the datastore has no space for its file", path);
		return 0;
	}
	if (!r)
		r = vmdk_desc_set(d, "version", "3", err);
	if (!r)
		r = vmdk_desc_set(d, "changeTrackPath", path_basename(ctk), err);
	return r;
}

static int stage_descriptor(const struct begun *b, const struct vmdk_desc *d, struct err *err)
{
	MEM_AUTO char *text = NULL;
	size_t len;
	const int r = vmdk_desc_text(d, &text, &len, err);

	return r ? r : ss_replace_ordered(b->s, b->part, text, len, err);
}

/* ESXi does not mix delta formats in a chain, and creates only seSparse on VMFS-6. */
static bool use_sesparse(struct snap_store *s, const struct vmdk_desc *parent, const char *path, uint64_t sectors,
			 enum snap_format format)
{
	if (format == SNAP_F_SESPARSE || format == SNAP_F_COWD)
		return format == SNAP_F_SESPARSE;
	if (sectors > COWD_MAX_SECTORS || parent->ext[0].type == VMDK_X_SESPARSE)
		return true;
	return parent->ext[0].type != VMDK_X_VMFS_SPARSE && s->ops->vmfs_version && s->ops->vmfs_version(s, path) >= 6;
}

int snap_make_child(struct snap_store *s, const char *parent, struct link *pl, const char *path,
		    uint64_t sectors, const struct snap_snapshot_params *p, struct err *err)
{
	bool se = use_sesparse(s, &pl->desc, path, sectors, p->format);
	MEM_AUTO char *hint = p->clone_of ? mem_strdup(p->clone_of) : link_hint(s, path, parent);
	MEM_AUTO char *ext = name_with(path, se ? "-sesparse.vmdk" : "-delta.vmdk");
	struct vmdk_extent x = { .type = se ? VMDK_X_SESPARSE : VMDK_X_VMFS_SPARSE,
				 .sectors = sectors };
	struct vmdk_desc_new n = { .type = se ? VMDK_T_SESPARSE : VMDK_T_VMFS_SPARSE, .ext = &x,
				   .next = 1, .parent = &pl->desc, .parent_hint = hint };
	struct vmdk_desc d = { 0 };
	uint8_t random[32];
	struct begun b;
	int r = hint && ext ? snap_random(random, sizeof(random), err) :
			      err_set(err, ERR_NOMEM, "%s", path);

	if (!r && !p->clone_of)         /* the snapshot could never be consolidated */
		r = link_check_writable(pl, err);
	if (!r && p->clone_of && !p->unclean)
		r = link_check_filters(pl, err);
	if (!r && pl->desc.type == VMDK_T_RDMP)
		r = err_set(err, ERR_REFUSED, "%s: a physical-mode raw device mapping supports no snapshots", parent);
	if (r)
		return r;
	x.file = (char *)(uintptr_t)path_basename(ext);
	n.random = random;
	r = vmdk_desc_make(&n, &d, err);
	if (!r && p->clone_of)
		r = vmdk_desc_set_uuid(&d, random + 16, err);
	if (!r && link_is_unclean(pl))
		r = vmdk_desc_set(&d, KEY_UNCLEAN_PARENT, "1", err);
	if (!r)
		r = begun_take(s, path, &b, err);
	if (r) {
		vmdk_desc_fini(&d);
		return r;
	}
	r = make_extent(s, ext, se, d.sectors, err);
	if (!r && pl->ctk)
		r = make_tracking(s, path, pl->ctk, &d, err);
	if (!r)
		r = stage_descriptor(&b, &d, err);
	vmdk_desc_fini(&d);
	return begun_end(&b, r, false, err);
}

static bool has_usable_id(struct ctk *c)
{
	struct ctk_id id;
	bool trusted;

	return ctk_id(c, &id) && !ctk_trusts(c, id.seq, &trusted, NULL) && trusted;
}

/* After a crash what the disk holds gets a change id when it's opened for writing: once it's frozen, nobody does. */
static int open_parent(struct snap_store *s, const char *path, struct snap_disk **d, struct err *err)
{
	struct link *l;
	int r = snap_disk_open(s, path, 0, d, err);

	if (r || !disk_top(*d)->ctk || has_usable_id(disk_top(*d)->ctk))
		return r;
	(void)snap_disk_close(*d, NULL);
	if (!link_open(s, path, LINK_WRITE, &l, NULL)) {        /* otherwise the next backup is a full one */
		ctk_preload(l->ctk);
		(void)link_close(l, NULL);
	}
	return snap_disk_open(s, path, 0, d, err);
}

unsigned snap_chain_deltas(struct snap_store *s, const char *path)
{
	char *at = mem_strdup(path), *parent;
	unsigned deltas = 0;

	while (at && deltas < SNAP_MAX_LINKS && !link_parent(s, at, &parent, NULL) && parent) {
		mem_free(at);
		at = parent;
		deltas++;
	}
	mem_free(at);
	return deltas;
}

char *snap_chain_warning(struct snap_store *s, const char *path)
{
	const unsigned deltas = snap_chain_deltas(s, path);

	return deltas < SNAP_ESXI_MAX_LINKS ? NULL :
	       str_fmt("%s: the chain has %u delta disks, but ESXi accepts only %u; delete snapshots before using it there",
		       path_basename(path), deltas, SNAP_ESXI_MAX_LINKS - 1);
}

static int note_clone(struct snap_store *s, const char *path, const struct snap_snapshot_params *p, struct err *err)
{
	int r = p->clone_as ? clones_note(s, path, p->clone_as, err) : 0;

	if (r != -EROFS && r != -EACCES)
		return r;
	err_clear(err);                 /* then its parent can't be changed so easily, either */
	return 0;
}

static int snapshot(struct snap_store *s, const char *path, const struct snap_snapshot_params *p,
		    char **child, struct err *err)
{
	struct snap_disk *d;
	struct link *l;
	int r = p->clone_of ? 0 : left_sweep(s, path, err);     /* others' disks are theirs */
	MEM_AUTO char *name = r ? NULL : p->path ? mem_strdup(p->path) : next_child_name(s, path, NULL, err);

	if (r)
		return r;
	if (!name)
		return p->path ? err_set(err, ERR_NOMEM, "%s", path) : -ENOSPC;
	if (p->clone_of && is_numbered(name, path) && ss_same_dir(s, name, path))
		return err_set(err, ERR_REFUSED, "the name %s is reserved for snapshots of %s; choose another", name, path);
	r = name_is_free(s, name, err);
	if (!r)
		r = p->clone_of ? snap_disk_open(s, path, p->unclean ? SNAP_OPEN_UNCLEAN : 0, &d, err) :
				  open_parent(s, path, &d, err);
	if (r)
		return r;
	l = disk_top(d);
	if (d->n == SNAP_MAX_LINKS)
		r = err_set(err, ERR_UNSUPPORTED, "%s: the chain has reached the limit of %u disks; consolidate it first", path, d->n);
	else if (p->bytes && (p->bytes % VMDK_SECTOR || p->bytes / VMDK_SECTOR > VMDK_MAX_SECTORS ||
			      p->bytes < snap_disk_bytes(d)))
		r = err_set(err, ERR_INVALID, "invalid delta disk size of %llu bytes; its parent has %llu",
			    (unsigned long long)p->bytes, (unsigned long long)snap_disk_bytes(d));
	else if (l->desc.type == VMDK_T_STREAM)
		r = err_set(err, ERR_UNSUPPORTED, "cannot snapshot %s: it is streamOptimized; convert it to thin first", path);
	else
		r = note_clone(s, path, p, err);
	if (!r)
		r = snap_make_child(s, path, l, name, p->bytes ? p->bytes / VMDK_SECTOR : l->desc.sectors, p, err);
	if (!r)                         /* until now others could take it for one that is gone */
		r = note_clone(s, path, p, err);
	(void)snap_disk_close(d, NULL);
	if (!r && child) {
		*child = name;
		name = NULL;
	}
	return r;
}

int snap_snapshot(struct snap_store *s, const char *path, const struct snap_snapshot_params *p,
		  char **child, struct err *err)
{
	struct snap_anchor anchor;
	int r;

	snap_anchor_begin(&anchor, p->path ? p->path : path);
	r = snapshot(s, path, p, child, err);
	snap_anchor_end(&anchor);
	return r;
}
