/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The accounts and API tokens that Lunette keeps itself, in the shared settings. */
#ifndef LUNETTE_API_USERS_H
#define LUNETTE_API_USERS_H

#include "api/api.h"

#define USERS_TOKEN_START "lunette_"
#define USERS_TOKEN_SECTION "API tokens"

/* Checks a password against the "hash" of the entry @name.  An unknown name takes as long as a known one. */
bool users_check_password(json_t *accounts, const char *name, const char *password);
/* These return an identity, or NULL: "user", "own_role", an operator's "vms" and "vm_uids", its "account", and
 * what users_apply_grants() adds. */
json_t *users_log_in(const struct vm_env *env, const char *name, const char *password);
json_t *users_find_token(const struct vm_env *env, const char *token);
/* Brings such an identity up to date.  Returns false if its account or token is gone, or has another password. */
bool users_refresh(const struct vm_env *env, json_t *identity);
/* Turns the "account" of an identity into a reference that outlasts a new password, but not the account. */
json_t *users_account_reference(const struct vm_env *env, const json_t *account);
/* Returns the present identity for such a reference, or NULL. */
json_t *users_identity_of(const struct vm_env *env, const json_t *reference);

/* Refuses a "user" or "token" that does not exist, or that no grant would limit. */
int users_check_limited(struct vm_call *c, const char *kind, const char *name);

/* ---- grants.c ---- */

/* Sets the "role", "power_only", "owner" and "grants" of an identity from its "own_role" and its "account" or "groups".
 * One without an "own_role" stays as it is.  Returns whether it may log in. */
bool users_apply_grants(const struct vm_env *env, json_t *identity);
/* The names of the groups that have a grant. */
json_t *users_granted_groups(const struct vm_env *env);
/* Of a "user" or "token". */
bool users_has_grants(const struct vm_env *env, const char *kind, const char *name);
int users_remove_grants(struct vm_call *c, const char *kind, const char *name);

/* ---- second_factor.c: also for the accounts of PAM and of a file ---- */

struct users_factor {
	json_t *json;
	const char *secret; /* for TOTP, in Base32 */
	uint64_t stamp;	    /* an identity that has passed this factor has it as "totp" */
};

extern const struct vm_section users_factor_section;

/* Calls a system account "system:NAME" if one of Lunette's own has its name, so that no record confuses them. */
void users_distinguish(const struct vm_env *env, json_t *identity);
/* The name with which @identity logs in. */
const char *users_login_name(const json_t *identity);
/* The name of the entry for @identity. */
char *users_factor_name(const json_t *identity, char name[PATH_MAX]);
/* The names of the entries that exist for it.  Release 0.3.0 stored them under the name as it was typed, so a system
 * account can have one for each of its "aliases". */
json_t *users_factors_of(const struct vm_env *env, const json_t *identity);
/* The names of the system accounts that have an entry. */
json_t *users_system_names(const struct vm_env *env);
/* Returns false if the account has a factor that @identity has not passed. */
bool users_refresh_factor(const struct vm_env *env, json_t *identity);

/* ---- system_accounts.c ---- */

struct users_system_query {
	json_t *json;
	const char *user;
	const char *password; /* NULL: only look the account up */
	const char *address;  /* of the client */
	json_t *names;	      /* that may be other spellings of the user */
	json_t *groups;	      /* to look for */
	bool verify;	      /* without a password: would PAM admit the account? */
};

struct users_system_account {
	json_t *json;
	const char *user;   /* as the system spells it, if it knows the account */
	const char *role;   /* that its groups give it without a grant, or "none"; NULL: the login is refused */
	const char *reason; /* of that refusal, for the log */
	json_t *groups;	    /* those of the query that have the user, or without one, that exist; NULL: none */
	json_t *aliases;    /* those of the query's names that are; NULL: none */
	bool unanswered;    /* a module could not reach its server */
};

extern const struct codec users_system_query_codec, users_system_account_codec;

/* Asks PAM and NSS.  Fails if one of their modules crashes or hangs, or if too many queries are waiting. */
int users_system_ask(const struct users_system_query *query, struct users_system_account *account, struct err *err);

/* ---- api_settings.c ---- */

/* Adds the "mode", the "datacenter" and the "instance" UUID of the vSphere API. */
void api_settings_describe(const struct vm_env *env, json_t *out);

/* Set by the host daemon while it serves HTTPS. */
struct api_listener {
	const char *url;
	/* @pem NULL: a new self-signed certificate. */
	int (*replace_certificate)(struct vm_call *c, const char *pem);
};

extern struct api_listener api_listener;

#endif
