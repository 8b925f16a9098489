/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* vmfs-fuse, mount.vmfs: mount a volume. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <malloc.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <syslog.h>
#include <unistd.h>

#ifdef HAVE_CONFIG_H
#include "config.h"
#endif
#ifdef HAVE_SYSTEMD
#include <systemd/sd-daemon.h>
#endif
#include "common/copy/copier.h"
#include "common/log_queue.h"
#include "common/process.h"
#include "common/resident.h"
#include "common/scope.h"
#include "common/str.h"
#include "fsck/fsck.h"
#include "tools/fuse/confine.h"
#include "tools/fuse/fuse_cli.h"
#include "tools/lib/rescue_out.h"

#define DAEMON_NICE (-10)
#define SLICE "lunette_datastores.slice"        /* at the top, because a parent would cap its protection */
#define PROTECTED_BYTES (256u << 20)            /* for all daemons together */

/* The status for the caller: mount(8) knows 1 usage, 32 failure. */
static int exit_code(const struct fuse_cli *c, int status)
{
	if (!c->as_mount || status == EXIT_OK)
		return status;
	if (status == EXIT_INCOMPLETE)
		return EXIT_OK;
	return status == EXIT_USAGE ? 1 : 32;
}

/* ---- logging ---- */

static void sink(void *ctx, enum log_level level, const char *module, const char *line)
{
	static const int prio[] = { LOG_ERR, LOG_WARNING, LOG_INFO, LOG_DEBUG };
	const struct fuse_cli *c = ctx;

	if (c->to_syslog)
		syslog(prio[level], "%s: %s", module, line);
	if (!c->to_syslog || (c->ready_fd >= 0 && level <= LOG_LVL_WARN))
		fprintf(stderr, "%s: %s: %s: %s\n", c->prog, log_level_to_str(level), module, line);
}

/* ---- the daemon ---- */

/* Tell the parent how it went; on success let go of the terminal. */
static void tell_parent(struct fuse_cli *c, int status)
{
	unsigned char b = (unsigned char)status;

	log_queue_flush();
	if (c->ready_fd < 0)
		return;
	if ((status == EXIT_OK || status == EXIT_INCOMPLETE) && !c->foreground) {
		int null = open("/dev/null", O_RDWR | O_CLOEXEC);

		for (int fd = 0; fd < 3 && null >= 0; fd++)
			dup2(null, fd);
		if (null > 2)
			close(null);
	}
	if (write(c->ready_fd, &b, 1) != 1)
		log_warn("mount", "the process that waits for the mount is gone");
	close(c->ready_fd);
	c->ready_fd = -1;
}

static void on_ready(void *ctx)
{
	struct fuse_cli *c = ctx;
	struct err err;

	if (confine_system_calls(&err))
		log_warn("mount", "%s", err.msg);
	if (c->pidfile) {
		FILE *f = fopen(c->pidfile, "we");

		if (!f || fprintf(f, "%d\n", (int)getpid()) < 0)
			log_error("mount", "%s: %s", c->pidfile, strerror(errno));
		if (f)
			fclose(f);
	}
#ifdef HAVE_SYSTEMD
	sd_notifyf(0, "READY=1\nMAINPID=%d\nSTATUS=%s is mounted on %s", (int)getpid(),
		   c->devices[0], c->mountpoint);
#endif
	log_info("mount", "%s is mounted on %s%s", c->devices[0], c->mountpoint,
		 c->ro ? ", read-only" : "");
	tell_parent(c, c->mounted_status);
}

/* May this failure be answered by mounting read-only, when nothing was asked for? */
static bool try_read_only(const struct err *e)
{
	return e->cause == ERR_FOREIGN_HOST || e->cause == ERR_READ_ONLY ||
	       e->cause == ERR_REFUSED || e->errnum == ENOSPC ||
	       e->cause == ERR_UNSUPPORTED || e->errnum == EROFS || e->errnum == EACCES;
}

