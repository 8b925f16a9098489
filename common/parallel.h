/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_PARALLEL_H
#define LUNETTE_PARALLEL_H

#include <stddef.h>

#include "common/err.h"

/* @err is never NULL. */
typedef int parallel_fn(void *ctx, size_t i, struct err *err);

/* Calls @run for each i below @n, on up to @threads threads including the caller's.  All calls are made, also after a
 * failure or if no thread can be created.  Returns the result and error of the failed call with the lowest i, or 0. */
int parallel_for(size_t n, size_t threads, parallel_fn *run, void *ctx, struct err *err);

#endif
