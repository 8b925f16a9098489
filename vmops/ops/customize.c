/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Turns the cloud-init options of set, create and clone into guestinfo keys. */
#include <arpa/inet.h>
#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/clock.h"
#include "vmops/private.h"

#define MAX_HOSTNAME 253u
#define MAX_LABEL 63u

bool vm_wants_cloud_init(const json_t *args)
{
	static const struct vm_arg options[] = { VM_CLOUD_INIT_ARGS };

	for (size_t i = 0; i < ARRAY_LEN(options); i++)
		if (json_object_get(args, options[i].name))
			return true;
	return false;
}

/* 0: it is not an address. */
static int family_of(const char *text)
{
	struct in6_addr parsed;
	const int family = strchr(text, ':') ? AF_INET6 : AF_INET;

	return inet_pton(family, text, &parsed) == 1 ? family : 0;
}

static int put_hostname(struct vm_call *c, const char *clone, json_t *metadata)
{
	const char *given = js_string(c->args, "hostname");
	char name[MAX_LABEL + 1];
	size_t n = 0;

	if (given && (strlen(given) > MAX_HOSTNAME ||
		      given[strspn(given, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-")] ||
		      !isalnum((unsigned char)*given)))
		return err_set(c->err, ERR_INVALID,
			       "\"%s\" is not a valid host name; use letters, digits, hyphens and dots", given);
	for (const char *p = clone ?: ""; *p && n < MAX_LABEL; p++)
		if (isascii(*p) && isalnum(*p))
			name[n++] = *p;
		else if (n && name[n - 1] != '-')
			name[n++] = '-';
	name[n - (n && name[n - 1] == '-')] = '\0';
	if (given || *name)
		js_str(metadata, "local-hostname", given ?: name);
	return 0;
}

static int put_keys(struct vm_call *c, json_t *metadata)
{
	const char *text = js_string(c->args, "ssh_key");
	json_t *keys = text ? js_arr(metadata, "public-keys") : NULL;

	if (!text)
		return 0;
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

static int put_address(struct vm_call *c, const char *ip, json_t *nic)
{
	const char *gateway = js_string(c->args, "gateway"), *slash = strchr(ip, '/');
	char address[PATH_MAX];
	const int family = slash ? family_of(path_format(address, "%.*s", (int)(slash - ip), ip)) : 0;
	uint64_t prefix;

	if (strcasecmp(ip, "dhcp") == 0) {
		js_bool(nic, "dhcp4", true);
		return gateway ? err_set(c->err, ERR_INVALID, "--gateway needs a static address in --ip") : 0;
	}
	if (!family || !hv_parse_u64(slash + 1, 1, family == AF_INET ? 32 : 128, &prefix))
		return err_set(
			c->err, ERR_INVALID,
			"--ip %s is not valid: expected dhcp, or an address with its prefix such as 192.0.2.10/24", ip);
	if (gateway && family_of(gateway) != family)
		return err_set(c->err, ERR_INVALID, "--gateway %s is not an address of the same IP version as --ip",
			       gateway);
	json_object_set_new(nic, "addresses", json_pack("[s]", ip));
	if (gateway)
		js_str(nic, family == AF_INET ? "gateway4" : "gateway6", gateway);
	return 0;
}

static int put_network(struct vm_call *c, const char *mac, json_t *metadata)
{
	json_t *servers = json_object_get(c->args, "dns"), *server;
	const char *ip = js_string(c->args, "ip");
	json_auto_t *nic = NULL;
	size_t i;

	if (!ip)
		return servers || js_string(c->args, "gateway")
			       ? err_set(c->err, ERR_INVALID, "--gateway and --dns need --ip")
			       : 0;
	if (!mac)
		return err_set(c->err, ERR_INVALID, "--ip needs a NIC with a MAC address; add one with --add-nic");
	json_array_foreach(servers, i, server)
		if (!family_of(json_string_value(server) ?: ""))
			return err_set(c->err, ERR_INVALID, "--dns %s is not an IP address",
				       json_string_value(server) ?: "");
	nic = json_pack("{s:{s:s}}", "match", "macaddress", mac);
	if (servers)
		json_object_set(js_obj(nic, "nameservers"), "addresses", servers);
	json_object_set_new(metadata, "network", json_pack("{s:i, s:{s:O}}", "version", 2, "ethernets", "nic0", nic));
	return put_address(c, ip, nic);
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

int vm_customize(struct vm_call *c, const struct dict *config, const char *clone, const char *mac, json_t *settings)
{
	const char *user_data = js_string(c->args, "user_data");
	json_auto_t *metadata = NULL;
	char *text;
	int r = cloud_init_metadata(config, &metadata, c->err);

	if (r)
		return r;
	if (strlen(user_data ?: "") + strlen(js_string(c->args, "ssh_key") ?: "") > VM_CONTENT_MAX)
		return err_set(c->err, ERR_RANGE, "user data and SSH keys may have %u KiB; use #include for more",
			       VM_CONTENT_MAX >> 10);
	if (clone && !json_object_del(metadata, "network") && !js_string(c->args, "ip"))
		vm_warn(c,
			"the clone uses DHCP in place of its source's network settings; use --ip for a static address");
	r = check_user_data(c, user_data ?: "");
	if (!r)
		r = put_hostname(c, clone, metadata);
	if (!r)
		r = put_keys(c, metadata);
	if (!r)
		r = put_network(c, mac, metadata);
	if (r)
		return r;
	/* cloud-init applies most settings only to a new instance. */
	json_object_set_new(metadata, "instance-id", json_sprintf("iid-%llx", (unsigned long long)clock_wall_us()));
	text = json_dumps(metadata, JSON_COMPACT);
	if (!text)
		return err_set(c->err, ERR_NOMEM, "cloud-init metadata");
	store(settings, "guestinfo.metadata", text);
	free(text);
	if (user_data)
		store(settings, "guestinfo.userdata", user_data);
	return 0;
}
