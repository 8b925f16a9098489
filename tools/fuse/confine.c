/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "tools/fuse/confine.h"

#include <errno.h>
#include <linux/capability.h>
#include <linux/dm-ioctl.h>
#include <linux/fiemap.h>
#include <linux/fs.h>
#include <linux/loop.h>
#include <linux/netlink.h>
#include <linux/watchdog.h>
#include <sched.h>
#include <scsi/sg.h>
#include <seccomp.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/checked.h"
#include "snapshot/snapshot.h"

#define FUSE_DEVICE_IOCTLS 229
#define OWN_IOCTL_MASK 0xffc0u /* those of a mounted datastore; loop devices have the lower numbers of that type */
#define NAMESPACES \
	(CLONE_NEWNS | CLONE_NEWCGROUP | CLONE_NEWUTS | CLONE_NEWIPC | CLONE_NEWUSER | CLONE_NEWPID | CLONE_NEWNET)
#ifdef __s390__
#define CLONE_FLAGS_ARGUMENT 1
#else
#define CLONE_FLAGS_ARGUMENT 0
#endif
#ifndef __has_feature
#define __has_feature(feature) 0
#endif

static const unsigned capabilities[] = {
	CAP_CHOWN,	  /* sockets and files for other users */
	CAP_DAC_OVERRIDE, /* likewise */
	CAP_FOWNER,	  /* likewise */
	CAP_IPC_LOCK,	  /* locked memory */
	CAP_KILL,	  /* fencing a process of this host */
	CAP_SYS_ADMIN,	  /* unmounting, multipath tables, resizing a partition */
	CAP_SYS_NICE,	  /* the priority of heartbeats and queues */
	CAP_SYS_PTRACE,	  /* sharing the watchdog, and looking at clients in /proc */
	CAP_SYS_RAWIO,	  /* ATS and reservations */
};

/*
 * A name that this architecture or libseccomp does not have is skipped.  clone3 is absent because a filter cannot read
 * its flags; after ENOSYS, the C library uses the older form of a call.
 */
static const char *const calls[] = {
	/* descriptors */
	"read readv pread64 preadv preadv2 write writev pwrite64 pwritev pwritev2 lseek close close_range dup dup2",
	"dup3 fcntl flock fsync fdatasync syncfs sync_file_range sync_file_range2 fallocate ftruncate fadvise64",
	"copy_file_range pipe pipe2 eventfd2 memfd_create",
	"poll ppoll select pselect6 epoll_create1 epoll_ctl epoll_wait epoll_pwait epoll_pwait2",
	"io_setup io_destroy io_submit io_cancel io_getevents io_pgetevents",
	"io_uring_setup io_uring_enter io_uring_register",
	/* files */
	"open openat openat2 stat lstat fstat newfstatat statx statfs fstatfs access faccessat faccessat2 getdents64",
	"readlink readlinkat getcwd chdir fchdir mkdir mkdirat rmdir unlink unlinkat rename renameat renameat2 umask",
	"chmod fchmod fchmodat fchmodat2 chown lchown fchown fchownat symlink symlinkat utimensat umount2",
	/* sockets */
	"bind listen accept accept4 connect shutdown getsockname getpeername getsockopt setsockopt",
	"sendto sendmsg sendmmsg recvfrom recvmsg",
	/* memory */
	"brk mmap munmap mremap mprotect madvise msync mlock munlock mlockall munlockall",
	/* threads, signals and time */
	"futex set_robust_list set_tid_address rseq exit exit_group restart_syscall getpriority setpriority getcpu",
	"sched_yield sched_getaffinity sched_getparam sched_getscheduler sched_setscheduler sched_get_priority_min",
	"sched_get_priority_max rt_sigaction rt_sigprocmask rt_sigreturn rt_sigtimedwait rt_sigsuspend sigaltstack",
	"tkill tgkill clock_gettime clock_getres clock_nanosleep nanosleep gettimeofday time",
	/* this process and others */
	"getpid getppid gettid getpgrp getuid geteuid getresuid getgid getegid getresgid getgroups getrlimit prlimit64",
	"getrusage getrandom uname sysinfo kill pidfd_open pidfd_send_signal pidfd_getfd",
	/* lunette-backup-reader, multipathd and dmsetup; libfuse runs umount where /etc/mtab is a file */
	"fork vfork execve wait4 waitid setpgid setuid arch_prctl prctl",
#if __SIZEOF_LONG__ == 4
	"_llseek _newselect fcntl64 ftruncate64 fadvise64_64 arm_fadvise64_64 arm_sync_file_range stat64 lstat64",
	"fstat64 fstatat64 statfs64 fstatfs64 chown32 lchown32 fchown32 send recv mmap2 sigreturn ugetrlimit waitpid",
	"getuid32 geteuid32 getgid32 getegid32 setuid32 set_thread_area set_tls futex_time64 ppoll_time64",
	"pselect6_time64 utimensat_time64 rt_sigtimedwait_time64 clock_gettime64 clock_nanosleep_time64",
#elif defined(__powerpc64__)
	"_llseek _newselect statfs64 fstatfs64 send recv",
#endif
#if defined(__SANITIZE_ADDRESS__) || __has_feature(address_sanitizer)
	"ptrace getdents", /* the leak check stops the threads */
#endif
};

static const unsigned ioctl_types[] = { _IOC_TYPE(SG_IO), _IOC_TYPE(BLKDISCARD), DM_IOCTL, WATCHDOG_IOCTL_BASE,
					FUSE_DEVICE_IOCTLS };
