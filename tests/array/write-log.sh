#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Writes that release 0.2.0 has left in a write log reach the disk, or their client is kept from continuing.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../system/fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$SRC/tests/system/san-lib.sh"
# shellcheck source=tests/array/array-lib.sh
. "$SRC/tests/array/array-lib.sh"
need_fuse
need jq
DISK_CLIENT=$PWD/tests/torture/storage/disk-client
OLD=$("$SRC/scripts/build-release" 66986379)
VDISK=$PWD/tools/vdisk
SOCKET=$T/socket
LINK=$SOCKET.wlog-link
PENDING=$((900 << 20)) # the offset of the write that is only in the log
LUN_FULL=07/27/07

join() { host_mount "$1" "$(array_url "$1")" "beat_ms=500,unmap=off${2:+,$2}"; }
on() { "$VMFS" "$2" --control-dir "$T/ctl-$1" "$T/mnt-$1" "${@:3}"; }
serve() { on "$1" export "$DISK" --vhost-user "$SOCKET" "${@:2}"; }
no_logs() { [ -z "$(find "$T" -maxdepth 2 -path "$T/mnt-*" -prune -o -name '*.wlog*' -print)" ]; }

# begin VERSION: a new datastore, whose free blocks are not zero.
begin()
{
	[ -z "${ARRAY:-}" ] || kill "$ARRAY"
	rm -f "$IMG"
	"$MKFS" --version "$1" --size 8G "$IMG" >"$T/out"
	start_array "$IMG"
	join a
	noise 16M >"$T/mnt-a/deleted"
	rm "$T/mnt-a/deleted"
	host_unmount a
	join a
}

finish()
{
	host_unmount "$1"
	no_logs || fail "a log is left"
	status 0 "$FSCK" -n "$IMG"
}

# new_disk thin|zeroedthick|delta: the old release serves it on host a.
new_disk()
{
	host_unmount a
	FUSE=$OLD/vmfs-fuse join a
	rm -rf "$T/mnt-a/d"
	mkdir "$T/mnt-a/d"
	DISK=/d/d.vmdk
	"$VDISK" create --format "${1/delta/thin}" "$T/mnt-a$DISK" 1G >"$T/out"
	[ "$1" != delta ] || "$VDISK" track on "$T/mnt-a$DISK" >"$T/out"
	VMFS=$OLD/vmfs serve a
	[ "$1" = delta ] || return 0
	on a disk snapshot $DISK >"$T/out"
	DISK=/d/d-000001.vmdk
}

# ask REQUEST: prints the answer of the guest's client.
ask()
{
	local answer

	echo "$*" >&7
	read -r answer <&8
	echo "$answer"
}

# Starts a guest whose last write is acknowledged, but cannot be stored until `array heal`.
start_guest()
{
	local block=0 answer

	rm -f "$T/requests" "$T/answers"
	mkfifo "$T/requests" "$T/answers"
	"$DISK_CLIENT" export "$SOCKET" <"$T/requests" >"$T/answers" &
	GUEST=$!
	exec 7>"$T/requests" 8<"$T/answers"
	read -r _ <&8
	for _ in 1 2 3 4 5; do
		until [ -e "$LINK" ]; do
			[ $block -lt 800 ] || fail "the disk gets no log: $(cat "$T/log-a")"
			equal "$(ask w $((block << 20)) 1)" 0 "a first write"
			block=$((block + 1))
		done
		equal "$(ask f)" 0 "a flush"
		array fail code=$LUN_FULL host=a ops=write
		echo "w $PENDING 7" >&7
		if read -rt 10 answer <&8; then
			equal "$answer" 0 "the last write"
			return
		fi
		# The write bypasses the log if that has ended, or if a metadata write has found the LUN full first.
		array heal
		read -r answer <&8
		equal "$answer" 0 "a write that has waited for space"
		PENDING=$((PENDING + (1 << 20)))
	done
	fail "the log takes no write: $(cat "$T/log-a")"
}

end_guest()
{
	kill "$GUEST" 2>"$T/err" || true
	wait "$GUEST" || true
}

crash()
{
	killed a
	array heal
}

# holds OFFSET VALUE
holds()
{
	equal "$("$DISK_CLIENT" export "$SOCKET" <<<"r $1" | xargs)" "0 0 $2 $2 $2 $2 $2 $2 $2 $2" "the data at $1"
}

# end_disk HOST VALUE: of the last write.
end_disk()
{
	end_guest
	holds 0 1
	holds $PENDING "$2"
	holds $((PENDING + 4096)) 0
	on "$1" unexport "$SOCKET"
	status 0 "$VDISK" check "$T/mnt-$1$DISK"
}

# The guest is refused, and a new one is not.
is_refused()
{
	! serve a 2>"$T/err" || fail "the guest continues without its write"
	grep -q "were lost; end its process ($GUEST)" "$T/err" || fail "$(cat "$T/err")"
	end_guest
	serve a
}

for version in 5 6; do
	begin $version
	for kind in thin zeroedthick delta; do
		echo "$SECONDS s: VMFS-$version, $kind: the daemon is killed"
		new_disk $kind
		start_guest
		crash
		join a
		grep -q "stored the unflushed writes" "$T/log-a" || fail "$(cat "$T/log-a")"
		serve a
		end_disk a 7
	done
	finish a
done

echo "$SECONDS s: another control directory, after another host has looked at the disk"
begin 6
join b
new_disk thin
start_guest
crash
join c
array_await ls -l "$T/mnt-b/d" >"$T/out"
array_await serve c
end_disk c 7
host_unmount c

echo "$SECONDS s: another host writes the disk first"
join a
new_disk thin
start_guest
crash
array_await "$DISK_CLIENT" file "$T/mnt-b/d/d-flat.vmdk" </dev/null >"$T/out"
"$DISK_CLIENT" file "$T/mnt-b/d/d-flat.vmdk" <<<"w $PENDING 8" >"$T/out"
join a
is_refused
end_disk a 8
host_unmount b

echo "$SECONDS s: the LUN returns to a snapshot in which the host has the disk"
new_disk thin
array snapshot path="$T/snapshot.img"
sleep 2 # file times are in seconds
start_guest
crash
array rollback path="$T/snapshot.img"
join a
grep -q "earlier state" "$T/log-a" || fail "$(cat "$T/log-a")"
is_refused
holds $PENDING 0
on a unexport "$SOCKET"
finish a
