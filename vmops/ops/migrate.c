/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The parts of migration and HA that concern one host.  cluster/ connects them. */
#include <string.h>
#include <unistd.h>

#include "common/clock.h"
#include "vmops/private.h"

#define EXIT_TIMEOUT_MS 30000
#define COPY_BASE_S 300u
#define COPY_S_PER_GIB 60u

int vm_tunnel(const struct vm_env *env, const char *host, const char *vmx, const char *name, int fd, struct err *err)
{
	json_auto_t *args = json_pack("{s:s, s:s, s:s}", "host", host, "vmx", vmx, "socket", name), *reply = NULL;
	CTL_AUTO struct ctl_client *daemon = NULL;
	char path[PATH_MAX];
	int r = ctl_connect_path(path_format(path, "%s/" VM_CLUSTER_SOCKET, env->control_dirs[0]), &daemon, err);

	if (r)
		return r;
	return ctl_call(daemon, "connect", args, fd, NULL, &reply, err);
}

int vm_connect(const struct vm_env *env, const char *host, const char *vmx, const char *name, struct err *err)
{
	FD_AUTO int theirs = -1;
	char path[PATH_MAX];
	int ours = -1, r;

	if (!host)
		return unix_connect(run_path(path, env, vmx, name), err);
	r = fd_socketpair(&ours, &theirs, err);
	if (!r)
		r = vm_tunnel(env, host, vmx, name, theirs, err);
	if (r)
		fd_close(&ours);
	return r ?: ours;
}

json_t *vm_needs(const struct hv_machine *m, const char *net)
{
	json_t *needs = json_object(), *networks = js_arr(needs, "networks"), *paths = js_arr(needs, "paths"),
	       *media = js_arr(needs, "media"), *ports = js_arr(needs, "ports");

	for (size_t i = 0; i < m->n_nics && (!net || strcmp(net, "vmx") == 0); i++)
		json_array_append_new(networks, js_utf8(m->nics[i].network));
	json_array_append_new(paths, js_utf8(m->vmx_path));
	for (size_t i = 0; i < m->n_drives; i++) {
		const struct hv_drive *d = &m->drives[i];

		if (d->kind == HV_DRIVE_CDROM && d->path)
			json_array_append_new(media, js_utf8(d->path));
		else if (d->path && (d->multi_writer || !path_below(d->path, m->dir)))
			json_array_append_new(paths, js_utf8(d->path));
		if (d->bus == HV_BUS_NVME)
			json_object_set_new(needs, "pinned", json_sprintf("QEMU cannot migrate %s", d->node));
	}
	if (hv_affinity_host_cpus(m))
		js_u64(needs, "host_cpus", hv_affinity_host_cpus(m));
	if (hv_machine_type_version(m->layout.machine_type))
		js_u64(needs, "machine_version", hv_machine_type_version(m->layout.machine_type));
	if (m->vnc.port)
		json_array_append_new(ports, json_sprintf("%u", m->vnc.port));
	for (const struct hv_serial *s = m->serials; s < m->serials + HV_MAX_SERIALS; s++)
		if (s->kind == HV_SERIAL_TCP_SERVER)
			json_array_append_new(ports, js_utf8((strrchr(s->target, ':') ?: ":") + 1));
	return needs;
}

void vm_needs_add_files(const struct vm_env *env, const struct hv_machine *m, json_t *needs)
{
	VM_DATASTORES_AUTO struct vm_datastores *datastores = vm_datastores_survey(env, NULL);
	VM_FILES_AUTO struct vm_files files = { 0 };
	struct err ignored;
	struct vm_call c = { .env = env, .store = m->store, .err = &ignored };

	(void)vm_files_read_devices(&c, datastores, m->vmx_path, &files);
	for (size_t i = 0; i < files.n; i++) {
		const struct vm_file_entry *f = &files.entry[i];
		/* Other hosts may have a parent that is on no datastore, so that only counts as a medium does. */
		const bool required = f->kind != VM_FILE_MEDIA && vm_datastores_at(datastores, f->path);
		json_t *list = json_object_get(needs, required ? "paths" : "media");

		if (f->kind <= VM_FILE_MEDIA && !path_below(f->path, m->dir) && string_index(list, f->path) < 0)
			json_array_append_new(list, js_utf8(f->path));
	}
	if (*m->single_host && vm_fencing_check(env->control_dirs, m, &ignored) == -EPERM)
		js_str(needs, "pinned",
		       "its storage cannot be fenced, so " SNAP_KEY_SINGLE_HOST " keeps it on its host");
}

