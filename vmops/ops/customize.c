/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Turns the guest settings of set, create and clone into keys for cloud-init and VMware Tools. */
#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "common/clock.h"
#include "vmops/private.h"

#define MAX_SCRIPT_BYTES (16u << 10)
#define MAX_LABEL 63u

bool vm_wants_cloud_init(const json_t *args)
{
	static const struct vm_arg options[] = { VM_CLOUD_INIT_ARGS };

	for (size_t i = 0; i < ARRAY_LEN(options); i++)
		if (json_object_get(args, options[i].name))
			return true;
	return json_object_get(args, "customization") != NULL;
}

static int put_hostname(const struct vm_customization *k, const char *clone)
{
	const char *given = js_string(k->wanted, "hostname"), *domain = js_string(k->wanted, "domain") ?: "";
	char name[MAX_LABEL + 1], full[PATH_MAX], *dot;
	size_t n = 0;

	for (const char *p = clone ?: ""; *p && n < MAX_LABEL; p++)
		if (isascii(*p) && isalnum(*p))
			name[n++] = *p;
		else if (n && name[n - 1] != '-')
			name[n++] = '-';
	name[n - (n && name[n - 1] == '-')] = '\0';
	if (!given && !*name && !*domain)
		return 0;
	if (!vm_is_host_name(path_format(full, "%s%s%s", given ?: name, *domain ? "." : "", domain)))
		return err_set(k->c->err, ERR_INVALID,
			       "\"%s\" is not a valid host name; use letters, digits, hyphens and dots", full);
	js_str(k->metadata, "local-hostname", full);
	dot = strchrnul(full, '.');
	js_str(k->script, "domain", *dot ? dot + 1 : "");
	*dot = '\0';
	js_str(k->script, "hostname", full);
	return 0;
}

static int put_keys(struct vm_call *c, json_t *metadata)
{
	const char *text = js_string(c->args, "ssh_key");
	json_t *keys = text ? js_arr(metadata, "public-keys") : NULL;

	if (!text)
		return 0;
	/* VMware's datasource would prefer these. */
	json_object_del(metadata, "public-keys-data");
	json_object_del(metadata, "public_keys_data");
	for (size_t n; *(text += strspn(text, " \t\r\n")); text += n) {
		n = strcspn(text, "\r\n");
		if (*text != '#' && !memmem(text, n, " AAAA", 5))
			break;
		if (*text != '#')
			json_array_append_new(keys, json_stringn(text, n));
	}
	return *text || !json_array_size(keys)
		       ? err_set(c->err, ERR_INVALID,
				 "--ssh-key is not a list of public keys; give a file such as id_ed25519.pub")
		       : 0;
}

static int put_time(const struct vm_customization *k)
{
	const char *zone = js_string(k->wanted, "timezone") ?: "";

	for (const char *p = zone; *p; p++)
		if (!isalnum((unsigned char)*p) && !strchr("/_+-", *p))
			return err_set(k->c->err, ERR_INVALID,
				       "\"%s\" is not a time zone; use a name such as Europe/Paris", zone);
	if (*zone)
		js_str(k->script, "timezone", zone);
	if (json_object_get(k->wanted, "utc"))
		js_str(k->script, "clock", js_flag(k->wanted, "utc") ? "UTC" : "LOCAL");
	return 0;
}

/* The options of hv, in the form of the argument "customization". */
static json_t *wanted_by_options(const json_t *args)
{
	json_t *wanted =
		json_pack("{s:s*, s:O*}", "hostname", js_string(args, "hostname"), "dns", json_object_get(args, "dns"));
	const char *gateway = js_string(args, "gateway");

	if (js_string(args, "ip") || gateway || json_object_get(args, "dns"))
		json_object_set_new(wanted, "nics",
				    json_pack("[{s:[s*], s:[s*]}]", "addresses", js_string(args, "ip"), "gateways",
					      gateway && *gateway ? gateway : NULL));
	return wanted;
}

static int check_arguments(struct vm_call *c)
{
	json_t *given = json_object_get(c->args, "customization");
	json_error_t error;

	if (strlen(js_string(c->args, "user_data") ?: "") + strlen(js_string(c->args, "ssh_key") ?: "") >
	    VM_CONTENT_MAX)
		return err_set(c->err, ERR_RANGE, "user data and SSH keys may have %u KiB; use #include for more",
			       VM_CONTENT_MAX >> 10);
	if (!given)
		return 0;
	if (js_string(c->args, "ip") || js_string(c->args, "hostname") || js_string(c->args, "gateway") ||
	    json_object_get(c->args, "dns"))
		return err_set(c->err, ERR_INVALID, "give either a customization, or a host name and an address");
	if (json_unpack_ex(given, &error, JSON_VALIDATE_ONLY, "{s?s, s?s, s?s, s?b, s?[*], s?[*], s?[*], s?s!}",
			   "hostname", "domain", "timezone", "utc", "dns", "search", "nics", "script"))
		return err_set(c->err, ERR_INVALID, "the customization is not valid: %s", error.text);
	return 0;
}

