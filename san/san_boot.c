/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The sessions that should exist: those of the node records with automatic startup, unless they were logged out. */
#include "san/san.h"

#include <fcntl.h>
#include <glob.h>
#include <limits.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/mem.h"
#include "common/number.h"
#include "common/process.h"
#include "common/str.h"

#define SESSION_DIR "/sys/class/iscsi_session/session%lu"
#define ALL_LUNS "- - -"
#define CONNECT_TIMEOUT_S 4
#define COMMAND_TIMEOUT_S 20u /* iscsid continues a login without its client */
#define DEFAULT_IFACE "default"
#define RECORD_START "node.name = "
#define LOGOUT_DIR "/run/lunette/logged-out" /* has a file TARGET/PORTAL for each; a reboot clears it */

/* ---- node records ---- */

static void read_value(const char *record, const char *key, char *value, size_t size)
{
	const char *at = strstr(record, key);

	if (!at)
		return;
	at += strlen(key);
	snprintf(value, size, "%.*s", (int)strcspn(at, "\n"), at);
}

/* With a leading login, open-iscsi opens only one of the target's sessions. */
static bool parse_record(const char *record, struct san_node *node)
{
	char sessions[16] = "";
	uint64_t wanted = 1;
	bool is_ipv6;

	*node = (struct san_node){ .iface = DEFAULT_IFACE };
	read_value(record, RECORD_START, node->iqn, sizeof(node->iqn));
	read_value(record, "\nnode.conn[0].address = ", node->address, sizeof(node->address));
	read_value(record, "\nnode.conn[0].port = ", node->port, sizeof(node->port));
	read_value(record, "\niface.iscsi_ifacename = ", node->iface, sizeof(node->iface));
	read_value(record, "\nnode.session.nr_sessions = ", sessions, sizeof(sessions));
	(void)number_parse(sessions, 1, SAN_MAX_SESSIONS, &wanted);
	node->wanted_sessions = (unsigned)wanted;
	is_ipv6 = strchr(node->address, ':');
	snprintf(node->portal, sizeof(node->portal), is_ipv6 ? "[%s]:%s" : "%s:%s", node->address, node->port);
	return strstr(record, ".startup = automatic") && !strstr(record, "\nnode.leading_login = Yes");
}

/* Finds the next record with automatic startup, and moves *@text. */
static bool next_node(char **text, struct san_node *node)
{
	while (*text) {
		char *record = strstr(*text, RECORD_START);

		if (!record)
			break;
		*text = strstr(record, "\n" RECORD_START);
		if (*text)
			*(*text)++ = 0;
		if (parse_record(record, node))
			return true;
	}
	return false;
}

/* @iqn and @portal may be NULL. */
static int show_records(const char *iqn, const char *portal, char **text, struct err *err)
{
	return san_iscsiadm(text, err, "-m", "node", "-o", "show", iqn ? "-T" : NULL, iqn, portal ? "-p" : NULL, portal,
			    NULL);
}

/* ---- deliberate logouts ---- */

static char *mark_path(char path[PATH_MAX], const char *root, const struct san_node *node)
{
	snprintf(path, PATH_MAX, "%s" LOGOUT_DIR "/%s/%s", root, node->iqn, node->portal);
	return path;
}

static int create_mark(char *path, struct err *err)
{
	FD_AUTO int fd = -1;

	for (char *slash = strchr(path + 1, '/'); slash; slash = strchr(slash + 1, '/')) {
		*slash = 0;
		(void)mkdir(path, 0755);
		*slash = '/';
	}
	fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0644);
	return fd < 0 ? err_sys(err, errno, "cannot record the logout in %s", path) : 0;
}

int san_mark_logout(const struct san_login *l, bool logged_out, struct err *err)
{
	MEM_AUTO char *records = NULL;
	struct san_node node;
	char path[PATH_MAX];
	int r = 0;

	(void)show_records(l->iqn, l->portal, &records, NULL); /* the login or logout reports the error */
	for (char *text = records; !r && next_node(&text, &node);) {
		mark_path(path, l->root, &node);
		if (logged_out)
			r = create_mark(path, err);
		else
			(void)unlink(path);
	}
	return r;
}

/* ---- sessions ---- */

/* Does the attribute exist, with another value? */
static bool attribute_differs(unsigned long session, const char *name, const char *value)
{
	char path[PATH_MAX], text[SAN_IFACE_BYTES + 1] = "";
	FD_AUTO int fd = -1;

	snprintf(path, sizeof(path), SESSION_DIR "/%s", session, name);
	fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0 || read(fd, text, sizeof(text) - 1) <= 0)
		return false;
	text[strcspn(text, "\n")] = 0;
	return !str_equal(text, value) && !str_equal(text, "(null)");
}

