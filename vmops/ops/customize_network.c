/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Checks the addresses of a customization, and writes them for cloud-init and for lunette-customize-guest. */
#include <arpa/inet.h>
#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "common/checked.h"
#include "common/number.h"
#include "vmops/private.h"

#define MAX_HOSTNAME 253u
#define MAC_TEXT 18

bool vm_is_host_name(const char *name)
{
	const size_t len = strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-");

	return isalnum((unsigned char)*name) && !name[len] && len <= MAX_HOSTNAME;
}

/* 0: it is not an address. */
static int family_of(const char *text)
{
	struct in6_addr parsed;
	const int family = strchr(text, ':') ? AF_INET6 : AF_INET;

	return inet_pton(family, text, &parsed) == 1 ? family : 0;
}

/* Adds to a variable of the script. */
static void append(const struct vm_customization *k, const char *variable, const char *separator, const char *word)
{
	const char *old = js_string(k->script, variable);

	json_object_set_new(k->script, variable, json_sprintf("%s%s%s", old ?: "", old ? separator : "", word));
}

static int put_address(const struct vm_customization *k, const char *ip, json_t *entry)
{
	static const struct {
		const char *given, *netplan, *script;
	} automatic[] = { { "dhcp", "dhcp4", "dhcp4" },
			  { "dhcp6", "dhcp6", "dhcp6" },
			  { "auto6", "accept-ra", "auto6" } };
	const char *slash = strchr(ip, '/');
	char address[PATH_MAX];
	const int family = slash ? family_of(path_format(address, "%.*s", (int)(slash - ip), ip)) : 0;
	uint64_t prefix;

	for (size_t i = 0; i < ARRAY_LEN(automatic); i++) {
		if (strcasecmp(ip, automatic[i].given) != 0)
			continue;
		js_bool(entry, automatic[i].netplan, true);
		append(k, "nics", " ", automatic[i].script);
		return 0;
	}
	if (!family || !number_parse(slash + 1, 1, family == AF_INET ? 32 : 128, &prefix))
		return err_set(
			k->c->err, ERR_INVALID,
			"--ip %s is not valid: expected dhcp, or an address with its prefix such as 192.0.2.10/24", ip);
	json_array_append_new(json_object_get(entry, "addresses") ?: js_arr(entry, "addresses"), json_string(ip));
	append(k, "nics", " ", ip);
	return 0;
}

static int put_gateway(const struct vm_customization *k, const char *gateway, json_t *entry)
{
	const json_t *addresses = json_object_get(entry, "addresses");
	const int family = family_of(gateway);
	const char *key = family == AF_INET ? "gateway4" : "gateway6";
	bool has_address = false;
	json_t *address;
	size_t i;

	if (!addresses)
		return err_set(k->c->err, ERR_INVALID, "--gateway needs a static address in --ip");
	json_array_foreach(addresses, i, address)
		has_address |= family == (strchr(json_string_value(address), ':') ? AF_INET6 : AF_INET);
	if (!has_address)
		return err_set(k->c->err, ERR_INVALID, "--gateway %s is not an address of the same IP version as --ip",
			       gateway);
	if (json_object_get(entry, key))
		return err_set(k->c->err, ERR_INVALID, "a NIC can have one gateway for each IP version; remove %s",
			       gateway);
	js_str(entry, key, gateway);
	append(k, "nics", " ", gateway);
	return 0;
}

static int put_resolver(const struct vm_customization *k)
{
	json_t *value;
	size_t i;

	json_array_foreach(json_object_get(k->wanted, "dns"), i, value) {
		const char *server = json_string_value(value) ?: "";

		if (!family_of(server))
			return err_set(k->c->err, ERR_INVALID, "--dns %s is not an IP address", server);
		append(k, "dns", " ", server);
	}
	json_array_foreach(json_object_get(k->wanted, "search"), i, value) {
		const char *domain = json_string_value(value) ?: "";

		if (!vm_is_host_name(domain))
			return err_set(k->c->err, ERR_INVALID, "\"%s\" is not a valid DNS suffix", domain);
		append(k, "search", " ", domain);
	}
	return 0;
}

int vm_generate_macs(struct hv_machine *m, json_t *settings, struct err *err)
{
	static const uint8_t none[6];
	char uuid[48], mac[18], name[HV_NODE_MAX];
	int r = 0;

	for (struct hv_nic *n = m->nics; n < m->nics + m->n_nics && !r; n++) {
		if (memcmp(n->mac, none, sizeof(none)) != 0 || (r = hv_new_identity(uuid, mac, err)) != 0)
			continue;
		(void)hv_parse_mac(mac, n->mac);
		snprintf(name, sizeof(name), "ethernet%u", n->index);
		settings_set(settings, name, ".addressType", "generated");
		settings_set(settings, name, ".generatedAddress", mac);
	}
	return r;
}

