/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Starts VMs once for each boot of the host.  The marker is in the control directory, which a reboot clears. */
#include <unistd.h>

#include "common/clock.h"
#include "hostd/private.h"

#define ORDER_WAIT_S 30u /* for all datastores; after that, a VM waits only for its own */
#define GIVE_UP_S 600u
#define RETRY_S 60u /* for a VM with a disk on a datastore that is missing */

/* This host may have been removed from its cluster while it was off. */
static bool is_ready(struct hostd *h, const struct vm_host_settings *state, const json_t *survey, const char *name)
{
	const char *vmx = js_string(json_object_get(state->vms, name), "vmx") ?: "";

	return !vm_datastore_error(survey, vmx, NULL) &&
	       (!json_object_get(state->cluster_vms, name) || !h->env.cluster || h->env.cluster->is_current());
}

/* Returns the waiting VM with the lowest order, or NULL.  @waiting has the earliest time for each. */
static const char *next_to_start(struct hostd *h, const struct vm_host_settings *state, json_t *waiting, bool in_order)
{
	json_auto_t *survey = vm_datastore_survey(&h->env, NULL);
	uint64_t lowest = UINT64_MAX;
	const char *name, *next = NULL;
	json_t *due;
	void *rest;

	json_object_foreach_safe(waiting, rest, name, due) {
		json_auto_t *autostart = vm_autostart_of(state, name);

		if (!autostart) {
			json_object_del(waiting, name);
		} else if (js_number(autostart, "order") < lowest &&
			   (uint64_t)json_integer_value(due) <= clock_boot_ns() &&
			   (in_order || is_ready(h, state, survey, name))) {
			lowest = js_number(autostart, "order");
			next = name;
		}
	}
	return next && (!in_order || (vm_datastores_are_available(survey) && is_ready(h, state, survey, next))) ? next
														: NULL;
}

static void start(struct hostd *h, const struct vm_host_settings *state, json_t *waiting, const char *name)
{
	const json_t *entry = json_object_get(state->vms, name);
	json_auto_t *args = json_pack("{s:s}", "vm", name), *settings = vm_autostart_of(state, name);
	const int r = vm_is_supervised(&h->env, js_string(entry, "vmx") ?: "")
			      ? -EBUSY
			      : hostd_call(h, "autostart", "start", args, NULL, NULL, NULL);

	if (!r)
		sleep((unsigned)js_number(settings, "delay"));
	if (r == -ENODEV)
		js_u64(waiting, name, clock_boot_ns() + RETRY_S * NS_PER_S);
	else
		json_object_del(waiting, name);
}

void *autostart_vms(void *arg)
{
	const uint64_t begun = clock_boot_ns();
	json_auto_t *waiting = json_object(), *first = NULL;
	struct hostd *h = arg;
	char marker[PATH_MAX];
	const char *name;
	json_t *entry;

	if (!access(path_format(marker, "%s/autostart.done", h->env.control_dirs[0]), F_OK))
		return NULL;
	first = vm_host_vms(&h->env);
	if (!first)
		return NULL;
	json_object_foreach(first, name, entry)
		if (json_object_get(entry, "autostart"))
			js_u64(waiting, name, 0);
	while (json_object_size(waiting) && !h->stopping) {
		CODEC_AUTO struct vm_host_settings state = { 0 };

		name = vm_host_settings_read(&h->env, &state, NULL)
			       ? NULL
			       : next_to_start(h, &state, waiting, clock_boot_ns() - begun < ORDER_WAIT_S * NS_PER_S);
		if (name)
			start(h, &state, waiting, name);
		else if (clock_boot_ns() - begun > GIVE_UP_S * NS_PER_S)
			break;
		else
			usleep(250000);
	}
	json_object_foreach(h->stopping ? NULL : waiting, name, entry)
		hostd_event(h, "autostart.failed", name, "its datastores did not become available; use 'hv start'");
	if (!h->stopping)
		(void)hv_write_new(marker, "", 0, 0644, NULL);
	return NULL;
}
