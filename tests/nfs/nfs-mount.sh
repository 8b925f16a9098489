#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: check, long
# An NFS share through vmfs-fuse: adoption, two hosts, ESXi's locks, disks, a crash of the server and a full share.
# shellcheck source=tests/nfs/nfs-lib.sh
. "$(dirname "$0")/nfs-lib.sh"
nfs_namespaces "$@"
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../system/fuse-lib.sh"
VDISK=$PWD/tools/vdisk QUALIFY=$PWD/tools/vmfs-qualify
A=$T/mnt-a B=$T/mnt-b
mkdir "$A" "$B" "$T/ctl-b"

mount_a() { "$FUSE" --pidfile "$T/pid-a" "$@" "$A"; }
mount_b() { "$FUSE" --control-dir "$T/ctl-b" "$@" "$B"; }
unmount_b() { "$FUSE" --control-dir "$T/ctl-b" -u "$B"; }
info() { "$VMFS" info --json "$A" | jq -r "$1"; }
same() { [ "$1" = "$2" ] || fail "expected '$2', not '$1'"; }
on_server() { same "$(nfs_shell "cd /srv/vm; $1" | tr -d '\r')" "$2"; }
owner_is() { [ "$(nfs_shell "stat -c %u /srv/vm/$1" | tr -d '\r')" = "$2" ]; }

# refused PATTERN COMMAND...
refused()
{
	! "${@:2}" >"$T/out" 2>&1 || fail "succeeded: ${*:2}"
	grep -qE "$1" "$T/out" || fail "${*:2}: expected '$1' in: $(cat "$T/out")"
}

nfs_start 256M
URL=$(nfs_url)

echo "== addresses and options"
refused 'has no path' mount_a nfs://127.0.0.1
refused 'does not export /srv/none' mount_a "$(nfs_url none)"
refused 'offers NFS 3' mount_a "$URL?mountport=1"
refused 'exclusive does not apply' mount_a -o exclusive "$URL"

echo "== a server that cannot fence is refused"
"$QUALIFY" --json "$URL" | jq -e '.verdict == "passed" and (.checks | length) == 5' >/dev/null
for export in squash all; do
	refused no_root_squash "$QUALIFY" "$(nfs_url $export)"
	refused no_root_squash mount_a -o adopt "$(nfs_url $export)"
	on_server "ls -A ../$export" ""
done

echo "== read-only until it is adopted, with one UUID"
nfs_shell 'cd /srv/vm; mkdir old; echo esxi >old/old.vmx; chown 1234 old/old.vmx; chmod 666 old/old.vmx'
mount_a 127.0.0.1:/srv/vm/ 2>"$T/out"
grep -q 'until it is adopted' "$T/out"
uuid=$(info .uuid)
same "$(cat "$A/old/old.vmx")" esxi
refused 'Read-only' touch "$A/new"
on_server 'ls -A' old
"$FUSE" -u "$A"
mount_a -o adopt,alias=0a1b2c3d-4e5f6071 "$URL"
mount_b "$URL"
same "$(info '[.uuid, .kind, .read_only] | join(" ")')" "$uuid nfs false"
same "$(ls -A "$B")" old
refused 'not permitted' mkdir "$B/.lunette"
refused 'needs VMFS' "$VMFS" dump "$A" fs

echo "== shares that overlap are not both adopted"
refused 'inside /srv/vm, which is a datastore' "$FUSE" -o adopt "$URL/old" "$MNT"
on_server 'ls -A old' old.vmx
nfs_shell 'mkdir -p /srv/vm2/a/b'
"$FUSE" -o adopt "$(nfs_url vm2/a/b)" "$MNT"
"$FUSE" -u "$MNT"
refused '/srv/vm2/a/b is a datastore already' "$FUSE" -o adopt "$(nfs_url vm2)" "$MNT"
on_server 'ls -A ../vm2 | grep -c lunette || :' 0

echo "== a copy is another datastore, and is read-only"
nfs_shell 'cd /srv/vm2/a; cp -a b copy; mv b moved; cp -a moved b'
for name in copy moved b; do
	refused 'a copy of the datastore /srv/vm2/a/b' "$FUSE" -o adopt "$(nfs_url vm2/a/$name)" "$MNT"
	"$FUSE" "$(nfs_url vm2/a/$name)" "$MNT" 2>/dev/null
	refused 'Read-only' touch "$MNT/new"
	"$VMFS" info --json "$MNT" | jq -r .uuid >>"$T/uuids"
	"$FUSE" -u "$MNT"
done
same "$(sort -u "$T/uuids" | wc -l)" 3
nfs_shell 'rm -r /srv/vm2/a/copy/.lunette'
"$FUSE" -o adopt "$(nfs_url vm2/a/copy)" "$MNT"
touch "$MNT/new"
"$FUSE" -u "$MNT"

echo "== names and data"
noise 5000000 >"$T/data"
mkdir -p "$A/x/y"
cp "$T/data" "$A/x/y/f"
ln -s y/f "$B/x/link"
cmp "$T/data" "$B/x/link"
mv "$B/x/y" "$B/moved"
truncate -s 4097 "$A/moved/f"
fallocate -p -o 1 -l 4096 "$B/moved/f"
cmp <(head -c 1 "$T/data"; head -c 4096 /dev/zero) "$A/moved/f"
refused 'not empty' rmdir "$A/moved"
rm -r "$A/moved" "$A/x"
mkdir "$A/many"
nfs_shell 'cd /srv/vm/many; seq 1500 | xargs touch'
same "$(find "$B/many" -type f | sort -u | wc -l)" 1500
nfs_shell 'rm -r /srv/vm/many'