/* A bad sector that costs no file anything need not stop a read-only mount. */
static bool open_lossless_view(struct fuse_cli *c, struct vmfs_fs **fs)
{
	if (fsck_view_open(&c->source, fs, NULL))
		return false;
	if (!fsck_view_result(*fs)->num_losses)
		return true;
	(void)vmfs_close(*fs, NULL);
	return false;
}

static void report_losses(struct fuse_cli *c, struct vmfs_fs *fs)
{
	json_auto_t *report = json_object();

	c->mounted_status = mnt_rescue_report(fs, "/", report, NULL) ? EXIT_INCOMPLETE : rescue_out_summary(c->prog, report, 0);
	if (c->ro && vmfs_is_overlaid(fs)) {
		fuse_complain(c, "reads of the overlapped area fail; --salvage lists its files, and reads them");
		c->mounted_status = EXIT_INCOMPLETE;
	}
}

/* After the failure @err.  With rw, only a volume that needs its adoption is mounted so. */
static int fall_back_to_reading(struct fuse_cli *c, struct vmfs_fs **fs, int failure, struct err *err)
{
	const struct vmfs_open_params read_only = { .cache_bytes = c->op.cache_bytes };
	const struct err cause = *err;
	struct vmfs_fs_info info;
	int r;

	if (c->adoption == ADOPT_YES || c->mp.qemu_locks || !try_read_only(err))
		return failure;
	err_clear(err);
	r = mnt_volume_open(&c->source, &read_only, c->control_dirs, fs, err);
	if (!r)
		vmfs_get_info(*fs, &info);
	if (c->rw && (r || !info.needs_adoption)) {
		if (!r)
			(void)vmfs_close(*fs, NULL);
		*err = cause;
		return failure;
	}
	fuse_complain(c, "%s", cause.msg);
	if (cause.cause == ERR_FOREIGN_HOST)
		fuse_complain(c, "if that host is permanently off, run: vmfs-fsck --release-hosts %s", c->devices[0]);
	fuse_complain(c, "mounting read-only");
	c->ro = true;
	return r;
}

static int open_volume(struct fuse_cli *c, struct vmfs_fs **fs, struct err *err)
{
	int r;

	c->op.flags = c->ro ? 0 : VMFS_OPEN_RDWR | VMFS_OPEN_WAIT_FULL | c->sharing | (c->no_unmap ? 0 : VMFS_OPEN_UNMAP);
	if (!c->ro && c->adoption == ADOPT_YES)
		c->op.flags |= VMFS_OPEN_ADOPT;
	r = mnt_volume_open(&c->source, &c->op, c->control_dirs, fs, err);
	if (r && !c->ro)
		r = fall_back_to_reading(c, fs, r, err);
	if (!copier_is_bad_data(r) || (c->source.flags & VMFS_SOURCE_SALVAGE))
		return r;
	if (r == -EIO && c->ro && open_lossless_view(c, fs)) {
		fuse_complain(c, "%s; mounting with salvage", err->msg);
		return 0;
	}
	snprintf(err->msg + strlen(err->msg), sizeof(err->msg) - strlen(err->msg), "; vmfs-fuse --salvage reads a damaged volume");
	return r;
}

static _Atomic bool quit;

static void on_quit(int sig)
{
	(void)sig;
	atomic_store(&quit, true);
}

/* While the end waits for a device that can't be reached or is full, a signal gives that up. */
static void let_quit(struct vmfs_fs *fs)
{
	struct sigaction sa = { .sa_handler = on_quit };
	sigset_t set;

	vmfs_quit_flag(fs, &quit);
	sigemptyset(&set);
	sigaddset(&set, SIGTERM);
	sigaddset(&set, SIGINT);
	sigaction(SIGTERM, &sa, NULL);
	sigaction(SIGINT, &sa, NULL);
	pthread_sigmask(SIG_UNBLOCK, &set, NULL);
}