/* A line of @sessions is "tcp: [ID] PORTAL,GROUP TARGET". */
static void find_sessions(struct san_node *node, const char *sessions)
{
	char portal[sizeof(node->portal)], iqn[sizeof(node->iqn)], path[PATH_MAX];
	bool is_reconnecting = false;

	for (const char *at = strstr(sessions, ": ["); at; at = strstr(at + 1, ": [")) {
		char *rest;
		const unsigned long id = strtoul(at + strlen(": ["), &rest, 10);

		if (sscanf(rest, "] %271[^,],%*s %223s", portal, iqn) != 2)
			continue;
		san_normalize_portal(portal);
		if (!str_equal(portal, node->portal) || !str_equal(iqn, node->iqn) ||
		    attribute_differs(id, "ifacename", node->iface))
			continue;
		if (node->n_sessions < SAN_MAX_SESSIONS)
			node->sessions[node->n_sessions++] = id;
		is_reconnecting |= attribute_differs(id, "state", "LOGGED_IN");
	}
	if (is_reconnecting)
		node->state = SAN_RECONNECTING;
	else if (node->n_sessions >= node->wanted_sessions)
		node->state = SAN_LOGGED_IN;
	else
		node->state = access(mark_path(path, "", node), F_OK) ? SAN_MISSING : SAN_LOGGED_OUT;
}

int san_boot_nodes(void (*found)(void *ctx, const struct san_node *node), void *ctx, struct err *err)
{
	MEM_AUTO char *records = NULL, *sessions = NULL;
	struct san_node node;
	int r = show_records(NULL, NULL, &records, err);

	if (!r && *records)
		r = san_iscsiadm(&sessions, err, "-m", "session", NULL);
	for (char *text = records; sessions && next_node(&text, &node);) {
		find_sessions(&node, sessions);
		found(ctx, &node);
	}
	return r;
}

static int check_portal(const struct san_node *node, struct err *err)
{
	const struct timeval timeout = { .tv_sec = CONNECT_TIMEOUT_S };
	struct addrinfo *list;
	int r = getaddrinfo(node->address, node->port, &(struct addrinfo){ .ai_socktype = SOCK_STREAM }, &list);

	if (r)
		return err_set(err, ERR_PATH_LOST, "cannot resolve the portal's name: %s", gai_strerror(r));
	r = -1;
	for (const struct addrinfo *a = list; a && r; a = a->ai_next) {
		FD_AUTO int fd = socket(a->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);

		(void)setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof(timeout));
		r = connect(fd, a->ai_addr, a->ai_addrlen);
	}
	freeaddrinfo(list);
	return r ? err_set(err, ERR_PATH_LOST, "the portal does not answer") : 0;
}

static int log_in(const struct san_node *node, struct err *err)
{
	const char *const argv[] = { "iscsiadm",   "-m", "node",      "-T",	 node->iqn, "-p",
				     node->portal, "-I", node->iface, "--login", NULL };

	return proc_capture(argv, &(struct proc_limits){ .timeout_s = COMMAND_TIMEOUT_S }, NULL, err);
}

bool san_node_has_own_iface(const struct san_node *node)
{
	return !str_equal(node->iface, DEFAULT_IFACE);
}

static void take_state(void *ctx, const struct san_node *current)
{
	struct san_node *node = ctx;

	if (str_equal(node->iqn, current->iqn) && str_equal(node->portal, current->portal) &&
	    str_equal(node->iface, current->iface))
		node->state = current->state;
}

/* iscsid would try a dead portal for two minutes, and refuse other logins to it meanwhile.  An interface such as an
 * offload adapter may reach a portal that the host's own sockets cannot. */
int san_node_login(struct san_node *node, struct err *err)
{
	FD_AUTO int lock = -1;
	int r = san_node_has_own_iface(node) ? 0 : check_portal(node, err);

	if (!r)
		r = san_lock("", LOCK_SH, &lock, err);
	if (r)
		return r;
	node->state = SAN_LOGGED_OUT; /* if its record has changed meanwhile */
	r = san_boot_nodes(take_state, node, err);
	if (r || node->state != SAN_MISSING)
		return r;
	r = log_in(node, err);
	if (!r)
		node->state = SAN_LOGGED_IN;
	return r;
}

int san_adapter_scan(const char *scan_file)
{
	FD_AUTO int fd = open(scan_file, O_WRONLY | O_CLOEXEC);

	if (fd < 0 || write(fd, ALL_LUNS, strlen(ALL_LUNS)) != (ssize_t)strlen(ALL_LUNS))
		return -errno;
	return 0;
}

/* "iscsiadm --rescan" would also read the size of each LUN again, which becomes 0 if that fails. */
static void scan_session(unsigned long session)
{
	char pattern[PATH_MAX];
	glob_t found;

	snprintf(pattern, sizeof(pattern), SESSION_DIR "/device/../scsi_host/host*/scan", session);
	if (glob(pattern, 0, NULL, &found))
		return;
	(void)san_adapter_scan(found.gl_pathv[0]);
	globfree(&found);
}

void san_node_scan(const struct san_node *node)
{
	for (unsigned i = 0; i < node->n_sessions; i++)
		scan_session(node->sessions[i]);
}
