/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What VM folders and resource pools share.  A path lives as long as the call; that of the top level is "". */
#ifndef LUNETTE_API_VIM_TREES_H
#define LUNETTE_API_VIM_TREES_H

#include "api/vim/vim.h"

struct vim_tree {
	const char *type;
	const char *noun; /* begins the names of its operations, and is a member of each VM */
	const char *root_id, *id_prefix;
};

extern const struct vim_tree vim_folder_tree, vim_pool_tree;

/* The nodes that the caller sees, by path: rows of the list, with their "moid", "name", "path", and the path "above".
 */
json_t *vim_tree_nodes(struct vim_call *v, const struct vim_tree *tree);
json_t *vim_tree_find(struct vim_call *v, const struct vim_tree *tree, const char *id);
/* Returns the top level for NULL, and for a node that the caller does not see. */
json_t *vim_tree_ref(struct vim_call *v, const struct vim_tree *tree, const char *path);
int vim_tree_path(struct vim_call *v, const struct vim_tree *tree, const json_t *ref, const char **path);
/* These append references to the array @list, which they return. */
json_t *vim_tree_add_children(struct vim_call *v, const struct vim_tree *tree, const char *id, json_t *list);
json_t *vim_tree_add_vms(struct vim_call *v, const struct vim_tree *tree, const char *id, json_t *list);
/* Moves a VM, unless @path is NULL or it is there already. */
int vim_tree_put(struct vim_call *v, const struct vim_tree *tree, const json_t *vm, const char *path);

/* The rest acts on the call's object.  @args, which is stolen and may be NULL, has further settings. */
int vim_tree_create(struct vim_call *v, const struct vim_tree *tree, json_t *args);
/* Sets @path to the one that it has with the name in @parameter.  Refuses a name that is taken. */
int vim_tree_new_path(struct vim_call *v, const struct vim_tree *tree, const char *parameter, char path[PATH_MAX]);
int vim_tree_rename(struct vim_call *v, const struct vim_tree *tree, const char *parameter);
int vim_tree_move_into(struct vim_call *v, const struct vim_tree *tree);

/* pools.c */
json_t *vim_find_pool(struct vim_call *v, const char *id);
extern const struct property root_pool_properties[], pool_properties[];
vim_getter vim_get_vm_pool, vim_get_root_pool_runtime;
vim_handler vim_do_create_pool, vim_do_update_pool, vim_do_update_pool_children, vim_do_rename_pool,
	vim_do_move_into_pool, vim_do_destroy_pool, vim_do_destroy_pool_children;

/* access.c */
vim_handler vim_do_remove_permission;

/* lifecycle.c */
vim_handler vim_do_mark_as_vm;

#endif
