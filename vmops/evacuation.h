/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The plan for emptying a datastore.  It is never stored: a repeated command plans again from what is left.  Included
 * by vmops.h.
 */
#ifndef LUNETTE_VMOPS_EVACUATION_H
#define LUNETTE_VMOPS_EVACUATION_H

#include <jansson.h>
#include <stdint.h>

struct vm_call;
struct vm_datastore_state;
struct vm_datastores;
struct vm_registration;
struct vm_registry;

#define EVACUATION_MAX_TARGETS 32u

struct evacuation_target {
	const struct vm_datastore_state *datastore;
	uint64_t available; /* bytes that the plan has not used */
};

enum evacuation_state { EVACUATION_STAYS, EVACUATION_PLANNED, EVACUATION_MOVED, EVACUATION_FAILED };

/* A VM or a CD image. */
struct evacuation_item {
	const struct vm_registration *vm; /* NULL: an image */
	const char *image;
	json_t *attached; /* of an image: its keys are the IDs of the VMs */
	uint64_t bytes;
	bool is_parent;	     /* of a linked clone */
	unsigned generation; /* 1 for a linked clone, 2 for its clone, and so on */
	uint32_t preferred;  /* a bit for each target that already has some of its files */
	uint32_t excluded;   /* and for each that it cannot go to */
	const struct vm_datastore_state *to;
	enum evacuation_state state;
	json_t *note; /* a string; may be NULL */
};

struct evacuation {
	struct vm_call *c;
	const struct vm_datastores *datastores;
	const struct vm_datastore_state *source;
	struct evacuation_target target[EVACUATION_MAX_TARGETS];
	size_t n_targets;
	const json_t *only;    /* the IDs of the VMs that may move; NULL: all */
	bool is_partial;       /* it ends at a fill level, */
	uint64_t excess_bytes; /* which the source exceeds by this much */
	struct vm_registry *registry;
	json_t *images;		      /* the objects "attached", by path */
	json_t *held_images;	      /* by path, the name of a suspended VM that has it */
	struct evacuation_item *item; /* linked clones come before their parents, and images last */
	size_t n;
};

/* Fills in the items.  Changes nothing. */
int evacuation_plan(struct evacuation *e);
void evacuation_free(struct evacuation *e);

/* Copies @item's image to its target, attaches the copy to its VMs, and removes the original.  In ops/move/image.c. */
int evacuation_move_image(struct vm_call *c, const struct vm_datastore_state *source,
			  const struct evacuation_item *item);

#endif
