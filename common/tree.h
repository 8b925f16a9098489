/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_TREE_H
#define LUNETTE_TREE_H

/* Removes @dir and its contents, but follows no symbolic link and enters no mount.  Returns 0 or a negative errno. */
int tree_remove(const char *dir);

#endif
