/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The beginning and the end of a session. */
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/random.h>
#include <unistd.h>

#include "blockio/iscsi/iscsi_sess.h"
#include "common/mem.h"
#include "common/thread.h"

#define MS 1000000ull

/* Names are looked up once: a lookup later would hold up the thread, and with it the deadlines. */
static int resolve(struct iscsi_target *t, struct err *err)
{
	int found = 0, r = 0;

	for (int i = 0; i < t->portals; i++) {
		char host[256], *colon = strrchr(t->portal[i], ':');
		struct addrinfo hints = { .ai_socktype = SOCK_STREAM }, *ai;
		char addr[64], port[8];
		size_t n = (size_t)(colon - t->portal[i]);
		const bool v6 = t->portal[i][0] == '[';

		snprintf(host, sizeof(host), "%.*s", (int)(v6 ? n - 2 : n), t->portal[i] + v6);
		r = getaddrinfo(host, colon + 1, &hints, &ai);
		if (r)
			continue;
		if (!getnameinfo(ai->ai_addr, ai->ai_addrlen, addr, sizeof(addr), port,
				 sizeof(port), NI_NUMERICHOST | NI_NUMERICSERV))
			snprintf(t->portal[found++], sizeof(t->portal[0]),
				 strchr(addr, ':') ? "[%s]:%s" : "%s:%s", addr, port);
		freeaddrinfo(ai);
	}
	t->portals = found;
	return found ? 0 : err_set(err, ERR_NOT_FOUND, "%s: no address of its hosts: %s", t->name,
				   r ? gai_strerror(r) : "none");
}

static void sess_free(struct isess *s)
{
	if (s->wake_fd >= 0)
		close(s->wake_fd);
	pthread_cond_destroy(&s->changed);
	pthread_mutex_destroy(&s->lock);
	mem_free(s->keys);
	explicit_bzero(s->t.password, sizeof(s->t.password));
	mem_free(s);
}

void isess_close(struct isess *s)
{
	pthread_mutex_lock(&s->lock);
	s->stop = true;
	pthread_mutex_unlock(&s->lock);
	sess_wake(s);
	pthread_join(s->thread, NULL);
	sess_free(s);
}

/* Every portal has been tried once, or one has said no for good. */
static int wait_for_login(struct isess *s, struct err *err)
{
	enum err_cause cause = ERR_PATH_LOST;
	char why[sizeof(s->why)];
	bool up;

	pthread_mutex_lock(&s->lock);
	while (atomic_load(&s->state) != SESS_UP && s->failures < (unsigned)s->t.portals &&
	       !s->reject)
		pthread_cond_wait(&s->changed, &s->lock);
	up = atomic_load(&s->state) == SESS_UP;
	memcpy(why, s->why, sizeof(why));
	if (s->reject)
		cause = s->reject == EACCES ? ERR_ACCESS : s->reject == ENOENT ? ERR_NOT_FOUND :
			ERR_INVALID;
	pthread_mutex_unlock(&s->lock);
	if (!up && s->reset_pending)
		return err_set(err, ERR_UNKNOWN_OUTCOME, "%s: %s", s->t.name, why);
	return up ? 0 : err_set(err, cause, "%s: no session: %s", s->t.name, why);
}

int sess_start(const struct iscsi_target *t, unsigned lifetime_ms, int address, enum isess_purpose purpose,
	       struct isess **out, struct err *err)
{
	uint64_t random = 0;
	struct isess *s = mem_zalloc(sizeof(*s));
	int r;

	*out = NULL;
	if (!s)
		return err_set(err, ERR_NOMEM, "%s: no memory for a session", t->name);
	s->t = *t;
	atomic_init(&s->address, address);
	s->purpose = purpose;
	s->lifetime = lifetime_ms * MS;
	s->submitted_tail = &s->submitted;
	s->waiting_tail = &s->waiting;
	pthread_mutex_init(&s->lock, NULL);
	pthread_cond_init(&s->changed, NULL);
	s->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	s->keys = mem_zalloc(NEXUS_BYTES);
	memcpy(s->initiator, t->initiator, sizeof(s->initiator));
	if (!s->initiator[0])
		iscsi_initiator_name(s->initiator);
	if (s->wake_fd < 0 || !s->keys)
		r = err_set(err, ERR_NOMEM, "%s: no resources for a session", t->name);
	else if (!t->isid && getrandom(&random, sizeof(random), 0) != sizeof(random))
		r = err_sys(err, errno, "%s: random numbers", t->name);
	else
		r = resolve(&s->t, err);
	s->isid = t->isid ? t->isid : (uint64_t)ISID_RANDOM << 46 | random >> 24;
	if (!r && (r = thread_create_masked(&s->thread, sess_loop, s)))
		r = err_sys(err, r, "%s: a thread for the session", t->name);
	if (r) {
		sess_free(s);
		return r;
	}
	r = wait_for_login(s, err);
	if (r)
		isess_close(s);
	else
		*out = s;
	return r;
}

int isess_open(const struct iscsi_target *t, unsigned lifetime_ms, struct isess **out,
	       struct err *err)
{
	return sess_start(t, lifetime_ms, t->lun < ISCSI_FIRST_HIGH_LUN ? t->lun : 0, SESS_FOR_IO, out, err);
}

void isess_stats(const struct isess *s, struct bio_path_stats *st)
{
	uint64_t *const to[COUNTS] = {
		[COUNT_LOGINS] = &st->logins, [COUNT_LOSSES] = &st->losses,
		[COUNT_RESENT] = &st->resent, [COUNT_OVERDUE] = &st->overdue,
		[COUNT_ABORTED] = &st->aborted, [COUNT_UNIT_RESETS] = &st->unit_resets,
		[COUNT_ATTENTIONS] = &st->attentions, [COUNT_CONFLICTS] = &st->conflicts,
	};

	st->has_path = true;
	st->up = atomic_load(&s->state) == SESS_UP;
	for (int i = 0; i < COUNTS; i++)
		*to[i] = atomic_load_explicit(&s->count[i], memory_order_relaxed);
}
