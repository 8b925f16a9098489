/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* lunette-supervisor: the process of one running VM.  It is started by hv and lunette-hostd. */
#include <stdio.h>
#include <unistd.h>

#include "vmops/vmops.h"

int main(int argc, char **argv)
{
	struct vm_env env;
	struct err err;
	int r;

	if (argc < 4) {
		fputs("usage: lunette-supervisor VMX STATE-DIR CONTROL-DIR...\n"
		      "This is an internal program; use 'hv start'.\n",
		      stderr);
		return 2;
	}
	env = (struct vm_env){ .control_dirs = (const char *const *)argv + 3, .state_dir = argv[2] };
	r = vm_supervise(&env, argv[1], &err);
	if (r)
		fprintf(stderr, "%s\n", err.msg);
	_exit(r != 0); /* other threads still run */
}
