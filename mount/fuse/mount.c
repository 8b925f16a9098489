/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A mount from beginning to end. */
#include "mount/fuse/locks.h"
#include "mount/fuse/unmounter.h"
#include "mount/state/exports.h"
#include "mount/state/stats.h"
#include "mount/state/views.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/sysmacros.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "common/log.h"
#include "common/mem.h"
#include "vmfs/lvm/volume.h"

#define DEFAULT_READAHEAD_KB 256u       /* the device is read ahead of by ourselves */
#define TICK_SECONDS 2

static void op_init(void *userdata, struct fuse_conn_info *conn)
{
	struct mnt *m = userdata;
	unsigned want = FUSE_CAP_ASYNC_READ | FUSE_CAP_ASYNC_DIO | FUSE_CAP_PARALLEL_DIROPS |
			FUSE_CAP_READDIRPLUS | FUSE_CAP_READDIRPLUS_AUTO |
			FUSE_CAP_ATOMIC_O_TRUNC | FUSE_CAP_EXPORT_SUPPORT;

	if (m->p.writeback_cache && !m->info.read_only)
		want |= FUSE_CAP_WRITEBACK_CACHE;
	else
		m->p.writeback_cache = false;
	if (!atomic_load(&m->uncached) && !m->shared)
		want |= FUSE_CAP_CACHE_SYMLINKS;
	/* With this, the kernel asks for expired attributes before it reads from its cache. */
	if (m->info.read_only || (atomic_load(&m->uncached) && !m->shared))
		want |= FUSE_CAP_AUTO_INVAL_DATA;
	if (m->shared && !m->info.read_only)
		want |= FUSE_CAP_FLOCK_LOCKS;
	if (m->p.qemu_locks)
		want |= FUSE_CAP_POSIX_LOCKS;
	conn->want = conn->capable & want;
	if (!(conn->want & FUSE_CAP_WRITEBACK_CACHE))
		m->p.writeback_cache = false;
	conn->max_write = MNT_MAX_IO;
	conn->max_read = MNT_MAX_IO;
	conn->max_readahead = MNT_MAX_IO;
	conn->max_background = m->p.qemu_locks ? 512 : 64;      /* writes that wait for another host count too */
	conn->congestion_threshold = 48;
	conn->time_gran = 1000000000;           /* the format keeps seconds */
}

static void op_destroy(void *userdata)
{
	struct mnt *m = userdata;

	atomic_store(&m->destroyed, true);
}

static void on_usr1(int sig)
{
	(void)sig;
}

/* The signals that the main thread waits for are blocked everywhere. */
static void signals_init(sigset_t *set)
{
	struct sigaction sa;

	memset(&sa, 0, sizeof(sa));
	sa.sa_handler = on_usr1;                /* without SA_RESTART: it interrupts */
	sigaction(SIGUSR1, &sa, NULL);
	sa.sa_handler = SIG_IGN;
	sigaction(SIGPIPE, &sa, NULL);
	sigemptyset(set);
	sigaddset(set, SIGTERM);
	sigaddset(set, SIGINT);
	sigaddset(set, SIGHUP);
	sigaddset(set, SIGUSR2);
	pthread_sigmask(SIG_BLOCK, set, NULL);
}

static int session_new(struct mnt *m, struct err *err)
{
	struct fuse_args args = FUSE_ARGS_INIT(0, NULL);
	struct fuse_lowlevel_ops ops;
	char opt[4096];
	int r = 0;

	memset(&ops, 0, sizeof(ops));
	ops.init = op_init;
	ops.destroy = op_destroy;
	mnt_ops_names(&ops);
	mnt_ops_dir(&ops);
	mnt_ops_file(&ops);
	/* a comma in the device's name would end it */
	snprintf(opt, sizeof(opt), "-ofsname=%s", m->p.fsname ? m->p.fsname : "vmfs");
	for (char *c = opt; *c; c++)
		if (*c == ',' || *c == '\\')
			*c = ':';
	r |= fuse_opt_add_arg(&args, "vmfs-fuse");
	r |= fuse_opt_add_arg(&args, opt);
	r |= fuse_opt_add_arg(&args, "-osubtype=vmfs");
	snprintf(opt, sizeof(opt), "-omax_read=%u", MNT_MAX_IO);
	r |= fuse_opt_add_arg(&args, opt);
	r |= fuse_opt_add_arg(&args, m->info.read_only ? "-oro" : "-orw");
	if (!m->p.no_default_permissions)
		r |= fuse_opt_add_arg(&args, "-odefault_permissions");
	if (m->p.allow_other)
		r |= fuse_opt_add_arg(&args, "-oallow_other");
	if (m->p.debug)
		r |= fuse_opt_add_arg(&args, "-odebug");
	if (m->p.kernel_options && m->p.kernel_options[0]) {
		snprintf(opt, sizeof(opt), "-o%s", m->p.kernel_options);
		r |= fuse_opt_add_arg(&args, opt);
	}
	if (!r)
		m->se = fuse_session_new(&args, &ops, sizeof(ops), m);
	fuse_opt_free_args(&args);
	if (!m->se)
		return err_set(err, ERR_INVALID, "FUSE session: unknown mount option in \"%s\"",
			       m->p.kernel_options ? m->p.kernel_options : "");
	/* A client that sees the mount point must find the socket. */
	r = m->p.control_dir ? ctl_server_listen(m, &m->ctl, err) : 0;
	if (r)
		return r;
	if (m->p.control_dir)
		bio_budget_share_paths(m->p.control_dir);
	if (fuse_session_mount(m->se, m->p.mountpoint)) {
		int e = errno;

		return err_sys(err, e ? e : EIO, "mounting on %s", m->p.mountpoint);
	}
	return 0;
}

