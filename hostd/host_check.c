/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* hv host check: whether this host is set up to run VMs well. */
#include <string.h>
#include <sys/timex.h>
#include <unistd.h>

#include "common/huge.h"
#include "common/process.h"
#include "common/scope.h"
#include "hostd/private.h"
#include "hostd/storage/storage.h"

#define WAIT_ONLINE "systemd-networkd-wait-online"
#define PROBE_TIMEOUT_S 20u

static enum vm_verdict warn_unless(bool good)
{
	return good ? VM_VERDICT_OK : VM_VERDICT_WARNING;
}

static char *read_line(const char *path, char text[256])
{
	read_text(path, text, 256);
	text[strcspn(text, "\n")] = '\0';
	return text;
}

static void check_tools(struct vm_call *c, enum hv_accel accel)
{
	struct err err;

	if (hv_vmport_check_kvm(accel, NULL))
		vm_finding(c, VM_VERDICT_WARNING, "VMware Tools", HV_VMPORT_KVM_REMEDY,
			   "cannot reach this host through KVM");
	else if (hv_vmport_probe(&err))
		vm_finding(c, VM_VERDICT_WARNING, "VMware Tools", "until then, guests need qemu-guest-agent", "%s",
			   err.msg);
	else if (accel == HV_ACCEL_KVM)
		vm_finding(c, VM_VERDICT_OK, "VMware Tools", NULL, "are answered");
}

static void check_emulated_disks(struct vm_call *c)
{
	struct err err;

	if (hv_blkio_probe(NULL, &err))
		vm_finding(c, VM_VERDICT_WARNING, "emulated disks",
			   "use Debian 13 with the package qemu-block-extra, or give busy VMs virtio disks",
			   "a SCSI, SATA or NVMe disk has at most %u requests in flight: %s", VHOST_DRIVER_DEPTH,
			   err.msg);
	else
		vm_finding(c, VM_VERDICT_OK, "emulated disks", NULL, "use QEMU's libblkio driver");
}

static void check_qemu(struct vm_call *c)
{
	char model[HV_CPU_MODEL_MAX];
	struct err err;

	if (hv_cpu_newest(HV_ACCEL_AUTO, NULL, model, &err)) {
		vm_finding(c, VM_VERDICT_ERROR, "QEMU", "install the package qemu-system-x86", "%s", err.msg);
		return;
	}
	vm_finding(c, VM_VERDICT_OK, "CPU model", NULL, "the newest that this host supports is %s", model);
	if (hv_confinement_probe(vm_confined_uid(), &err))
		vm_finding(c, VM_VERDICT_ERROR, "QEMU", "correct its permissions, or take its directory out of PATH",
			   "no VM can start: %s", err.msg);
}

static void check_kvm(struct vm_call *c)
{
	struct err err;
	const bool has_kvm = !hv_kvm_probe(&err);

	if (!has_kvm)
		vm_finding(c, VM_VERDICT_ERROR, "KVM",
			   "enable VT-x or AMD-V in the firmware and load kvm_intel or kvm_amd; "
			   "in a VM, enable nested virtualization",
			   "guests are emulated, which is slow: %s", err.msg);
	else
		vm_finding(c, VM_VERDICT_OK, "KVM", NULL, "runs guest code");
	check_qemu(c);
	check_tools(c, has_kvm ? HV_ACCEL_KVM : HV_ACCEL_TCG);
	check_emulated_disks(c);
	if (access("/dev/vhost-net", F_OK))
		vm_finding(c, VM_VERDICT_WARNING, "vhost-net", "run 'modprobe vhost_net'",
			   "is missing, so virtio NICs are slower");
}

static void check_huge_pages(struct vm_call *c)
{
	FD_AUTO int tmpfs = huge_tmpfs(geteuid());
	const char *remedy, *obstacle = huge_obstacle(tmpfs, &remedy);

	vm_finding(c, warn_unless(!obstacle), "huge pages", remedy, "guest memory %s%s",
		   obstacle ? "gets none: " : "gets transparent huge pages", obstacle ?: "");
}

