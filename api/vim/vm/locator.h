/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What a move and a clone have in common. */
#ifndef LUNETTE_VIM_LOCATOR_H
#define LUNETTE_VIM_LOCATOR_H

#include "api/vim/vim.h"

/* lifecycle.c: finds the disk among @devices, and the datastore, that a disk locator names. */
int vim_read_locator(struct vim_call *v, const json_t *devices, const json_t *locator, const json_t **disk,
		     struct object *datastore);

#endif
