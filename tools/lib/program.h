/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Programs that verbs run.  All return an exit status, and have said what failed. */
#ifndef LUNETTE_TOOLS_PROGRAM_H
#define LUNETTE_TOOLS_PROGRAM_H

#include "tools/lib/cli.h"

/* "PROG freeze VMX": a guest is quiet from then on, until "PROG thaw VMX".  One that fails may have done half of it: it's
 * thawed.  @prog NULL: nothing to do; @vmx may be NULL. */
int program_freeze(struct cli *c, const char *prog, const char *vmx);
int program_thaw(struct cli *c, const char *prog, const char *vmx);

#endif
