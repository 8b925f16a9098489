/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* When a request may be sent, and when it is repeated. */
#include "common/deadline.h"
#include "common/mutation.h"
#include "nfs/fs/share.h"

#define LOOK_MS 50u
#define READ_ONLY_PATIENCE_MS 60000u
#define MAX_REFUSALS 2u

static bool has_quit(struct nas_share *s)
{
	const _Atomic bool *quit = s->quit;

	return quit && *quit;
}

bool nas_has_given_up(void *share)
{
	struct nas_share *s = share;

	return s->is_out || has_quit(s) || (!s->host && s->refuses_waits);
}

static int check_wait(struct nas_share *s, enum nas_patience patience, struct err *err)
{
	const int r = s->host ? lkm_over(s->host, err) : 0;

	if (r)
		return r;
	if (has_quit(s) || s->is_closing)
		return err_set(err, ERR_FENCED, "this host has given up the share");
	if (patience == NAS_CANCELLABLE && (s->refuses_waits || vmfs_is_cancelled()))
		return err_set(err, ERR_INTERRUPTED, "the wait for the NFS server or another host was given up");
	return 0;
}

int nas_pause(struct nas_share *s, enum nas_patience patience, unsigned ms, struct err *err)
{
	const int r = check_wait(s, patience, err);

	if (r || !ms)
		return r;
	pthread_mutex_lock(&s->mutex);
	clock_cond_wait(&s->changed, &s->mutex, clock_boot_ns() + ms * NAS_MS);
	pthread_mutex_unlock(&s->mutex);
	return 0;
}

static bool has_lease(struct nas_share *s)
{
	return !s->host || lkm_lease_ok(s->host);
}

int nas_await_lease(struct nas_share *s, enum nas_patience patience, struct err *err)
{
	int r = 0;

	while (!r && !has_lease(s))
		r = nas_pause(s, patience, LOOK_MS, err);
	return r;
}

/* An answer counts only if the lease is valid when it arrives. */
bool nas_again(struct nas_retry *retry, int *result, struct err *err)
{
	struct nas_share *s = retry->share;
	bool repeats = nas_is_transient(*result) || !has_lease(s);

	if (repeats && !s->host) {
		retry->since_ns = retry->since_ns ?: clock_boot_ns();
		repeats = clock_boot_ns() - retry->since_ns < READ_ONLY_PATIENCE_MS * NAS_MS;
	}
	if (!repeats) {
		if (*result)
			*result = nas_explain(s->files, *result, retry->operation, err);
		return false;
	}
	*result = nas_pause(s, retry->patience, LOOK_MS, err);
	if (!*result)
		*result = nas_await_lease(s, retry->patience, err);
	return !*result;
}

int nas_ask(struct nas_share *s, struct nas_call *call, const char *operation, struct err *err)
{
	struct nas_retry retry = { .share = s, .operation = operation };
	int r;

	do
		r = nas_call(s->files, call);
	while (nas_again(&retry, &r, err));
	return r;
}

uint32_t nas_current_user(struct nas_share *s)
{
	uint32_t user;

	pthread_mutex_lock(&s->mutex);
	user = s->user;
	pthread_mutex_unlock(&s->mutex);
	return user;
}

bool nas_gate_try(struct nas_share *s, uint32_t *user)
{
	bool is_open;

	pthread_mutex_lock(&s->mutex);
	is_open = !s->in_doubt && has_lease(s);
	s->in_gate += is_open;
	*user = s->user;
	pthread_mutex_unlock(&s->mutex);
	return is_open;
}

int nas_gate_enter(struct nas_share *s, enum nas_patience patience, uint32_t *user, struct err *err)
{
	int r = 0;

	while (!r && !nas_gate_try(s, user))
		r = nas_pause(s, patience, LOOK_MS, err);
	return r;
}

void nas_gate_leave(struct nas_share *s, bool doubt)
{
	pthread_mutex_lock(&s->mutex);
	s->in_doubt |= doubt && !MUTATED(D5_NFS_SAME_USER);
	if (!--s->in_gate && s->in_doubt)
		pthread_cond_signal(&s->keeper_woken);
	pthread_mutex_unlock(&s->mutex);
}

/* ---- changes ---- */

struct batch {
	struct nas_call *open[NAS_WINDOW];
	size_t n;
	bool was_lost; /* some may have been executed */
	unsigned refusals;
};

/* A host that has fenced or released an object long ago can restore its owner late. */
static bool may_be_disowned(const struct batch *b, int result)
{
	return (result == -EACCES || result == -EPERM) && b->refusals < MAX_REFUSALS;
}

/* Whether the result of a repeated call shows that its first request was executed. */
static bool was_executed(const struct nas_call *call)
{
	switch (call->procedure) {
	case NAS_CREATE:
	case NAS_MKDIR:
	case NAS_SYMLINK:
		return call->result == -EEXIST;
	case NAS_REMOVE:
	case NAS_RMDIR:
	case NAS_RENAME:
		return call->result == -ENOENT;
	default:
		return false;
	}
}

/* Keeps the calls that must be repeated.  Returns the first final failure. */
static int sift(struct batch *b, bool *doubt)
{
	bool is_lost = false, is_refused = false;
	size_t kept = 0;
	int r = 0;

	for (size_t i = 0; i < b->n; i++) {
		struct nas_call *call = b->open[i];

		if (b->was_lost && was_executed(call))
			call->result = 0;
		is_lost |= call->result == NAS_LOST;
		is_refused |= may_be_disowned(b, call->result);
		if (nas_is_transient(call->result) || may_be_disowned(b, call->result))
			b->open[kept++] = call;
		else if (!r)
			r = call->result;
	}
	b->n = kept;
	b->was_lost |= is_lost;
	b->refusals += is_refused;
	*doubt = is_lost || is_refused;
	return r;
}

int nas_change(struct nas_share *s, struct nas_call *calls, size_t n, const char *operation, struct err *err)
{
	struct batch b = { .n = n };
	int r = 0;

	for (size_t i = 0; i < n; i++)
		b.open[i] = &calls[i];
	while (!r && b.n) {
		/* Only a write may end with an unknown outcome. */
		const enum nas_patience patience =
			b.was_lost && calls->procedure != NAS_WRITE ? NAS_UNTIL_OUT : NAS_CANCELLABLE;
		uint32_t user;
		bool doubt;

		r = nas_gate_enter(s, patience, &user, err);
		if (r)
			return r;
		for (size_t i = 0; i < b.n; i++)
			b.open[i]->user = user;
		nas_call_many(s->files, b.open, b.n);
		r = sift(&b, &doubt);
		nas_gate_leave(s, doubt);
		if (r)
			r = nas_explain(s->files, r, operation, err);
		else if (b.n && !doubt)
			r = nas_pause(s, patience, LOOK_MS, err);
	}
	return r;
}
