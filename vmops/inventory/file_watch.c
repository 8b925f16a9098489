/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Notices changes to the files of VMs.  inotify reports those of this host's programs, and the hosts of a cluster tell
 * each other.  Only those of other hosts need a probe.
 */
#include <sys/inotify.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vmops/inventory/private.h"

#define EVENTS (IN_CLOSE_WRITE | IN_MOVE | IN_CREATE | IN_DELETE | IN_MOVE_SELF | IN_DELETE_SELF | IN_ONLYDIR)
#define PROBE_AGE_S 3u
#define MAX_AGE_S 3600u /* the probe sees only the .vmx */
#define MAX_PROBES 16u

static bool has_watch(const struct vm_entry *e, int descriptor)
{
	for (size_t i = 0; i < e->watches; i++)
		if (e->watch[i].descriptor == descriptor)
			return true;
	return false;
}

void vm_watch_add(struct vm_table *t, const char *vmx, const char *file)
{
	char dir[PATH_MAX];
	struct vm_entry *e;
	struct stat st;
	int descriptor = -1;

	if (t->inotify >= 0 && !stat(path_beside(dir, file, "."), &st))
		descriptor = inotify_add_watch(t->inotify, dir, EVENTS | IN_MASK_ADD);
	pthread_mutex_lock(&t->mutex);
	e = vm_entry_find(t, vmx);
	if (e && (descriptor < 0 || e->watches == VM_MAX_WATCHES))
		e->unwatched = true;
	else if (e && !has_watch(e, descriptor))
		e->watch[e->watches++] = (struct vm_watch){ descriptor, st.st_ino };
	pthread_mutex_unlock(&t->mutex);
}

void vm_watch_drop(struct vm_table *t, struct vm_entry *e)
{
	while (e->watches) {
		const int descriptor = e->watch[--e->watches].descriptor;
		bool shared = false;

		for (size_t i = 0; i < t->n && !shared; i++)
			shared = has_watch(t->entry[i], descriptor);
		if (!shared)
			(void)inotify_rm_watch(t->inotify, descriptor);
	}
}

static bool is_relevant(const struct inotify_event *event)
{
	return !event->len || vm_is_config(event->name) || str_ends_nocase(event->name, ".vmdk") ||
	       str_ends_nocase(event->name, ".vmsd");
}

static void take_event(struct vm_table *t, const struct inotify_event *event)
{
	if (!is_relevant(event))
		return;
	pthread_mutex_lock(&t->mutex);
	for (size_t i = 0; i < t->n; i++) {
		if (!has_watch(t->entry[i], event->wd) && !(event->mask & IN_Q_OVERFLOW))
			continue;
		if (event->mask & (IN_UNMOUNT | IN_IGNORED))
			vm_entry_expire(t, t->entry[i]);
		else
			vm_entry_announce(t, t->entry[i]);
	}
	pthread_mutex_unlock(&t->mutex);
}

bool vm_watch_collect(struct vm_table *t)
{
	alignas(struct inotify_event) char buffer[8192];
	bool any = false;
	ssize_t len;

	while ((len = read(t->inotify, buffer, sizeof(buffer))) > 0) {
		any = true;
		for (size_t at = 0; at < (size_t)len;) {
			const struct inotify_event *event = (const void *)(buffer + at);

			take_event(t, event);
			at += sizeof(*event) + event->len;
		}
	}
	return any;
}

static bool has_inode(const struct vm_entry *e, ino_t inode)
{
	for (size_t i = 0; i < e->watches; i++)
		if (e->watch[i].inode == inode)
			return true;
	return false;
}

void vm_watch_changed(struct vm_table *t, const char *mountpoint, ino_t inode)
{
	pthread_mutex_lock(&t->mutex);
	for (size_t i = 0; i < t->n; i++) {
		struct vm_entry *e = t->entry[i];
		const bool has_disks_elsewhere = e->watches > 1;

		if (!has_disks_elsewhere && !path_below(e->vm.vmx, mountpoint))
			continue;
		if (!inode)
			vm_entry_expire(t, e);
		else if (has_inode(e, inode))
			vm_entry_announce(t, e);
	}
	pthread_mutex_unlock(&t->mutex);
}

/* ---- probes: a few VMs at a time, so that their cost does not grow with the inventory ---- */

struct probe {
	const struct vm_env *env;
	struct vm_table *t;
	struct vm_record vm;
};

static _Atomic unsigned probes;

static void recheck(struct vm_table *t, const char *vmx)
{
	struct vm_entry *e;

	pthread_mutex_lock(&t->mutex);
	e = vm_entry_find(t, vmx);
	if (e)
		vm_entry_recheck(t, e);
	pthread_mutex_unlock(&t->mutex);
}

static int probe(void *ctx, struct err *err)
{
	const struct probe *p = ctx;

	if (vm_datastore_check(p->env, p->vm.vmx, err) || vm_file_stamp(p->vm.vmx) != p->vm.files.stamp)
		recheck(p->t, p->vm.vmx);
	return 0;
}

static void end_probe(void *ctx)
{
	struct probe *p = ctx;

	vm_record_free(&p->vm);
	mem_free(p);
	probes--;
}

static struct vm_entry *next_to_probe(struct vm_table *t)
{
	uint64_t before_ns = clock_boot_ns() - PROBE_AGE_S * NS_PER_S;
	struct vm_entry *oldest = NULL;

	for (size_t i = 0; i < t->n; i++) {
		struct vm_entry *e = t->entry[i];

		/* Other hosts refuse to change a VM that runs here. */
		if (e->vm.local.state)
			continue;
		if (e->vm.name && e->expired <= e->read && e->probed_ns < before_ns) {
			oldest = e;
			before_ns = e->probed_ns;
		}
	}
	return oldest;
}

void vm_watch_probe(struct vm_table *t, const struct vm_env *env)
{
	struct probe *p = NULL;
	struct vm_entry *e;

	pthread_mutex_lock(&t->mutex);
	e = next_to_probe(t);
	if (e && probes < MAX_PROBES)
		p = mem_alloc(sizeof(*p));
	if (p) {
		*p = (struct probe){ env, t, vm_record_copy(&e->vm) };
		e->probed_ns = clock_boot_ns();
		probes++;
	}
	pthread_mutex_unlock(&t->mutex);
	if (p)
		(void)vm_job_start(env, probe, end_probe, p, NULL, NULL);
}

void vm_watch_renew_oldest(struct vm_table *t)
{
	struct vm_entry *oldest = NULL;

	pthread_mutex_lock(&t->mutex);
	for (size_t i = 0; i < t->n; i++) {
		struct vm_entry *e = t->entry[i];

		if (e->vm.name && e->vm.files.read_ns && e->expired <= e->read &&
		    (!oldest || e->vm.files.read_ns < oldest->vm.files.read_ns))
			oldest = e;
	}
	if (oldest && clock_boot_ns() - oldest->vm.files.read_ns > MAX_AGE_S * NS_PER_S)
		vm_entry_recheck(t, oldest);
	pthread_mutex_unlock(&t->mutex);
}
