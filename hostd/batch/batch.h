/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * One operation on many VMs.  A batch is one task, and each VM's step is an ordinary task with its own lock, audit
 * record and recovery.  Included by hostd.h.
 */
#ifndef LUNETTE_HOSTD_BATCH_H
#define LUNETTE_HOSTD_BATCH_H

#include "vmops/vmops.h"

struct hostd;

/* ---- kinds.c: the operations that a batch can run ---- */

enum batch_flags {
	BATCH_DESTROYS = 1u << 0,   /* the user must have seen the list of its VMs */
	BATCH_REMOVES = 1u << 1,    /* takes the VM out of the inventory, so no schedule runs it */
	BATCH_REPEATABLE = 1u << 2, /* a second step on a VM does no harm */
	BATCH_FINISHES = 1u << 3,   /* a cancellation lets the steps end that have begun */
	BATCH_REQUEST = 1u << 4,    /* it does not wait for the guest */
	BATCH_NO_TEMPLATES = 1u << 5,
	BATCH_HA = 1u << 6,
};

struct batch_kind {
	const char *operation;
	unsigned parallel; /* the default */
	unsigned flags;
	unsigned skipped_states; /* a bit for each enum vm_state in which there is nothing to do */
	const char *shown;	 /* the member of the operation's result that a VM's row has too; may be NULL */
};

/* NULL: the operation takes only one VM. */
const struct batch_kind *batch_kind_named(const char *operation);
bool batch_destroys(const struct batch_kind *kind, const json_t *arguments);
/* Checks the arguments of the operation, other than "vm", before any VM is touched. */
int batch_check(const char *operation, const json_t *arguments, uint64_t parallel, struct err *err);

/* ---- select.c.  A selection is an object with "members", "folders", "tags", "pools" and "datastores". ---- */

/* The broker adds this argument for a network client.  Without a caller, everything is allowed. */
#define BATCH_CALLER_ARG VM_ARG("caller", VM_ARG_OBJECT, VM_ARG_LOCAL | VM_ARG_SECRET)
/* clang-format off */
#define BATCH_SELECTION_ARGS \
	{ "vms", VM_ARG_NAMES, 0, "VM,...", "these VMs; names, or patterns with * and ?" }, \
	{ "folders", VM_ARG_NAMES, 0, "FOLDER,...", "the VMs in or below these folders" }, \
	{ "pools", VM_ARG_NAMES, 0, "POOL,...", "the VMs in or below these resource pools" }, \
	{ "tags", VM_ARG_NAMES, 0, "CATEGORY/TAG,...", "the VMs that have any of these tags" }, \
	{ "all", VM_ARG_FLAG, 0, NULL, "all VMs" }, \
	{ "hosts", VM_ARG_NAMES, 0, "HOST,...", "only the VMs on these hosts" }, \
	{ "datastores", VM_ARG_NAMES, 0, "DATASTORE,...", "only the VMs with their .vmx or a disk on these" }, \
	{ "exclude", VM_ARG_NAMES, 0, "VM,...", "names or patterns to leave out" }
#define BATCH_PACE_ARGS \
	{ "parallel", VM_ARG_NUMBER, 0, "N", "VMs at a time, up to 32 (default: by the operation)" }, \
	{ "window", VM_ARG_NUMBER, 0, "MINUTES", "begin no VM after this time; 0: no limit (default)" }
/* clang-format on */

/* Applies the call's BATCH_SELECTION_ARGS to @selection.  A caller can name only what it sees. */
int batch_selection_parse(struct vm_call *c, json_t *selection);
/* Appends a row with the "uid" and "name" of each selected VM that @caller sees. */
int batch_select(struct vm_call *c, const json_t *caller, const json_t *selection, json_t *rows);
/* The same for the call's own arguments.  A list of nothing but IDs keeps its order, and its VMs that are gone. */
int batch_select_given(struct vm_call *c, json_t *rows);
/* Do the arguments list VMs by their IDs alone? */
bool batch_names_ids(const json_t *args);
/* Returns the arguments that would give @selection. */
json_t *batch_selection_describe(struct vm_call *c, const json_t *selection);

/* ---- rights.c ---- */

/* What the API's broker decides.  A caller says who a client is, and its identity what it may do at present. */
struct batch_broker {
	/* Asks the directory about a system account again. */
	int (*renew)(struct hostd *h, json_t *caller, struct err *err);
	/* Fails if the account is gone. */
	int (*identify)(struct hostd *h, const json_t *caller, json_t **identity, struct err *err);
	bool (*shows)(const json_t *identity, const struct vm_registry *registry, const struct vm_registration *vm);
	/* Checks a request as if the client had sent it, and rewrites @args.  Audits a refusal for @actor. */
	int (*admit)(struct hostd *h, json_t *identity, const struct vm_actor *actor, const char *operation,
		     json_t *args, struct err *err);
};

/* Call this before the daemon starts its first task. */
void batch_set_broker(const struct batch_broker *broker);
/* With @caller NULL these succeed, and the identity is NULL. */
int batch_renew(struct hostd *h, json_t *caller, struct err *err);
int batch_identify(struct hostd *h, const json_t *caller, json_t **identity, struct err *err);
bool batch_shows(const json_t *identity, const struct vm_registry *registry, const struct vm_registration *vm);
int batch_admit(struct hostd *h, const json_t *caller, const struct vm_actor *actor, const char *operation,
		json_t *args, struct err *err);

/* ---- run.c ---- */

/* The work on one VM. */
struct batch_step {
	struct batch_task *batch;
	json_t *row;
	const char *uid;
	struct err err;
};

struct batch_task {
	struct vm_call *c;
	const struct batch_kind *kind;
	const json_t *arguments; /* without "vm"; may be NULL */
	const json_t *caller;
	unsigned parallel;    /* 0: the default of its kind */
	uint64_t deadline_ns; /* for beginning a VM; 0: none */
	/* Replaces batch_step_run(), and may call it.  Runs in several threads.  May be NULL. */
	int (*step)(struct batch_step *s);
	void *ctx;

	/* The rest is private. */
	struct vm_actor actor;
	json_t *rows;
	_Atomic size_t ended;
	_Atomic bool cancelled;
};

/* Gives each of @rows a "state", and perhaps a "note".  The failure of a VM does not stop the others. */
void batch_run(struct batch_task *b, json_t *rows);
/* Runs the batch's operation on the VM, unless there is nothing to do.  Steals @more, which adds to the arguments
 * after the caller's rights have been checked. */
int batch_step_run(struct batch_step *s, json_t *more);
/* Runs any operation on the VM with the caller's rights.  Steals @args.  @args and @result may be NULL. */
int batch_step_call(struct batch_step *s, const char *operation, json_t *args, json_t **result);
/* Returns 0. */
int batch_step_skip(struct batch_step *s, const char *why);
bool batch_row_succeeded(const json_t *row);
/* Puts @rows and the number of "errors" into the result.  With any, it also has the "failure" of the task. */
void batch_conclude(struct vm_call *c, json_t *rows);
#define BATCH_OUTPUT "vms: VM=name RESULT=state NOTE=note"

#endif
