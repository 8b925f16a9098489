/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Single files of a backup.  A helper shows the guest's filesystems in a directory, from a small VM of libguestfs, so
 * neither the host's kernel nor the daemon parses them.
 */
#include <fcntl.h>
#include <linux/openat2.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include "backup/restore/restore.h"
#include "backup/worker.h"
#include "config.h"

#define START_TIMEOUT_S 600u
#define MAX_ENTRIES 20000u

struct view {
	char dir[PATH_MAX];	 /* the helper's */
	char resolved[PATH_MAX]; /* the argument "path" on this host */
};

static int start_helper(struct vm_call *c, const struct backup_point *source, struct view *v)
{
	MEM_AUTO char *program = proc_find_helper("lunette-backup-files", LUNETTE_LIBEXECDIR);
	char plugin[PATH_MAX], prefix[PATH_MAX], views[PATH_MAX];
	const char *const argv[] = {
		program ?: "", v->dir, plugin, prefix, hv_kvm_probe(&(struct err){ 0 }) ? "tcg" : "kvm", NULL
	};
	int r;

	path_format(v->dir, "%s/%016llx", path_format(views, "%s/files", c->env->control_dirs[0]),
		    vm_path_hash(path_format(prefix, "%s/B%04u", source->set.dir, source->id)));
	proc_find_plugin("lunette-chain", plugin, sizeof(plugin));
	r = vm_make_private_dir(views, c->err);
	if (r)
		return r;
	return proc_capture(argv, &(struct proc_limits){ .timeout_s = START_TIMEOUT_S }, NULL, c->err);
}

/* The first component names a filesystem.  Symbolic links are resolved inside that, as the guest's root would. */
static int open_path(struct vm_call *c, struct view *v, int *fd)
{
	const struct open_how how = { .flags = O_PATH | O_CLOEXEC, .resolve = RESOLVE_IN_ROOT };
	const char *given = js_string(c->args, "path") ?: "/", *path = given + strspn(given, "/");
	const int first = (int)strcspn(path, "/");
	FD_AUTO int root = -1;
	char name[PATH_MAX];

	path_format(v->dir, "%s", js_string(c->args, "view"));
	root = open(path_format(name, "%s/mount/%.*s", v->dir, *path == '.' ? 0 : first, path),
		    O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	*fd = root < 0 ? -1 : (int)syscall(SYS_openat2, root, path[first] ? path + first : "/", &how, sizeof(how));
	memset(v->resolved, 0, sizeof(v->resolved));
	if (*fd < 0 || readlink(path_format(name, "/proc/self/fd/%d", *fd), v->resolved, sizeof(v->resolved) - 1) < 0)
		return err_sys(c->err, errno, "cannot find %s in the backup", given);
	return 0;
}

static void add_entry(json_t *list, int dir, const char *name)
{
	json_t *entry = js_add(list);
	struct stat st;

	js_str(entry, "name", name);
	if (fstatat(dir, name, &st, AT_SYMLINK_NOFOLLOW)) {
		js_str(entry, "type", "unreadable");
		return;
	}
	js_str(entry, "type",
	       S_ISDIR(st.st_mode)   ? "directory"
	       : S_ISLNK(st.st_mode) ? "symlink"
	       : S_ISREG(st.st_mode) ? "file"
				     : "special");
	js_u64(entry, "bytes", (uint64_t)st.st_size);
	js_u64(entry, "time", (uint64_t)st.st_mtime);
}

static int op_files_here(struct vm_call *c)
{
	json_t *list = js_arr(c->result, "files"), *name;
	json_auto_t *names = NULL, *skipped = NULL;
	char path[PATH_MAX];
	FD_AUTO int fd = -1;
	struct view v;
	const int r = open_path(c, &v, &fd);
	size_t i;

	if (r)
		return r;
	names = list_directory(v.resolved);
	if (!names)
		return err_sys(c->err, errno, "cannot list %s", js_string(c->args, "path") ?: "/");
	json_array_foreach(names, i, name)
		if (i < MAX_ENTRIES)
			add_entry(list, fd, json_string_value(name));
	if (json_array_size(names) > MAX_ENTRIES)
		vm_warn(c, "only the first %u of %zu files are listed", MAX_ENTRIES, json_array_size(names));
	skipped = read_tail(path_format(path, "%s/skipped", v.dir), ERR_MSG_MAX);
	if (json_string_length(skipped) && str_ends_nocase(v.resolved, "/mount"))
		vm_warn(c, "these filesystems cannot be read: %s", json_string_value(skipped));
	return 0;
}

static int op_extract_here(struct vm_call *c)
{
	const char *file = js_string(c->args, "file");
	FD_AUTO int fd = -1;
	struct view v;
	struct stat st;
	const int r = open_path(c, &v, &fd);

	if (!r && (fstat(fd, &st) || !S_ISREG(st.st_mode)))
		return err_set(c->err, ERR_IS_DIR, "cannot extract %s: it is not a file", js_string(c->args, "path"));
	if (!r && file && !access(file, F_OK))
		return err_set(c->err, ERR_EXISTS, "%s exists; choose another name", file);
	if (!r)
		js_str(c->result, file ? "file" : "source", file ?: v.resolved);
	return r || !file ? r : copy_file(v.resolved, file, c->progress, c->err);
}

/* An access to the view blocks while the target does. */
static int work_in_view(struct vm_call *c, const char *operation)
{
	BACKUP_POINT_AUTO struct backup_point source = { 0 };
	struct view v;
	json_t *args;
	int r = backup_point_open(c, &source);

	if (!r)
		r = start_helper(c, &source, &v);
	if (r)
		return r;
	args = json_pack("{s:s, s:s*, s:s*}", "view", v.dir, "path", js_string(c->args, "path"), "file",
			 js_string(c->args, "file"));
	return backup_work_on_set(c, source.set.dir, operation, args);
}

static int op_files(struct vm_call *c)
{
	return work_in_view(c, "worker.backup-files");
}

static int op_extract(struct vm_call *c)
{
	return work_in_view(c, "worker.backup-extract");
}

#define VIEW_ARGS BACKUP_JOB_ARG, VM_ARG("view", VM_ARG_TEXT, VM_ARG_REQUIRED), VM_ARG("path", VM_ARG_TEXT, 0)

static const struct vm_op operations[] = {
	{ .name = "backup.files",
	  .summary = "list the guest's filesystems in a backup, or a directory of one",
	  .args = VM_ARGS(BACKUP_ARG, { "path", VM_ARG_TEXT, VM_ARG_OPERAND, "PATH", NULL }),
	  .flags = VM_OP_API | VM_OP_ADMIN | VM_OP_UNHURRIED,
	  .output = "files: TYPE=type SIZE=bytes MODIFIED (UTC)=time NAME=name",
	  .run = op_files },
	{ .name = "backup.extract",
	  .summary = "copy one file of the guest out of a backup",
	  .args = VM_ARGS(BACKUP_ARG, { "path", VM_ARG_TEXT, VM_ARG_MAIN, "PATH", NULL }, HOSTD_FILE_ARG),
	  .flags = VM_OP_API | VM_OP_ADMIN | VM_OP_UNHURRIED | VM_OP_DOWNLOAD,
	  .output = "=file",
	  .run = op_extract },
	{ .name = "worker.backup-files", .args = VM_ARGS(VIEW_ARGS), .run = op_files_here },
	{ .name = "worker.backup-extract",
	  .args = VM_ARGS(VIEW_ARGS, VM_ARG("file", VM_ARG_TEXT, 0)),
	  .run = op_extract_here },
};
VM_REGISTER(operations)
