/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Evidence that the source of an interrupted copy has not been written since. */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include "common/copy/copier.h"
#include "common/crc.h"

uint32_t copier_stamp_device(uint32_t stamp, const char *device)
{
	char path[64], sectors[24];
	struct stat st;
	FILE *counters;

	if (stat(device, &st))
		return stamp;
	if (!S_ISBLK(st.st_mode))
		return crc32c(stamp, &st.st_ctim, sizeof(st.st_ctim));
	snprintf(path, sizeof(path), "/sys/dev/block/%u:%u/stat", major(st.st_rdev), minor(st.st_rdev));
	counters = fopen(path, "re");
	if (!counters)
		return stamp;
	if (fscanf(counters, "%*s %*s %*s %*s %*s %*s %23s", sectors) == 1)
		stamp = crc32c(stamp, sectors, strlen(sectors));
	fclose(counters);
	return stamp;
}
