/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The sequence of one backup, for 'vmfs backup run' and for jobs. */
#include "common/json.h"
#include "snapshot/snapshot.h"

static void add_change_id(void *ids, const char *node, const char *change_id)
{
	js_str(ids, node, change_id);
}

static int copy_since(const struct snap_backup_steps *steps, uint32_t last, json_t *ids)
{
	uint32_t snapshot = 0;
	int r = steps->take_snapshot(steps->ctx, ids, &snapshot);

	if (r)
		return r;
	if (!snapshot)
		return steps->copy(steps->ctx, 0, last);
	r = steps->copy(steps->ctx, snapshot, 0);
	return steps->delete_snapshot(steps->ctx, snapshot, r);
}

int snap_backup_run(const struct snap_backup_steps *steps, const char *dir, bool full)
{
	json_auto_t *ids = json_object();
	struct snap_store *store;
	uint32_t last = 0;
	int r = -EAGAIN;

	if (!full && !snap_store_host(&store, NULL)) {
		last = snap_backup_change_ids(store, dir, add_change_id, ids);
		snap_store_close(store);
	}
	if (last)
		r = copy_since(steps, last, ids);
	return r == -EAGAIN ? copy_since(steps, 0, NULL) : r;
}
