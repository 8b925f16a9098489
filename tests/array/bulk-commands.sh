#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Large allocations, removals and copies send few commands, and send them together.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../system/fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$SRC/tests/system/san-lib.sh"
# shellcheck source=tests/array/array-lib.sh
. "$SRC/tests/array/array-lib.sh"
need_fuse
need jq
A=$T/mnt-a
B=$T/mnt-b
CLUSTERS=300 # more than are locked at a time
IDLE_PER_S=10

join() { host_mount "$1" "$(array_url "$1")" unmap=off; }
free_blocks() { stat -f -c %f "$1"; }
all_free() { [ "$(free_blocks "$1")" -ge $((initially_free - 8)) ]; }
allocate() { fallocate -l $((CLUSTERS * cluster_mib))M "$1"; }

# begin COMMAND: resets the counts.  Host a's next commands of this kind are slow, so that the later ones catch up.
begin()
{
	array heal
	array delay by=0.3 host=a ops="$1" count=64
	array reset_counts
	begun=$SECONDS
}

# sent CONDITION: a jq expression about host a's counts, with its .peaks.  .idle allows for heartbeats and timers.
sent()
{
	array state | jq -c ".counts.a + { peaks: .peaks.a, idle: $(((SECONDS - begun + 1) * IDLE_PER_S)) }" |
		tee "$T/sent"
	jq -e "$1" "$T/sent" >/dev/null || fail "VMFS-$version: expected $1"
}

# A cluster has one write, and one ATS each to take and release its lock.  A slow host may have to take it again.
sent_for_clusters()
{
	sent ".peaks.ats >= 4 and .ats <= 4 * $CLUSTERS + .idle and .write <= $CLUSTERS + 80 + .idle and
		.read <= $CLUSTERS / 2 + 4 * .idle"
}

thick_file()
{
	begin ats
	allocate "$A/ours"
	sync "$A/ours"
	sent_for_clusters

	allocate "$B/theirs"
	truncate -s 0 "$B/ours"
	host_unmount b
	join b
	begin ats
	truncate -s 0 "$A/theirs"
	sync "$A/theirs"
	sent_for_clusters
}

both_allocate()
{
	allocate "$A/ours" &
	allocate "$B/theirs"
	wait $!
	status 1 allocate "$A/third"
	grep -q 'No space' "$T/err"
	rm "$B/ours" "$A/theirs" "$B/third"
	array_await all_free "$A"
}

# Two files share each of their clusters, and two hosts free them at once.
both_free()
{
	python3 - "$A" $CLUSTERS $((cluster_mib << 19)) <<-'END'
		import os, sys
		files = [open(f"{sys.argv[1]}/{name}", "w") for name in ("ours", "theirs")]
		count, size = map(int, sys.argv[2:])
		for n in range(count):
		    for file in files:
		        os.posix_fallocate(file.fileno(), n * size, size)
	END
	array_await touch "$B/theirs"
	truncate -s 0 "$A/ours" &
	truncate -s 0 "$B/theirs"
	wait $!
	array_await all_free "$A"
}

# The source has zeroes within a block, a block of zeroes, and an end that is not aligned.
copy()
{
	noise $(((40 << 20) + 512)) >"$T/data.raw"
	dd if=/dev/zero of="$T/data.raw" bs=256k seek=13 count=8 conv=notrunc status=none
	begin write
	LUNETTE_CONTROL_DIR=$T/ctl-a tools/vdisk convert --as "$1" "$T/data.raw" "$A/copy.vmdk"
	sent '.peaks.write >= 8 and .write <= 4 * 40 + 120 + .idle'
	same "$T/data.raw" "$A/copy-flat.vmdk"
	same "$T/data.raw" "$B/copy-flat.vmdk"
	rm "$A"/copy*.vmdk
}

# Host a dies in a wave of lock changes, while it frees one file and allocates another.
dies_halfway()
{
	local allocation

	allocate "$B/theirs"
	exec 7<"$A/theirs"
	array_await rm "$A/theirs"
	sync "$A"
	begin ats
	array set latency=0.2
	exec 7<&-
	(allocate "$A/ours" 2>"$T/err" || true) &
	allocation=$!
	array_await array_is '.counts.a.ats > 100'
	kill_daemon "$(host_pid a)"
	array set latency=0
	wait $allocation
	host_forget a
	array_await grep -q "recovered in" "$T/log-b"
	rm "$B/ours"
	array_await all_free "$B"
}

for setup in "5 200 fua=1 thin" "6 512 fua=0 zeroedthick"; do
	read -r version cluster_mib fua format <<<"$setup"
	rm -f "$IMG"
	"$MKFS" --version "$version" --size $((CLUSTERS * cluster_mib * 5 / 2))M "$IMG" >/dev/null
	start_array "$IMG" "$fua"
	join a
	join b
	initially_free=$(free_blocks "$A")
	thick_file
	both_allocate
	both_free
	copy "$format"
	if [ "$version" = 6 ]; then
		dies_halfway
	else
		host_unmount a
	fi
	host_unmount b
	status 0 "$FSCK" -n "$IMG"
	kill "$ARRAY"
done
