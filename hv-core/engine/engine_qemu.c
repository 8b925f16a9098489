/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The QEMU engine: one child process per machine, spoken to over QMP on a socket pair. */
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/pidfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/huge.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/process.h"
#include "hv-core/engine/engine.h"

#define GRACE_S 90u
#define TICK_MS 1000
#define MAX_FDS (HV_MAX_DRIVES + 2 * HV_NET_QUEUES_MAX * HV_MAX_NICS + HV_MAX_SERIALS + 14)

struct hv_instance {
	pid_t pid;
	int pidfd, errfd, stop_fd, tmpfs;
	bool reaped, kill_asked;
	int status;
	uint64_t deadline_ns;           /* 0: not asked to stop */
	unsigned grace_s;
	struct qmp *qmp;
	struct hv_run_opts opts;
	const char *vmx_path;
	struct hv_layout layout;
	struct firmware firmware;
	bool quit_sent, save_failed, full_reported;
	_Atomic bool restored;
	bool local_clock;               /* QEMU's clock is based on local time */
	int64_t clock_base_s;           /* or else on UTC plus this */
	_Atomic bool clock_set;
	_Atomic int64_t clock_offset_s;
	bool tpm_lost;                  /* not reported yet: swtpm also ends a moment before QEMU does */
	_Atomic bool disk_full;         /* QEMU paused the VM after ENOSPC */
	/* Set by QMP events; read after the QMP thread has ended. */
	bool by_guest, panicked;
	char reason[64];
	char tail[sizeof(((struct hv_exit *)0)->detail)];       /* of stderr */
	size_t tail_len;
	bool started;                   /* from then on, stderr also goes to the log */
	struct qemu_log log;
};

/* ---- probe ---------------------------------------------------------------------------------- */

static int probe(const struct hv_run_opts *opts, enum hv_accel *accel, char *why, size_t len,
		 struct err *err)
{
	struct err reason;
	int rc;

	(void)opts;
	if (why && len)
		why[0] = '\0';
	if (*accel == HV_ACCEL_TCG)
		return 0;
	rc = hv_kvm_probe(&reason);
	if (!rc) {
		*accel = HV_ACCEL_KVM;
		return 0;
	}
	if (*accel == HV_ACCEL_KVM) {
		rc = err_set(err, reason.cause, "%s", reason.msg);
		err_wrap(err, "KVM can't be used");
		return rc;
	}
	*accel = HV_ACCEL_TCG;
	if (why)
		(void)snprintf(why, len, "%s", reason.msg);
	return 0;
}

/* ---- start ---------------------------------------------------------------------------------- */

bool qemu_takes_direct_io(void *ctx, const char *path)
{
	int fd = open(path, O_RDONLY | O_DIRECT | O_CLOEXEC);

	(void)ctx;
	if (fd < 0)
		return errno != EINVAL;
	close(fd);
	return true;
}

struct fd_list {
	int fd[MAX_FDS];
	size_t n;
};

static void keep_open(struct fd_list *l, int fd)
{
	if (fd > 0)
		l->fd[l->n++] = fd;
}

static int open_file(void *ctx, const char *path, int flags, struct err *err)
{
	int fd = qemu_open_image(path, flags, err);

	keep_open(ctx, fd);
	return fd;
}

/* Leaves *@fd alone if no disk needs the library. */
static int copy_blkio_library(const struct hv_machine *m, int *fd, struct err *err)
{
	for (size_t k = 0; k < m->n_drives; k++)
		if (m->drives[k].blkio_fd)
			return qemu_copy_library(BLKIO_LIBRARY, fd, err);
	return 0;
}

