/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The runner: does for each operation what its descriptor asks for. */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/log.h"
#include "common/number.h"
#include "vmops/files/disk_check.h"
#include "vmops/private.h"
#include "vmops/recover.h"

#define QUEUE_TIMEOUT_S 15u
#define QUEUE_TIMEOUT_MAX_S 3600u
#define QUEUE_TIMEOUT_VARIABLE "LUNETTE_LOCK_WAIT"
/* After a move, the second attempt can read the old inventory and then miss NAME.vmx.moved.  The third cannot. */
#define FIND_ATTEMPTS 3u

/* The innermost operation of this thread.  A step shares the locks of the operations around it. */
static thread_local struct vm_call *innermost;

void vm_warn(struct vm_call *c, const char *fmt, ...)
{
	MEM_AUTO char *text = NULL;
	va_list ap;

	va_start(ap, fmt);
	text = str_vfmt(fmt, ap);
	va_end(ap);
	json_array_append_new(json_object_get(c->result, "warnings") ?: js_arr(c->result, "warnings"),
			      js_utf8(text ?: fmt));
}

static void warn_about_line(void *c, enum log_level level, const char *module, const char *line)
{
	(void)level, (void)module;
	vm_warn(c, "%s", line);
}

void vm_collect_warnings(struct vm_call *c)
{
	log_divert_warnings(c ? warn_about_line : NULL, c);
}

void vm_merge_result(struct vm_call *c, json_t *reply)
{
	if (!json_array_extend(json_object_get(c->result, "warnings"), json_object_get(reply, "warnings")))
		json_object_del(reply, "warnings");
	json_object_update(c->result, reply);
}

/* ---- the change lock ---- */

struct queue {
	const struct progress *progress;
	uint64_t deadline_ns; /* 0: none */
	bool expired;
};

static bool keep_queueing(void *ctx, const char *what, uint64_t done, uint64_t total, const char *unit)
{
	struct queue *q = ctx;

	q->expired = q->deadline_ns && clock_boot_ns() > q->deadline_ns;
	return !q->expired && progress_report(q->progress, what, done, total, unit);
}

static int take_lock(struct vm_call *c, const char *disk)
{
	const char *setting = getenv(QUEUE_TIMEOUT_VARIABLE);
	struct queue q = { .progress = c->progress };
	const struct progress waiting = { keep_queueing, &q };
	uint64_t seconds = QUEUE_TIMEOUT_S;
	char who[PATH_MAX];
	int r;

	if (setting && !number_parse(setting, 0, QUEUE_TIMEOUT_MAX_S, &seconds))
		return err_set(c->err, ERR_INVALID, QUEUE_TIMEOUT_VARIABLE " is \"%s\"; set it to 0 to %u seconds",
			       setting, QUEUE_TIMEOUT_MAX_S);
	if (!js_flag(c->args, "wait"))
		q.deadline_ns = clock_boot_ns() + seconds * NS_PER_S;
	for (char *p = path_format(who, "hv %s", c->op->name); (p = strchr(p, '.')) != NULL;)
		*p = ' ';
	/* The last attempt names the holder. */
	for (const struct progress *wait = &waiting;; wait = NULL) {
		r = (disk ? snap_vm_lock_of_disk : snap_vm_lock)(c->store, disk ?: c->vmx, who, wait, &c->lock, c->err);
		if (!wait || !q.expired)
			return r;
	}
}

/* Is the VM c->uid no longer the one at c->vmx? */
static bool is_displaced(const struct vm_call *c)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = c->uid && *c->uid ? vm_registry_get(c->env) : NULL;
	const struct vm_registration *there = vm_registry_at(registry, c->vmx);

	if (!registry)
		return false;
	if (there)
		return strcmp(there->uid, c->uid) != 0;
	/* An overlay is not registered. */
	return !(c->op->flags & VM_OP_RUNTIME) || !vm_registry_by_uid(registry, c->uid);
}

