/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Waiting for updates.  Any number of calls can wait on one collector; the first to wake refreshes its filters. */
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "api/vim/collector/collector.h"
#include "common/clock.h"

#define BATCH_US 100000
#define SAMPLE_NS (20 * NS_PER_S) /* the real-time interval of the API */

struct waiter {
	struct waiter *next;
	int wakeup; /* an eventfd */
	_Atomic bool cancelled;
};

struct collector {
	struct collector *next;
	char session[64], id[64];
	struct waiter *waiters;
	bool destroyed;		  /* its last waiter frees it */
	_Atomic unsigned pending; /* sources that have changed */

	pthread_mutex_t refreshing; /* protects the rest, and is held during queries */
	struct vim_filters filters;
	uint64_t cursor, sample;
	json_t *identity; /* whose view the filters have */
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER; /* taken last */
static struct collector *collectors;

/* NULL matches any. */
static bool is_meant(const struct collector *c, const char *session, const char *id)
{
	return !c->destroyed && (!session || strcmp(c->session, session) == 0) && (!id || strcmp(c->id, id) == 0);
}

static void wake(const struct collector *c, bool cancel)
{
	for (struct waiter *w = c->waiters; w; w = w->next) {
		if (cancel)
			w->cancelled = true;
		(void)eventfd_write(w->wakeup, 1);
	}
}

static void free_destroyed(void)
{
	for (struct collector **link = &collectors; *link;) {
		struct collector *c = *link;

		if (!c->destroyed || c->waiters) {
			link = &c->next;
			continue;
		}
		*link = c->next;
		vim_filters_free(&c->filters);
		json_decref(c->identity);
		mem_free(c);
	}
}

static void announce(const char *session, unsigned sources)
{
	pthread_mutex_lock(&mutex);
	for (struct collector *c = collectors; c; c = c->next) {
		if (!is_meant(c, session, NULL))
			continue;
		c->pending |= sources;
		wake(c, false);
	}
	pthread_mutex_unlock(&mutex);
}

void vim_updates_notify(const char *session)
{
	announce(session, FROM_SESSION);
}

static void cancel(const char *session, const char *id, bool destroy)
{
	pthread_mutex_lock(&mutex);
	for (struct collector *c = collectors; c; c = c->next) {
		if (!is_meant(c, session, id))
			continue;
		c->destroyed = destroy;
		wake(c, true);
	}
	free_destroyed();
	pthread_mutex_unlock(&mutex);
}

void vim_updates_end(const char *session, const char *id)
{
	cancel(session, id, true);
}

static void *follow_news(void *unused)
{
	for (;; sleep(1)) {
		struct client *client = client_open("");
		json_t *seen = NULL;

		while (client && !client_command(client, "wait-change", seen, &seen, NULL)) {
			announce(NULL, 0);
			usleep(BATCH_US);
		}
		client_close(client);
	}
	return unused;
}

static struct collector *find_or_add(const char *session, const char *id)
{
	struct collector *c;

	for (c = collectors; c; c = c->next)
		if (is_meant(c, session, id))
			return c;
	c = mem_zalloc(sizeof(*c));
	if (!c)
		return NULL;
	snprintf(c->session, sizeof(c->session), "%s", session);
	snprintf(c->id, sizeof(c->id), "%s", id);
	pthread_mutex_init(&c->refreshing, NULL);
	c->filters.version = 1;
	c->next = collectors;
	collectors = c;
	return c;
}

static struct collector *join(struct vim_call *v, struct waiter *w)
{
	static bool following;
	struct collector *c = NULL;