/* @keep: the descriptors that were opened for QEMU; those of the caller are added. */
static int spawn(struct hv_instance *i, const struct hv_machine *m, char *const *argv, struct fd_list keep,
		 int blkio_library, const struct hv_lock *lock, struct err *err)
{
	const struct hv_vmport vmport = i->opts.managed ? i->opts.managed->vmport : (struct hv_vmport){ 0 };
	MEM_AUTO char *preload = qemu_preload_variable((const int[]){ vmport.fds[0], blkio_library }, 2);
	char *const environment[] = { preload, vmport.link_variable, NULL };
	/* Ctrl-C is for us, we pass it on as a power-down */
	struct proc_params p = { .argv = (const char *const *)argv, .own_group = !isatty(STDIN_FILENO),
				 .keep_fds = keep.fd, .environment = environment };
	int rc;

	if (!preload)
		return err_set(err, ERR_NOMEM, "environment");
	rc = fd_socketpair(&i->errfd, &p.stdio[STDERR_FILENO], err);
	if (rc)
		return rc;
	keep_open(&keep, i->opts.managed ? i->opts.managed->agent_fd : hv_lock_fd(lock));
	keep_open(&keep, i->opts.managed ? i->opts.managed->seed_fd : 0);
	keep_open(&keep, vmport.fds[0]);
	keep_open(&keep, vmport.fds[1]);
	keep_open(&keep, blkio_library);
	keep_open(&keep, i->tmpfs);
	for (unsigned k = 0; k < HV_BOOT_ROMS; k++)
		keep_open(&keep, i->firmware.rom_fd[k]);
	for (size_t k = 0; k < HV_MAX_FLOPPIES; k++)
		keep_open(&keep, i->firmware.floppy_fd[k]);
	for (size_t k = 0; k < m->n_drives; k++)
		keep_open(&keep, m->drives[k].vhost_fd ?: m->drives[k].blkio_fd ?: m->drives[k].nbd_fd);
	for (size_t k = 0; k < m->n_nics; k++) {
		for (unsigned q = 0; q < HV_NET_QUEUES_MAX; q++) {
			keep_open(&keep, m->nics[k].tap_fd[q]);
			keep_open(&keep, m->nics[k].vhost_fd[q]);
		}
		keep_open(&keep, m->nics[k].nat_fd[0]);
		keep_open(&keep, m->nics[k].nat_fd[1]);
	}
	for (size_t k = 0; k < HV_MAX_SERIALS; k++)
		keep_open(&keep, m->serials[k].fd);
	p.n_keep_fds = keep.n;
	rc = confined_spawn(&p, i->opts.managed, i->tmpfs, &i->pid, err);
	close(p.stdio[STDERR_FILENO]);
	if (rc)
		return rc;
	i->pidfd = pidfd_open(i->pid, 0);
	return i->pidfd < 0 ? err_sys(err, errno, "pidfd_open") : 0;
}

/* QEMU reports the distance from the base on its command line, also after a migration. */
static void note_clock(struct hv_instance *i, int64_t from_base)
{
	int64_t offset = from_base;

	offset += i->local_clock ? hv_local_offset(time(NULL) + from_base) : i->clock_base_s;
	if (offset < INT32_MIN || offset > INT32_MAX)
		return;
	i->clock_offset_s = offset;
	i->clock_set = true;
}

struct hv_clock_offset hv_instance_clock(const struct hv_instance *i)
{
	const bool known = i->clock_set;

	return (struct hv_clock_offset){ known, i->clock_offset_s };
}

static void on_event(void *ctx, const char *name, const json_t *data)
{
	const char *reason = json_string_value(json_object_get(data, "reason")) ?: "";
	struct hv_instance *i = ctx;

	if (strcmp(name, "SHUTDOWN") == 0) {
		i->by_guest = json_is_true(json_object_get(data, "guest"));
		(void)snprintf(i->reason, sizeof(i->reason), "%s", reason);
	}
	i->panicked |= strcmp(reason, "guest-panic") == 0;
	if (strcmp(name, "RESET") == 0)
		i->restored = false;
	if (strcmp(name, "RTC_CHANGE") == 0)
		note_clock(i, json_integer_value(json_object_get(data, "offset")));
	if (json_is_true(json_object_get(data, "nospace")))
		i->disk_full = true;
	if (i->opts.managed)
		i->opts.managed->event(i->opts.managed->ctx, name, data);
}

/* ---- the loop ------------------------------------------------------------------------------- */

