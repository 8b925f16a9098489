/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Verifying that a directory has not lost entries. VMFS-6 counts them in the directory header. Earlier
 * versions have only the length, and an empty slot may be valid; it is damage if a file has no name.
 */
#include <inttypes.h>

#include "vmfs/fs/dir/dir.h"
#include "vmfs/fs/verify.h"

struct census {
	struct vmfs_fs *fs;
	const struct vmfs_res_hdr *hdr;
	uint8_t *named; /* by descriptor index */
	uint32_t *dirs;
	uint64_t ndirs, nnamed;
};

static void note_name(struct census *c, uint32_t id, bool directory)
{
	uint32_t cluster, resource;
	uint64_t index;

	if (vmfs_fd_addr_decode(id, &cluster, &resource))
		return;
	index = (uint64_t)cluster * c->hdr->r_per_c + resource;
	if (index >= c->hdr->num_resources || c->named[index])
		return;
	c->named[index] = 1;
	c->nnamed++;
	if (directory)
		c->dirs[c->ndirs++] = id;
}

/* The files of an unreadable directory count as unnamed. */
static void note_entries(struct census *c, uint32_t id)
{
	struct vmfs_dirlist *list;
	struct vmfs_inode *dir;

	if (vmfs_iget(c->fs, id, 0, &dir, NULL))
		return;
	for (size_t i = 2, n = vmfs_readdir(dir, &list, NULL) ? 0 : vmfs_dirlist_count(list); i < n; i++) {
		struct vmfs_dirlist_entry e;

		vmfs_dirlist_get(list, i, &e);
		note_name(c, e.id, e.type == VMFS_T_DIR || e.type == VMFS_T_SYSTEM);
	}
	vmfs_dirlist_free(list);
	vmfs_iput(dir, 1);
}

static bool is_user_file(struct vmfs_fs *fs, uint32_t id)
{
	struct vmfs_inode *inode;
	struct vmfs_attr attr;

	if (fd_is_allocated(fs, id, NULL) == 0 || vmfs_iget(fs, id, 0, &inode, NULL))
		return false;
	vmfs_attr_known(inode, &attr);
	vmfs_iput(inode, 1);
	return attr.nlink && attr.type != VMFS_T_SYSTEM;
}

static int count_unnamed(struct vmfs_fs *fs, uint64_t *unnamed, struct err *err)
{
	const struct vmfs_res_hdr hdr = fs->res[VMFS_RES_FD].h;
	MEM_AUTO uint8_t *named = mem_calloc(hdr.num_resources, 1);
	MEM_AUTO uint32_t *dirs = mem_calloc(hdr.num_resources, sizeof(*dirs));
	struct census c = { .fs = fs, .hdr = &hdr, .named = named, .dirs = dirs };
	struct res *files = &fs->res[VMFS_RES_FD];

	*unnamed = 0;
	if (!named || !dirs)
		return err_set(err, ERR_NOMEM, "cannot count the files of the volume");
	note_name(&c, VMFS_ROOT_ID, true);
	for (uint64_t i = 0; i < c.ndirs; i++)
		note_entries(&c, dirs[i]);
	if (!res_recount(files, NULL) && files->h.num_resources - files->free_total == c.nnamed)
		return 0;
	for (uint64_t i = 0; i < hdr.num_resources; i++)
		if (!named[i])
			*unnamed += is_user_file(
				fs, vmfs_fd_addr_encode((uint32_t)(i / hdr.r_per_c), (uint32_t)(i % hdr.r_per_c)));
	return 0;
}

static int verify_once(void *ctx, struct err *err)
{
	struct vmfs_inode *dir = ctx;
	struct vmfs_fs *fs = dir->fs;
	struct vmfs_dirlist *list;
	uint64_t expected, found, unnamed;
	int rc = vmfs_readdir(dir, &list, err);

	if (rc)
		return rc;
	expected = dirlist_expected(list);
	found = vmfs_dirlist_count(list);
	vmfs_dirlist_free(list);
	if (found == expected)
		return 0;
	if (fs->g.hashed_dirs)
		return err_set(err, ERR_CORRUPT,
			       "the directory is damaged: it has %" PRIu64 " entries, and its header counts %" PRIu64
			       "; %s",
			       found, expected, verify_remedy(fs));
	if (atomic_load(&fs->all_named))
		return 0;
	rc = count_unnamed(fs, &unnamed, err);
	if (!rc && unnamed)
		rc = err_set(err, ERR_CORRUPT,
			     "the directory may have lost entries: %" PRIu64 " are empty, and %" PRIu64
			     " file(s) on the volume have no name; %s",
			     expected - found, unnamed, verify_remedy(fs));
	atomic_store(&fs->all_named, !rc);
	return rc;
}

int native_dirlist_verify(struct vmfs_inode *dir, const struct vmfs_dirlist *list, struct err *err)
{
	return vmfs_dirlist_count(list) == dirlist_expected(list) ? 0 : verify_settled(dir, verify_once, dir, err);
}
