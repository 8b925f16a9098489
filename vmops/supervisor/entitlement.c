/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Applies what the VM gets from its resource pools.  It stays in force while the host daemon is away. */
#include <stdatomic.h>

#include "vmops/supervisor/supervisor.h"

/* The VM must run even so, for example after an HA restart. */
static void report_failure(struct supervisor *s, const struct err *err)
{
	static atomic_flag reported = ATOMIC_FLAG_INIT;

	if (!atomic_flag_test_and_set(&reported))
		sv_alert(s, "the settings of resource pools are not enforced for this VM: %s", err->msg);
}

void sv_entitlement_take_first(struct supervisor *s)
{
	const json_t *usage = json_object_get(s->incoming, "usage");
	const json_t *given = json_object_get(usage ?: s->options, VM_MEMBER_ENTITLEMENT);

	cgroups_entitle(&s->cgroups, given, CGROUPS_CPU | CGROUPS_MEMORY);
	json_object_del(s->options, VM_MEMBER_ENTITLEMENT);
}

void sv_entitlement_begin(struct supervisor *s)
{
	struct err err;

	if (cgroups_begin_guest(&s->cgroups, hv_instance_pid(s->qemu), &err))
		report_failure(s, &err);
}

void sv_entitlement_describe(struct supervisor *s, json_t *out)
{
	json_object_del(out, VM_MEMBER_ENTITLEMENT);
	json_object_set_new(out, VM_MEMBER_ENTITLEMENT, cgroups_entitlement(&s->cgroups));
}

static void publish(struct supervisor *s)
{
	json_t *usage;

	pthread_mutex_lock(&s->mutex);
	usage = json_copy(json_object_get(s->status, "usage"));
	sv_entitlement_describe(s, usage);
	json_object_set_new(s->status, "usage", usage);
	pthread_mutex_unlock(&s->mutex);
}

/* The caller holds the command mutex. */
static int change_memory(struct supervisor *s, const json_t *given, struct err *err)
{
	const uint64_t balloon_mb = cgroups_balloon_mb(&s->cgroups, s->m);
	int r = 0;

	cgroups_entitle(&s->cgroups, given, CGROUPS_MEMORY);
	if (balloon_mb != cgroups_balloon_mb(&s->cgroups, s->m))
		r = sv_set_balloon(s, s->m, err);
	if (!r)
		r = cgroups_update_memory(&s->cgroups, s->m, hv_instance_pid(s->qemu), err);
	return r;
}

void sv_entitlement_inherit(struct supervisor *s, const json_t *given)
{
	struct err err;

	cgroups_entitle(&s->cgroups, given, CGROUPS_CPU);
	sv_entitlement_begin(s);
	if (cgroups_memory_differs(&s->cgroups, given) && change_memory(s, given, &err))
		report_failure(s, &err);
	publish(s);
}

/* A migration or a save holds the command mutex for long.  The CPU must follow meanwhile; the daemon repeats the rest.
 */
int sv_entitle(struct supervisor *s, struct rpc_request *req)
{
	char path[PATH_MAX];
	json_auto_t *file = NULL;
	const json_t *given;
	struct err err;

	pthread_mutex_lock(&s->mutex);
	run_path(path, s->env, s->vmx, VM_ENTITLEMENT_FILE);
	pthread_mutex_unlock(&s->mutex);
	file = json_load_file(path, 0, NULL);
	if (!file)
		return err_set(req->err, ERR_BUSY, "cannot read %s; try again", path);
	given = json_object_size(file) ? file : NULL;
	cgroups_entitle(&s->cgroups, given, CGROUPS_CPU);
	if (cgroups_update_cpu(&s->cgroups, hv_instance_pid(s->qemu), &err))
		report_failure(s, &err);
	if (cgroups_memory_differs(&s->cgroups, given) && !pthread_mutex_trylock(&s->command_mutex)) {
		if (sv_phase(s) == SV_STARTED && !sv_sync(s, &err) && change_memory(s, given, &err))
			report_failure(s, &err);
		pthread_mutex_unlock(&s->command_mutex);
	}
	publish(s);
	return 0;
}