/* Keep the last bytes of what QEMU wrote to stderr.  1: there may be more; 0: its end; -1: not now. */
static int read_stderr(struct hv_instance *i)
{
	char buf[512];
	ssize_t n = recv(i->errfd, buf, sizeof(buf), MSG_DONTWAIT);
	size_t len, over, cap = sizeof(i->tail) - 1;

	if (n <= 0)
		return n == 0 ? 0 : errno == EINTR ? 1 : -1;
	len = (size_t)n;
	if (i->started)
		qemu_log_add(&i->log, buf, len);
	over = i->tail_len + len > cap ? i->tail_len + len - cap : 0;
	memmove(i->tail, i->tail + over, i->tail_len - over);
	memcpy(i->tail + i->tail_len - over, buf, len);
	i->tail_len = i->tail_len - over + len;
	i->tail[i->tail_len] = '\0';
	return 1;
}

static void reap(struct hv_instance *i)
{
	i->status = proc_wait(i->pid);
	i->reaped = true;
	qmp_finish(i->qmp);             /* the last events */
	while (read_stderr(i) > 0)
		;
}

static int stop(struct hv_instance *i, bool now, struct err *err)
{
	if (i->reaped)
		return 0;
	if (!now && i->deadline_ns == 0) {
		i->deadline_ns = clock_boot_ns() + i->grace_s * 1000000000ull;
		hv_instance_send(i, "system_powerdown");
		return 0;
	}
	i->kill_asked = true;
	if (!i->quit_sent) {
		hv_instance_send(i, "quit");
		i->deadline_ns = clock_boot_ns() + 10000000000ull;
		i->quit_sent = true;           /* the next step is the last one */
		return 0;
	}
	if (pidfd_send_signal(i->pidfd, SIGKILL, NULL, 0))
		return err_sys(err, errno, "kill");
	i->deadline_ns = UINT64_MAX;
	return 0;
}

/* Periodic work for a foreground VM.  A supervisor does the same by itself. */
static void tick(struct hv_instance *i)
{
	const bool full = atomic_exchange(&i->disk_full, false);
	struct err err;
	const bool failed = firmware_save(&i->firmware, i->vmx_path, &err) != 0;

	if (failed && !i->save_failed)
		log_warn("hv", "%s", err.msg);
	i->save_failed = failed;
	if (full && !i->full_reported)
		log_warn("hv", "the VM is paused: no space left for its disk; it resumes when there is free space");
	i->full_reported = full;
	if (full)
		hv_instance_send(i, "cont");
}

static void watch_tpm(struct hv_instance *i)
{
	if (i->tpm_lost) {
		log_error("hv", "swtpm has ended, so the guest has lost its TPM; power the VM off and on");
		on_event(i, HV_EVENT_TPM_ENDED, NULL);
	}
	i->tpm_lost = firmware_lost_tpm(&i->firmware);
}

/* One turn: wait for something, deal with it. */
static int turn(struct hv_instance *i, struct err *err)
{
	struct pollfd p[] = {
		{ .fd = i->pidfd, .events = POLLIN }, { .fd = i->errfd, .events = POLLIN },
		{ .fd = i->stop_fd, .events = POLLIN },
	};
	char request[128];              /* one signalfd_siginfo, or whatever was written */
	int n = poll(p, 3, TICK_MS), rc = 0;

	if (n < 0)
		return errno == EINTR ? 0 : err_sys(err, errno, "poll");
	if (!i->opts.managed && (n == 0 || p[0].revents))
		tick(i);
	if (n == 0)
		watch_tpm(i);
	if (p[1].revents && read_stderr(i) == 0)
		fd_close(&i->errfd);
	if (p[0].revents)
		reap(i);
	else if (i->deadline_ns && clock_boot_ns() >= i->deadline_ns)
		rc = stop(i, true, err);
	else if (p[2].revents && read(i->stop_fd, request, sizeof(request)) > 0)
		rc = stop(i, i->deadline_ns != 0, err);
	return rc;
}