/* No MemorySwapMax=0: a guest's page is charged to this scope if a disk read touches it first, and must stay swappable. */
static int enter_scope(const struct fuse_cli *c, struct err *err)
{
	char unit[SCOPE_NAME_MAX];
	int r = scope_enter("datastore", path_basename(c->mountpoint), SLICE, unit, err);

	if (!r)
		r = scope_set(unit, "MemoryMin", PROTECTED_BYTES, err);
	if (!r)
		r = scope_set(SLICE, "MemoryMin", PROTECTED_BYTES, err);
	return r;
}

static void prepare_process(struct fuse_cli *c)
{
	struct err err;

	log_init(sink, c, c->level);
	fd_raise_limit();               /* each exported disk needs about 20 */
	if (c->scope && scope_is_available() && enter_scope(c, &err))
		log_warn("mount", "%s", err.msg);
	if (confine_capabilities(c->is_share, &err))
		log_warn("mount", "%s", err.msg);
	/* A read-only mount has no lease, and a rescue view can be large. */
	if (!c->ro && resident_lock(&err))
		log_msg(geteuid() ? LOG_LVL_INFO : LOG_LVL_WARN, "mount", "%s", err.msg);
	log_queue_start(sink, c);
	log_init(log_queue_put, NULL, c->level);
}

static int serve(struct fuse_cli *c)
{
	struct vmfs_fs *fs = NULL;
	struct err err;
	int r, status = EXIT_OK;

	err_clear(&err);
	prepare_process(c);
	r = c->is_share ? fuse_open_share(c, &fs, &err) : open_volume(c, &fs, &err);
	if (!r) {
		struct err close_err;

		err_clear(&close_err);
		report_losses(c, fs);
		r = mnt_run(fs, &c->mp, &err);
		/* once the volume is closed, the file may be that of the next process */
		if (c->pidfile)
			unlink(c->pidfile);
		let_quit(fs);
		if (vmfs_close(fs, &close_err) && !r) {
			r = -EIO;
			err = close_err;
		}
	}
	if (r) {
		status = cli_err_status(&err);
		if (c->to_syslog)
			syslog(LOG_ERR, "%s", err.msg);
		fuse_complain(c, "%s", err.msg[0] ? err.msg : err_cause_text(err.cause));
	}
#ifdef HAVE_SYSTEMD
	sd_notify(0, "STOPPING=1");
#endif
	tell_parent(c, status ? status : EXIT_FAILED);
	return status ? status : c->mounted_status;
}

/* All machines of the host wait for this process, and it never computes for long: it goes before them, where we may.
 * Not where the scheduler groups by sessions: there it has as much as a whole machine anyway, and the queues of
 * exported disks, which have their machine's priority, would go before it with the rest. */
static void go_first(void)
{
	if (setpriority(PRIO_PROCESS, 0, DAEMON_NICE))
		log_debug("mount", "priority: %s", strerror(errno));
	/* The guests' memory that it maps counts as its own, but killing it frees none of that. */
	(void)proc_set_oom_score(getpid(), -1000);
}

/* The parent waits until the mount is usable, or isn't going to be. */
int fuse_start(struct fuse_cli *c, int *pidp)
{
	unsigned char status = EXIT_FAILED;
	int p[2];
	pid_t pid;

	if (pipe2(p, O_CLOEXEC)) {
		fuse_complain(c, "pipe: %s", strerror(errno));
		return EXIT_FAILED;
	}
	fflush(NULL);
	pid = fork();
	if (pid < 0) {
		fuse_complain(c, "fork: %s", strerror(errno));
		close(p[0]);
		close(p[1]);
		return EXIT_FAILED;
	}
	if (pid > 0) {
		close(p[1]);
		while (read(p[0], &status, 1) < 0 && errno == EINTR)
			;
		close(p[0]);
		*pidp = (int)pid;
		return status;
	}
	close(p[0]);
	c->ready_fd = p[1];
	if (!c->foreground) {
		setsid();
		go_first();
		openlog("vmfs-fuse", LOG_PID, LOG_DAEMON);
		c->to_syslog = true;
	}
	if (chdir("/"))
		fuse_complain(c, "/: %s", strerror(errno));
	_exit(serve(c));
}

