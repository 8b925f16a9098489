/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "blockio/scsi/scsi_lio.h"

#include <string.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"

#define MAX_PORTS 512
#define LOGIN_RETRIES 4
#define BLIND_WAIT_S 60 /* twice Linux's timeout for a command to a disk */

struct sc_lio_sessions {
	int n;
	int orphaned; /* the first ones, whose keys this host has preempted without ending them */
	int groups;   /* the portal groups of these sessions and of this host's */
	struct bio_registrant port[MAX_PORTS];
};

/* Reads the registrations of this host and of @other.  The caller frees *@out in any case. */
static int read_sessions(struct sc_lun *lun, uint64_t other, struct sc_lio_sessions **out, struct err *err)
{
	struct sc_lio_sessions *s = mem_zalloc(sizeof(*s));
	int all;

	*out = s;
	if (!s)
		return err_set(err, ERR_NOMEM, "list of registrants");
	all = sc_lun_registrants(lun, s->port, MAX_PORTS);
	if (all > MAX_PORTS)
		all = -E2BIG;
	if (all < 0 && all != -EOPNOTSUPP && all != -EUCLEAN)
		return err_sys(err, -all, "%s: READ FULL STATUS", lun->name);
	for (int i = 0; i < all; i++) {
		int first = 0;

		if (s->port[i].key != lun->key && s->port[i].key != other)
			continue;
		while (first < s->n && s->port[first].target_port != s->port[i].target_port)
			first++;
		if (first == s->n)
			s->groups++;
		s->port[s->n++] = s->port[i];
	}
	return 0;
}

int sc_lio_own_groups(struct sc_lun *lun, struct err *err)
{
	MEM_AUTO struct sc_lio_sessions *own = NULL;
	const int r = read_sessions(lun, lun->key, &own, err);

	return r ? r : own->groups;
}

static void add_port(struct sc_lio_sessions *s, const struct bio_registrant *port)
{
	for (int i = 0; i < s->n; i++)
		if (strcmp(s->port[i].initiator, port->initiator) == 0)
			return;
	if (s->n < MAX_PORTS)
		s->port[s->n++] = *port;
}

int sc_lio_note_sessions(struct sc_lun *lun, uint64_t victim, struct err *err)
{
	MEM_AUTO struct sc_lio_sessions *found = NULL;
	const int r = read_sessions(lun, victim, &found, err);

	if (r)
		return r;
	if (!lun->unended)
		lun->unended = mem_zalloc(sizeof(*lun->unended));
	if (!lun->unended)
		return err_set(err, ERR_NOMEM, "list of registrants");
	lun->unended->n = lun->unended->orphaned;
	for (int i = 0; i < found->n; i++)
		if (found->port[i].key == victim && strstr(found->port[i].initiator, ",i,0x"))
			add_port(lun->unended, &found->port[i]);
	if (!lun->unended->orphaned || found->groups > lun->unended->groups)
		lun->unended->groups = found->groups;
	return 0;
}

/* A portal group ends only its own sessions, and the group of a path is unknown.  Several groups need every path. */
static int log_in_on_all_paths(struct sc_lun *lun, struct err *why)
{
	const struct sc_lio_sessions *s = lun->unended;
	int ended = 0, failed = 0;

	(void)err_set(why, ERR_PATH_LOST, "this host has no path to one of its portal groups");
	for (unsigned path = 0;; path++) {
		const int r = lun->end_sessions(lun->ctx, path, s->port, s->n, why);

		if (r == -ERANGE)
			break;
		if (r == -ETIMEDOUT)
			return r;
		if (r)
			failed++;
		else
			ended++;
	}
	if (ended < s->groups || (s->groups > 1 && failed))
		return -ENOLINK;
	return 0;
}

static int end_sessions(struct sc_lun *lun, bool preempted, struct err *err)
{
	struct err why;
	int r = log_in_on_all_paths(lun, &why);

	/* Two hosts that fence the same victim end each other's logins. */
	for (int i = 0; i < LOGIN_RETRIES && r == -ENOLINK; i++) {
		usleep(100000 + (unsigned)(clock_boot_ns() % 400000));
		r = log_in_on_all_paths(lun, &why);
	}
	if (r == -ETIMEDOUT)
		return err_set(err, ERR_PATH_LOST,
			       "%s: the target still has commands of the fenced host, so its recovery waits; check the "
			       "target's backing store",
			       lun->name);
	if (r && !lun->allow_late_writes)
		return err_set(err, ERR_PATH_LOST,
			       "cannot end the sessions of the fenced host, so its recovery waits: %.400s; give all "
			       "hosts the same CHAP account and a path to every portal group",
			       why.msg);
	if (r && preempted) {
		log_warn("blockio", "cannot end the sessions of the fenced host, waiting %d s instead: %s",
			 BLIND_WAIT_S, why.msg);
		sleep(BLIND_WAIT_S);
	}
	return 0;
}

int sc_lio_end_sessions(struct sc_lun *lun, bool preempted, struct err *err)
{
	struct sc_lio_sessions *s = lun->unended;
	const int r = s->n ? end_sessions(lun, preempted, err) : 0;

	if (preempted)
		s->orphaned = r ? s->n : 0;
	return r;
}