static void describe(const struct hv_instance *i, struct hv_exit *out)
{
	memcpy(out->detail, i->tail, i->tail_len);
	out->detail[i->tail_len] = '\0';
	out->clock = hv_instance_clock(i);
	if (i->panicked)
		out->end = HV_END_PANICKED;
	else if (i->kill_asked)
		out->end = HV_END_KILLED;
	else if (WIFSIGNALED(i->status) || WEXITSTATUS(i->status) != 0)
		out->end = HV_END_FAILED;
	else
		out->end = i->by_guest ? HV_END_POWERED_OFF : HV_END_KILLED;
	if (out->detail[0] == '\0' && WIFSIGNALED(i->status))
		(void)snprintf(out->detail, sizeof(out->detail), "ended by signal %d",
			       WTERMSIG(i->status));
	else if (out->detail[0] == '\0' && out->end == HV_END_KILLED)
		(void)snprintf(out->detail, sizeof(out->detail), "%s",
			       i->reason[0] ? i->reason : "ended from the console");
}

static int wait_end(struct hv_instance *i, struct hv_exit *out, struct err *err)
{
	int rc = 0;

	memset(out, 0, sizeof(*out));
	while (!i->reaped && !rc)
		rc = turn(i, err);
	if (!rc)
		describe(i, out);
	return rc;
}

static void instance_free(struct hv_instance *i)
{
	if (!i)
		return;
	if (!i->reaped)
		proc_kill(i->pid);
	if (i->pidfd >= 0)
		close(i->pidfd);
	if (i->errfd >= 0)
		close(i->errfd);
	fd_close(&i->tmpfs);
	qmp_close(i->qmp);
	firmware_stop(&i->firmware);
	mem_free(i);
}

/* Until QEMU answers on QMP: from then on the machine runs.  One that ends before never did. */
static int await_ready(struct hv_instance *i, const struct hv_machine *m, struct err *err)
{
	struct hv_exit e;
	int rc = hv_instance_call(i, "qmp_capabilities", NULL, NULL, err);

	if (!rc || !fd_wait(i->pidfd, 5000))
		return rc;
	reap(i);
	describe(i, &e);
	e.detail[strcspn(e.detail, "\r")] = '\0';
	if (strstr(e.detail, "unsupported machine type"))
		return err_set(err, ERR_CHILD, "this host's QEMU lacks the machine type %s; " HV_MACHINE_TYPE_REMEDY,
			       m->layout.machine_type);
	return err_set(err, ERR_CHILD, "QEMU didn't start: %s",
		       e.detail[0] ? e.detail : "no reason given");
}

/* Applies what the command line cannot express, and records the machine version. */
static int configure(struct hv_instance *i, const struct hv_machine *m, struct err *err)
{
	json_auto_t *type = NULL;
	const char *name;
	int rc = hv_instance_call(i, "qom-get", json_pack("{s:s, s:s}", "path", "/machine", "property", "type"), &type, err);

	name = json_string_value(type) ?: "";
	if (strrchr(name, '-'))         /* pc-i440fx-7.2-machine */
		(void)snprintf(i->layout.machine_type, sizeof(i->layout.machine_type), "%.*s",
			       (int)(strrchr(name, '-') - name), name);
	for (size_t k = 0; k < m->n_nics && i->opts.net == HV_NET_USER && !rc; k++)
		if (!m->nics[k].connected)
			rc = hv_instance_set_link(i, &m->nics[k], err);
	for (size_t k = 0; k < m->n_drives && !rc; k++)
		if (hv_drive_is_limited(m, &m->drives[k]))
			rc = hv_instance_limit_disk(i, &m->drives[k], err);
	if (!rc && *m->vnc.password)
		rc = hv_instance_call(i, "change-vnc-password", json_pack("{s:s}", "password", m->vnc.password), NULL, err);
	if (!rc)
		hv_affinity_apply(m, i->pid);
	if (!rc && !i->opts.managed)
		hv_instance_send(i, "cont");
	return rc;
}

