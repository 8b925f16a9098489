# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Sourced by the tests of the mount and of the tools: a scratch directory, helpers, cleaning up.
# SPARSE=1 before that: the scratch directory is where sparse files of 64 TiB fit (tmpfs has room for them,
# ext4 doesn't).
set -eEuo pipefail
# a step that ends the test without a word of its own is named
trap 'echo "FAILED: $0: line $LINENO: status $?: $BASH_COMMAND"' ERR

SRC=$(cd "${srcdir:-$(dirname "${BASH_SOURCE[0]}")/../..}" && pwd)
# shellcheck source=tests/lib/helpers.sh
. "$SRC/tests/lib/helpers.sh"
VMFS=$PWD/tools/vmfs
MKFS=$PWD/tools/mkfs.vmfs
FSCK=$PWD/tools/vmfs-fsck
FUSE=$PWD/tools/vmfs-fuse
# "hv list" also searches the current directory and those right below it, which must not show the VMs of other tests.
T=$PWD/tmp
mkdir -p "$T"
if [ -n "${SPARSE:-}" ]; then
	T=${TMPDIR:-/tmp}
	[ ! -w /dev/shm ] || T=/dev/shm
fi
T=$(mktemp -d "$T/$(basename "$0" .sh).XXXXXX")
MNT=$T/mnt
IMG=$T/volume.img
export LUNETTE_CONTROL_DIR=$T/ctl
mkdir -p "$MNT" "$LUNETTE_CONTROL_DIR"
STOPPED=()

cleanup()
{
	local rc=$? pid m ends=()

	cd / # a mount cannot end while it has the current directory
	kill -CONT "$(server_pid)" 2>/dev/null || true
	# A stopped daemon would block the unmounts.  Its pid may be another test's by now.
	for pid in "${STOPPED[@]}"; do
		! grep -qsF "$T" "/proc/$pid/cmdline" || kill -CONT "$pid" 2>/dev/null || true
	done
	for pid in $(jobs -p); do
		kill -KILL "$pid" 2>/dev/null || true
	done
	# all at once: one volume's process may have files of another's open
	for m in "$T"/mnt*/*-*-*-* "$T"/mnt*; do
		if mountpoint -q "$m" 2>/dev/null; then
			{ "$FUSE" -u -z "$m" 2>/dev/null || umount -l "$m" 2>/dev/null || true; } &
			ends+=($!)
		fi
	done
	wait "${ends[@]}"
	rm -rf "$T"
	exit "$rc"
}
trap cleanup EXIT

# One of several volumes: $T/NAME.img at $T/mnt-NAME; and the end of its process.
mount_one()
{
	"$FUSE" --pidfile "$T/pid-$1" "$T/$1.img" "$T/mnt-$1"
}

# new_volume NAME [SIZE]: such a one, mounted, with a directory for a machine.
new_volume()
{
	"$MKFS" --size "${2:-1G}" -L "$1" "$T/$1.img" >/dev/null 2>&1
	mkdir "$T/mnt-$1"
	mount_one "$1"
	mkdir "$T/mnt-$1/web"
}

# unmount_and_check NAME...
unmount_and_check()
{
	local v

	for v in "$@"; do
		"$FUSE" -u "$T/mnt-$v"
		"$FSCK" -n "$T/$v.img" >"$T/fsck.log" || { cat "$T/fsck.log"; fail "vmfs-fsck"; }
	done
}

# stop_process PID: returns when all its threads have stopped.  They run on until one of them handles the signal.
stop_process()
{
	local end=$((SECONDS + ${PATIENCE:-180}))

	STOPPED+=("$1")
	kill -STOP "$1"
	while grep -qs '^State:.[^TZ]' /proc/"$1"/task/*/status; do
		[ $SECONDS -lt $end ] || fail "timed out: stopping process $1"
		sleep 0.01
	done
}

