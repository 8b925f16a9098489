/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The descriptor of an operation.  The runner, hv, the broker and the router all read it, so a new operation needs only
 * its function and a table that VM_REGISTER() announces.  Included by vmops.h.
 */
#ifndef LUNETTE_VMOPS_OP_H
#define LUNETTE_VMOPS_OP_H

#include <jansson.h>
#include <stddef.h>

#include "common/err.h"

struct vm_call;

enum vm_arg_type {
	VM_ARG_FLAG,	/* a boolean; an option without a value */
	VM_ARG_BOOLEAN, /* an option that takes on or off */
	VM_ARG_NUMBER,
	VM_ARG_MIB,	 /* a size in MiB, or text such as "4G" */
	VM_ARG_BYTES,	 /* a size in bytes, or such text */
	VM_ARG_SNAPSHOT, /* an ID, or a name that the runner replaces with the ID */
	VM_ARG_TEXT,
	VM_ARG_CONTENT,	      /* text, which hv reads from a file */
	VM_ARG_MOUNT_OPTIONS, /* text; network clients may give only those that name no file */
	VM_ARG_CHOICE,	      /* one of the words of the placeholder, "a|b", in any case */
	VM_ARG_NAMES,	      /* an array of strings */
	VM_ARG_ARRAY,
	VM_ARG_OBJECT,
	VM_ARG_SETTINGS, /* an object that maps .vmx keys to strings or null */
	VM_ARG_SET,	 /* an object with arguments of the operation "set" */
	/* hv makes these paths absolute, and network clients write them as "[DATASTORE] PATH". */
	VM_ARG_VM,	  /* a registered name or a .vmx */
	VM_ARG_DIRECTORY, /* the name of a datastore, or a directory */
	VM_ARG_DATASTORE, /* the same; network clients give only the name */
	VM_ARG_PATH,
	VM_ARG_PATHS,
	VM_ARG_DISK,	/* a descriptor; the API also checks its extents and parents */
	VM_ARG_MEDIA,	/* a CD image, or "none" */
	VM_ARG_DEVICE,	/* a path or a URL; for network clients, a block device or an iSCSI URL */
	VM_ARG_PROGRAM, /* a path, or a name in PATH */
};

enum vm_arg_flags {
	VM_ARG_REQUIRED = 1u << 0,
	VM_ARG_OPERAND = 1u << 1, /* in hv; a list or settings take all remaining words */
	VM_ARG_SHORT = 1u << 2,	  /* its first letter is a short option */
	VM_ARG_LOCAL = 1u << 3,	  /* refused from the network */
	VM_ARG_WRITTEN = 1u << 4, /* a path whose datastore must be writable */
	VM_ARG_SECRET = 1u << 5,  /* left out of logs and task records */
	VM_ARG_MOUNTED = 1u << 6, /* a directory that network clients may also name below /mnt, /media or /srv */
	VM_ARG_SHARE = 1u << 7,	  /* a directory, or the URL of an NFS or SMB share */
	VM_ARG_MAPPING = 1u << 8, /* names of the form OLD=NEW; see mapping_parse() */
	VM_ARG_CHECK = 1u << 9,	  /* a flag with which a change is only checked: it is neither a task nor audited */
	VM_ARG_MAIN = VM_ARG_REQUIRED | VM_ARG_OPERAND,
};

struct vm_arg {
	const char *name; /* "a_b" is the option --a-b */
	enum vm_arg_type type;
	unsigned flags;
	const char *placeholder;
	const char *help; /* NULL: not an option of hv */
};
#define VM_CONTENT_MAX (128u << 10)
#define VM_ARGS(...) ((const struct vm_arg[]){ __VA_ARGS__, { 0 } })
/* An argument that hv does not offer. */
#define VM_ARG(name, type, flags) { name, type, flags, NULL, NULL }
#define VM_TARGET { "vm", VM_ARG_VM, VM_ARG_MAIN, "VM", NULL }
/* For VM_HOST_NAMED. */
#define VM_HOST_OPTION { "host", VM_ARG_TEXT, 0, "HOST", "a host of the cluster (default: this one)" }

