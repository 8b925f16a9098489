/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * One machine runs once: an open-file-description lock on NAME.vmx.lck.  The engine's process inherits
 * the descriptor, so the lock lasts as long as the machine does, even if its parent is killed.  The
 * .vmx itself can't carry the lock: it's replaced by rename when it's written.
 */
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/mem.h"
#include "common/mounts.h"
#include "common/mutation.h"
#include "common/process.h"
#include "common/str.h"
#include "hv-core/engine/engine.h"
#include "hv-core/util.h"
#include "snapshot/snapshot.h"

/*
 * Another host cannot read a lock file that is held, but it sees its attributes.  These tell an operation from a run:
 * its token is one byte longer, and until that is written, the new file has the sticky bit.
 */
#define RUN_TOKEN_BYTES 32
#define OPERATION_TOKEN_BYTES 33

struct hv_lock {
	int fd;
	bool for_operation;
	char *path;
	char token[64];         /* the content of the file: identifies this holder */
};

const char *hv_power_to_str(enum hv_power power)
{
	static const char *const names[] = { [HV_POWER_OFF] = "off", [HV_POWER_ON] = "on",
					     [HV_POWER_SUSPENDED] = "suspended" };

	return names[power];
}

int hv_lock_fd(const struct hv_lock *lock)
{
	return lock->fd;
}

/* 0, -EBUSY, or another errno; 1: the file was removed while we waited for it, try again. */
static int lock_file(int fd, const char *path, struct err *err)
{
	struct flock fl = { .l_type = MUTATED(M1_SHARED_VM_LOCK) ? F_RDLCK : F_WRLCK, .l_whence = SEEK_SET };
	struct stat a, b;

	if (fcntl(fd, F_OFD_SETLK, &fl)) {
		if (errno == EAGAIN || errno == EACCES)
			return err_set(err, ERR_BUSY, "the VM is running: %s is locked", path);
		return err_sys(err, errno, "lock %s", path);
	}
	if (fstat(fd, &a))
		return err_sys(err, errno, "%s", path);
	if (stat(path, &b))
		return errno == ENOENT ? 1 : err_sys(err, errno, "%s", path);
	return a.st_dev != b.st_dev || a.st_ino != b.st_ino;
}

static int open_error(const char *path, struct err *err)
{
	if (errno == EBUSY)
		return err_set(err, ERR_BUSY, "the VM is running on another host: %s is locked", path);
	if (errno == EISDIR)
		return err_set(err, ERR_REFUSED, "%s is a lock directory of VMware Workstation or Fusion; remove it if the "
			       "VM is not running there", path);
	if (errno == EROFS)
		return err_set(err, ERR_READ_ONLY, "cannot lock %s: the datastore is read-only; to try the VM without "
			       "writing to it, use 'hv start --overlay DIR'", path);
	return err_sys(err, errno, "%s", path);
}

/* The tokens of all runs have one length, so that one write replaces another. */
static int write_token(struct hv_lock *lock)
{
	char text[sizeof(lock->token)];

	(void)snprintf(text, sizeof(text), "%ld\n%llu", (long)getpid(), (unsigned long long)clock_wall_us());
	(void)snprintf(lock->token, sizeof(lock->token), "%-*.31s\n",
		       (lock->for_operation ? OPERATION_TOKEN_BYTES : RUN_TOKEN_BYTES) - 1, text);
	return hv_write_all(lock->fd, lock->token, strlen(lock->token)) ?: fsync(lock->fd) ? -errno : 0;
}

static int take(const char *vmx_path, bool for_operation, struct hv_lock **out, struct err *err)
{
	const mode_t mode = for_operation ? S_ISVTX | 0600 : 0600;
	struct hv_lock *lock;
	unsigned races = 0;
	int rc = snap_share_check_users(vmx_path, err);

	*out = NULL;
	if (rc)
		return rc;
	lock = mem_zalloc(sizeof(*lock));
	if (lock)
		lock->path = str_fmt("%s.lck", vmx_path);
	if (!lock || !lock->path) {
		mem_free(lock);
		return err_set(err, ERR_NOMEM, "lock of %s", vmx_path);
	}
	lock->for_operation = for_operation;
	do {
		lock->fd = open(lock->path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, mode);
		if (lock->fd < 0)
			rc = open_error(lock->path, err);
		else
			rc = lock_file(lock->fd, lock->path, err);
		if (rc && lock->fd >= 0)
			close(lock->fd);
	} while (rc > 0 || ((rc == -ESTALE || rc == -ENOENT) && ++races < SNAP_STALE_TRIES));
	if (rc) {
		mem_free(lock->path);
		mem_free(lock);
		return rc;
	}
	if (ftruncate(lock->fd, 0) || write_token(lock))
		lock->token[0] = '\0';
	*out = lock;
	return 0;
}

int hv_lock_take(const char *vmx_path, struct hv_lock **out, struct err *err)
{
	return take(vmx_path, true, out, err);
}

