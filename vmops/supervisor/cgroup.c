/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Applies shares, limits and reservations through cgroups.
 *
 * Under systemd each supervisor has a scope in lunette.slice.  On v2 the scope has the VM's weight and protection, and
 * its subgroup "vm" has the limits, which must not slow the supervisor down.  Without systemd the VM's cgroup is under
 * /lunette.  On v1 it is under the supervisor's own, so that outer limits still hold, and only if there are settings.
 *
 * A resource pool has no cgroup, because a scope cannot move to another slice.  Each VM gets an entitlement instead.
 */
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/log.h"
#include "vmops/supervisor/supervisor.h"

#define ROOT "/sys/fs/cgroup"
#define PREFIX "lunette-vm-"
#define SLICE "lunette.slice"
#define PERIOD_US 100000u
#define QEMU_OVERHEAD_MB 256u
#define DISKS_IN_OVERHEAD 4u
#define PAGE_TABLE_FRACTION 512u
#define STALE_AFTER_S 600
#define LEAST_BALLOON_PERCENT 35u /* as on ESXi */

enum { CPU, MEMORY };

/* Held while the cgroups change, which can wait for systemd. */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
/* For the entitlement alone.  No other mutex is taken under it. */
static pthread_mutex_t entitlement_mutex = PTHREAD_MUTEX_INITIALIZER;

static struct vm_entitlement entitlement_of(const struct cgroups *g, bool *is_entitled)
{
	struct vm_entitlement e;

	pthread_mutex_lock(&entitlement_mutex);
	e = g->entitlement;
	if (is_entitled)
		*is_entitled = g->is_entitled;
	pthread_mutex_unlock(&entitlement_mutex);
	return e;
}

/* Of two limits, where 0 is none. */
static uint64_t lower_limit(uint64_t a, uint64_t b)
{
	return min_u64(a ?: b, b ?: a);
}

static int put_text(const char *dir, const char *file, const char *text, struct err *err)
{
	char path[PATH_MAX];
	FD_AUTO int fd = open(path_format(path, "%s/%s", dir, file), O_WRONLY | O_CLOEXEC);

	return fd < 0 || write(fd, text, strlen(text)) < 0 ? err_sys(err, errno, "cannot write %s to %s", text, path)
							   : 0;
}

/* Writes @if_zero in place of 0. */
static int put(const char *dir, const char *file, uint64_t value, const char *if_zero, struct err *err)
{
	char text[24];

	snprintf(text, sizeof(text), "%llu", (unsigned long long)value);
	return put_text(dir, file, value ? text : if_zero, err);
}

static bool is_v2(void)
{
	return !access(ROOT "/cgroup.controllers", F_OK);
}

static char *own_v1_cgroup(char path[PATH_MAX], const char *controller)
{
	char text[8192], *lines = read_text("/proc/self/cgroup", text, sizeof(text)), *line, *names, *name;

	while ((line = strsep(&lines, "\n")) != NULL) {
		(void)strsep(&line, ":");
		for (names = strsep(&line, ":"); line && (name = strsep(&names, ",")) != NULL;)
			if (strcmp(name, controller) == 0 && !access(path_format(path, ROOT "/%s%s", name, line), F_OK))
				return path;
	}
	return path_format(path, ROOT "/%s", controller);
}

/* A supervisor that was killed leaves an empty cgroup.  rmdir() fails on those in use. */
static void remove_stale(const char *parent)
{
	json_auto_t *names = list_directory(parent);
	unsigned long long created_us;
	char path[PATH_MAX];
	json_t *name;
	size_t i;

	json_array_foreach(names, i, name)
		if (sscanf(json_string_value(name), PREFIX "%llx", &created_us) == 1 &&
		    created_us / 1000000 + STALE_AFTER_S < clock_wall_s())
			(void)rmdir(path_format(path, "%s/%s", parent, json_string_value(name)));
}

static int find_scope(const struct cgroups *g, char dir[PATH_MAX], struct err *err)
{
	char text[8192];
	const char *own = strstr(read_text("/proc/self/cgroup", text, sizeof(text)), "0::/");
	const char *unit = own ? strstr(own, g->scope) : NULL;

	if (!*g->scope || !unit)
		return err_set(err, ERR_GONE, "the VM has no systemd scope");
	path_format(dir, ROOT "%.*s%s", (int)(unit - own) - 3, own + 3, g->scope);
	return 0;
}

/* A cgroup that passes controllers on cannot have processes, so the supervisor moves down before it starts any. */
static int move_below_scope(const struct cgroups *g, struct err *err)
{
	char scope[PATH_MAX], path[PATH_MAX];
	const int r = find_scope(g, scope, err);

	if (r)
		return r;
	(void)mkdir(path_format(path, "%s/supervisor", scope), 0755);
	return put_text(path, "cgroup.procs", "0", err);
}

