/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Finds the name of a file for a message. */
#ifndef LUNETTE_VMFS_PATH_SEARCH_H
#define LUNETTE_VMFS_PATH_SEARCH_H

#include <limits.h>

#include "vmfs/vmfs.h"

/* Reads the directories until one has the object @id.  Returns @path, or NULL if no readable one has it. */
char *path_search(struct vmfs_fs *fs, uint32_t id, char path[PATH_MAX]);

#endif
