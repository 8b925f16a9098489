/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* One link: a descriptor and its extents. */
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/chain/io/ctk.h"
#include "snapshot/chain/manage.h"
#include "snapshot/store/backup_link.h"

/* A file that is no descriptor: is there one that names it? */
static int no_descriptor(struct snap_store *s, const char *path, struct err *err)
{
	static const char *const part[] = { "-flat.vmdk", "-delta.vmdk", "-sesparse.vmdk" };

	for (size_t i = 0; i < ARRAY_LEN(part); i++) {
		size_t n = strlen(path), k = strlen(part[i]);
		MEM_AUTO char *desc = n > k && strcmp(path + n - k, part[i]) == 0 ?
				      str_fmt("%.*s.vmdk", (int)(n - k), path) : NULL;

		if (desc && ss_exists(s, desc))
			return err_set(err, ERR_INVALID, "this is an extent; use its descriptor, %s", desc);
		if (desc)
			return err_set(err, ERR_INVALID, "not a disk descriptor but an extent; recreate its descriptor with "
				       "'vdisk check --repair %s'", desc);
	}
	return err_set(err, ERR_INVALID, "not a disk descriptor, which has at most %zu bytes", VMDK_DESC_MAX);
}

int desc_load(struct snap_store *s, const char *path, struct vmdk_desc *d, bool *embedded,
	      struct err *err)
{
	MEM_AUTO char *text = NULL, *mark = NULL;
	struct snap_file *f;
	uint8_t magic[4];
	uint64_t size = 0;
	size_t len = 0;
	int r = sf_open(s, path, 0, &f, err);

	if (r == -ENOENT && (mark = adopted_name(path)) != NULL && ss_exists(s, mark))
		return desc_load(s, mark, d, embedded, err);
	if (r)
		return r;
	r = sf_read_padded(f, magic, sizeof(magic), 0, err);
	*embedded = !r && memcmp(magic, "KDMV", 4) == 0;
	if (!r)
		r = sf_size(f, &size, err);
	if (!r && !*embedded && (size > VMDK_DESC_MAX || memcmp(magic, "COWD", 4) == 0))
		r = no_descriptor(s, path, err);
	if (!r && *embedded)
		r = kdmv_read_desc(f, &text, &len, err);
	else if (!r)
		r = sf_read_text(f, size, &text, &len, err);
	sf_close(f);
	if (r == -ESTALE && !*embedded)         /* another host has replaced it */
		r = ss_read_file(s, path, VMDK_DESC_MAX, &text, &len, err);
	if (!r)
		r = vmdk_desc_parse(text, len, d, err);
	if (r)
		err_wrap(err, "%s", path);
	return r;
}

int desc_store(struct snap_store *s, const char *path, const struct vmdk_desc *d, bool embedded,
	       struct err *err)
{
	MEM_AUTO char *text = NULL;
	struct snap_file *f;
	size_t len;
	int r = vmdk_desc_text(d, &text, &len, err);

	if (r || !embedded)
		return r ? r : ss_replace_file(s, path, text, len, err);
	r = sf_open(s, path, SNAP_WRITE, &f, err);
	if (r)
		return r;
	r = kdmv_write_desc(f, text, len, err);
	if (!r)
		r = sf_flush(f, err);
	sf_close(f);
	return r;
}

int link_write_desc(struct link *l, struct err *err)
{
	MEM_AUTO char *text = NULL;
	size_t len;
	int r = l->ctk && l->write ? ctk_renew(l->ctk, l->desc.cid, err) : 0;

	if (r)
		return r;
	if (!l->embedded || !l->n)
		return desc_store(l->store, l->path, &l->desc, l->embedded, err);
	r = vmdk_desc_text(&l->desc, &text, &len, err);
	if (!r)
		r = kdmv_write_desc(l->ext[0]->file, text, len, err);
	return r ? r : sf_flush(l->ext[0]->file, err);
}

