/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Names a process so that neither a reused process ID nor a reboot can be mistaken for it. */
#ifndef LUNETTE_PROCESS_ID_H
#define LUNETTE_PROCESS_ID_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

struct proc_id {
	char boot[36];
	int32_t pid;
	uint64_t start; /* clock ticks since the boot */
};

/* Both answer false only if that is certain. */
bool proc_id_is_of_this_boot(const struct proc_id *id);
bool proc_id_is_alive(const struct proc_id *id);

#endif
