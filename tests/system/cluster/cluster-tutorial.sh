#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Runs doc/tutorial.md from step 3.  The first two steps need a host's own kernel.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"
# shellcheck source=tests/system/cluster/array-lib.sh
. "$(dirname "$0")/array-lib.sh"
lab_require dbus-daemon /lib/systemd/systemd-networkd

prepare_host()
{
	name_initiator "$1"
	on "$1" sh -c 'mkdir -p /vmfs && mount -t tmpfs vmfs /vmfs && mkdir /vmfs/volumes'
	[ ! -d "$LAB/host$1" ] || return 0
	on "$1" ip link del br0
	on "$1" "$SRC/tests/system/admin/networkd.sh" 2>>"$LAB/host$1.log"
}

# The check fails on a host without KVM.
check_host()
{
	on "$1" hv host check --json >"$LAB/check" || true
	jq -e 'select(all(.checks[]; .status != "error" or .topic == "KVM"))' "$LAB/check"
}

# follow STEP: the first line of each block names its hosts.
follow()
{
	local block n

	step "step $1"
	awk -v step="$1." -v out="$LAB/block-$1-" '
		/^## / { wanted = $2 == step }
		/^```/ { inside = !inside; count += inside; next }
		wanted && inside { print >(out count) }' "$SRC/doc/tutorial.md"
	for block in "$LAB/block-$1-"*; do
		[ -s "$block" ] || fail "step $1 has no commands"
		for n in $(head -n 1 "$block" | grep -o '[1-3]'); do
			HOST=$n ADDRESS=192.0.2.$n run_block "$block"
		done
	done
}

# shellcheck disable=SC2317,SC1090  # the block calls these functions
run_block()
(
	hv() { if [ "$*" = 'host check' ]; then check_host "$HOST" >/dev/null; else on "$HOST" hv "$@"; fi; }
	mkfs.vmfs() { on "$HOST" mkfs.vmfs "$@"; }
	ssh() { on "${1#host}" "${@:2}"; }
	. "$1"
)

# lacks TOPICS: the steps that "hv host check" names.
lacks()
{
	local steps='^(datastore|VM network|cluster|HA.*|backup.*|alarms|web console|set-up)$'

	check_host 1 | jq -e --arg steps "$steps" --arg wanted "$1" \
		'[.checks[] | select(.status != "ok").topic | select(test($steps))] | debug | join(", ") == $wanted'
}

lab_array
fallocate --punch-hole --length 64G "$LAB/array.img"
mkdir "$LAB/nas"
export DEV=$LAB_DEVICE NIC=guests BACKUPS=$LAB/nas IMAGE=$LAB/halt.img SMTP=smtp://127.0.0.1:587 BACKUP
LAB_OPTIONS=(--listen 0.0.0.0:8443)
for n in 1 2 3; do power_on $n; done

# A boot sector that halts.
printf '\xf4\xeb\xfd%507s\x55\xaa' '' >"$LAB/halt.img"
truncate -s 1M "$LAB/halt.img"

lacks 'datastore, VM network, cluster, backup job, alarms'
follow 3
follow 4
lab_settle
follow 5
runs_on 2 web
lacks 'backup job, backup, alarms'
follow 6
lacks ''

power_off 2
await shows 3 '.state == "on" and .host != "host2"' status web
follow 7
power_on 2
lab_settle

BACKUP=$(on 3 hv backup list | awk 'NR == 2 { print $1 }')
follow 8
expect 1 '.state == "on"' status web-restored
expect 1 '.vms | length == 2' ha status
on 1 hv stop --hard web-restored
on 1 vdisk convert "$(field 1 web-restored '.drives[0].path')" "$LAB/restored.raw"
cmp "$IMAGE" "$LAB/restored.raw"
