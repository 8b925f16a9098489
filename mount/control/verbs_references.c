/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The command "references": snap_refs_read() for programs that use the mount. */
#include "mount/private.h"
#include "snapshot/snapshot.h"

#define REPLY_VERSION 1 /* covers the values of enum snap_ref_kind */

struct reply {
	json_t *list;
	bool incomplete;
};

static void add_reference(void *ctx, enum snap_ref_kind kind, const char *text)
{
	struct reply *reply = ctx;
	json_t *ref = json_pack("{s:i}", "kind", (int)kind);

	js_str(ref, "text", text);
	if (json_array_append_new(reply->list, ref))
		reply->incomplete = true;
}

int verb_references(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	struct reply reply = { .list = js_arr(res, "references") };
	const struct snap_ref_query query = { .found = add_reference, .ctx = &reply };
	struct vmfs_view view;
	int r;

	(void)args;
	(void)fd;
	vmfs_view_begin(&view, env->fs);
	r = snap_refs_read(env->fs, &query, err);
	vmfs_view_end();
	js_u64(res, "version", REPLY_VERSION);
	return reply.incomplete ? err_set(err, ERR_NOMEM, "references") : r;
}
