/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Waiting for a fenced host's commands, on a disk of the kernel.  The kernel stops all I/O of an adapter during a
 * reset, heartbeats included, and gives up after 30 seconds.  For iSCSI, sessions of this process therefore do the
 * work.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "blockio/engine/sg.h"
#include "blockio/iscsi/iscsi.h"

static bool read_setting(dev_t path, const char *name, char *text, size_t size)
{
	if (!sg_attribute_read(path, name, text, size) || strcmp(text, "(null)") == 0)
		text[0] = '\0';
	return text[0];
}

/* Describes the kernel's session of @path.  Returns false if it is not iSCSI. */
static bool read_session(dev_t path, struct iscsi_target *t)
{
	char address[256], port[8];

	if (!read_setting(path, SG_ISCSI_SESSION "targetname", t->iqn, sizeof(t->iqn)) ||
	    !read_setting(path, SG_ISCSI_CONNECTION "persistent_address", address, sizeof(address)) ||
	    !read_setting(path, SG_ISCSI_CONNECTION "persistent_port", port, sizeof(port)))
		return false;
	read_setting(path, SG_ISCSI_SESSION "initiatorname", t->initiator, sizeof(t->initiator));
	read_setting(path, SG_ISCSI_SESSION "username", t->user, sizeof(t->user));
	read_setting(path, SG_ISCSI_SESSION "password", t->password, sizeof(t->password));
	snprintf(t->portal[0], sizeof(t->portal[0]), strchr(address, ':') ? "[%s]:%s" : "%s:%s", address, port);
	t->portals = 1;
	t->lun = sg_path_lun(path);
	return t->lun >= 0;
}

int sg_reset_lun(dev_t rdev, const char *name, struct err *err)
{
	struct sg_place place;

	if (sg_place_find(rdev, &place))
		return err_set(err, ERR_PATH_LOST, "%s: no path", name);
	for (unsigned i = 0; i < place.paths; i++) {
		struct iscsi_target t = { 0 };
		int r = -ENOLINK;

		snprintf(t.name, sizeof(t.name), "%s", name);
		if (sg_path_is_running(place.path[i]) && read_session(place.path[i], &t))
			r = iscsi_reset_lun(&t, t.lun, err);
		explicit_bzero(t.password, sizeof(t.password));
		if (!r || r == -ETIMEDOUT)
			return r;
	}
	return bio_unit_act(name, BIO_UNIT_RESET, err);
}

int sg_end_sessions(dev_t rdev, const char *name, unsigned path, const struct bio_registrant *ports, int n,
		    struct err *err)
{
	struct iscsi_target t = { 0 };
	struct sg_place place;
	int r;

	if (sg_place_find(rdev, &place) || path >= place.paths)
		return -ERANGE;
	snprintf(t.name, sizeof(t.name), "%s", name);
	if (sg_path_is_running(place.path[path]) && read_session(place.path[path], &t))
		r = iscsi_end_sessions(&t, ports, n, err);
	else
		r = err_set(err, ERR_PATH_LOST, "%s: a path has no iSCSI session", name);
	explicit_bzero(t.password, sizeof(t.password));
	return r;
}
