/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Takes from the vmfs-fuse daemon, and from the programs that it runs, the rights that they do not need. */
#ifndef LUNETTE_TOOLS_CONFINE_H
#define LUNETTE_TOOLS_CONFINE_H

#include "common/err.h"

/* Each thread has its own capabilities, so call this before the first one is created. */
int confine_capabilities(bool uses_reserved_ports, struct err *err);
/* Sets no_new_privs and a seccomp filter on all threads.  A denied call fails with ENOSYS; mounting is one. */
int confine_system_calls(struct err *err);

#endif
