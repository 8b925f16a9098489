/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The partitions of a multipath LUN are maps that kpartx makes when udev finds a partition table.  Unlike the kernel's
 * own partitions, they make an open of the whole LUN with O_EXCL fail even if nothing uses them.
 */
#ifndef LUNETTE_BLOCKIO_PARTITION_MAPS_H
#define LUNETTE_BLOCKIO_PARTITION_MAPS_H

#include <sys/types.h>

#define MAX_PARTITION_MAPS 128

struct partition_maps {
	unsigned count;
	int fd[MAX_PARTITION_MAPS];
};

/* Opens each partition map of @disk with O_EXCL, in place of the disk.  Returns false and holds nothing if there is no
 * such map, if one is in use, or if another kind of device holds the disk. */
bool partition_maps_claim(dev_t disk, struct partition_maps *maps);
void partition_maps_release(struct partition_maps *maps);

#endif
