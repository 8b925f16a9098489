/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Cluster-wide lock files.  The holder keeps NAME.snapshot.lck open for writing, which the store
 * makes exclusive.  It unlinks the file before closing it, so the next holder must verify that
 * the file it opened still has that name.
 */
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/mem.h"
#include "snapshot/store/store.h"

#define RETRY_MS 100
#define TRIES 10000u
#define SAYS_MAX 256 /* bytes of the file */

struct snap_vm_lock {
	struct snap_store *store;
	struct snap_file *file;
	char *path;
};

/* What the file of that name says; "": it isn't there, or can't be read. */
static void read_it(struct snap_store *s, const char *path, char says[SAYS_MAX])
{
	struct snap_file *f;
	uint64_t size = 0;

	says[0] = '\0';
	if (sf_open(s, path, SNAP_LOOK, &f, NULL))
		return;
	if (!sf_size(f, &size, NULL) && size < SAYS_MAX && !sf_read(f, says, (size_t)size, 0, NULL))
		says[size] = '\0';
	else
		says[0] = '\0';
	sf_close(f);
}

/* Is what we have still the file of that name?  On a full volume it says nothing: then that there is one has to do. */
static bool is_it(struct snap_vm_lock *l, const char *who)
{
	char text[SAYS_MAX], says[SAYS_MAX], host[65] = "";

	(void)gethostname(host, sizeof(host) - 1);
	/* the clock makes it another text each time */
	snprintf(text, sizeof(text), "%.64s, process %ld on %s\n%llu\n", who, (long)getpid(), host,
		 (unsigned long long)clock_boot_ns());
	if (sf_truncate(l->file, 0, NULL) || sf_write(l->file, text, strlen(text), 0, NULL))
		return ss_exists(l->store, l->path);
	read_it(l->store, l->path, says);
	return strcmp(text, says) == 0;
}

static int take(struct snap_vm_lock *l, const char *who, struct err *err)
{
	for (unsigned i = 0, stale = 0; i < TRIES; i++) {
		int r = sf_open(l->store, l->path, SNAP_WRITE | SNAP_CREATE, &l->file, err);

		if (r == -EEXIST) {
			r = sf_open(l->store, l->path, SNAP_WRITE, &l->file, err);
			if (r == -ENOENT) /* it's just being removed */
				continue;
		}
		if (r == -ESTALE && ++stale < SNAP_STALE_TRIES) /* another host has just removed it */
			continue;
		if (r || is_it(l, who))
			return r;
		sf_close(l->file);
	}
	return err_set(err, ERR_INVALID,
		       "%s: cannot open or create the lock file; remove it if it is a dangling "
		       "symbolic link",
		       l->path);
}

/* Who has it, if that can be known. */
static int say_busy(struct snap_vm_lock *l, const char *vmx, struct err *err)
{
	char says[SAYS_MAX];

	read_it(l->store, l->path, says);
	says[strcspn(says, "\n")] = '\0';
	return err_set(err, ERR_BUSY, "%s: the VM or one of its disks is being changed already%s%s", vmx,
		       *says ? ": " : "", says);
}

int snap_vm_lock(struct snap_store *s, const char *vmx, const char *who, const struct progress *wait,
		 struct snap_vm_lock **out, struct err *err)
{
	const struct timespec pause = { .tv_nsec = RETRY_MS * 1000000L };
	struct snap_vm_lock *l = mem_zalloc(sizeof(*l));
	int r = l ? 0 : err_set(err, ERR_NOMEM, "%s", vmx);

	*out = NULL;
	if (l) {
		l->store = s;
		l->path = str_fmt("%s.snapshot.lck", vmx);
		r = l->path ? take(l, who, err) : err_set(err, ERR_NOMEM, "%s", vmx);
	}
	while (r == -EBUSY && wait) {
		nanosleep(&pause, NULL);
		if (!progress_report(wait, "wait for another change", 0, 0, ""))
			r = err_set(err, ERR_INTERRUPTED, "stopped");
		else
			r = take(l, who, err);
	}
	if (r == -EBUSY)
		r = say_busy(l, vmx, err);
	if (!r) {
		*out = l;
		return 0;
	}
	if (l)
		mem_free(l->path);
	mem_free(l);
	return r;
}

void snap_vm_unlock(struct snap_vm_lock *l)
{
	if (!l)
		return;
	(void)l->store->ops->unlink(l->store, l->path, NULL);
	sf_close(l->file);
	mem_free(l->path);
	mem_free(l);
}