static void check_cgroups(struct vm_call *c)
{
	char text[256];
	const bool v2 = *read_line("/sys/fs/cgroup/cgroup.controllers", text);
	const char *cpu = strstr(text, "cpu ");

	if (!v2)
		vm_finding(c, VM_VERDICT_WARNING, "cgroups", "boot with systemd.unified_cgroup_hierarchy=1",
			   "without cgroup v2, memory reservations are only soft limits");
	else
		vm_finding(
			c, warn_unless(cpu && strstr(text, "memory")), "cgroups",
			"enable the controllers cpu and memory; remove cgroup_disable from the kernel's command line",
			"version 2 with the controllers %s", text);
	vm_finding(c, warn_unless(scope_is_available()), "systemd",
		   "run the host under systemd, and this command as root", "VMs and datastores get %s",
		   scope_is_available() ? "scopes of their own" : "no scopes, and are not shut down with the host");
}

static void check_clocks(struct vm_call *c)
{
	struct timex state = { 0 };
	const bool synchronized = adjtimex(&state) >= 0 && !(state.status & STA_UNSYNC);
	char source[256];

	read_line("/sys/devices/system/clocksource/clocksource0/current_clocksource", source);
	vm_finding(c, warn_unless(synchronized), "time",
		   "install chrony or systemd-timesyncd; guests, logs and certificates depend on the time",
		   "the clock is %ssynchronized", synchronized ? "" : "not ");
	vm_finding(
		c, warn_unless(strcmp(source, "tsc") == 0 || strcmp(source, "kvm-clock") == 0), "clock source",
		"update the firmware, and see 'dmesg | grep -i tsc'; without a stable TSC, guests read the time slowly",
		"%s", *source ? source : "unknown");
}

static void check_system_disk(struct vm_call *c)
{
	struct vm_state_disk disk;

	if (!vm_state_disk_examine(c->env, VM_STATE_DISK_PERCENT, &disk))
		return;
	vm_finding(c, disk.failing ? VM_VERDICT_ERROR : warn_unless(!disk.low), "system disk",
		   "free space on it, and check that it is writable", "%s has %llu MiB free%s", c->env->state_dir,
		   (unsigned long long)(disk.free_bytes >> 20), disk.failing ? "; settings cannot be saved" : "");
}

static bool succeeds(const char *program, const char *first, const char *second)
{
	const char *const argv[] = { program, first, second, NULL };

	return !proc_run_within(argv, PROBE_TIMEOUT_S, NULL, 0, NULL);
}

/* The unit is active if it has succeeded at this boot, perhaps with other options. */
static void check_wait_online(struct vm_call *c)
{
	if (!scope_is_available() || !succeeds("systemctl", "is-enabled", WAIT_ONLINE))
		return;
	if (succeeds("systemctl", "is-active", WAIT_ONLINE))
		return;
	if (succeeds("/lib/systemd/" WAIT_ONLINE, "--timeout", "2"))
		return;
	vm_finding(c, VM_VERDICT_WARNING, "boot", "run 'systemctl disable " WAIT_ONLINE "'",
		   WAIT_ONLINE " times out, which delays storage and VMs by two minutes");
}

static int op_check(struct vm_call *c)
{
	check_kvm(c);
	check_huge_pages(c);
	check_cgroups(c);
	vm_memory_check_host(c);
	check_clocks(c);
	check_system_disk(c);
	check_wait_online(c);
	vm_check_luns(c);
	hostd_check_networks(c);
	hostd_check_setup(c);
	return 0;
}

static const struct vm_op operations[] = {
	{ .name = "host.check",
	  .summary = "check KVM, clocks and LUNs, and name the missing steps of the set-up\n\n"
		     "Examines the LUNs of the mounted datastores, and DEVICE.  Writes only to the LUN of --spare.",
	  .args = VM_ARGS({ "device", VM_ARG_DEVICE, VM_ARG_OPERAND | VM_ARG_LOCAL, "DEVICE", NULL },
			  { "spare", VM_ARG_DEVICE, VM_ARG_LOCAL, "DEVICE",
			    "try ATS, reservations and UNMAP on this blank LUN" },
			  VM_HOST_OPTION),
	  .flags = VM_OP_STANDALONE | VM_OP_API | VM_OP_ADMIN | VM_OP_UNHURRIED,
	  .host = VM_HOST_NAMED,
	  .run = op_check },
};
VM_REGISTER(operations)
