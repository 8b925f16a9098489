/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The capacity of this host, and whether another VM fits. */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include "vmops/private.h"

#define UNKNOWN_CPU_MHZ 2000u

struct claim {
	const char *vmx;
	uint64_t size_mb, reserved_mb, reserved_mhz;
	bool keeps_size; /* it stays on this host, and needs no more memory than it has */
	bool asks_pool;	 /* false: its pool has admitted it before */
};

/* Reads "NAME : NUMBER" from a file in /proc. */
static uint64_t proc_value(const char *path, const char *name)
{
	char text[4096];
	const char *line = strstr(read_text(path, text, sizeof(text)), name);

	return line && strchr(line, ':') ? strtoull(strchr(line, ':') + 1, NULL, 10) : 0;
}

char *vm_host_name(char name[HOST_NAME_MAX + 1])
{
	if (gethostname(name, HOST_NAME_MAX + 1))
		*name = '\0';
	return name;
}

json_t *vm_host_capacity(void)
{
	char name[HOST_NAME_MAX + 1], khz[32];
	uint64_t mhz;
	json_t *host = json_object();

	read_text("/sys/devices/system/cpu/cpu0/cpufreq/cpuinfo_max_freq", khz, sizeof(khz));
	js_str(host, "name", vm_host_name(name));
	js_u64(host, "cpus", (uint64_t)sysconf(_SC_NPROCESSORS_ONLN));
	mhz = strtoull(khz, NULL, 10) / 1000 ?: proc_value("/proc/cpuinfo", "cpu MHz");
	js_u64(host, "cpu_mhz", mhz ?: UNKNOWN_CPU_MHZ);
	js_u64(host, "memory_bytes", proc_value("/proc/meminfo", "MemTotal") << 10);
	js_u64(host, "memory_available_bytes", proc_value("/proc/meminfo", "MemAvailable") << 10);
	js_u64(host, "swap_bytes", proc_value("/proc/meminfo", "SwapTotal") << 10);
	js_u64(host, "swap_free_bytes", proc_value("/proc/meminfo", "SwapFree") << 10);
	return host;
}

static int check_reservation(json_t *running, const char *member, uint64_t wanted, uint64_t unreserved,
			     const char *unit, const char *key, struct err *err)
{
	const char *vmx;
	json_t *status;

	json_object_foreach(running, vmx, status)
		unreserved -= min_u64(js_number(status, member), unreserved);
	if (wanted > unreserved)
		return err_set(err, ERR_REFUSED,
			       "cannot reserve %llu %s: this host has %llu unreserved; lower %s, or stop another VM",
			       (unsigned long long)wanted, unit, (unsigned long long)unreserved, key);
	return 0;
}

/* By .vmx: what VMs need that are being started or changed.  A claim lasts while its file is locked. */
static json_t *read_claims(const char *dir)
{
	json_auto_t *names = list_directory(dir);
	json_t *claims = json_object(), *name;
	char path[PATH_MAX];
	size_t i;

	json_array_foreach(names, i, name) {
		FD_AUTO int fd = open(path_format(path, "%s/%s", dir, json_string_value(name)), O_RDONLY | O_CLOEXEC);
		json_t *claim;

		if (fd < 0 || !flock(fd, LOCK_SH | LOCK_NB))
			(void)unlink(path);
		else if ((claim = json_loadfd(fd, 0, NULL)) != NULL)
			json_object_set_new(claims, js_string(claim, "vmx"), claim);
	}
	return claims;
}

static json_t *encode_claim(const struct claim *claim)
{
	json_t *record = json_object();

	js_str(record, "vmx", claim->vmx);
	js_u64(record, "memory_bytes", claim->size_mb * MIB);
	js_bool(record, VM_MEMBER_ADMITTED, true);
	if (claim->reserved_mb)
		js_u64(record, "memory_reservation_mb", claim->reserved_mb);
	if (claim->reserved_mhz)
		js_u64(record, "cpu_reservation_mhz", claim->reserved_mhz);
	return record;
}

static int write_claim(const char *dir, const json_t *record, int *fd, struct err *err)
{
	char path[PATH_MAX];

	*fd = mkostemp(path_format(path, "%s/XXXXXX", dir), O_CLOEXEC);
	if (*fd < 0 || flock(*fd, LOCK_EX) || json_dumpfd(record, *fd, 0))
		return err_sys(err, errno, "cannot write %s", path);
	return 0;
}

static int check_claim(const struct vm_env *env, const struct claim *claim, json_t *others, struct err *err)
{
	json_auto_t *host = vm_host_capacity();
	const struct vm_host_memory memory = vm_memory_of_host(host, vm_memory_overcommit(env));
	const uint64_t total_mb = js_number(host, "memory_bytes") / MIB;
	const unsigned long long limit = memory.capacity_mb + memory.overcommit_mb;
	const unsigned long long left = limit - min_u64(limit, vm_memory_promised_mb(others));
	const unsigned long long needed = vm_memory_footprint_mb(claim->size_mb);
	int r;

	if (needed > left && !claim->keeps_size)
		return err_set(
			err, ERR_REFUSED,
			"the VM needs %llu MB of memory with its overhead, but the host has only %llu of %llu MB "
			"left; stop another VM, or add swap and use '%s'",
			needed, left, limit, vm_memory_overcommit_command(env));
	r = check_reservation(others, "memory_reservation_mb", claim->reserved_mb,
			      total_mb - min_u64(total_mb, VM_LEAST_HOST_RESERVE_MB), "MB of memory", "sched.mem.min",
			      err);
	if (r)
		return r;
	return check_reservation(others, "cpu_reservation_mhz", claim->reserved_mhz,
				 js_number(host, "cpus") * js_number(host, "cpu_mhz"), "MHz of CPU", "sched.cpu.min",
				 err);
}

