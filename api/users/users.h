/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The accounts and API tokens that Lunette keeps itself, in the shared settings. */
#ifndef LUNETTE_API_USERS_H
#define LUNETTE_API_USERS_H

#include "api/api.h"

#define USERS_TOKEN_START "lunette_"

/* Checks a password against the "hash" of the entry @name.  An unknown name takes as long as a known one. */
bool users_check_password(json_t *accounts, const char *name, const char *password);
/* These return an identity: "user", "role", for an operator "vms", and in "account" what it stands on.  NULL: none. */
json_t *users_log_in(const struct vm_env *env, const char *name, const char *password);
json_t *users_find_token(const struct vm_env *env, const char *token);
/* Brings such an identity up to date.  Returns false if its account or token is gone, or has another password. */
bool users_refresh(const struct vm_env *env, json_t *identity);

#endif
