/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_TOOLS_SAN_LOGIN_H
#define LUNETTE_TOOLS_SAN_LOGIN_H

#include <jansson.h>
#include <stdbool.h>

#include "common/err.h"

struct san_login {
	const char *root; /* prefix of /dev, /sys and /etc */
	const char *iqn;
	const char *portal;	     /* NULL: all */
	const char *discover;	     /* a portal that names the others; NULL: use the existing node records */
	const char *user, *password; /* @user NULL: keep the CHAP settings */
	bool at_boot;
	json_t *warnings; /* an array; receives strings */
};

/* Logs in with open-iscsi, and gives each LUN a multipath map.  Keeps existing sessions, and can be repeated.
 * Fails only if no portal has a session. */
int san_login(const struct san_login *login, struct err *err);

#endif
