/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The qemu_locks mount option: a file's on-disk lock follows QEMU's image locks (doc/format/sharing.md).
 *
 * To see those, the daemon has to keep all fcntl(2) locks.  The others apply to this host only, as they do when the
 * kernel keeps them.
 */
#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"
#include "mount/fuse/locks.h"

static bool is_byte(const struct mnt_range *range, int64_t byte)
{
	return range->first == byte && range->last == byte;
}

/* ---- the log ---- */

static bool refers_to(int process, const char *fd, uint32_t id)
{
	char path[NAME_MAX + 8], info[256], line[32];
	ssize_t n = -1;
	int file;

	snprintf(path, sizeof(path), "fdinfo/%s", fd);
	snprintf(line, sizeof(line), "\nino:\t%u\n", id);
	file = openat(process, path, O_RDONLY | O_CLOEXEC);
	if (file >= 0) {
		n = read(file, info, sizeof(info) - 1);
		close(file);
	}
	info[n > 0 ? n : 0] = '\0';
	return strstr(info, line) != NULL;
}

/* The daemon knows no names of open files, but the caller's descriptors show them.  This sends no FUSE request. */
static void name_file(pid_t pid, uint32_t id, char *name, size_t size)
{
	const struct dirent *entry;
	char path[32];
	ssize_t n = 0;
	DIR *fds;
	int process;

	snprintf(path, sizeof(path), "/proc/%d", pid);
	process = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	snprintf(path, sizeof(path), "/proc/%d/fd", pid);
	fds = process < 0 ? NULL : opendir(path);
	while (fds && n <= 0 && (entry = readdir(fds)))
		if (refers_to(process, entry->d_name, id))
			n = readlinkat(dirfd(fds), entry->d_name, name, size - 1);
	if (n > 0)
		name[n] = '\0';
	else
		snprintf(name, size, "file %#x", id);
	if (fds)
		closedir(fds);
	if (process >= 0)
		close(process);
}

/* The caller gets only an error number. */
static void log_refusal(fuse_req_t req, const struct handle *h, const char *action, const struct err *err)
{
	const pid_t pid = fuse_req_ctx(req)->pid;
	struct vmfs_holder holder;
	char name[512];

	name_file(pid, h->node->id, name, sizeof(name));
	if (vmfs_other_holder(h->node->inode, &holder, NULL) <= 0)
		log_warn("mount", "process %d cannot %s %s: %s; try again", pid, action, name, err->msg);
	else
		log_warn("mount", "process %d cannot %s %s: host %s is using it; %s", pid, action, name, holder.host,
			 holder.alive ? "stop the VM or program there" : "that host has failed, so try again shortly");
}

/* ---- on-disk locks; between mnt_locks_enter() and mnt_locks_leave() ---- */

static int acquire(struct mnt *m, struct handle *h, const struct mnt_range *range, struct err *err)
{
	int r = 0;

	if (range->type == F_UNLCK)
		return 0;
	if (is_byte(range, MNT_QEMU_WRITES) && !atomic_load(&h->held)) {
		r = mnt_share_hold(m, h);
	} else if (is_byte(range, MNT_QEMU_FORBIDS_WRITES) && !h->forbids_writes) {
		r = vmfs_hold_shared(h->node->inode, err);
		h->forbids_writes = !r;
	}
	return r;
}

static void allow_writes(struct handle *h)
{
	if (h->forbids_writes)
		vmfs_unhold_shared(h->node->inode);
	h->forbids_writes = false;
}

/* If the flush fails, the file stays held until it is closed. */
static int relinquish(struct mnt *m, const struct mnt_range *ended, struct err *err)
{
	struct handle *h = ended->handle;
	int r = 0;

	if (ended->first != ended->last || mnt_range_has_byte(h->node->ranges, h, ended->first))
		return 0;
	if (ended->first == MNT_QEMU_FORBIDS_WRITES) {
		allow_writes(h);
	} else if (ended->first == MNT_QEMU_WRITES) {
		r = vmfs_fsync(h->node->inode, false, err);
		if (!r)
			mnt_share_release(m, h);
	}
	return r;
}

static int set_range(struct mnt *m, const struct mnt_range *range, struct err *err)
{
	struct mnt_range *ended = NULL;
	int r = mnt_range_set(&range->handle->node->ranges, range, &ended);

	while (ended) {
		struct mnt_range *next = ended->next;
		const int failed = relinquish(m, ended, r ? NULL : err);

		r = r ? r : failed;
		mem_free(ended);
		ended = next;
	}
	return r;
}

/* ---- requests ---- */

static int attempt_test(struct mnt_lock_request *l, struct err *err)
{
	const struct mnt_range *other = mnt_range_conflict(l->handle->node->ranges, &l->range);

	l->conflict = other ? *other : (struct mnt_range){ .type = F_UNLCK };
	return other ? err_set(err, ERR_BUSY, "process %d on this host holds it", other->pid) : 0;
}

static int attempt_set(struct mnt_lock_request *l, struct err *err)
{
	struct mnt *m = req_mnt(l->req);
	int r = attempt_test(l, err);

	if (!r)
		r = acquire(m, l->handle, &l->range, err);
	return r ? r : set_range(m, &l->range, err);
}

