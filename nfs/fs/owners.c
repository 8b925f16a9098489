/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Makes this host's user the owner of what it has locked, in the order that tests/spin/nfs.pml has checked. */
#include <string.h>

#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/mutation.h"
#include "common/parallel.h"
#include "nfs/fs/share.h"

#define PAUSE_MS 50u
#define RENEWAL_THREADS 8u
#define MAX_LIST_REFUSALS 5u
/* Results of a step. */
#define LIST_REFUSED (-EKEYREVOKED) /* this host is being fenced */
#define LIST_FULL (-EMFILE)
#define OTHERS_CAN_WRITE (-ENOTUNIQ)

static bool is_doubtful(int result)
{
	return result == NAS_LOST || result == LIST_REFUSED;
}

static bool is_repeatable(int result)
{
	return nas_is_transient(result) || result == LIST_REFUSED || result == NAS_NOT_SYNC;
}

uint32_t nas_owned_mode(const struct nas_node *n, uint32_t mode)
{
	return (mode & 07777 & ~NAS_OTHERS_WRITE) | (S_ISDIR(n->type) ? S_IRWXU : S_IRUSR | S_IWUSR);
}

/* ---- the host's list ---- */

static bool reserve_place(struct nas_node *n)
{
	struct nas_share *s = n->share;
	bool *free_place;

	pthread_mutex_lock(&s->mutex);
	free_place = memchr(s->place_is_used, false, sizeof(s->place_is_used));
	if (free_place) {
		*free_place = true;
		n->ownership.place = (uint32_t)(free_place - s->place_is_used) + 1;
	}
	pthread_mutex_unlock(&s->mutex);
	return free_place;
}

/* A place whose write was lost is never used again, because that write may still arrive. */
static int write_place(struct nas_node *n, uint8_t entry[NAS_ENTRY_BYTES])
{
	const struct nas_state *state = &n->share->state;
	struct nas_call call = { .procedure = NAS_WRITE,
				 .user = state->list_user,
				 .handle = &state->list,
				 .buf = entry,
				 .len = NAS_ENTRY_BYTES,
				 .off = (n->ownership.place - 1) * NAS_ENTRY_BYTES };
	const int r = nas_call(n->share->files, &call);

	if (r == NAS_LOST)
		n->ownership.place = 0;
	if (r == -EACCES || r == -EPERM || r == -ESTALE)
		return LIST_REFUSED;
	return !r && call.count != call.len ? -ENOSPC : r;
}

static int enter(struct nas_node *n)
{
	uint8_t entry[NAS_ENTRY_BYTES];

	if (!n->ownership.place && !reserve_place(n))
		return LIST_FULL;
	nas_entry_encode(&(struct nas_listed){ n->handle, n->ownership.uid, n->ownership.mode }, entry);
	return write_place(n, entry);
}

/* An entry that stays only makes a fence of this host disturb the next owner, who then renews. */
static void drop(struct nas_node *n)
{
	struct nas_share *s = n->share;
	uint8_t empty[NAS_ENTRY_BYTES] = { 0 };

	if (n->ownership.place)
		(void)write_place(n, empty);
	pthread_mutex_lock(&s->mutex);
	if (n->ownership.place)
		s->place_is_used[n->ownership.place - 1] = false;
	if (n->ownership.is_listed)
		LIST_REMOVE(n, ownership.link);
	n->ownership = (struct nas_ownership){ 0 };
	pthread_mutex_unlock(&s->mutex);
}

/* ---- taking ---- */

/* The loss of a request that changes nothing needs no renewal. */
static int ask(struct nas_node *n, struct nas_call *call)
{
	call->handle = &n->handle;
	return nas_call(n->share->files, call) == NAS_LOST ? NAS_UNSENT : call->result;
}

static void track(struct nas_node *n, const struct nas_attr *attr)
{
	pthread_mutex_lock(&n->attr_mutex);
	n->attr = *attr;
	n->attr.uid = n->ownership.uid;
	n->attr.mode = n->type | n->ownership.mode;
	n->attr_is_current = true;
	pthread_mutex_unlock(&n->attr_mutex);
}

