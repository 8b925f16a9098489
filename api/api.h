/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * api: the HTTPS port of the host daemon, in two processes.
 *
 * lunette-api (http/, vim/) parses network input.  It has no privileges and sees no files.  For each request it opens a
 * channel to the broker (broker/) in lunette-hostd, which owns logins, roles, paths and the audit log.
 */
#ifndef LUNETTE_API_H
#define LUNETTE_API_H

#include "hostd/hostd.h"

#define API_DEFAULT_LISTEN "127.0.0.1:8443"
#define API_DEFAULT_SESSION_S 1800u
#define API_LOGIN_S 60u /* for PAM and NSS */

struct api_params {
	const char *listen;	       /* ADDRESS:PORT or "off"; NULL: the default, if that port is free */
	const char *certificate, *key; /* PEM files; NULL: a self-signed pair in the state directory */
	const char *users;	       /* a file of accounts; NULL: PAM */
	unsigned session_timeout_s;
};

/* Starts lunette-api, and restarts it if it ends.  It exits with the calling process.  The strings must stay valid. */
int api_start(struct hostd *h, const struct api_params *p, struct err *err);

/* For batch_set_broker(), also while the HTTPS port is off. */
extern const struct batch_broker api_batch_broker;

/* Reads the certificate and the accounts again, and restarts lunette-api.  Sessions stay valid. */
void api_reload(void);

struct api_server_params {
	int listener, broker;
	const char *certificate, *key;
	const char *empty_dir; /* becomes the root directory */
};

/* The main function of lunette-api.  Returns 0 when the broker has ended. */
int api_serve(const struct api_server_params *p, struct err *err);

/* The main function of lunette-login.  Answers one query about an account of the system, from and to a descriptor. */
int api_answer_login(int in, int out, struct err *err);

#endif
