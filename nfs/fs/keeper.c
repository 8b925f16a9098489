/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The thread of a share.  It runs the renewals, and the work that is due every two seconds. */
#include <string.h>

#include "common/deadline.h"
#include "common/log.h"
#include "common/thread.h"
#include "nfs/fs/share.h"

#define PERIOD_NS (2000 * NAS_MS)
#define PRUNE_ROUNDS 10u
#define BALLAST_FREE_BYTES (64u << 20)

struct routine {
	unsigned round;
	bool has_ballast;
};

/* A stale root alone proves nothing: a server that is starting may not have its exports or filesystems yet. */
static bool has_new_handles(struct nas_share *s)
{
	struct nas_state found = { .connection = s->files, .path = s->url.path };
	struct nas_export export;

	if (nas_export_find(&s->url, &export, NULL) || nas_handle_equal(&export.root, &s->root->handle))
		return false;
	if (nas_state_load(&found, &export.root, NULL))
		return false;
	return !s->state.exists || (found.exists && !memcmp(&found.uuid, &s->state.uuid, sizeof(found.uuid)));
}

static void give_up(struct nas_share *s)
{
	static const char why[] = "the server has changed the file handles of the share; mount it again";

	log_error("nfs", "%s", why);
	if (s->host)
		lkm_end(s->host, LKM_GONE, why);
	else
		s->is_out = true;
}

/* The request also shows whether the server answers, and finds a closed connection before a change does. */
static void watch_space(struct nas_share *s, struct routine *routine)
{
	struct nas_space space;
	struct nas_call call = { .procedure = NAS_FSSTAT, .handle = &s->root->handle, .buf = &space };
	const int r = nas_call(s->files, &call);

	if (r == -ESTALE && has_new_handles(s))
		give_up(s);
	if (r)
		return;
	if (space.free_bytes < BALLAST_FREE_BYTES)
		routine->has_ballast = false;
	else if (s->host && !routine->has_ballast && lkm_lease_ok(s->host))
		routine->has_ballast = !nas_ballast_restore(&s->state);
}

static void run_routine(struct nas_share *s, struct routine *routine)
{
	if (!s->is_out) {
		watch_space(s, routine);
		nas_esxi_watch(s);
	}
	nas_device_trim(s->device);
	if (++routine->round % PRUNE_ROUNDS == 0)
		nas_nodes_prune(s, false);
}

/* The mutex is held. */
static bool must_renew(struct nas_share *s)
{
	return s->in_doubt && !s->in_gate && !nas_pause(s, NAS_UNTIL_OUT, 0, NULL);
}

static void *keeper_main(void *arg)
{
	struct nas_share *s = arg;
	struct routine routine = { 0 };
	uint64_t due_ns = clock_boot_ns();

	pthread_mutex_lock(&s->mutex);
	while (!s->is_closing) {
		const bool renews = must_renew(s);

		if (!renews && clock_boot_ns() < due_ns) {
			clock_cond_wait(&s->keeper_woken, &s->mutex, due_ns);
			continue;
		}
		pthread_mutex_unlock(&s->mutex);
		if (renews) {
			nas_renew(s);
		} else {
			run_routine(s, &routine);
			due_ns = clock_boot_ns() + PERIOD_NS;
		}
		pthread_mutex_lock(&s->mutex);
	}
	pthread_mutex_unlock(&s->mutex);
	return NULL;
}

int nas_keeper_start(struct nas_share *s, struct err *err)
{
	const int r = thread_create_masked(&s->keeper, keeper_main, s);

	s->has_keeper = !r;
	return r ? err_sys(err, r, "cannot start the thread of the share") : 0;
}

void nas_keeper_stop(struct nas_share *s)
{
	pthread_mutex_lock(&s->mutex);
	s->is_closing = true;
	pthread_cond_signal(&s->keeper_woken);
	pthread_mutex_unlock(&s->mutex);
	if (s->has_keeper)
		pthread_join(s->keeper, NULL);
}
