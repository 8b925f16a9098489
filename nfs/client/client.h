/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* NFS 3 requests that many threads make on one connection.  Nothing here repeats a request. */
#ifndef LUNETTE_NFS_CLIENT_H
#define LUNETTE_NFS_CLIENT_H

#include <poll.h>
#include <stdatomic.h>

#include "nfs/nfs.h"
#include "vmfs/vmfs.h"

#define NAS_HANDLE_BYTES 64
#define NAS_ROOT 0u /* the user */

struct nas_handle {
	uint32_t len;
	char data[NAS_HANDLE_BYTES];
};

struct nas_time {
	uint32_t s, ns;
};

struct nas_attr {
	uint32_t mode; /* with the type */
	uint32_t nlink, uid, gid;
	uint64_t size, used, fsid, fileid;
	struct nas_time atime, mtime, ctime;
};

struct nas_entry {
	char *name;
	bool has_details; /* the next two */
	struct nas_handle handle;
	struct nas_attr attr;
};

/* Without "." and "..".  Start it zeroed. */
struct nas_listing {
	struct nas_entry *entry;
	size_t n, room;
	uint64_t cookie;
	char verifier[8];
};
void nas_listing_free(struct nas_listing *l);
#define NAS_LISTING_AUTO __attribute__((cleanup(nas_listing_free)))

struct nas_limits {
	uint32_t read_bytes, write_bytes, name_bytes;
	uint64_t file_bytes;
};

struct nas_space {
	uint64_t bytes, free_bytes, files, free_files;
};

enum nas_procedure {
	NAS_MOUNT, /* name: the path */
	NAS_GETATTR,
	NAS_SETATTR, /* set, to, guard */
	NAS_LOOKUP,
	NAS_ACCESS,   /* count is 0 if the user cannot change the object */
	NAS_READLINK, /* buf, len; the result has a NUL */
	NAS_READ,
	NAS_WRITE,  /* stable, unless may_be_unstable is set */
	NAS_COMMIT, /* of the whole file */
	NAS_CREATE, /* to.mode; it fails if the name exists */
	NAS_MKDIR,
	NAS_SYMLINK, /* to_name: the target */
	NAS_REMOVE,
	NAS_RMDIR,
	NAS_RENAME,
	NAS_READDIR, /* buf: a struct nas_listing, which it continues */
	NAS_READDIRPLUS,
	NAS_FSSTAT,   /* buf: a struct nas_space */
	NAS_FSINFO,   /* buf: a struct nas_limits */
	NAS_PATHCONF, /* likewise */
};

/* Results besides those of the server. */
#define NAS_UNSENT (-ENOTCONN)
#define NAS_LOST (-ENOLINK)    /* no answer; the server may still execute the request, at any later time */
#define NAS_LATER (-EAGAIN)    /* the server has not executed it, and asks for a pause */
#define NAS_NOT_SYNC (-EILSEQ) /* the guard of a SETATTR is not the object's ctime */

static inline bool nas_is_transient(int result)
{
	return result == NAS_UNSENT || result == NAS_LOST || result == NAS_LATER;
}

struct nas_call {
	enum nas_procedure procedure;
	uint32_t user;
	const struct nas_handle *handle, *to_dir;
	const char *name, *to_name;
	unsigned set; /* enum vmfs_setattr_mask */
	struct nas_attr to;
	const struct nas_time *guard;
	void *buf;
	const struct iovec *iov; /* for a read, in place of buf */
	uint64_t off;
	uint32_t len;
	bool may_be_unstable;
	void (*done)(struct nas_call *call); /* for nas_start() */

	int result;		 /* 0 or -errno */
	struct nas_handle found; /* its length is 0 if the server has sent none */
	struct nas_attr attr;	 /* of the object that was found, made, read or changed; likewise, its mode */
	uint32_t count;
	bool eof;
	bool is_unstable;  /* the write counts only after a COMMIT with the same verifier */
	uint64_t verifier; /* changes when the server may have lost such writes */

	/* private */
	struct nas_connection *connection;
	struct nas_waiter *waiter;
	uint64_t sent_ns;
};

struct nas_traffic {
	atomic_bool connected;
	_Atomic uint64_t losses, answered_ns, requests, read_bytes, written_bytes, wait_ns;
};

struct nas_endpoint {
	char address[64]; /* numeric */
	uint16_t port;	  /* 0: ask the port mapper */
	bool is_mount_service;
	unsigned timeout_ms; /* a request without an answer for so long ends the connection */
	/* True ends the connection at once.  May be NULL. */
	bool (*gives_up)(void *ctx);
	void *ctx;
};

/* ---- connection.c ---- */

struct nas_connection;
/* It connects when a request needs it. */
struct nas_connection *nas_connection_new(const struct nas_endpoint *to);
void nas_connection_free(struct nas_connection *c);
struct nas_connection *nas_connection_like(const struct nas_connection *other);
struct nas_traffic *nas_connection_traffic(struct nas_connection *c);
/* Counts a call of nas_start() that has ended. */
void nas_traffic_add(struct nas_traffic *t, const struct nas_call *call);
/* Sends the calls together, and returns when each has its result. */
void nas_call_many(struct nas_connection *c, struct nas_call *const *calls, size_t n);
int nas_call(struct nas_connection *c, struct nas_call *call);
/* Fills in @err for the failure @result of a call on @c, and returns that, or -EIO for a transient one. */
int nas_explain(struct nas_connection *c, int result, const char *operation, struct err *err);

/* For a connection that one thread drives by itself, instead of nas_call(). */
bool nas_connect(struct nas_connection *c);
/* Queues a call on a connection that is up.  Its done() comes from any of these functions. */
void nas_start(struct nas_connection *c, struct nas_call *call);
/* @many: several calls are queued, and may share a packet. */
void nas_flush(struct nas_connection *c, bool many);
struct pollfd nas_pollfd(struct nas_connection *c);
/* @oldest: the oldest call without an answer, or NULL. */
void nas_serve(struct nas_connection *c, int revents, const struct nas_call *oldest);
/* The shortest that the connection, which must be up, has measured. */
uint64_t nas_round_trip_ns(struct nas_connection *c);
int nas_connection_wake_fd(const struct nas_connection *c);

/* ---- export.c ---- */

struct nas_export {
	char address[64];
	struct nas_handle root;
};
/* Resolves the server's name, and asks it for the share.  Later connections use the same address. */
int nas_export_find(const struct nas_url *url, struct nas_export *export, struct err *err);
/* These return the result of the failed call.  The first also asks for attributes that an answer omits. */
int nas_lookup(struct nas_connection *c, const struct nas_handle *dir, const char *name, struct nas_handle *found,
	       struct nas_attr *attr);
int nas_list(struct nas_connection *c, const struct nas_handle *dir, bool details, struct nas_listing *l);
bool nas_handle_equal(const struct nas_handle *a, const struct nas_handle *b);

#endif