void cgroups_enter_scope(struct cgroups *g, const char *vmx)
{
	char name[PATH_MAX];
	struct err err;

	if (!scope_is_available())
		return;
	if (scope_enter("vm", vm_file(name, path_basename(vmx), 0, ""), SLICE, g->scope, &err)) {
		log_warn("hv", "%s", err.msg);
		*g->scope = '\0';
	} else if (is_v2() && move_below_scope(g, &err)) {
		log_warn("hv", "%s", err.msg);
	}
}

static int create_in_scope(struct cgroups *g, struct err *err)
{
	char scope[PATH_MAX], path[PATH_MAX];
	int r = find_scope(g, scope, err);

	if (!r)
		r = put_text(scope, "cgroup.subtree_control", "+cpu +memory", err);
	if (!r && mkdir(path_format(path, "%s/vm", scope), 0755) && errno != EEXIST)
		r = err_sys(err, errno, "cannot create the cgroup %s", path);
	g->dir[CPU] = r ? NULL : mem_strdup(path);
	return r || g->dir[CPU] ? r : err_set(err, ERR_NOMEM, "cgroup");
}

static int create(struct cgroups *g, unsigned which, struct err *err)
{
	char parent[PATH_MAX] = ROOT "/lunette", path[PATH_MAX];
	int r = 0;

	if (g->dir[which])
		return 0;
	if (g->v2 && scope_is_available())
		return create_in_scope(g, err);
	if (g->v2) {
		(void)mkdir(parent, 0755);
		r = put_text(ROOT, "cgroup.subtree_control", "+cpu +memory", err);
		if (!r)
			r = put_text(parent, "cgroup.subtree_control", "+cpu +memory", err);
	} else {
		own_v1_cgroup(parent, which == CPU ? "cpu" : "memory");
	}
	if (r)
		return r;
	remove_stale(parent);
	if (mkdir(path_format(path, "%s/" PREFIX "%llx-%d", parent, (unsigned long long)clock_wall_us(), (int)getpid()),
		  0755))
		return err_sys(err, errno, "cannot create the cgroup %s", path);
	g->dir[which] = mem_strdup(path);
	return g->dir[which] ? 0 : err_set(err, ERR_NOMEM, "cgroup");
}

/* Linux has no CPU reservation, so one counts as at least as many shares as it has MHz. */
static int apply_cpu(const struct cgroups *g, struct err *err)
{
	const struct vm_entitlement e = entitlement_of(g, NULL);
	const uint64_t limit = lower_limit(g->cpu.limit, g->guest_has_begun ? e.cpu_limit_mhz : 0);
	json_auto_t *host = limit ? vm_host_capacity() : NULL;
	const uint64_t shares = e.cpu_shares ?: max_u64(g->cpu.shares, g->cpu.reservation);
	const uint64_t quota = host ? max_u64(limit * PERIOD_US / js_number(host, "cpu_mhz"), 1000) : 0;
	const uint64_t weight = min_u64(shares / 10, 10000) ?: 1;
	const char *dir = g->dir[CPU];
	int r;

	if (g->v2) {
		r = *g->scope ? scope_set(g->scope, "CPUWeight", weight, err) : put(dir, "cpu.weight", weight, "", err);
		if (r)
			return r;
		return put(dir, "cpu.max", quota, "max", err);
	}
	r = put(dir, "cpu.shares", shares, "2", err);
	if (r)
		return r;
	return put(dir, "cpu.cfs_quota_us", quota, "-1", err);
}

/* A protection counts only up to that of the parent, which therefore gets the sum of all VMs. */
static int protect(const struct cgroups *g, const char *file, const char *property, uint64_t bytes, struct err *err)
{
	int r = put(g->dir[CPU], file, bytes, "0", err);
	char all[PATH_MAX], path[PATH_MAX], text[32];
	json_auto_t *names = NULL;
	uint64_t sum = 0;
	json_t *name;
	size_t i;

	if (!r && *g->scope)
		r = scope_set(g->scope, property, bytes, err);
	names = list_directory(path_format(all, "%s/..%s", g->dir[CPU], *g->scope ? "/.." : ""));
	json_array_foreach(names, i, name)
		sum += strtoull(read_text(path_format(path, "%s/%s/%s", all, json_string_value(name), file), text,
					  sizeof(text)),
				NULL, 10);
	if (r)
		return r;
	if (*g->scope)
		return scope_set(SLICE, property, sum, err);
	return put(all, file, sum, "0", err);
}