/* The base disks among @needs that no more hosts can open.  With @here, only those that this host cannot. */
static json_t *find_full_bases(const struct vm_env *env, const json_t *needs, bool here)
{
	json_t *full = json_array(), *path;
	size_t i;

	json_array_foreach(json_object_get(needs, "paths"), i, path) {
		struct vmfs_readers readers;

		if (!json_is_string(path) || vm_is_config(json_string_value(path)))
			continue;
		readers = mnt_file_readers(json_string_value(path), env->control_dirs);
		if (readers.hosts == VMFS_MAX_READERS && !(here && readers.local))
			json_array_append(full, path);
	}
	return full;
}

static int check_bases(struct vm_call *c, const json_t *needs)
{
	json_auto_t *full = find_full_bases(c->env, needs, true);

	if (!json_array_size(full))
		return 0;
	return err_set(c->err, ERR_REFUSED, VM_FULL_BASE_TEXT "; choose one of them",
		       json_string_value(json_array_get(full, 0)), VMFS_MAX_READERS);
}

/* The lock is read first: a VM that powers off records that before it releases the lock. */
int vm_requirements(struct vm_call *c)
{
	MACHINE_AUTO struct hv_machine *m = NULL;
	DICT_AUTO struct dict *config = NULL;
	struct vmfs_holder holder;
	char lock[PATH_MAX];
	const int held = mnt_file_holder(path_format(lock, "%s.lck", c->vmx), c->env->control_dirs, &holder, NULL);
	int r = hv_dict_read(c->vmx, &config, c->err);

	if (!r)
		r = hv_machine_from_dict(config, c->vmx, c->store, &m, c->err);
	if (r)
		return r;
	js_bool(c->result, "locked", held == 0);
	js_bool(c->result, "running",
		held == 0 && holder.alive && !holder.local && vm_is_wanted_on(config) && hv_lock_is_for_run(c->vmx));
	js_bool(c->result, "powered", vm_is_wanted_on(config));
	js_bool(c->result, "suspended", m->suspended);
	js_bool(c->result, "template", m->is_template);
	js_str(c->result, "vmx", c->vmx);
	js_str(c->result, "run", dict_get(config, KEY_RUN) ?: "");
	js_bool(c->result, "failed", held == -ENODATA && js_flag(c->result, "powered"));
	js_str(c->result, "net", dict_get(config, KEY_START_NET) ?: "vmx");
	json_object_set_new(c->result, "name", js_utf8(m->name));
	js_u64(c->result, "cpus", m->cpus);
	js_u64(c->result, "memory_bytes", m->memory_mb * MIB);
	js_bool(c->result, VM_MEMBER_ADMITTED, true);
	js_u64(c->result, "cpu_reservation_mhz", m->cpu.reservation);
	js_u64(c->result, "memory_reservation_mb", m->memory.reservation);
	json_object_set_new(c->result, "needs", vm_needs(m, js_string(c->args, "net") ?: js_string(c->result, "net")));
	vm_needs_add_files(c->env, m, json_object_get(c->result, "needs"));
	json_object_set_new(c->result, "full_bases",
			    find_full_bases(c->env, json_object_get(c->result, "needs"), false));
	return 0;
}

/* The source holds the VM's change lock, so another supervisor here is left from an earlier migration. */
static int end_earlier_supervisor(struct vm_call *c)
{
	CTL_AUTO struct ctl_client *sv = supervisor_find(c->env, c->vmx);
	FD_AUTO int pidfd = sv ? ctl_pidfd(sv) : -1;
	json_auto_t *status = NULL;

	if (sv && !ctl_call(sv, "status", NULL, -1, NULL, &status, NULL) && js_flag(status, "incoming"))
		(void)supervisor_call(c, sv, "kill", NULL);
	if (pidfd >= 0 && !fd_wait(pidfd, EXIT_TIMEOUT_MS))
		return err_set(c->err, ERR_BUSY, "an earlier instance of the VM has not ended; try again");
	return 0;
}

