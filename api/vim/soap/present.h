/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* For members of a spec that cannot be changed, but that a client may send back as it has read them. */
#ifndef LUNETTE_API_VIM_PRESENT_H
#define LUNETTE_API_VIM_PRESENT_H

#include "api/vim/vim.h"

/* Refuses the members of @given, other than those among @changeable, that differ from those of @present. */
int vim_only_as_present(struct vim_call *v, const json_t *given, const json_t *present, const char *changeable);

#endif
