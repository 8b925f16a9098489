/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Converts a guest with virt-v2v-in-place.  That runs in a sandbox, and reaches the disks only over NBD: it could not
 * write seSparse or track changed blocks itself.
 */
#include <fcntl.h>
#include <fnmatch.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/clock.h"
#include "vmops/ops/boot/roots.h"
#include "vmops/ops/boot/sandbox.h"

#define PROGRAM "virt-v2v-in-place"
#define DOMAIN_FILE "domain.xml"
#define LOG_FILE "prepare.log"
/* virt-v2v reports this, and succeeds, if it has set the guest up for IDE. */
#define NO_DRIVERS "does not have virtio drivers"
/* It asks this if it has found several root filesystems. */
#define QUESTION "Enter a number between 1 and *: "
#define APPLIANCE_MB 2560u /* of the VM in which virt-v2v opens the disks */
#define TIME_LIMIT_H 4u
#define POLL_US 100000u
#define MESSAGE_BYTES 400u

struct server {
	const struct hv_drive *drive;
	pid_t pid; /* of nbdkit */
	int sock;
};

struct conversion {
	struct vm_call *c;
	struct vm_sandbox sandbox;
	struct server servers[HV_MAX_DRIVES];
	size_t n_disks;
	int server_log;
	char log_path[PATH_MAX];
	FILE *log; /* reads the program's output as it grows */
	char phase[MESSAGE_BYTES], error[MESSAGE_BYTES], last_line[MESSAGE_BYTES];
	bool lacks_drivers;
	json_t *roots;
	bool is_asking, has_asked;
	int input; /* the other end of the program's standard input */
};

int vm_prepare_check_installed(struct err *err)
{
	MEM_AUTO char *program = proc_which(PROGRAM);

	if (!program)
		return err_set(err, ERR_NOT_FOUND, "preparing a guest needs " PROGRAM "; install the package virt-v2v");
	return 0;
}

static int check_disks(const struct hv_machine *m, struct err *err)
{
	bool has_disk = false;

	for (const struct hv_drive *d = m->drives; d < m->drives + m->n_drives; d++) {
		if (d->kind != HV_DRIVE_DISK)
			continue;
		has_disk = true;
		if (d->mode != HV_MODE_PERSISTENT)
			return err_set(err, ERR_REFUSED,
				       "disk %s is independent, so a snapshot could not undo its changes; "
				       "use 'hv set VM %s.mode=persistent'",
				       d->node, d->node);
	}
	return has_disk ? 0 : err_set(err, ERR_INVALID, "the VM has no disk; attach one with 'hv set --attach-disk'");
}

int vm_prepare_take(struct vm_call *c, struct vm_guard *guard, struct hv_machine **m)
{
	DICT_AUTO struct dict *config = NULL;
	int r = vm_guard_take(c, guard);

	if (!r)
		r = hv_dict_read(c->vmx, &config, c->err);
	if (!r)
		r = hv_machine_from_dict(config, c->vmx, c->store, m, c->err);
	if (r)
		return r;
	if ((*m)->suspended)
		return err_set(c->err, ERR_BUSY, "the VM is suspended; resume it, and shut it down with 'hv stop'");
	if (guard->sv || vm_is_wanted_on(config))
		return err_set(c->err, ERR_BUSY, "the VM must be powered off; use 'hv stop'");
	if ((*m)->is_incomplete)
		return err_set(c->err, ERR_REFUSED, "the import of the VM has not finished; wait, or delete the VM");
	return check_disks(*m, c->err);
}

/* ---- the disks ---- */

/* The boot disk comes first, as it does for the guest's firmware. */
static void list_disks(struct conversion *v, const struct hv_machine *m)
{
	const struct hv_drive *boot = hv_machine_drive(m, m->layout.boot_disk);

	if (boot && boot->kind == HV_DRIVE_DISK)
		v->servers[v->n_disks++].drive = boot;
	for (const struct hv_drive *d = m->drives; d < m->drives + m->n_drives; d++)
		if (d->kind == HV_DRIVE_DISK && d != boot)
			v->servers[v->n_disks++].drive = d;
}