# kill_daemon PID: returns when the next mount will recover it at once.  Its presence lock (a byte just above 2^62)
# outlives the process until the kernel has finished its I/O.
kill_daemon()
{
	local locks end=$((SECONDS + ${PATIENCE:-180}))

	locks=$(grep -sho 'WRITE -1 [^ ]* 46116860184273.*' /proc/"$1"/fdinfo/* || true)
	kill -KILL "$1"
	while kill -0 "$1" 2>/dev/null || { [ -n "$locks" ] && grep -qF "$locks" /proc/locks; }; do
		[ $SECONDS -lt $end ] || fail "timed out: the end of process $1 and its locks"
		sleep 0.01
	done
}

killed()
{
	local pid

	pid=$(<"$T/pid-$1")
	kill_daemon "$pid"
	umount -l "$T/mnt-$1" 2>/dev/null || true
}

# unmount DIR: others of this machine may look at all mount points (programs that manage machines do), and wait there for
# what a dead host had.  Who it is, is said.
unmount()
{
	local i

	for ((i = 0; i < 30; i++)); do
		"$FUSE" -u "$1" 2>"$T/unmount" && return 0
		grep -q busy "$T/unmount" || break
		echo "$1 is busy:"
		find /proc/[0-9]*/cwd /proc/[0-9]*/root /proc/[0-9]*/fd -lname "$1*" -printf '%p %l\n' 2>/dev/null |
			tee "$T/users" || true
		sed -n 's,^/proc/\([0-9]*\)/.*,\1,p' "$T/users" | sort -u | xargs -r ps -o pid,ppid,stat,args -p || true
		ps -eo pid,ppid,stat,wchan:30,args | awk '$3 ~ /^D/ || $4 ~ /fuse|request_wait/' || true
	done
	cat "$T/unmount"
	fail "unmounting $1"
}

skip()
{
	echo "SKIP: $*"
	exit 77
}

fail()
{
	echo "FAILED: $*"
	exit 1
}

can_mount()
{
	[ "$(id -u)" = 0 ] && [ -w /dev/fuse ]
}

need_fuse()
{
	can_mount || skip "not root, or no /dev/fuse"
}

# esx_image VERSION PATH: a copy of the volume that ESX made; fails where there is none.
esx_image()
{
	local image

	image=$("$SRC/tests/lib/unpack-testdata" "vmfs$1-esx.img" 2>"$T/err") && cp --sparse=always "$image" "$2"
}

# must FAIL-STATUS COMMAND...: the command ends with this status.
status()
{
	local want=$1 rc=0

	shift
	"$@" >"$T/out" 2>"$T/err" || rc=$?
	[ "$rc" = "$want" ] || { cat "$T/out" "$T/err"; fail "status $rc, not $want: $*"; }
}

same()
{
	cmp -- "$1" "$2" || fail "$1 and $2 differ"
}

# fingerprint FILE...: of what they hold; holes cost nothing.
fingerprint()
{
	python3 - "$@" <<-'END'
	import hashlib, os, sys
	CHUNK, total = 1 << 16, hashlib.sha256()
	for path in sys.argv[1:]:
	    fd, at = os.open(path, os.O_RDONLY), 0
	    size = os.fstat(fd).st_size
	    total.update(b"%d " % size)
	    while at < size:
	        try:
	            at = os.lseek(fd, at, os.SEEK_DATA) // CHUNK * CHUNK
	        except OSError:
	            break
	        data = os.pread(fd, CHUNK, at)
	        if data.strip(b"\0"):
	            total.update(b"%d " % at + data)
	        at += CHUNK
	print(total.hexdigest())
	END
}

equal()
{
	[ "$1" = "$2" ] || fail "${3:-value}: \"$1\", not \"$2\""
}

# named UNIT: what the .vmx at $VMX names at scsi0:UNIT.
named()
{
	sed -n "s/^scsi0:$1.fileName = \"\(.*\)\"$/\1/p" "$VMX"
}

# portable MOUNTPOINT: the path by which every host knows that datastore.
portable()
{
	echo "/vmfs/volumes/$("$VMFS" info --json "$1" | jq -r .uuid)"
}

# The process that serves the mount.
server_pid()
{
	cat "$T/pid" 2>/dev/null
}

mount_volume()
{
	"$FUSE" --pidfile "$T/pid" "$@" "$IMG" "$MNT"
}

# make_rdm IMAGE PATH BYTES ID-TYPE ID-HEX: a raw device mapping by hand, also of a LUN that isn't here or has no
# identity, which vmkfstools -r refuses.  PATH must be among the first files.
make_rdm()
{
	local id at len=$((${#5} / 2))

	{
		printf "\\x0$4\\x$(printf %02x $len)\\0\\0\\0\\5LIO-ORG disk            4.0 "
		printf '%b' "$(sed 's/../\\x&/g' <<<"$5")"
		head -c $((44 - len)) /dev/zero
	} | "$VMFS" put "$1" - "$2"
	id=$("$VMFS" stat --json "$1" "$2" | jq -r .id)
	at=$(($("$VMFS" info --json "$1" | jq '.devices[0].partition_offset') + 0x1520200 + (id >> 22) * 2048))
	printf '\6' | dd of="$1" bs=1 seek=$((at + 0x0c)) conv=notrunc status=none
	printf '%b' "$(printf '\\x%02x' $(($3 & 255)) $(($3 >> 8 & 255)) $(($3 >> 16 & 255)) $(($3 >> 24)))" |
		dd of="$1" bs=1 seek=$((at + 0x14)) conv=notrunc status=none
}

# free_now PATH...: deletes files and directories.  With rm alone, their blocks may be freed after it has returned.
free_now()
{
	find "$@" -type f -exec truncate -s 0 {} +
	rm -r "$@"
}
