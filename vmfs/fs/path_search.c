/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Finds the name of a file for a message. */
#include "vmfs/fs/path_search.h"

#include <stdio.h>

#define MAX_DEPTH 32u /* also ends the search in a damaged tree that has a cycle */

/* The first @length bytes of @path name a directory. */
static bool search_below(struct vmfs_fs *fs, uint32_t id, char path[PATH_MAX], size_t length, unsigned depth)
{
	struct vmfs_dirlist *list;
	struct vmfs_inode *dir;
	bool found = false;

	if (depth == MAX_DEPTH || vmfs_path_lookup(fs, length ? path : "/", false, &dir, NULL))
		return false;
	if (vmfs_readdir(dir, &list, NULL)) {
		vmfs_iput(dir, 1);
		return false;
	}
	for (size_t i = 2; !found && i < vmfs_dirlist_count(list); i++) {
		struct vmfs_dirlist_entry entry;
		size_t end;

		vmfs_dirlist_get(list, i, &entry);
		end = length + (size_t)snprintf(path + length, PATH_MAX - length, "/%s", entry.name);
		if (end >= PATH_MAX)
			continue;
		found = entry.id == id || (entry.type == VMFS_T_DIR && search_below(fs, id, path, end, depth + 1));
	}
	vmfs_dirlist_free(list);
	vmfs_iput(dir, 1);
	return found;
}

char *path_search(struct vmfs_fs *fs, uint32_t id, char path[PATH_MAX])
{
	return search_below(fs, id, path, 0, 0) ? path : NULL;
}
