/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "common/tree.h"

#include <errno.h>
#include <ftw.h>
#include <stdio.h>

#define OPEN_DIRECTORIES 8

static int remove_entry(const char *path, const struct stat *st, int type, struct FTW *position)
{
	(void)st, (void)type, (void)position;
	return remove(path);
}

int tree_remove(const char *dir)
{
	return nftw(dir, remove_entry, OPEN_DIRECTORIES, FTW_DEPTH | FTW_PHYS | FTW_MOUNT) ? -errno : 0;
}
