/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The variables that a guest reads and writes through VMware Tools.  What it writes hides the .vmx until the VM is
 * powered off, and is never stored there.
 */
#include <fnmatch.h>
#include <string.h>
#include <strings.h>

#include "vmops/supervisor/guest/private.h"

#define MAX_KEYS 256u
#define MAX_BYTES (256u << 10) /* of all keys and values, as JSON; a migration carries them in its pause */

#define READABLE "@(guestinfo.?*|machine.id)"
#define WRITABLE "guestinfo.?*"
/* cloud-init obeys these as root at the next boot, so a user in the guest may at most erase some. */
#define READ_ONLY "guestinfo.@(metadata*|ovfEnv|ovfProperty.*|ovfDefinition.*|ovfPasswordDefault.*|ovfTransport)"
#define ERASABLE "guestinfo.@(userdata|vendordata)*"
/* cloud-init and Ignition overwrite these to get rid of passwords. */
#define SECRETS "guestinfo.@(userdata|vendordata|ignition.config.data)?(.encoding)"

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static json_t *configured, *written, *adapters;
static _Atomic unsigned generation;

static bool matches(const char *pattern, const char *key)
{
	return fnmatch(pattern, key, FNM_EXTMATCH | FNM_CASEFOLD) == 0;
}

/* Keys ignore case.  Returns the spelling that @variables has, or else @key. */
static const char *spelling(json_t *variables, const char *key)
{
	const char *name;
	json_t *value;

	json_object_foreach(variables, name, value)
		if (strcasecmp(name, key) == 0)
			return name;
	return key;
}

static json_t *find(json_t *variables, const char *key)
{
	return json_object_get(variables, spelling(variables, key));
}

static void configure(const char *key, const char *value)
{
	if (!matches(READABLE, key))
		return;
	json_object_del(written, spelling(written, key));
	json_object_del(configured, spelling(configured, key));
	json_object_set_new_nocheck(configured, key, json_string_nocheck(value));
}

void sv_guestinfo_load(const struct dict *config, const struct hv_machine *m)
{
	const char *key;

	configured = json_object();
	written = json_object();
	adapters = vm_ovf_adapters(m);
	for (size_t i = 0; (key = dict_name(config, i)) != NULL; i++)
		configure(key, dict_get(config, key));
}

void sv_guestinfo_reconfigure(json_t *settings, const struct hv_machine *m)
{
	const char *key;
	json_t *value;

	pthread_mutex_lock(&mutex);
	json_object_foreach(settings, key, value)
		configure(key, json_string_value(value));
	json_decref(adapters);
	adapters = vm_ovf_adapters(m);
	pthread_mutex_unlock(&mutex);
}

json_t *sv_guestinfo_get(const char *key)
{
	json_t *value;

	pthread_mutex_lock(&mutex);
	value = json_copy(find(written, key) ?: find(configured, key));
	if (!value && strcasecmp(key, SNAP_OVF_ENVIRONMENT) == 0)
		value = vm_ovf_environment(configured, adapters);
	pthread_mutex_unlock(&mutex);
	return value;
}

const char *sv_guestinfo_set(const char *key, const char *value)
{
	const bool erases = !value[strspn(value, " ")] || strcmp(value, "---") == 0;
	json_auto_t *next = NULL;
	bool fits;

	if (!matches(WRITABLE, key))
		return "Invalid key name";
	if (matches(READ_ONLY, key) || (matches(ERASABLE, key) && !erases))
		return "Permission denied";
	pthread_mutex_lock(&mutex);
	next = json_copy(written);
	json_object_set_new(next, spelling(written, spelling(configured, key)), json_string(value));
	fits = json_object_size(next) <= MAX_KEYS && json_dumpb(next, NULL, 0, JSON_COMPACT) <= MAX_BYTES;
	if (fits && !json_equal(written, next)) {
		json_object_update(written, next);
		generation++;
	}
	pthread_mutex_unlock(&mutex);
	return fits ? NULL : "No space left for guestinfo";
}

json_t *sv_guestinfo_written(void)
{
	json_t *copy;

	pthread_mutex_lock(&mutex);
	copy = json_deep_copy(written);
	pthread_mutex_unlock(&mutex);
	return copy;
}

unsigned sv_guestinfo_generation(void)
{
	return generation;
}

/* An encoding goes with its document. */
static bool is_erased(const char *key)
{
	const size_t suffix = str_ends_nocase(key, ".encoding") ? strlen(".encoding") : 0;
	char document[PATH_MAX];

	return matches(SECRETS, key) && find(written, path_format(document, "%.*s", (int)(strlen(key) - suffix), key));
}

void sv_guestinfo_tend(struct supervisor *s)
{
	json_auto_t *erased = json_object();
	const char *key;
	json_t *value;

	pthread_mutex_lock(&mutex);
	json_object_foreach(configured, key, value)
		if (is_erased(key))
			json_object_set(erased, key, value);
	pthread_mutex_unlock(&mutex);
	if (!json_object_size(erased) || sv_remove_settings(s, erased, NULL))
		return;
	pthread_mutex_lock(&mutex);
	json_object_foreach(erased, key, value)
		if (json_object_get(configured, key) == value)
			json_object_del(configured, key);
	pthread_mutex_unlock(&mutex);
}
