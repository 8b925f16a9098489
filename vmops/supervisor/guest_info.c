/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What the guest agent says about its guest.  Each list and text is limited, because every status has them. */
#include <arpa/inet.h>
#include <string.h>

#include "vmops/supervisor/supervisor.h"

#define TIMEOUT_S 5u
#define MAX_ADDRESSES 64u
#define MAX_FILESYSTEMS 32u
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

static json_t *ask(struct supervisor *s, const char *command)
{
	json_t *reply = NULL;

	(void)agent_call(&s->agent, command, NULL, TIMEOUT_S, &reply, NULL);
	return reply;
}

static json_t *describe_system(struct supervisor *s)
{
	json_auto_t *host = ask(s, "guest-get-host-name"), *os = ask(s, "guest-get-osinfo"),
		    *mounts = ask(s, "guest-get-fsinfo");
	json_t *filesystems = json_array(), *mount;
	size_t i;

	json_array_foreach(mounts, i, mount)
		if (json_array_size(filesystems) < MAX_FILESYSTEMS && js_number(mount, "total-bytes"))
			json_array_append_new(
				filesystems, json_pack("{s:s, s:I, s:I}", "mountpoint", short_text(mount, "mountpoint"),
						       "bytes", (json_int_t)js_number(mount, "total-bytes"),
						       "used_bytes", (json_int_t)js_number(mount, "used-bytes")));
	return json_pack("{s:s*, s:s*, s:s*, s:o}", "host_name", short_text(host, "host-name"), "os",
			 short_text(os, "pretty-name"), "os_id", short_text(os, "id"), "filesystems", filesystems);
}

void sv_refresh_guest(struct supervisor *s)
{
	json_auto_t *interfaces = NULL;
	json_t *addresses, *info, *details, *interface, *address;
	size_t i, k;

	if (!sv_is_running(s))
		return;
	if (s->agent.connected) {
		interfaces = ask(s, "guest-network-get-interfaces");
		if (!interfaces)
			return;
	}
	addresses = json_array();
	info = interfaces ? describe_system(s) : json_object();
	details = js_arr(info, "addresses");
	json_array_foreach(interfaces, i, interface)
		json_array_foreach(json_object_get(interface, "ip-addresses"), k, address) {
			const char *ip = js_string(address, "ip-address") ?: "";

			if (json_array_size(addresses) == MAX_ADDRESSES || !is_reachable(ip))
				continue;
			json_array_append_new(addresses, json_string(ip));
			json_array_append_new(details, json_pack("{s:s, s:I, s:s*}", "ip", ip, "prefix",
								 (json_int_t)js_number(address, "prefix"), "mac",
								 short_text(interface, "hardware-address")));
		}
	sv_publish(s, "guest_info", info);
	sv_publish(s, "ip_addresses", addresses);
}