int vm_migrate_prepare(struct vm_call *c)
{
	json_auto_t *description = json_copy(json_object_get(c->args, "description"));
	json_auto_t *options = json_deep_copy(json_object_get(description, "options"));
	MACHINE_AUTO struct hv_machine *m = NULL;
	CTL_AUTO struct ctl_client *sv = NULL;
	FD_AUTO int admission = -1;
	int r = end_earlier_supervisor(c);

	js_bool(description, "check", js_flag(c->args, "check"));
	if (!r)
		r = hv_machine_load(c->vmx, c->store, &m, c->err);
	if (!r && json_object_set(options, "incoming", description))
		r = err_set(c->err, ERR_INVALID, "the VM's description has no options");
	if (!r)
		r = vm_check_memory(c->env, js_number(description, "memory_bytes") / MIB, c->err);
	if (!r)
		r = vm_instant_check(c);
	if (!r)
		r = check_bases(c, json_object_get(description, "needs"));
	if (!r)
		r = vm_admit(c->env, m, &admission, c->err);
	if (!r)
		r = supervisor_spawn(c, &sv);
	if (!r)
		r = supervisor_call(c, sv, "start", json_incref(options));
	return r || !js_flag(c->args, "check") ? r : end_earlier_supervisor(c);
}

static void warn_about_nat(struct vm_call *c, const json_t *description)
{
	bool nat = js_is(json_object_get(description, "options"), "net", "user");
	CODEC_AUTO struct vm_host_settings state = { 0 };
	json_t *name;
	size_t i;

	(void)vm_host_settings_read(c->env, &state, NULL);
	json_array_foreach(json_object_get(json_object_get(description, "needs"), "networks"), i, name)
		nat |= !js_string(json_object_get(state.networks, json_string_value(name)), "bridge");
	if (nat)
		vm_warn(c, "connections through QEMU's user network do not survive a migration; use a bridge");
}

struct time_limit {
	const struct progress *progress;
	uint64_t deadline_ns;
};

static bool report_in_time(void *ctx, const char *what, uint64_t done, uint64_t total, const char *unit)
{
	const struct time_limit *limit = ctx;

	return progress_report(limit->progress, what, done, total, unit) && clock_boot_ns() < limit->deadline_ns;
}

/* Slowing the guest down does not always make a migration converge. */
static int copy_within_limit(struct vm_call *c, struct ctl_client *sv, uint64_t bytes)
{
	const uint64_t bandwidth = js_number(c->args, "bandwidth");
	const uint64_t usual =
		COPY_BASE_S + bytes / MIB * COPY_S_PER_GIB / 1024 + (bandwidth ? 2 * bytes / bandwidth : 0);
	const uint64_t seconds = min_u64(js_number(c->args, "timeout") ?: usual, UINT32_MAX);
	struct time_limit limit = { c->progress, clock_boot_ns() + seconds * NS_PER_S };
	struct vm_call limited = *c;
	int r;

	limited.progress = &(struct progress){ report_in_time, &limit };
	r = supervisor_call(&limited, sv, "migrate", json_deep_copy(c->args));
	if (r == -EINTR && clock_boot_ns() >= limit.deadline_ns)
		return err_set(
			c->err, ERR_REFUSED,
			"the VM stays on its host: its memory was not copied in %llu seconds; raise --timeout or "
			"--max-downtime, or try again when the guest is less busy",
			(unsigned long long)seconds);
	return r;
}

int vm_migrate(struct vm_call *c, int (*prepare)(struct vm_call *c, json_t *args))
{
	json_auto_t *description = NULL, *args = NULL;
	CTL_AUTO struct ctl_client *sv = NULL;
	const bool check = js_flag(c->args, "check");
	FD_AUTO int pidfd = -1;
	int r = supervisor_connect(c, &sv);

	if (!r)
		r = ctl_call(sv, "migrate.describe", NULL, -1, NULL, &description, c->err);
	if (r)
		return r;
	warn_about_nat(c, description);
	args = json_pack("{s:s, s:O, s:b}", "vm", c->vmx, "description", description, "check", check);
	r = prepare(c, args);
	if (r || check)
		return r;
	pidfd = ctl_pidfd(sv);
	r = copy_within_limit(c, sv, js_number(description, "memory_bytes"));
	if (!r)
		(void)fd_wait(pidfd, EXIT_TIMEOUT_MS);
	if (!r && js_number(c->args, "channels") > (js_number(c->result, "channels") ?: 1))
		vm_warn(c, "the migration used one channel; more need QEMU 10 or later and this release on both hosts");
	return r;
}