/* An ACL can allow what the mode forbids. */
static int check_stranger(struct nas_node *n, struct nas_attr *attr)
{
	struct nas_call call = { .procedure = NAS_ACCESS, .user = NAS_STRANGER };
	const int r = ask(n, &call);

	if (r)
		return r == -EACCES ? 0 : r;
	if (call.attr.mode)
		*attr = call.attr;
	return call.count ? OTHERS_CAN_WRITE : 0;
}

/* The ctime is read before the entry is written, so a fence in between makes either the entry or the guard fail. */
static int take_once(struct nas_node *n, uint32_t user)
{
	struct nas_ownership *o = &n->ownership;
	struct nas_call before = { .procedure = NAS_GETATTR };
	struct nas_call chown = { .procedure = NAS_SETATTR,
				  .handle = &n->handle,
				  .set = VMFS_SET_UID | VMFS_SET_MODE,
				  .guard = MUTATED(D5_NFS_NO_GUARD) ? NULL : &before.attr.ctime };
	int r = ask(n, &before);

	if (r)
		return r;
	if (!o->may_be_taken) {
		o->uid = nas_is_host_user(before.attr.uid) ? NAS_ROOT : before.attr.uid;
		o->mode = before.attr.mode & 07777 & ~NAS_OTHERS_WRITE;
	}
	r = enter(n);
	if (r)
		return r;
	chown.to = (struct nas_attr){ .uid = user, .mode = nas_owned_mode(n, o->mode) };
	r = nas_call(n->share->files, &chown);
	o->may_be_taken |= !r || r == NAS_LOST;
	if (!r)
		r = check_stranger(n, &before.attr);
	if (r)
		return r;
	o->user = user;
	track(n, &before.attr);
	return 0;
}

static void list(struct nas_node *n)
{
	pthread_mutex_lock(&n->share->mutex);
	if (!n->ownership.is_listed)
		LIST_INSERT_HEAD(&n->share->owned, n, ownership.link);
	n->ownership.is_listed = true;
	pthread_mutex_unlock(&n->share->mutex);
}

static int take_step(struct nas_node *n, uint32_t user, const void *unused)
{
	(void)unused;
	list(n);
	return n->ownership.user == user ? 0 : take_once(n, user);
}

static int explain(struct nas_share *s, int result, struct err *err)
{
	if (result == LIST_FULL)
		return err_sys(err, EMFILE, "this host writes to %u files of the share, which is the limit",
			       NAS_LIST_PLACES);
	if (result == OTHERS_CAN_WRITE)
		return err_set(err, ERR_REFUSED,
			       "any user can write to this file or directory, so a failed host could "
			       "not be fenced; remove its ACL on the server");
	return nas_explain(s->files, result, "cannot change the owner for fencing", err);
}

/* Repeats @step inside the gate until it has a final result. */
static int run(struct nas_node *n, int (*step)(struct nas_node *n, uint32_t user, const void *arg), const void *arg,
	       struct err *err)
{
	struct nas_share *s = n->share;

	for (;;) {
		uint32_t user;
		int r = nas_gate_enter(s, NAS_UNTIL_OUT, &user, err);

		if (r)
			return r;
		r = step(n, user, arg);
		nas_gate_leave(s, is_doubtful(r));
		if (!is_repeatable(r))
			return r ? explain(s, r, err) : 0;
		r = nas_pause(s, NAS_UNTIL_OUT, PAUSE_MS, err);
		if (r)
			return r;
	}
}

int nas_take(struct nas_node *n, struct err *err)
{
	return run(n, take_step, NULL, err);
}

static int set_original_step(struct nas_node *n, uint32_t user, const void *arg)
{
	const struct nas_attr *to = arg;

	(void)user;
	n->ownership.uid = to->uid;
	n->ownership.mode = to->mode & 07777 & ~NAS_OTHERS_WRITE;
	pthread_mutex_lock(&n->attr_mutex);
	n->attr.uid = to->uid;
	n->attr.mode = n->type | n->ownership.mode;
	pthread_mutex_unlock(&n->attr_mutex);
	return enter(n);
}

int nas_set_original(struct nas_node *n, uint32_t uid, uint32_t mode, struct err *err)
{
	return run(n, set_original_step, &(struct nas_attr){ .uid = uid, .mode = mode }, err);
}

/* ---- giving back ---- */

