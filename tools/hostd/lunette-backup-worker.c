/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* lunette-backup-worker: accesses a backup target for lunette-hostd, which starts it. */
#include <stdio.h>
#include <unistd.h>

#include "backup/backup.h"

int main(int argc, char **argv)
{
	struct vm_env env;

	if (argc < 3) {
		fputs("lunette-backup-worker is an internal program; lunette-hostd starts it\n", stderr);
		return 2;
	}
	env = (struct vm_env){ .control_dirs = (const char *const *)argv + 2, .state_dir = argv[1] };
	_exit(backup_worker_main(&env) != 0); /* another thread still runs */
}
