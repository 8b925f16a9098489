/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Bridges, bonds and VLANs of the host.  A change can cut the administrator off, so it is reverted unless it is
 * confirmed in time.  host.json has the confirmed "interfaces", and the "pending_interfaces" until then.
 */
#include <arpa/inet.h>
#include <fnmatch.h>
#include <net/if.h>
#include <string.h>
#include <unistd.h>

#include "common/clock.h"
#include "hostd/private.h"

#define DEFAULT_CONFIRM_S 60u
#define MAX_CONFIRM_S 3600u
#define APPEAR_TIMEOUT_S 15u
#define DEFAULT_MTU 1500u

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER; /* held for a whole change */
static _Atomic uint64_t deadline_ns;			  /* 0 after a restart, which therefore reverts */

/* Returns the kernel's links by name. */
static int read_links(json_t **links, struct err *err)
{
	static const char *const argv[] = { "ip", "-json", "-details", "address", NULL };
	MEM_AUTO char *output = NULL;
	const int r =
		proc_capture(argv, &(struct proc_limits){ .timeout_s = 10, .max_output = 16u << 20 }, &output, err);
	json_auto_t *list = json_loads(output ?: "", 0, NULL);
	json_t *link;
	size_t i;

	*links = json_object();
	json_array_foreach(list, i, link)
		if (!js_is(link, "link_type", "loopback") && fnmatch("vmtap*", js_string(link, "ifname") ?: "vmtap", 0))
			json_object_set(*links, js_string(link, "ifname"), link);
	return r;
}

static const char *type_of(const json_t *link)
{
	return js_string(json_object_get(link, "linkinfo"), "info_kind") ?: "ethernet";
}

static json_t *addresses_of(const json_t *link)
{
	json_t *list = json_array(), *a;
	size_t i;

	json_array_foreach(json_object_get(link, "addr_info"), i, a)
		if (js_is(a, "scope", "global"))
			json_array_append_new(list, json_sprintf("%s/%u", js_string(a, "local"),
								 (unsigned)js_number(a, "prefixlen")));
	return list;
}

static bool is_configurable(void)
{
	return !access("/run/systemd/netif/state", F_OK);
}

static json_t *pending_interfaces(const struct vm_env *env)
{
	CODEC_AUTO struct vm_host_settings host = vm_host_settings(env);

	return json_copy(host.pending_interfaces);
}

static json_t *confirmed_interfaces(const struct vm_env *env)
{
	CODEC_AUTO struct vm_host_settings host = vm_host_settings(env);

	return json_copy(host.interfaces);
}

static json_t *current_interfaces(const struct vm_env *env)
{
	CODEC_AUTO struct vm_host_settings state = vm_host_settings(env);

	return json_deep_copy(state.pending_interfaces ?: state.interfaces) ?: json_object();
}

static void describe_link(json_t *out, const json_t *link)
{
	char path[PATH_MAX], text[32];
	const long speed = strtol(
		read_text(path_format(path, "/sys/class/net/%s/speed", js_string(link, "ifname")), text, sizeof(text)),
		NULL, 10);
	json_t *address;
	size_t i;

	js_u64(out, "mtu", js_number(link, "mtu"));
	if (speed > 0)
		js_u64(out, "speed_mbit", (uint64_t)speed);
	json_array_foreach(json_object_get(link, "addr_info"), i, address)
		if (js_is(address, "family", "inet"))
			js_bool(out, "dhcp", js_flag(address, "dynamic"));
}

static int op_list(struct vm_call *c)
{
	json_auto_t *links = NULL, *managed = current_interfaces(c->env), *pending = pending_interfaces(c->env);
	const int r = read_links(&links, c->err);
	json_t *list = js_arr(c->result, "interfaces"), *link;
	const uint64_t now = clock_boot_ns();
	const char *name;

	json_object_foreach(links, name, link) {
		json_array_append_new(
			list, json_pack("{s:s, s:s, s:s, s:s*, s:s*, s:s*, s:O*, s:o, s:b}", "name", name, "type",
					type_of(link), "state", js_is(link, "operstate", "UP") ? "up" : "down", "mac",
					js_string(link, "address"), "master", js_string(link, "master"), "parent",
					js_string(link, "link"), "vlan",
					json_object_get(json_object_get(managed, name), "vlan"), "addresses",
					addresses_of(link), "managed", json_object_get(managed, name) != NULL));
		describe_link(json_array_get(list, json_array_size(list) - 1), link);
	}
	js_bool(c->result, "configurable", is_configurable());
	if (pending)
		js_u64(c->result, "revert_in_s", (max_u64(deadline_ns, now) - now) / NS_PER_S);
	return r;
}

