#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full, exclusive
# The console of an emulated Debian server adds a team of two NICs and a VLAN, through which a client reaches a guest.
# Builds the packages, or takes them from the directory $LUNETTE_DEBS.
# shellcheck source=tests/system/cluster/tutorial-lib.sh
. "$(dirname "$0")/../cluster/tutorial-lib.sh"
# shellcheck source=tests/system/install/server-lib.sh
. "$(dirname "$0")/server-lib.sh"
lab_require chromium
[ -f tools/console/main.js ] || exit 77
export PATIENCE=${PATIENCE:-600} AWAIT_PAUSE=2 no_proxy='*'
MAC=00:50:56:00:00:01

active_nic() { server hv host switch list --json | jq -er '.switches[0].active'; }

[ ! -e /dev/kvm ] || mount --bind /dev/null /dev/kvm
mkdir "$LAB/nas"
lab_switch
on 0 sysctl -qe net.ipv6.conf.all.disable_ipv6=1
build_server
server_on
install_packages

step "a guest without a network"
stepping_image "$LAB/silent.img"
truncate -s 1M "$LAB/silent.img"
server tee silent.img <"$LAB/silent.img" >/dev/null
server sh -ec "echo long-enough >password
	hv user add admin --role admin --password-file password
	vmfs format --size 2G -L ds /root/ds.img
	hv datastore add ds /root/ds.img
	hv create guest -d ds -m 16 -i silent.img --disk-bus ide --register"

step "the console"
on 0 env -C "$PWD" CONSOLE_URL=https://192.0.2.1:8443/ \
	node "$SRC/tests/system/install/server-console.mjs" "$(command -v chromium)"

step "the guest answers only in its VLAN, also after the active NIC has failed"
server hv set guest ethernet0.virtualDev=vlance ethernet0.addressType=static ethernet0.address=$MAC
server hv start guest
lan guests1,spare1 "$MAC@10" --seconds "$PATIENCE"
! lan guests1,spare1 "$MAC" --seconds 5 || fail "the guest answers outside its VLAN"
server ip link set "$(active_nic)" down
lan guests1,spare1 "$MAC@10" --seconds "$PATIENCE"