/* The file has no text from the VM's settings. */
static int write_domain(const struct conversion *v, const struct hv_machine *m)
{
	char path[PATH_MAX];
	FD_AUTO int fd = open(path_format(path, "%s/" DOMAIN_FILE, v->sandbox.dir),
			      O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0644);
	bool ok = fd >= 0 && !fchmod(fd, 0644);

	ok = ok && dprintf(fd,
			   "<domain type='vmware'>\n<name>guest</name>\n<memory unit='MiB'>%llu</memory>\n"
			   "<os firmware='%s'><type>hvm</type></os>\n<devices>\n",
			   (unsigned long long)m->memory_mb, m->firmware == HV_FIRMWARE_EFI ? "efi" : "bios") > 0;
	for (size_t i = 0; ok && i < v->n_disks; i++)
		ok = dprintf(fd,
			     "<disk type='network' device='disk'><driver name='qemu' type='raw'/>"
			     "<source protocol='nbd'><host name='localhost' port='%zu'/></source>"
			     "<target bus='%s'/></disk>\n",
			     VM_SANDBOX_FIRST_PORT + i, v->servers[i].drive->bus == HV_BUS_IDE ? "ide" : "scsi") > 0;
	ok = ok && dprintf(fd, "</devices>\n</domain>\n") > 0;
	return ok ? 0 : err_sys(v->c->err, errno, "cannot write %s", path);
}

/* A disk has one client at a time. */
static int serve_disk(struct conversion *v, struct server *s, int listener)
{
	const struct hv_chain_export export = { .path = s->drive->path,
						.control_dir = v->c->env->control_dirs[0],
						.log_fd = v->server_log };

	if (s->pid > 0 && !waitpid(s->pid, NULL, WNOHANG))
		return 0;
	s->pid = 0;
	fd_close(&s->sock);
	s->sock = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
	if (s->sock < 0)
		return errno == EAGAIN ? 0 : err_sys(v->c->err, errno, "cannot serve %s", s->drive->node);
	return hv_bridge_serve_chain(&export, s->sock, &s->pid, v->c->err);
}

/* Afterwards, no process of the sandbox can write to a disk. */
static void close_disks(struct conversion *v)
{
	for (struct server *s = v->servers; s < v->servers + v->n_disks; s++) {
		if (s->pid > 0) {
			shutdown(s->sock, SHUT_RDWR);
			(void)proc_wait(s->pid);
		}
		fd_close(&s->sock);
	}
}

/* The appliance may overlook a failed write, or wait for free space forever.  A client that leaves is no error. */
static int check_servers(const struct conversion *v)
{
	static const char marker[] = "error: ";
	char text[16384] = "", *rest = text;
	const char *line;

	(void)!pread(v->server_log, text, sizeof(text) - 1, 0);
	while ((line = strsep(&rest, "\n")) != NULL && rest) {
		const char *cause = strstr(line, marker);

		if (cause && !strstr(cause, strerror(ECONNRESET)) && !strstr(cause, strerror(EPIPE)))
			return err_set(v->c->err, ERR_IO, "%s", cause + strlen(marker));
	}
	return 0;
}

/* ---- the program's output ---- */

/* Its messages can quote the guest, which must not control the administrator's terminal. */
static char *printable(const char *text, char out[MESSAGE_BYTES])
{
	size_t n = 0;

	for (; *text && n < MESSAGE_BYTES - 1; text++) {
		if (*text > ' ' && *text <= '~')
			out[n++] = *text;
		else if (n && out[n - 1] != ' ')
			out[n++] = ' ';
	}
	if (n && out[n - 1] == ' ')
		n--;
	out[n] = '\0';
	return out;
}

/* Drops the sentences from the first one that advises an option of virt-v2v. */
static void drop_advice(char *message)
{
	char *option = strstr(message, " --"), *end = NULL;

	for (char *dot = strstr(message, ". "); option && dot && dot < option; dot = strstr(dot + 1, ". "))
		end = dot;
	if (end)
		*end = '\0';
}

/* --machine-readable adds a line of JSON for each message. */
static void take_line(struct conversion *v, const char *line)
{
	json_auto_t *record = json_loads(line, 0, NULL);
	const char *message = js_string(record, "message");
	char text[MESSAGE_BYTES];

	if (!message) {
		if (*printable(line, text))
			strcpy(v->last_line, text);
		if (!v->has_asked)
			vm_roots_take_line(v->roots, text);
	} else if (js_is(record, "type", "error")) {
		drop_advice(printable(message, v->error));
	} else if (js_is(record, "type", "message")) {
		printable(message, v->phase);
	} else if (strstr(message, NO_DRIVERS)) {
		v->lacks_drivers = true;
	} else if (js_is(record, "type", "warning") && !strstr(message, "fstrim")) { /* the disks do not discard */
		vm_warn(v->c, "virt-v2v: %s", printable(message, text));
	}
}

