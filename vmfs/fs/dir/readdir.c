/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A snapshot of a directory's names: removing entries moves others, so a listing that is read in
 * pieces while files are deleted must not follow the live entries. */
#include "vmfs/fs/dir/dir.h"

struct item {
	uint32_t id, generation;
	enum vmfs_file_type type;
	size_t name;                    /* offset in names */
};
struct vmfs_dirlist {
	struct item *items;
	size_t n, room;
	char *names;
	size_t len, name_room;
	uint64_t expected;
};

int vmfs_dirlist_add(struct vmfs_dirlist **list, const struct vmfs_dirlist_entry *de, struct err *err)
{
	struct vmfs_dirlist *l = *list ?: mem_zalloc(sizeof(*l));
	size_t len = strlen(de->name) + 1;

	if (!l)
		return err_set(err, ERR_NOMEM, "directory listing");
	*list = l;
	if (l->n == l->room) {
		size_t room = l->room ? l->room * 2 : 32;
		struct item *p = mem_realloc(l->items, room * sizeof(*p));

		if (!p)
			return err_set(err, ERR_NOMEM, "directory listing");
		l->items = p;
		l->room = room;
	}
	if (l->len + len > l->name_room) {
		size_t room = max_u64(l->name_room * 2, 1024);
		char *p = mem_realloc(l->names, room);

		if (!p)
			return err_set(err, ERR_NOMEM, "directory listing");
		l->names = p;
		l->name_room = room;
	}
	memcpy(l->names + l->len, de->name, len);
	l->items[l->n++] = (struct item){ de->id, de->generation, de->type, l->len };
	l->len += len;
	return 0;
}

static int add_item(void *ctx, const struct vmfs_dirent *de, struct err *err)
{
	static const enum vmfs_file_type types[] = {
		[VMFS_FD_DIR] = VMFS_T_DIR, [VMFS_FD_FILE] = VMFS_T_FILE,
		[VMFS_FD_SYMLINK] = VMFS_T_SYMLINK, [VMFS_FD_SYSTEM] = VMFS_T_SYSTEM,
		[VMFS_FD_RDM] = VMFS_T_RDM,
	};
	const struct vmfs_dirlist_entry e = { de->name, de->fd_addr, de->generation, types[de->type] };
	struct vmfs_dirlist *l = ctx;

	return vmfs_dirlist_add(&l, &e, err);
}

static int readdir_run(struct vmfs_inode *dir, struct vmfs_dirlist **list, struct err *err)
{
	struct vmfs_dirlist *l;
	TURN_AUTO use = { 0 };
	struct vmfs_fd fd;
	int rc;

	vmfs_dirlist_free(*list);
	*list = NULL;
	rc = inode_enter(&use, dir, err);
	if (rc)
		return rc;
	inode_fd(dir, &fd);
	if (!vmfs_fd_is_dir(&fd))
		return err_set(err, ERR_NOT_DIR, "object %#x is not a directory", dir->id);
	l = mem_zalloc(sizeof(*l));
	if (!l)
		return err_set(err, ERR_NOMEM, "directory listing");
	pthread_mutex_lock(&dir->names);
	inode_fd(dir, &fd);
	rc = dir->fs->dir_ops->for_each(dir, &fd, add_item, l, err);
	if (!rc)
		rc = dir->fs->dir_ops->expected(dir, &fd, &l->expected, err);
	pthread_mutex_unlock(&dir->names);
	if (rc)
		vmfs_dirlist_free(l);
	else
		*list = l;
	return rc;
}

int native_readdir(struct vmfs_inode *dir, struct vmfs_dirlist **list, struct err *err)
{
	int rc;

	*list = NULL;
	rc = (int)COH_RUN(dir->fs, err, readdir_run(dir, list, err));
	if (rc) {
		vmfs_dirlist_free(*list);
		*list = NULL;
	}
	return rc;
}

size_t vmfs_dirlist_count(const struct vmfs_dirlist *list) { return list->n; }

uint64_t dirlist_expected(const struct vmfs_dirlist *list) { return list->expected; }

void vmfs_dirlist_get(const struct vmfs_dirlist *list, size_t i, struct vmfs_dirlist_entry *e)
{
	const struct item *it = &list->items[i];

	*e = (struct vmfs_dirlist_entry){ list->names + it->name, it->id, it->generation, it->type };
}

void vmfs_dirlist_free(struct vmfs_dirlist *list)
{
	if (list) {
		mem_free(list->items);
		mem_free(list->names);
		mem_free(list);
	}
}
