#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Two hosts on LIO in a guest, fenced by persistent reservations: migration, a storage cut and a host failure.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"

lab_require mkfs.ext4
PATIENCE=600
"$SRC/tests/guest/build-initrd" "$PWD/guest" "$PWD"
LAB_DEVICE=iscsi://10.0.0.1/iqn.2026-01.org.lunette.guest:array/0
LAB_MOUNT=rw,shared,fence=pr

prepare_host()
{
	on "$1" ip route add 10.0.0.0/24 dev san
	on "$1" mount -t tmpfs iscsi /etc/iscsi
	on "$1" sh -c "echo InitiatorName=iqn.2026-01.org.lunette.guest:host$1 >/etc/iscsi/initiatorname.iscsi"
	[ -e "$LAB/format.log" ] || on "$1" vmfs format -L ds "$LAB_DEVICE" >"$LAB/format.log"
}

truncate -s 2G "$LAB/array.img"
mkfs.ext4 -q "$LAB/var.img" 16M
lab_switch
on 0 sh -c 'ip tuntap add array mode tap && ip link set array up master san'
on 0 env PYTHONPATH="$SRC/tests/guest" setsid -f python3 -B "$SRC/tests/system/cluster/lio_guest.py" "$LAB" \
	"$PWD/guest" /run
await on 0 test -e /run/ready
on 0 setsid -f tail -f /run/target.console
lab_cluster 2
guest_create scsi
on 1 hv ha enable web
on 2 hv start web
guest_runs 1
on 1 hv migrate web host1
guest_runs 1

step "the coordinator loses its storage: it pauses the VM before the other host starts it"
unplug 1 san
await shows 2 '.machines != []' top
! runs_on 1 web || fail "the VM runs on both hosts"
guest_runs 2
expect 1 '.host == "host2" and .state == "on"' status web

step "it finds that it was fenced, ends its copy, and mounts the datastore again"
plug 1 san
await shows 1 '.machines == []' top
lab_settle
guest_runs 2

step "the other host is killed"
power_off 2
guest_runs 3
runs_on 1 web