int hv_lock_take_for_run(const char *vmx_path, struct hv_lock **out, struct err *err)
{
	const int rc = take(vmx_path, false, out, err);

	if (rc == -EBUSY && !hv_lock_is_for_run(vmx_path))
		return err_set(err, ERR_BUSY, "another command is using %s; try again when it has ended", vmx_path);
	return rc;
}

bool hv_lock_is_for_run(const char *vmx_path)
{
	MEM_AUTO char *path = str_fmt("%s.lck", vmx_path);
	struct stat st;

	if (!path)
		return true;
	if (lstat(path, &st))
		return errno != ENOENT && errno != ESTALE;
	return st.st_size ? st.st_size != OPERATION_TOKEN_BYTES : !(st.st_mode & S_ISVTX);
}

static int check_token(const struct hv_lock *lock, struct err *err)
{
	MEM_AUTO char *token = NULL;
	size_t len;
	int rc = hv_read_file(lock->path, sizeof(lock->token), &token, &len, err);

	if (rc == -ENOENT || (!rc && strcmp(token, lock->token) != 0))
		return err_set(err, ERR_STALE, "%s was taken by another process while its storage was unavailable",
			       lock->path);
	return rc;
}

int hv_lock_renew(struct hv_lock *lock, struct err *err)
{
	struct stat held, named;
	FD_AUTO int fd = -1;
	int rc;

	if (!fstat(lock->fd, &held) && !stat(lock->path, &named) && held.st_dev == named.st_dev &&
	    held.st_ino == named.st_ino) {
		/* A file server can give the same file to another host.  A mandatory lock makes it unreadable. */
		if (mounts_have_device(held.st_dev) || !*lock->token)
			return 0;
		return check_token(lock, err) == -ESTALE ? -ESTALE : 0;
	}
	rc = check_token(lock, err);    /* first, because a file that another host holds cannot be opened for writing */
	if (rc)
		return rc;
	fd = open(lock->path, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
	rc = fd < 0 ? err_sys(err, errno, "%s", lock->path) : lock_file(fd, lock->path, err);
	if (rc >= 0)
		rc = check_token(lock, err);
	if (!rc && dup3(fd, lock->fd, O_CLOEXEC) < 0)
		rc = err_sys(err, errno, "%s", lock->path);
	return rc;
}

const char *hv_lock_token(const struct hv_lock *lock)
{
	return lock->token;
}

int hv_lock_inherit(const char *vmx_path, const char *token, struct hv_lock **out, struct err *err)
{
	struct hv_lock *lock = mem_zalloc(sizeof(*lock));
	int rc;

	if (!lock || !(lock->path = str_fmt("%s.lck", vmx_path))) {
		mem_free(lock);
		return err_set(err, ERR_NOMEM, "lock of %s", vmx_path);
	}
	(void)snprintf(lock->token, sizeof(lock->token), "%s", token);
	lock->fd = open(lock->path, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
	rc = lock->fd < 0 ? open_error(lock->path, err) : lock_file(lock->fd, lock->path, err);
	rc = check_token(lock, err) ?: rc > 0 ? err_set(err, ERR_BUSY, "%s was replaced", lock->path) : rc;
	if (!rc && (rc = write_token(lock)) != 0)
		err_sys(err, -rc, "cannot write %s", lock->path);
	if (rc)
		hv_lock_abandon(lock);
	else
		*out = lock;
	return rc;
}

void hv_lock_release(struct hv_lock *lock)
{
	/* After a remount the file may belong to another host. */
	if (lock && !hv_lock_renew(lock, NULL))
		(void)unlink(lock->path);       /* while it's still ours */
	hv_lock_abandon(lock);
}

void hv_lock_abandon(struct hv_lock *lock)
{
	if (!lock)
		return;
	if (lock->fd >= 0)
		close(lock->fd);
	mem_free(lock->path);
	mem_free(lock);
}

static int is_locked(const char *vmx_path, bool *locked, struct err *err)
{
	struct flock fl = { .l_type = F_WRLCK, .l_whence = SEEK_SET };
	MEM_AUTO char *path = str_fmt("%s.lck", vmx_path);
	int fd, rc = 0;

	*locked = false;
	if (!path)
		return err_set(err, ERR_NOMEM, "%s", vmx_path);
	fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	if (fd < 0 && errno == ENOENT)
		return 0;
	if (fd < 0 && errno == EBUSY) {         /* VMFS: held by another host */
		*locked = true;
		return 0;
	}
	if (fd < 0)
		return err_sys(err, errno, "%s", path);
	if (fcntl(fd, F_OFD_GETLK, &fl))
		rc = err_sys(err, errno, "lock of %s", path);
	else
		*locked = fl.l_type != F_UNLCK;
	close(fd);
	return rc;
}

int hv_power_state(const struct hv_machine *m, enum hv_power *out, struct err *err)
{
	bool locked = false;
	int rc = -ESTALE;

	for (unsigned i = 0; i < SNAP_STALE_TRIES && rc == -ESTALE; i++)
		rc = is_locked(m->vmx_path, &locked, err);
	*out = locked ? HV_POWER_ON : m->suspended ? HV_POWER_SUSPENDED : HV_POWER_OFF;
	return rc;
}
