#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# The array faults of doc/locking.md 2.9 that end a mount or change its state, and the cost of the gate.
# torture-storage.sh has those that a host must survive.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../system/fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$SRC/tests/system/san-lib.sh"
# shellcheck source=tests/array/array-lib.sh
. "$SRC/tests/array/array-lib.sh"
need_fuse
need jq
PATIENT=beat_ms=500,lease_ms=60000
VOLUME_LBA=$((0x1100000 / 512))
FIRST_SLOT_LBA=$((VOLUME_LBA + 0x300000 / 512))
SLOT_JOURNAL_FIELD=0x64

# begin TITLE [SETTING=VALUE...]: a new target, with a datastore that has the file "disk".
begin()
{
	echo "$SECONDS s: $*"
	[ -z "${ARRAY:-}" ] || kill "$ARRAY"
	rm -f "$IMG"
	truncate -s 2G "$IMG"
	start_array "$IMG" "${@:2}"
	"$VMFS" format --bare "$(array_url setup)" >"$T/out"
	"$VMFS" put "$(array_url setup)" "$T/data" /disk
}

join() { host_mount "$1" "$(array_url "$1")" "${2:-$PATIENT}"; }
info() { "$VMFS" info --json --control-dir "$T/ctl-$1" "$T/mnt-$1" | jq -r ".$2"; }
has_state() { [ "$(info "$1" host_state)" = "$2" ]; }
overwrite() { dd if="$T/new" of="$T/mnt-$1/disk" bs=4k oflag=direct conv=notrunc,fsync status=none; }
slot_lba() { echo $((FIRST_SLOT_LBA + $(sed -n 's/.*joined: slot \([0-9]*\).*/\1/p' "$T/log-$1"))); }
has_waited_or_ended() { grep -q "still waiting" "$T/log-$1" || ! kill -0 "$2" 2>/dev/null; }

# fill FILE: allocates all free blocks, without writing to them.
fill()
{
	local mib=0 step

	for step in 256 16 1; do
		while fallocate -l $((mib + step))M "$1" 2>/dev/null; do
			mib=$((mib + step))
		done
	done
}

# fail_wipe CODE OPTIONS: host b dies, and the wipe of its journal fails.  Sets $wiper and $other to the hosts a and c.
fail_wipe()
{
	local journal host

	host_mount a "$(array_url a)?timeout=1" "$2"
	host_mount c "$(array_url c)?timeout=1" "$2"
	join b beat_ms=500,lease_ms=3000
	array_await grep -q "is mounted" "$T/log-b"
	journal=$(od -An -tu8 -N8 -j $(($(slot_lba b) * 512 + SLOT_JOURNAL_FIELD)) "$IMG")
	for host in a c; do
		array fail host=$host code="$1" ops=write lba=$((VOLUME_LBA + journal / 512 + 1))
	done
	array outage host=b
	array_await array_is '.counts.a.injected or .counts.c.injected'
	if array_is .counts.a.injected; then wiper=a other=c; else wiper=c other=a; fi
}

# stops HOST STATE: the host refuses to write, and says why.
stops()
{
	local pid

	! overwrite "$1" || fail "host $1 still writes"
	array_await has_state "$1" "$2"
	pid=$(host_pid "$1")
	exec 7>&-
	host_forget "$1" || true
	gone "$pid"
}

# finish HOST: it can write, and leaves a clean datastore.
finish()
{
	overwrite "$1"
	array_await has_state "$1" ok
	host_unmount "$1"
	array restart lose=1 >"$T/out"
	"$VMFS" cat "$IMG" /disk >"$T/found"
	cmp -n 256K "$T/new" "$T/found"
	status 0 "$FSCK" -n "$IMG"
}

noise 2M >"$T/data"
noise 256K >"$T/new"

begin "an unmount leaves APTPL on"
join a
join b
host_unmount b
array_is '.aptpl and .reserved and .registered == ["a"]'
finish a