/* QEMU's libblkio driver keeps a pool for each disk.  The overhead covers the first few. */
static uint64_t disk_buffers_mb(const struct hv_machine *m)
{
	uint64_t disks = 0;

	for (const struct hv_drive *d = m->drives; d < m->drives + m->n_drives; d++)
		disks += d->kind == HV_DRIVE_DISK && d->bus != HV_BUS_VIRTIO;
	return (disks - min_u64(disks, DISKS_IN_OVERHEAD)) * BLKIO_POOL_MB;
}

/* Without swap, a guest that ignores its balloon would stall because another VM of its pool has started. */
static uint64_t limit_mb(const struct cgroups *g, const struct hv_machine *m)
{
	const uint64_t of_pools = entitlement_of(g, NULL).memory_limit_mb;
	json_auto_t *host = of_pools ? vm_host_capacity() : NULL;

	return lower_limit(m->memory.limit, js_number(host, "swap_bytes") ? of_pools : 0);
}

uint64_t cgroups_balloon_mb(const struct cgroups *g, const struct hv_machine *m)
{
	const uint64_t of_pools = entitlement_of(g, NULL).memory_limit_mb;

	return lower_limit(m->memory.limit,
			   of_pools ? max_u64(of_pools, m->memory_mb * LEAST_BALLOON_PERCENT / 100) : 0);
}

/* Once QEMU has read all of the guest's memory, it has page tables for all of it.  0: no limit. */
static uint64_t limit_bytes(const struct cgroups *g, const struct hv_machine *m)
{
	const uint64_t overhead_mb = QEMU_OVERHEAD_MB + disk_buffers_mb(m) + m->memory_mb / PAGE_TABLE_FRACTION;
	const uint64_t mb = limit_mb(g, m);

	return mb ? (mb + overhead_mb) * MIB : 0;
}

static int put_limit(const struct cgroups *g, uint64_t bytes, struct err *err)
{
	if (g->v2)
		return put(g->dir[CPU], "memory.high", bytes, "max", err);
	return put(g->dir[MEMORY], "memory.limit_in_bytes", bytes, "-1", err);
}

int cgroups_limit_memory(const struct cgroups *g, const struct hv_machine *m, bool on, struct err *err)
{
	if (!limit_mb(g, m) || !g->dir[g->v2 ? CPU : MEMORY])
		return 0;
	return put_limit(g, on ? limit_bytes(g, m) : 0, err);
}

/* Shares decide how much is protected from reclaim: a quarter for low, half for normal, all for high. */
static int apply_memory(const struct cgroups *g, const struct hv_machine *m, struct err *err)
{
	const struct vm_entitlement e = entitlement_of(g, NULL);
	const uint64_t shares = e.memory_shares ?: m->memory.shares ?: 10 * m->memory_mb;
	const uint64_t share = min_u64(max_u64(shares / 20, e.memory_protected_mb), m->memory_mb) * MIB;
	const uint64_t reserved = m->memory.reservation * MIB;
	const char *dir = g->dir[g->v2 ? CPU : MEMORY];
	int r;

	if (!g->v2) { /* at the limit the VM waits for memory; it is not killed */
		r = put_text(dir, "memory.oom_control", "1", err);
		if (!r)
			r = put_limit(g, limit_bytes(g, m), err);
		if (!r)
			r = put(dir, "memory.soft_limit_in_bytes", max_u64(share, reserved), "0", err);
		return r;
	}
	r = put_limit(g, limit_bytes(g, m), err);
	if (!r)
		r = protect(g, "memory.min", "MemoryMin", reserved, err);
	if (!r)
		r = protect(g, "memory.low", "MemoryLow", share, err);
	return r;
}

static bool is_set(const struct hv_allocation *a)
{
	return a->shares || a->reservation || a->limit;
}

static int set_up_cpu(struct cgroups *g, struct err *err)
{
	const int r = create(g, CPU, err);

	return r ? r : apply_cpu(g, err);
}

static int set_up_memory(struct cgroups *g, const struct hv_machine *m, struct err *err)
{
	const int r = create(g, g->v2 ? CPU : MEMORY, err);

	return r ? r : apply_memory(g, m, err);
}