static bool format_mac(const struct vm_customization *k, const struct hv_nic *nic, char text[MAC_TEXT])
{
	char key[PATH_MAX];
	const char *generated = js_string(k->settings, path_format(key, "ethernet%u.generatedAddress", nic->index));
	uint8_t a[sizeof(nic->mac)];

	if (!generated || !hv_parse_mac(generated, a))
		memcpy(a, nic->mac, sizeof(a));
	snprintf(text, MAC_TEXT, "%02x:%02x:%02x:%02x:%02x:%02x", a[0], a[1], a[2], a[3], a[4], a[5]);
	return strcmp(text, "00:00:00:00:00:00") != 0;
}

/* By the MAC address in @wanted, or else by position. */
static const struct hv_nic *find_nic(const struct vm_customization *k, const json_t *wanted, size_t position,
				     char mac[MAC_TEXT])
{
	const char *given = js_string(wanted, "mac");

	for (size_t i = 0; i < k->m->n_nics; i++)
		if (format_mac(k, &k->m->nics[i], mac) && (given ? strcasecmp(given, mac) == 0 : i == position))
			return &k->m->nics[i];
	return NULL;
}

/* Returns the key of the NIC's entry in the earlier settings, or NULL. */
static const char *find_entry(const struct vm_customization *k, json_t *ethernets, const char *name, const char *mac)
{
	const char *key, *guess = NULL;
	json_t *entry;

	json_object_foreach(ethernets, key, entry) {
		const char *matched = js_string(json_object_get(entry, "match"), "macaddress");

		if (matched ? strcasecmp(matched, mac) == 0 : strcmp(key, name) == 0)
			return key;
		if (!matched && !guess)
			guess = key;
	}
	if (!guess || json_object_size(ethernets) < k->m->n_nics)
		return NULL;
	vm_warn(k->c, "the new address replaces the settings of %s in guestinfo.metadata", guess);
	return guess;
}

/* cloud-init before 22.3 takes the key for the NIC's name, unless there is set-name. */
static json_t *new_entry(const struct vm_customization *k, json_t *ethernets, const struct hv_nic *nic, const char *mac)
{
	json_auto_t *resolver = json_pack("{s:O*, s:O*}", "addresses", json_object_get(k->wanted, "dns"), "search",
					  json_object_get(k->wanted, "search"));
	char name[HV_NODE_MAX];
	const char *key;
	json_t *old, *entry;

	snprintf(name, sizeof(name), "%s%u", nic->slot_name ? "ens" : "eth", nic->slot_name ?: nic->index);
	key = find_entry(k, ethernets, name, mac) ?: name;
	old = json_object_get(ethernets, key);
	entry = json_pack("{s:{s:s}, s:s}", "match", "macaddress", mac, "set-name",
			  js_string(old, "set-name")
				  ?: json_object_get(old, "match") ? name
								   : key);
	if (json_object_size(resolver))
		json_object_set(entry, "nameservers", resolver);
	json_object_set_new(ethernets, key, entry);
	return entry;
}

static int put_nic(const struct vm_customization *k, json_t *ethernets, json_t *wanted, size_t position)
{
	const json_t *addresses = json_object_get(wanted, "addresses"), *gateways = json_object_get(wanted, "gateways");
	char mac[MAC_TEXT];
	const struct hv_nic *nic = find_nic(k, wanted, position, mac);
	json_error_t error;
	json_t *entry;
	int r = 0;

	if (json_unpack_ex(wanted, &error, JSON_VALIDATE_ONLY, "{s?s, s:[s*], s?[*]!}", "mac", "addresses", "gateways"))
		return err_set(k->c->err, ERR_INVALID, "NIC %zu of the customization is not valid: %s", position + 1,
			       error.text);
	if (!nic && js_string(wanted, "mac"))
		return err_set(k->c->err, ERR_INVALID, "the VM has no NIC with the MAC address %s",
			       js_string(wanted, "mac"));
	if (!nic)
		return err_set(k->c->err, ERR_INVALID, "--ip needs a NIC with a MAC address; add one with --add-nic");
	if (strstr(js_string(k->script, "nics") ?: "", mac))
		return err_set(k->c->err, ERR_INVALID, "the customization names the NIC %s twice", mac);
	entry = new_entry(k, ethernets, nic, mac);
	append(k, "nics", "\n", mac);
	for (size_t i = 0; i < json_array_size(addresses) && !r; i++)
		r = put_address(k, json_string_value(json_array_get(addresses, i)) ?: "", entry);
	for (size_t i = 0; i < json_array_size(gateways) && !r; i++)
		r = put_gateway(k, json_string_value(json_array_get(gateways, i)) ?: "", entry);
	return r;
}