static void read_log(struct conversion *v)
{
	char line[16384];

	clearerr(v->log);
	while (fgets(line, sizeof(line), v->log)) {
		if (!v->has_asked && fnmatch(QUESTION, line, 0) == 0) {
			v->is_asking = v->has_asked = true;
			return;
		}
		if (feof(v->log)) { /* the rest of the line is yet to come */
			(void)fseek(v->log, -(long)strlen(line), SEEK_CUR);
			return;
		}
		take_line(v, line);
	}
}

static int open_logs(struct conversion *v, int *fd)
{
	struct vm_call *c = v->c;
	const int r = vm_make_private_dir(run_path(v->log_path, c->env, c->vmx, ""), c->err);

	if (r)
		return r;
	*fd = open(run_path(v->log_path, c->env, c->vmx, LOG_FILE), O_WRONLY | O_CREAT | O_TRUNC | O_APPEND | O_CLOEXEC,
		   0600);
	if (*fd >= 0)
		v->log = fopen(v->log_path, "re");
	v->server_log = v->log ? memfd_create("nbdkit", MFD_CLOEXEC) : -1;
	return v->server_log < 0 ? err_sys(c->err, errno, "cannot create %s", v->log_path) : 0;
}

/* ---- the program ---- */

static int answer(struct conversion *v)
{
	char text[PATH_MAX];
	size_t number;
	const int r = vm_roots_choose(v->roots, js_string(v->c->args, "root"), &number, v->c->err);

	v->is_asking = false;
	if (r)
		return r;
	if (!js_string(v->c->args, "root"))
		vm_warn(v->c, "converting %s; the guest's other root filesystems are snapshots",
			json_string_value(json_array_get(v->roots, number - 1)));
	path_format(text, "%zu\n", number);
	if (send(v->input, text, strlen(text), MSG_NOSIGNAL) < 0)
		return err_sys(v->c->err, errno, "cannot answer virt-v2v");
	fd_close(&v->input);
	return 0;
}

static int spawn(struct conversion *v, int input, int log_fd)
{
	static const char *const directories[] = {
		"HOME", "TMPDIR", "XDG_RUNTIME_DIR", "VIRT_V2V_TMPDIR", "LIBGUESTFS_TMPDIR", "LIBGUESTFS_CACHEDIR"
	};
	MEM_AUTO char *program = proc_which(PROGRAM); /* the sandbox's user might find another one */
	const char *const argv[] = { program ?: PROGRAM,
				     "--machine-readable=stream:stdout",
				     "--root=ask",
				     "-i",
				     "libvirtxml",
				     DOMAIN_FILE,
				     NULL };
	char variables[ARRAY_LEN(directories) + 3][PATH_MAX];
	char *environment[ARRAY_LEN(variables) + 1] = { 0 };
	const struct proc_params p = { .argv = argv, .stdio = { input, log_fd, log_fd }, .environment = environment };
	size_t n;

	for (n = 0; n < ARRAY_LEN(directories); n++)
		path_format(variables[n], "%s=%s", directories[n], v->sandbox.dir);
	path_format(variables[n++], "LC_ALL=C");
	path_format(variables[n++], "LIBGUESTFS_BACKEND=direct");
	path_format(variables[n++], "LIBGUESTFS_BACKEND_SETTINGS=force_%s",
		    hv_kvm_probe(&(struct err){ 0 }) ? "tcg" : "kvm");
	for (size_t i = 0; i < n; i++)
		environment[i] = variables[i];
	return vm_sandbox_spawn(&v->sandbox, &p, v->c->err);
}

static int start(struct conversion *v, int log_fd)
{
	int ends[2], r;

	if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends))
		return err_sys(v->c->err, errno, "cannot start virt-v2v");
	v->input = ends[0];
	r = spawn(v, ends[1], log_fd);
	close(ends[1]);
	return r;
}

