/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The source of a migration.  It copies the memory, closes the disks and offers the locks to the destination.  From
 * then on the guest runs only on the host that inherits the VM's lock, so no message decides the outcome.
 */
#include <string.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/log.h"
#include "vmops/supervisor/supervisor.h"

#define DEFAULT_DOWNTIME_MS 100
#define DEFAULT_CHANNELS 4u
#define UNLIMITED_BANDWIDTH (1ull << 40)
#define REPLY_TIMEOUT_MS 30000
#define RETRY_US 100000
#define NS_PER_MS 1000000

int sv_migrate_describe(struct supervisor *s, struct rpc_request *req)
{
	json_auto_t *features = NULL;
	int r;

	if (!s->on_datastore)
		return err_set(req->err, ERR_REFUSED, "the VM is not on a datastore; move it there with 'hv move'");
	if (!*hv_lock_token(s->lock))
		return err_set(req->err, ERR_REFUSED,
			       "the VM's lock file could not be written at its start; restart the VM");
	sv_status(s, req->result);
	js_str(req->result, "lock", hv_lock_token(s->lock));
	r = migration_check_devices(s, req->err);
	if (!r)
		r = sv_prepare_migration(s, req->err);
	if (!r)
		r = migration_cpu_features(s, &features, req->err);
	json_object_set(req->result, "cpu_features", features);
	if (!r)
		r = hv_disks_describe(&s->disks, s->m, js_obj(req->result, "disks"), req->err);
	if (!r)
		r = sv_save_firmware(s, req->err);
	return r;
}

/* The end of another pause may have resumed the guest after its state was sent. */
static int keep_stopped(struct supervisor *s, struct err *err)
{
	sv_pause(s, PAUSE_MIGRATION, true);
	for (;; usleep(200)) {
		json_auto_t *state = NULL;
		const int r = hv_instance_call(s->qemu, "query-status", NULL, &state, err);

		if (r || js_is(state, "status", "postmigrate"))
			return r;
		if (!js_is(state, "status", "finish-migrate"))
			return err_set(err, ERR_BUSY, "the VM was resumed during the switchover; try again");
	}
}

static int copy_memory(struct supervisor *s, struct rpc_request *req, int *stream)
{
	const unsigned channels = (unsigned)js_number(req->result, "channels");
	json_t *limits = json_object();
	json_auto_t *info = NULL;
	int r;

	js_u64(limits, "downtime-limit", js_number(req->args, "max_downtime") ?: DEFAULT_DOWNTIME_MS);
	js_u64(limits, "max-bandwidth", js_number(req->args, "bandwidth") ?: UNLIMITED_BANDWIDTH);
	r = hv_instance_call(s->qemu, "migrate-set-parameters", limits, NULL, req->err);
	if (!r)
		r = migration_capability(s, "auto-converge", true, req->err);
	/* The workaround of qemu_ram_kib() does not cover DIMMs, whose size the guest must accept. */
	if (!r && s->run.accel == HV_ACCEL_TCG && hv_hardware_dimms(&s->m->hardware)) {
		log_warn("hv",
			 "the guest was paused for the whole migration: under TCG, QEMU loses writes to added memory");
		sv_pause(s, PAUSE_MIGRATION, true);
		r = sv_sync(s, req->err);
	}
	/* Without this pause, QEMU aborts if a pvscsi request completes while it stops the guest. */
	if (!r)
		r = migration_capability(s, "pause-before-switchover", true, req->err);
	if (!r)
		r = channels > 1 ? multifd_send(s, js_string(req->args, "host"), channels, req->err)
				 : migration_start(s, "migrate", *stream, req->err);
	fd_close(stream);
	s->saved = true;
	if (!r)
		r = migration_wait(s, req->progress, &info, req->err);
	if (!r)
		r = keep_stopped(s, req->err);
	js_u64(req->result, "transferred_bytes", js_number(json_object_get(info, "ram"), "transferred"));
	return r;
}

static int call_destination(struct ctl_client *destination, const char *command, const json_t *args, json_t **reply,
			    struct err *err)
{
	const int r = ctl_call(destination, command, args, -1, NULL, reply, err);

	if (r == -EPIPE || r == -ENOTCONN || r == -ECONNRESET || r == -EAGAIN)
		return err_set(err, ERR_GONE, "the destination stopped answering; see 'hv cluster status'");
	return r;
}

/* Waits until one of the hosts has the VM's lock.  Returns true if it is this one. */
static bool take_back(struct supervisor *s, json_t *commit)
{
	struct err err;

	(void)handover_apply(s, "accept", json_object_get(commit, "files"), NULL);
	while (handover_inherit(s, js_string(commit, "token"), &err)) {
		if (err.cause == ERR_STALE || migration_vm_is_ending(s))
			return false;
		usleep(RETRY_US);
	}
	if (hv_disks_resume(&s->disks, &err))
		log_warn("hv", "the VM waits for a disk: %s", err.msg);
	return true;
}