int link_renew(struct link *l, struct err *err)
{
	uint8_t random[16];
	int r;

	if (l->renewed)
		return 0;
	r = snap_random(random, sizeof(random), err);
	if (!r)
		r = vmdk_desc_set_content_id(&l->desc, random, err);
	if (!r)
		r = link_write_desc(l, err);
	l->renewed = !r;
	return r;
}

static int open_by_type(struct link *l, struct snap_file *f, const struct vmdk_extent *x, bool write,
			struct ext **e, struct err *err)
{
	const unsigned flags = (write ? EXT_WRITE : 0u) | (l->unclean ? EXT_UNCLEAN : 0u) | (l->salvage ? EXT_SALVAGE : 0u);

	switch (x->type) {
	case VMDK_X_BACKUP:
	case VMDK_X_FLAT: case VMDK_X_VMFS: case VMDK_X_RDM: return ext_flat_open(f, x, flags, e, err);
	case VMDK_X_VMFS_SPARSE: return ext_cowd_open(f, x, flags, e, err);
	case VMDK_X_SESPARSE: return ext_se_open(f, x, flags, e, err);
	case VMDK_X_SPARSE: return ext_kdmv_open(f, x, flags, e, err);
	case VMDK_X_ZERO: return ext_zero_open(x, e, err);
	case VMDK_X_RAW: break;
	}
	return err_set(err, ERR_UNSUPPORTED, "an extent of type %s is a device, which is not supported",
		       vmdk_ext_type_to_str(x->type));
}

/* Salvage: an extent that cannot be opened is skipped as a whole.  Takes *path over. */
static int skip_extent(struct link *l, const struct vmdk_extent *x, bool missing, char **path, struct ext **e,
		       struct err *err)
{
	const struct damage d = { .file = *path, .sector = l->start[l->n], .n = x->sectors, .unreadable = true,
				  .loss = l->desc.has_parent ? SNAP_LOSS_STALE : SNAP_LOSS_ZEROED,
				  .why = missing ? "the file is missing" : "the file's header or directory is unusable" };
	int r = damage_add(&l->damage, &d, err) ?: ext_zero_open(x, e, err);

	if (!r) {
		(*e)->path = *path;
		*path = NULL;
	}
	return r;
}

static int open_file(struct link *l, const struct vmdk_extent *x, const char *path, unsigned flags, struct snap_file **f,
		     struct err *err)
{
	if (x->type == VMDK_X_BACKUP)
		return backup_link_open(l->store, path, flags, x->sectors * VMDK_SECTOR, f, err);
	return sf_open(l->store, path, flags, f, err);
}

static int open_extent(struct link *l, const struct vmdk_extent *x, struct ext **e, struct err *err)
{
	bool write = l->write && x->access == VMDK_RW;
	unsigned flags = (l->look ? SNAP_LOOK : SNAP_CONTENT) | (write ? SNAP_WRITE : 0u) |
			 (x->type == VMDK_X_RDM ? SNAP_LUN : 0u);
	struct snap_file *f = NULL;
	char *path = NULL;
	int r = 0;

	if (x->access == VMDK_NOACCESS)
		return err_set(err, ERR_UNSUPPORTED, "%s: extent with access NOACCESS", l->path);
	if (x->type != VMDK_X_ZERO && x->type != VMDK_X_RAW) {
		path = l->embedded ? mem_strdup(l->path) : snap_resolve(l->store, l->path, x->file);
		r = path ? open_file(l, x, path, flags, &f, err) :
			   err_set(err, ERR_NOMEM, "%s", l->path);
		if (r == -ENOENT && !l->embedded) {
			char *moved = renamed_extent(l->store, l->path, x->file);

			if (moved) {
				mem_free(path);
				path = moved;
				r = open_file(l, x, path, flags, &f, err);
			}
		}
	}
	if (!r) {
		r = open_by_type(l, f, x, write, e, err);
		if (r) {
			err_wrap(err, "%s", path ? path : l->path);
			if (r == -EUCLEAN)
				err_wrap(err, "damaged disk (" SALVAGE_ADVICE ")");
			sf_close(f);
		} else {
			(*e)->path = path;
			path = NULL;
		}
	}
	if (l->salvage && path && (r == -ENOENT || copier_is_bad_data(r)))
		r = skip_extent(l, x, r == -ENOENT, &path, e, err);
	mem_free(path);
	return r;
}

