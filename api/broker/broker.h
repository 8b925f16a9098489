/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The privileged side of the API.  It trusts nothing that lunette-api sends, except the client's address. */
#ifndef LUNETTE_API_BROKER_H
#define LUNETTE_API_BROKER_H

#include "api/users/users.h"

/* One request of a client.  It keeps its identity if the session ends meanwhile. */
struct channel {
	struct hostd *h;
	struct ctl_conn conn;
	char address[64];
	json_t *identity; /* "user" and "role"; NULL: anonymous */
	json_t *datastores;
	json_t *console; /* the arguments of the "log" that needs the same rights as the open console */
	uint64_t reported_ns;
	bool cancelled;
	struct hostd_task *task; /* of a vSphere method */
	struct {
		int dir, file;
		char temporary[48];
		struct snap_store *store;
		struct snap_space *space;
		json_t *args;
	} upload;

	/* The current command. */
	json_t *args, *result;
	const char *host; /* the one whose datastores the paths of the command name; NULL: this host */
	json_t *host_datastores;
	int request_fd, reply_fd;
	struct err err;
};

/* accounts.c */
/* Can be repeated.  On failure, the accounts stay as they were. */
int accounts_init(const char *users_file, struct err *err);
/* Sets the channel's identity.  Every password is checked here.  -EACCES; -EAGAIN while logins are throttled; -ENOLINK
 * if PAM does not answer.  @code is for TOTP, and may be NULL. */
int accounts_login(struct channel *c, const char *user, const char *password, const char *code);
/* The role of an account in the file of accounts, as a new string, or NULL. */
json_t *accounts_file_role(const char *user);

/* callers.c: returns the argument "caller" of an operation that acts for the client after its request. */
json_t *caller_of(struct channel *c);

/* totp.c */
#define TOTP_SECRET_TEXT 33
int totp_create_secret(char secret[TOTP_SECRET_TEXT], struct err *err);
/* Each code is accepted once for the factor @name, on all live hosts together. */
bool totp_accept(struct hostd *h, const char *name, const char *secret, const char *code);

/* own_account.c: the "action" password, totp-secret, enable-totp or disable-totp. */
int cmd_account(struct channel *c);

/* certificate.c: creates a key with a self-signed certificate, or renews one that no longer fits the host. */
int certificate_create(const char *path, const char *address, struct err *err);
/* Notes the certificate that the server has loaded, for "host.certificate". */
void certificate_note_loaded(const char *certificate);
/* Can the server use these files? */
int certificate_check(const char *certificate, const char *key, struct err *err);
/* The same for a file that has both, which must also be valid now.  Describes it in the call's result. */
int certificate_check_new(struct vm_call *c, const char *path);

/* channel.c: serves and closes @sock in a new thread. */
void channel_start(struct hostd *h, int sock);
struct vm_actor channel_actor(const struct channel *c);
/* For what is not an operation, or was refused.  The host daemon audits the others. */
void audit(struct channel *c, const char *action, const json_t *args, const char *outcome);

/* paths.c.  Clients name files as "[DATASTORE] PATH". */
/* From now on, paths are resolved and checked on @host, which is not copied.  NULL: on this host. */
void paths_use_host(struct channel *c, const char *host);
/* The file need not exist.  *@root, if wanted, is the mount point, and a prefix of @path. */
int path_to_host(struct channel *c, const char *name, char path[PATH_MAX], const char **root);
/* The mount point of the datastore that has the host path @path, or NULL. */
const char *paths_root_of(struct channel *c, const char *path);
/* Rewrites the host paths in a result. */
void paths_to_client(struct channel *c, json_t *value);
int check_on_datastore(struct channel *c, const char *path);
/* Refuse a disk or a VM that refers to a file outside the datastores; with @settings, to an additional one. */
int check_disk_files(struct channel *c, const char *path);
int check_vm_files(struct channel *c, const char *vm, json_t *settings);

/* policy.c */
/* Checks role and arguments, and rewrites @args for hostd_call(). */
int policy_apply(struct channel *c, const char *operation, json_t *args);
/* May the user have @op run on another host, as if that had been asked? */
int policy_check_remote(struct channel *c, const struct vm_op *op, json_t *args);
void policy_filter_result(struct channel *c, const struct vm_op *op, const json_t *args);
int cmd_operations(struct channel *c);

/* roles.c */
int require_admin(struct channel *c);
/* May the user call the command's "method" of the vSphere API, which is a change?  Its steps are checked too. */
int roles_check_method(struct channel *c);
/* Refuses a token for metrics every command but that call. */
int roles_check_command(struct channel *c, const char *command);
/* If the user is an operator: is @op among the operations of the account? */
bool roles_allow_operator(const struct channel *c, const struct vm_op *op);
/* May the user run @op?  @args are the client's, before policy_apply() has rewritten them. */
int roles_check(struct channel *c, const struct vm_op *op, json_t *args);
/* Takes from the result of @op what the user may not see. */
void roles_filter(struct channel *c, const struct vm_op *op, const json_t *args);

/* sessions.c */
void sessions_init(unsigned timeout_s);
int cmd_login(struct channel *c);
int cmd_resume(struct channel *c);
int cmd_logout(struct channel *c);
/*
 * Runs @change, which ends the user's sessions and updates the channel's identity.  The channel's session goes on with
 * that identity, and none of its requests is refused meanwhile.
 */
int sessions_renew(struct channel *c, int (*change)(struct channel *c));
int cmd_session_exists(struct channel *c);
/* The first lists, for an administrator, all sessions.  The second ends the one with the "key". */
int cmd_sessions(struct channel *c);
int cmd_terminate(struct channel *c);
/* A ticket opens one session of the same user, within a short time. */
int cmd_ticket(struct channel *c);
int cmd_redeem(struct channel *c);
/* Writes 32 random hexadecimal digits. */
char *random_token(char text[33]);

/* streams.c */
int cmd_console(struct channel *c);
int cmd_download(struct channel *c);
/* Runs a VM_OP_DOWNLOAD, and opens its file. */
int cmd_download_result(struct channel *c);
/* Writes the disk "path" to the request's descriptor, as a streamOptimized image. */
int cmd_export_disk(struct channel *c);
int cmd_upload(struct channel *c);
int cmd_upload_commit(struct channel *c);
void upload_discard(struct channel *c);

/* ---- request_keys.c ---- */

/* If the user has sent this request with @key before, puts its result into c->result.  Otherwise, unless this fails,
 * the caller runs the request and settles the key. */
int request_key_claim(struct channel *c, const char *key);
/* @result NULL: the request was refused, so the key is free again. */
void request_key_settle(struct channel *c, const char *key, const json_t *result);

#endif
