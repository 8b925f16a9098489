/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * An open share.  To change a file or a directory, a host has its lock, owns it, and sends the request as its own user.
 *
 * Lock order: node->names, node->use_mutex, the gate, share->mutex or share->nodes.mutex, node->attr_mutex.
 */
#ifndef LUNETTE_NFS_SHARE_H
#define LUNETTE_NFS_SHARE_H

#include <sys/queue.h>
#include <sys/stat.h>

#include "nfs/state/state.h"
#include "vmfs/backend.h"

#define NAS_WINDOW 16u /* calls that one operation has in flight */
#define NAS_BLOCK_BYTES (1u << 20)
#define NAS_MS 1000000ull

enum nas_use {
	NAS_USE_READ,	/* vmfs_hold_shared() */
	NAS_USE_NAME,	/* its name is being changed or removed */
	NAS_USE_CHANGE, /* it is being changed */
	NAS_USE_HOLD,	/* vmfs_hold() */
	NAS_USES,
};

enum nas_lock {
	NAS_UNLOCKED,
	NAS_SHARED,
	NAS_BRIEF, /* exclusive, with the mark of a read claim: other hosts wait instead of failing */
	NAS_EXCLUSIVE,
};

/* It changes only inside the gate, or in a renewal. */
struct nas_ownership {
	LIST_ENTRY(nas_node) link; /* in share->owned, if is_listed */
	bool is_listed;
	bool may_be_taken;  /* a chown has succeeded or was lost */
	uint32_t place;	    /* in the host's list, plus 1; 0: none */
	uint32_t user;	    /* that certainly owns it, or 0 */
	uint32_t uid, mode; /* to restore; both are 0 until they are known */
};

struct nas_node {
	struct vmfs_object object;
	struct nas_share *share;
	struct nas_handle handle;
	uint64_t fileid;
	uint32_t id, generation, type; /* the type as in a mode */

	/* Protected by share->nodes.mutex: */
	LIST_ENTRY(nas_node) by_file, by_id;
	uint64_t references, idle_ns;
	struct nas_node *parent; /* of a file, as last seen; referenced; may be NULL */

	atomic_bool is_disk;	   /* by its name */
	atomic_bool is_gone;	   /* this host has removed it */
	atomic_bool has_esxi;	   /* an ESXi host has locked its directory during this use */
	atomic_bool has_new_times; /* a write has changed them */
	_Atomic uint32_t number;   /* on the device, or 0 */

	pthread_mutex_t names; /* a change in a directory, or an append to a file */
	pthread_mutex_t use_mutex;
	atomic_uint uses[NAS_USES]; /* changed under use_mutex, as are: */
	_Atomic enum nas_lock lock;
	_Atomic uint64_t token;
	uint64_t yield_ns; /* another host has asked for the lock, which is left to it until then */
	bool is_owned;
	struct nas_ownership ownership;

	pthread_mutex_t attr_mutex;
	struct nas_attr attr;	 /* as last seen */
	bool attr_is_current;	 /* this host owns the file, and tracks its changes */
	struct nas_attr held_as; /* on a read-only mount: at vmfs_hold_shared() */
};

#define NAS_BUCKETS 4096u
struct nas_nodes {
	pthread_mutex_t mutex;
	LIST_HEAD(, nas_node) by_file[NAS_BUCKETS], by_id[NAS_BUCKETS];
};

struct nas_share {
	struct vmfs_object object;
	struct nas_url url;
	struct nas_params params;
	struct nas_connection *files, *locks;
	struct nas_device *device; /* NULL: read-only */
	struct nas_limits limits;
	uint64_t fsid;
	struct nas_node *root;
	struct nas_nodes nodes;
	struct nas_state state;
	struct lkm_io io;
	struct lkm *_Atomic host; /* NULL: read-only */
	struct err why_read_only;
	pthread_t keeper;
	bool has_keeper;

	atomic_bool is_out, is_closing, refuses_waits;
	const _Atomic bool *_Atomic quit;
	atomic_bool is_dirty; /* something may still be owned, so another host must fence this one */

	pthread_mutex_t turn_mutex; /* protects the next two */
	const struct vmfs_turn_ops *turn_ops;
	void *turn_ctx;

