/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Brings QEMU into a state that it can save.
 *
 * QEMU aborts if it saves an lsilogic adapter that holds a request, and does not tell whether it does.  Stopping the
 * guest completes all requests of the disks, but the adapter keeps them until the guest's driver takes them.  So the
 * state is saved only if the guest has run for a while after the last one.
 */
#include <unistd.h>

#include "common/clock.h"
#include "vmops/supervisor/supervisor.h"

#define QUIET_NS (NS_PER_S / 4)
#define PATIENCE_S 10u
#define POLL_US 50000

static int refuse_busy(const char *node, struct err *err)
{
	return err_set(err, ERR_REFUSED,
		       "%s is busy, and QEMU cannot save an lsilogic adapter during a request; let the guest run until "
		       "the disk is idle, or change the adapter to pvscsi or lsisas1068",
		       node);
}

int sv_check_quiet(struct supervisor *s, struct err *err)
{
	uint64_t requests, idle_ns, since_ns;
	const char *node = "a disk";
	const int r = hv_instance_fragile_io(s->qemu, s->m, &requests, &idle_ns, &node, err);

	if (r || requests == s->quiet_requests)
		return r;
	since_ns = max_u64(clock_boot_ns() - min_u64(idle_ns, clock_boot_ns()), s->resumed_ns);
	if (since_ns + QUIET_NS > s->stopped_ns)
		return refuse_busy(node, err);
	s->quiet_requests = requests;
	return 0;
}

static bool is_paused(struct supervisor *s)
{
	bool paused;

	pthread_mutex_lock(&s->mutex);
	paused = s->paused;
	pthread_mutex_unlock(&s->mutex);
	return paused;
}

static int await_idle(struct supervisor *s, uint64_t deadline_ns, struct err *err)
{
	for (;; usleep(POLL_US)) {
		uint64_t requests, idle_ns;
		const char *node = "a disk";
		const int r = hv_instance_fragile_io(s->qemu, s->m, &requests, &idle_ns, &node, err);

		if (r || requests == s->quiet_requests || is_paused(s) ||
		    min_u64(idle_ns, clock_boot_ns() - s->resumed_ns) > QUIET_NS + POLL_US * 1000ull)
			return r;
		if (clock_boot_ns() > deadline_ns)
			return refuse_busy(node, err);
	}
}

/* After a save, only "cont" lets QEMU save again, so a paused guest runs for a moment. */
static int reactivate(struct supervisor *s, struct err *err)
{
	pthread_mutex_lock(&s->mutex);
	if (s->saved && s->paused && !(s->paused & (PAUSE_DATASTORE | PAUSE_NO_SPACE))) {
		hv_instance_send(s->qemu, "cont");
		hv_instance_send(s->qemu, "stop");
	}
	pthread_mutex_unlock(&s->mutex);
	return sv_sync(s, err);
}

int sv_prepare_migration(struct supervisor *s, struct err *err)
{
	int r;

	if (!is_paused(s))
		return await_idle(s, clock_boot_ns() + PATIENCE_S * NS_PER_S, err);
	r = sv_check_quiet(s, err);
	if (r)
		return r;
	return reactivate(s, err);
}

int sv_pause_for_save(struct supervisor *s, struct err *err)
{
	const uint64_t deadline_ns = clock_boot_ns() + PATIENCE_S * NS_PER_S;

	for (;;) {
		int r = await_idle(s, deadline_ns, err);

		if (r)
			return r;
		sv_pause(s, PAUSE_OPERATION, true);
		r = sv_sync(s, err);
		if (!r)
			r = sv_check_quiet(s, err);
		if (!r)
			r = reactivate(s, err);
		if (!r)
			r = sv_check_quiet(s, err);
		if (!r)
			return 0;
		sv_pause(s, PAUSE_OPERATION, false);
		if (r != -EPERM || is_paused(s) || clock_boot_ns() > deadline_ns)
			return r;
	}
}
