#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# A datastore with every kind of file is emptied under running guests, across a killed daemon, and removed.  The next
# backups are incremental, and restore the right bytes.  With OLD_ON_NFS=1, it and one destination are NFS shares.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"
# shellcheck source=tests/nfs/cluster-lib.sh
. "$SRC/tests/nfs/cluster-lib.sh"
V=/vmfs/volumes
EVACUATE=(datastore evacuate old --to 'a,b')

prepare_host() { on "$1" sh -ec 'mkdir -p /vmfs; mount -t tmpfs volumes /vmfs'; }
path_of() { field 1 "$1" ".drives[] | select(.node == \"$2\").path"; }
is_on() { [[ $(path_of "$1" "$2") =~ ^$V/($3)/ ]] || fail "$1 $2 is at $(path_of "$1" "$2"), not on $3"; }
row() { echo "any(.items[]; .name == \"$1\" and .state == \"$2\")"; }
has_begun() { on 1 sh -c "ls $V/[ab]/*/*-flat.vmdk" >/dev/null 2>&1; }
is_idle() { shows 1 '.tasks == []' task list --running; }

# add_volume NAME [EXPORT]
add_volume()
{
	if [ -n "${OLD_ON_NFS:-}" ] && [ -n "${2:-}" ]; then
		adopt_export "$2"
		on 1 hv cluster datastore add "$1" "$(nfs_url "$2")"
	else
		vmfs format --size 2G -L "$1" "$LAB/$1.img" >/dev/null
		on 1 hv cluster datastore add "$1" "$LAB/$1.img" -o rw,shared
	fi
}

# incomplete JQ-CONDITION HV-ARGUMENT...
incomplete()
{
	! on 1 hv "${@:2}" --json >"$LAB/out" || fail "hv ${*:2} has ended with status 0"
	jq -e "$1" "$LAB/out" >/dev/null || fail "hv ${*:2}: expected $1 in: $(cat "$LAB/out")"
}

# 18 times a second, the guest writes its own sector to the next 4 KiB, so no later write hides a lost one.
writer_image()
{
	noise 32M >"$1"
	# xor ax,ax; mov ds,ax; 1: sti; hlt; add word [7c48],8; mov si,7c40; mov ax,4300; mov dl,80; int 13; jmp 1
	printf '\x31\xc0\x8e\xd8\xfb\xf4\x83\x06\x48\x7c\x08\xbe\x40\x7c\xb8\x00\x43\xb2\x80\xcd\x13\xeb\xed' |
		dd of="$1" conv=notrunc status=none
	printf '\x10\0\x01\0\0\x7c\0\0\0\0\0\0\0\0\0\0' | dd of="$1" bs=1 seek=64 conv=notrunc status=none
	printf '\x55\xaa' | dd of="$1" bs=1 seek=510 conv=notrunc status=none
}

# same_disks VM COPY
same_disks()
{
	local node

	for node in $(field 1 "$1" '.drives[] | select(.kind == "disk").node'); do
		rm -f "$LAB"/{one,other}.raw
		on 1 vdisk convert "$(path_of "$1" "$node")" "$LAB/one.raw" >/dev/null
		on 1 vdisk convert "$(path_of "$2" "$node")" "$LAB/other.raw" >/dev/null
		cmp "$LAB/one.raw" "$LAB/other.raw" || fail "$node of $1 differs from that of $2"
	done
}

# attach VM DIRECTORY: a second disk, named as the first.
attach()
{
	on 1 mkdir "$2/$1"
	on 1 vdisk convert --as thin "$LAB/data.img" "$2/$1/$1.vmdk" >/dev/null
	on 1 hv set "$1" --attach-disk "$2/$1/$1.vmdk"
}

[ -z "${OLD_ON_NFS:-}" ] || lab_nas 2G
lab_cluster 2
add_volume old vm
add_volume a
add_volume b vm2
writer_image "$LAB/writer.img"
noise 2M >"$LAB/data.img"
for vm in web gold; do
	on 1 hv create $vm -d old -m 16 --disk-bus ide -i "$LAB/writer.img" --register >/dev/null
done
on 1 hv create db -d ds -m 16 --disk-bus ide -i "$LAB/writer.img" --register >/dev/null
attach web /run/ds
attach db $V/old
on 1 mkdir $V/old/iso $V/old/notes $V/a/iso $V/b/iso
on 1 cp "$LAB/data.img" $V/old/iso/tools.iso
on 1 sh -c "echo other | tee $V/old/notes/readme $V/a/iso/tools.iso >$V/b/iso/tools.iso"
for vm in web db; do on 1 hv set $vm --cdrom $V/old/iso/tools.iso; done
cdrom=$(field 1 web '.drives[] | select(.kind == "cdrom").node')
on 1 hv snapshot create web --name first
on 1 hv snapshot create web --name branch
on 1 hv snapshot revert web first
on 1 hv clone gold near --linked --register
on 1 hv clone gold far --linked --dir ds --register
on 1 hv template gold
on 1 hv create forgotten -d old -m 16 --disk 1M:thin >/dev/null
on 1 hv start web --host host1
on 1 hv start db --host host2
on 1 hv start near --host host2
on 1 hv backup target add vault /run/ds/backups
on 1 hv backup job add nightly vault --vms web,db,near,far --schedule manual
on 1 hv backup run nightly
on 1 hv backup target add spare $V/old/backups
identity=$(field 1 near '[.uid, .uuid, .pid] | @tsv')

