/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Connects NICs to Linux bridges. */
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/random.h>

#include "vmops/private.h"

#define IP_TIMEOUT_S 30u

struct bridge_settings {
	uint64_t mtu, default_vlan;
	bool filters; /* otherwise, each port is a trunk with all VLANs */
};

static bool needs_filtering(const json_t *network)
{
	return js_number(network, "vlan") || (js_string(network, "trunk") && !js_is(network, "trunk", "all"));
}

static int inspect_bridge(const json_t *network, struct bridge_settings *settings, struct err *err)
{
	const char *bridge = js_string(network, "bridge");
	const char *const argv[] = { "ip", "-json", "-details", "link", "show", "dev", bridge, NULL };
	json_auto_t *links = NULL;
	const json_t *info;
	char text[8192];
	int r = if_nametoindex(bridge)
			? proc_run_within(argv, IP_TIMEOUT_S, text, sizeof(text), err)
			: err_set(err, ERR_NOT_FOUND,
				  "bridge %s does not exist; create it with 'hv host interface add bridge %s'", bridge,
				  bridge);

	if (r)
		return r;
	links = json_loads(text, 0, NULL);
	info = json_object_get(json_array_get(links, 0), "linkinfo");
	if (!js_is(info, "info_kind", "bridge"))
		return err_set(err, ERR_INVALID, "%s is not a Linux bridge; add it to a bridge and name that", bridge);
	info = json_object_get(info, "info_data");
	settings->filters = js_number(info, "vlan_filtering");
	if (needs_filtering(network) && !settings->filters)
		return err_set(err, ERR_UNSUPPORTED,
			       "bridge %s does not filter VLANs; create it again, or turn that on in the host's "
			       "network configuration (VLANFiltering=yes or bridge-vlan-aware yes)",
			       bridge);
	settings->mtu = js_number(json_array_get(links, 0), "mtu");
	settings->default_vlan = js_number(info, "vlan_default_pvid");
	return 0;
}

int network_check(const json_t *network, struct err *err)
{
	struct bridge_settings bridge;

	return js_string(network, "bridge") ? inspect_bridge(network, &bridge, err) : 0;
}

static int set_vlan(const char *tap, bool add, uint64_t vlan, struct err *err)
{
	char id[24];
	const char *const argv[] = { "bridge", "vlan", add ? "add" : "del", "dev",	tap,
				     "vid",    id,     add ? "pvid" : NULL, "untagged", NULL };

	snprintf(id, sizeof(id), "%llu", (unsigned long long)vlan);
	return vlan ? proc_run_within(argv, IP_TIMEOUT_S, NULL, 0, err) : 0;
}

/* A new port has the bridge's default VLAN untagged.  It keeps that if the trunk includes it. */
static int set_trunk(const char *tap, const char *trunk, uint64_t default_vlan, struct err *err)
{
	char range[VM_VLAN_RANGE_TEXT];
	const char *const argv[] = { "bridge", "vlan", "add", "dev", tap, "vid", range, NULL };
	struct vm_vlans vlans;
	int r = vm_vlans_parse(trunk, &vlans, err);

	if (r)
		return r;
	if (default_vlan <= VM_VLAN_MAX && vlans.has[default_vlan])
		vlans.has[default_vlan] = false;
	else
		r = set_vlan(tap, false, default_vlan, err);
	for (unsigned at = 0; !r && vm_vlans_next(&vlans, &at, range);)
		r = proc_run_within(argv, IP_TIMEOUT_S, NULL, 0, err);
	return r;
}

/* The port stays down until it is in its VLAN. */
static int add_port(const char *tap, const json_t *network, struct err *err)
{
	const uint64_t vlan = js_number(network, "vlan");
	char size[24], mac[18];
	const char *const join[] = {
		"ip", "link", "set", "dev", tap, "address", mac, "mtu", size, "master", js_string(network, "bridge"),
		NULL
	};
	const char *const up[] = { "ip", "link", "set", "dev", tap, "up", NULL };
	struct bridge_settings bridge = { 0 };
	uint8_t a[4] = { 0 };
	int r = inspect_bridge(network, &bridge, err);

	/* A bridge takes the lowest address of its ports, so a high one leaves the host's address alone. */
	(void)!getrandom(a, sizeof(a), 0);
	snprintf(mac, sizeof(mac), "fe:ff:%02x:%02x:%02x:%02x", a[0], a[1], a[2], a[3]);
	snprintf(size, sizeof(size), "%llu", (unsigned long long)bridge.mtu);
	if (!r)
		r = proc_run_within(join, IP_TIMEOUT_S, NULL, 0, err);
	if (!r && vlan) {
		r = set_vlan(tap, false, bridge.default_vlan, err);
		if (!r)
			r = set_vlan(tap, true, vlan, err);
	}
	if (!r && bridge.filters && js_string(network, "trunk"))
		r = set_trunk(tap, js_string(network, "trunk"), bridge.default_vlan, err);
	if (r)
		return r;
	return proc_run_within(up, IP_TIMEOUT_S, NULL, 0, err);
}

