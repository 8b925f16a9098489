/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Chooses among the root filesystems that "virt-v2v --root=ask" lists. */
#ifndef LUNETTE_VMOPS_ROOTS_H
#define LUNETTE_VMOPS_ROOTS_H

#include "vmops/private.h"

/* Appends @line to the array @roots if it is the next item of that list. */
void vm_roots_take_line(json_t *roots, const char *line);
/* Sets the *@number, from 1, of the root @wanted.  If that is NULL: of the only one that is not a copy. */
int vm_roots_choose(const json_t *roots, const char *wanted, size_t *number, struct err *err);

#endif
