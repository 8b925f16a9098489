/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The parts of the PropertyCollector. */
#ifndef LUNETTE_API_VIM_COLLECTOR_H
#define LUNETTE_API_VIM_COLLECTOR_H

#include "api/vim/vim.h"

/* ---- sources.c: what can change a property ---- */

enum vim_source {
	FROM_MEMBERS = 1u << VM_TOPIC_MEMBERS,
	FROM_SETTINGS = 1u << VM_TOPIC_SETTINGS,
	FROM_ACTIVITY = 1u << VM_TOPIC_ACTIVITY,
	FROM_ANY_VM = 1u << VM_TOPIC_ANY_VM,
	FROM_OWN_VM = 1u << VM_TOPICS,	 /* the one whose number begins the object's ID */
	FROM_SESSION = FROM_OWN_VM << 1, /* its views, collectors and leases */
	FROM_SAMPLE = FROM_OWN_VM << 2,	 /* a measurement, which no event announces */
	FROM_ANYTHING = (FROM_OWN_VM << 3) - 1,
};

/* With an empty @path: what can remove the object. */
unsigned vim_sources_of(const struct object *o, const char *path);

/* ---- collector.c: evaluates a PropertyFilterSpec.  Results are borrowed from the call. ---- */

struct vim_selection {
	json_t *objects; /* references, by vim_ref_key() */
	json_t *missing; /* the same for starting points that do not exist, if the spec asks for them */
	unsigned sources;
};

char *vim_ref_key(const json_t *ref, char key[PATH_MAX]);
/* With @lenient, a starting point that does not exist is no error. */
int vim_select(struct vim_call *v, const json_t *spec, bool lenient, struct vim_selection *selection);
/* Returns a DynamicProperty, a MissingProperty or null for each path; NULL if the object is gone. */
json_t *vim_read(struct vim_call *v, const json_t *spec, const json_t *ref, unsigned *sources);
json_t *vim_not_found_fault(const json_t *ref);

/* ---- filters.c: what the filters of one collector have seen, and in which version ---- */

struct vim_filters {
	struct vim_filter *first;
	uint64_t version; /* each change of an object has its own */
	uint64_t oldest;  /* that can still be answered */
};

struct vim_changes {
	unsigned sources;
	const json_t *vms; /* their numbers */
};

/* Reads what @changes may have changed, and the new filters of the call's collector.  Can be repeated if it fails. */
int vim_filters_refresh(struct vim_filters *all, struct vim_call *v, const struct vim_changes *changes);
/* Returns false if the version cannot be answered.  An empty one is 0. */
bool vim_filters_parse_version(const struct vim_filters *all, const char *text, uint64_t *since);
/* Sets the result of the call to the first @limit changed objects after version @since, if there are any. */
void vim_filters_report(const struct vim_filters *all, struct vim_call *v, uint64_t since, size_t limit);
void vim_filters_free(struct vim_filters *all);

#endif