static void reply_test(struct mnt_lock_request *l, int result, const struct err *err)
{
	const struct mnt_range *c = &l->conflict;
	const struct flock lock = { .l_type = c->type,
				    .l_whence = SEEK_SET,
				    .l_start = c->first,
				    .l_pid = c->pid,
				    .l_len = c->last == INT64_MAX ? 0 : c->last - c->first + 1 };

	(void)err;
	if (result && result != -EBUSY)
		fuse_reply_err(l->req, -result);
	else
		fuse_reply_lock(l->req, &lock);
}

static void reply_set(struct mnt_lock_request *l, int result, const struct err *err)
{
	if (result == -EBUSY && l->conflict.type == F_UNLCK)
		log_refusal(l->req, l->handle, "lock", err);
	fuse_reply_err(l->req, result == -EBUSY ? EAGAIN : -result);
}

/* The owner of a conflicting lock may have closed its file already, so even a test is retried briefly. */
static struct mnt_lock_request request(fuse_req_t req, struct fuse_file_info *fi, const struct flock *lock)
{
	return (struct mnt_lock_request){
		.req = req,
		.handle = handle_of(fi),
		.patience_ns = MNT_CLOSE_DELAY_NS,
		.range = { .owner = fi->lock_owner,
			   .handle = handle_of(fi),
			   .type = lock->l_type,
			   .pid = lock->l_pid,
			   .first = lock->l_start,
			   .last = lock->l_len ? lock->l_start + (lock->l_len - 1) : INT64_MAX },
	};
}

void mnt_op_getlk(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, struct flock *lock)
{
	struct mnt_lock_request l = request(req, fi, lock);

	(void)ino;
	l.attempt = attempt_test;
	l.reply = reply_test;
	mnt_lock_wait(&l);
}

static uint64_t handover_ns(const struct mnt *m)
{
	return max_u64(m->p.handover_wait_s * 1000000000ull, MNT_CLOSE_DELAY_NS);
}

void mnt_op_setlk(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, struct flock *lock, int sleep)
{
	struct mnt_lock_request l = request(req, fi, lock);

	(void)ino;
	l.attempt = attempt_set;
	l.reply = reply_set;
	/* With auto-read-only, the source of a migration unlocks by closing the file, which is asynchronous. */
	if (is_byte(&l.range, MNT_QEMU_WRITES))
		l.patience_ns = handover_ns(req_mnt(req));
	if (sleep)
		l.patience_ns = MNT_WAIT_FOREVER;
	mnt_lock_wait(&l);
}

/* All writes through a handle share one wait.  After it, each makes one attempt. */
static int attempt_write(fuse_req_t req, struct handle *h, bool *retry)
{
	struct mnt *m = req_mnt(req);
	const uint64_t now = clock_boot_ns();
	struct err *err = mnt_err();
	int r;

	mnt_locks_enter(m, h->node);
	r = atomic_load(&h->held) ? 0 : mnt_share_hold(m, h);
	if (r != -EBUSY) {
		h->wait_until_ns = 0;
		h->refusal_logged = false;
	} else if (!h->wait_until_ns) {
		h->wait_until_ns = now + handover_ns(m);
	}
	*retry = now < h->wait_until_ns && !atomic_load(&m->stop);
	if (r == -EBUSY && !*retry && !h->refusal_logged) {
		log_refusal(req, h, "write", err);
		h->refusal_logged = true;
	}
	mnt_locks_leave(m, h->node);
	return r;
}

int mnt_qemu_locks_write(fuse_req_t req, struct handle *h)
{
	struct mnt *m = req_mnt(req);
	bool retry;
	int r;

	if (!m->p.qemu_locks || atomic_load(&h->held))
		return 0;
	mnt_loop_lend_worker(m, true);
	while ((r = attempt_write(req, h, &retry)) && retry && !mnt_share_interrupted())
		usleep(MNT_RETRY_US);
	mnt_loop_lend_worker(m, false);
	return r;
}

int mnt_qemu_locks_flush(struct mnt *m, struct handle *h, uint64_t owner)
{
	const struct mnt_range all = { .owner = owner, .handle = h, .last = INT64_MAX, .type = F_UNLCK };
	int r;

	if (!m->p.qemu_locks)
		return 0;
	mnt_locks_enter(m, h->node);
	r = mnt_said(set_range(m, &all, mnt_err()));
	mnt_locks_leave(m, h->node);
	return r;
}

void mnt_qemu_locks_release(struct mnt *m, struct handle *h)
{
	bool wrote;

	if (!m->p.qemu_locks)
		return;
	mnt_locks_enter(m, h->node);
	wrote = mnt_range_has_byte(h->node->ranges, h, MNT_QEMU_WRITES);
	mnt_range_drop(&h->node->ranges, h);
	mnt_locks_leave(m, h->node);
	if (wrote)
		mnt_said(vmfs_fsync(h->node->inode, false, mnt_err()));
	allow_writes(h);
}
