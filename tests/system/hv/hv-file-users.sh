#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# The index of references hides no user of a disk, whichever host has just made it, and skips unrelated VMs.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"
A=$T/mnt-a B=$T/mnt-b FAR=$T/mnt-far
VMX=$A/base/base.vmx

on_b() { LUNETTE_CONTROL_DIR=$RUN/ctl-b "$@"; }

# descriptor PARENT [LINES]: a delta disk as ESXi leaves it, without a note at its parent.
descriptor()
{
	printf '%s\n' '# Disk DescriptorFile' version=1 CID=12345678 parentCID=fffffffe 'createType="vmfsSparse"' \
		"parentFileNameHint=\"$1\"" 'RW 2048 VMFSSPARSE "clone-delta.vmdk"'
	seq -f '# line %g' "${2:-0}"
}

# overwrite FILE: keeps the file, its size and its time.
overwrite()
{
	touch -r "$1" "$T/time"
	dd of="$1" conv=notrunc status=none
	touch -r "$T/time" "$1"
}

# Only a disk without children can grow.  The search also fills the cache that the next change must invalidate.
is_unused()
{
	vmkfstools -X $((++size))M "$A/base/base.vmdk" >/dev/null
}

is_protected()
{
	refused 3 'linked clone' hv delete "$VMX"
	if vmkfstools -X 99M "$A/base/base.vmdk" 2>"$T/err"; then
		fail "the parent of a linked clone was changed"
	fi
	grep -q 'is the parent of' "$T/err" || fail "$(cat "$T/err")"
	rm "$A/base/base.vmdk.clones"
}

# clone_in DIRECTORY PARENT [LINES]
clone_in()
{
	mkdir -p "$1"
	sed 's/base\.vmdk/clone.vmdk/' "$VMX" >"$1/clone.vmx"
	descriptor "${@:2}" >"$1/clone.vmdk"
}

check_edits()
{
	local host lines

	for host in "$A" "$B"; do
		for lines in 0 500; do # in the file descriptor, and in a block
			clone_in "$host/clone" ../idle/idle.vmdk $lines
			is_unused
			descriptor ../base/base.vmdk $lines | overwrite "$host/clone/clone.vmdk"
			is_protected
			rm -r "$host/clone"
		done
	done
	clone_in "$B/clone" ../idle/idle.vmdk
	is_unused
	descriptor ../base/base.vmdk | overwrite "$B/clone/clone.vmdk"
	sleep 3 # the other host releases its lock, so only the token shows the change
	is_protected
	rm -r "$B/clone"
}

check_names()
{
	local parent

	ln -s base "$B/alias"
	mkdir "$B/idle/deep"
	ln -s ../../base "$B/idle/deep/alias"
	for parent in "$(portable "$A")/base" /vmfs/volumes/shared/base "$A/base" ../alias ../idle/../base \
		../idle/deep/alias; do
		clone_in "$B/idle" "$parent/base.vmdk"
		is_protected
	done
	rm -r "$B"/{alias,idle/deep,idle/clone.*}
	clone_in "$FAR/clone" "$(portable "$A")/base/base.vmdk"
	is_protected
	descriptor ../base/base.vmdk >"$B/idle/middle.vmdk"
	clone_in "$FAR/clone" "$(portable "$A")/idle/middle.vmdk"
	is_protected
	rm -r "$FAR/clone" "$B/idle/middle.vmdk"
}

# The datastore's daemon merges the disks, and searches by itself.
check_merge()
{
	hv snapshot create "$VMX" >/dev/null
	clone_in "$1/clone" "$(portable "$A")/base/base.vmdk"
	hv snapshot delete-all "$VMX"
	[ "$(named 0)" != base.vmdk ] || fail "a delta disk was merged into the parent of a linked clone"
	rm -r "$1/clone" "$A/base/base.vmdk.clones"
	hv snapshot consolidate "$VMX"
	equal "$(named 0)" base.vmdk
}

# opened_by COMMAND...: prints the other VMs in whose directories it opens anything.
opened_by()
{
	python3 - "$A" "$@" <<-'END'
	import ctypes, select, subprocess, sys
	libc, IN_OPEN = ctypes.CDLL(None), 0x20
	watches = {libc.inotify_init(): vm for vm in ("idle", "bystander", "bystander2")}
	for fd, vm in watches.items():
	    assert libc.inotify_add_watch(fd, f"{sys.argv[1]}/{vm}".encode(), IN_OPEN) > 0
	subprocess.run(sys.argv[2:], check=True, stdout=sys.stderr)
	print(*(watches[fd] for fd in select.select(watches, [], [], 0)[0]))
	END
}

