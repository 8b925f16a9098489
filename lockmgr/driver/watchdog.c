/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The watchdog of a host that fences by time (locking.md 2.1, 2.6): a device of the kernel's, or a
 * pipe to whoever resets the machine.  It has a thread of its own: a heartbeat may take longer than
 * the watchdog waits, and the lease holds.
 */
#include "lockmgr/driver/private.h"

#include <fcntl.h>
#include <linux/watchdog.h>
#include <signal.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/thread.h"
#include "lockmgr/driver/watchdog_group.h"

static int set_timeout(struct lkm *lkm, const char *path, struct err *err)
{
	int s = (int)((lkm->watchdog_ms + 999) / 1000);
	struct watchdog_info info = { 0 };

	if (ioctl(lkm->watchdog_fd, WDIOC_SETTIMEOUT, &s) && errno != EOPNOTSUPP && errno != ENOTTY)
		return err_sys(err, errno, "%s: timeout of %d s", path, s);
	if (ioctl(lkm->watchdog_fd, WDIOC_GETTIMEOUT, &s))
		return err_sys(err, errno, "%s: reading its timeout", path);
	if ((uint64_t)s * 1000 > lkm->watchdog_ms)
		return err_set(err, ERR_REFUSED, "%s: its timeout is %d s, longer than %u ms", path, s,
			       lkm->watchdog_ms);
	if (!ioctl(lkm->watchdog_fd, WDIOC_GETSUPPORT, &info) &&
	    !strncmp((const char *)info.identity, "Software Watchdog", 17))
		log_warn(MODULE, "%s is a software watchdog, which cannot reset a hung kernel", path);
	return 0;
}

/* Before any command is under way, so that it need not be petted for a lease yet. */
int lkm_watchdog_open(struct lkm *lkm, const char *path, struct err *err)
{
	struct stat st;
	int fd;

	if (stat(path, &st))
		return err_sys(err, errno, "watchdog %s", path);
	if (!S_ISCHR(st.st_mode) && !S_ISFIFO(st.st_mode))
		return err_set(err, ERR_INVALID, "%s is not a watchdog: neither a device nor a pipe", path);
	lkm->watchdog_path = mem_strdup(path);
	if (!lkm->watchdog_path)
		return err_set(err, ERR_NOMEM, "watchdog");
	if (S_ISFIFO(st.st_mode)) {
		lkm->watchdog_fd = open(path, O_WRONLY | O_CLOEXEC | O_NONBLOCK);
		return lkm->watchdog_fd < 0 ? err_sys(err, errno, "watchdog %s", path) : 0;
	}
	fd = watchdog_group_join(path, st.st_rdev, lkm->watchdog_ms, &lkm->watchdog_group, err);
	if (fd < 0)
		return fd;
	lkm->watchdog_fd = fd;
	/* Setting the timeout is a keepalive too. */
	if (!watchdog_group_renew(lkm->watchdog_group, UINT64_MAX))
		return err_set(err, ERR_BUSY, "cannot use the watchdog %s: another datastore's daemon has "
			       "failed, and this host is about to be reset", path);
	return set_timeout(lkm, path, err);
}

static int pet(struct lkm *lkm, uint64_t safe_until_ns)
{
	if (lkm->watchdog_group)
		return watchdog_group_renew(lkm->watchdog_group, safe_until_ns) ?
		       ioctl(lkm->watchdog_fd, WDIOC_KEEPALIVE, 0) : 0;
	return write(lkm->watchdog_fd, ".", 1) == 1 ? 0 : -1;
}

/* It lives on a lease that holds, or on the proof that nothing is under way.  mtx held. */
static void keep_quiet(struct lkm *lkm)
{
	uint64_t safe_until = atomic_load(&lkm->deadline_ns);

	if (lkm_lease_ok(lkm))
		atomic_store(&lkm->quiesced, false);
	else if (!atomic_load(&lkm->quiesced) && !(lkm->is_quiet && lkm->is_quiet(lkm->event_ctx)))
		return;
	else                    /* no write is in flight: safe until the next check */
		safe_until = clock_boot_ns() + lkm->watchdog_ms * 500000ull;
	if (!pet(lkm, safe_until) || lkm->core.state == BEAT_FENCED)
		return;
	log_error(MODULE, "%s: %s", lkm->watchdog_path, strerror(errno));
	lkm->core.state = BEAT_FENCED;          /* nothing would reset this machine any more */
	lkm->core.why = "its watchdog is gone";
	atomic_store(&lkm->deadline_ns, 0);
	pthread_cond_broadcast(&lkm->cond);
}

static void *watchdog_main(void *arg)
{
	struct lkm *lkm = arg;

	lkm_first_in_line();
	pthread_mutex_lock(&lkm->mtx);
	while (!lkm->unguarded) {
		keep_quiet(lkm);
		lkm_wait_until(&lkm->watchdog_cond, &lkm->mtx,
			       clock_boot_ns() + lkm->watchdog_ms * 250000ull);
	}
	pthread_mutex_unlock(&lkm->mtx);
	return NULL;
}

int lkm_watchdog_start(struct lkm *lkm, struct err *err)
{
	int r;

	if (lkm->watchdog_fd < 0)
		return 0;
	atomic_store(&lkm->quiesced, true);
	r = thread_create_masked(&lkm->watchdog_thread, watchdog_main, lkm);
	lkm->guarding = !r;
	return r ? err_sys(err, r, "watchdog thread") : 0;
}

void lkm_watchdog_close(struct lkm *lkm, bool clean)
{
	sigset_t pipes, old;

	if (lkm->guarding) {
		pthread_mutex_lock(&lkm->mtx);
		lkm->unguarded = true;
		pthread_cond_broadcast(&lkm->watchdog_cond);
		pthread_mutex_unlock(&lkm->mtx);
		pthread_join(lkm->watchdog_thread, NULL);
		lkm->guarding = lkm->unguarded = false;
	}
	if (lkm->watchdog_group) {
		watchdog_group_leave(lkm->watchdog_group, clean);
		lkm->watchdog_group = NULL;
	} else if (lkm->watchdog_fd >= 0) {
		sigemptyset(&pipes);
		sigaddset(&pipes, SIGPIPE);
		pthread_sigmask(SIG_BLOCK, &pipes, &old);
		if (clean && write(lkm->watchdog_fd, "V", 1) != 1)
			log_warn(MODULE, "the watchdog could not be stopped: this host will be reset");
		while (sigtimedwait(&pipes, NULL, &(struct timespec){ 0 }) == SIGPIPE)
			;
		pthread_sigmask(SIG_SETMASK, &old, NULL);
		close(lkm->watchdog_fd);
	}
	lkm->watchdog_fd = -1;
	mem_free(lkm->watchdog_path);
	lkm->watchdog_path = NULL;
}
