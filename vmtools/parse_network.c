/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Decodes the guest's network settings.  The XDR types are those of open-vm-tools' nicinfo.x. */
#include <arpa/inet.h>
#include <string.h>

#include "vmtools/vmtools.h"

#define VERSION 3u
#define MAX_ENTRIES 256u /* of a list in the result */
#define MAC_CHARS 17u
enum { TYPE_IPV4 = 1, TYPE_IPV6 };

/* After the end of the data, every value is 0. */
struct xdr {
	const uint8_t *data;
	size_t left;
	bool failed;
};

static const uint8_t *take(struct xdr *x, size_t len)
{
	const uint8_t *start = x->data;

	x->failed |= len > x->left;
	if (x->failed)
		return NULL;
	x->data += len;
	x->left -= len;
	return start;
}

static uint32_t take_number(struct xdr *x)
{
	const uint8_t *bytes = take(x, sizeof(uint32_t));
	uint32_t value = 0;

	if (bytes)
		memcpy(&value, bytes, sizeof(value));
	return ntohl(value);
}

static const uint8_t *take_string(struct xdr *x, uint32_t *len)
{
	*len = take_number(x);
	return take(x, ((size_t)*len + 3) / 4 * 4);
}

static void skip_string(struct xdr *x)
{
	uint32_t len;

	(void)take_string(x, &len);
}

/* NULL for an address of another type. */
static json_t *take_address(struct xdr *x)
{
	const uint32_t type = take_number(x);
	char text[INET6_ADDRSTRLEN];
	uint32_t len;
	const uint8_t *bytes = take_string(x, &len);

	if (bytes && type == TYPE_IPV4 && len == sizeof(struct in_addr))
		return json_string(inet_ntop(AF_INET, bytes, text, sizeof(text)));
	if (bytes && type == TYPE_IPV6 && len == sizeof(struct in6_addr))
		return json_string(inet_ntop(AF_INET6, bytes, text, sizeof(text)));
	return NULL;
}

static json_t *take_mac(struct xdr *x)
{
	char text[MAC_CHARS + 1] = "";
	uint32_t len;
	const uint8_t *bytes = take_string(x, &len);

	if (bytes && len == MAC_CHARS)
		memcpy(text, bytes, len);
	return strspn(text, "0123456789abcdefABCDEF:") == MAC_CHARS ? json_string(text) : NULL;
}

/* Steals @entry, which may be NULL. */
static void add(json_t *list, json_t *entry)
{
	if (json_array_size(list) < MAX_ENTRIES)
		json_array_append(list, entry);
	json_decref(entry);
}

static void skip_dns(struct xdr *x)
{
	for (int name = 0; name < 2; name++) /* of the host and the domain */
		if (take_number(x))
			skip_string(x);
	for (uint32_t n = take_number(x); n && !x->failed; n--)
		json_decref(take_address(x));
	for (uint32_t n = take_number(x); n && !x->failed; n--)
		skip_string(x);
}

/* The optional DNS, WINS and DHCP settings of a NIC. */
static void skip_services(struct xdr *x)
{
	if (take_number(x))
		skip_dns(x);
	if (take_number(x)) {
		json_decref(take_address(x));
		json_decref(take_address(x));
	}
	for (int family = 0; family < 2; family++) {
		if (!take_number(x))
			continue;
		(void)take_number(x);
		skip_string(x);
	}
}

/* Returns its MAC address, or NULL. */
static json_t *take_nic(struct xdr *x, json_t *addresses)
{
	json_t *mac = take_mac(x);

	for (uint32_t n = take_number(x); n && !x->failed; n--) {
		json_t *ip = take_address(x);
		const uint8_t prefix = (uint8_t)take_number(x);

		for (int option = 0; option < 2; option++) /* the origin and the status */
			if (take_number(x))
				(void)take_number(x);
		add(addresses, json_pack("{s:o, s:i, s:O*}", "ip", ip, "prefix", prefix, "mac", mac));
	}
	skip_services(x);
	return mac;
}

static void take_route(struct xdr *x, const json_t *macs, json_t *gateways)
{
	json_auto_t *destination = take_address(x);
	const uint32_t prefix = take_number(x);
	json_auto_t *next_hop = take_number(x) ? take_address(x) : NULL;
	const char *mac = json_string_value(json_array_get(macs, take_number(x)));

	(void)take_number(x); /* the type */
	(void)take_number(x); /* the metric */
	if (destination && !prefix && next_hop)
		add(gateways, json_pack("{s:O, s:s*}", "ip", next_hop, "mac", mac));
}

json_t *vmtools_parse_network(const uint8_t *data, size_t len)
{
	json_auto_t *result = json_object(), *macs = json_array();
	json_t *addresses = js_arr(result, "addresses"), *gateways = js_arr(result, "gateways");
	struct xdr x = { .data = data, .left = len };
	const uint32_t version = take_number(&x);

	if (version != VERSION || !take_number(&x))
		return NULL;
	for (uint32_t n = take_number(&x); n && !x.failed; n--)
		add(macs, take_nic(&x, addresses) ?: json_null());
	for (uint32_t n = take_number(&x); n && !x.failed; n--)
		take_route(&x, macs, gateways);
	return x.failed ? NULL : json_incref(result);
}
