/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Short sessions that wait for the commands of a fenced host or a failed path, while heartbeats use another. */
#include <stdio.h>
#include <string.h>

#include "blockio/iscsi/iscsi_sess.h"
#include "blockio/scsi/scsi_lio.h"
#include "common/clock.h"
#include "common/log.h"

#define LIFETIME_MS 10000	 /* limits connecting, not the wait */
#define PROMPT_NS 10000000000ull /* LIO fails a login that it has held for 15 s */

static int visit(const struct iscsi_target *t, enum isess_purpose purpose, int address, struct err *err)
{
	struct isess *s;
	const int r = sess_start(t, LIFETIME_MS, address, purpose, &s, err);

	if (!r)
		isess_close(s);
	return r;
}

int iscsi_reset_lun(const struct iscsi_target *t, int address, struct err *err)
{
	return visit(t, SESS_FOR_RESET, address, err);
}

int iscsi_end_session(const struct iscsi_target *t, struct err *err)
{
	const uint64_t begun = clock_boot_ns();
	const int r = visit(t, SESS_FOR_REINSTATEMENT, 0, err);

	return r && clock_boot_ns() - begun > PROMPT_NS ? -ETIMEDOUT : r;
}

/* @port is "NAME,i,0xISID" (SPC-4 7.6.4.6). */
static bool set_port(struct iscsi_target *t, const char *port)
{
	const char *separator = strstr(port, ",i,0x");

	if (!separator || sscanf(separator + 5, "%12llx", &t->isid) != 1)
		return false;
	snprintf(t->initiator, sizeof(t->initiator), "%.*s", (int)(separator - port), port);
	return true;
}

int iscsi_end_sessions(struct iscsi_target *t, const struct bio_registrant *ports, int n, struct err *err)
{
	for (int i = 0; i < n; i++) {
		const int r = set_port(t, ports[i].initiator) ? iscsi_end_session(t, err) : 0;

		if (r)
			return r;
	}
	return 0;
}

static void select_portal(const struct isess *s, unsigned portal, struct iscsi_target *t)
{
	*t = s->t;
	memcpy(t->initiator, s->initiator, sizeof(t->initiator));
	memcpy(t->portal[0], s->t.portal[portal], sizeof(t->portal[0]));
	t->portals = 1;
}

int isess_reset_lun(const struct isess *s, struct err *err)
{
	struct iscsi_target t;
	int r;

	select_portal(s, s->portal, &t);
	r = iscsi_reset_lun(&t, s->address, err);
	explicit_bzero(t.password, sizeof(t.password));
	return r;
}

int isess_end_sessions(const struct isess *s, unsigned portal, const struct bio_registrant *ports, int n,
		       struct err *err)
{
	struct iscsi_target t;
	int r;

	if (portal >= (unsigned)s->t.portals)
		return -ERANGE;
	select_portal(s, portal, &t);
	r = iscsi_end_sessions(&t, ports, n, err);
	explicit_bzero(t.password, sizeof(t.password));
	return r;
}

/* The reset after a change of portal has covered a silent connection, and the new login one of the same portal group.
 */
static int check_unreachable(struct isess *s, struct sc_lun *lun, unsigned portal, struct err *err)
{
	int groups;

	if (!(s->closed_by_target & 1u << portal) || lun->allow_late_writes)
		return 0;
	groups = sc_lio_own_groups(lun, err);
	if (groups < 0)
		return -EAGAIN;
	if (groups < 2)
		return 0;
	if (!atomic_exchange(&s->awaits_portal, true))
		log_error("blockio",
			  "%s: I/O waits for the portal %s, which closed a connection with writes in progress; restore "
			  "it, and put all portals of the target in one portal group",
			  s->t.name, s->t.portal[portal]);
	return -EAGAIN;
}

int isess_drain(struct isess *s, struct sc_lun *lun, struct err *err)
{
	for (unsigned portal = 0; portal < (unsigned)s->t.portals; portal++) {
		struct iscsi_target t;
		int r;

		if (!(s->undrained & 1u << portal))
			continue;
		select_portal(s, portal, &t);
		t.isid = s->isid;
		r = iscsi_end_session(&t, err);
		explicit_bzero(t.password, sizeof(t.password));
		if (r && r != -ETIMEDOUT)
			r = check_unreachable(s, lun, portal, err);
		if (r)
			return r;
		s->awaits_portal = false;
		s->undrained &= ~(1u << portal);
	}
	return 0;
}
