#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Migrations over several channels and over a migration network, with QEMU 10.
QEMU10=$("$(dirname "$0")/../../../scripts/fetch-qemu10") || exit
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"

# The third host has the system's QEMU.
PATH=/run/qemu10/bin:$PATH
prepare_host()
{
	[ "$1" = 3 ] || on "$1" mount --mkdir --bind "$QEMU10" /run/qemu10
}

has_connections()
{
	[ "$(on 2 ss -Htn state established src 198.51.100.2 | wc -l)" = "$1" ]
}

# interrupt COMMAND...: runs it during a migration from host1 to host2, which must fail.
interrupt()
{
	step "$*"
	refused 1 'stays on its host' migrate web host2 --channels 3 --timeout "${LIMIT:-200}" &
	await has_connections 4
	sleep 1
	"$@"
	wait $!
	guest_runs 1
	runs_on 1 web
}

throttle()
{
	on 0 tc qdisc replace dev san2 root tbf rate "$1" burst 256k latency 100ms
}

stall_datastore()
{
	on 2 pkill -STOP -x vmfs-fuse
	await on 2 sh -c '! ps -Lo state= -C vmfs-fuse | grep >/dev/null "[^TZ]"'
	throttle 10gbit
}

lab_cluster 3
guest_create virtio
on 3 hv start web
guest_runs 1
refused 1 '1 to 16' migrate web host1 --channels 17
if on 3 qemu-system-x86_64 --version | grep 'version [7-9]\.'; then
	expect 1 '.channels == 1 and any(.warnings[]; test("one channel"))' migrate web host1 --channels 2
else
	on 1 hv migrate web host1
fi

step "a migration network"
for n in 1 2; do on $n ip address add 198.51.100.9/32 dev lo; done
on 1 hv cluster address host1 198.51.100.9 --migration
refused 1 'host1 has the address' cluster address host2 198.51.100.9 --migration
on 1 hv cluster address host1 192.0.2.1 --migration
on 2 hv cluster address host2 198.51.100.2 --migration
await shows 1 '.hosts[1].migration_address == "198.51.100.2"' cluster status
at=1
for channels in 2 16 1 4; do
	at=$((3 - at))
	expect 3 ".channels == $channels" migrate web host$at --channels $channels
	guest_runs 1
done
on 1 hv snapshot create --memory web

refused 1 'one channel only' migrate web host2 --channels 2 --bandwidth 1M
throttle 16mbit
LIMIT=8 interrupt true
await has_connections 0
interrupt unplug 2 san
refused 1 'repair the migration network' migrate web host2
plug 2 san
await has_connections 0
interrupt power_off 2
power_on 2
lab_settle

throttle 16mbit
interrupt stall_datastore
power_off 2
power_on 2
lab_settle

step "the source dies"
throttle 16mbit
on 3 hv migrate web host2 --channels 3 &
migration=$!
await has_connections 4
power_off 1
! wait $migration || fail "the migration reported success"
await on 2 sh -c '! pgrep qemu-system'
throttle 10gbit
power_on 1
lab_settle
await on 1 hv start web
guest_runs 2

step "an evacuation"
power_off 3
for vm in a b c; do
	tiny_vm $vm idle
	on 1 hv start $vm
done
lab_settle
expect 1 '.moves | length == 4' host maintenance enter
guest_runs 2 512
lab_check
