/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tests the behavior of a server that fencing relies on. */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/clock.h"
#include "nfs/state/state.h"

#define FIRST NAS_PROBE_USER
#define SECOND (NAS_PROBE_USER + 1)
#define FAILS 1 /* a result: the server has not behaved as it must */

struct probe {
	struct nas_state *state;
	const struct nas_handle *parent;
	char name[40];
	struct nas_handle dir, file;
};

static bool is_refusal(int result)
{
	return result == -EACCES || result == -EPERM;
}

/* On a full share, a request fails only after its permission was checked. */
static int allowed(struct probe *p, struct nas_call call)
{
	const int r = nas_call(p->state->connection, &call);

	if (is_refusal(r) || r == -EPROTO)
		return FAILS;
	return r == -ENOSPC ? 0 : r;
}

static int refused(struct probe *p, struct nas_call call)
{
	const int r = nas_call(p->state->connection, &call);

	if (is_refusal(r))
		return 0;
	return nas_is_transient(r) ? r : FAILS;
}

/* A server that squashes all users may report that it has changed the owner. */
static int give(struct probe *p, const struct nas_handle *object, uint32_t uid, struct nas_attr *attr)
{
	struct nas_call call = { .procedure = NAS_SETATTR, .handle = object, .set = VMFS_SET_UID, .to.uid = uid };
	int r = nas_state_call(p->state, &call);

	if (r)
		return is_refusal(r) || r == -EINVAL ? FAILS : r;
	call = (struct nas_call){ .procedure = NAS_GETATTR, .handle = object };
	r = nas_call(p->state->connection, &call);
	if (attr)
		*attr = call.attr;
	return r ? r : call.attr.uid != uid;
}

static int check_root(struct probe *p)
{
	int r = nas_state_make(p->state, NAS_MKDIR, p->parent, p->name, &p->dir);

	if (!r)
		r = nas_state_make(p->state, NAS_CREATE, &p->dir, "file", &p->file);
	if (r)
		return is_refusal(r) || r == -EROFS ? FAILS : r;
	return give(p, &p->file, FIRST, NULL);
}

static int check_writes(struct probe *p)
{
	char data[] = "probe";
	const struct nas_call write = {
		.procedure = NAS_WRITE, .user = FIRST, .handle = &p->file, .buf = data, .len = sizeof(data)
	};
	int r = allowed(p, write);

	if (!r)
		r = give(p, &p->file, SECOND, NULL);
	if (!r)
		r = refused(p, write);
	if (!r)
		r = refused(p, (struct nas_call){ .procedure = NAS_SETATTR,
						  .user = FIRST,
						  .handle = &p->file,
						  .set = VMFS_SET_SIZE,
						  .to.size = 1 });
	return r;
}

static int check_names(struct probe *p)
{
	const struct nas_call create = {
		.procedure = NAS_CREATE, .user = FIRST, .handle = &p->dir, .name = "new", .to.mode = 0600
	};
	int r = give(p, &p->dir, FIRST, NULL);

	if (!r)
		r = allowed(p, create);
	if (!r)
		r = give(p, &p->dir, NAS_ROOT, NULL);
	if (!r)
		r = refused(p, (struct nas_call){ .procedure = NAS_RENAME,
						  .user = FIRST,
						  .handle = &p->dir,
						  .name = "file",
						  .to_dir = &p->dir,
						  .to_name = "new" });
	if (!r)
		r = refused(p, (struct nas_call){
				       .procedure = NAS_REMOVE, .user = FIRST, .handle = &p->dir, .name = "file" });
	return r;
}

static int check_access(struct probe *p)
{
	struct nas_call call = { .procedure = NAS_ACCESS, .user = NAS_STRANGER, .handle = &p->file };
	const int r = nas_call(p->state->connection, &call);

	if (r)
		return is_refusal(r) ? 0 : r;
	return call.count != 0;
}

/* A chown to the present owner must change the ctime too.  Linux compares only the seconds of a guard. */
static int check_guard(struct probe *p)
{
	struct nas_attr before;
	struct nas_call chown = { .procedure = NAS_SETATTR,
				  .handle = &p->file,
				  .set = VMFS_SET_UID,
				  .to.uid = SECOND,
				  .guard = &before.ctime };
	int r = give(p, &p->file, SECOND, &before);
	const uint64_t deadline_ns = clock_boot_ns() + NAS_SETTLE_MS * 1000000ull;

	if (r)
		return r;
	/* Only the first request after the clock's step changes the ctime, so two follow the deadline. */
	for (unsigned pause_us = 5000, late = 0; !r && late < 2; pause_us = (unsigned)min_u64(2 * pause_us, 100000)) {
		late += clock_boot_ns() > deadline_ns;
		r = nas_call(p->state->connection, &chown);
		if (!r)
			(void)usleep(pause_us);
	}
	if (r == NAS_NOT_SYNC)
		return 0;
	return nas_is_transient(r) ? r : FAILS;
}

static const struct {
	const char *name, *claim, *failure;
	int (*run)(struct probe *p);
} checks[] = {
	{ "root", "root can create a file and change its owner",
	  "the server does not let root create files and change their owners; export the share read-write, with "
	  "sec=sys and no_root_squash, and map no users",
	  check_root },
	{ "writes", "only the present owner can write to a file",
	  "the server does not limit writes to a file's owner; map no users, and remove the ACLs that the share's "
	  "directories pass on",
	  check_writes },
	{ "names", "only the present owner can change a directory",
	  "the server does not limit changes to a directory's owner; use UNIX permissions, without inherited ACLs",
	  check_names },
	{ "access", "the server reports that other users cannot write",
	  "the server says that any user can write to a private file; use UNIX permissions, without inherited ACLs",
	  check_access },
	{ "guard", "a late change of an owner is refused",
	  "the server ignores the guard of SETATTR, or keeps a file's ctime at a chown; use another server",
	  check_guard },
};

static void clean(struct probe *p)
{
	if (!p->dir.len)
		return;
	(void)nas_state_remove(p->state, NAS_REMOVE, &p->dir, "file");
	(void)nas_state_remove(p->state, NAS_REMOVE, &p->dir, "new");
	(void)nas_state_remove(p->state, NAS_RMDIR, p->parent, p->name);
}

int nas_probe(struct nas_state *s, const struct nas_handle *dir, nas_verdict_fn *verdict, void *ctx, struct err *err)
{
	struct probe p = { .state = s, .parent = dir };
	int r = 0;

	snprintf(p.name, sizeof(p.name), NAS_DIRECTORY "-probe-%016" PRIx64, (uint64_t)s->next_id++);
	for (size_t i = 0; !r && i < ARRAY_LEN(checks); i++) {
		r = checks[i].run(&p);
		if (r >= 0 && verdict)
			verdict(ctx, checks[i].name, checks[i].claim, r ? checks[i].failure : NULL);
		if (r == FAILS)
			r = err_set(err, ERR_REFUSED, "the share is not safe for VMs: %s", checks[i].failure);
		else if (r)
			r = nas_explain(s->connection, r, "cannot test the server's fencing", err);
	}
	clean(&p);
	return r;
}