	pthread_mutex_t mutex; /* protects what follows */
	pthread_cond_t changed, keeper_woken;
	uint32_t user;
	unsigned in_gate;
	bool in_doubt; /* a change was lost or refused: the gate is closed until the renewal has ended */
	LIST_HEAD(, nas_node) owned;
	bool place_is_used[NAS_LIST_PLACES];
};

static inline struct nas_share *share_of(const struct vmfs_fs *fs)
{
	return (struct nas_share *)(uintptr_t)fs;
}

static inline struct nas_node *node_of(const struct vmfs_inode *inode)
{
	return (struct nas_node *)(uintptr_t)inode;
}

static inline struct vmfs_inode *inode_of(struct nas_node *n)
{
	return (struct vmfs_inode *)n;
}

/* ---- gate.c: waiting for the lease, the server and renewals ---- */

enum nas_patience {
	NAS_CANCELLABLE, /* by vmfs_cancel_flag() and vmfs_refuse_waits() */
	NAS_UNTIL_OUT,
};
bool nas_has_given_up(void *share);
/* Pauses for up to @ms, unless that is 0.  Fails if the caller must not wait any longer. */
int nas_pause(struct nas_share *s, enum nas_patience patience, unsigned ms, struct err *err);
int nas_await_lease(struct nas_share *s, enum nas_patience patience, struct err *err);

/* For requests that may be repeated: `do r = nas_call(...); while (nas_again(&retry, &r, err));` */
struct nas_retry {
	struct nas_share *share;
	const char *operation;
	enum nas_patience patience;
	uint64_t since_ns; /* private */
};
bool nas_again(struct nas_retry *retry, int *result, struct err *err);
int nas_ask(struct nas_share *s, struct nas_call *call, const char *operation, struct err *err);

/* Every change is sent between these.  @doubt closes the gate, and starts a renewal. */
int nas_gate_enter(struct nas_share *s, enum nas_patience patience, uint32_t *user, struct err *err);
bool nas_gate_try(struct nas_share *s, uint32_t *user);
void nas_gate_leave(struct nas_share *s, bool doubt);
/* For a read, which needs no gate. */
uint32_t nas_current_user(struct nas_share *s);
/* Makes up to NAS_WINDOW changes to owned objects, each exactly once.  A name that one creates must have been absent,
 * and one that it removes present. */
int nas_change(struct nas_share *s, struct nas_call *calls, size_t n, const char *operation, struct err *err);

/* ---- nodes.c ---- */

/* *@node gets a reference.  @parent and @name may be NULL. */
int nas_node_learn(struct nas_share *s, const struct nas_handle *handle, const struct nas_attr *attr,
		   struct nas_node *parent, const char *name, struct nas_node **node, struct err *err);
/* Returns a reference, or NULL. */
struct nas_node *nas_node_parent(struct nas_node *n);
/* Takes attributes that the server has sent.  @is_own: they answer this host's change. */
void nas_node_note(struct nas_node *n, const struct nas_attr *attr, bool is_own);
int nas_node_attr(struct nas_node *n, struct nas_attr *attr, struct err *err);
/* Frees the nodes that have had no reference for a minute, or @all. */
void nas_nodes_prune(struct nas_share *s, bool all);
/* Returns references to the nodes that are @wanted; mem_free() the array. */
struct nas_node **nas_nodes_select(struct nas_share *s, bool (*wanted)(struct nas_node *n), size_t *count);
typeof(vmfs_iget) nas_iget;
typeof(vmfs_igrab) nas_igrab;
typeof(vmfs_iput) nas_iput;
typeof(vmfs_inode_id) nas_inode_id;
typeof(vmfs_inode_key) nas_inode_key;
typeof(vmfs_getattr) nas_getattr;
typeof(vmfs_attr_known) nas_attr_known;
int nas_iget_key(struct vmfs_fs *fs, const char *key, struct vmfs_inode **inode, struct err *err);

/* ---- owners.c; except in a renewal, the caller has the lock and use_mutex ---- */