static void store(json_t *settings, const char *key, const char *text)
{
	json_object_set_new(settings, key, *text ? base64_encode(text, strlen(text)) : json_null());
	settings_set(settings, key, ".encoding", *text ? "base64" : NULL);
}

/* cloud-init would boot the guest without any of it, and say so only in the guest's log. */
static int check_user_data(struct vm_call *c, const char *text)
{
	json_auto_t *value = NULL;
	struct err err;

	if (*text && !strchr("#CM{", *text))
		vm_warn(c, "cloud-init ignores user data without a first line such as #cloud-config or #!/bin/sh");
	if (strncmp(text, "#cloud-config", 13) != 0 || !vm_yaml_parse(text, strlen(text), &value, &err) ||
	    err.cause != ERR_INVALID)
		return 0;
	return err_set(c->err, ERR_INVALID, "cannot use the user data: %s; correct it", err.msg);
}

/* A vSphere client that has set guestinfo.metadata expects to read it back unchanged. */
static void store_metadata(const struct vm_customization *k, const struct dict *config, const char *text,
			   json_t *settings)
{
	if (json_object_get(k->c->args, "customization") && *(dict_get(config, "guestinfo.metadata") ?: "")) {
		cloud_init_override_metadata(config, k->metadata, settings);
		return;
	}
	store(settings, "guestinfo.metadata", text);
	settings_remove(settings, config, KEY_METADATA);
}

static int store_documents(const struct vm_customization *k, const struct dict *config, bool for_tools,
			   json_t *settings)
{
	/* cloud-init applies most settings only to a new instance. */
	json_auto_t *instance = json_sprintf("iid-%llx", (unsigned long long)clock_wall_us());
	char *metadata, *script;
	int r = 0;

	json_object_set(k->metadata, "instance-id", instance);
	json_object_set(k->script, "instance", instance);
	js_u64(k->script, "version", VM_CUSTOMIZATION_VERSION);
	metadata = json_dumps(k->metadata, JSON_COMPACT);
	script = json_dumps(k->script, JSON_COMPACT);
	if (!metadata || !script) {
		r = err_set(k->c->err, ERR_NOMEM, "customization");
	} else if (strlen(script) > MAX_SCRIPT_BYTES) {
		r = err_set(k->c->err, ERR_RANGE, "a customization may have %u KiB", MAX_SCRIPT_BYTES >> 10);
	} else {
		store_metadata(k, config, metadata, settings);
		settings_set(settings, "", KEY_CUSTOMIZATION, for_tools ? script : NULL);
	}
	free(metadata);
	free(script);
	return r;
}

int vm_customize(struct vm_call *c, const struct hv_machine *m, const struct dict *config, const char *clone,
		 json_t *settings)
{
	/* A customization that the guest has not taken yet is extended. */
	const char *pending = clone ? NULL : dict_get(config, KEY_CUSTOMIZATION);
	json_auto_t *wanted = json_incref(json_object_get(c->args, "customization")) ?: wanted_by_options(c->args);
	json_auto_t *script = json_loads(pending ?: "", 0, NULL) ?: json_object(), *metadata = NULL;
	struct vm_customization k = { .c = c, .m = m, .wanted = wanted, .settings = settings, .script = script };
	const char *user_data = js_string(c->args, "user_data");
	const bool windows = m->profile->flags & HV_PROFILE_WINDOWS;
	int r = check_arguments(c);

	if (!r)
		r = cloud_init_metadata(config, &metadata, c->err);
	if (r)
		return r;
	k.metadata = metadata;
	if (windows)
		vm_warn(c, "Windows takes these settings only if Cloudbase-Init is installed; otherwise use Sysprep");
	if (clone && !json_object_del(metadata, "network") && !js_string(c->args, "ip"))
		vm_warn(c, "with cloud-init, the clone uses DHCP in place of its source's network settings; "
			   "use --ip for a static address");
	r = check_user_data(c, user_data ?: "");
	if (!r)
		r = put_hostname(&k, clone);
	if (!r)
		r = put_keys(c, metadata);
	if (!r)
		r = put_time(&k);
	if (!r && *(js_string(wanted, "script") ?: ""))
		js_str(script, "script", js_string(wanted, "script"));
	if (!r)
		r = vm_customize_keep_network(&k, wanted);
	if (!r)
		r = vm_customize_network(&k);
	if (!r)
		r = store_documents(&k, config, !windows && (pending || json_object_size(wanted)), settings);
	if (!r && user_data)
		store(settings, "guestinfo.userdata", user_data);
	return r;
}