/* Only a serial port that is a TCP client depends on the version, so other VMs start without this probe. */
static unsigned qemu_version(const struct hv_machine *m, const struct hv_run_opts *opts)
{
	const char *const argv[] = { opts->program ?: hv_qemu_program(), "--version", NULL };
	unsigned major, minor;
	char text[64];

	for (size_t k = 0; k < HV_MAX_SERIALS; k++)
		if (m->serials[k].kind == HV_SERIAL_TCP_CLIENT && !proc_run(argv, text, sizeof(text), NULL) &&
		    sscanf(text, "QEMU emulator version %u.%u", &major, &minor) == 2)
			return major * 100 + minor;
	return 0;
}

static int create_tmpfs(const struct hv_managed *managed)
{
	const int tmpfs = huge_tmpfs(managed && managed->uid ? managed->uid : geteuid());
	const char *remedy, *obstacle = huge_obstacle(tmpfs, &remedy);

	if (obstacle)
		log_warn("hv", "the VM runs more slowly without huge pages, because %s; %s", obstacle, remedy);
	return tmpfs;
}

/* The periodic save reports a failure, and tries again. */
static void store_firmware(void *instance)
{
	struct hv_instance *i = instance;
	const struct hv_managed *managed = i->opts.managed;

	if (!managed)
		(void)firmware_save(&i->firmware, i->vmx_path, NULL);
	else if (managed->event)
		managed->event(managed->ctx, HV_EVENT_FIRMWARE_CHANGED, NULL);
}

static int start(const struct hv_machine *m, const struct hv_run_opts *opts,
		 const struct hv_lock *lock, struct hv_instance **out, struct err *err)
{
	struct fd_list opened = { .n = 0 };
	struct qemu_host host = { .accel = opts->accel, .direct_io = qemu_takes_direct_io, .ctx = &opened,
				  .open_file = opts->managed ? open_file : NULL, .version = qemu_version(m, opts) };
	struct hv_instance *i = mem_zalloc(sizeof(*i));
	FD_AUTO int blkio_library = -1;
	struct argv argv = { 0 };
	int rc;

	*out = NULL;
	if (!i)
		return err_set(err, ERR_NOMEM, "machine");
	i->pidfd = i->errfd = -1;
	i->opts = *opts;
	i->vmx_path = m->vmx_path;
	i->local_clock = qemu_has_local_clock(m);
	i->clock_base_s = m->rtc_offset_s;
	i->restored = opts->managed && opts->managed->incoming;
	i->stop_fd = opts->stop_fd;
	i->grace_s = opts->stop_grace_s ? opts->stop_grace_s : GRACE_S;
	host.layout = &i->layout;
	host.tmpfs = i->tmpfs = qemu_shares_memory(m, opts) ? create_tmpfs(opts->managed) : -1;
	i->firmware.store = store_firmware;
	i->firmware.ctx = i;
	rc = firmware_start(&i->firmware, m, opts->managed, &host, err);
	if (!rc)
		rc = qmp_open(on_event, i, &i->qmp, &host.qmp_fd, err);
	keep_open(&opened, host.tpm_fd);
	keep_open(&opened, host.efi_vars_fd);
	keep_open(&opened, host.qmp_fd);
	if (!rc)
		rc = qemu_argv(m, opts, &host, &argv, err);
	if (!rc)
		rc = copy_blkio_library(m, &blkio_library, err);
	if (!rc)
		rc = spawn(i, m, argv.v, opened, blkio_library, lock, err);
	while (opened.n)
		close(opened.fd[--opened.n]);
	argv_free(&argv);
	if (!rc)
		rc = await_ready(i, m, err);
	if (!rc)
		rc = configure(i, m, err);
	if (rc) {
		instance_free(i);
		return rc;
	}
	i->started = true;
	while (read_stderr(i) > 0)
		;
	qemu_log_features(&i->log);
	i->tail_len = 0;                /* these warnings do not explain a later end */
	*out = i;
	return 0;
}

const struct hv_engine_ops *hv_engine_qemu(void)
{
	static const struct hv_engine_ops ops = {
		.name = "qemu", .probe = probe, .start = start, .stop = stop, .wait = wait_end,
		.free = instance_free,
	};

	return &ops;
}

