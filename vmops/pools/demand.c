/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* How much CPU time a VM would use. */
#include <stdio.h>

#include "vmops/private.h"

uint64_t vm_runnable_ns(pid_t pid)
{
	char path[PATH_MAX], text[128];
	json_auto_t *threads = list_directory(path_format(path, "/proc/%d/task", (int)pid));
	unsigned long long running, waiting, sum = 0;
	json_t *id;
	size_t i;

	json_array_foreach(threads, i, id) {
		path_format(path, "/proc/%d/task/%s/schedstat", (int)pid, json_string_value(id));
		if (sscanf(read_text(path, text, sizeof(text)), "%llu %llu", &running, &waiting) == 2)
			sum += running + waiting;
	}
	return sum;
}