/* The settings of NICs that the customization does not name are kept. */
static json_t *open_ethernets(const struct vm_customization *k, bool names_all)
{
	json_t *outer = json_object_get(k->metadata, "network");
	json_t *network = json_object_get(outer, "network") ?: outer;

	if (!names_all && json_is_object(json_object_get(network, "ethernets")))
		return json_object_get(network, "ethernets");
	if (!names_all && network)
		vm_warn(k->c,
			"the other NICs lose their settings in guestinfo.metadata, which are encoded or of version 1");
	json_object_del(k->metadata, "network.encoding");
	network = js_obj(k->metadata, "network");
	js_u64(network, "version", 2);
	return js_obj(network, "ethernets");
}

/* @ip has a prefix. */
static bool is_in_subnet(const char *gateway, const char *ip)
{
	const char *slash = strchr(ip, '/');
	const uint64_t prefix = min_u64((uint64_t)number_or(slash + 1, 0), 32);
	char text[PATH_MAX];
	struct in_addr a, b;

	if (inet_pton(AF_INET, path_format(text, "%.*s", (int)(slash - ip), ip), &a) != 1 ||
	    inet_pton(AF_INET, gateway, &b) != 1)
		return true; /* an IPv6 gateway may be link-local */
	return (uint64_t)ntohl(a.s_addr ^ b.s_addr) >> (32 - prefix) == 0;
}

static const json_t *entry_of_first_nic(const struct vm_customization *k)
{
	json_t *outer = json_object_get(k->metadata, "network"), *entry;
	json_t *ethernets = json_object_get(json_object_get(outer, "network") ?: outer, "ethernets");
	char mac[MAC_TEXT];
	const char *key;

	if (!find_nic(k, NULL, 0, mac))
		return NULL;
	json_object_foreach(ethernets, key, entry)
		if (strcasecmp(js_string(json_object_get(entry, "match"), "macaddress") ?: "", mac) == 0)
			return entry;
	return NULL;
}

/* Returns the NIC's one address in the form of --ip, or NULL. */
static const char *only_address(const json_t *entry)
{
	const json_t *addresses = json_object_get(entry, "addresses");

	if (js_flag(entry, "dhcp4"))
		return addresses ? NULL : "dhcp";
	return json_array_size(addresses) == 1 ? json_string_value(json_array_get(addresses, 0)) : NULL;
}

int vm_customize_keep_network(const struct vm_customization *k, json_t *wanted)
{
	const json_t *old = entry_of_first_nic(k);
	const char *ip = js_string(k->c->args, "ip") ?: only_address(old), *gateway;
	json_t *nic = json_array_get(json_object_get(wanted, "nics"), 0);

	if (!nic || json_object_get(k->c->args, "customization"))
		return 0;
	if (!ip)
		return err_set(k->c->err, ERR_INVALID, "--gateway and --dns need --ip");
	json_object_set_new(nic, "addresses", json_pack("[s]", ip));
	if (!strchr(ip, '/'))
		return 0;
	if (!json_object_get(wanted, "dns"))
		json_object_set(wanted, "dns", json_object_get(json_object_get(old, "nameservers"), "addresses"));
	json_object_set(wanted, "search", json_object_get(json_object_get(old, "nameservers"), "search"));
	gateway = js_string(old, strchr(ip, ':') ? "gateway6" : "gateway4");
	if (!gateway || js_string(k->c->args, "gateway"))
		return 0;
	if (!is_in_subnet(gateway, ip))
		return err_set(k->c->err, ERR_INVALID,
			       "the VM's gateway %s is outside %s; give --gateway, or --gateway '' for none", gateway,
			       ip);
	json_object_set_new(nic, "gateways", json_pack("[s]", gateway));
	return 0;
}

int vm_customize_network(const struct vm_customization *k)
{
	const json_t *nics = json_object_get(k->wanted, "nics");
	const size_t servers = json_array_size(json_object_get(k->wanted, "dns"));
	json_t *ethernets;
	int r;

	if (!json_array_size(nics))
		return servers ? err_set(k->c->err, ERR_INVALID, "name servers need the settings of a NIC") : 0;
	json_object_del(k->script, "nics");
	json_object_del(k->script, "dns");
	json_object_del(k->script, "search");
	ethernets = open_ethernets(k, json_array_size(nics) >= k->m->n_nics);
	r = put_resolver(k);
	for (size_t i = 0; i < json_array_size(nics) && !r; i++)
		r = put_nic(k, ethernets, json_array_get(nics, i), i);
	return r;
}