/* ---- a running instance --------------------------------------------------------------------- */

int hv_instance_call(struct hv_instance *i, const char *command, json_t *args, json_t **result, struct err *err)
{
	return qmp_call(i->qmp, command, args, -1, result, err);
}

void hv_instance_send(struct hv_instance *i, const char *command)
{
	qmp_send(i->qmp, command);
}

int hv_instance_pass_fd(struct hv_instance *i, const char *name, int fd, struct err *err)
{
	return qmp_call(i->qmp, "getfd", json_pack("{s:s}", "fdname", name), fd, NULL, err);
}

int qemu_add_fd(struct hv_instance *i, int set, int fd, int *number, struct err *err)
{
	json_auto_t *added = NULL;
	const int rc = qmp_call(i->qmp, "add-fd", json_pack("{s:i}", "fdset-id", set), fd, &added, err);

	*number = (int)json_integer_value(json_object_get(added, "fd"));
	return rc;
}

int hv_instance_pass_file(struct hv_instance *i, int set, int fd, struct err *err)
{
	int number;

	(void)hv_instance_call(i, "remove-fd", json_pack("{s:i}", "fdset-id", set), NULL, NULL);
	return fd < 0 ? 0 : qemu_add_fd(i, set, fd, &number, err);
}

void hv_instance_kill(struct hv_instance *i)
{
	(void)pidfd_send_signal(i->pidfd, SIGKILL, NULL, 0);
}

int hv_instance_tmpfs(const struct hv_instance *i)
{
	return i->tmpfs;
}

pid_t hv_instance_pid(const struct hv_instance *i)
{
	return i->pid;
}

int hv_instance_save_firmware(struct hv_instance *i, const char *vmx_path, struct err *err)
{
	return firmware_save(&i->firmware, vmx_path, err);
}

static const json_t *drive_statistics(const json_t *all, const struct hv_drive *d)
{
	char node[HV_NODE_MAX];
	json_t *entry;
	size_t k;

	qemu_node_name(d, node);
	json_array_foreach(all, k, entry)
		if (strcmp(json_string_value(json_object_get(entry, "node-name")) ?: "", node) == 0)
			return json_object_get(entry, "stats");
	return NULL;
}

int hv_instance_fragile_io(struct hv_instance *i, const struct hv_machine *m, uint64_t *requests, uint64_t *idle_ns,
			   const char **node, struct err *err)
{
	static const char *const counters[] = { "rd_operations", "wr_operations", "flush_operations", "unmap_operations" };
	json_auto_t *all = NULL;
	int rc = 0;

	*requests = 0;
	*idle_ns = UINT64_MAX;
	for (const struct hv_drive *d = m->drives; d < m->drives + m->n_drives && !rc; d++) {
		const json_t *stats, *idle;

		if (!qemu_drive_is_fragile(m, d))
			continue;
		rc = all ? 0 : hv_instance_call(i, "query-blockstats", NULL, &all, err);
		stats = drive_statistics(all, d);
		for (size_t k = 0; k < ARRAY_LEN(counters); k++)
			*requests += (uint64_t)json_integer_value(json_object_get(stats, counters[k]));
		idle = json_object_get(stats, "idle_time_ns");
		if (idle && (uint64_t)json_integer_value(idle) < *idle_ns) {
			*idle_ns = (uint64_t)json_integer_value(idle);
			*node = d->node;
		}
	}
	return rc;
}

const struct hv_layout *hv_instance_layout(const struct hv_instance *i)
{
	return &i->layout;
}

struct builder qemu_hotplug_builder(struct hv_instance *i, const struct hv_machine *m, struct argv *a, struct err *err)
{
	return (struct builder){ .m = m, .opts = &i->opts, .a = a, .err = err, .used = &i->layout, .hotplug = true,
				 .rom_fd = i->firmware.rom_fd };
}

bool qemu_is_restored(const struct hv_instance *i)
{
	return i->restored;
}
