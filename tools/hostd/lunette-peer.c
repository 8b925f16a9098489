/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* lunette-peer: accepts the connections of other hosts for lunette-hostd, which starts it. */
#include <stdio.h>
#include <unistd.h>

#include "cluster/cluster.h"

int main(int argc, char **argv)
{
	struct err err;

	if (argc != 3) {
		fputs("lunette-peer is an internal program; lunette-hostd starts it\n", stderr);
		return 2;
	}
	_exit(cluster_gate_main(dup(STDIN_FILENO), argv[1], argv[2], &err) ? 1 : 0); /* other threads still run */
}