static int switch_over(struct supervisor *s, struct ctl_client **destination, json_t *addresses, json_t *commit,
		       struct err *err)
{
	json_auto_t *reply = NULL;
	int r;

	js_str(commit, "token", hv_lock_token(s->lock));
	json_object_set_new(commit, "guest", sv_guest_save());
	json_object_set_new(commit, "addresses", sv_ports_save());
	js_bool(commit, "filters_macs", true);
	sv_entitlement_describe(s, commit);
	pthread_mutex_lock(&s->mutex);
	js_bool(commit, "paused", s->paused & PAUSE_USER);
	pthread_mutex_unlock(&s->mutex);
	pthread_mutex_lock(&s->home_mutex);
	hv_lock_abandon(s->lock);
	s->lock = NULL;
	pthread_mutex_unlock(&s->home_mutex);
	hv_disks_suspend(&s->disks);
	r = handover_apply(s, "offer", addresses, err);
	if (!r && migration_vm_is_ending(s))
		r = err_set(err, ERR_INTERRUPTED, "the VM was powered off");
	if (!r)
		r = call_destination(*destination, "migrate.commit", commit, &reply, err);
	ctl_close(*destination);
	*destination = NULL;
	if (!r || take_back(s, commit))
		return r;
	log_warn("hv", "%s", err->msg);
	sv_kill(s, VM_REASON_MIGRATED);
	return err_set(err, ERR_UNKNOWN_OUTCOME,
		       "the VM was handed over, but the destination did not confirm that it runs; see 'hv status'");
}

/* Agrees on the number of channels.  Returns in *@addresses where to offer the locks. */
static int connect_destination(struct supervisor *s, struct rpc_request *req, struct ctl_client **destination,
			       int *stream, json_t **addresses)
{
	const char *host = js_string(req->args, "host") ?: "";
	const uint64_t wanted = js_number(req->args, "channels");
	const int control = vm_connect(s->env, host, s->vmx, "control", req->err);
	int r = control < 0 ? control : ctl_connect_fd(control, host, REPLY_TIMEOUT_MS, destination, req->err);
	json_auto_t *offer = json_object();

	if (r)
		return r;
	/* With several channels, QEMU exceeds a low bandwidth limit many times over. */
	if (!js_number(req->args, "bandwidth") && multifd_is_usable(s))
		js_u64(offer, "channels", wanted ?: min_u64(DEFAULT_CHANNELS, (uint64_t)sysconf(_SC_NPROCESSORS_ONLN)));
	*stream = vm_connect(s->env, host, s->vmx, "migration", req->err);
	r = *stream < 0 ? *stream : call_destination(*destination, "migrate.receive", offer, addresses, req->err);
	js_u64(req->result, "channels", js_number(*addresses, "channels") ?: 1);
	return r;
}

int sv_migrate(struct supervisor *s, struct rpc_request *req)
{
	json_auto_t *commit = json_object(), *addresses = NULL;
	CTL_AUTO struct ctl_client *destination = NULL;
	const uint64_t begun = clock_boot_ns();
	struct err *err = req->err;
	FD_AUTO int stream = -1;
	uint64_t copied, ended;
	int r = connect_destination(s, req, &destination, &stream, &addresses);

	if (!r)
		r = handover_connect(s, err);
	if (!r)
		r = handover_query(s, "begin", js_obj(commit, "files"), err);
	if (!r)
		r = transfer_begin(s, err);
	if (!r)
		r = copy_memory(s, req, &stream);
	copied = clock_boot_ns();
	if (!r && s->check_clock)
		(void)sv_save_clock(s);
	if (!r)
		r = sv_save_firmware(s, err);
	if (!r)
		r = switch_over(s, &destination, addresses, commit, err);
	ended = clock_boot_ns();
	handover_close(s);
	if (!r) {
		js_u64(req->result, "downtime_ms", s->stopped_ns > begun ? (ended - s->stopped_ns) / NS_PER_MS : 0);
		js_u64(req->result, "handover_ms", (ended - copied) / NS_PER_MS);
		js_u64(req->result, "total_ms", (ended - begun) / NS_PER_MS);
		sv_kill(s, VM_REASON_MIGRATED);
	} else if (!migration_vm_is_ending(s)) {
		(void)migration_capability(s, "pause-before-switchover", false, NULL); /* suspend does not expect it */
		/* Setting the reason first sends "cont" even if QEMU stopped the guest by itself. */
		sv_pause(s, PAUSE_MIGRATION, true);
		sv_pause(s, PAUSE_MIGRATION, false);
		migration_announce(s);
		err_wrap(err, "the VM stays on its host");
	}
	transfer_end(s);
	return r;
}