int cgroups_apply(struct cgroups *g, const struct hv_machine *m, struct err *err)
{
	bool is_entitled;
	int r = 0;

	(void)entitlement_of(g, &is_entitled);
	pthread_mutex_lock(&mutex);
	g->v2 = is_v2();
	g->cpu = m->cpu;
	g->cpu.shares = m->cpu.shares ?: 1000ull * m->cpus;
	if (g->v2 || is_entitled || g->dir[CPU] || is_set(&m->cpu))
		r = set_up_cpu(g, err);
	if (!r && (g->v2 || is_entitled || g->dir[MEMORY] || is_set(&m->memory)))
		r = set_up_memory(g, m, err);
	pthread_mutex_unlock(&mutex);
	if (r && (is_set(&m->cpu) || is_set(&m->memory))) {
		err_wrap(err, "cannot apply the sched.* settings; start the VM as root, or remove them");
		return r;
	}
	if (r && *g->scope)
		log_warn("hv", "the VM runs without its default shares: %s", err->msg);
	return 0;
}

int cgroups_open(const struct cgroups *g, int fd[2], struct err *err)
{
	char path[PATH_MAX];

	for (size_t i = 0; i < ARRAY_LEN(g->dir); i++)
		if (g->dir[i] &&
		    (fd[i] = open(path_format(path, "%s/cgroup.procs", g->dir[i]), O_WRONLY | O_CLOEXEC)) < 0)
			return err_sys(err, errno, "cannot open %s", path);
	return 0;
}

static int enter(const struct cgroups *g, size_t which, pid_t pid, struct err *err)
{
	return g->dir[which] ? put(g->dir[which], "cgroup.procs", (uint64_t)pid, "", err) : 0;
}

int cgroups_add(const struct cgroups *g, pid_t pid, struct err *err)
{
	int r = 0;

	pthread_mutex_lock(&mutex);
	for (size_t i = 0; i < ARRAY_LEN(g->dir) && !r; i++)
		r = enter(g, i, pid, err);
	pthread_mutex_unlock(&mutex);
	return r;
}

/* ---- the entitlement ---- */

void cgroups_entitle(struct cgroups *g, const json_t *given, unsigned parts)
{
	struct vm_entitlement e;

	codec_view(&vm_entitlement_codec, given, &e);
	pthread_mutex_lock(&entitlement_mutex);
	if (parts & CGROUPS_CPU) {
		g->is_entitled = given != NULL;
		g->entitlement.cpu_shares = e.cpu_shares;
		g->entitlement.cpu_limit_mhz = e.cpu_limit_mhz;
	}
	if (parts & CGROUPS_MEMORY) {
		g->entitlement.memory_shares = e.memory_shares;
		g->entitlement.memory_limit_mb = e.memory_limit_mb;
		g->entitlement.memory_protected_mb = e.memory_protected_mb;
	}
	pthread_mutex_unlock(&entitlement_mutex);
}

bool cgroups_memory_differs(const struct cgroups *g, const json_t *given)
{
	const struct vm_entitlement now = entitlement_of(g, NULL);
	struct vm_entitlement e;

	codec_view(&vm_entitlement_codec, given, &e);
	return e.memory_shares != now.memory_shares || e.memory_limit_mb != now.memory_limit_mb ||
	       e.memory_protected_mb != now.memory_protected_mb;
}

json_t *cgroups_entitlement(const struct cgroups *g)
{
	bool is_entitled;
	const struct vm_entitlement e = entitlement_of(g, &is_entitled);

	return is_entitled || e.memory_shares ? codec_encode(&vm_entitlement_codec, &e) : NULL;
}

int cgroups_update_cpu(struct cgroups *g, pid_t pid, struct err *err)
{
	bool is_new;
	int r;

	pthread_mutex_lock(&mutex);
	is_new = !g->dir[CPU];
	r = g->removed ? 0 : set_up_cpu(g, err);
	if (!r && is_new)
		r = enter(g, CPU, pid, err);
	pthread_mutex_unlock(&mutex);
	return r;
}

int cgroups_update_memory(struct cgroups *g, const struct hv_machine *m, pid_t pid, struct err *err)
{
	bool is_new;
	int r;

	pthread_mutex_lock(&mutex);
	is_new = !g->dir[MEMORY];
	r = set_up_memory(g, m, err);
	if (!r && is_new)
		r = enter(g, MEMORY, pid, err);
	pthread_mutex_unlock(&mutex);
	return r;
}

int cgroups_begin_guest(struct cgroups *g, pid_t pid, struct err *err)
{
	g->guest_has_begun = true;
	return entitlement_of(g, NULL).cpu_limit_mhz ? cgroups_update_cpu(g, pid, err) : 0;
}

void cgroups_remove(struct cgroups *g)
{
	pthread_mutex_lock(&mutex);
	g->removed = true;
	for (size_t i = 0; i < ARRAY_LEN(g->dir); i++) {
		if (g->dir[i])
			(void)rmdir(g->dir[i]);
		mem_free(g->dir[i]);
		g->dir[i] = NULL;
	}
	pthread_mutex_unlock(&mutex);
}