int nas_take(struct nas_node *n, struct err *err);
/* False: this host is out, and must not release the lock. */
bool nas_give_back(struct nas_node *n);
/* Changes what nas_give_back() and a fence restore. */
int nas_set_original(struct nas_node *n, uint32_t uid, uint32_t mode, struct err *err);
/* The mode that an object has while this host owns it. */
uint32_t nas_owned_mode(const struct nas_node *n, uint32_t mode);
/* Gives all owned objects to a new user, and opens the gate. */
void nas_renew(struct nas_share *s);

/* ---- locks.c ---- */

/* -EAGAIN: call nas_await_lock(), and try again. */
int nas_try_use(struct nas_node *n, enum nas_use use, struct err *err);
int nas_await_lock(struct nas_share *s, uint64_t since_ns, struct err *err);
int nas_use(struct nas_node *n, enum nas_use use, struct err *err);
void nas_unuse(struct nas_node *n, enum nas_use use);
/* This host has removed the object. */
void nas_forget(struct nas_node *n);
/* Ends the only use, a hold, by offering the lock.  -EAGAIN: there are other uses. */
int nas_offer(struct nas_node *n, const struct lkm_recipient *to, struct err *err);
typeof(vmfs_hold) nas_hold;
typeof(vmfs_unhold) nas_unhold;
typeof(vmfs_is_held) nas_is_held;
typeof(vmfs_hold_shared) nas_hold_shared;
typeof(vmfs_unhold_shared) nas_unhold_shared;
typeof(vmfs_content_version) nas_content_version;

/* ---- holders.c ---- */

int nas_read_lock(struct nas_node *n, struct lock_rec *lock, struct err *err);
/* As vmfs_describe_holder(), for the first other host that has @lock. */
int nas_other_holder(struct nas_share *s, const struct lock_rec *lock, struct vmfs_holder *holder, struct err *err);
typeof(vmfs_file_holder) nas_file_holder;
typeof(vmfs_file_readers) nas_file_readers;

/* ---- esxi.c ---- */

bool nas_is_esxi_lock(const char *name);
/* -EBUSY: an ESXi host has locked a file in @dir, or in the directory of @file. */
int nas_esxi_check(struct nas_node *dir, struct err *err);
int nas_esxi_check_beside(struct nas_node *file, struct err *err);
/* Sets has_esxi of the files in use. */
void nas_esxi_watch(struct nas_share *s);

/* ---- device.c ---- */

/* bio_close() ends it. */
int nas_device_open(struct nas_share *s, struct err *err);
struct bio_dev *nas_device_of(const struct nas_share *s);
int nas_place(struct vmfs_inode *inode, bool write, size_t len, uint64_t off, struct bio_dev **dev, uint64_t *dev_off);
/* The last use of the file has ended. */
void nas_device_forget(struct nas_node *n);
/* Closes idle connections.  @d may be NULL. */
void nas_device_trim(struct nas_device *d);

/* ---- keeper.c ---- */

int nas_keeper_start(struct nas_share *s, struct err *err);
void nas_keeper_stop(struct nas_share *s);

/* ---- the rest of struct vmfs_backend: names.c, data.c and handover.c ---- */

typeof(vmfs_lookup) nas_lookup_node;
typeof(vmfs_create) nas_create;
typeof(vmfs_create_held) nas_create_held;
typeof(vmfs_mkdir) nas_mkdir;
typeof(vmfs_symlink) nas_symlink;
typeof(vmfs_readlink) nas_readlink;
typeof(vmfs_unlink) nas_unlink;
typeof(vmfs_rmdir) nas_rmdir;
typeof(vmfs_rename) nas_rename;
typeof(vmfs_readdir) nas_readdir;
typeof(vmfs_setattr) nas_setattr;
typeof(vmfs_read) nas_read;
typeof(vmfs_write_many) nas_write_many;
typeof(vmfs_append) nas_append;
typeof(vmfs_fallocate) nas_fallocate;
typeof(vmfs_map) nas_map;
typeof(vmfs_seek_data) nas_seek_data;
typeof(vmfs_seek_hole) nas_seek_hole;
typeof(vmfs_handover_address) nas_handover_address;
typeof(vmfs_handover_hold) nas_handover_hold;
typeof(vmfs_handover_share) nas_handover_share;
typeof(vmfs_handover_offer) nas_handover_offer;
typeof(vmfs_handover_end) nas_handover_end;

#endif
