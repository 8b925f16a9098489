/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Starts the VM, and releases what it held when it has ended. */
#include <fcntl.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/log.h"
#include "vmops/files/multi_writer.h"
#include "vmops/files/saved_memory.h"
#include "vmops/hv_live.h"
#include "vmops/supervisor/supervisor.h"

static int check_medium(const struct supervisor *s, const struct hv_drive *d, struct err *err)
{
	int r;

	if (d->kind != HV_DRIVE_CDROM || !d->path)
		return 0;
	r = vm_datastore_check(s->env, d->path, err);
	if (r)
		err_wrap(err, "%s: cannot read the CD image", d->node);
	else if (access(d->path, R_OK))
		r = err_set(err, ERR_NOT_FOUND,
			    "%s: cannot read the CD image %s: %m; restore it, or eject it with "
			    "'hv set VM --device %s --cdrom none'",
			    d->node, d->path, d->node);
	return r;
}

static int check_media(const struct supervisor *s, struct err *err)
{
	int r = 0;

	for (size_t i = 0; i < s->m->n_drives && !r; i++)
		r = check_medium(s, &s->m->drives[i], err);
	return r;
}

bool sv_drop_missing_media(struct supervisor *s, struct hv_machine *m)
{
	bool any = false;

	for (size_t i = 0; i < m->n_drives && js_flag(s->options, "lenient"); i++) {
		struct hv_drive *d = &m->drives[i];

		if (!check_medium(s, d, NULL))
			continue;
		log_warn("hv", "%s is empty, because this host cannot read %s", d->node, d->path);
		mem_free(d->path);
		d->path = NULL;
		any = true;
	}
	return any;
}

