/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Shared by the steps of snap_disk_repair(). */
#ifndef LUNETTE_SNAPSHOT_REPAIR_H
#define LUNETTE_SNAPSHOT_REPAIR_H

#include "snapshot/chain/manage.h"

/* What a VM's snapshot list says about the parent of a delta disk.  Each is NULL or from mem_alloc(). */
struct repair_hint {
	char *source;	/* the .vmsd */
	char *ancestor; /* the parent, or a disk below it */
	char *rival;	/* without that: another delta disk that could be the parent */
};

struct repair {
	struct snap_store *s;
	snap_found *found;
	void *ctx;
	uint64_t mended;
	/* From the VM layer; each may be NULL. */
	int (*find_hint)(struct snap_store *s, const char *disk, struct repair_hint *hint, struct err *err);
	char *(*vm_of_disk)(struct snap_store *s, const char *disk);
};

/* As snap_disk_repair_with_parent(). */
int repair_chain(struct repair *m, const char *path, const char *parent, struct err *err);
/* Count one repair and report it. */
void repair_report(struct repair *m, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/*
 * Recreate the descriptor @path if it is missing or overwritten and its extent exists.  @parent may be NULL.
 * @child_sectors: the capacity of the child that is being repaired, or 0.
 */
int repair_lost_descriptor(struct repair *m, const char *path, const char *parent, uint64_t child_sectors,
			   struct err *err);
/* The only disk that can be the parent of @path; mem_free(*parent).  Refuses if it is ambiguous. */
int repair_infer_parent(struct repair *m, const char *path, char **parent, struct err *err);
/* Refuses if the VM's snapshot list contradicts that @parent is the parent of @child. */
int repair_check_parent(struct repair *m, const char *child, const char *parent, struct err *err);
/* Open the descriptor @parent, after checking that it fits below @child, which has @sectors. */
int repair_open_parent(struct repair *m, const char *child, uint64_t sectors, const char *parent, struct link **out,
		       struct err *err);
/* If @p is larger than its child @c, reduce its capacity, or refuse. */
int repair_parent_size(struct repair *m, const struct link *c, struct link *p, struct err *err);

#endif
