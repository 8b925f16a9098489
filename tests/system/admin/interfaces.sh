#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# The interfaces of a host, with systemd-networkd.  Bonds and VLANs are tried if the kernel has them.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/../cluster/lib.sh"
lab_require dbus-daemon /lib/systemd/systemd-networkd ping

hv() { on 1 hv host interface "$@"; }
reachable() { on 0 ping -c 1 -W 1 "$1"; }
has() { shows 1 "any(.interfaces[]; .name == \"$1\" and (${2:-true}))" host interface list; }
lacks() { ! has "$@"; }

lab_switch
on 0 ip address add 192.0.2.254/24 dev mgmt
on 0 ip address add 198.51.100.254/24 dev san
power_on 1
refused 1 'does not run on this host' host interface add bridge br1 mgmt
on 1 ip address flush mgmt
on 1 ip address flush san
on 1 "$SRC/tests/system/admin/networkd.sh" 2>>"$LAB/host1.log"
on 1 sh -c 'printf "[Match]\nName=mgmt\n[Network]\nAddress=192.0.2.1/24\n" >/etc/systemd/network/50-mgmt.network'
on 1 networkctl reload
await reachable 192.0.2.1
files=$(on 1 find /etc/systemd/network -type f)

step "bad input"
refused 1 'not a valid interface name' host interface add bridge $'a\n[Match]'
refused 1 'no interface' host interface add bridge br1 eth9
refused 1 'with a prefix length' host interface add bridge br1 --address 192.0.2.7
refused 1 'needs one port' host interface add vlan v5 san
refused 1 'cannot be taken over' host interface add bridge br1 guests
refused 1 'was added here' host interface remove mgmt

step "a bridge takes over the address, and gives it back when it is not confirmed"
hv add bridge br1 mgmt --timeout 15
await has br1 '.addresses == ["192.0.2.1/24"]'
await has mgmt '.master == "br1" and .addresses == []'
await reachable 192.0.2.1
refused 1 'not confirmed' host interface add bridge br2
await lacks br1
await has mgmt '.master == null and .addresses == ["192.0.2.1/24"]'
await reachable 192.0.2.1
refused 1 'may have been reverted' host interface confirm

step "a restart of the daemon reverts"
hv add bridge br2 san --address 198.51.100.1/24 --timeout 3600
await reachable 198.51.100.1
stop_hostd 1 KILL
start_hostd 1
await lacks br2
[ "$(on 1 find /etc/systemd/network -type f)" = "$files" ] || fail "files are left: $(on 1 find /etc/systemd/network)"

step "a confirmed change stays, and so does an interface whose removal is reverted"
hv add bridge br2 san --address 198.51.100.1/24
hv confirm
stop_hostd 1
start_hostd 1
on 1 hv network add lan --bridge br2
refused 1 'uses br2' host interface remove br2
on 1 hv network remove lan
hv remove br2
hv revert
await reachable 198.51.100.1
hv remove br2
hv confirm
await has san '.master == null'

if on 0 ip link add link san san.5 up type vlan id 5 && on 0 ip link add probe type bond; then
	step "a bond takes over the address, and carries a VLAN"
	on 0 ip link del san.5
	on 0 ip link add link mgmt mgmt.5 up type vlan id 5
	on 0 ip address add 10.5.0.254/24 dev mgmt.5
	on 0 ip link set san1 master mgmt
	hv add bond bond0 mgmt san
	await has bond0 '.addresses == ["192.0.2.1/24"]'
	await has san '.master == "bond0"'
	hv confirm
	hv add vlan bond0.5 bond0 --vlan 5 --address 10.5.0.1/24
	await reachable 10.5.0.1
	hv confirm
	on 0 ip link set mgmt1 down
	await reachable 192.0.2.1
	on 0 ip link set mgmt1 up
	refused 1 'remove that first' host interface remove bond0
	for name in bond0.5 bond0; do hv remove $name && hv confirm; done
	await has mgmt '.master == null and .addresses == ["192.0.2.1/24"]'
	await reachable 192.0.2.1
else
	step "the kernel has no bonds or VLANs"
fi