int vm_lock_changes(struct vm_call *c)
{
	int r;

	for (const struct vm_call *holder = c; holder; holder = holder->outer)
		if (holder->lock && holder->vmx && strcmp(holder->vmx, c->vmx) == 0)
			return 0;
	r = take_lock(c, NULL);
	c->vanished = access(c->vmx, F_OK) && (errno == ENOENT || errno == ESTALE);
	if (!r && !c->vanished && is_displaced(c))
		return err_set(c->err, ERR_STALE, "another command has moved or replaced %s; see 'hv list'", c->vmx);
	return r;
}

/* The lock file of a queued command can keep a move or deletion from removing the VM's directory.  The last command
 * to leave removes it. */
void vm_unlock_changes(struct vm_call *c)
{
	MEM_AUTO char *abandoned = c->lock && c->vanished ? path_dirname(c->vmx) : NULL;

	snap_vm_unlock(c->lock);
	c->lock = NULL;
	if (abandoned)
		(void)rmdir(abandoned);
}

/* ---- the VM ---- */

static void follow_overlay(const struct vm_env *env, char vmx[PATH_MAX])
{
	char link[PATH_MAX], target[PATH_MAX] = "";

	if (readlink(run_path(link, env, vmx, "overlay"), target, sizeof(target) - 1) > 0 &&
	    vm_is_supervised(env, target) && !vm_is_supervised(env, vmx))
		strcpy(vmx, target);
}

/* Operations that need the host daemon can exchange messages with other hosts at any point, so they get no view. */
static bool may_have_view(const struct vm_call *c)
{
	return c == innermost && c->op->flags & VM_OP_STANDALONE;
}

void vm_view_datastore(const struct vm_call *c, const char *path)
{
	if (may_have_view(c))
		mnt_view_begin(c->env->control_dirs, path);
}

static int enter_datastore(struct vm_call *c, char vmx[PATH_MAX])
{
	mnt_view_end();
	vm_view_datastore(c, vmx);
	return vm_follow_move(c, vmx);
}

/* Points c->vmx to @vmx and c->uid to @uid.  The first call sets @uid, and later ones look for that VM. */
static int find_vm(struct vm_call *c, char uid[VM_UID_TEXT], char vmx[PATH_MAX])
{
	const bool starts_in_view = may_have_view(c) && !(c->op->flags & (VM_OP_RUNTIME | VM_OP_OFFLINE));
	MEM_AUTO char *found = NULL;
	bool in_view = false;
	int r;

	mnt_view_end();
	r = vm_identify(c->env, *uid ? uid : js_string(c->args, "vm"), &found, uid, starts_in_view ? &in_view : NULL,
			c->err);
	if (r)
		return r;
	c->vmx = path_format(vmx, "%s", found);
	c->uid = uid;
	if (c->op->flags & VM_OP_RUNTIME)
		follow_overlay(c->env, vmx);
	if (c->op->flags & VM_OP_OFFLINE)
		return c->op->flags & VM_OP_CHANGES && !vm_is_supervised(c->env, vmx) &&
				       !vm_datastore_require(c->env, vmx, NULL)
			       ? enter_datastore(c, vmx)
			       : 0;
	r = c->op->flags & VM_OP_CHANGES ? vm_supervisor_require(c->env, vmx, c->err) : 0;
	if (r || (c->op->flags & VM_OP_RUNTIME && !c->op->lock && vm_is_supervised(c->env, vmx)))
		return r;
	r = vm_datastore_require(c->env, vmx, c->err);
	if (r)
		return r;
	return in_view ? vm_follow_move(c, vmx) : enter_datastore(c, vmx);
}

static int check_paths(struct vm_call *c)
{
	const struct vm_arg *arg;
	int r = 0;

	for (arg = c->op->args; !r && arg && arg->name; arg++)
		if (js_string(c->args, arg->name) &&
		    (arg->type == VM_ARG_PATH || arg->type == VM_ARG_DISK || arg->type == VM_ARG_MEDIA))
			r = vm_datastore_require(c->env, js_string(c->args, arg->name), c->err);
	for (arg = c->op->args; !r && arg && arg->name; arg++)
		if (js_string(c->args, arg->name) && arg->flags & VM_ARG_WRITTEN && arg->type != VM_ARG_DIRECTORY)
			r = disk_check_mounted(c->env, js_string(c->args, arg->name), c->err);
	if (!r && c->env->check)
		r = c->env->check(c, c->op);
	return r;
}