/* A refusal may rest on another host's report from before a stop. */
static int check_pool(const struct vm_env *env, const char *vmx, json_t *record, json_t *claims, struct err *err)
{
	const int r = vm_pools_admit(env, vmx, record, claims, err);

	if (!r || !env->cluster)
		return r;
	env->cluster->fetch_vms();
	return vm_pools_admit(env, vmx, record, claims, err);
}

/* The claims are read first: a VM whose claim has ended is then among those that run. */
static int take_claim(const struct vm_env *env, const struct claim *claim, int *fd, struct err *err)
{
	json_auto_t *claims = NULL, *others = NULL, *record = encode_claim(claim);
	FD_AUTO int lock = -1;
	char dir[PATH_MAX];
	int r = vm_make_private_dir(path_format(dir, "%s/claims", env->control_dirs[0]), err);

	if (r)
		return r;
	lock = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (lock < 0 || flock(lock, LOCK_EX))
		return err_sys(err, errno, "cannot lock %s", dir);
	claims = read_claims(dir);
	others = vm_running(env);
	json_object_update_recursive(others, claims);
	json_object_del(others, claim->vmx);
	r = check_claim(env, claim, others, err);
	if (!r && claim->asks_pool)
		r = check_pool(env, claim->vmx, record, claims, err);
	if (r)
		return r;
	return write_claim(dir, record, fd, err);
}

int vm_check_memory(const struct vm_env *env, uint64_t mb, struct err *err)
{
	json_auto_t *host = vm_host_capacity();
	const uint64_t swap = vm_memory_overcommit(env) > 100 ? js_number(host, "swap_free_bytes") : 0;
	const unsigned long long available = (js_number(host, "memory_available_bytes") + swap) / MIB;

	if (mb > available)
		return err_set(err, ERR_REFUSED,
			       "the VM needs %llu MB of memory, but only %llu MB are available; choose another host",
			       (unsigned long long)mb, available);
	return 0;
}

int vm_check_size(const struct hv_machine *m, struct err *err)
{
	json_auto_t *host = vm_host_capacity();
	const uint64_t most_mb = js_number(host, "memory_bytes") / MIB + js_number(host, "swap_bytes") / MIB;

	if (m->memory_mb > most_mb)
		return err_set(err, ERR_REFUSED,
			       "the VM has %llu MB of memory, but this host has only %llu MB with swap; lower it "
			       "with 'hv set --memory'",
			       (unsigned long long)m->memory_mb, (unsigned long long)most_mb);
	return 0;
}

/* Otherwise one small VM could reserve a whole host.  A VM that has started may move to slower CPUs. */
static int check_cpu_reservation(const struct hv_machine *m, struct err *err)
{
	json_auto_t *host = m->cpu.reservation ? vm_host_capacity() : NULL;
	const unsigned long long most_mhz = m->cpus * js_number(host, "cpu_mhz");

	if (m->cpu.reservation <= most_mhz)
		return 0;
	return err_set(err, ERR_REFUSED,
		       "cannot reserve %llu MHz of CPU: the VM has %llu with its vCPUs; lower sched.cpu.min",
		       (unsigned long long)m->cpu.reservation, most_mhz);
}

static int admit(const struct vm_env *env, const struct hv_machine *m, struct claim claim, int *claim_fd,
		 struct err *err)
{
	const int r = vm_check_size(m, err);

	if (r)
		return r;
	if ((m->cpu.limit && m->cpu.limit < m->cpu.reservation) ||
	    (m->memory.limit && m->memory.limit < m->memory.reservation))
		return err_set(
			err, ERR_INVALID,
			"a reservation of the VM exceeds its limit; correct the sched.*.min and sched.*.max settings");
	claim.vmx = m->vmx_path;
	claim.size_mb = m->memory_mb;
	claim.reserved_mb = m->memory.reservation;
	claim.reserved_mhz = m->cpu.reservation;
	return take_claim(env, &claim, claim_fd, err);
}

int vm_admit(const struct vm_env *env, const struct hv_machine *m, int *claim_fd, struct err *err)
{
	return admit(env, m, (struct claim){ 0 }, claim_fd, err);
}

int vm_admit_start(const struct vm_env *env, const struct hv_machine *m, int *claim_fd, struct err *err)
{
	const int r = check_cpu_reservation(m, err);

	return r ? r : admit(env, m, (struct claim){ .asks_pool = true }, claim_fd, err);
}

int vm_admit_change(const struct vm_env *env, const struct hv_machine *m, const struct hv_machine *changed,
		    int *claim_fd, struct err *err)
{
	const bool grows = changed->memory_hot_add && changed->memory_mb > m->memory_mb;
	int r = grows ? vm_check_memory(env, changed->memory_mb - m->memory_mb, err) : 0;

	if (!r && changed->cpu.reservation > m->cpu.reservation)
		r = check_cpu_reservation(changed, err);
	if (r || (!grows && !changed->cpu.reservation && !changed->memory.reservation))
		return r;
	return admit(env, changed, (struct claim){ .keeps_size = !grows, .asks_pool = true }, claim_fd, err);
}

int vm_admit_size(const struct vm_env *env, const char *vmx, uint64_t mb, int *claim_fd, struct err *err)
{
	return take_claim(env, &(struct claim){ .vmx = vmx, .size_mb = mb }, claim_fd, err);
}
