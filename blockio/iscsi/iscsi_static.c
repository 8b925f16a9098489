/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* For the static programs, which have no libiscsi. */
#include "blockio/iscsi/eng_iscsi.h"

#define LEFT_OUT "the static programs leave out the iSCSI initiator"

static int cannot_fence(const struct iscsi_target *t, struct err *err)
{
	return err_set(err, ERR_UNSUPPORTED, "cannot end the commands of a host at %s: " LEFT_OUT "; use a full build",
		       t->iqn);
}

int iscsi_open(const char *url, const struct bio_open_params *p, struct bio_dev **dev, struct err *err)
{
	(void)url; /* it may have a password */
	(void)p;
	*dev = NULL;
	return err_set(err, ERR_UNSUPPORTED, "cannot open an iscsi:// URL: " LEFT_OUT "; log in with iscsiadm instead");
}

int iscsi_identity(const char *name, struct bio_identity *id)
{
	(void)name;
	(void)id;
	return -ENOENT;
}

int bio_iscsi_discover(const char *portals, bio_iscsi_found *found, void *user, struct err *err)
{
	(void)portals;
	(void)found;
	(void)user;
	return err_set(err, ERR_UNSUPPORTED, "cannot discover targets: " LEFT_OUT "; use iscsiadm instead");
}

int iscsi_reset_lun(const struct iscsi_target *t, int address, struct err *err)
{
	(void)address;
	return cannot_fence(t, err);
}

int iscsi_end_session(const struct iscsi_target *t, struct err *err)
{
	return cannot_fence(t, err);
}

int iscsi_end_sessions(struct iscsi_target *t, const struct bio_registrant *ports, int n, struct err *err)
{
	(void)ports;
	(void)n;
	return cannot_fence(t, err);
}
