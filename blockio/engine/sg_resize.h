/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_BLOCKIO_SG_RESIZE_H
#define LUNETTE_BLOCKIO_SG_RESIZE_H

#include "common/err.h"

/* If the block device at @fd is on a SCSI LUN that has grown, updates the kernel's size of the paths, the multipath map
 * and the partition.  Shrinks nothing, and writes nothing to the LUN.  Returns 0 for other devices, and if the LUN
 * does not report its size. */
int sg_resize(int fd, struct err *err);

#endif