begin "a restart without APTPL" aptpl=0
join a "$PATIENT,allow_volatile_pr"
array restart >"$T/out"
array_await array_is '.reserved and .registered == ["a"]'
finish a

for notice in attention session; do
	begin "a copy takes the LUN's place; notice: $notice"
	join a beat_ms=20000,lease_ms=120000
	exec 7<>"$T/mnt-a/disk"
	overwrite a
	array snapshot path="$T/other.img"
	before=$(fingerprint "$T/other.img")
	if [ $notice = attention ]; then
		array interlock
		array remap path="$T/other.img"
	else
		array outage
		array remap path="$T/other.img" attention=
		array heal
	fi
	stops a gone
	equal "$(fingerprint "$T/other.img")" "$before" "the other LUN"
	array_is '.registered == []'
done

begin "the LUN shrinks"
join a
array resize mib=1024
stops a gone

for fua in 1 0; do
	begin "a rollback past a heartbeat" fua=$fua
	join a
	array snapshot path="$T/snapshot.img"
	array reset_counts
	array_await array_is '.counts.a.ats_good > 3'
	overwrite a
	array interlock
	array rollback path="$T/snapshot.img"
	stops a fenced
	grep "rolled back" "$T/log-a"
	equal "$(fingerprint "$IMG")" "$(fingerprint "$T/snapshot.img")" "the restored LUN"

	begin "a rollback between two heartbeats loses the lock of an open file" fua=$fua
	join a beat_ms=20000,lease_ms=120000
	array snapshot path="$T/snapshot.img"
	exec 7<>"$T/mnt-a/disk"
	overwrite a
	array interlock
	array rollback path="$T/snapshot.img"
	stops a fenced
	"$VMFS" cat "$IMG" /disk >"$T/found"
	same "$T/data" "$T/found"
done

for fault in "write 04/44/00" "flush 04/44/00" "write,ats 07/27/00"; do
	begin "a host is not ok while commands fail: $fault" fua=0
	join a beat_ms=500,lease_ms=3000
	array fail ops="${fault% *}" code="${fault#* }"
	overwrite a &
	writer=$!
	array_await has_state a suspended
	for _ in 1 2 3 4 5; do
		sleep 0.2
		equal "$(info a host_state)" suspended "the state"
	done
	array heal
	wait "$writer"
	finish a
done

begin "a fenced host does not register again after the keys are lost" fua=0
join a
join b beat_ms=500,lease_ms=3000
array outage host=b
array_await array_is '.registered == ["a"]'
array outage host=a
array restart lose=1 forget_keys=1 >"$T/out"
array reset_counts
array heal host=b
stops b fenced
array_is '.counts.b | .login and ((.register or .write or .ats_good) | not)'
array heal
array_await grep -q "recovered in" "$T/log-a"
finish a

for groups in 1 2; do
	begin "a write on a failed path does not land on newer data" lio=1 groups=$groups
	join a
	exec 7<>"$T/mnt-a/disk"
	array delay by=2 host=a
	dd if=<(noise) iflag=fullblock bs=4k count=1 oflag=direct status=none >&7 &
	writer=$!
	array_await array_is '.counts.a.injected'
	array outage host=a seconds=0
	wait "$writer"
	overwrite a
	array_await array_is '.delayed == []'
	exec 7>&-
	dd if="$T/mnt-a/disk" bs=256K count=1 iflag=direct status=none | cmp - "$T/new"
	finish a
done

begin "LIO: I/O waits for a portal group that has closed a connection with a write" lio=1 groups=2
join a
exec 7<>"$T/mnt-a/disk"
array delay by=5 host=a
dd if=<(noise) iflag=fullblock bs=4k count=1 oflag=direct status=none >&7 &
writer=$!
array_await array_is '.counts.a.injected'
array outage host=a portal=0
array_await grep -q "I/O waits for the portal" "$T/log-a"
kill -0 "$writer"
array heal
wait "$writer"
exec 7>&-
finish a