/* The resolver uses the last three. */
static const unsigned long ioctls[] = { FICLONERANGE, FS_IOC_FIEMAP, LOOP_GET_STATUS64,
					FIONREAD,     SIOCGIFINDEX,  SIOCGIFNAME };
static const unsigned socket_families[] = { AF_UNIX, AF_INET, AF_INET6 };

int confine_capabilities(bool uses_reserved_ports, struct err *err)
{
	struct __user_cap_header_struct header = { .version = _LINUX_CAPABILITY_VERSION_3 };
	struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3] = { 0 };
	uint64_t kept = 0;

	for (size_t i = 0; i < ARRAY_LEN(capabilities); i++)
		kept |= 1ull << capabilities[i];
	if (uses_reserved_ports)
		kept |= 1ull << CAP_NET_BIND_SERVICE;
	/* This needs CAP_SETPCAP.  Without it, no_new_privs alone keeps a program from regaining the others. */
	for (unsigned long capability = 0; capability < 64; capability++)
		if (!(kept >> capability & 1))
			(void)prctl(PR_CAPBSET_DROP, capability, 0ul, 0ul, 0ul);
	if (syscall(SYS_capget, &header, sets))
		return err_sys(err, errno, "cannot read the capabilities of this process");
	for (size_t i = 0; i < ARRAY_LEN(sets); i++) {
		const uint32_t mask = (uint32_t)(kept >> 32 * i);

		sets[i].effective &= mask;
		sets[i].permitted &= mask;
		sets[i].inheritable &= mask;
	}
	if (syscall(SYS_capset, &header, sets))
		return err_sys(err, errno, "cannot drop the capabilities of this process");
	return 0;
}

static int allow_names(scmp_filter_ctx filter, const char *names)
{
	char name[32];
	int r = 0;

	for (int length; !r && sscanf(names, "%31s%n", name, &length) == 1; names += length) {
		const int call = seccomp_syscall_resolve_name(name);

		if (call != __NR_SCMP_ERROR)
			r = seccomp_rule_add(filter, SCMP_ACT_ALLOW, call, 0);
	}
	return r;
}

static int allow_if(scmp_filter_ctx filter, int call, unsigned argument, uint32_t mask, uint64_t value)
{
	return seccomp_rule_add(filter, SCMP_ACT_ALLOW, call, 1, SCMP_CMP(argument, SCMP_CMP_MASKED_EQ, mask, value));
}

static int allow_ioctls(scmp_filter_ctx filter)
{
	int r = allow_if(filter, SCMP_SYS(ioctl), 1, OWN_IOCTL_MASK, SNAP_IOC_MAP & OWN_IOCTL_MASK);

	for (size_t i = 0; i < ARRAY_LEN(ioctl_types) && !r; i++)
		r = allow_if(filter, SCMP_SYS(ioctl), 1, _IOC_TYPEMASK << _IOC_TYPESHIFT,
			     ioctl_types[i] << _IOC_TYPESHIFT);
	for (size_t i = 0; i < ARRAY_LEN(ioctls) && !r; i++)
		r = allow_if(filter, SCMP_SYS(ioctl), 1, UINT32_MAX, ioctls[i]);
	return r;
}

/* Netlink lists the host's addresses. */
static int allow_sockets(scmp_filter_ctx filter)
{
	int r = allow_if(filter, SCMP_SYS(socketpair), 0, UINT32_MAX, AF_UNIX);

	for (size_t i = 0; i < ARRAY_LEN(socket_families) && !r; i++)
		r = seccomp_rule_add(filter, SCMP_ACT_ALLOW, SCMP_SYS(socket), 1,
				     SCMP_A0(SCMP_CMP_EQ, socket_families[i], 0));
	if (r)
		return r;
	return seccomp_rule_add(filter, SCMP_ACT_ALLOW, SCMP_SYS(socket), 2, SCMP_A0(SCMP_CMP_EQ, AF_NETLINK, 0),
				SCMP_A2(SCMP_CMP_EQ, NETLINK_ROUTE, 0));
}

static int load_filter(scmp_filter_ctx filter)
{
	int r = seccomp_attr_set(filter, SCMP_FLTATR_CTL_TSYNC, 1);

	if (!r)
		r = seccomp_attr_set(filter, SCMP_FLTATR_ACT_BADARCH, SCMP_ACT_ERRNO(ENOSYS));
	for (size_t i = 0; i < ARRAY_LEN(calls) && !r; i++)
		r = allow_names(filter, calls[i]);
	if (!r)
		r = allow_if(filter, SCMP_SYS(clone), CLONE_FLAGS_ARGUMENT, NAMESPACES, 0);
	if (!r)
		r = allow_ioctls(filter);
	if (!r)
		r = allow_sockets(filter);
	if (r)
		return r;
	return seccomp_load(filter);
}

int confine_system_calls(struct err *err)
{
	scmp_filter_ctx filter = seccomp_init(SCMP_ACT_ERRNO(ENOSYS));
	const int r = filter ? load_filter(filter) : -ENOMEM;

	seccomp_release(filter);
	if (r)
		return err_set(err, ERR_UNSUPPORTED,
			       "cannot restrict the system calls of this process: %s; "
			       "use a kernel with CONFIG_SECCOMP_FILTER",
			       strerror(-r));
	return 0;
}
