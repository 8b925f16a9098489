/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reports what the rescue view has repaired and lost. */
#include "fsck/fsck.h"
#include "mount/private.h"

json_t *mnt_rescue_volume(const struct fsck_report *report)
{
	char text[FSCK_VOLUME_TEXT];
	json_t *o = json_object(), *suspects = js_arr(o, "damaged_partitions");

	js_str(o, "label", report->label);
	js_uuid(o, "uuid", &report->uuid);
	js_u64(o, "partition", report->partition);
	js_u64(o, "offset", report->offset);
	js_bool(o, "displaced", report->displaced);
	json_object_set_new(o, "description", js_utf8(fsck_report_volume(report, text)));
	for (unsigned i = 0; i < report->suspects.n; i++)
		json_array_append_new(suspects, json_integer(report->suspects.partition[i]));
	return o;
}

static void add_loss(json_t *losses, const struct fsck_loss *loss)
{
	json_t *o = js_add(losses);

	js_str(o, "path", loss->path);
	js_str(o, "reason", loss->reason);
	if (!loss->length)
		return;
	js_u64(o, "offset", loss->offset);
	js_u64(o, "length", loss->length);
}

int mnt_rescue_report(struct vmfs_fs *fs, const char *path, json_t *out, struct err *err)
{
	const struct fsck_result *result = fsck_view_result(fs);
	struct vmfs_inode *inode;
	json_t *actions, *losses;
	int r;

	if (!result)
		return 0;
	r = vmfs_path_lookup(fs, path, true, &inode, err);
	if (r)
		r = vmfs_path_lookup(fs, path, false, &inode, err);
	if (r)
		return r;
	json_object_set_new(out, "volume", mnt_rescue_volume(&result->after));
	actions = js_arr(out, "actions");
	for (size_t i = 0; i < result->num_actions; i++)
		json_array_append_new(actions, js_utf8(result->actions[i]));
	losses = js_arr(out, "losses");
	for (size_t i = 0; i < result->num_losses; i++)
		if (fsck_view_affects(fs, &result->losses[i], vmfs_inode_id(inode)))
			add_loss(losses, &result->losses[i]);
	vmfs_iput(inode, 1);
	return 0;
}

int verb_losses(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	char path[ARG_PATH_MAX];
	int r = arg_str(args, "path", true, path, sizeof(path), err);

	(void)fd;
	if (!r)
		r = mnt_rescue_report(env->fs, path, res, err);
	/* The other losses may explain why the path is missing. */
	return r == -ENOENT ? mnt_rescue_report(env->fs, "/", res, err) : r;
}
