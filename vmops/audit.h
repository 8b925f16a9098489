/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The audit log: one JSON object on each line of a file in the state directory.  Included by vmops.h. */
#ifndef LUNETTE_VMOPS_AUDIT_H
#define LUNETTE_VMOPS_AUDIT_H

#include <jansson.h>
#include <sys/types.h>

struct vm_env;

#define VM_AUDIT_FILE "audit.log"
#define VM_USER_BYTES 260

/* For whom an operation runs. */
struct vm_actor {
	char user[VM_USER_BYTES];  /* an account, a service of the daemon, or "local" */
	char login[VM_USER_BYTES]; /* the same, but with the login name in place of "local" */
	char address[64];	   /* of the client, or "local"; empty for a service */
};

/* @address may be NULL. */
struct vm_actor vm_actor_named(const char *user, const char *address);
/* A process of this host.  Its login name stays the same under sudo. */
struct vm_actor vm_actor_local(pid_t pid, uid_t uid);
/* Also writes to the system journal.  Secrets in @args, which may be NULL, are left out. */
void vm_audit(const struct vm_env *env, const struct vm_actor *actor, const char *action, const json_t *args,
	      const char *outcome);

#endif