/* ---- what this process asks of its own mount ---- */

/*
 * The kernel doesn't let go, not even of who is being killed, until a request that was sent is answered; and
 * a process that was killed answers none, but keeps its channel open until all its threads have
 * ended.  So it would stay for ever, with its locks, and no other host could take over.  Therefore a
 * child asks, which has no channel: *@ask returns 0 or an errno there, and may do nothing but system calls.
 */
static int ask_from_child(struct mnt *m, int (*ask)(const struct mnt *m))
{
	int result = EIO, fd[2], status;
	pid_t pid;

	if (pipe2(fd, O_CLOEXEC))
		return errno;
	pid = fork();
	if (pid == 0) {
		if (fd[1] != 3)
			dup2(fd[1], 3);
		close_range(4, ~0u, 0);
		result = ask(m);
		_exit(write(3, &result, sizeof(result)) != sizeof(result));
	}
	if (pid < 0)
		result = errno;
	close(fd[1]);
	while (pid > 0 && read(fd[0], &result, sizeof(result)) < 0 && errno == EINTR)
		;
	close(fd[0]);
	while (pid > 0 && waitpid(pid, &status, 0) < 0 && errno == EINTR)
		;
	return result;
}

/* Opening the root shows that requests are served.  Then the kernel's read-ahead, which the protocol can
 * only lower, is raised where we may. */
static int open_root(const struct mnt *m)
{
	unsigned kb = m->p.readahead_kb ? m->p.readahead_kb : DEFAULT_READAHEAD_KB;
	char path[128], text[16];
	struct statx st;
	int fd, len;

	fd = open(m->p.mountpoint, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd < 0)
		return errno;
	if (statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &st))
		return errno;
	snprintf(path, sizeof(path), "/sys/class/bdi/%u:%u/read_ahead_kb", st.stx_dev_major,
		 st.stx_dev_minor);
	fd = open(path, O_WRONLY | O_CLOEXEC);
	if (fd < 0)
		return 0;
	len = snprintf(text, sizeof(text), "%u", kb);
	(void)!write(fd, text, (size_t)len);    /* without it, it stays as it is */
	return 0;
}

static int first_request(struct mnt *m, struct err *err)
{
	int e = ask_from_child(m, open_root);

	return e ? err_sys(err, e, "mounted on %s, but it can't be read", m->p.mountpoint) : 0;
}

