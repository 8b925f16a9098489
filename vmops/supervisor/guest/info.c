/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Publishes what a guest says about itself.  Each list and text is limited, because every status has them. */
#include <arpa/inet.h>
#include <string.h>

#include "vmops/supervisor/guest/private.h"

#define MAX_ADDRESSES 64u
#define MAX_FILESYSTEMS 32u
#define MAX_GATEWAYS 16u
#define MAX_TEXT 255u

/* Loopback and link-local addresses are of no use outside the guest. */
static bool is_reachable(const char *text)
{
	struct in6_addr v6;
	struct in_addr v4;

	if (inet_pton(AF_INET, text, &v4) == 1)
		return ntohl(v4.s_addr) >> 24 != IN_LOOPBACKNET;
	return inet_pton(AF_INET6, text, &v6) == 1 && !IN6_IS_ADDR_LOOPBACK(&v6) && !IN6_IS_ADDR_LINKLOCAL(&v6);
}

static const char *short_text(const json_t *object, const char *key)
{
	const char *text = js_string(object, key);

	return text && strlen(text) <= MAX_TEXT ? text : NULL;
}

static void copy_filesystems(const json_t *reported, json_t *list)
{
	json_t *mount;
	size_t i;

	json_array_foreach(reported, i, mount)
		if (json_array_size(list) < MAX_FILESYSTEMS && js_number(mount, "bytes"))
			json_array_append_new(list, json_pack("{s:s, s:I, s:I}", "mountpoint",
							      short_text(mount, "mountpoint"), "bytes",
							      (json_int_t)js_number(mount, "bytes"), "used_bytes",
							      (json_int_t)js_number(mount, "used_bytes")));
}

static void copy_addresses(const json_t *reported, json_t *details, json_t *plain)
{
	json_t *address;
	size_t i;

	json_array_foreach(reported, i, address) {
		const char *ip = js_string(address, "ip") ?: "";

		if (json_array_size(plain) == MAX_ADDRESSES || !is_reachable(ip))
			continue;
		json_array_append_new(plain, json_string(ip));
		json_array_append_new(details, json_pack("{s:s, s:I, s:s*}", "ip", ip, "prefix",
							 (json_int_t)js_number(address, "prefix"), "mac",
							 short_text(address, "mac")));
	}
}

static void copy_gateways(const json_t *reported, json_t *list)
{
	json_t *gateway;
	size_t i;

	json_array_foreach(reported, i, gateway)
		if (i < MAX_GATEWAYS)
			json_array_append_new(list, json_pack("{s:s, s:s*}", "ip", short_text(gateway, "ip"), "mac",
							      short_text(gateway, "mac")));
}

void sv_guest_publish(struct supervisor *s, const json_t *reported)
{
	json_t *info = json_pack("{s:s*, s:s*, s:s*}", "host_name", short_text(reported, "host_name"), "os",
				 short_text(reported, "os"), "os_id", short_text(reported, "os_id"));
	json_t *plain = json_array();

	if (reported)
		copy_filesystems(json_object_get(reported, "filesystems"), js_arr(info, "filesystems"));
	copy_addresses(json_object_get(reported, "addresses"), js_arr(info, "addresses"), plain);
	if (json_object_get(reported, "gateways"))
		copy_gateways(json_object_get(reported, "gateways"), js_arr(info, "gateways"));
	if (js_number(reported, "tools_version"))
		js_u64(info, "tools_version", js_number(reported, "tools_version"));
	sv_publish(s, "guest_info", info);
	sv_publish(s, "ip_addresses", plain);
}