echo "== both hosts append and create at once"
for host in "$A" "$B"; do
	for i in $(seq 20); do
		echo "$host $i" >>"$host/log"
		mkdir "$host/old/${host##*-}$i"
	done &
done
wait -n
wait -n
same "$(sort -u "$A/log" | wc -l)" 40
rmdir "$B"/old/[ab]*

echo "== a file has one writer, and gets its owner back"
exec 3<>"$A/old/old.vmx"
! owner_is old/old.vmx 1234 || fail "the writer does not own the file"
same "$(stat -c %u "$A/old/old.vmx")" 1234
refused busy rm "$B/old/old.vmx"
refused busy dd if=/dev/zero of="$B/old/old.vmx" count=1 conv=notrunc
chown 4321:5 "$A/old/old.vmx"
chmod 777 "$A/old/old.vmx"
on_server 'stat -c %a old/old.vmx' 755
exec 3>&-
await owner_is old/old.vmx 4321
on_server 'stat -c "%u %g %a" old/old.vmx old | xargs' '4321 5 755 0 0 755'
flock "$A/log" sh -c "! flock -n '$B/log' true"
flock -s "$A/log" flock -s -w 60 "$B/log" true

echo "== eight hosts read a file, whose lock no longer fits a name"
readers=()
for i in 1 2 3 4 5 6 7; do
	mkdir "$T"/{mnt,ctl}-$i
	"$FUSE" --control-dir "$T/ctl-$i" "$URL" "$T/mnt-$i" &
	readers+=(flock -s -w 60 "$T/mnt-$i/log")
done
wait
"${readers[@]}" flock -s "$A/log" sh -c "! flock -s -n '$B/log' true"
for i in 1 2 3 4 5 6 7; do "$FUSE" --control-dir "$T/ctl-$i" -u "$T/mnt-$i"; done
flock -w 60 "$B/log" true
on_server 'ls .lunette/contents' ""

echo "== a removed file leaves no lock"
before=$(nfs_shell 'ls /srv/vm/.lunette/sectors | wc -l' | tr -d '\r')
for i in 1 2 3; do
	echo "$i" >"$A/old/new"
	mv "$A/old/new" "$A/old/settings"
done
rm "$A/old/settings"
on_server 'ls .lunette/sectors | wc -l' "$before"

echo "== disks: a thin copy stays thin, and ESXi's name for the share works"
"$VDISK" create --format thin "$A/old/base.vmdk" 64M >/dev/null
dd if="$T/data" of="$A/old/base-flat.vmdk" bs=1M seek=20 count=2 conv=notrunc status=none
"$VDISK" convert --as thin "$A/old/base.vmdk" "$A/copy.vmdk" >/dev/null
cmp "$A/old/base-flat.vmdk" "$B/copy-flat.vmdk"
on_server 'du -m copy-flat.vmdk | cut -f 1' 2
refused 'it is not VMFS' "$VMFS" export "$A" /copy.vmdk --multi-writer --vhost-user "$T/socket"
same "$(info .version)" 0
sed -i 's|"copy-flat|"/vmfs/volumes/0a1b2c3d-4e5f6071/copy-flat|' "$A/copy.vmdk"
"$VDISK" convert --as raw "$A/copy.vmdk" "$T/raw" >/dev/null
cmp "$T/raw" "$A/copy-flat.vmdk"
sed 's/0a1b2c3d-/ffffffff-/' "$A/copy.vmdk" >"$A/other.vmdk"
refused 'alias=ffffffff-4e5f6071' "$VDISK" convert --as raw "$A/other.vmdk" "$T/raw2"

echo "== a directory that ESXi has locked"
exec 3<>"$A/old/base-flat.vmdk"
nfs_shell 'printf "\001\000esx7.example.org\000" >/srv/vm/old/.lck-0d00c60a00000000'
await sh -c '! echo late 2>/dev/null >&3'
exec 3>&-
refused 'esx7.example.org' "$VMFS" rm "$A" /old/old.vmx
refused busy touch "$B/old/new"
refused 'ESXi host has locked' "$VDISK" convert --as raw "$A/old/base.vmdk" "$T/raw2"
rm "$A/old/.lck-0d00c60a00000000"
touch "$B/old/new"

echo "== the server crashes under a writer"
(for i in $(seq 0 39); do dd if="$T/data" bs=100000 skip="$i" count=1 status=none; sleep 0.05; done) >"$A/crash" &
await test -s "$B/crash"
nfs_restart
wait $!
cmp <(head -c 4000000 "$T/data") "$B/crash"

echo "== a full share keeps its hosts, takes a new one, and lets files be deleted"
nfs_fill vm
refused 'No space' dd if=/dev/urandom of="$A/log" bs=1M count=64 conv=notrunc
unmount_b
mount_b -o rw "$URL"
rm "$B/crash" "$A/copy-flat.vmdk"
same "$(info .host_state)" ok
nfs_unfill

echo "== a killed daemon is fenced by its successor"
exec 3<>"$A/old/old.vmx"
kill -KILL "$(<"$T/pid-a")"
exec 3>&-
"$FUSE" -u -z "$A" 2>/dev/null
unmount_b
mount_a "$URL"
echo again >"$A/old/old.vmx"
"$FUSE" -u "$A"
on_server 'stat -c %u old/old.vmx; ls .lunette/lists' 4321
same "$(nfs_taken_files)" ""