# A VM one directory further down, as an instant restore is.
check_nested()
{
	mkdir "$A/group"
	hv create low --dir "$A/group" --disk 1M:thin --memory 32 >/dev/null
	clone_in "$B/clone" ../group/low/low.vmdk
	refused 3 'linked clone' hv delete "$A/group/low/low.vmx"
	rm -r "$B/clone"
	equal "$(opened_by hv delete "$A/group/low/low.vmx")" '' "the other VMs that were read"
}

# Neither the owner of a disk nor a VM that has attached it can take it along.
check_move()
{
	local vm

	for vm in owner helper; do
		hv create $vm --dir "$A" --disk 1M:thin --memory 32 >/dev/null
	done
	hv set "$A/helper/helper.vmx" --attach-disk "$A/owner/owner.vmdk" >/dev/null
	refused 3 'in use by .*owner' hv move "$A/helper/helper.vmx" "$FAR"
	refused 3 'in use by .*helper' hv move "$A/owner/owner.vmx" "$FAR"
	equal "$(find "$FAR" -name owner -o -name helper)" '' "what the refused moves left"
	hv delete "$A/helper/helper.vmx" >/dev/null 2>&1
	hv delete "$(hv move "$A/owner/owner.vmx" "$FAR")" >/dev/null
}

# An operation holds the lock of a VM that is off.  This one also looks as it does after a crash.
check_state()
{
	local vmx=idle/idle.vmx i changes

	hv set "$A/$vmx" cleanShutdown=FALSE >/dev/null
	for i in $(seq 30); do hv set "$A/$vmx" "annotation=$i" >/dev/null; done &
	changes=$!
	until gone $changes; do
		equal "$(on_b hv status --json "$B/$vmx" | jq -r .state)" off "the state on the other host"
		equal "$(hv status --json "$A/$vmx" | jq -r .state)" off "the state on the same host"
	done
	wait $changes
}

mkdir "$A" "$B" "$RUN/ctl-b"
new_volume far
for version in 5 6; do
	echo "== VMFS-$version"
	size=1
	"$MKFS" --version $version --size 4G -L shared "$T/$version.img" >/dev/null
	"$FUSE" -o shared "$T/$version.img" "$A"
	on_b "$FUSE" -o shared "$T/$version.img" "$B"
	for vm in base idle bystander; do
		hv create $vm --dir "$A" --disk 1M:thin --memory 32 >/dev/null
	done
	hv clone --linked "$A/bystander/bystander.vmx" bystander2 >/dev/null
	echo 'ide1:1.fileName = "/srv/install.iso"' >>"$A/bystander/bystander.vmx"
	check_edits
	check_names
	check_nested
	check_move
	check_state
	check_merge "$B"
	check_merge "$FAR"

	printf 'scsi0:1.%s\n' 'present = "TRUE"' 'fileName = "../base/base.vmdk"' >>"$B/idle/idle.vmx"
	equal "$(opened_by hv delete "$VMX")" idle "the other VMs that were read"
	[ -e "$A/base/base-flat.vmdk" ] || fail "a disk of another VM was deleted"
	on_b unmount "$B"
	unmount "$A"
done

echo "== a second search of 600 VMs reads none of them from the LUN"
read_kib()
{
	vmfs stats --json "$A" |
		jq '.metrics.device_bytes_total.values[] | select(.labels.op == "read").value / 1024 | floor'
}

"$MKFS" --version 6 --size 4G -L many "$T/many.img" >/dev/null
"$FUSE" "$T/many.img" "$A"
python3 - "$A" <<'END'
import pathlib, sys
for vm in range(600):
    directory = pathlib.Path(sys.argv[1], f"vm{vm}")
    directory.mkdir()
    for name in "vm.vmx", "vm.vmsd", "vm.vmdk", "vm-000001.vmdk":
        (directory / name).write_text("# empty\n")
END
vdisk create "$A/small.vmdk" 1M
vmkfstools -X 2M "$A/small.vmdk"
before=$(read_kib)
vmkfstools -X 3M "$A/small.vmdk"
kib=$(($(read_kib) - before))
echo "it read $kib KiB"
# The heartbeats are read meanwhile.
[ $kib -lt 16384 ] || fail "the search read $kib KiB"
