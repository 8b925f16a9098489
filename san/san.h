/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The host's own iSCSI initiator, driven through iscsiadm(8), and the devices that it makes. */
#ifndef LUNETTE_SAN_H
#define LUNETTE_SAN_H

#include <jansson.h>
#include <stddef.h>

#include "blockio/blockio.h"

/* Run a program, without a shell; its output is allocated (mem_free()).  Returns its exit status, or
 * -errno: it can't be run. */
int san_run(const char *const argv[], char **output, struct err *err);
/* iscsiadm with these arguments, ended by NULL.  Status 21 (nothing found) is no error: *output is
 * empty then.  Nor is 15 (the session exists). */
int san_iscsiadm(char **output, struct err *err, ...);
/* The next line "[tcp: [1] ]PORTAL,GROUP IQN..." of @text; moves it.  False: there is none. */
int san_next_target(char **text, char portal[272], char iqn[224]);
/* iscsiadm brackets every address without a dot, also a host name.  Leaves only the brackets of IPv6. */
void san_normalize_portal(char *portal);
/* bio_iscsi_discover(), with CHAP unless @user is NULL. */
int san_discover_own(const char *portal, const char *user, const char *password, bio_iscsi_found *found, void *ctx,
		     struct err *err);
/* The devices of a session: objects with lun, path, wwid, device (the one to use: its multipath map if
 * it has one). */
json_t *san_devices(const char *root, const char *portal, const char *iqn);
/* Store the CHAP secret in open-iscsi's node records of @iqn, keeping it off iscsiadm's command line. */
int san_set_password(const char *root, const char *iqn, const char *password, struct err *err);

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
/* Uses only root, iqn and portal.  The sessions stay closed until the next login or boot. */
int san_logout(const struct san_login *login, struct err *err);
/* For these two: records whether the sessions should stay closed. */
int san_mark_logout(const struct san_login *login, bool logged_out, struct err *err);
/* Takes the lock of logins and logouts with flock(2).  Close *@fd in any case. */
int san_lock(const char *root, int operation, int *fd, struct err *err);

enum san_state { SAN_MISSING, SAN_LOGGED_OUT, SAN_RECONNECTING, SAN_LOGGED_IN };

#define SAN_IFACE_BYTES 72
#define SAN_MAX_SESSIONS 32u
/* A node record of open-iscsi, and the state of its sessions.  It is missing while it has too few. */
struct san_node {
	char iqn[224], address[256], port[8], iface[SAN_IFACE_BYTES];
	char portal[272]; /* the address with the port */
	enum san_state state;
	unsigned wanted_sessions, n_sessions;
	unsigned long sessions[SAN_MAX_SESSIONS]; /* their IDs */
};

/* Calls @found for each record with automatic startup. */
int san_boot_nodes(void (*found)(void *ctx, const struct san_node *node), void *ctx, struct err *err);
bool san_node_has_own_iface(const struct san_node *node);
/* Logs in if the session is still missing, and updates the state.  A dead portal fails within seconds. */
int san_node_login(struct san_node *node, struct err *err);
/* Looks for new LUNs through an adapter's file "scan" in sysfs.  Known ones are not touched.  Returns 0 or -errno. */
int san_adapter_scan(const char *scan_file);
/* The same for the adapter of each session. */
void san_node_scan(const struct san_node *node);

#endif