static void absolute(const char **name)
{
	char *cwd, *abs = NULL;

	if (!*name || (*name)[0] == '/')
		return;
	cwd = getcwd(NULL, 0);
	if (cwd && asprintf(&abs, "%s/%s", cwd, *name) > 0)
		*name = abs;
	free(cwd);
}

/* Names must not depend on the working directory, which a daemon leaves. */
int fuse_absolute_names(struct fuse_cli *c)
{
	struct stat st;
	char *p = realpath(c->mountpoint, NULL);

	if (!p || stat(p, &st) || !S_ISDIR(st.st_mode)) {
		fuse_complain(c, "mount point %s: %s", c->mountpoint, strerror(p ? ENOTDIR : errno));
		return EXIT_FAILED;
	}
	c->mountpoint = p;
	for (int i = 0; i < c->ndevs; i++) {
		if (c->is_share || bio_is_url(c->devices[i]))
			continue;
		p = realpath(c->devices[i], NULL);
		if (!p) {
			fuse_complain(c, "%s: %s", c->devices[i], strerror(errno));
			return EXIT_FAILED;
		}
		c->devices[i] = p;
	}
	absolute(&c->pidfile);
	absolute(&c->metrics);
	for (unsigned i = 0; i < LVM_MAX_DEVS; i++)
		absolute(&c->source.mapfiles[i]);
	c->mp.metrics = c->metrics;
	c->mp.mountpoint = c->mountpoint;
	c->mp.fsname = c->devices[0];
	if (bio_is_url(c->devices[0])) {
		static char name[512];          /* everybody can read it */

		bio_url_name(c->devices[0], name, sizeof(name));
		c->mp.fsname = name;
	}
	c->mp.kernel_options = c->kernel_opts;
	c->mp.control_dir = c->control_dirs[0];
	c->mp.sysroot = c->source.root;
	c->mp.debug = c->debug;
	c->mp.ready = on_ready;
	c->mp.ending = let_quit;
	c->mp.ctx = c;
	return EXIT_OK;
}

int main(int argc, char **argv)
{
	static struct fuse_cli c;
	const char *slash = argc > 0 ? strrchr(argv[0], '/') : NULL;
	struct err err;
	int r, pid;

	c.prog = slash ? slash + 1 : argc > 0 ? argv[0] : "vmfs-fuse";
	c.as_mount = strncmp(c.prog, "mount.", 6) == 0;
	c.unmount = strncmp(c.prog, "umount.", 7) == 0;
	c.level = LOG_LVL_INFO;
	c.ready_fd = -1;
	mallopt(M_ARENA_MAX, 4);        /* one per thread would keep what each once needed */
	bio_hide_secrets(argc, argv);
	r = fuse_parse(&c, argc, argv);
	if (r)
		return exit_code(&c, r);
	if (c.unmount)
		log_init(sink, &c, c.level);
	if (c.volumes)
		return c.unmount ? fuse_unmount_volumes(&c) : fuse_mount_volumes(&c);
	if (c.unmount) {
		err_clear(&err);
		if (mnt_unmount(c.mountpoint, c.lazy, c.control_dirs, &err)) {
			fuse_complain(&c, "%s", err.msg);
			return exit_code(&c, EXIT_FAILED);
		}
		return EXIT_OK;
	}
	r = fuse_absolute_names(&c);
	if (r || c.fake)
		return exit_code(&c, r);
	r = c.foreground ? serve(&c) : fuse_start(&c, &pid);
	return exit_code(&c, r);
}
