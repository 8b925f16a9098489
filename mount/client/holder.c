/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Client side of the control commands "holder" and "readers". */
#include <libgen.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include "common/mem.h"
#include "common/str.h"
#include "mount/mount.h"

static int parse_reply(const json_t *reply, struct vmfs_holder *holder, struct err *err)
{
	char uuid[64];

	if (!json_object_get(reply, "uuid"))
		return -ENODATA;
	if (vuuid_parse(js_get(reply, "uuid", uuid, sizeof(uuid)), &holder->uuid))
		return err_set(err, ERR_INVALID, "lock query: the daemon sent an invalid UUID");
	js_get(reply, "host", holder->host, sizeof(holder->host));
	holder->local = json_is_true(json_object_get(reply, "local"));
	holder->alive = json_is_true(json_object_get(reply, "alive"));
	return 0;
}

int mnt_file_holder(const char *path, const char *const *control_dirs, struct vmfs_holder *holder, struct err *err)
{
	const char *slash = strrchr(path, '/');
	MEM_AUTO char *copy = mem_strdup(path);
	MEM_AUTO char *real = NULL, *inside = NULL;
	json_t *args, *reply = NULL;
	struct ctl_client *client;
	char dir[PATH_MAX];
	int r;

	/* Resolving the file itself would wait for its lock. */
	if (!copy || !realpath(dirname(copy), dir))
		return err_sys(err, errno, "cannot query the lock of %s", path);
	real = str_fmt("%s/%s", dir, slash ? slash + 1 : path);
	inside = str_fmt("%s/", dir);
	if (!real || !inside)
		return err_set(err, ERR_NOMEM, "cannot query the lock of %s", path);
	if (mnt_find(inside, control_dirs, &client))
		return 1;
	args = json_object();
	js_str(args, "path", mnt_below(client, real));
	r = ctl_call(client, "holder", args, -1, NULL, &reply, err);
	if (!r)
		r = parse_reply(reply, holder, err);
	json_decref(reply);
	json_decref(args);
	ctl_close(client);
	return r == -ENOENT ? -ENODATA : r;
}

struct vmfs_readers mnt_file_readers(const char *path, const char *const *control_dirs)
{
	json_auto_t *args = json_object(), *reply = NULL;
	struct ctl_client *client;

	if (!mnt_find(path, control_dirs, &client)) {
		js_str(args, "path", mnt_below(client, path));
		(void)ctl_call(client, "readers", args, -1, NULL, &reply, NULL);
		ctl_close(client);
	}
	return (struct vmfs_readers){ (unsigned)js_number(reply, "hosts"), js_flag(reply, "local") };
}