/* The change that held the lock may have moved the VM, or removed it and left its path to another. */
static int prepare(struct vm_call *c, char uid[VM_UID_TEXT], char vmx[PATH_MAX])
{
	for (unsigned attempt = 1;; attempt++) {
		int r = 0;

		if (js_string(c->args, "vm"))
			r = find_vm(c, uid, vmx);
		if (!r)
			r = check_paths(c);
		if (r || !c->op->lock)
			return r;
		if (c->op->lock == VM_LOCK_DISK)
			return take_lock(c, js_string(c->args, "path"));
		r = vm_lock_changes(c);
		if (r == -EROFS && !(c->op->flags & VM_OP_RUNTIME))
			return 0; /* nothing can change there */
		const bool is_elsewhere = c->vanished || (r && c->err->cause == ERR_STALE);

		if (!is_elsewhere || attempt == FIND_ATTEMPTS)
			return r;
		vm_unlock_changes(c);
	}
}

static int name_snapshots(struct vm_call *c, json_t *args)
{
	const struct vm_arg *arg;
	uint32_t id = 0;
	int r = 0;

	for (arg = c->op->args; !r && arg && arg->name; arg++) {
		if (arg->type != VM_ARG_SNAPSHOT || !js_string(args, arg->name))
			continue;
		r = vm_snapshot_named(c, js_string(args, arg->name), &id);
		js_u64(args, arg->name, id);
	}
	return r;
}

int vm_op_run(const struct vm_env *env, const struct vm_op *op, const json_t *args, const struct progress *progress,
	      json_t **result, struct err *err)
{
	static const struct progress quiet;
	json_auto_t *out = json_object(), *checked = json_is_object(args) ? json_deep_copy(args) : json_object();
	struct err unused;
	struct vm_call c = { .env = env,
			     .op = op,
			     .args = checked,
			     .result = out,
			     .progress = progress ?: &quiet,
			     .err = err ?: &unused,
			     .outer = innermost };
	char uid[VM_UID_TEXT] = "", vmx[PATH_MAX];
	int r = vm_args_check(op, checked, c.err);

	if (!r)
		r = mnt_store_host(env->control_dirs, &c.store, c.err);
	mnt_view_end(); /* of the outer operation */
	innermost = &c;
	if (!r)
		r = prepare(&c, uid, vmx);
	if (!r && c.lock && op->lock == VM_LOCK_VM && !c.vanished)
		r = vm_recover(&c);
	if (!r)
		r = name_snapshots(&c, checked);
	if (!r)
		r = op->run(&c);
	innermost = c.outer;
	if (c.vmx && op->flags & VM_OP_CHANGES)
		vm_note_change(env, c.vmx);
	vm_unlock_changes(&c);
	mnt_view_end();
	if (!r && c.outer && c.vmx && str_equal(c.outer->vmx, c.vmx))
		vm_view_datastore(c.outer, c.vmx);
	snap_store_close(c.store);
	if (!r && result)
		*result = json_incref(out);
	return r;
}

int vm_run(const struct vm_env *env, const char *name, json_t *args, const struct progress *progress, json_t **result,
	   struct err *err)
{
	const struct vm_op *op = vm_op_named(name);
	const int r = op ? vm_op_run(env, op, args, progress, result, err)
			 : err_set(err, ERR_UNSUPPORTED, "there is no operation \"%s\"", name);

	json_decref(args);
	return r;
}

int vm_run_step(struct vm_call *c, const char *name, json_t *args)
{
	json_auto_t *result = NULL;
	int r = vm_run(c->env, name, args, c->progress, &result, c->err);

	if (!r)
		vm_merge_result(c, result);
	return r;
}

int vm_run_anywhere(struct vm_call *c, const char *name, json_t *args, json_t **result)
{
	json_auto_t *owned = args;

	if (!c->env->cluster)
		return vm_run(c->env, name, json_incref(args), c->progress, result, c->err);
	mnt_view_end();
	return c->env->cluster->route(c->env, vm_op_named(name), owned, c->progress, result, c->err);
}
