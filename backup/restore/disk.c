/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Lists the disks of a backup, and restores one of them. */
#include "backup/restore/restore.h"

static int op_disks(struct vm_call *c)
{
	BACKUP_POINT_AUTO struct backup_point source = { .with_disks = true };
	const int r = backup_point_open(c, &source);

	json_object_set(c->result, "disks", source.disks);
	return r;
}

static int fill(struct vm_call *c, const char *staged, void *ctx)
{
	const struct backup_point *source = ctx;
	json_t *args = json_object();

	js_str(args, "from", source->set.dir);
	js_u64(args, "id", source->id);
	js_str(args, "node", js_string(c->args, "node"));
	js_bool(args, "salvage", js_flag(c->args, "salvage"));
	js_bool(args, "thin", js_flag(c->args, "thin"));
	js_str(args, "to", staged);
	return vm_run_step(c, "restore.copy", args);
}

static char *default_folder(const struct backup_point *source, const char *node, char folder[PATH_MAX])
{
	path_format(folder, "%s-%u-%s", path_basename(source->set.dir), source->id, node);
	for (char *odd = strpbrk(folder, ":/"); odd; odd = strpbrk(odd, ":/"))
		*odd = '-';
	return folder;
}

static int op_restore_disk(struct vm_call *c)
{
	BACKUP_POINT_AUTO struct backup_point source = { 0 };
	const char *folder = js_string(c->args, "name");
	char home[PATH_MAX], usual[PATH_MAX], path[PATH_MAX];
	int r = folder ? hv_check_name(folder, c->err) : 0;

	if (!r)
		r = backup_point_open(c, &source);
	if (!r)
		r = backup_choose_home(c, &source, js_string(c->args, "dir"), home);
	if (!r)
		r = hostd_check_writable(hostd_of(c), home, c->err);
	if (r)
		return r;
	if (!folder)
		folder = default_folder(&source, js_string(c->args, "node"), usual);
	r = vm_create_directory(c, home, folder, fill, &source);
	if (r)
		return r;
	path_format(path, "%s/%s/%s", home, folder, path_basename(js_string(c->result, "path")));
	js_str(c->result, "path", path);
	return 0;
}

static const struct vm_op operations[] = {
	{ .name = "backup.disks",
	  .summary = "list the disks in a backup",
	  .args = VM_ARGS(BACKUP_ARG),
	  .flags = VM_OP_API,
	  .output = "disks: NODE=node SIZE=bytes TAKEN FROM=path",
	  .run = op_disks },
	{ .name = "backup.restore-disk",
	  .summary = "restore one disk of a backup into a new folder",
	  .args = VM_ARGS(BACKUP_ARG, { "node", VM_ARG_TEXT, VM_ARG_MAIN, "NODE", NULL },
			  { "name", VM_ARG_TEXT, 0, "NAME", "name of the folder (default: SET-NUMBER-NODE)" },
			  BACKUP_DIR_ARG, BACKUP_SALVAGE_ARG, BACKUP_THIN_ARG),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .output = "=path",
	  .run = op_restore_disk,
	  .recover = vm_recover_creation },
};
VM_REGISTER(operations)
