/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The capacity of this host, and whether another VM fits. */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include "vmops/private.h"

#define HOST_MEMORY_MB 256u /* cannot be reserved by VMs */
#define UNKNOWN_CPU_MHZ 2000u

/* Reads "NAME : NUMBER" from a file in /proc. */
static uint64_t proc_value(const char *path, const char *name)
{
	char text[4096];
	const char *line = strstr(read_text(path, text, sizeof(text)), name);

	return line && strchr(line, ':') ? strtoull(strchr(line, ':') + 1, NULL, 10) : 0;
}

json_t *vm_host_capacity(void)
{
	char name[HOST_NAME_MAX + 1] = "", khz[32];
	json_t *host = json_object();

	(void)gethostname(name, sizeof(name) - 1);
	read_text("/sys/devices/system/cpu/cpu0/cpufreq/cpuinfo_max_freq", khz, sizeof(khz));
	js_str(host, "name", name);
	js_u64(host, "cpus", (uint64_t)sysconf(_SC_NPROCESSORS_ONLN));
	js_u64(host, "cpu_mhz", strtoull(khz, NULL, 10) / 1000 ?: proc_value("/proc/cpuinfo", "cpu MHz") ?: UNKNOWN_CPU_MHZ);
	js_u64(host, "memory_bytes", proc_value("/proc/meminfo", "MemTotal") << 10);
	js_u64(host, "memory_available_bytes", proc_value("/proc/meminfo", "MemAvailable") << 10);
	js_u64(host, "swap_bytes", proc_value("/proc/meminfo", "SwapTotal") << 10);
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

int vm_admit(const struct vm_env *env, const struct hv_machine *m, int *lock_fd, struct err *err)
{
	json_auto_t *host = vm_host_capacity(), *running = NULL;
	const uint64_t memory_mb = js_number(host, "memory_bytes") / MIB,
		       most_mb = memory_mb + js_number(host, "swap_bytes") / MIB;
	char dir[PATH_MAX];
	int r;

	if (m->memory_mb > most_mb)
		return err_set(err, ERR_REFUSED,
			       "the VM has %llu MB of memory, but this host has only %llu MB with swap; lower it "
			       "with 'hv set --memory'",
			       (unsigned long long)m->memory_mb, (unsigned long long)most_mb);
	if (!m->cpu.reservation && !m->memory.reservation)
		return 0;
	if ((m->cpu.limit && m->cpu.limit < m->cpu.reservation) ||
	    (m->memory.limit && m->memory.limit < m->memory.reservation))
		return err_set(
			err, ERR_INVALID,
			"a reservation of the VM exceeds its limit; correct the sched.*.min and sched.*.max settings");
	r = vm_make_private_dir(path_format(dir, "%s/vm", env->control_dirs[0]), err);
	if (r)
		return r;
	*lock_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (*lock_fd < 0 || flock(*lock_fd, LOCK_EX))
		return err_sys(err, errno, "cannot lock %s", dir);
	running = vm_running(env);
	json_object_del(running, m->vmx_path);
	r = check_reservation(running, "memory_reservation_mb", m->memory.reservation,
			      memory_mb - min_u64(memory_mb, HOST_MEMORY_MB), "MB of memory", "sched.mem.min", err);
	return r
		       ?: check_reservation(running, "cpu_reservation_mhz", m->cpu.reservation,
					    js_number(host, "cpus") * js_number(host, "cpu_mhz"), "MHz of CPU",
					    "sched.cpu.min", err);
}
