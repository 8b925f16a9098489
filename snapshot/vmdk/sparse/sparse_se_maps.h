/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * seSparse, the way back from places to tables: which slots are in use (free bitmap), and which grain table
 * names each (back map).  ESX finds room by them; we and QEMU only read the tables.
 *
 * What is in them was never published.  It is as the author of QEMU's reader worked it out from ESX's logs and
 * files (qemu-devel, March 2020): bit X is set while grain X is in use, entry X of the back map identifies
 * its grain: 1 << 60 | index << 48 | table, as in a file written by ESXi (which has only table 0).  A new file has zeroes in both.
 */
#ifndef LUNETTE_SNAPSHOT_SPARSE_SE_MAPS_H
#define LUNETTE_SNAPSHOT_SPARSE_SE_MAPS_H

#include "snapshot/vmdk/desc.h"
#include "snapshot/store/store.h"

struct se_maps {
	uint64_t bitmap_off, back_off;  /* bytes of the file */
	struct se_use { uint64_t slot, entry; } *new;   /* not yet written */
	size_t n, cap;
	struct se_window *window;       /* a copy of both maps around the last change; NULL */
	uint64_t window_first;          /* slot */
};

/* Entry @index of @table is going to name @slot. */
int se_maps_note(struct se_maps *m, uint64_t slot, uint64_t table, unsigned index, struct err *err);
/* Write what was noted; not flushed.  Before the tables are: what they name is never called free. */
int se_maps_write(struct se_maps *m, struct snap_file *f, struct err *err);
/* The same, together with @n other pieces.  @p has room for two more. */
int se_maps_write_with(struct se_maps *m, struct snap_file *f, struct snap_piece *p, unsigned n, struct err *err);
/* The caller is about to write the maps itself. */
void se_maps_forget(struct se_maps *m);
/* Do both say that @slot is of @table? */
int se_maps_agree(struct se_maps *m, struct snap_file *f, uint64_t slot, uint64_t table, unsigned index, bool *yes,
		  struct err *err);
void se_maps_fini(struct se_maps *m);

#endif