/* Pages that were changed through mmap. */
static int sync_pages(const struct mnt *m)
{
	int fd = open(m->p.mountpoint, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	return fd < 0 || syncfs(fd) ? errno : 0;
}

static void inval_inode(struct mnt *m, fuse_ino_t ino)
{
	fuse_lowlevel_notify_inval_inode(m->se, ino, 0, 0);
}

/* Mappings and splice(2) use the kernel's pages without asking, so those of open files must expire. */
static void drop_pages_of_open_files(struct mnt *m)
{
	MEM_AUTO fuse_ino_t *inos = NULL;
	size_t n = 0;

	pthread_mutex_lock(&m->mtx);
	for (const struct handle *h = m->handles; h; h = h->next)
		n++;
	inos = mem_calloc(n + 1, sizeof(*inos));
	n = 0;
	for (const struct handle *h = m->handles; h && inos; h = h->next)
		inos[n++] = node_ino(h->node);
	pthread_mutex_unlock(&m->mtx);
	for (size_t i = 0; i < n; i++)
		inval_inode(m, inos[i]);
}

/* A read-only mount holds no lock: it caches only while nobody else writes (design.md, rule 2). */
static void watch(struct mnt *m)
{
	const bool others = vmfs_others_may_write(m->fs);

	if (atomic_exchange(&m->uncached, others) == others) {
		if (others)
			drop_pages_of_open_files(m);
		return;
	}
	log_info("mount", "%s", others ? "another host uses the volume: nothing is cached from now on" :
					 "no heartbeat has changed for a lease: caching is on");
	if (others)
		nodes_each(m, inval_inode);
}

/* Returns when the mount is gone or a signal asks for the end. */
static void wait_end(struct mnt *m, const sigset_t *set)
{
	const struct timespec period = { .tv_sec = TICK_SECONDS };

	for (;;) {
		int sig = sigtimedwait(set, NULL, &period);

		if (sig > 0 && m->p.ending)
			m->p.ending(m->fs);
		if (sig == SIGUSR2) {
			log_info("mount", "%s: unmounted", m->p.mountpoint);
			return;
		}
		if (sig > 0) {
			log_info("mount", "%s: ending on signal %d", m->p.mountpoint, sig);
			ask_from_child(m, sync_pages);
			return;
		}
		mnt_loop_tick(m);
		if (m->info.read_only)
			watch(m);
	}
}

static bool is_mounted(struct mnt *m)
{
	struct pollfd channel = { .fd = fuse_session_fd(m->se) };

	return channel.fd >= 0 && poll(&channel, 1, 0) != 1;
}

static void mnt_fini(struct mnt *m, struct mnt_unmounter *unmounter)
{
	bool mounted = false;

	metrics_stop(m->metrics);
	ctl_server_stop(m->ctl);
	mnt_health_stop(m->health);
	exports_end(m->exports);
	mem_free(m->health);
	vmfs_set_turn_ops(m->fs, NULL, NULL);
	if (m->se) {
		vmfs_refuse_waits(m->fs, true);
		mnt_loop_stop(m);
		mnt_yield_stop(m);
		vmfs_refuse_waits(m->fs, false);
		reader_stop(m);         /* its channel would keep the connection */
		mnt_views_collect(m, true);
		mounted = is_mounted(m);
		fuse_session_unmount(m->se);
		fuse_session_destroy(m->se);
		m->se = NULL;
	}
	mnt_unmounter_finish(unmounter, mounted);
	while (m->handles)
		mnt_file_release(m, m->handles);
	while (m->dirhandles)
		mnt_dir_release(m, m->dirhandles);
	ra_close(m->ra);
	nodes_fini(m);
	pthread_mutex_destroy(&m->mtx);
	pthread_mutex_destroy(&m->serving_mtx);
	pthread_cond_destroy(&m->cond);
	stats_free(m->stats);
	mem_free(m);
}

static int mnt_init(struct mnt *m, struct err *err)
{
	struct vmfs_inode *root;
	pthread_condattr_t ca;

	nodes_init(&m->nodes);
	pthread_mutex_init(&m->mtx, NULL);
	pthread_mutex_init(&m->serving_mtx, NULL);
	pthread_condattr_init(&ca);
	pthread_condattr_setclock(&ca, CLOCK_MONOTONIC);
	pthread_cond_init(&m->cond, &ca);
	pthread_condattr_destroy(&ca);
	m->main = pthread_self();
	vmfs_get_info(m->fs, &m->info);
	m->shared = m->info.shared;
	if (m->info.read_only && vmfs_others_may_write(m->fs))
		atomic_store(&m->uncached, true);
	if (vmfs_iget(m->fs, VMFS_ROOT_ID, 0, &root, err)) {
		err_wrap(err, "%s: root directory",
			 m->info.share.url ?: bio_info(vmfs_volume_dev(vmfs_get_volume(m->fs), 0))->name);
		return -EIO;
	}
	if (!node_learn(m, root, VMFS_ROOT_ID, ROOT_GENERATION, NULL))
		return err_set(err, ERR_NOMEM, "root directory");
	return ra_open(&m->ra, err);
}

int mnt_run(struct vmfs_fs *fs, const struct mnt_params *params, struct err *err)
{
	struct mnt *m = mem_zalloc(sizeof(*m));
	struct mnt_unmounter unmounter = { 0 };
	sigset_t set;
	int r;

	if (!m)
		return err_set(err, ERR_NOMEM, "mount");
	m->fs = fs;
	m->p = *params;
	signals_init(&set);
	r = mnt_init(m, err);
	if (!r)
		r = stats_new(&m->stats, err);
	if (!r)
		r = mnt_unmounter_start(&unmounter, m->p.mountpoint, err);
	if (!r)
		r = session_new(m, err);
	if (!r)
		r = reader_start(m, err);
	if (!r)
		r = mnt_loop_start(m, err);
	if (!r && !m->info.read_only)
		mnt_share_start(m);
	if (!r && m->p.yield_locks)
		r = mnt_yield_start(m, err);
	if (!r)
		r = first_request(m, err);
	if (!r)
		r = exports_new(m, &m->exports, err);
	if (!r && m->ctl)
		r = ctl_server_start(m->ctl, err);
	if (!r && m->p.metrics)
		r = metrics_start(m, m->p.metrics, &m->metrics, err);
	if (!r) {
		if (m->p.ready)
			m->p.ready(m->p.ctx);
		wait_end(m, &set);
	}
	mnt_fini(m, &unmounter);
	return r;
}
