/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The configuration of a site, which is a cluster or a single host, as runs save it.  See doc/format/site.md. */
#ifndef LUNETTE_BACKUP_SITE_H
#define LUNETTE_BACKUP_SITE_H

#include "backup/target/target.h"

/* In a job's directory.  Release 0.1.0 takes every name without a leading dot for a set. */
#define BACKUP_SITE_DIRECTORY ".site"
#define BACKUP_SITE_VERSION 1
#define BACKUP_SITE_ID_TEXT 13 /* hex digits, and a NUL */

/* ---- seal.c ---- */

/* Encrypts @content into a string. */
int backup_seal(const json_t *content, const char *password, json_t **sealed, struct err *err);
/* -EACCES: the password is wrong. */
int backup_unseal(const json_t *sealed, const char *password, json_t **content, struct err *err);

/* ---- save.c ---- */

/* The ID of this host's site; "" for a single host that has never saved its configuration. */
char *backup_site_id(const struct vm_env *env, char id[BACKUP_SITE_ID_TEXT]);
/* Returns @settings without the shared sections that can hold secrets, and names those in "omitted". */
json_t *backup_site_public_part(json_t *settings);

/* ---- saved.c ---- */

/* Adds the file @saved to the directory of @job, and removes the oldest ones of the same site. */
int backup_site_store(struct vm_call *c, json_t *job, json_t *saved);
/* Describes the intact files in @target.  "latest" marks the last one that each job of a site has saved. */
int backup_site_list(struct vm_call *c, const json_t *target, json_t **rows);
/* Reads the file of one of those rows. */
int backup_site_load(struct vm_call *c, const json_t *target, const json_t *row, json_t **saved);
/* Decrypts the complete settings of a file.  -EACCES: the password is wrong. */
int backup_site_decrypt(const json_t *saved, const char *password, json_t **settings, struct err *err);
/* Fails if @target has encrypted configurations, but its "password" opens none of the latest. */
int backup_site_check_password(struct vm_call *c, const json_t *target);

#endif
