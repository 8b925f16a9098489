/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The parts of the report of waste.  Each appends rows to the array "items" of the call's result, and changes nothing.
 */
#ifndef LUNETTE_MONITOR_WASTE_H
#define LUNETTE_MONITOR_WASTE_H

#include "monitor/private.h"

/* Returns the new row.  @bytes is what could be freed. */
json_t *waste_add(struct vm_call *c, const char *kind, const char *name, uint64_t bytes, const char *note);
/* The space that the extents of the one base or delta disk @path take. */
uint64_t waste_disk_bytes(struct vm_call *c, const char *path);
/* In waste_disks.c. */
int waste_find_disks(struct vm_call *c);
/* Judges a VM by its description, as in "list", and by the "samples" of its history over a week. */
void waste_judge_size(struct vm_call *c, const json_t *vm, const json_t *samples);

#endif
