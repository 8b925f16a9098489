/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Runs the steps of a lock handover on each of the VM's datastores. */
#include "vmops/supervisor/supervisor.h"

int handover_connect(struct supervisor *s, struct err *err)
{
	struct handover *h = &s->handover;
	json_auto_t *datastores = NULL;
	const char *socket;
	json_t *pid;

	pthread_mutex_lock(&s->mutex);
	datastores = json_deep_copy(s->datastores);
	pthread_mutex_unlock(&s->mutex);
	json_object_foreach(datastores, socket, pid) {
		const int r = ctl_connect_path(socket, &h->daemon[h->n], err);

		if (r)
			return r;
		h->n++;
	}
	return 0;
}

int handover_query(struct supervisor *s, const char *step, json_t *results, struct err *err)
{
	char lock[PATH_MAX];
	int r = 0;

	for (size_t i = 0; i < s->handover.n && !r; i++) {
		struct ctl_client *daemon = s->handover.daemon[i];
		const char *vmx = mnt_below(daemon, s->vmx);
		json_auto_t *args = json_pack("{s:s}", "step", step), *reply = NULL;

		js_str(args, "vmx", vmx ?: s->vmx);
		if (vmx)
			js_str(args, "lock", path_format(lock, "%s.lck", vmx));
		r = ctl_call(daemon, "handover", args, -1, NULL, &reply, err);
		json_object_set(results, js_string(ctl_greeting(daemon), "uuid"), reply);
	}
	return r;
}

/* Both hosts go through the datastores in the same order, so the first lock decides a race between them. */
int handover_apply(struct supervisor *s, const char *step, json_t *arguments, struct err *err)
{
	int r = 0;

	for (size_t i = 0; i < s->handover.n && !r; i++) {
		struct ctl_client *daemon = s->handover.daemon[i];
		json_auto_t *args = json_pack("{s:s}", "step", step), *reply = NULL;

		if (json_object_update(args, json_object_get(arguments, js_string(ctl_greeting(daemon), "uuid"))))
			return err_set(err, ERR_REFUSED,
				       "the hosts have different volumes at %s; mount the same one on both",
				       js_string(ctl_greeting(daemon), "mountpoint"));
		r = ctl_call(daemon, "handover", args, -1, NULL, &reply, err);
	}
	return r;
}

void handover_close(struct supervisor *s)
{
	while (s->handover.n)
		ctl_close(s->handover.daemon[--s->handover.n]);
}

int handover_inherit(struct supervisor *s, const char *token, struct err *err)
{
	CTL_AUTO struct ctl_client *daemon = NULL;
	int r;

	/* In an empty mount point, the lock file would seem to have been removed.  A destination ends in either case.
	 */
	if (!s->incoming && mnt_find(s->vmx, s->env->control_dirs, &daemon))
		return err_set(err, ERR_GONE, "the datastore of %s is not mounted", s->vmx);
	pthread_mutex_lock(&s->home_mutex);
	r = hv_lock_inherit(s->vmx, token, &s->lock, err);
	pthread_mutex_unlock(&s->home_mutex);
	return r;
}
