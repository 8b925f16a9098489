/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Frees the guest memory that QEMU allocates only by reading it. */
#ifndef LUNETTE_VMOPS_ZERO_PAGES_H
#define LUNETTE_VMOPS_ZERO_PAGES_H

#include <sys/types.h>

#include "common/err.h"

struct zero_pages;

/* Notes which guest memory of the process @qemu is in use; that is left alone.  Needs root. */
int zero_pages_open(pid_t qemu, struct zero_pages **out, struct err *err);
/* Frees all but the latest few MiB.  It is cheap if nothing is new, and callable from several threads. */
void zero_pages_trim(struct zero_pages *z);
/* Frees the rest, once QEMU has stopped reading and no thread trims. */
void zero_pages_finish(struct zero_pages *z);
/* @z may be NULL. */
void zero_pages_close(struct zero_pages *z);

#endif