static int find_network(const struct vm_env *env, const struct hv_nic *nic, json_t **network, struct err *err)
{
	CODEC_AUTO struct vm_host_settings state = { 0 };
	const int r = vm_host_settings_read(env, &state, err);

	*network = json_deep_copy(json_object_get(state.networks, nic->network));
	if (!r && !*network)
		return err_set(err, ERR_NOT_FOUND,
			       "ethernet%u: this host has no network \"%s\"; define it with 'hv network "
			       "add', or start the VM with --net user or --net none",
			       nic->index, nic->network);
	return r;
}

static const char *nat_kind(const json_t *network)
{
	return js_flag(network, "host_access") ? "/open" : "/isolated";
}

/* Leaving its bridge also takes a port out of its VLANs. */
int network_reconnect(const struct vm_env *env, const struct hv_nic *nic, const char *tap, struct err *err)
{
	const char *const leave[] = { "ip", "link", "set", "dev", tap, "down", "nomaster", NULL };
	json_auto_t *network = NULL;
	int r = find_network(env, nic, &network, err);

	if (!r)
		r = network_check(network, err);
	if (r)
		return r;
	if (js_string(network, "bridge") ? *tap == '/' : strcmp(tap, nat_kind(network)) != 0)
		return err_set(
			err, ERR_BUSY,
			"cannot move ethernet%u to \"%s\" while the VM runs: a NIC moves only between bridges, or "
			"between NAT networks with the same host access; power the VM off first",
			nic->index, nic->network);
	if (*tap == '/')
		return 0;
	r = proc_run_within(leave, IP_TIMEOUT_S, NULL, 0, err);
	if (r)
		return r;
	return add_port(tap, network, err);
}

/* The first call names the device in @request, and each further one adds a queue. */
static int open_queue(struct ifreq *request, int *fd, struct err *err)
{
	*fd = open("/dev/net/tun", O_RDWR | O_CLOEXEC | O_NONBLOCK);
	return *fd < 0 || ioctl(*fd, TUNSETIFF, request)
		       ? err_sys(err, errno, "cannot create a tap device, which needs root")
		       : 0;
}

int network_connect(const struct vm_env *env, struct hv_nic *nic, unsigned queues, char tap[VM_TAP_NAME],
		    struct err *err)
{
	struct ifreq request = { .ifr_name = "vmtap%d",
				 .ifr_flags = IFF_TAP | IFF_NO_PI | IFF_VNET_HDR | (queues > 1 ? IFF_MULTI_QUEUE : 0) };
	json_auto_t *network = NULL;
	int r = find_network(env, nic, &network, err);

	if (r)
		return r;
	snprintf(tap, VM_TAP_NAME, "%s", nat_kind(network));
	if (!js_string(network, "bridge"))
		return js_flag(network, "host_access") ? 0 : nat_isolate(nic, err);
	for (unsigned q = 0; q < (queues ?: 1) && !r; q++)
		r = open_queue(&request, &nic->tap_fd[q], err);
	if (!r)
		r = add_port(request.ifr_name, network, err);
	if (r) {
		network_disconnect(nic);
		err_wrap(err, "ethernet%u: network \"%s\"", nic->index, nic->network);
		return r;
	}
	snprintf(tap, VM_TAP_NAME, "%s", request.ifr_name);
	return 0;
}

static void close_all(int *fd, size_t n)
{
	for (size_t i = 0; i < n; i++) {
		fd_close(&fd[i]);
		fd[i] = 0;
	}
}

void network_disconnect(struct hv_nic *nic)
{
	close_all(nic->tap_fd, ARRAY_LEN(nic->tap_fd));
	close_all(nic->vhost_fd, ARRAY_LEN(nic->vhost_fd));
	close_all(nic->nat_fd, ARRAY_LEN(nic->nat_fd));
}