enum vm_op_flags {
	VM_OP_CHANGES = 1u << 0,       /* not a query: needs the administrator role, and is a task */
	VM_OP_WRITES = 1u << 1,	       /* writes to the VM's datastores */
	VM_OP_RUNTIME = 1u << 2,       /* acts on the supervisor, which may run an overlay of the given VM */
	VM_OP_OFFLINE = 1u << 3,       /* also works if the VM's datastore or supervisor does not answer */
	VM_OP_STANDALONE = 1u << 4,    /* needs no host daemon */
	VM_OP_API = 1u << 5,	       /* available to network clients */
	VM_OP_CONFINED = 1u << 6,      /* for those, only if all files of the VM are on datastores */
	VM_OP_INVENTORY = 1u << 7,     /* adds a VM to the registry, or removes one */
	VM_OP_UNRECORDED = 1u << 8,    /* a change that is not a task */
	VM_OP_UNHURRIED = 1u << 9,     /* a query without the usual deadline, or a change that outlasts any outage */
	VM_OP_PRIVATE = 1u << 10,      /* its errors can quote a guest, so only administrators see them */
	VM_OP_ADMIN = 1u << 11,	       /* a query that needs the administrator role */
	VM_OP_OPERATOR = 1u << 12,     /* allowed to operators, for the VMs that they were given */
	VM_OP_DOWNLOAD = 1u << 13,     /* returns a "source" file, which the API sends to the client */
	VM_OP_DESCRIBES = 1u << 14,    /* returns the VM's record, which the cluster has also while its host is down */
	VM_OP_DESTROYS = 1u << 15,     /* given an ID, it needs a registry that is known to be current */
	VM_OP_PICTURE = 1u << 16,      /* writes the screen to the argument "file" on the caller's host */
	VM_OP_LOCAL_SECRET = 1u << 17, /* only an argument with VM_ARG_LOCAL makes it return its secret */
	VM_OP_PROMPT = 1u << 18,       /* needs only the current disks, and does not wait for a long vm_recover() */
	VM_OP_MERGES = 1u << 19,       /* deals with an interrupted deletion of a snapshot itself */
};

/* The host of a cluster that runs an operation. */
enum vm_op_host {
	VM_HOST_OWNER,	/* the one that has the argument "vm"; without that, the caller's */
	VM_HOST_CALLER, /* the caller's */
	VM_HOST_NAMED,	/* the argument "host", or the caller's */
	VM_HOST_PLACED, /* the one that has the VM, or else one that is reserved for it */
};

enum vm_op_lock {
	VM_LOCK_NONE,
	VM_LOCK_VM,   /* the change lock of the argument "vm" */
	VM_LOCK_DISK, /* that of the VM which has the disk "path", if there is one */
};

struct vm_op {
	const char *name;	   /* "a.b" is the subcommand "hv a b" */
	const char *summary;	   /* NULL: not a subcommand */
	const struct vm_arg *args; /* from VM_ARGS(); may be NULL */
	unsigned flags;
	enum vm_op_host host;
	enum vm_op_lock lock;
	const char *secret; /* a member of the result that the task's record omits */
	/* What hv prints: the fields "TITLE=member ...", or after "ARRAY:" the columns of a table. */
	const char *output;
	int (*run)(struct vm_call *c);
	/* Runs at the daemon's start if the task was interrupted, with the same arguments but without c->vmx or a lock.
	 * Returns 0 if it has completed the operation, and -EINTR if it has only cleaned up. */
	int (*recover)(struct vm_call *c);
};

/* Announces a static array of operations before main() runs. */
#define VM_REGISTER(table)                                                 \
	static void __attribute__((constructor)) register_##table(void)    \
	{                                                                  \
		vm_op_register(table, sizeof(table) / sizeof((table)[0])); \
	}
void vm_op_register(const struct vm_op *table, size_t n);
/* The operations that are linked into the program, sorted by name.  NULL after the last. */
const struct vm_op *vm_op_at(size_t i);
const struct vm_op *vm_op_named(const char *name);

/* Returns NULL if there is no such argument. */
const struct vm_arg *vm_arg_named(const struct vm_op *op, const char *name);
/* The JSON type: b, i, s, a or o. */
char vm_arg_letter(const struct vm_arg *arg);
/* Converts a size that is given as text to the argument's unit. */
int vm_arg_parse_size(const struct vm_arg *arg, const char *text, json_int_t *value, struct err *err);
/* Checks @args against the descriptor, and brings sizes and choices into their standard form. */
int vm_args_check(const struct vm_op *op, json_t *args, struct err *err);

/* A member of a result, as the "error" of a reply.  The operation has failed in part: its caller gets the result, and
 * its task has both. */
#define VM_FAILURE "failure"

#endif
