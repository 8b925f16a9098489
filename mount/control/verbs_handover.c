/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The control command "handover": passes the locks of a VM to another host.  Its "step" is one of:
 *   address  on the destination; returns "slot" and "generation"
 *   begin    on the source; holds the disks of "vmx" and the file "lock", and returns "files"
 *   offer    on the source, once those are closed; takes "slot" and "generation"
 *   accept   on either host; holds "files"
 * Closing the connection ends the holds and withdraws open offers.
 */
#include <string.h>

#include "common/parallel.h"
#include "mount/state/exports_priv.h"

#define ACCEPT_THREADS 16u

static void add_id(void *ids, uint32_t id)
{
	json_array_append_new(ids, json_integer(id));
}

/* Consumes the reference to @inode. */
static int hold(struct vmfs_handover *h, struct vmfs_inode *inode, bool written, json_t *files, struct err *err)
{
	char key[VMFS_KEY_BYTES];
	struct vmfs_attr attr;
	int r = (written ? vmfs_handover_hold : vmfs_handover_share)(h, inode, err);

	if (!r)
		r = vmfs_getattr(inode, &attr, err);
	vmfs_inode_key(inode, key);
	if (!r && written && files)
		json_array_append_new(files,
				      json_pack("{s:I, s:I, s:s*}", "id", (json_int_t)vmfs_inode_id(inode),
						"generation", (json_int_t)attr.generation, "key", *key ? key : NULL));
	vmfs_iput(inode, 1);
	return r;
}

static int begin(struct verb_env *env, const json_t *args, json_t *files, struct err *err)
{
	struct vmfs_handover *h = env->caller->handover;
	json_auto_t *ids = json_array();
	char path[ARG_PATH_MAX];
	struct vmfs_inode *inode;
	int r = arg_str(args, "vmx", true, path, sizeof(path), err);

	if (!r && arg_has(args, "lock")) {
		r = arg_path(env, args, "lock", false, &inode, err);
		if (!r)
			r = hold(h, inode, true, files, err);
	}
	pthread_mutex_lock(&env->exports->mtx);
	for (struct export *x = env->exports->list; x && !r; x = x->next) {
		/* The destination has joined the lock of a multi-writer disk already. */
		if (!x->socket || x->file.multi_writer || strcmp(x->vmx.path, path) != 0)
			continue;
		if (x->users)
			r = err_set(err, ERR_BUSY, "%s: a disk operation is in progress; wait for it", x->path);
		vdisk_live_each(x->disk, add_id, ids);
	}
	pthread_mutex_unlock(&env->exports->mtx);
	for (size_t i = 0; i < json_array_size(ids) && !r; i++) {
		r = vmfs_iget(env->fs, (uint32_t)json_integer_value(json_array_get(ids, i)), 0, &inode, err);
		if (!r)
			r = hold(h, inode, vmfs_is_held(inode), files, err);
	}
	if (r)
		return r;
	return vmfs_handover_prepare(h, err);
}

struct offer {
	struct vmfs_handover *h;
	const json_t *files;
	size_t first;
};

static int accept_file(void *ctx, size_t i, struct err *err)
{
	const struct offer *o = ctx;
	const json_t *file = json_array_get(o->files, o->first + i);
	struct vmfs_inode *inode;
	int r = vmfs_iget_key(o->h->fs, (uint32_t)js_number(file, "id"), (uint32_t)js_number(file, "generation"),
			      js_string(file, "key") ?: "", &inode, err);

	if (r)
		return r;
	return hold(o->h, inode, true, NULL, err);
}

/* The first lock decides a race between the two hosts, so only its winner takes the others. */
static int accept_files(struct vmfs_handover *h, const json_t *files, struct err *err)
{
	int r;

	if (!json_array_size(files))
		return 0;
	r = accept_file(&(struct offer){ h, files, 0 }, 0, err);
	if (r)
		return r;
	return parallel_for(json_array_size(files) - 1, ACCEPT_THREADS, accept_file, &(struct offer){ h, files, 1 },
			    err);
}

int verb_handover(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	uint64_t slot = 0, generation = 0;
	int r;

	(void)fd;
	if (!env->caller || !env->exports)
		return err_set(err, ERR_INVALID, "a lock handover needs a mounted datastore");
	env->caller->handover->fs = env->fs;
	if (js_is(args, "step", "begin"))
		return begin(env, args, js_arr(res, "files"), err);
	if (js_is(args, "step", "accept"))
		return accept_files(env->caller->handover, json_object_get(args, "files"), err);
	if (js_is(args, "step", "offer")) {
		r = arg_u64(args, "slot", true, &slot, err);
		if (!r)
			r = arg_u64(args, "generation", true, &generation, err);
		if (r)
			return r;
		return vmfs_handover_offer(env->caller->handover, slot, generation, err);
	}
	if (!js_is(args, "step", "address"))
		return err_set(err, ERR_INVALID, "argument \"step\": expected address, begin, offer or accept");
	r = vmfs_handover_address(env->fs, &slot, &generation, err);
	js_u64(res, "slot", slot);
	js_u64(res, "generation", generation);
	return r;
}