static int open_extents(struct link *l, struct err *err)
{
	struct vmdk_desc *d = &l->desc;
	int r = 0;

	l->ext = mem_calloc(d->next, sizeof(struct ext *));
	l->start = mem_calloc(d->next + 1, sizeof(*l->start));
	if (!l->ext || !l->start)
		return err_set(err, ERR_NOMEM, "%s", l->path);
	if (l->embedded && d->next != 1)
		return err_set(err, ERR_CORRUPT, "%s: %zu extents in an embedded descriptor", l->path,
			       d->next);
	for (size_t i = 0; i < d->next && !r; i++) {
		r = open_extent(l, &d->ext[i], &l->ext[i], err);
		l->start[i + 1] = l->start[i] + d->ext[i].sectors;
		l->n += !r;
	}
	return r;
}

int link_check_writable(const struct link *l, struct err *err)
{
	return !l->desc.filtered ? 0 :
	       err_set(err, ERR_UNSUPPORTED, "cannot modify %s: it uses VMware I/O filters or sidecars (descriptor version %u), "
		       "which would miss the change; use a copy made with 'vdisk clone'", l->path, l->desc.version);
}

int link_open(struct snap_store *s, const char *path, unsigned flags, struct link **out,
	      struct err *err)
{
	struct link *l = mem_zalloc(sizeof(*l));
	int r;

	if (!l)
		return err_set(err, ERR_NOMEM, "%s", path);
	l->store = s;
	l->write = flags & LINK_WRITE;
	l->look = flags & LINK_LOOK;
	l->unclean = (flags & LINK_UNCLEAN) || s->accepts_unclean;
	l->salvage = flags & LINK_SALVAGE;
	l->path = mem_strdup(path);
	r = l->path ? desc_load(s, path, &l->desc, &l->embedded, err) :
		      err_set(err, ERR_NOMEM, "%s", path);
	if (!r && l->write)
		r = link_check_writable(l, err);
	if (!r && !(flags & LINK_NO_EXTENTS))
		r = open_extents(l, err);
	if (!r && l->salvage)
		r = link_prepare_salvage(l, err);
	if (!r && !(flags & (LINK_NO_EXTENTS | LINK_LOOK | LINK_SALVAGE)))
		r = ctk_open(l, err);
	if (r) {
		(void)link_close(l, NULL);
		return r;
	}
	*out = l;
	return 0;
}

int link_shut(struct link *l, struct err *err)
{
	int r = 0, one;

	for (size_t i = 0; i < l->n; i++) {
		one = l->ext[i]->ops->close(l->ext[i], r ? NULL : err);
		r = r ? r : one;
	}
	if (!r && l->n)
		ctk_seal(l);
	one = ctk_close(l->ctk, r == 0, r ? NULL : err);
	l->n = 0;
	l->ctk = NULL;
	return r ? r : one;
}

int link_close(struct link *l, struct err *err)
{
	int r = link_shut(l, err);

	mem_free(l->ext);
	mem_free(l->start);
	mem_free(l->damage.v);
	mem_free(l->skipped.v);
	vmdk_desc_fini(&l->desc);
	mem_free(l->path);
	mem_free(l);
	return r;
}

