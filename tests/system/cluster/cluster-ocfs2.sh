#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Two Linux guests on different hosts share OCFS2 on a multi-writer disk, through migrations and a host's death.
# shellcheck source=scripts/deps.sh
. "$(dirname "$0")/../../../scripts/deps.sh"
deps_install ocfs2-tools || exit 77
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"
# shellcheck source=tests/system/cluster/array-lib.sh
. "$(dirname "$0")/array-lib.sh"
OUT=$PWD/guest/generic
# shellcheck source=scripts/guest-kernel.sh
. "$SRC/scripts/guest-kernel.sh"
KERNEL_FLAVOR=amd64
PATIENCE=${PATIENCE:-600}
SHARED=/run/ds/shared.vmdk

prepare_host() { name_initiator "$1"; }

pack_tools()
{
	local tools=(/sbin/mount.ocfs2 /sbin/ocfs2_hb_ctl)

	dpkg-deb --fsys-tarfile "$(kernel_deb)" | tar -x -C "$LAB" --one-top-level=kernel --wildcards '*/modules.*' \
		'*/kernel/fs/*' '*/kernel/lib/*' '*/kernel/crypto/*'
	add_modules "$LAB/kernel" "$LAB/root/ocfs2" crc32c_generic ocfs2_stack_o2cb ocfs2
	cp -L --parents "${tools[@]}" "$LAB/root"
	add_libraries "$LAB/root" "${tools[@]}"
	tar -c -C "$LAB/root" -f "$LAB/tools.tar" .
}

# create_node NODE BUS: the guest takes its program from its last disk without partitions.
create_node()
{
	local program=$SRC/tests/system/cluster/ocfs2-guest.sh vm=node$1

	printf 'LUNETTE-PROGRAM %s %s' "$(stat -c %s "$program")" "$1" >"$LAB/disk.img"
	dd if="$program" of="$LAB/disk.img" bs=4096 seek=1 status=none
	dd if="$LAB/tools.tar" of="$LAB/disk.img" bs=1M seek=1 status=none
	truncate -s 32M "$LAB/disk.img"
	on 1 hv create "$vm" -d ds --memory 256 --adapter pvscsi --system-image "$OUT/guest.img" --register \
		--add-nic 'VM Network' --nic-model virtio
	on 1 hv set "$vm" --attach-disk $SHARED --multi-writer --bus "$2"
	on 1 vdisk convert --as thin "$LAB/disk.img" "/run/ds/$vm/program.vmdk"
	on 1 hv set "$vm" --attach-disk "/run/ds/$vm/program.vmdk" --bus virtio
}

# Of the VM's run on the host that has it.
console()
{
	# shellcheck disable=SC2016
	on "${HOST[$1]}" sh -c 'status=$(grep -l "/$0.vmx" /run/lunette/vm/*/status.json)
		cat "${status%/*}/serial.log"' "node$1"
}

has_failed() { console "$1" | grep -aE 'FAILED|I/O error|Kernel panic|OCFS2: ERROR'; }
# progress NODE: its own last step, and the last that it has read of its peer.
progress() { console "$1" | sed -n 's/^step \([0-9]*\) peer \([0-9]*\) \.\r$/\1 \2/p' | tail -n 1; }

# has_reached NODE STEP PEER-STEP
has_reached()
{
	local own seen

	read -r own seen < <(progress "$1")
	((${own:-0} >= $2 && ${seen:-0} >= $3)) || has_failed "$1"
}

# Each node takes further steps, and reads new ones of the other.
both_continue()
{
	local node own=()

	for node in 1 2; do
		await has_reached $node 1 0
		own[node]=$(progress $node | cut -d ' ' -f 1)
	done
	for node in 1 2; do
		await has_reached $node $((own[node] + 5)) $((own[3 - node] + 5))
		! has_failed $node || fail "in node$node: $(console $node | tail -n 30)"
	done
	step "node1: $(progress 1); node2: $(progress 2)"
}

migrate()
{
	on 1 hv migrate "node$1" "host$2"
	HOST[$1]=$2
	both_continue
}

"$SRC/scripts/build-guest-image" "$OUT" generic
pack_tools
lab_array
lab_cluster 3
truncate -s 512M "$LAB/shared.img"
mkfs.ocfs2 -q -F -b 4K -C 4K -N 2 -J size=16M "$LAB/shared.img" <<<y
on 1 vdisk convert --as eagerzeroedthick "$LAB/shared.img" $SHARED
create_node 1 scsi
create_node 2 virtio
HOST=([1]=1 [2]=2)
for node in 1 2; do
	on 1 hv start node$node --host host$node
	on 1 hv ha enable node$node
	await has_reached $node 1 0
done
both_continue

step "migrations, also to the host of the other node"
migrate 1 3
migrate 2 3
migrate 1 1

step "a restart of the array"
array restart lose=1
both_continue

step "a host dies"
durable=$(progress 2 | cut -d ' ' -f 1)
now=$EPOCHSECONDS
power_off 3
await shows 1 ".state == \"on\" and .started > $now" status node2
HOST[2]=$(host_of 1 node2)
has_restarted() { console 2 | grep -a '^continues after' || has_failed 2; }
await has_restarted
found=$(console 2 | sed -n 's/^continues after \([0-9]*\).*/\1/p')
[ "$found" -ge "$durable" ] || fail "node2 had completed step $durable, but finds only $found"
both_continue
console 1 | grep -a 'End replay journal (node 2'

step "the filesystem is clean"
echo quit | on 1 hv console node1 >/dev/null
for node in 1 2; do
	await shows 1 '.state == "off"' status node$node
	console $node | grep -a 'program ended' || fail "node$node: $(console $node | tail -n 30)"
done
on 1 cp "${SHARED%.vmdk}-flat.vmdk" "$LAB/shared.img"
fsck.ocfs2 -fn "$LAB/shared.img" | tee "$LAB/fsck.log"
grep -q 'All passes succeeded' "$LAB/fsck.log" || fail "fsck.ocfs2"
! grep '^\[' "$LAB/fsck.log" || fail "fsck.ocfs2 has found problems"