static int follow(struct conversion *v)
{
	const uint64_t begun = clock_boot_ns();
	struct vm_call *c = v->c;
	int r = 0;

	while (!r && !vm_sandbox_has_ended(&v->sandbox)) {
		const uint64_t seconds = (clock_boot_ns() - begun) / NS_PER_S;

		read_log(v);
		if (!progress_report(c->progress, v->phase, seconds, 0, "seconds"))
			return err_set(c->err, ERR_INTERRUPTED, "cancelled");
		if (seconds > TIME_LIMIT_H * 3600ull)
			return err_set(c->err, ERR_CHILD, "virt-v2v did not finish within %u hours; see %s",
				       TIME_LIMIT_H, v->log_path);
		r = check_servers(v);
		if (!r && v->is_asking)
			r = answer(v);
		for (size_t i = 0; !r && i < v->n_disks; i++)
			r = serve_disk(v, &v->servers[i], v->sandbox.listeners[i]);
		usleep(POLL_US);
	}
	return r;
}

static int judge(struct conversion *v, int status)
{
	struct err *err = v->c->err;
	const int r = check_servers(v);

	if (r)
		return r;
	read_log(v);
	if (WIFSIGNALED(status))
		return err_set(err, ERR_CHILD, "virt-v2v was killed by signal %d; see %s", WTERMSIG(status),
			       v->log_path);
	if (status)
		return err_set(err, ERR_CHILD, "virt-v2v failed: %s (log: %s)", *v->error ? v->error : v->last_line,
			       v->log_path);
	if (v->lacks_drivers)
		return err_set(err, ERR_UNSUPPORTED,
			       "virt-v2v has no virtio drivers for this guest; see \"hv prepare\" in hv(1), and %s",
			       v->log_path);
	if (js_string(v->c->args, "root") && !v->has_asked)
		vm_warn(v->c, "--root has had no effect: the guest has only one root filesystem");
	return 0;
}

static int run_program(struct conversion *v, const struct hv_machine *m)
{
	FD_AUTO int log_fd = -1;
	int r = vm_sandbox_open(&v->sandbox, v->n_disks, v->c->err);
	int status;

	if (!r)
		r = write_domain(v, m);
	if (!r)
		r = open_logs(v, &log_fd);
	if (!r)
		r = start(v, log_fd);
	if (!r)
		r = follow(v);
	status = vm_sandbox_end(&v->sandbox);
	close_disks(v);
	if (!r)
		r = judge(v, status);
	vm_sandbox_close(&v->sandbox);
	fd_close(&v->server_log);
	fd_close(&v->input);
	if (v->log)
		(void)fclose(v->log);
	return r;
}

static int convert(struct vm_call *c)
{
	json_auto_t *roots = json_array();
	struct conversion v = { .c = c, .phase = "convert", .roots = roots, .input = -1 };
	MACHINE_AUTO struct hv_machine *m = NULL;
	GUARD_AUTO struct vm_guard guard = { 0 };
	FD_AUTO int claim = -1;
	int r = vm_prepare_take(c, &guard, &m);

	if (!r)
		r = hv_machine_open_disks(m, c->err);
	if (r)
		return r;
	r = vm_admit_size(c->env, c->vmx, APPLIANCE_MB, &claim, c->err);
	if (r) {
		err_wrap(c->err, "cannot start the helper VM of virt-v2v");
		return r;
	}
	hv_machine_find_boot_disk(m);
	list_disks(&v, m);
	mnt_view_end(); /* other processes change the disks */
	return run_program(&v, m);
}

static bool has_cdrom(const struct hv_machine *m, unsigned adapter)
{
	for (const struct hv_drive *d = m->drives; d < m->drives + m->n_drives; d++)
		if (d->kind == HV_DRIVE_CDROM && d->bus == HV_BUS_SCSI && d->ctrl == adapter)
			return true;
	return false;
}

/* Also removes the SCSI adapters that this leaves empty. */
static int move_to_virtio(struct vm_call *c)
{
	MACHINE_AUTO struct hv_machine *m = NULL;
	json_auto_t *settings = json_object();
	char adapter[PATH_MAX];
	const int r = hv_machine_load(c->vmx, c->store, &m, c->err);

	if (r)
		return r;
	for (unsigned i = 0; i < HV_MAX_CONTROLLERS; i++)
		if (m->adapter_present[i] && !has_cdrom(m, i))
			settings_set(settings, path_format(adapter, "scsi%u", i), ".present", "FALSE");
	return vm_run_step(c, "set",
			   json_pack("{s:o, s:s, s:O}", "vm", json_string_nocheck(c->vmx), "disk_bus", "virtio",
				     "settings", settings));
}

int vm_prepare_guest(struct vm_call *c)
{
	int r = vm_prepare_check_installed(c->err);

	if (!r)
		r = convert(c);
	if (r)
		return r;
	return move_to_virtio(c);
}
