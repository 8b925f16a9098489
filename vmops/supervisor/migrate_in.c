/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The destination of a migration.  It has no lock, opens no disk and runs no guest code before the commit. */
#include <stdatomic.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "vmops/supervisor/supervisor.h"

#define SOURCE_TIMEOUT_S 30

/* For the memory stream; -1 once the source has connected. */
static _Atomic int listener = -1;

static int check_cpu(struct supervisor *s, struct err *err)
{
	json_auto_t *ours = NULL;
	const int r = migration_cpu_features(s, &ours, err);
	const char *name;
	json_t *word;

	json_object_foreach(json_object_get(s->incoming, "cpu_features"), name, word) {
		const uint64_t missing = (uint64_t)json_integer_value(word) & ~js_number(ours, name);

		if (!r && missing)
			return err_set(err, ERR_REFUSED,
				       "the CPU lacks features of the VM's model \"%s\" (%s, bits %#llx); "
				       "choose an older model with 'hv cluster set --cpu-model' and restart the VM",
				       s->managed.cpu_model, name, (unsigned long long)missing);
	}
	return r;
}

/* A copy of the LUN has the same UUID and files, but not the source's current lock. */
static int check_same_datastore(struct supervisor *s, struct err *err)
{
	char path[PATH_MAX], token[128];

	if (s->on_datastore &&
	    js_is(s->incoming, "lock", read_text(path_format(path, "%s.lck", s->vmx), token, sizeof(token))))
		return 0;
	return err_set(err, ERR_REFUSED,
		       "%s is not the file that the source uses, or the VM has just been stopped; "
		       "check that both hosts mount the same datastore",
		       s->vmx);
}

static void *await_source(void *s)
{
	sleep(SOURCE_TIMEOUT_S);
	if (listener >= 0)
		sv_migrate_abandon(s);
	return NULL;
}

int sv_await_migration(struct supervisor *s, struct rpc_request *req)
{
	char path[PATH_MAX];
	int r = check_same_datastore(s, req->err);

	if (!r)
		r = check_cpu(s, req->err);
	if (!r && !js_flag(s->incoming, "check"))
		r = sv_ports_await_forwarding(req->progress, req->err);
	if (!r)
		r = handover_connect(s, req->err);
	if (r)
		return r;
	sv_pause(s, PAUSE_MIGRATION, true);
	s->disks.incoming = NULL;
	(void)unlinkat(s->run_dir, "migration", 0); /* a failed multifd migration leaves a link */
	listener = unix_listen(run_path(path, s->env, s->vmx, "migration"), req->err);
	return listener < 0 ? listener : thread_start(await_source, s, req->err);
}

int sv_migrate_receive(struct supervisor *s, struct rpc_request *req)
{
	FD_AUTO int server = atomic_exchange(&listener, -1);
	FD_AUTO int stream = server >= 0 && fd_wait(server, 0) ? accept4(server, NULL, NULL, SOCK_CLOEXEC) : -1;
	const unsigned channels = (unsigned)js_number(req->args, "channels");
	int r;

	js_bool(req->session, "incoming", true);
	(void)unlinkat(s->run_dir, "migration", 0);
	if (stream < 0)
		return err_set(req->err, ERR_INVALID, "the source has not opened the memory stream");
	/* The placeholders go before the guest's state arrives, so they never answer one of its requests. */
	hv_disks_suspend(&s->disks);
	r = handover_query(s, "address", req->result, req->err);
	if (!r)
		r = transfer_begin(s, req->err);
	if (r)
		return r;
	if (channels < 2 || !multifd_is_usable(s))
		return migration_start(s, "migrate-incoming", stream, req->err);
	js_u64(req->result, "channels", channels);
	return multifd_receive(s, channels, req->err);
}

/* A guest that comes from release 0.4.0 could use any address, and keeps those that it is known to use. */
static void keep_addresses(struct supervisor *s, const struct rpc_request *req, json_t *settings)
{
	json_auto_t *args = json_pack("{s:O}", "settings", settings);
	struct rpc_request change = *req;

	change.args = args;
	if (sv_reconfigure(s, &change))
		sv_alert(s, "cannot store the guest's further MAC addresses; allow them on its NICs: %s",
			 req->err->msg);
	else
		sv_alert(s, "the guest uses further MAC addresses, which its NICs now allow");
	vm_note_change(s->env, s->vmx);
}

/* Inheriting the VM's lock comes last: until then, the source can take the VM back. */
int sv_migrate_commit(struct supervisor *s, struct rpc_request *req)
{
	json_auto_t *adopted = NULL;
	struct err *err = req->err;
	int r = js_flag(req->session, "incoming")
			? 0
			: err_set(err, ERR_INVALID, "no migration was begun on this connection");

	if (!r)
		r = handover_apply(s, "accept", json_object_get(req->args, "files"), err);
	if (!r)
		r = hv_disks_resume(&s->disks, err);
	if (!r)
		r = migration_wait(s, NULL, NULL, err);
	if (!r)
		r = sv_guest_restore(s, json_object_get(req->args, "guest"), err);
	if (!r)
		r = handover_inherit(s, js_string(req->args, "token") ?: "", err);
	if (r) {
		sv_kill(s, VM_REASON_MIGRATION_FAILED);
		return r;
	}
	json_decref(s->incoming);
	s->incoming = NULL;
	sv_publish(s, "incoming", json_false());
	sv_ports_restore(json_object_get(req->args, "addresses"));
	if (!js_flag(req->args, "filters_macs"))
		adopted = sv_ports_adopt_addresses();
	sv_pause(s, PAUSE_USER, js_flag(req->args, "paused"));
	sv_pause(s, PAUSE_MIGRATION, false);
	sv_entitlement_inherit(s, json_object_get(req->args, VM_MEMBER_ENTITLEMENT));
	migration_announce(s);
	(void)unlinkat(s->run_dir, "migration", 0);
	handover_close(s);
	if (json_object_size(adopted))
		keep_addresses(s, req, adopted);
	return 0;
}

void sv_migrate_abandon(struct supervisor *s)
{
	pthread_mutex_lock(&s->command_mutex);
	if (s->incoming)
		sv_kill(s, VM_REASON_MIGRATION_FAILED);
	transfer_end(s);
	pthread_mutex_unlock(&s->command_mutex);
}