/* Stores the members of the arguments in host.json; null removes one. */
static int store_members(struct vm_call *c, struct vm_host_settings *host)
{
	host->pending_interfaces = json_object_get(c->args, "pending");
	if (json_object_get(c->args, "confirmed"))
		host->interfaces = json_object_get(c->args, "confirmed");
	return 0;
}

/* Without @confirmed, the confirmed interfaces stay. */
static int store(const struct vm_env *env, json_t *confirmed, json_t *pending, struct err *err)
{
	json_auto_t *args = json_pack("{s:O*, s:O*}", "confirmed", confirmed, "pending", pending);

	return vm_host_settings_edit(&(struct vm_call){ .env = env, .args = args, .err = err }, store_members);
}

static bool is_internal_bridge(const json_t *entry)
{
	return js_is(entry, "type", "bridge") && !json_array_size(json_object_get(entry, "ports")) &&
	       !js_string(entry, "address");
}

static int ip_link(const char *const *argv, struct err *err)
{
	return proc_capture(argv, &(struct proc_limits){ .timeout_s = APPEAR_TIMEOUT_S }, NULL, err);
}

/* A bridge without ports and addresses concerns no other network configuration, so it works without systemd-networkd.
 */
static int apply(json_t *before, json_t *after, struct err *err)
{
	const char *name;
	json_t *entry;
	int r = 0;

	if (is_configurable())
		return networkd_apply(before, after, err);
	json_object_foreach(before, name, entry)
		if (!r && is_internal_bridge(entry) && !json_object_get(after, name) && if_nametoindex(name))
			r = ip_link((const char *[]){ "ip", "link", "delete", "dev", name, NULL }, err);
	json_object_foreach(after, name, entry)
		if (!r && is_internal_bridge(entry) && !if_nametoindex(name) &&
		    ip_link((const char *[]){ "ip", "link", "add", "name", name, "up", "type", "bridge",
					      "vlan_filtering", "1", NULL },
			    NULL))
			r = ip_link((const char *[]){ "ip", "link", "add", "name", name, "up", "type", "bridge", NULL },
				    err);
	return r;
}

void interfaces_restore(struct hostd *h)
{
	json_auto_t *confirmed = confirmed_interfaces(&h->env);
	struct err err;

	if (!is_configurable() && apply(NULL, confirmed, &err))
		hostd_event(h, "network.failed", NULL, "cannot create a bridge: %s", err.msg);
}

static int revert(struct hostd *h, const char *why, struct err *err)
{
	json_auto_t *pending = pending_interfaces(&h->env), *confirmed = confirmed_interfaces(&h->env);
	int r;

	if (pending) {
		r = apply(pending, confirmed, err);
		if (!r)
			r = store(&h->env, NULL, NULL, err);
	} else {
		r = err_set(err, ERR_NOT_FOUND, "no change of the interfaces is waiting for confirmation");
	}
	if (!r)
		hostd_event(h, "network.reverted", NULL, "a change of the host's interfaces was reverted: %s", why);
	return r;
}

void *watch_interfaces(void *arg)
{
	for (struct hostd *h = arg; !h->stopping; sleep(1)) {
		json_auto_t *pending = pending_interfaces(&h->env);

		pthread_mutex_lock(&mutex);
		if (pending && clock_boot_ns() > deadline_ns)
			(void)revert(h, "it was not confirmed", NULL);
		pthread_mutex_unlock(&mutex);
	}
	return NULL;
}

static bool is_address(const char *text)
{
	char address[PATH_MAX];
	const char *slash = strchr(text, '/');
	const bool v6 = strchr(text, ':');
	struct in6_addr unused;
	uint64_t prefix;

	return strcmp(text, "dhcp") == 0 ||
	       (slash && hv_parse_u64(slash + 1, 1, v6 ? 128 : 32, &prefix) &&
		inet_pton(v6 ? AF_INET6 : AF_INET, path_format(address, "%.*s", (int)(slash - text), text), &unused) ==
			1);
}

