/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What the hosts keep in the hidden directory of a share: sectors for lockmgr, and the lists that fencing reads. */
#ifndef LUNETTE_NFS_STATE_H
#define LUNETTE_NFS_STATE_H

#include <pthread.h>

#include "lockmgr/lockmgr.h"
#include "nfs/client/client.h"

#define NAS_DIRECTORY ".lunette"
#define NAS_VERSION 1u
#define NAS_SECTOR 512u
#define NAS_NAME_BYTES 256u
#define NAS_SLOTS 128u

/* Users.  The first three are no host's. */
#define NAS_STRANGER (1u << 30)
#define NAS_PROBE_USER (NAS_STRANGER + 1) /* and the next */
#define NAS_FIRST_HOST_USER (NAS_STRANGER + 3)
#define NAS_HOST_USERS (1u << 20)
#define NAS_OTHERS_WRITE 022u

/* A request that the server has already checked ends within this time, and a ctime advances. */
#define NAS_SETTLE_MS 2000u

static inline bool nas_is_host_user(uint32_t uid)
{
	return uid - NAS_FIRST_HOST_USER < NAS_HOST_USERS;
}

/* A sector as this host has last seen it. */
struct nas_sector {
	uint64_t voff;
	struct nas_handle dir;	   /* its length is 0 if the sector is absent */
	char head[NAS_NAME_BYTES]; /* the only name in it */
	uint8_t image[NAS_SECTOR];
};
#define NAS_KNOWN_SECTORS 251u

struct nas_state {
	struct nas_connection *connection;
	const char *path; /* of the share, on its server */
	uint32_t name_bytes;
	_Atomic uint64_t next_id;
	bool writes;

	char original[1024]; /* if the directory is a copy, which does not count: the path of the share that it is from
			      */
	bool exists;	     /* the share is adopted, and the following is set */
	unsigned version;
	struct vuuid uuid;
	struct nas_handle top, sectors, contents, lists, temporary;

	struct nas_handle list; /* this host's */
	char list_name[40];
	uint32_t list_user;

	pthread_mutex_t known_mutex;
	struct nas_sector known[NAS_KNOWN_SECTORS];
};

/* ---- layout.c ---- */
int nas_state_init(struct nas_state *s, struct nas_connection *c, const char *path, uint32_t name_bytes,
		   struct err *err);
/* It is no error if the directory is absent, a copy, or of a later version. */
int nas_state_load(struct nas_state *s, const struct nas_handle *root, struct err *err);
/* Adopts the share.  If another host is first, its directory stands. */
int nas_state_create(struct nas_state *s, const struct nas_handle *root, const struct vuuid *uuid, struct err *err);
/* Undoes that, before any host has joined. */
void nas_state_discard(struct nas_state *s, const struct nas_handle *root);
/* These return the result of a call.  @procedure is NAS_CREATE or NAS_MKDIR. */
int nas_state_make(struct nas_state *s, enum nas_procedure procedure, const struct nas_handle *dir, const char *name,
		   struct nas_handle *made);
int nas_state_remove(struct nas_state *s, enum nas_procedure procedure, const struct nas_handle *dir, const char *name);

/* ---- nesting.c ---- */
/* -EPERM: an adopted share is above or below @root. */
int nas_check_nesting(struct nas_connection *c, const struct nas_url *url, const struct nas_handle *root,
		      struct err *err);

/* ---- ballast.c ---- */
/* As nas_call(), but it gives up ballast if the share is full. */
int nas_state_call(struct nas_state *s, struct nas_call *call);
bool nas_ballast_drop(struct nas_state *s);
int nas_ballast_restore(struct nas_state *s);

/* ---- pack.c ---- */
#define NAS_PACKED_TEXT 800u
/* The text form of @id, followed by @image unless that is NULL.  Returns its length. */
size_t nas_pack(uint64_t id, const uint8_t *image, char text[NAS_PACKED_TEXT]);
/* Returns 1, 0 if it has no image, or -1 if it is not such a text. */
int nas_unpack(const char *text, uint8_t *image);
void nas_handle_to_text(const struct nas_handle *h, char text[VMFS_KEY_BYTES]);
bool nas_handle_from_text(const char *text, struct nas_handle *h);

/* ---- sectors.c ---- */
extern const struct lkm_region nas_region;
uint64_t nas_lock_address(uint64_t fileid);
int nas_sector_read(struct nas_state *s, uint64_t voff, void *image, struct err *err);
/* What an absent sector reads as. */
void nas_sector_blank(uint64_t voff, uint8_t *image);
/* As in struct lkm_io. */
int nas_sector_compare_write(struct nas_state *s, uint64_t voff, const void *expect, const void *image, void *found,
			     struct err *err);
/* Removes a lock if it is free. */
void nas_lock_remove(struct nas_state *s, uint64_t voff);
/* Returns a user that no host has had lately. */
int nas_new_user(struct nas_state *s, uint32_t *user, struct err *err);

/* ---- lists.c ---- */
#define NAS_ENTRY_BYTES 128u
#define NAS_LIST_PLACES 16384u
/* An object that a host may own, with the owner and the mode to restore. */
struct nas_listed {
	struct nas_handle handle;
	uint32_t uid, mode;
};
void nas_entry_encode(const struct nas_listed *e, uint8_t out[NAS_ENTRY_BYTES]);
bool nas_entry_decode(const uint8_t *in, struct nas_listed *e);
/* The key that the name of a list begins with, or 0. */
uint64_t nas_list_key(const char *name);
int nas_list_create(struct nas_state *s, uint64_t key, struct err *err);
int nas_list_delete(struct nas_state *s, struct err *err);
/* Returns the number of keys. */
int nas_list_keys(struct nas_state *s, uint64_t *keys, int max, struct err *err);
/* Deletes the lists of hosts whose slots have been freed. */
void nas_lists_collect(struct nas_state *s);

/* ---- fence.c ---- */
struct lkm_io nas_lkm_io(struct nas_state *s);

/* ---- probe.c ---- */
/* Tests in a new directory below @dir whether the server fences.  -EPERM: it does not.  @verdict may be NULL. */
int nas_probe(struct nas_state *s, const struct nas_handle *dir, nas_verdict_fn *verdict, void *ctx, struct err *err);

#endif
