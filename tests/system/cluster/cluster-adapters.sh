#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# On every adapter, Linux writes without flushes, with FUA, and with its cache off.  Every request gets its answer
# across LUNETTE_MIGRATIONS migrations and LUNETTE_SUSPENDS suspends, and every acknowledged write survives a crash.
# Outside the full tier, each adapter has only the disk that gets no flushes.
# shellcheck source=tests/system/cluster/busy-lib.sh
. "$(dirname "$0")/busy-lib.sh"
MODES=(noflush) SUSPENDS=1 MIGRATIONS=1
[ -z "${LUNETTE_SLOW:-}" ] || MODES=(noflush fua nocache) SUSPENDS=2 MIGRATIONS=4
declare -A NODES=([virtio]='virtio0:0 virtio0:1 virtio0:2' [pvscsi]='scsi0:1 scsi0:2 scsi0:3'
	[lsisas]='scsi1:0 scsi1:1 scsi1:2' [lsilogic]='scsi2:0 scsi2:1 scsi2:2' [sata]='sata0:0 sata0:1 sata0:2'
	[ide]='ide0:0 ide0:1 ide1:0' [nvme]='nvme0:0 nvme0:1 nvme0:2')

# create BUS...: sets DISKS.
create()
{
	local bus node nodes mode settings=()

	DISKS=()
	on $HOST hv create busy -d ds --memory 160 --adapter pvscsi --system-image "$PWD/guest/generic/guest.img" \
		--register
	for bus; do
		read -ra nodes <<<"${NODES[$bus]}"
		for node in "${nodes[@]:0:${#MODES[@]}}"; do
			mode=${MODES[${#DISKS[@]} % ${#MODES[@]}]}
			program_disk "$bus-$mode" $(($# * ${#MODES[@]})) "${#DISKS[@]} $mode $bus"
			DISKS+=("$bus-$mode")
			settings+=("${node%:*}.present=TRUE" "$node.present=TRUE" "$node.fileName=$bus-$mode.vmdk")
		done
	done
	on $HOST hv set busy "${settings[@]}" scsi1.virtualDev=lsisas1068 scsi2.virtualDev=lsilogic \
		bios.hddOrder=scsi0:0
}

start()
{
	on $HOST hv start busy --host host$HOST
	await_reports 1
	slow_writes 0.02
	guest_continues 8
}

# QEMU cannot save a busy lsilogic adapter.
while_busy()
{
	step "$1"
	tell_guest pause
	$1
	tell_guest resume
	guest_continues 5
}

# has_records FILE COUNT
has_records()
{
	on $HOST python3 -Sc 'import os, sys
fd = os.open(sys.argv[1], os.O_RDONLY)
lost = [n for n in range(1, int(sys.argv[2]) + 1)
        if os.pread(fd, 4096, (16 << 20) + (n << 18)) != n.to_bytes(8, "little") * 512]
sys.exit(f"{sys.argv[1]} has lost the writes {lost}" if lost else 0)' "$@"
}

# The daemon stops first, so that the guest can report the last answers.  The array loses its cache too.
crash_and_verify()
{
	local acknowledged i

	step "the host crashes"
	on $HOST kill -STOP "$(on $HOST hv datastore list --json | jq '.datastores[0].pid')"
	sleep 2
	read -ra acknowledged < <(reports | tail -n 1)
	power_off $HOST
	array restart lose=1
	array heal
	HOST=$((3 - HOST))
	await shows $HOST '.state == "off"' status busy
	await on $HOST hv snapshot delete-all busy
	for i in "${!DISKS[@]}"; do
		echo "${DISKS[i]}: ${acknowledged[i]} writes"
		has_records "/run/ds/busy/${DISKS[i]}-flat.vmdk" "${acknowledged[i]}"
	done
}

"$SRC/scripts/build-guest-image" "$PWD/guest/generic" generic
busy_lab

step "thin disks, on the adapters that can migrate"
create virtio pvscsi lsisas lsilogic sata ide
start
for ((n = 0; n < ${LUNETTE_SUSPENDS:-$SUSPENDS}; n++)); do while_busy suspend_and_resume; done
for ((n = 0; n < ${LUNETTE_MIGRATIONS:-$MIGRATIONS}; n++)); do while_busy migrate; done
crash_and_verify

step "delta disks, on all adapters"
power_on $((3 - HOST))
lab_settle
on $HOST hv delete busy
create "${!NODES[@]}"
on $HOST hv snapshot create busy
start
crash_and_verify
