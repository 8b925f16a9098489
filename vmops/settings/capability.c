/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include <string.h>

#include "vmops/settings/private.h"

#define MACHINE_PREFIX "machine-"
#define OLDEST_MACHINE_VERSION HV_MACHINE_VERSION(7u, 2u) /* Debian 12's, which a host that names none may have */

/* The capabilities of VM_OLDEST_RELEASE.  Such a host withholds features unless every member announces them. */
static const char *const baseline[] = {
	"reservations",
	"cluster-resources",
	"guest-monitoring",
	"hardware-records",
	"hardware-2",
	"alarm-formats",
	"backup-runs",
	"instant-restore",
	"report-deltas",
	"backup-sites",
	"backup-schema-3",
	"mptsas-boot",
	"activity",
	"folders",
	"cluster-defaults",
	"vcenter-mode",
	"totp",
	"guest-scripts",
	"port-groups",
	"target-accounts",
	"canonical-logins",
	"registry",
	"ovf-image",
};

static_assert(HV_HARDWARE_VERSION == 4, "a new hardware version needs a capability");

static const char *const names[VM_CAPABILITIES] = {
	[VM_CAP_IDS] = "ids",
	[VM_CAP_GUARDS] = "guards",
	[VM_CAP_OFFSITE_2] = "offsite-2",
	[VM_CAP_HARDWARE_4] = "hardware-4",
	[VM_CAP_POOLS] = "pools",
	[VM_CAP_MULTI_WRITER] = "multi-writer",
	[VM_CAP_NFS] = "nfs",
	[VM_CAP_SCHEDULES] = "schedules",
	[VM_CAP_MOVE_DISKS] = "move-disks",
};

void vm_capabilities_announce(json_t *report)
{
	const unsigned version = hv_qemu_machine_version();
	json_t *list = js_arr(report, "capabilities");

	for (size_t i = 0; i < ARRAY_LEN(baseline); i++)
		json_array_append_new(list, json_string(baseline[i]));
	for (size_t i = VM_CAP_NONE + 1; i < VM_CAPABILITIES; i++)
		json_array_append_new(list, json_string(names[i]));
	if (version)
		json_array_append_new(list, json_sprintf(MACHINE_PREFIX "%u.%u", HV_MACHINE_MAJOR(version),
							 HV_MACHINE_MINOR(version)));
}

bool vm_capability_in(const json_t *report, enum vm_capability capability)
{
	return capability == VM_CAP_NONE ||
	       string_index(json_object_get(report, "capabilities"), names[capability]) >= 0;
}

static json_t *append_word(json_t *text, const char *word)
{
	json_auto_t *before = text;

	return json_sprintf("%s%s%s", json_string_value(before) ?: "", json_string_length(before) ? " " : "", word);
}

/* Unknown names are kept, so that all releases store the same text. */
json_t *vm_capabilities_text(const json_t *report)
{
	json_t *text = NULL, *name;
	size_t i;

	json_array_foreach(json_object_get(report, "capabilities"), i, name)
		text = append_word(text, json_string_value(name) ?: "");
	return text ?: json_string("");
}

json_t *vm_capabilities_own(void)
{
	json_auto_t *report = json_object();

	vm_capabilities_announce(report);
	return vm_capabilities_text(report);
}

static bool has_word(const char *text, const char *name)
{
	char all[PATH_MAX], word[PATH_MAX];

	return strstr(path_format(all, " %s ", text), path_format(word, " %s ", name));
}

bool vm_capability_in_text(const char *text, enum vm_capability capability)
{
	return capability == VM_CAP_NONE || has_word(text, names[capability]);
}

bool vm_capabilities_are_supported(const char *text)
{
	for (size_t i = 0; i < ARRAY_LEN(baseline); i++)
		if (!has_word(text, baseline[i]))
			return false;
	return true;
}

bool vm_report_is_supported(const json_t *report)
{
	for (size_t i = 0; i < ARRAY_LEN(baseline); i++)
		if (string_index(json_object_get(report, "capabilities"), baseline[i]) < 0)
			return false;
	return true;
}

static const char *recorded_text(const json_t *config, const json_t *host)
{
	return js_string(json_object_get(config, "capabilities"), js_string(host, "fingerprint") ?: "") ?: "";
}

int vm_capability_require_in(const struct vm_env *env, const json_t *config, enum vm_capability capability,
			     const char *what, struct err *err)
{
	json_auto_t *reports = env->cluster ? env->cluster->reports() : NULL;
	char own[HOST_NAME_MAX + 1] = "";
	const char *name;
	json_t *host;

	if (reports)
		(void)env->cluster->identify(own, &(unsigned){ 0 });
	json_object_foreach(json_object_get(config, "hosts"), name, host) {
		const json_t *report = json_object_get(reports, name);

		if (report && !vm_capability_in(report, capability))
			return err_set(err, ERR_REFUSED,
				       "%s is not possible while host %s runs an earlier release; upgrade all hosts",
				       what, name);
		if (!report && !str_equal(name, own) && !vm_capability_in_text(recorded_text(config, host), capability))
			return err_set(err, ERR_REFUSED,
				       "%s is not possible while host %s is offline and may have an earlier release; "
				       "start and upgrade it, or remove it from the cluster",
				       what, name);
	}
	return 0;
}

int vm_capability_require(const struct vm_env *env, enum vm_capability capability, const char *what, struct err *err)
{
	json_auto_t *config = vm_settings_owner(env, VM_SCOPE_SITE);

	return vm_capability_require_in(env, config, capability, what, err);
}

bool vm_capability_everywhere(const struct vm_env *env, enum vm_capability capability)
{
	return !vm_capability_require(env, capability, "", NULL);
}

static unsigned machine_version_in_text(const char *text)
{
	const char *word = strstr(text, " " MACHINE_PREFIX);

	return word ? hv_machine_version_scan(word + strlen(" " MACHINE_PREFIX)) : 0;
}

unsigned vm_machine_version_in(const json_t *report)
{
	json_t *entry;
	size_t i;

	json_array_foreach(json_object_get(report, "capabilities"), i, entry) {
		const char *name = json_string_value(entry) ?: "";

		if (strncmp(name, MACHINE_PREFIX, strlen(MACHINE_PREFIX)) == 0)
			return hv_machine_version_scan(name + strlen(MACHINE_PREFIX));
	}
	return 0;
}

/* Where all hosts are alike, QEMU is not asked. */
unsigned vm_machine_version_everywhere(const struct vm_env *env)
{
	json_auto_t *config = vm_settings_owner(env, VM_SCOPE_SITE);
	unsigned oldest = UINT_MAX, newest = 0;
	const char *name;
	json_t *host;

	json_object_foreach(json_object_get(config, "hosts"), name, host) {
		const unsigned version = machine_version_in_text(recorded_text(config, host)) ?: OLDEST_MACHINE_VERSION;

		oldest = (unsigned)min_u64(oldest, version);
		newest = (unsigned)max_u64(newest, version);
	}
	return oldest < newest && oldest < hv_qemu_machine_version() ? oldest : 0;
}