/* @address is "HOST:PORT"; the host may be empty or in brackets. */
static bool is_port_taken(const char *address)
{
	const struct addrinfo hints = { .ai_flags = AI_PASSIVE | AI_NUMERICHOST, .ai_socktype = SOCK_STREAM };
	const char *port = strrchr(address, ':');
	const int bracket = *address == '[';
	char host[PATH_MAX];
	struct addrinfo *a;
	FD_AUTO int sock = -1;
	bool taken;

	if (!port)
		return false;
	path_format(host, "%.*s", (int)(port - address) - 2 * bracket, address + bracket);
	if (getaddrinfo(*host ? host : NULL, port + 1, &hints, &a))
		return false;
	sock = socket(a->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
	(void)setsockopt(sock, SOL_SOCKET, SO_REUSEADDR, &(int){ 1 }, sizeof(int));
	taken = sock >= 0 && bind(sock, a->ai_addr, a->ai_addrlen);
	freeaddrinfo(a);
	if (taken)
		log_warn("hv", "the console at %s is not available on this host: %m", address);
	return taken;
}

/* The option stays only if it was needed, so that a later migration drops nothing that the guest has. */
static void drop_missing(struct supervisor *s)
{
	bool any = sv_drop_missing_media(s, s->m);
	char address[PATH_MAX];

	if (!js_flag(s->options, "lenient"))
		return;
	if (s->m->vnc.port && is_port_taken(path_format(address, "%s:%u", s->m->vnc.address, s->m->vnc.port))) {
		s->m->vnc = (struct hv_vnc){ 0 };
		any = true;
	}
	for (struct hv_serial *serial = s->m->serials; serial < s->m->serials + HV_MAX_SERIALS; serial++) {
		if (serial->kind != HV_SERIAL_TCP_SERVER || !is_port_taken(serial->target))
			continue;
		/* The guest keeps its port, on a TCP port that the kernel chooses. */
		strcpy(strrchr(serial->target, ':'), ":0");
		any = true;
	}
	if (!any)
		json_object_del(s->options, "lenient");
}

/* The CPU model is that of the saved state, the VM, or the host, in that order. */
static int choose_cpu(struct supervisor *s, const struct dict *config, struct err *err)
{
	CODEC_AUTO struct vm_host_settings state = { 0 };
	MEM_AUTO char *complete = NULL;
	char why[ERR_MSG_MAX] = "";
	const char *model;
	int r = vm_host_settings_read(s->env, &state, err);

	s->run.accel = js_is(s->options, "accel", "kvm")   ? HV_ACCEL_KVM
		       : js_is(s->options, "accel", "tcg") ? HV_ACCEL_TCG
							   : HV_ACCEL_AUTO;
	if (!r)
		r = hv_engine_qemu()->probe(&s->run, &s->run.accel, why, sizeof(why), err);
	if (r)
		return r;
	if (*why)
		log_warn("hv", "the VM is emulated, which is slow, because KVM cannot be used: %s", why);
	model = js_string(s->options, "cpu_model") ?: dict_get(config, "lunette.cpuModel");
	if (!model)
		model = state.cpu_model;
	if (!model)
		model = s->run.accel == HV_ACCEL_KVM ? "host" : "max";
	complete = s->managed.incoming ? mem_strdup(model) : hv_cpu_complete(s->run.accel, model);
	if (!complete)
		return err_set(err, ERR_NOMEM, "CPU model");
	js_str(s->options, "cpu_model", complete);
	js_str(s->options, "accel", hv_accel_to_str(s->run.accel));
	s->managed.cpu_model = js_string(s->options, "cpu_model");
	return 0;
}

static void warn_about_cpu_level(struct supervisor *s)
{
	struct hv_cpu_support cpu;

	if (s->m->profile->cpu_level > 1 &&
	    !hv_cpu_examine(s->run.accel, s->run.program, s->managed.cpu_model, &cpu, NULL) && cpu.level &&
	    cpu.level < s->m->profile->cpu_level)
		log_warn("hv", "%s needs x86-64-v%u, but the CPU model %s has only v%u here; see 'hv check'",
			 s->m->guest_os, s->m->profile->cpu_level, s->managed.cpu_model, cpu.level);
}

/* A guest that continues has read its image already, so it may get an empty one. */
static int create_seed(struct supervisor *s, const struct dict *config, struct err *err)
{
	json_auto_t *files = json_object();
	struct err why;

	if (!s->m->hardware.seed)
		return 0;
	if ((s->m->has_cloud_init || !s->m->has_ovf_image) && cloud_init_files(config, s->m, files, &why)) {
		log_warn("hv", "the guest gets no cloud-init data: %s", why.msg);
		json_object_clear(files);
	}
	if (s->m->has_ovf_image)
		json_object_set_new(files, "ovf-env.xml", vm_ovf_environment_of(config, s->m));
	if (json_object_size(files) || s->managed.incoming)
		return vm_seed_image(files, &s->managed.seed_fd, err);
	s->m->hardware.seed = HV_SEED_NONE;
	return 0;
}

static int choose_hardware(struct supervisor *s, struct err *err)
{
	unsigned flags = HV_HARDWARE_MANAGED;

	if (!hv_vmport_check_kvm(s->run.accel, NULL))
		flags |= HV_HARDWARE_VMPORT;
	if (s->managed.incoming)
		return hv_hardware_restore(s->m, json_object_get(s->options, "hardware"), err);
	if (s->m->cpus >= s->m->numa_min_cpus && vm_capability_everywhere(s->env, VM_CAP_HARDWARE_4))
		flags |= HV_HARDWARE_NUMA;
	hv_machine_find_boot_disk(s->m);
	hv_layout_choose(s->m);
	hv_hardware_choose(s->m, s->run.accel, flags);
	if (!hv_machine_keeps_type(s->m))
		s->managed.machine_version = vm_machine_version_everywhere(s->env);
	warn_about_cpu_level(s);
	return 0;
}

/* A host of an earlier release that has joined since must not keep HA from restarting the VM elsewhere. */
static int check_multi_writer(const struct supervisor *s, struct err *err)
{
	if (!hv_machine_multi_writer(s->m) || s->incoming)
		return 0;
	if (s->m->suspended)
		return multi_writer_refuse(s->m, "resume", "discard its memory with 'hv stop --hard'", err);
	return s->restarting ? 0 : multi_writer_check_cluster(s->env, err);
}

static int open_disks(struct supervisor *s, struct err *err)
{
	int r;

	hv_live_forget(s->env->control_dirs, s->vmx);
	r = check_media(s, err);
	if (!r)
		r = check_multi_writer(s, err);
	if (!r)
		r = vm_fencing_require(s->env->control_dirs, s->m, NULL, err);
	if (r)
		return r;
	return (s->incoming ? hv_machine_measure_disks : hv_machine_open_disks)(s->m, err);
}

static void prepare_disks(struct supervisor *s)
{
	s->disks = (struct hv_disks){
		.control_dirs = s->env->control_dirs,
		.any_filesystem = true,
		.resumes = s->m->suspended,
		.qemu = s->run.program,
		.may_reconnect = sv_check_lock,
		.writes_in_doubt = sv_writes_in_doubt,
		.damaged = sv_disk_damaged,
		.ctx = s,
	};
	s->disks.incoming = json_object_get(s->incoming, "disks");
	hv_disks_prepare(&s->disks, s->m);
}

static int prepare_host(struct supervisor *s, struct err *err)
{
	int r = 0;

	for (size_t i = 0; i < s->m->n_nics && !r; i++)
		r = sv_connect_nic(s, &s->m->nics[i], err);
	s->restarting = false;
	if (!r)
		r = cgroups_apply(&s->cgroups, s->m, err);
	if (!r)
		r = cgroups_open(&s->cgroups, s->managed.cgroup_fd, err);
	if (!r)
		r = sv_start_serial(s, err);
	return r;
}

/* QEMU has its own copies, so the channels close when it ends. */
static void close_passed_fds(struct supervisor *s)
{
	for (size_t i = 0; i < s->m->n_nics; i++)
		network_disconnect(&s->m->nics[i]);
	for (size_t i = 0; i < HV_MAX_SERIALS; i++)
		fd_close(&s->m->serials[i].fd);
	fd_close(&s->managed.agent_fd);
	fd_close(&s->managed.seed_fd);
	hv_vmport_close(&s->managed.vmport);
	for (size_t i = 0; i < ARRAY_LEN(s->managed.cgroup_fd); i++)
		fd_close(&s->managed.cgroup_fd[i]);
}

/* Must be durable before the guest runs: from then on a saved state no longer matches the disks. */
static int record_start(struct supervisor *s, json_t *settings, struct err *err)
{
	json_auto_t *run = json_sprintf("%llx", (unsigned long long)clock_wall_us());

	sv_publish(s, "run", json_copy(run));
	json_object_set(settings, KEY_RUN, run);
	s->m->layout = *hv_instance_layout(s->qemu);
	hv_layout_save(&s->m->layout, settings);
	hv_hardware_save_cores(s->m, settings);
	settings_set(settings, "", "cleanShutdown", "FALSE");
	settings_set(settings, "", KEY_POWER, "on");
	json_object_set(settings, VM_KEY_ADMITTED, run);
	settings_set(settings, "", KEY_START_NET, js_string(s->options, "net"));
	settings_set(settings, "", KEY_CHECKPOINT, NULL);
	return settings_save(settings, s->store, s->vmx, err);
}

static int load_config(struct supervisor *s, json_t *settings, char state_path[PATH_MAX], int *state_fd,
		       struct err *err)
{
	DICT_AUTO struct dict *config = NULL;
	int r = hv_dict_read(s->vmx, &config, err);

	if (!r)
		r = hv_machine_from_dict(config, s->vmx, s->store, &s->m, err);
	if (!r)
		r = vm_prepare_check_start(s->store, s->vmx, config, err);
	if (!r)
		r = vm_revert_check_start(config, err);
	if (r)
		return r;
	s->restarting = js_flag(s->options, "restart");
	if (s->restarting && !vm_is_wanted_on(config))
		return err_set(err, ERR_REFUSED, "the VM has just been powered off");
	json_object_del(s->options, "restart");
	prepare_disks(s);
	hv_machine_log_warnings(s->m);
	drop_missing(s);
	sv_publish_config(s);
	sv_publish(s, VM_MEMBER_ADMITTED, json_true());
	if (s->incoming)
		sv_publish(s, "run", json_string(dict_get(config, KEY_RUN) ?: ""));
	sv_save_status(s);
	s->managed.incoming = s->m->suspended || s->incoming;
	if (s->m->suspended)
		r = vmstate_open(s, path_beside(state_path, s->vmx, path_basename(dict_get(config, KEY_CHECKPOINT))),
				 state_fd, err);
	if (!r)
		r = choose_cpu(s, config, err);
	if (!r)
		r = open_disks(s, err);
	if (!r)
		r = choose_hardware(s, err);
	if (!r)
		r = vm_generate_macs(s->m, settings, err); /* QEMU would give every VM the same default */
	if (!r)
		r = create_seed(s, config, err);
	if (!r)
		r = sv_guest_open(s, config, err);
	return r;
}

/* The OOM killer must take a VM before its supervisor or a datastore's daemon, also if those cannot protect themselves.
 */
static void rank_for_oom_killer(struct supervisor *s)
{
	(void)proc_set_oom_score(hv_instance_pid(s->qemu), proc_set_oom_score(getpid(), -900) ? 500 : 0);
}

static int launch(struct supervisor *s, const struct progress *progress, struct err *err)
{
	json_auto_t *settings = json_object();
	FD_AUTO int state_fd = -1;
	char state_path[PATH_MAX];
	int r = 0;

	if (!s->incoming) {
		mnt_view_begin(s->env->control_dirs, s->vmx);
		r = hv_lock_take_for_run(s->vmx, &s->lock, err);
	}
	if (!r)
		r = load_config(s, settings, state_path, &state_fd, err);
	if (r)
		return r;
	sv_find_datastores(s);
	if (!s->managed.incoming)
		r = hv_power_on_prepare(s->m, settings, err);
	if (!r)
		r = prepare_host(s, err);
	if (!r)
		r = hv_disks_attach(&s->disks, s->m, s->run.accel, err);
	if (!r)
		r = hv_engine_qemu()->start(s->m, &s->run, s->lock, &s->qemu, err);
	close_passed_fds(s);
	if (r)
		return r;
	rank_for_oom_killer(s);
	r = hv_disks_await_checks(&s->disks, err);
	if (!r)
		r = sv_guest_start(s, err);
	if (!r && s->m->suspended)
		r = vmstate_load(s, state_fd, progress, err);
	if (!r)
		r = sv_set_balloon(s, s->m, err);
	if (!r)
		r = sv_start_vnc(s, err);
	if (!r)
		r = sv_start_monitor(s, err);
	if (!r && !s->incoming)
		r = record_start(s, settings, err);
	s->clock_behind = s->m->suspended;
	if (!r && s->m->suspended)
		remove_suspend_file(s->vmx, state_path);
	return r;
}

static void *end_with_owner(void *arg)
{
	struct supervisor *s = arg;

	while (!fd_wait(s->owner_pidfd, -1))
		;
	sv_kill(s, VM_REASON_STOPPED);
	return NULL;
}

static int follow_owner(struct supervisor *s, struct rpc_request *req)
{
	if (!js_flag(req->args, "transient"))
		return 0;
	s->owner_pidfd = (int)syscall(SYS_pidfd_open, req->pid, 0);
	if (s->owner_pidfd < 0)
		return err_sys(req->err, errno, "cannot follow the process %d, which has started the VM",
			       (int)req->pid);
	return thread_start(end_with_owner, s, req->err);
}

int sv_start(struct supervisor *s, struct rpc_request *req)
{
	int r;

	sv_set_phase(s, SV_STARTING);
	s->options = json_deep_copy(req->args) ?: json_object();
	s->incoming = json_incref(json_object_get(s->options, "incoming"));
	json_object_del(s->options, "incoming");
	json_object_del(s->options, "transient");
	sv_entitlement_take_first(s);
	if (s->incoming)
		sv_publish(s, "incoming", json_true());
	s->managed = (struct hv_managed){ .uid = vm_confined_uid(), .event = sv_on_event, .ctx = s };
	s->run = (struct hv_run_opts){ .store = s->store,
				       .program = js_string(s->options, "qemu"),
				       .stop_fd = s->signal_fd,
				       .managed = &s->managed };
	cgroups_enter_scope(&s->cgroups, s->vmx);
	/* This process is visible by now, so a host that enters maintenance mode later finds it. */
	r = vm_host_check_service(s->env, req->err);
	if (!r)
		r = launch(s, req->progress, req->err);
	if (!r)
		r = follow_owner(s, req);
	if (!r && s->incoming)
		r = sv_await_migration(s, req);
	if (r) {
		log_error("hv", "cannot start the VM: %s", req->err->msg);
		sv_finish(s, NULL);
		sv_set_phase(s, SV_ENDING);
		return r;
	}
	(void)unlinkat(s->run_dir, "exit.json", 0);
	sv_publish(s, "pid", json_integer(hv_instance_pid(s->qemu)));
	sv_publish(s, "started", json_copy(json_object_get(s->incoming, "started")) ?: json_integer(clock_wall_s()));
	s->panicked = js_flag(s->incoming, "panicked");
	sv_publish_options(s);
	sv_publish_config(s);
	if (!s->incoming)
		sv_entitlement_begin(s);
	sv_pause(s, PAUSE_USER, js_flag(s->options, "paused"));
	sv_pause(s, PAUSE_STARTING, false);
	sv_set_phase(s, SV_STARTED);
	sv_save_status(s);
	sv_push_usage(s);
	sv_status(s, req->result);
	return 0;
}

static enum vm_reason reason_of_end(const struct supervisor *s, const struct hv_exit *end)
{
	/* QEMU exits when its incoming stream breaks, and the guest goes on at the source. */
	if (s->incoming && (!s->end_reason || s->end_reason == VM_REASON_CRASHED))
		return VM_REASON_MIGRATION_FAILED;
	if (s->end_reason)
		return s->end_reason;
	if (end->end == HV_END_POWERED_OFF)
		return VM_REASON_SHUTDOWN;
	return end->end == HV_END_PANICKED ? VM_REASON_PANIC : VM_REASON_CRASHED;
}

static void record_end(struct supervisor *s, const struct hv_exit *end)
{
	const bool clean = end->end == HV_END_POWERED_OFF;
	const enum vm_reason reason = reason_of_end(s, end);
	const char *detail = s->end_reason ? "" : end->detail;
	const bool deliberate = clean || reason == VM_REASON_STOPPED;
	json_auto_t *settings = json_object(), *status = json_object();
	struct err err;

	log_info("hv", "the VM ended: %s %s", vm_reason_text(reason), detail);
	/* What follows can block until this host has lost its lock, and HA must not take that for a crash. */
	sv_status(s, status);
	if (deliberate && !s->keep_wanted && s->lock && vm_is_clustered(s->env) &&
	    vm_stop_defer(s->env, s->vmx, js_string(status, "run"), &err))
		log_error("hv", "%s", err.msg);
	/* The fence agent of a guest cluster takes "off" to mean that none of the VM's writes can still land. */
	hv_disks_drain_shared(&s->disks);
	vm_note_end(s->env, s->vmx, true);
	vm_record_exit(s->env, s->vmx, reason, detail);
	if (reason == VM_REASON_FENCED || !sv_check_lock(s))
		return;
	mnt_view_begin(s->env->control_dirs, s->vmx);
	if (sv_save_firmware(s, &err))
		log_error("hv", "%s", err.msg);
	(void)sv_save_clock(s);
	if (deliberate) {
		js_str(settings, KEY_POWER, s->keep_wanted ? "on" : "off");
		js_str(settings, "cleanShutdown", clean ? "TRUE" : "FALSE");
	}
	if (deliberate ? s->keep_wanted : vm_reason_is_crash(reason))
		json_object_set(settings, KEY_ENDED_RUN, json_object_get(status, "run"));
	if (json_object_size(settings) && settings_save(settings, s->store, s->vmx, &err))
		log_error("hv", "%s", err.msg);
	else if (deliberate)
		vm_stop_forget(s->env, s->vmx);
}

void sv_finish(struct supervisor *s, const struct hv_exit *end)
{
	struct hv_exit ignored;

	if (!end && s->qemu) {
		hv_instance_kill(s->qemu);
		(void)hv_engine_qemu()->wait(s->qemu, &ignored, NULL);
	}
	sv_ports_update(s, NULL);
	sv_flush_serial();
	if (end)
		record_end(s, end);
	hv_disks_detach(&s->disks);
	if (s->end_reason == VM_REASON_SUSPENDED)
		saved_memory_seal(s->store, s->vmx);
	handover_close(s);
	cgroups_remove(&s->cgroups);
	pthread_mutex_lock(&s->home_mutex);
	hv_lock_release(s->lock);
	s->lock = NULL;
	pthread_mutex_unlock(&s->home_mutex);
	mnt_view_end();
	(void)unlinkat(s->run_dir, "serial", 0);
	(void)unlinkat(s->run_dir, "vnc", 0);
	(void)unlinkat(s->run_dir, "control", 0);
	sv_end_subscriptions();
}