	pthread_mutex_lock(&mutex);
	if (!following)
		following = !thread_start(follow_news, NULL, NULL);
	if (following)
		c = find_or_add(vim_session_key(v), v->self.id);
	if (c) {
		w->next = c->waiters;
		c->waiters = w;
	}
	pthread_mutex_unlock(&mutex);
	return c;
}

static void leave(struct collector *c, const struct waiter *w)
{
	struct waiter **link = &c->waiters;

	pthread_mutex_lock(&mutex);
	while (*link != w)
		link = &(*link)->next;
	*link = w->next;
	free_destroyed();
	pthread_mutex_unlock(&mutex);
}

json_t *vim_find_collector(struct vim_call *v, const char *id)
{
	json_t *stored = vim_store_find(v, id);

	if (!stored && strcmp(id, ID_COLLECTOR) == 0)
		return vim_keep(v, json_object());
	return stored;
}

GETTER(vim_get_filters)
{
	json_t *list = vim_array(MOREF), *all = vim_store_all(v), *data;
	const char *id;

	json_object_foreach(all, id, data)
		if (js_is(data, "collector", o->id))
			vim_add(list, vim_ref("PropertyFilter", id));
	return list;
}

int vim_do_create_collector(struct vim_call *v)
{
	return vim_store_create(v, "PropertyCollector", json_object(), &v->result);
}

int vim_do_create_filter(struct vim_call *v)
{
	json_t *spec = vim_arg(v->args, "spec");
	struct vim_selection unused;
	int r = vim_select(v, spec, false, &unused);

	if (r)
		return r;
	r = vim_store_create(v, "PropertyFilter", json_pack("{s:s, s:O}", "collector", v->self.id, "spec", spec),
			     &v->result);
	vim_updates_notify(vim_session_key(v));
	return r;
}

int vim_do_cancel_wait(struct vim_call *v)
{
	cancel(vim_session_key(v), v->self.id, false);
	return 0;
}

static int refresh(struct collector *c, struct vim_call *v)
{
	const uint64_t sample = clock_boot_ns() / SAMPLE_NS;
	json_auto_t *news = NULL;
	struct vim_changes changes;
	int r = client_command(v->client, "news", json_pack("{s:I}", "cursor", (json_int_t)c->cursor), &news, NULL);

	if (r)
		return r;
	changes.vms = json_object_get(news, "numbers");
	changes.sources = atomic_exchange(&c->pending, 0) | (unsigned)js_number(news, "topics");
	if (sample != c->sample)
		changes.sources |= FROM_SAMPLE;
	if (!json_equal(c->identity, v->client->identity))
		changes.sources = FROM_ANYTHING;
	r = vim_filters_refresh(&c->filters, v, &changes);
	if (r) {
		c->pending |= changes.sources;
		return r;
	}
	c->cursor = js_number(news, "cursor");
	c->sample = sample;
	json_decref(c->identity);
	c->identity = json_incref(v->client->identity);
	return 0;
}

/* Sets the result if there are updates. */
static int check(struct collector *c, struct vim_call *v, size_t limit)
{
	uint64_t since = 0;
	int r;

	pthread_mutex_lock(&c->refreshing);
	r = refresh(c, v);
	if (!r && !vim_filters_parse_version(&c->filters, vim_arg_text(v->args, "version") ?: "", &since))
		r = vim_fail(v, EMPTY("InvalidCollectorVersion"),
			     "the version is unknown or too old; start again without one");
	if (!r)
		vim_filters_report(&c->filters, v, since, limit);
	pthread_mutex_unlock(&c->refreshing);
	v->self.data = NULL;
	json_object_clear(v->cache);
	return r;
}

/* Also wakes for each sample, which keeps the session alive. */
static int wait_for_news(struct vim_call *v, struct waiter *w, uint64_t deadline_ns)
{
	struct pollfd fds[] = { { .fd = w->wakeup, .events = POLLIN }, { .fd = v->request->fd } };
	const uint64_t now = clock_boot_ns();
	const uint64_t wait_ns = min_u64(deadline_ns - min_u64(now, deadline_ns), SAMPLE_NS - now % SAMPLE_NS);
	eventfd_t count;

	(void)poll(fds, ARRAY_LEN(fds), (int)(wait_ns / 1000000) + 1);
	(void)eventfd_read(w->wakeup, &count);
	if (w->cancelled || request_is_abandoned(v->request))
		return err_set(&v->client->err, ERR_INTERRUPTED, "the wait was cancelled");
	return vim_session_resume(v);
}

int vim_do_wait(struct vim_call *v)
{
	const int64_t wait_s = v->method->operation ? 0 : vim_arg_number(v->args, "options.maxWaitSeconds", INT32_MAX);
	const int64_t limit = vim_arg_number(v->args, "options.maxObjectUpdates", INT32_MAX);
	const uint64_t deadline_ns = clock_boot_ns() + min_u64((uint64_t)wait_s, INT32_MAX) * NS_PER_S;
	FD_AUTO int wakeup = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	struct waiter w = { .wakeup = wakeup };
	struct collector *c;
	int r;

	if (wakeup < 0)
		return err_sys(&v->client->err, errno, "cannot wait for updates");
	if (wait_s < 0 || limit <= 0)
		return vim_invalid(v, "options");
	if (!*vim_session_key(v))
		return err_set(&v->client->err, ERR_ACCESS, "waiting for updates needs a session; log in");
	c = join(v, &w);
	if (!c)
		return err_set(&v->client->err, ERR_NOMEM, "property collector");
	/* The default collector becomes an object of the session, and ends with it.  Another was just destroyed. */
	if (!vim_store_find(v, v->self.id))
		vim_store_replace(v, v->self.id, strcmp(v->self.id, ID_COLLECTOR) == 0 ? json_object() : NULL);
	r = check(c, v, (size_t)limit);
	while (!r && !v->result && clock_boot_ns() < deadline_ns) {
		r = wait_for_news(v, &w, deadline_ns);
		if (!r)
			r = check(c, v, (size_t)limit);
	}
	leave(c, &w);
	return r;
}