static int check_entry(struct vm_call *c, const json_t *links)
{
	const char *name = js_string(c->args, "name");
	const size_t ports = json_array_size(json_object_get(c->args, "ports"));
	const bool vlan = js_is(c->args, "type", "vlan"), bond = js_is(c->args, "type", "bond");

	if (strlen(name) >= IFNAMSIZ || fnmatch("[a-zA-Z]*([a-zA-Z0-9._-])", name, FNM_EXTMATCH) ||
	    strncmp(name, "vmtap", 5) == 0)
		return err_set(c->err, ERR_INVALID,
			       "\"%s\" is not a valid interface name; use up to 15 letters, digits, dots and hyphens",
			       name);
	if (json_object_get(links, name) || strcmp(name, "lo") == 0)
		return err_set(c->err, ERR_EXISTS, "the host has an interface %s; choose another name", name);
	if (vlan ? ports != 1 || !js_number(c->args, "vlan") || js_number(c->args, "vlan") > VM_VLAN_MAX
		 : json_object_get(c->args, "vlan") != NULL)
		return err_set(c->err, ERR_INVALID,
			       "a VLAN interface, and no other, needs one port and a VLAN ID from 1 to %u",
			       VM_VLAN_MAX);
	if (js_is(c->args, "type", "bridge") && ports > 1)
		return err_set(c->err, ERR_INVALID,
			       "cannot create the bridge %s: several ports could loop the network; "
			       "join them with 'hv host interface add bond', and use the bond as the only port",
			       name);
	if (bond ? !ports : js_string(c->args, "mode") != NULL)
		return err_set(c->err, ERR_INVALID, "a bond needs ports, and only a bond has a mode");
	if (js_string(c->args, "address") && !is_address(js_string(c->args, "address")))
		return err_set(c->err, ERR_INVALID,
			       "the address must be dhcp, or one with a prefix length, such as 192.0.2.10/24");
	return 0;
}

static const json_t *details_of(const json_t *link)
{
	return json_object_get(json_object_get(link, "linkinfo"), "info_data");
}

static int check_parent(struct vm_call *c, const json_t *parent, uint64_t vlan)
{
	const char *trunk = js_string(parent, "trunk");
	struct vm_vlans vlans;

	if (!trunk || vm_vlans_parse(trunk, &vlans, NULL) || vlans.has[vlan])
		return 0;
	return err_set(c->err, ERR_INVALID, "the ports of %s carry only the VLANs %s; choose one of them",
		       js_string(parent, "name"), trunk);
}

/* The VLAN interfaces of a port move to its bridge, which must let their frames in. */
static void note_host_vlans(const json_t *links, json_t *entry)
{
	const char *name, *port = js_string(entry, "takes_over");
	json_t *link;

	json_object_foreach((json_t *)links, name, link)
		if (port && js_is(link, "link", port) && strcmp(type_of(link), "vlan") == 0)
			json_object_set_new(entry, "host_vlans",
					    json_sprintf("%s%u,", js_string(entry, "host_vlans") ?: "",
							 (unsigned)js_number(details_of(link), "id")));
}

static void take_over(const json_t *link, const struct networkd_link *known, json_t *entry)
{
	js_str(entry, "takes_over", js_string(link, "ifname"));
	js_str(entry, "mac", js_string(link, "address") ?: "");
	if (js_number(link, "mtu") != DEFAULT_MTU)
		js_u64(entry, "mtu", js_number(link, "mtu"));
	if (known->iaid4 >= 0)
		js_u64(entry, "iaid4", (uint64_t)known->iaid4);
	if (known->iaid6 >= 0)
		js_u64(entry, "iaid6", (uint64_t)known->iaid6);
}

static int refuse_port(struct vm_call *c, const char *name)
{
	return err_set(c->err, ERR_BUSY,
		       "%s already has an address or a master that cannot be taken over; choose another port", name);
}

/* A bond or bridge takes over the settings of a port that has some, such as the host's address. */
static int add_port(struct vm_call *c, const json_t *interfaces, const json_t *link, json_t *entry)
{
	const char *name = js_string(link, "ifname"), *master = js_string(link, "master");
	const json_t *managed = json_object_get(interfaces, name);
	json_auto_t *addresses = addresses_of(link);
	const bool in_use = json_array_size(addresses) || master;
	struct networkd_link known;

	networkd_inspect(js_number(link, "ifindex"), &known);
	if (js_is(entry, "type", "vlan")) {
		js_bool(entry, "on_bridge", js_number(details_of(link), "vlan_filtering"));
		if (known.foreign)
			js_str(entry, "parent_file", known.file);
		if (!*known.file && in_use)
			return refuse_port(c, name);
		return check_parent(c, managed, js_number(entry, "vlan"));
	}
	if (strcmp(type_of(link), "bridge") == 0)
		return err_set(c->err, ERR_INVALID, "%s is a bridge, so it cannot be a port", name);
	/* Only a bond can take the place of a NIC in another's bridge. */
	if (master && (managed || js_is(entry, "type", "bridge")))
		return refuse_port(c, name);
	if (known.has_sr_iov)
		return err_set(c->err, ERR_UNSUPPORTED,
			       "cannot take over the SR-IOV settings of %s; move them from %s to a .link file", name,
			       known.file);
	if ((managed || known.foreign) && !js_string(entry, "takes_over")) {
		take_over(link, &known, entry);
		if (!managed)
			js_str(entry, "inherits", known.file);
		return 0;
	}
	if (js_is(entry, "inherits", known.file))
		return 0;
	return in_use || known.foreign || js_string(managed, "takes_over") ? refuse_port(c, name) : 0;
}