/* Only what would refuse a writer counts.  A missing or damaged extent can still be discarded. */
static int check_extent_unused(const struct link *l, const struct vmdk_extent *x, struct err *err)
{
	const unsigned flags = SNAP_WRITE | SNAP_CONTENT | (x->type == VMDK_X_RDM ? SNAP_LUN : 0u);
	MEM_AUTO char *path = l->embedded ? mem_strdup(l->path) : snap_resolve(l->store, l->path, x->file);
	struct snap_file *f;
	struct err why;
	int r;

	if (!path)
		return err_set(err, ERR_NOMEM, "%s", l->path);
	r = sf_open(l->store, path, flags, &f, &why);
	if (!r)
		sf_close(f);
	if (r == -EBUSY)
		return err_set(err, ERR_BUSY, "%s; stop the VM, overlay or program that is using it", why.msg);
	if (r != -EROFS && r != -EACCES)
		return 0;
	if (err)
		*err = why;
	return r;
}

int link_check_unused(struct snap_store *s, const char *path, struct err *err)
{
	struct link *l;
	int r = link_open(s, path, LINK_NO_EXTENTS, &l, err);

	if (r)
		return r;
	for (size_t i = 0; i < l->desc.next && !r; i++) {
		const struct vmdk_extent *x = &l->desc.ext[i];

		if (x->file && x->access == VMDK_RW && x->type != VMDK_X_RAW && x->type != VMDK_X_BACKUP)
			r = check_extent_unused(l, x, err);
	}
	(void)link_close(l, NULL);
	return r;
}

int link_flush(struct link *l, struct err *err)
{
	int r = 0;

	for (size_t i = 0; i < l->n && !r; i++)
		if (l->ext[i]->write)
			r = l->ext[i]->ops->flush(l->ext[i], err);
	return r;
}

int link_commit(struct link *l, struct err *err)
{
	int r = 0;

	for (size_t i = 0; i < l->n && !r; i++) {
		const struct ext_ops *ops = l->ext[i]->ops;

		if (l->ext[i]->write)
			r = (ops->commit ? ops->commit : ops->flush)(l->ext[i], err);
	}
	return r;
}

struct ext *link_ext(const struct link *l, uint64_t sector, uint64_t *start)
{
	size_t lo = 0, hi = l->n;

	while (hi - lo > 1) {
		size_t mid = lo + (hi - lo) / 2;

		if (l->start[mid] <= sector)
			lo = mid;
		else
			hi = mid;
	}
	*start = l->start[lo];
	return l->ext[lo];
}

int link_find(struct link *l, uint64_t sector, uint64_t max, struct ext_run *run, struct err *err)
{
	uint64_t start, end = l->visible ? l->visible : l->start[l->n];
	struct ext *e;
	int r;

	/* A parent may be shorter. */
	if (sector >= end) {
		*run = (struct ext_run){ .kind = EXT_ABSENT, .n = max };
		return 0;
	}
	max = min_u64(max, end - sector);
	if (l->skipped.n && link_skips(l, sector, &max, run))
		return 0;
	e = link_ext(l, sector, &start);
	r = e->ops->find(e, sector - start, min_u64(max, e->sectors - (sector - start)), run, err);
	if (r)
		err_wrap(err, "%s", e->path);
	return r;
}

bool link_is_flat(const struct link *l)
{
	for (size_t i = 0; i < l->n; i++)
		if (!l->ext[i]->flat)
			return false;
	return true;
}

bool link_is_buffered(const struct link *l)
{
	for (size_t i = 0; i < l->n; i++)
		if (l->ext[i]->file && l->ext[i]->file->ops->write_back)
			return true;
	return false;
}

uint32_t link_unit(const struct link *l)
{
	uint64_t bits = l->skipped.n ? 1 : MAP_REGION;

	for (size_t i = 0; i < l->n; i++) {
		if (!l->ext[i]->flat && l->ext[i]->grain > 1)
			bits |= l->ext[i]->grain;
		else if (!l->ext[i]->flat)
			bits |= 1;
		bits |= l->start[i];
	}
	return (uint32_t)(bits & -bits);
}