begin "LIO: no replay while the login in a dead host's place is refused" lio=1 groups=1 own_accounts=1
join a
join b beat_ms=500,lease_ms=3000
array outage host=b
array_await grep -q "cannot end the sessions" "$T/log-a"
array_is '.registered == ["a", "b"]'
! grep "recovered in" "$T/log-a" || fail "the journal was replayed"
array set own_accounts=0
array_await grep -q "recovered in" "$T/log-a"
array heal
stops b fenced
finish a

# With its header intact, a repeated recovery would free the block again, although a file has it by then.
for code in busy 05/24/00; do
	begin "no file gets a dead host's journal block before it is wiped: $code"
	fail_wipe $code "$PATIENT"
	fill "$T/mnt-$other/filler" &
	filler=$!
	array_await has_waited_or_ended $other $filler
	array heal
	wait $filler
	array_await grep -q "recovered in" "$T"/log-[ac]
	stops b fenced
	host_unmount c
	finish a
done

if [ -n "${LUNETTE_SLOW:-}" ]; then
	begin "a host that can neither wipe that block nor allocate it again leaves it to the next recovery"
	fail_wipe busy beat_ms=500,lease_ms=10000
	# The first rule that matches applies, so only the writes of $wiper fail permanently.
	array fail host="$other" code=busy ops=write
	array fail code=05/24/00 ops=write
	array heal host="$wiper"
	array_await has_state $wiper fenced
	array heal
	fill "$T/mnt-$other/filler"
	# The slot of b is free by now, so only the journal of $wiper names the block.
	array_await grep -q "recovered in" "$T/log-$other"
	grep "vmfs: slot .* 1 orphans" "$T/log-$other"
	stops b fenced
	stops $wiper fenced
	finish $other
fi

# Another host's reset drops a command in this way.  The first read after an abort is the gate's.
for fault in "task-aborted 1" "0e/1d/00 0"; do
	read -r code answered <<<"$fault"
	begin "heartbeats resume although the read after a failed one gets no answer: $code"
	host_mount a "$(array_url a)?timeout=2" beat_ms=500,lease_ms=30000
	array_await grep -q "is mounted" "$T/log-a"
	lba=$(slot_lba a)
	array delay by=0 ops=read lba="$lba" count="$answered"
	array delay by=300 ops=read lba="$lba"
	array fail code="$code" ops=ats lba="$lba" count=1
	array_await array_is ".counts.a.injected == $answered + 2"
	array reset_counts
	array_await array_is '.delayed == [] and .counts.a.ats_good > 1'
	! grep suspended "$T/log-a" || fail "the lease has lapsed"
	finish a
done

begin "the array turns its cache on" cache=0
join a
array set cache=1
dd if="$T/new" of="$T/mnt-a/disk" bs=4k oflag=direct conv=notrunc status=none
array restart lose=1 >"$T/out"
dd if="$T/mnt-a/disk" bs=256K count=1 iflag=direct status=none | cmp - "$T/new"
finish a

# The margin is for heartbeats, polls and the file's modification time, which depend on the duration.
for mode in "cache=0 rw" "fua=1 rw" "fua=0 rw" "fua=1 write_back"; do
	begin "an overwrite is one command; mount option: ${mode#* };" "${mode% *}"
	join a "beat_ms=20000,lease_ms=120000,${mode#* }"
	started=$SECONDS
	array reset_counts
	dd if=<(noise) iflag=fullblock of="$T/mnt-a/disk" bs=2k count=1000 oflag=direct conv=notrunc status=none
	array state | jq -c '.counts.a | with_entries(select(.key | endswith("_good") | not))' | tee "$T/counts"
	jq -e ".write >= 1000 and add <= 1020 + 20 * $((SECONDS - started))" "$T/counts" >"$T/out"
	finish a
done
