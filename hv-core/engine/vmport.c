/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Preloads the library through which QEMU carries the messages of VMware Tools. */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/mem.h"
#include "common/process.h"
#include "common/str.h"
#include "config.h"
#include "hv-core/engine/engine.h"
#include "vmtools/vmtools.h"

#define LIBRARY "lunette-vmport.so"
#define MAX_LIBRARY_BYTES (4u << 20)
#define KVM_PARAMETER "/sys/module/kvm/parameters/enable_vmware_backdoor"
#define PROBE_TIMEOUT_MS 30000

int hv_vmport_check_kvm(enum hv_accel accel, struct err *err)
{
	FD_AUTO int fd = accel == HV_ACCEL_KVM ? open(KVM_PARAMETER, O_RDONLY | O_CLOEXEC) : -1;
	char value;

	if (accel != HV_ACCEL_KVM || (fd >= 0 && read(fd, &value, 1) == 1 && value == 'Y'))
		return 0;
	return err_set(err, ERR_UNSUPPORTED,
		       "KVM keeps the guest's programs from VMware's I/O port; " HV_VMPORT_KVM_REMEDY);
}

/* A confined QEMU may not be able to read the file itself. */
static int copy_library(int *fd, struct err *err)
{
	MEM_AUTO char *path = proc_find_helper(LIBRARY, LUNETTE_LIBEXECDIR), *data = NULL;
	size_t len;
	const int r = hv_read_file(path, MAX_LIBRARY_BYTES, &data, &len, err);

	if (r)
		return r;
	*fd = memfd_create(LIBRARY, MFD_CLOEXEC);
	return *fd < 0 || hv_write_all(*fd, data, len) ? err_sys(err, errno, "cannot load %s", path) : 0;
}

int hv_vmport_open(struct hv_vmport *v, int *link, struct err *err)
{
	int ends[2] = { -1, -1 };
	int r = copy_library(&v->fds[0], err);

	if (!r && socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends))
		r = err_sys(err, errno, "cannot open the channel of VMware Tools");
	if (r) {
		hv_vmport_close(v);
		return r;
	}
	*link = ends[0];
	v->fds[1] = ends[1];
	v->environment[0] = str_fmt("LD_PRELOAD=%s /proc/self/fd/%d", getenv("LD_PRELOAD") ?: "", v->fds[0]);
	v->environment[1] = str_fmt(VMTOOLS_LINK_VARIABLE "=%d", v->fds[1]);
	return 0;
}

void hv_vmport_close(struct hv_vmport *v)
{
	for (size_t i = 0; i < 2; i++) {
		fd_close(&v->fds[i]);
		mem_free(v->environment[i]);
		v->environment[i] = NULL;
	}
}

int hv_vmport_check_link(int link, struct err *err)
{
	struct vmtools_frame hello;

	if (recv(link, &hello, sizeof(hello), MSG_DONTWAIT) == sizeof(hello) && hello.type == VMTOOLS_HELLO &&
	    hello.sequence == VMTOOLS_LINK_VERSION)
		return 0;
	return err_set(err, ERR_UNSUPPORTED, "this QEMU lacks the symbols that " LIBRARY " needs; use Debian's build");
}

int hv_vmport_probe(struct err *err)
{
	const char *const argv[] = { hv_qemu_program(), "--version", NULL };
	FD_AUTO int link = -1, null = open("/dev/null", O_RDWR | O_CLOEXEC);
	struct hv_vmport v = { 0 };
	const struct proc_params p = { .argv = argv,
				       .stdio = { null, null, null },
				       .keep_fds = v.fds,
				       .n_keep_fds = 2,
				       .environment = v.environment };
	pid_t pid = 0;
	int r = hv_vmport_open(&v, &link, err);

	if (!r)
		r = proc_spawn(&p, &pid, err);
	hv_vmport_close(&v);
	if (r)
		return r;
	(void)fd_wait(link, PROBE_TIMEOUT_MS);
	proc_kill(pid);
	return hv_vmport_check_link(link, err);
}
