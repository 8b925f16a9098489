/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The worker threads and buffers that all exported disks share.  The pool grows on demand and shrinks when idle. */
#ifndef LUNETTE_MOUNT_WORKERS_H
#define LUNETTE_MOUNT_WORKERS_H

#include <stddef.h>
#include <stdint.h>

#define WORKER_BUFFER_BYTES ((size_t)1 << 20)

/* @buffer is aligned to a page, or NULL if memory is short. */
typedef void worker_fn(void *arg, uint8_t *buffer);

/* Runs @fn on a worker at once; work never queues behind another disk.  Returns false if no thread can be created,
 * or if the work is @optional and many workers are busy. */
bool workers_run(worker_fn *fn, void *arg, bool optional);

#endif