/* systemd-networkd gives up on a port whose VLANs it cannot set, so the kernel is asked first. */
static int choose_filtering(struct vm_call *c, json_t *entry)
{
	static const char *const probe[] = { "unshare", "--net",	  "ip", "link", "add", "type",
					     "bridge",	"vlan_filtering", "1",	NULL };
	const char *trunk = js_string(entry, "trunk");
	const bool bridge = js_is(entry, "type", "bridge");
	struct vm_vlans vlans;
	struct err why;

	if (trunk && (!bridge || !json_array_size(json_object_get(entry, "ports"))))
		return err_set(c->err, ERR_INVALID, "only a bridge with ports has a trunk");
	if (trunk && vm_vlans_parse(trunk, &vlans, c->err))
		return -EINVAL;
	if (!bridge)
		return 0;
	js_bool(entry, "filters", !ip_link(probe, &why));
	if (js_flag(entry, "filters"))
		return 0;
	if (trunk)
		return err_set(c->err, ERR_UNSUPPORTED, "this host cannot filter VLANs; omit the trunk: %s", why.msg);
	vm_warn(c, "this host cannot filter VLANs, so the bridge carries no network with a VLAN: %s", why.msg);
	return 0;
}

static int add_entry(struct vm_call *c, const json_t *links, json_t *interfaces)
{
	json_auto_t *entry = json_deep_copy(c->args);
	int r = check_entry(c, links);
	json_t *port;
	size_t i;

	json_object_del(entry, "host");
	json_object_del(entry, "timeout");
	json_array_foreach(json_object_get(entry, "ports"), i, port) {
		const json_t *link = json_object_get(links, json_string_value(port));

		if (!r)
			r = link ? add_port(c, interfaces, link, entry)
				 : err_set(c->err, ERR_NOT_FOUND, "the host has no interface \"%s\"",
					   json_string_value(port));
	}
	if (!r)
		r = choose_filtering(c, entry);
	note_host_vlans(links, entry);
	json_object_set(interfaces, js_string(entry, "name"), entry);
	return r;
}

static int remove_entry(struct vm_call *c, json_t *interfaces)
{
	json_auto_t *networks = vm_host_networks(c->env);
	const char *name = js_string(c->args, "name"), *user;
	json_t *entry;

	json_object_foreach(interfaces, user, entry)
		if (string_index(json_object_get(entry, "ports"), name) >= 0)
			return err_set(c->err, ERR_BUSY, "%s is a port of %s; remove that first", name, user);
	json_object_foreach(networks, user, entry)
		if (js_is(entry, "bridge", name))
			return err_set(c->err, ERR_BUSY, "the network \"%s\" uses %s; remove that first", user, name);
	return json_object_del(interfaces, name)
		       ? err_set(c->err, ERR_NOT_FOUND, "%s is not an interface that was added here", name)
		       : 0;
}

static int await_link(const char *name, bool wanted, struct err *err)
{
	for (unsigned i = 0; (if_nametoindex(name) != 0) != wanted; i++, usleep(100000))
		if (i == APPEAR_TIMEOUT_S * 10)
			return err_set(err, ERR_CHILD,
				       "systemd-networkd has not applied the change of %s; see the system log", name);
	return 0;
}

