#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# What the rescue tests share.  They run in $T, with the programs in PATH.
# shellcheck disable=SC2034
SPARSE=1
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../fuse-lib.sh"
need_fuse
BUILD=$PWD MIB=1048576
PATH=$BUILD/tools:$BUILD/tests/interop:$PATH:/usr/sbin:/sbin
for tool in python3 jq qemu-img qemu-nbd sfdisk; do
	command -v $tool >/dev/null || skip "no $tool"
done
export LUNETTE_STATE_DIR=$T/state LUNETTE_RESCUE_WATCH_MS=0 PYTHONDONTWRITEBYTECODE=1
export PYTHONPATH=$SRC/tests/interop:$SRC/tests/system/cli
cd "$T"

# $BAD is disk.img on a failing disk.  Its reads are listed in the file "reads".
BAD=$T/mnt-bad/disk
mkdir mnt-bad
"$BUILD/tests/system/rescue/failing-disk" mnt-bad "$T/disk.img" "$T/plan" "$T/reads"

# fails ERRNO OFFSET LENGTH [BUDGET]: see failing_disk.c.  Without arguments, the disk works.
fails()
{
	echo "$*" >plan
	: >reads
}

is_stuck() { grep -q ' 1$' reads; }
says() { grep -q -- "$1" out err || { cat out err; fail "no \"$1\" in the output"; }; }
edit() { python3 "$SRC/tests/system/rescue/volume.py" "$@"; }
same_disk() { qemu-img compare -q -f raw "$1" "$2" || fail "$2 differs from $1"; }

# store FILE OFFSET: writes the standard input there.
store() { dd of="$1" bs=1M seek="$2" oflag=seek_bytes iflag=fullblock conv=notrunc status=none; }
erase() { head -c "$3" /dev/zero | store "$1" "$2"; }

# new_vm SIZE: ./web has a thin disk of 512 MiB that starts with so much data.
new_vm()
{
	mkdir web
	vdisk create web/web.vmdk 512M
	noise "$1" | store web/web-flat.vmdk 0
	printf '%s = "%s"\n' config.version 8 virtualHW.version 13 displayName web guestOS other-64 memSize 64 \
		scsi0.present TRUE scsi0.virtualDev pvscsi scsi0:0.present TRUE scsi0:0.fileName web.vmdk >web/web.vmx
}

# Gives that VM a snapshot, in the state of a running VM.  top.raw is what its guest sees.
run_on_snapshot()
{
	vdisk snapshot create --format sesparse web/web.vmdk >/dev/null
	sed -i 's/"web.vmdk"/"web-000001.vmdk"/' web/web.vmx
	cp --sparse=always web/web-flat.vmdk top.raw
	noise 4M | store top.raw 0
	snapwrite top.raw web/web-000001.vmdk 0 $((4 * MIB))
	printf '\1' | store web/web-000001-sesparse.vmdk 536
}

# new_datastore VERSION SIZE: disk.img, with ./web on it.
new_datastore()
{
	rm -f disk.img
	mkfs.vmfs --version "$1" --size "$2" --whole-disk -L datastore1 disk.img >/dev/null 2>&1
	vmfs put -r disk.img web /
}

# commands PAGE HEADING: the sh blocks in that section of the manual.
commands()
{
	awk -v heading="$2" '
		/^```/ { block = $0 == "```sh"; next }
		/^##/ { section = substr($0, length($1) + 2) }
		block && section == heading { print; found = 1 }
		END { exit !found }' "$SRC/doc/$1"
}

# serve OPTION...: copies the VM's disk to copy.raw.  With --run, a client would wait for a server that has failed.
serve()
{
	local pid rc=0

	rm -f nbd.sock nbd.pid
	nbdkit -f -U nbd.sock -P nbd.pid "$BUILD/tools/nbdkit-lunette-plugin.so" "$@" disk=/web/web.vmdk &
	pid=$!
	while [ ! -s nbd.pid ] && kill -0 $pid 2>/dev/null; do sleep 0.01; done
	qemu-img convert -f raw 'nbd+unix://?socket=nbd.sock' copy.raw || rc=1
	kill $pid 2>/dev/null || true
	wait $pid || true
	return $rc
}

# doubted TEXT IMAGE [OFFSET]: no reader succeeds with the VM's disk, and nothing writes to the image.
doubted()
{
	local text=$1 image=$2 place=(${3:+--offset "$3"}) flat=/web/web-flat.vmdk salvage want before

	before=$(fingerprint "$image")
	for salvage in '' --salvage; do
		want=${salvage:+4}
		rm -rf copy*
		status "${want:-1}" vmfs get $salvage "${place[@]}" "$image" $flat copy.flat
		says "$text"
		status "${want:-1}" vdisk convert $salvage "${place[@]}" --from-volume "$image" /web/web.vmdk copy.raw
		status "${want:-1}" vdisk clone $salvage "${place[@]}" --from-volume "$image" /web/web.vmdk copy.vmdk
		command -v nbdkit >/dev/null || continue
		status 1 serve -r volume="$image" ${3:+"offset=$3"} ${salvage:+salvage=true}
		says "$text\|damaged disk\|accept-losses"
	done
	status 4 vmfs recover "${place[@]}" "$image" copy
	says "loss: $flat"
	status 4 vmfs-fuse --salvage "${place[@]}" "$image" mnt
	says "loss: $flat"
	unmount mnt
	! vmfs-fuse "${place[@]}" "$image" mnt 2>err || fail "mounted with status 0"
	! cat mnt$flat >/dev/null 2>&1 || fail "read through the mount"
	! mountpoint -q mnt || unmount mnt
	status 4 vmfs-fsck "${place[@]}" "$image"
	says "$text"
	! vmfs-fsck --repair -y --undo-file undo "${place[@]}" "$image" >out 2>err || fail "repaired"
	says "cannot repair.*$text"
	! vmfs put "${place[@]}" "$image" web/web.vmx /more 2>err || fail "put has succeeded"
	equal "$(fingerprint "$image")" "$before" "contents"
}
