/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What takes several requests: finding a share, a name in it, and all names of a directory. */
#include <netdb.h>
#include <string.h>

#include "nfs/client/client.h"

#define MOUNT_TIMEOUT_MS 10000
#define LISTING_RESTARTS 8

static int ask_for_root(const struct nas_url *url, struct nas_export *export, struct err *err)
{
	struct nas_endpoint to = { .port = url->mount_port, .is_mount_service = true, .timeout_ms = MOUNT_TIMEOUT_MS };
	struct nas_call call = { .procedure = NAS_MOUNT, .name = url->path };
	struct nas_connection *c;
	int r;

	strcpy(to.address, export->address);
	c = nas_connection_new(&to);
	if (!c)
		return err_set(err, ERR_NOMEM, "cannot connect");
	r = nas_call(c, &call);
	export->root = call.found;
	if (nas_is_transient(r))
		r = nas_explain(c, r, "cannot mount; check the address, and that the server offers NFS 3 over TCP",
				err);
	else if (r)
		r = err_set(err, r == -ENOENT ? ERR_NOT_FOUND : ERR_ACCESS,
			    "the server does not export %s to this host with NFS 3 (%s); check its exports", url->path,
			    strerror(-r));
	nas_connection_free(c);
	return r;
}

int nas_export_find(const struct nas_url *url, struct nas_export *export, struct err *err)
{
	struct addrinfo *all;
	int r = getaddrinfo(url->server, NULL, &(struct addrinfo){ .ai_socktype = SOCK_STREAM }, &all);

	if (r)
		return err_set(err, ERR_NOT_FOUND, "cannot resolve %s: %s; check the name, or give an address",
			       url->server, gai_strerror(r));
	r = -EIO;
	for (const struct addrinfo *a = all; a && r == -EIO; a = a->ai_next) {
		if (getnameinfo(a->ai_addr, a->ai_addrlen, export->address, sizeof(export->address), NULL, 0,
				NI_NUMERICHOST))
			r = err_set(err, ERR_IO, "cannot use the address of %s", url->server);
		else
			r = ask_for_root(url, export, err);
	}
	freeaddrinfo(all);
	return r;
}

int nas_lookup(struct nas_connection *c, const struct nas_handle *dir, const char *name, struct nas_handle *found,
	       struct nas_attr *attr)
{
	struct nas_call call = { .procedure = NAS_LOOKUP, .handle = dir, .name = name };
	int r = nas_call(c, &call);

	if (r)
		return r;
	*found = call.found;
	if (attr && !call.attr.mode) {
		call = (struct nas_call){ .procedure = NAS_GETATTR, .handle = found };
		r = nas_call(c, &call);
	}
	if (attr)
		*attr = call.attr;
	return r;
}

int nas_list(struct nas_connection *c, const struct nas_handle *dir, bool details, struct nas_listing *l)
{
	struct nas_call call = { .procedure = details ? NAS_READDIRPLUS : NAS_READDIR, .handle = dir, .buf = l };
	int r = 0;

	nas_listing_free(l);
	for (unsigned restarts = 0; !r && !call.eof;) {
		r = nas_call(c, &call);
		if (r == -EOPNOTSUPP && call.procedure == NAS_READDIRPLUS) {
			call.procedure = NAS_READDIR;
			r = 0;
		} else if (r == -ERESTART) {
			nas_listing_free(l);
			r = ++restarts < LISTING_RESTARTS ? 0 : NAS_LATER;
		}
	}
	return r;
}

bool nas_handle_equal(const struct nas_handle *a, const struct nas_handle *b)
{
	return a->len == b->len && !memcmp(a->data, b->data, a->len);
}