static int give_back_step(struct nas_node *n, uint32_t user, const void *unused)
{
	const struct nas_ownership *o = &n->ownership;
	struct nas_call chown = { .procedure = NAS_SETATTR,
				  .handle = &n->handle,
				  .set = VMFS_SET_UID | VMFS_SET_MODE,
				  .to.uid = o->uid,
				  .to.mode = o->mode };
	const int r = o->may_be_taken ? nas_call(n->share->files, &chown) : 0;

	(void)user;
	(void)unused;
	if (r == -ENOSPC && nas_ballast_drop(&n->share->state))
		return NAS_LATER;
	if (r && r != -ESTALE && r != -ENOENT)
		return r;
	pthread_mutex_lock(&n->attr_mutex);
	n->attr_is_current = false;
	pthread_mutex_unlock(&n->attr_mutex);
	nas_node_note(n, &chown.attr, false);
	drop(n);
	return 0;
}

bool nas_give_back(struct nas_node *n)
{
	struct nas_share *s = n->share;
	struct err err;

	for (unsigned attempt = 0; run(n, give_back_step, NULL, &err); attempt++) {
		if (nas_pause(s, NAS_UNTIL_OUT, 1000, NULL)) {
			/* The node stays in s->owned, so it must outlast its users. */
			(void)nas_igrab(inode_of(n));
			s->is_dirty = true;
			return false;
		}
		if (!attempt)
			log_error("nfs", "file %llu stays locked until this succeeds: %s",
				  (unsigned long long)n->fileid, err.msg);
	}
	return true;
}

/* ---- renewing ---- */

struct renewal {
	struct nas_node **nodes;
	uint32_t user;
};

/* An object that cannot be taken refuses the new user's writes, so a late one overwrites nothing. */
static int retake(void *ctx, size_t i, struct err *err)
{
	const struct renewal *renewal = ctx;
	struct nas_node *n = renewal->nodes[i];
	int r;

	do
		r = take_once(n, renewal->user);
	while (r == NAS_NOT_SYNC && !nas_pause(n->share, NAS_UNTIL_OUT, PAUSE_MS, err));
	return is_repeatable(r) ? r : 0;
}

static int retake_all(struct nas_share *s, uint32_t user)
{
	MEM_AUTO struct nas_node **nodes = NULL;
	struct nas_node *n;
	struct err ignored;
	size_t count = 0;

	LIST_FOREACH(n, &s->owned, ownership.link)
		count++;
	nodes = mem_calloc(count + 1, sizeof(*nodes));
	if (!nodes)
		return -ENOMEM;
	count = 0;
	LIST_FOREACH(n, &s->owned, ownership.link)
		nodes[count++] = n;
	return parallel_for(count, RENEWAL_THREADS, retake, &(struct renewal){ nodes, user }, &ignored);
}

static int settle(struct nas_share *s)
{
	const uint64_t end_ns = clock_boot_ns() + NAS_SETTLE_MS * NAS_MS;
	int r = 0;

	while (!r && clock_boot_ns() < end_ns)
		r = nas_pause(s, NAS_UNTIL_OUT, PAUSE_MS, NULL);
	return r;
}

static int renew_once(struct nas_share *s, uint32_t *user)
{
	int r = nas_await_lease(s, NAS_UNTIL_OUT, NULL);

	if (!r)
		r = nas_new_user(&s->state, user, NULL);
	if (!r)
		r = settle(s);
	if (!r)
		r = retake_all(s, *user);
	if (!r)
		r = settle(s);
	return r;
}

void nas_renew(struct nas_share *s)
{
	unsigned refusals = 0;
	uint32_t user = 0;
	int r;

	log_warn("nfs", "a request was lost or refused; changes wait until this host has a new user on the share");
	while ((r = renew_once(s, &user))) {
		if (r == LIST_REFUSED && ++refusals == MAX_LIST_REFUSALS)
			lkm_end(s->host, LKM_FENCED, "the server refuses writes to this host's list in " NAS_DIRECTORY);
		if (nas_pause(s, NAS_UNTIL_OUT, 4 * PAUSE_MS, NULL))
			return;
	}
	log_info("nfs", "changes continue as user %u", user);
	pthread_mutex_lock(&s->mutex);
	s->user = user;
	s->in_doubt = false;
	pthread_cond_broadcast(&s->changed);
	pthread_mutex_unlock(&s->mutex);
}
