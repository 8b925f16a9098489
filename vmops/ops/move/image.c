/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Moves a CD image under its VMs.  The original is removed last, and only when the copy equals it and nothing uses it.
 */
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vmops/private.h"

#define COMPARE_BYTES (1u << 20)
#define MAX_NAMES 100u

/* ---- on the VM's host ---- */

static bool names_old_image(const struct vm_call *c, const struct dict *config, size_t i, struct snap_vmx_file *f)
{
	MEM_AUTO char *path = NULL;
	char real[PATH_MAX];

	if (!snap_vmx_file(config, dict_name(config, i), f) || f->kind != SNAP_VMX_MEDIUM || !strchr(f->node, ':'))
		return false;
	path = *f->name ? snap_resolve(c->store, c->vmx, f->name) : NULL;
	return path && !vm_datastore_check(c->env, path, NULL) &&
	       str_equal(path_resolve_existing(path, real), js_string(c->args, "old"));
}

static int name_new_image(const void *call, struct dict *config, struct err *err)
{
	const struct vm_call *c = call;
	MEM_AUTO char *name = config_file_name(c->store, c->vmx, js_string(c->args, "new"));
	json_auto_t *settings = json_object();
	struct snap_vmx_file f;

	for (size_t i = 0; name && dict_name(config, i); i++)
		if (names_old_image(c, config, i, &f))
			settings_set(settings, f.node, ".fileName", name);
	return settings_apply(settings, config, err);
}

static int change_drive(struct vm_call *c, const struct snap_vmx_file *f)
{
	MEM_AUTO char *name = config_file_name(c->store, c->vmx, js_string(c->args, "new"));
	json_t *args = json_object();

	js_str(args, "vm", c->vmx);
	if (f->used) {
		js_str(args, "cdrom", js_string(c->args, "new"));
		js_str(args, "device", f->node);
	} else {
		settings_set(js_obj(args, "settings"), f->node, ".fileName", name ?: js_string(c->args, "new"));
	}
	return vm_run(c->env, "set", args, c->progress, NULL, c->err);
}

static int op_replace_image(struct vm_call *c)
{
	VM_FILES_AUTO struct vm_files files = { 0 };
	DICT_AUTO struct dict *config = NULL;
	struct snap_vmx_file drive;
	int r = vm_files_read(c, c->vmx, NULL, &files);

	for (const struct vm_file_entry *f = files.entry; !r && f < files.entry + files.n; f++)
		if (f->kind == VM_FILE_STATE && str_ends_nocase(f->given, ".vmsn"))
			r = snap_vmsn_edit(c->store, f->given, name_new_image, c, c->err);
	if (!r)
		r = hv_dict_read(c->vmx, &config, c->err);
	for (size_t i = 0; !r && dict_name(config, i); i++)
		if (names_old_image(c, config, i, &drive))
			r = change_drive(c, &drive);
	return r;
}

static const struct vm_op operations[] = {
	{ .name = "move.image",
	  .args = VM_ARGS(VM_TARGET, VM_ARG("old", VM_ARG_PATH, VM_ARG_REQUIRED),
			  VM_ARG("new", VM_ARG_PATH, VM_ARG_REQUIRED)),
	  .flags = VM_OP_CHANGES | VM_OP_WRITES | VM_OP_UNRECORDED,
	  .lock = VM_LOCK_VM,
	  .run = op_replace_image },
};
VM_REGISTER(operations)

/* ---- on the host that empties the datastore ---- */

static bool is_same_content(struct vm_call *c, const char *one, const char *other)
{
	FD_AUTO int a = open(one, O_RDONLY | O_CLOEXEC), b = open(other, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	MEM_AUTO char *data = mem_alloc(2 * COMPARE_BYTES);

	for (off_t at = 0; a >= 0 && b >= 0 && data && progress_report(c->progress, "compare", 0, 0, "bytes");) {
		const ssize_t n = pread(a, data, COMPARE_BYTES, at);

		if (n < 0 || pread(b, data + COMPARE_BYTES, COMPARE_BYTES, at) != n ||
		    memcmp(data, data + COMPARE_BYTES, (size_t)n) != 0)
			return false;
		if (!n)
			return true;
		at += n;
	}
	return false;
}

/* Creates the directories of @path below @root. */
static int create_parents(const char *root, const char *path, struct err *err)
{
	char dir[PATH_MAX];
	int r = 0;

	for (const char *slash = path + strlen(root); !r && (slash = strchr(slash + 1, '/')) != NULL;) {
		if (!mkdir(path_format(dir, "%.*s", (int)(slash - path), path), 0755))
			r = hv_sync_parent(dir, err);
		else if (errno != EEXIST)
			r = err_sys(err, errno, "cannot create %s", dir);
	}
	return r;
}

static int copy_image(struct vm_call *c, const struct evacuation_item *item, const char *copy)
{
	SNAP_SPACE_AUTO struct snap_space *space = NULL;
	int r = snap_space_claim(c->store, copy, item->bytes, &space, c->err);

	if (!r)
		r = create_parents(item->to->mountpoint, copy, c->err);
	if (!r)
		r = copy_file(item->image, copy, c->progress, c->err);
	if (r || is_same_content(c, item->image, copy))
		return r;
	(void)unlink(copy);
	return err_set(c->err, ERR_IO, "cannot confirm that %s equals the original; repeat the command", copy);
}

/* The copy has the same path on its datastore, unless another file has that. */
static int provide_copy(struct vm_call *c, const char *name, const struct evacuation_item *item, char copy[PATH_MAX])
{
	char wanted[PATH_MAX], numbered[PATH_MAX];
	struct stat st;

	path_format(wanted, "%s%s", item->to->mountpoint, name);
	path_format(copy, "%s", wanted);
	for (unsigned n = 1; n < MAX_NAMES; n++) {
		if (lstat(copy, &st))
			return errno == ENOENT ? copy_image(c, item, copy)
					       : err_sys(c->err, errno, "cannot use %s", copy);
		if ((uint64_t)st.st_size == item->bytes && is_same_content(c, item->image, copy))
			return 0;
		path_beside(copy, wanted, path_format(numbered, "%u-%s", n, path_basename(wanted)));
	}
	return err_set(c->err, ERR_EXISTS, "%s exists with other contents; rename it", wanted);
}

int evacuation_move_image(struct vm_call *c, const struct vm_datastore_state *source,
			  const struct evacuation_item *item)
{
	json_auto_t *paths = json_object();
	MEM_AUTO char *dir = path_dirname(item->image);
	char copy[PATH_MAX];
	const char *uid;
	json_t *unused;
	int r = provide_copy(c, path_below(item->image, source->mountpoint), item, copy), failure = 0;

	if (r)
		return r;
	json_object_foreach(item->attached, uid, unused) {
		json_t *args = json_object();

		js_str(args, "vm", uid);
		js_str(args, "old", item->image);
		js_str(args, "new", copy);
		r = vm_run_anywhere(c, "move.image", args, NULL);
		failure = r ?: failure;
	}
	json_object_set_nocheck(paths, item->image, json_true());
	r = failure ?: vm_files_check_unused(c, paths, VM_FILES_REMOVE);
	if (!r && unlink(item->image))
		r = err_sys(c->err, errno, "cannot remove %s", item->image);
	if (!r && dir)
		(void)rmdir(dir);
	return r;
}
