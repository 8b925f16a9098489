/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* QEMU's part in a migration, on both hosts. */
#include <stdio.h>
#include <string.h>

#include "common/clock.h"
#include "vmops/supervisor/supervisor.h"

#define PROGRESS_NS 200000000

bool migration_vm_is_ending(struct supervisor *s)
{
	bool ending;

	pthread_mutex_lock(&s->mutex);
	ending = s->end_reason != VM_REASON_NONE;
	pthread_mutex_unlock(&s->mutex);
	return ending;
}

int migration_cpu_features(struct supervisor *s, json_t **features, struct err *err)
{
	json_auto_t *cpus = NULL, *words = NULL;
	int r = hv_instance_call(s->qemu, "query-cpus-fast", NULL, &cpus, err);
	char name[64];
	json_t *word;
	size_t i;

	if (!r)
		r = hv_instance_call(s->qemu, "qom-get",
				     json_pack("{s:s, s:s}", "path", js_string(json_array_get(cpus, 0), "qom-path"),
					       "property", "feature-words"),
				     &words, err);
	*features = json_object();
	json_array_foreach(words, i, word) {
		snprintf(name, sizeof(name), "CPUID %#x.%u %s", (unsigned)js_number(word, "cpuid-input-eax"),
			 (unsigned)js_number(word, "cpuid-input-ecx"), js_string(word, "cpuid-register") ?: "");
		js_u64(*features, name, js_number(word, "features"));
	}
	return r;
}

int migration_check_devices(struct supervisor *s, struct err *err)
{
	json_auto_t *info = NULL;
	const int r = hv_instance_call(s->qemu, "query-migrate", NULL, &info, err);
	const char *reason = json_string_value(json_array_get(json_object_get(info, "blocked-reasons"), 0));
	char device[HV_NODE_MAX] = "a device";
	unsigned slot;

	if (!reason)
		return r;
	/* "non-migratable device: 0000:00:04.0/nvme" */
	if (sscanf(strrchr(reason, ':') ?: "", ":%x.", &slot) == 1 && slot < HV_PCI_SLOTS &&
	    *hv_instance_layout(s->qemu)->slot[slot])
		strcpy(device, hv_instance_layout(s->qemu)->slot[slot]);
	if (strchr(device, '-'))
		*strchr(device, '-') = ':';
	return err_set(err, ERR_UNSUPPORTED, "QEMU cannot migrate %s (%s); power the VM off and replace the device",
		       device, reason);
}

int migration_capability(struct supervisor *s, const char *name, bool on, struct err *err)
{
	return hv_instance_call(s->qemu, "migrate-set-capabilities",
				json_pack("{s:[{s:s, s:b}]}", "capabilities", "capability", name, "state", on), NULL,
				err);
}

int migration_start_uri(struct supervisor *s, const char *command, const char *uri, bool multifd, struct err *err)
{
	int r = migration_capability(s, "events", true, err);

	if (!r)
		r = migration_capability(s, "multifd", multifd, err);
	pthread_mutex_lock(&s->mutex);
	*s->migration = '\0';
	pthread_mutex_unlock(&s->mutex);
	if (r)
		return r;
	return hv_instance_call(s->qemu, command, json_pack("{s:s}", "uri", uri), NULL, err);
}

int migration_start(struct supervisor *s, const char *command, int fd, struct err *err)
{
	FD_AUTO int paced = transfer_pace(s, fd, strcmp(command, "migrate") == 0 ? TRANSFER_WRITE : TRANSFER_READ, err);
	const int r = paced < 0 ? paced : hv_instance_pass_fd(s->qemu, "migration", paced, err);

	if (r)
		return r;
	return migration_start_uri(s, command, "fd:migration", false, err);
}

static void wait_for_event(struct supervisor *s)
{
	struct timespec deadline;

	clock_gettime(CLOCK_MONOTONIC, &deadline);
	deadline.tv_nsec += PROGRESS_NS;
	deadline.tv_sec += deadline.tv_nsec / (long)NS_PER_S;
	deadline.tv_nsec %= (long)NS_PER_S;
	pthread_mutex_lock(&s->mutex);
	if (strcmp(s->migration, "completed") != 0 && strcmp(s->migration, "pre-switchover") != 0)
		(void)pthread_cond_clockwait(&s->changed, &s->mutex, CLOCK_MONOTONIC, &deadline);
	pthread_mutex_unlock(&s->mutex);
}

int migration_wait(struct supervisor *s, const struct progress *progress, json_t **out, struct err *err)
{
	int refused = 0;

	for (bool continued = false;;) {
		json_auto_t *info = NULL;
		const json_t *ram;
		int r;

		wait_for_event(s);
		r = hv_instance_call(s->qemu, "query-migrate", NULL, &info, err);
		if (r || js_is(info, "status", "completed")) {
			if (out)
				*out = json_incref(info);
			return r;
		}
		if (js_is(info, "status", "cancelled")) {
			if (refused)
				return refused;
			return err_set(err, ERR_INTERRUPTED, "cancelled");
		}
		if (js_is(info, "status", "failed"))
			return err_set(err, ERR_CHILD, "the memory transfer failed: %s",
				       js_string(info, "error-desc") ?: "the connection was closed");
		if (js_is(info, "status", "pre-switchover") && !continued && !refused)
			refused = sv_check_quiet(s, err);
		if (js_is(info, "status", "pre-switchover") && !continued && !refused)
			continued = !hv_instance_call(s->qemu, "migrate-continue",
						      json_pack("{s:s}", "state", "pre-switchover"), NULL, NULL);
		ram = json_object_get(info, "ram");
		if (refused ||
		    !progress_report(progress, "copy memory", js_number(ram, "total") - js_number(ram, "remaining"),
				     js_number(ram, "total"), "bytes"))
			hv_instance_send(s->qemu, "migrate_cancel");
	}
}

void migration_announce(struct supervisor *s)
{
	(void)hv_instance_call(s->qemu, "announce-self",
			       json_pack("{s:i, s:i, s:i, s:i}", "initial", 50, "max", 550, "rounds", 5, "step", 100),
			       NULL, NULL);
}
