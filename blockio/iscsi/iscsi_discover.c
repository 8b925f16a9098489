/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What targets a portal names, and which units they have. */
#include <iscsi/iscsi.h>
#include <iscsi/scsi-lowlevel.h>
#include <stdio.h>
#include <string.h>

#include "blockio/iscsi/iscsi.h"
#include "common/clock.h"
#include "common/mem.h"

#define TIMEOUT_S 10
#define ANNOUNCED_TIMEOUT_S 3 /* arrays also announce addresses that this host cannot reach */
#define MAX_SILENT 64

struct discovery {
	struct iscsi_target t;
	const char *asked;	      /* the portal that has answered SendTargets */
	char silent[MAX_SILENT][272]; /* portals that have timed out */
	int nsilent;
	bio_iscsi_found *found;
	void *user;
};

/* After a failure @portal is the address that the login was redirected to, or "". */
static struct iscsi_context *login_at(const struct iscsi_target *t, char portal[272], const char *iqn, int timeout_s,
				      struct err *err)
{
	char initiator[ISCSI_NAME_MAX + 1];
	struct iscsi_context *ctx;

	iscsi_initiator_name(initiator);
	ctx = iscsi_create_context(initiator);
	if (!ctx) {
		err_set(err, ERR_NOMEM, "%s: no memory for a session", portal);
		portal[0] = 0;
		return NULL;
	}
	iscsi_set_timeout(ctx, timeout_s);
	iscsi_set_noautoreconnect(ctx, 1);
	iscsi_set_tcp_user_timeout(ctx, timeout_s * 1000);
	if ((t->user[0] && iscsi_set_initiator_username_pwd(ctx, t->user, t->password)) ||
	    iscsi_set_session_type(ctx, iqn ? ISCSI_SESSION_NORMAL : ISCSI_SESSION_DISCOVERY) ||
	    (iqn && iscsi_set_targetname(ctx, iqn)) || iscsi_connect_sync(ctx, portal) || iscsi_login_sync(ctx)) {
		/* libiscsi replaces the cause of a failed connection with that of its refused reconnection. */
		if (strstr(iscsi_get_error(ctx), "iscsi_service_reconnect"))
			err_set(err, ERR_PATH_LOST, "%s: no iSCSI target answers; check the address and the port",
				portal);
		else
			err_set(err, ERR_PATH_LOST, "%s: %s", portal, iscsi_get_error(ctx));
		snprintf(portal, 272, "%s", iscsi_get_target_address(ctx));
		iscsi_destroy_context(ctx);
		return NULL;
	}
	return ctx;
}

static struct iscsi_context *connect_to(const struct iscsi_target *t, const char *portal, const char *iqn,
					int timeout_s, struct err *err)
{
	struct iscsi_context *ctx = NULL;
	char next[272];

	snprintf(next, sizeof(next), "%s", portal);
	for (int i = 0; !ctx && next[0]; i++) {
		if (i > ISCSI_MAX_REDIRECTS) {
			err_set(err, ERR_PATH_LOST,
				"%s: login: too many redirects; check the target's "
				"portal configuration",
				portal);
			break;
		}
		ctx = login_at(t, next, iqn, timeout_s, err);
	}
	return ctx;
}

static void disconnect(struct iscsi_context *ctx)
{
	iscsi_logout_sync(ctx);
	iscsi_destroy_context(ctx);
}

/* One call for each unit.  False: the portal shows none. */
static bool report_luns(const struct discovery *d, const char *portal, const char *iqn, int timeout_s)
{
	struct iscsi_context *ctx = connect_to(&d->t, portal, iqn, timeout_s, NULL);
	MEM_AUTO int *luns = mem_calloc(SC_MAX_LUNS, sizeof(*luns));
	struct scsi_task *task = NULL;
	int n = 0;

	if (ctx && luns)
		task = iscsi_reportluns_sync(ctx, SCSI_REPORTLUNS_REPORT_ALL_LUNS, SC_LUNS_BYTES);
	if (task && task->status == SCSI_STATUS_GOOD)
		n = sc_luns_parse(task->datain.data, (size_t)task->datain.size, luns, SC_MAX_LUNS);
	for (int i = 0; i < n; i++)
		d->found(d->user, iqn, portal, SC_LUN_NUMBER(luns[i]));
	if (task)
		scsi_free_scsi_task(task);
	if (ctx)
		disconnect(ctx);
	return n > 0;
}

static bool try_announced(struct discovery *d, const char *portal, const char *iqn)
{
	const uint64_t begun = clock_boot_ns();

	for (int i = 0; i < d->nsilent; i++)
		if (!strcmp(d->silent[i], portal))
			return false;
	if (report_luns(d, portal, iqn, ANNOUNCED_TIMEOUT_S))
		return true;
	/* libiscsi counts whole seconds */
	if (clock_boot_ns() - begun >= (ANNOUNCED_TIMEOUT_S - 1) * 1000000000ull && d->nsilent < MAX_SILENT)
		snprintf(d->silent[d->nsilent++], sizeof(d->silent[0]), "%s", portal);
	return false;
}

/* Without the number of the portal group, which follows a comma. */
static const char *address_of(const struct iscsi_target_portal *p, char portal[272])
{
	snprintf(portal, 272, "%.*s", (int)strcspn(p->portal, ","), p->portal);
	return portal;
}

static void report_target(struct discovery *d, const struct iscsi_discovery_address *a)
{
	bool listed = report_luns(d, d->asked, a->target_name, TIMEOUT_S);
	char portal[272];

	for (const struct iscsi_target_portal *p = a->portals; p && !listed; p = p->next)
		if (strcmp(address_of(p, portal), d->asked))
			listed = try_announced(d, portal, a->target_name);
	for (const struct iscsi_target_portal *p = a->portals; p; p = p->next)
		d->found(d->user, a->target_name, address_of(p, portal), -1);
}

int bio_iscsi_discover(const char *portals, bio_iscsi_found *found, void *user, struct err *err)
{
	struct discovery d = { .found = found, .user = user };
	struct iscsi_discovery_address *all;
	struct iscsi_context *ctx = NULL;
	int r = iscsi_portals_parse(portals, strlen(portals), &d.t, err);

	if (!r)
		r = iscsi_load_secret(&d.t, err);
	if (r)
		return r;
	for (int i = 0; i < d.t.portals && !ctx; i++) {
		d.asked = d.t.portal[i];
		ctx = connect_to(&d.t, d.asked, NULL, TIMEOUT_S, err);
	}
	if (!ctx)
		return -ENOLINK;
	all = iscsi_discovery_sync(ctx);
	for (struct iscsi_discovery_address *a = all; a; a = a->next)
		report_target(&d, a);
	if (all)
		iscsi_free_discovery_data(ctx, all);
	disconnect(ctx);
	explicit_bzero(d.t.password, sizeof(d.t.password));
	return 0;
}
