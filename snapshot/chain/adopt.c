/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Disks of ESX 2 are files of raw bytes, which were called as the disk is.  Such a file becomes an extent, and the
 * disk gets a descriptor:
 *
 *	1. the descriptor is written to "NAME.vmdk.adopted~", which is held open
 *	2. the file becomes "NAME-flat.vmdk"
 *	3. the descriptor becomes "NAME.vmdk"
 *
 * Between 2 and 3 desc_load() reads the one of step 1, and who changes the disk next does step 3.
 */
#include <string.h>
#include <strings.h>

#include "common/mem.h"
#include "snapshot/chain/manage.h"

char *adopted_name(const char *path)
{
	return str_fmt("%s" ADOPTED_SUFFIX, path);
}

int adopt_recover(struct snap_store *s, const char *path, struct err *err)
{
	MEM_AUTO char *mark = adopted_name(path), *flat = name_with(path, "-flat.vmdk");
	struct snap_file *f;
	int r = mark && flat ? 0 : err_set(err, ERR_NOMEM, "%s", path);

	if (r || !ss_exists(s, mark))
		return r;
	r = sf_open(s, mark, SNAP_WRITE, &f, err);
	if (r == -EBUSY)
		return err_set(err, ERR_BUSY, "%s is being migrated by another process", path);
	if (r)
		return r == -ENOENT ? 0 : r;
	if (!ss_exists(s, path) && ss_exists(s, flat))
		r = s->ops->rename(s, mark, path, err);
	else
		r = s->ops->unlink(s, mark, err);
	sf_close(f);
	return r && r != -ENOENT ? r : ss_sync_dir_of(s, path, err);
}

struct namer { struct snap_store *s; const char *path; char *disk; };

static bool names_it(void *ctx, const char *name)
{
	struct namer *n = ctx;
	size_t len = strlen(name);
	struct vmdk_desc d;
	bool embedded;
	char *disk = len > 5 && strcasecmp(name + len - 5, ".vmdk") == 0 ? snap_resolve(n->s, n->path, name) : NULL;

	if (!disk || ss_same(n->s, disk, n->path) || desc_load(n->s, disk, &d, &embedded, NULL)) {
		mem_free(disk);
		return true;
	}
	for (size_t i = 0; i < d.next && !n->disk; i++) {
		MEM_AUTO char *file = d.ext[i].file ? snap_resolve(n->s, disk, d.ext[i].file) : NULL;

		if (file && ss_same(n->s, file, n->path))
			n->disk = disk;
	}
	vmdk_desc_fini(&d);
	if (!n->disk)
		mem_free(disk);
	return !n->disk;
}

/* -EEXIST: a disk beside it has the file as its content. */
static int check_unnamed(struct snap_store *s, const char *path, struct err *err)
{
	MEM_AUTO char *dir = path_dirname(path), *plain = snap_resolve(s, path, path_basename(path));
	struct namer n = { s, plain, NULL };
	int r = dir && plain ? s->ops->list(s, dir, names_it, &n, err) : err_set(err, ERR_NOMEM, "%s", path);

	if (!r && n.disk)
		r = err_set(err, ERR_EXISTS, "%s is an extent of %s", path, n.disk);
	mem_free(n.disk);
	return r;
}

/* Is the file what it has to be?  *sectors: its length. */
static int check_raw(const char *path, struct snap_file *f, uint64_t *sectors, struct err *err)
{
	struct vmdk_desc d;
	char magic[4];
	uint64_t size;
	int r = sf_size(f, &size, err);

	if (!r)
		r = sf_read_padded(f, magic, sizeof(magic), 0, err);
	if (r)
		return r;
	if (memcmp(magic, "COWD", 4) == 0)
		return err_set(err, ERR_UNSUPPORTED, "%s is a redo log: ESX has to commit it first", path);
	if (memcmp(magic, "KDMV", 4) == 0)
		return err_set(err, ERR_EXISTS, "%s has a descriptor", path);
	if (size <= VMDK_DESC_MAX) {
		MEM_AUTO char *text = mem_alloc((size_t)size + 1);

		r = text ? sf_read(f, text, (size_t)size, 0, err) : err_set(err, ERR_NOMEM, "%s", path);
		if (r)
			return r;
		if (vmdk_desc_parse(text, (size_t)size, &d, NULL) == 0) {
			vmdk_desc_fini(&d);
			return err_set(err, ERR_EXISTS, "%s is a descriptor already", path);
		}
	}
	*sectors = size / VMDK_SECTOR;
	return size && size % VMDK_SECTOR == 0 && *sectors <= VMDK_MAX_SECTORS ? 0 :
	       err_set(err, ERR_INVALID, "%s: %llu bytes, expected a multiple of 512, up to 62 TiB", path,
		       (unsigned long long)size);
}

static int make_desc(struct snap_store *s, const char *mark, const char *flat, uint64_t sectors, const char *adapter,
		     struct err *err)
{
	struct vmdk_extent x = { .type = VMDK_X_VMFS, .sectors = sectors, .file = (char *)(uintptr_t)path_basename(flat) };
	struct vmdk_desc_new n = { .type = VMDK_T_VMFS, .ext = &x, .next = 1, .adapter = adapter };
	struct vmdk_desc d;
	uint8_t random[32];
	int r = snap_random(random, sizeof(random), err);

	n.random = random;
	if (!r)
		r = vmdk_desc_make(&n, &d, err);
	if (r)
		return r;
	r = desc_store(s, mark, &d, false, err);
	vmdk_desc_fini(&d);
	return r;
}

static int exchange(struct snap_store *s, const char *path, const char *mark, const char *flat, struct err *err)
{
	int r = s->ops->rename(s, path, flat, err);

	if (r)
		return r;
	r = s->ops->rename(s, mark, path, err);
	if (r)
		(void)s->ops->rename(s, flat, path, NULL);
	return r;
}

int snap_disk_adopt(struct snap_store *s, const char *path, const char *adapter, struct err *err)
{
	MEM_AUTO char *mark = adopted_name(path), *flat = name_with(path, "-flat.vmdk");
	struct snap_file *raw = NULL, *held = NULL;
	uint64_t sectors = 0;
	int r = mark && flat ? names_recover(s, path, err) : err_set(err, ERR_NOMEM, "%s", path);

	if (!r)
		r = check_unnamed(s, path, err);
	if (!r)
		r = sf_open(s, path, SNAP_WRITE, &raw, err);
	if (!r)
		r = check_raw(path, raw, &sectors, err);
	if (!r && ss_exists(s, flat))
		r = err_set(err, ERR_EXISTS, "%s exists", flat);
	if (!r)
		r = make_desc(s, mark, flat, sectors, adapter, err);
	if (!r)
		r = sf_open(s, mark, SNAP_WRITE, &held, err);
	if (!r) {
		r = exchange(s, path, mark, flat, err);
		if (r)
			(void)s->ops->unlink(s, mark, NULL);
	}
	sf_close(held);
	sf_close(raw);
	return r ? r : ss_sync_dir_of(s, path, err);
}
