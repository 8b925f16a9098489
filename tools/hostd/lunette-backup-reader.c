/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* lunette-backup-reader: reads a backup for the process that has an instantly restored disk open. */
#include <stdio.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "snapshot/snapshot.h"

int main(void)
{
	struct err err;

	if (isfdtype(STDIN_FILENO, S_IFSOCK) != 1) {
		fputs("lunette-backup-reader is started by other programs; see hv-backup(1).\n", stderr);
		return 1;
	}
	if (!snap_backup_serve(&err))
		return 0;
	fprintf(stderr, "lunette-backup-reader: %s\n", err.msg);
	return 1;
}