step "mistakes and a dry run change nothing"
refused 1 'its own destination' datastore evacuate old --to a,old
refused 1 'no datastore c' datastore evacuate old --to c
vmfs format --size 1G -L own "$LAB/own.img" >/dev/null
on 1 hv datastore add own "$LAB/own.img"
refused 1 'host2 can write to old, but not to own' datastore evacuate old --to own
refused 1 'from 1% to 99%' "${EVACUATE[@]}" --until 0
refused 1 'no such disk' move db a --disks "$cdrom"
incomplete "$(row gold planned) and $(row spare left) and $(row '[old] iso/tools.iso' planned) and
	.errors == 1" "${EVACUATE[@]}" --dry-run
[ -n "${OLD_ON_NFS:-}" ] || jq -e '[.items[].to | values] | unique == ["a", "b"]' "$LAB/out"
expect 1 '.items == []' "${EVACUATE[@]}" --until 99%
is_on web ide0:0 old

step "the image of a suspended VM stays"
on 1 hv suspend web
incomplete "$(row '[old] iso/tools.iso' failed) and any(.items[].note | values; test(\"suspended VM web\"))" \
	"${EVACUATE[@]}" --dry-run
on 1 hv start web --host host1

step "the daemon is killed, and the command repeated"
on 1 hv "${EVACUATE[@]}" >"$LAB/first" 2>&1 &
await has_begun
stop_hostd 1 KILL
wait $! || true
start_hostd 1
lab_settle
await is_idle
incomplete "$(row spare left) and $(row '[old] forgotten' unused) and $(row '[old] notes' unused) and .errors == 1" \
	"${EVACUATE[@]}"
expect 1 '[.tasks[] | select(.operation == "datastore.evacuate")][-1] | .state == "failed" and .result.errors == 1' \
	task list
on 1 hv backup target remove spare
on 1 rm -rf $V/old/{forgotten,notes,backups}
expect 1 '.items == []' "${EVACUATE[@]}"
[ -z "$(on 1 ls $V/old)" ] || fail "files are left: $(on 1 ls -R $V/old)"
on 1 hv cluster datastore remove old

step "only what was on it has moved"
for vm in web gold near far; do is_on $vm ide0:0 'a|b'; done
is_on db ide0:1 'a|b'
[[ $(path_of db ide0:0) = /run/ds/* && $(path_of web ide0:1) = /run/ds/* ]] || fail "another disk has moved"
for vm in web db; do on 1 cmp "$(path_of $vm "$cdrom")" "$LAB/data.img"; done
[ "$(field 1 near '[.uid, .uuid, .pid] | @tsv')" = "$identity" ] || fail "the linked clone is another VM"
expect 1 .template status gold
same_disks far gold

step "the backups are incremental"
for vm in web db near; do on 1 hv pause $vm; done
on 1 hv backup run nightly
for vm in web db near far; do
	[ $vm = far ] || on 1 hv stop --hard $vm
	expect 1 "[.backups[] | select(.name == \"$vm\").full] | sort == [false, true]" backup list
	backup=$(jq -r "[.backups[] | select(.name == \"$vm\" and (.full | not))][0].backup" "$LAB/out")
	on 1 hv backup restore "$backup" --name $vm-copy --dir a
	same_disks $vm $vm-copy
done
rm -f "$LAB/one.raw"
on 1 vdisk convert "$(path_of near ide0:0)" "$LAB/one.raw" >/dev/null
! cmp -s "$LAB/one.raw" "$LAB/writer.img" || fail "the guest has not written"

step "each snapshot has its disks and its image"
on 1 hv snapshot revert web branch
on 1 cmp "$(path_of web "$cdrom")" "$LAB/data.img"
on 1 hv snapshot delete-all web
on 1 hv start web

step "a fill level, and a destination without space"
vmfs format --size 1G -L small "$LAB/small.img" >/dev/null
on 1 hv cluster datastore add small "$LAB/small.img" -o rw,shared
on 1 hv create big -d a -m 16 --disk 1200M --register >/dev/null
incomplete "$(row big failed) and any(.items[].note | values; test(\"enough space\"))" \
	datastore evacuate a --to small --dry-run
expect 1 "[.items[].name] == [\"big\"] and $(row big moved)" datastore evacuate a --to small,ds --until 50%
expect 1 '.errors == 0' datastore evacuate b --to a
same_disks far gold

step "a VM is renamed meanwhile, and the move of another fails"
vmfs format --size 1G -L last "$LAB/last.img" >/dev/null
on 1 hv cluster datastore add last "$LAB/last.img" -o rw,shared
on 1 hv create first -d last -m 16 --disk 2M --register >/dev/null
on 1 hv create second -d last -m 16 --disk 1M --register >/dev/null
on 1 rm $V/last/second/second-flat.vmdk
hold_locks 1 $V/last/first/first.vmx.snapshot.lck
incomplete "$(row first moved) and $(row second failed) and .errors == 1" datastore evacuate last --to a --parallel 1 &
evacuation=$!
await shows 1 'any(.tasks[]; .operation == "move" and .target == "first")' task list --running
on 1 hv rename second third
release_locks
wait $evacuation
expect 1 '[.tasks[] | select(.operation == "datastore.evacuate")][-1] | .state == "failed" and .result.errors == 1' \
	task list
on 1 hv unregister third

if [ -n "${OLD_ON_NFS:-}" ]; then
	step "a full share"
	on 1 hv create tiny -d a -m 16 -i "$LAB/data.img" --register >/dev/null
	nfs_fill vm2
	for vm in tiny gold; do refused 1 'cannot move.*(is full|not enough space).*free some space' move $vm b; done
	nfs_unfill
	on 1 hv move tiny b
fi
