/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Confines QEMU and swtpm.  They run as a user of their own and receive the VM's files as descriptors.  Landlock
 * also hides the files that every user may read, such as those of other VMs.
 */
#include <fcntl.h>
#include <linux/landlock.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/process.h"
#include "common/str.h"
#include "hv-core/engine/engine.h"

#define ACCESS_ALL ((LANDLOCK_ACCESS_FS_MAKE_SYM << 1) - 1)
#define ACCESS_READ (LANDLOCK_ACCESS_FS_EXECUTE | LANDLOCK_ACCESS_FS_READ_FILE | LANDLOCK_ACCESS_FS_READ_DIR)
#define ACCESS_DEVICE (LANDLOCK_ACCESS_FS_READ_FILE | LANDLOCK_ACCESS_FS_WRITE_FILE)
#define ACCESS_TMPFS \
	(ACCESS_DEVICE | LANDLOCK_ACCESS_FS_MAKE_REG | LANDLOCK_ACCESS_FS_MAKE_SOCK | LANDLOCK_ACCESS_FS_REMOVE_FILE)

struct confinement {
	const struct hv_managed *managed;
	int ruleset;
	gid_t kvm_group; /* 0: none */
};

static void allow_fd(int ruleset, int fd, uint64_t access)
{
	const struct landlock_path_beneath_attr rule = { .allowed_access = access, .parent_fd = fd };

	if (fd >= 0)
		(void)syscall(SYS_landlock_add_rule, ruleset, LANDLOCK_RULE_PATH_BENEATH, &rule, 0);
}

static void allow(int ruleset, const char *path, uint64_t access)
{
	FD_AUTO int fd = open(path, O_PATH | O_CLOEXEC);

	allow_fd(ruleset, fd, access);
}

static int create_ruleset(const char *path, int tmpfs)
{
	static const char *const system_dirs[] = { "/usr", "/bin", "/lib", "/lib64", "/etc", "/proc", "/sys" };
	static const char *const devices[] = { "/dev/null", "/dev/urandom", "/dev/kvm" };
	const struct landlock_ruleset_attr attr = { .handled_access_fs = ACCESS_ALL };
	const int ruleset = (int)syscall(SYS_landlock_create_ruleset, &attr, sizeof(attr), 0);
	MEM_AUTO char *own_dir = strchr(path, '/') ? path_dirname(path) : NULL;

	if (ruleset < 0) {
		log_warn("hv", "this kernel has no Landlock, so %s can read the files that every user can read",
			 path_basename(path));
		return -1;
	}
	for (size_t i = 0; i < ARRAY_LEN(system_dirs); i++)
		allow(ruleset, system_dirs[i], ACCESS_READ);
	for (size_t i = 0; i < ARRAY_LEN(devices); i++)
		allow(ruleset, devices[i], ACCESS_DEVICE);
	allow_fd(ruleset, tmpfs, ACCESS_TMPFS);
	allow(ruleset, "/etc/resolv.conf", LANDLOCK_ACCESS_FS_READ_FILE); /* may be a link into /run */
	/* A QEMU in PREFIX/bin has its modules and firmware under PREFIX. */
	if (own_dir && strlen(own_dir) > 4 && strcmp(path_basename(own_dir), "bin") == 0)
		own_dir[strlen(own_dir) - 4] = '\0';
	if (own_dir)
		allow(ruleset, own_dir, ACCESS_READ);
	return ruleset;
}

/* Runs between fork and exec, so it uses plain system calls. */
static int enter(const void *ctx)
{
	const struct confinement *c = ctx;
	const uid_t id = c->managed->uid;

	for (size_t i = 0; i < ARRAY_LEN(c->managed->cgroup_fd); i++)
		if (c->managed->cgroup_fd[i] > 0 && write(c->managed->cgroup_fd[i], "0", 1) < 0)
			return -1;
	if (!id)
		return 0;
	if (syscall(SYS_setgroups, c->kvm_group != 0, &c->kvm_group) || syscall(SYS_setresgid, id, id, id) ||
	    syscall(SYS_setresuid, id, id, id) || prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
		return -1;
	return c->ruleset < 0 ? 0 : (int)syscall(SYS_landlock_restrict_self, c->ruleset, 0);
}

int confined_spawn(const struct proc_params *params, const struct hv_managed *managed, int tmpfs, pid_t *pid,
		   struct err *err)
{
	/* Without privileges, a search could find another program than the one that the caller has examined. */
	MEM_AUTO char *path = proc_which(params->argv[0]);
	FD_AUTO int ruleset = managed && managed->uid ? create_ruleset(path ?: params->argv[0], tmpfs) : -1;
	struct confinement c = { .managed = managed, .ruleset = ruleset };
	struct proc_params p = *params;
	struct stat kvm;
	int r;

	if (!stat("/dev/kvm", &kvm))
		c.kvm_group = kvm.st_gid;
	p.path = path;
	p.setup = managed ? enter : NULL;
	p.ctx = &c;
	/* A VM must not outlive the process that controls it. */
	p.death_signal = managed ? SIGKILL : SIGTERM;
	r = proc_spawn(&p, pid, err);
	if (r == -EACCES && managed && managed->uid)
		return err_set(err, ERR_REFUSED,
			       "cannot run %s without privileges; install it where every user can read and execute it",
			       path ?: params->argv[0]);
	return r;
}

int hv_confinement_probe(uid_t uid, struct err *err)
{
	FD_AUTO int null = open("/dev/null", O_WRONLY | O_CLOEXEC);
	const char *const argv[] = { hv_qemu_program(), "-version", NULL };
	const struct proc_params params = { .argv = argv, .stdio = { [STDOUT_FILENO] = null, [STDERR_FILENO] = null } };
	pid_t pid;
	int r;

	if (null < 0)
		return err_sys(err, errno, "cannot open /dev/null");
	r = confined_spawn(&params, &(struct hv_managed){ .uid = uid }, -1, &pid, err);
	if (!r)
		proc_kill(pid);
	return r;
}