static int change(struct vm_call *c, bool adding)
{
	const uint64_t timeout =
		json_object_get(c->args, "timeout") ? js_number(c->args, "timeout") : DEFAULT_CONFIRM_S;
	json_auto_t *before = current_interfaces(c->env), *after = json_deep_copy(before), *links = NULL;
	json_auto_t *pending = pending_interfaces(c->env);
	int r;

	if (!is_configurable() &&
	    !is_internal_bridge(adding ? c->args : json_object_get(before, js_string(c->args, "name"))))
		return err_set(c->err, ERR_UNSUPPORTED,
			       "systemd-networkd does not run on this host; "
			       "use its own network configuration for anything but a bridge without ports");
	if (pending)
		return err_set(c->err, ERR_BUSY,
			       "the last change of the interfaces is not confirmed; confirm or revert it first");
	if (!timeout || timeout > MAX_CONFIRM_S)
		return err_set(c->err, ERR_RANGE, "the time to confirm must be from 1 to %u seconds", MAX_CONFIRM_S);
	r = read_links(&links, c->err);
	if (!r)
		r = adding ? add_entry(c, links, after) : remove_entry(c, after);
	if (!r)
		r = store(c->env, NULL, after, c->err);
	if (r)
		return r;
	r = apply(before, after, c->err);
	if (!r)
		r = await_link(js_string(c->args, "name"), adding, c->err);
	deadline_ns = r ? 0 : clock_boot_ns() + timeout * NS_PER_S;
	if (r)
		(void)revert(hostd_of(c), "it has failed", NULL);
	else
		vm_warn(c,
			"the change is reverted in %u seconds unless it is confirmed; run 'hv host interface confirm'",
			(unsigned)timeout);
	return r;
}

static int confirm(struct vm_call *c)
{
	json_auto_t *pending = pending_interfaces(c->env);

	if (!pending || clock_boot_ns() > deadline_ns)
		return err_set(c->err, ERR_NOT_FOUND,
			       "no change of the interfaces is waiting for confirmation; it may have been reverted");
	return store(c->env, pending, NULL, c->err);
}

static int op_change(struct vm_call *c)
{
	const char *verb = strrchr(c->op->name, '.') + 1;
	int r;

	pthread_mutex_lock(&mutex);
	if (strcmp(verb, "confirm") == 0)
		r = confirm(c);
	else if (strcmp(verb, "revert") == 0)
		r = revert(hostd_of(c), "on request", c->err);
	else
		r = change(c, strcmp(verb, "add") == 0);
	pthread_mutex_unlock(&mutex);
	return r;
}

#define NAME                                                   \
	{                                                      \
		"name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL \
	}
#define TIMEOUT                                                                                    \
	{                                                                                          \
		"timeout", VM_ARG_NUMBER, 0, "SECONDS", "time to confirm the change (default: 60)" \
	}
#define CHANGE .flags = VM_OP_CHANGES | VM_OP_API, .host = VM_HOST_NAMED, .run = op_change

static const struct vm_op operations[] = {
	{ .name = "host.interface.list",
	  .summary = "list the network interfaces of a host",
	  .args = VM_ARGS(VM_HOST_OPTION),
	  .flags = VM_OP_API,
	  .host = VM_HOST_NAMED,
	  .output = "interfaces: NAME=name TYPE=type STATE=state MASTER=master ADDRESSES=addresses MANAGED=managed",
	  .run = op_list },
	{ .name = "host.interface.add",
	  .summary = "create a bridge, bond or VLAN interface; needs confirmation",
	  .args = VM_ARGS(
		  { "type", VM_ARG_CHOICE, VM_ARG_MAIN, "bridge|bond|vlan", NULL }, NAME,
		  { "ports", VM_ARG_NAMES, VM_ARG_OPERAND, "PORT...", NULL },
		  { "vlan", VM_ARG_NUMBER, 0, "ID", "the ID of a VLAN interface" },
		  { "trunk", VM_ARG_TEXT, 0, "VLANS", "the tagged VLANs on the ports of a bridge (default: all)" },
		  { "mode", VM_ARG_CHOICE, 0, "active-backup|802.3ad|balance-xor",
		    "the mode of a bond (default: active-backup)" },
		  { "address", VM_ARG_TEXT, 0, "ADDRESS/PREFIX", "an address for the host, or dhcp (default: none)" },
		  TIMEOUT, VM_HOST_OPTION),
	  CHANGE },
	{ .name = "host.interface.remove",
	  .summary = "remove a bridge, bond or VLAN interface; needs confirmation",
	  .args = VM_ARGS(NAME, TIMEOUT, VM_HOST_OPTION),
	  CHANGE },
	{ .name = "host.interface.confirm",
	  .summary = "keep the last change of the interfaces",
	  .args = VM_ARGS(VM_HOST_OPTION),
	  CHANGE },
	{ .name = "host.interface.revert",
	  .summary = "undo an unconfirmed change of the interfaces now",
	  .args = VM_ARGS(VM_HOST_OPTION),
	  CHANGE },
};
VM_REGISTER(operations)
