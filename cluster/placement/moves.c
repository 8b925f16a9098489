/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Carries out a plan of DRS or maintenance mode, several migrations at a time.  They reserve their places in the order
 * of the plan, so none takes the place of an earlier one.  One that the ledger refuses waits for those in progress,
 * which may free its memory or satisfy its rule.
 */
#include "cluster/private.h"
#include "common/parallel.h"

#define PARALLEL_MIGRATIONS 4u

struct execution {
	const struct placement_moves *plan;
	pthread_mutex_t mutex; /* of what follows, and of plan->ended() */
	pthread_cond_t changed;
	size_t turn; /* the move that may reserve */
	size_t started, ended;
	bool stopped;
};

static bool is_reserved(json_t *reports, const char *vmx)
{
	json_t *report, *reservation;
	const char *host, *id;

	json_object_foreach(reports, host, report)
		json_object_foreach(json_object_get(report, "reservations"), id, reservation)
			if (js_is(reservation, "vmx", vmx))
				return true;
	return false;
}

/* Since this plan was made, another plan or a user may have migrated the VM, or begun to.  That is no failure of the
 * move.  The move itself must hold no reservation. */
static bool is_leaving(const json_t *move)
{
	json_auto_t *reports = NULL;
	const char *owner;

	reports_refresh(NULL);
	reports = reports_live();
	owner = report_owner(reports, js_string(move, "vmx"));
	return (owner && !js_is(move, "from", owner)) || is_reserved(reports, js_string(move, "vmx"));
}

/* Returns 0 without a reservation if the VM is leaving. */
static int reserve(const struct execution *x, const json_t *move, json_t **reservation, struct err *err)
{
	const char *to = js_string(move, "to");
	int r;

	if (!progress_report(x->plan->progress, "migrate", 0, 0, ""))
		return err_set(err, ERR_INTERRUPTED, "cancelled");
	r = placement_reserve(LEDGER_PLANNED, js_string(move, "vmx"), js_string(move, "from"), to, reservation, err);
	if (!r || is_leaving(move))
		return 0;
	err_wrap(err, "cannot migrate %s to %s", js_string(move, "vm"), to);
	return r;
}

/* With the mutex.  Returns 0 without a reservation if the plan has stopped, or the VM is leaving. */
static int reserve_when_free(struct execution *x, const json_t *move, json_t **reservation, struct err *err)
{
	while (!x->stopped) {
		const size_t ended = x->ended;
		int r;

		pthread_mutex_unlock(&x->mutex);
		r = reserve(x, move, reservation, err);
		pthread_mutex_lock(&x->mutex);
		if (!r || r == -EINTR || ended == x->started)
			return r;
		while (x->ended == ended)
			pthread_cond_wait(&x->changed, &x->mutex);
	}
	return 0;
}

/* With the mutex. */
static void conclude(struct execution *x, json_t *move, const struct err *failure)
{
	x->stopped |= failure && x->plan->stop_at_failure;
	x->plan->ended(x->plan->ctx, move, failure);
}

/* Returns the reservation, or NULL if the move does not take place. */
static json_t *begin(struct execution *x, size_t i, json_t *move)
{
	json_t *reservation = NULL;
	struct err err;

	pthread_mutex_lock(&x->mutex);
	while (x->turn != i)
		pthread_cond_wait(&x->changed, &x->mutex);
	if (reserve_when_free(x, move, &reservation, &err))
		conclude(x, move, &err);
	x->started += reservation != NULL;
	x->turn++;
	pthread_cond_broadcast(&x->changed);
	pthread_mutex_unlock(&x->mutex);
	return reservation;
}

/* The ledger has checked the rules, so the source must not check them again. */
static int migrate(void *execution, size_t i, struct err *err)
{
	struct execution *x = execution;
	json_t *move = json_array_get(x->plan->moves, i), *reservation = begin(x, i, move), *args;
	bool is_needless;
	int r;

	if (!reservation)
		return 0;
	args = json_pack("{s:s, s:s, s:b}", "vm", js_string(move, "vmx"), "host", js_string(move, "to"), "force", true);
	r = peer_call(js_string(move, "from"), "migrate", args, x->plan->progress, NULL, err);
	ledger_release(&reservation);
	is_needless = r && r != -EINTR && is_leaving(move);
	pthread_mutex_lock(&x->mutex);
	if (!is_needless)
		conclude(x, move, r ? err : NULL);
	x->ended++;
	pthread_cond_broadcast(&x->changed);
	pthread_mutex_unlock(&x->mutex);
	return r;
}

void placement_move_all(const struct placement_moves *plan)
{
	struct execution x = { .plan = plan, .mutex = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER };

	(void)parallel_for(json_array_size(plan->moves), PARALLEL_MIGRATIONS, migrate, &x, NULL);
}
