/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Bridges, bonds and VLANs of the host.  A change can cut the administrator off, so it is reverted unless it is
 * confirmed in time.  host.json has the confirmed "interfaces", and the "pending_interfaces" until then.
 */
#include <fnmatch.h>
#include <net/if.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/clock.h"
#include "hostd/network/network.h"

#define DEFAULT_CONFIRM_S 60u
#define MAX_CONFIRM_S 3600u
#define MIN_SETTLE_S 15u
#define MAX_SETTLE_S 45u /* the physical switch may block a port for 30 seconds after it comes up */
#define SETTLE_POLL_US 250000
#define PATIENT_PASSES 3u /* for systemd-networkd to finish its own work */
#define UNIT ""

static _Atomic uint64_t deadline_ns; /* 0 after a restart, which therefore reverts */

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

json_t *hostd_interfaces(const struct vm_env *env)
{
	CODEC_AUTO struct vm_host_settings state = vm_host_settings(env);

	return json_deep_copy(state.pending_interfaces ?: state.interfaces) ?: json_object();
}

uint64_t hostd_interfaces_revert_s(void)
{
	const uint64_t now = clock_boot_ns();

	return (max_u64(deadline_ns, now) - now) / NS_PER_S;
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

/* The kernel keeps a bridge's MTU only if that is set after its creation. */
static int create_internal_bridge(const char *name, const json_t *entry, struct err *err)
{
	int r = VM_LINK_RUN(NULL, "ip", "link", "add", "name", name, "type", "bridge", "vlan_filtering", "1");
	char mtu[24];

	if (r)
		r = VM_LINK_RUN(err, "ip", "link", "add", "name", name, "type", "bridge");
	if (r)
		return r;
	snprintf(mtu, sizeof(mtu), "%u", (unsigned)js_number(entry, "mtu") ?: VM_DEFAULT_MTU);
	return VM_LINK_RUN(err, "ip", "link", "set", "dev", name, "mtu", mtu, "up");
}

/* A bridge without ports and addresses concerns no other configuration, so it works without systemd-networkd. */
static int apply(json_t *before, json_t *after, struct err *err)
{
	const char *name;
	json_t *entry;
	int r = 0;

	if (networkd_is_running())
		return networkd_apply(before, after, err);
	json_object_foreach(before, name, entry)
		if (!r && is_internal_bridge(entry) && !json_equal(entry, json_object_get(after, name)) &&
		    if_nametoindex(name))
			r = VM_LINK_RUN(err, "ip", "link", "delete", "dev", name);
	json_object_foreach(after, name, entry)
		if (!r && is_internal_bridge(entry) && !if_nametoindex(name))
			r = create_internal_bridge(name, entry, err);
	return r;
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

/* ---- keeping them ---- */

/* On a bridge of release 0.3.0 with several ports, the administrator may have taken one out to end a loop. */
static const json_t *ports_to_keep(const json_t *entry)
{
	const json_t *ports = json_object_get(entry, "ports");

	if (js_is(entry, "type", "vlan") || (js_is(entry, "type", "bridge") && json_array_size(ports) > 1))
		return NULL;
	return ports;
}

/* Checks that the link is as @entry says.  A NIC that the host lacks does not count. */
static int check_link(const struct vm_links *links, const char *name, const json_t *entry, struct err *err)
{
	const struct vm_link *link = vm_links_find(links, name);
	json_t *item;
	size_t i;

	if (!link || !link->enabled)
		return err_set(err, ERR_CHILD, "%s %s; check systemd-networkd", name,
			       link ? "is disabled" : "does not exist");
	json_array_foreach(ports_to_keep(entry), i, item) {
		const struct vm_link *port = vm_links_find(links, json_string_value(item));

		if (port && !str_equal(port->master, name))
			return err_set(err, ERR_CHILD, "%s is not a port of %s; check systemd-networkd", port->name,
				       name);
	}
	return 0;
}

/* Is it configured without any address? */
static bool is_bare(const json_t *interfaces, const char *name)
{
	const json_t *entry = json_object_get(interfaces, name);

	if (!entry || js_string(entry, "address") || js_string(entry, "inherits") || networkd_has_drop_ins(name))
		return false;
	return !js_string(entry, "takes_over") || is_bare(interfaces, js_string(entry, "takes_over"));
}

/* The switch reports the carriers of its own uplinks. */
static void report_ports(struct hostd_pass *pass, const struct vm_links *links, const struct vm_link *link,
			 const json_t *ports)
{
	struct err why = { 0 };
	struct hostd_resource resource = { .type = "interface", .name = link->name, .problem = why.msg };
	size_t lost = 0;

	for (size_t i = 0; i < json_array_size(ports); i++) {
		const char *name = json_string_value(json_array_get(ports, i));
		const struct vm_link *port = vm_links_find(links, name);

		if (port && (port->carrier || link->kind != VM_LINK_BOND || link->master))
			continue;
		err_set(&why, ERR_GONE, "the port %s of %s %s", name, link->name,
			port ? "has no carrier; check its cable" : "does not exist; check the NIC and its name");
		lost++;
	}
	if (lost) {
		resource.state = lost < json_array_size(ports) ? HOSTD_RESOURCE_DEGRADED : HOSTD_RESOURCE_DOWN;
		resource.alarm = lost < json_array_size(ports) ? "uplink-lost" : "network-down";
	}
	hostd_pass_report(pass, resource);
}

/* systemd-networkd leaves a port disabled if the NIC takes over 25 seconds to set up its VLANs. */
static bool keep_ports_enabled(const struct hostd_pass *pass, const struct vm_links *links, const char *master,
			       const json_t *ports)
{
	bool all = true;

	VM_FOR_EACH_LINK(port, links) {
		if (port->enabled || !str_equal(port->master, master) || string_index(ports, port->name) < 0)
			continue;
		all = false;
		if (pass->failures >= PATIENT_PASSES)
			(void)VM_LINK_RUN(NULL, "ip", "link", "set", "dev", port->name, "up");
	}
	return all;
}

static bool keep_interface(struct hostd_pass *pass, const struct vm_links *links, const json_t *interfaces,
			   const char *name)
{
	const json_t *entry = json_object_get(interfaces, name);
	const struct vm_link *link = vm_links_find(links, name);
	struct err why;
	const bool deviates = check_link(links, name, entry, &why);

	if (link && link->kind == VM_LINK_BRIDGE && !json_array_size(link->addresses) && is_bare(interfaces, name))
		vm_link_seal(name);
	if (link && !deviates) {
		report_ports(pass, links, link, json_object_get(entry, "ports"));
		return keep_ports_enabled(pass, links, name, ports_to_keep(entry));
	}
	hostd_pass_report(pass,
			  (struct hostd_resource){ "interface", name, HOSTD_RESOURCE_DOWN, why.msg, "network-down" });
	if (!link || pass->failures < PATIENT_PASSES)
		return false;
	if (link->enabled)
		networkd_renew(name);
	else
		(void)VM_LINK_RUN(NULL, "ip", "link", "set", "dev", name, "up");
	return false;
}

/* A reload skips a port that has failed, as one does when its master is deleted. */
static void retry_loose_ports(const struct vm_links *links, const json_t *entry)
{
	VM_FOR_EACH_LINK(port, links)
		if (!port->master && string_index(ports_to_keep(entry), port->name) >= 0)
			(void)VM_LINK_RUN(NULL, "networkctl", "reconfigure", port->name);
}

static bool reconcile(struct hostd_pass *pass)
{
	json_auto_t *pending = pending_interfaces(&pass->h->env), *interfaces = NULL;
	VM_LINKS_AUTO struct vm_links links = { 0 };
	bool complete = true, deviates = false;
	const char *name;
	json_t *entry;

	if (pending && clock_boot_ns() < deadline_ns)
		pass->again_ns = deadline_ns;
	else if (pending && revert(pass->h, "it was not confirmed", NULL))
		return false;
	interfaces = hostd_interfaces(&pass->h->env);
	if (json_object_size(interfaces) && vm_links_read(&links, NULL))
		return false;
	json_object_foreach(interfaces, name, entry) {
		complete &= keep_interface(pass, &links, interfaces, name);
		deviates |= check_link(&links, name, entry, NULL) != 0;
	}
	if (!deviates)
		return complete;
	(void)apply(interfaces, interfaces, NULL);
	json_object_foreach(interfaces, name, entry)
		if (!vm_links_find(&links, name) || pass->failures >= PATIENT_PASSES)
			retry_loose_ports(&links, entry);
	return false;
}

static json_t *wanted(struct hostd *h)
{
	return json_pack("{s:o}", UNIT, hostd_interfaces(&h->env));
}

const struct hostd_reconciler hostd_interface_reconciler = {
	.wanted = wanted,
	.reconcile = reconcile,
	.wakes = HOSTD_WAKE_LINKS,
	.period_s = 60,
};

/* ---- changing them ---- */

struct change {
	json_t *before, *after, *contacts;
	uint64_t timeout_s;
};

static int check_applied(const struct change *change, struct err *err)
{
	VM_LINKS_AUTO struct vm_links links;
	const int r = vm_links_read(&links, err);
	const char *name;
	json_t *entry;

	if (r)
		return r;
	json_object_foreach(change->before, name, entry)
		if (!json_object_get(change->after, name) && vm_links_find(&links, name))
			return err_set(err, ERR_CHILD, "%s still exists; see the system log", name);
	json_object_foreach(change->after, name, entry) {
		const uint64_t mtu = js_flag(entry, "own_mtu") ? js_number(entry, "mtu") : 0;

		if (json_equal(entry, json_object_get(change->before, name)))
			continue;
		if (check_link(&links, name, entry, err) ||
		    vm_network_check_mtu(&links, &(struct vm_network){ .bridge = name, .mtu = mtu }, err))
			return -err->errnum;
	}
	return hostd_contacts_check(change->contacts, &links, err);
}

static int await_applied(const struct change *change, struct err *err)
{
	const uint64_t end_ns =
		clock_boot_ns() + min_u64(max_u64(change->timeout_s, MIN_SETTLE_S), MAX_SETTLE_S) * NS_PER_S;
	int r;

	while ((r = check_applied(change, err)) != 0 && clock_boot_ns() < end_ns)
		usleep(SETTLE_POLL_US);
	return r;
}

static void warn_if_down(struct vm_call *c, const char *bridge)
{
	VM_LINKS_AUTO struct vm_links links;
	struct vm_connection connection;

	if (vm_links_read(&links, NULL))
		return;
	connection = vm_switch_state(c->env, &links, bridge);
	if (connection.reach == VM_REACH_DOWN)
		vm_warn(c, "the switch does not work yet; see 'hv host switch list' before you confirm: %s",
			connection.problem);
}

static int carry_out(struct vm_call *c, const struct change *change)
{
	int r = store(c->env, NULL, change->after, c->err);

	if (r)
		return r;
	deadline_ns = clock_boot_ns() + (MAX_SETTLE_S + change->timeout_s) * NS_PER_S;
	r = apply(change->before, change->after, c->err);
	if (!r)
		r = await_applied(change, c->err);
	if (r) {
		deadline_ns = 0;
		err_wrap(c->err, "the change %s reverted", revert(hostd_of(c), c->err->msg, NULL) ? "will be" : "was");
		return r;
	}
	if (js_is(json_object_get(change->after, js_string(c->args, "name")), "type", "bridge"))
		warn_if_down(c, js_string(c->args, "name"));
	deadline_ns = clock_boot_ns() + change->timeout_s * NS_PER_S;
	vm_warn(c, "the change is reverted in %u seconds unless it is confirmed; run 'hv host interface confirm'",
		(unsigned)change->timeout_s);
	return 0;
}

static int check_cluster_address(struct vm_call *c, const struct vm_link *link)
{
	json_auto_t *status = hostd_query(hostd_of(c), "cluster.status", json_pack("{s:b}", "cached", true));
	char pattern[PATH_MAX] = "";
	json_t *item;
	size_t i;

	json_array_foreach(json_object_get(status, "hosts"), i, item)
		if (js_flag(item, "local"))
			path_format(pattern, "%s/*", js_string(item, "address"));
	json_array_foreach(link->addresses, i, item)
		if (!fnmatch(pattern, json_string_value(item), 0))
			return err_set(c->err, ERR_BUSY,
				       "cannot remove %s: the cluster reaches this host at its address %s; "
				       "change that with 'hv cluster address' first",
				       link->name, json_string_value(item));
	return 0;
}

static int change(struct vm_call *c, hostd_interface_edit *edit)
{
	const uint64_t timeout =
		json_object_get(c->args, "timeout") ? js_number(c->args, "timeout") : DEFAULT_CONFIRM_S;
	json_auto_t *before = hostd_interfaces(c->env), *after = json_deep_copy(before), *contacts = NULL;
	json_auto_t *pending = pending_interfaces(c->env);
	const char *name = js_string(c->args, "name");
	const json_t *old = json_object_get(before, name);
	const bool passes_on =
		(js_string(old, "takes_over") || js_string(old, "inherits")) && !js_string(old, "address");
	const char *given_up = edit == hostd_interface_remove && !passes_on ? name : NULL;
	VM_LINKS_AUTO struct vm_links links = { 0 };
	int r;

	if (!networkd_is_running() &&
	    (!is_internal_bridge(old ?: c->args) || json_array_size(json_object_get(c->args, "ports"))))
		return err_set(c->err, ERR_UNSUPPORTED,
			       "systemd-networkd does not run on this host; "
			       "use its own network configuration for anything but a bridge without ports");
	if (pending)
		return err_set(c->err, ERR_BUSY,
			       "the last change of the interfaces is not confirmed; confirm or revert it first");
	if (!timeout || timeout > MAX_CONFIRM_S)
		return err_set(c->err, ERR_RANGE, "the time to confirm must be from 1 to %u seconds", MAX_CONFIRM_S);
	r = vm_links_read(&links, c->err);
	if (!r)
		r = edit(c, &links, after);
	if (!r && vm_links_find(&links, given_up))
		r = check_cluster_address(c, vm_links_find(&links, given_up));
	if (r)
		return r;
	contacts = hostd_contacts_note(&links, given_up);
	return carry_out(c, &(struct change){ before, after, contacts, timeout });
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
	struct hostd_unit *unit = hostd_unit_hold(&hostd_interface_reconciler, UNIT);
	int r;

	if (!unit)
		return err_set(c->err, ERR_BUSY, "the interfaces are being changed; try again");
	if (strcmp(verb, "confirm") == 0)
		r = confirm(c);
	else if (strcmp(verb, "revert") == 0)
		r = revert(hostd_of(c), "on request", c->err);
	else if (strcmp(verb, "set") == 0)
		r = change(c, hostd_interface_set);
	else if (strcmp(verb, "add") == 0)
		r = change(c, hostd_interface_add);
	else
		r = change(c, hostd_interface_remove);
	hostd_unit_release(unit);
	return r;
}

#define NAME { "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL }
#define TIMEOUT { "timeout", VM_ARG_NUMBER, 0, "SECONDS", "time to confirm the change (default: 60)" }
#define CHANGE .flags = VM_OP_CHANGES | VM_OP_API, .host = VM_HOST_NAMED, .run = op_change

static const struct vm_op operations[] = {
	{ .name = "host.interface.add",
	  .summary = "create a bridge, bond or VLAN interface; needs confirmation\n\n"
		     "A bridge is a switch for VMs.  Its ports are its uplinks, and several form a team.",
	  .args = VM_ARGS(
		  { "type", VM_ARG_CHOICE, VM_ARG_MAIN, "bridge|bond|vlan", NULL }, NAME,
		  { "ports", VM_ARG_NAMES, VM_ARG_OPERAND, "PORT...", NULL },
		  { "vlan", VM_ARG_NUMBER, 0, "ID", "the ID of a VLAN interface" },
		  { "trunk", VM_ARG_TEXT, 0, "VLANS", "the tagged VLANs on the ports of a bridge (default: all)" },
		  { "mode", VM_ARG_CHOICE, 0, "active-backup|802.3ad|balance-xor",
		    "the mode of a bond or team; 802.3ad is LACP (default: active-backup)" },
		  { "mtu", VM_ARG_NUMBER, 0, "BYTES", "the MTU, such as 9000 (default: 1500)" },
		  { "address", VM_ARG_TEXT, 0, "ADDRESS/PREFIX", "an address for the host, or dhcp (default: none)" },
		  TIMEOUT, VM_HOST_OPTION),
	  CHANGE },
	{ .name = "host.interface.set",
	  .summary = "change the uplinks, team, MTU or trunk of a bridge; needs confirmation",
	  .args = VM_ARGS(NAME, { "ports", VM_ARG_NAMES, VM_ARG_OPERAND, "PORT...", NULL },
			  { "trunk", VM_ARG_TEXT, 0, "VLANS", "the tagged VLANs on the uplinks" },
			  { "mode", VM_ARG_CHOICE, 0, "active-backup|802.3ad|balance-xor",
			    "the mode of the team; 802.3ad is LACP" },
			  { "mtu", VM_ARG_NUMBER, 0, "BYTES", "the MTU, such as 9000" }, TIMEOUT, VM_HOST_OPTION),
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
