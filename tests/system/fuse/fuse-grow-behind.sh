#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# A host that cannot access the new space of a datastore works in the old space, and catches up by itself.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$(dirname "$0")/../san-lib.sh"
need_fuse

A=$T/mnt-a B=$T/mnt-b
free_blocks() { stat -f -c %f "$1"; }

mkdir "$T/visible" "$T/hidden"
noise 3M >"$T/data"
for version in 5 6; do
	status 0 "$MKFS" --version $version --size 2200M "$T/visible/first"
	truncate -s 2G "$T/hidden/second"
	host_mount a "$T/visible/first" rw
	host_mount b "$T/visible/first" rw
	cp "$T/data" "$B/old"
	fallocate -l 20M "$A/spare"
	fallocate -l $(($(free_blocks "$A") - 40))M "$A/filler"
	touch "$A/rest" "$A/new" "$A/doomed"
	for ((n = 0; ; n++)); do fallocate -o ${n}M -l 1M "$A/rest" 2>/dev/null || break; done
	status 0 "$VMFS" grow --control-dir "$T/ctl-a" "$T/visible/first" --extent "$T/hidden/second"
	cp "$T/data" "$A/new"
	cp "$T/data" "$A/doomed"
	free_now "$A/spare"
	sync "$A/new" "$A"

	status 1 cat "$B/new"
	grep -q 'Input/output error' "$T/err" || fail "reading in the new space: $(cat "$T/err")"
	grep -q 'cannot access the new space' "$T/log-b" || fail "log: $(cat "$T/log-b")"
	cmp "$T/data" "$B/old"
	rm "$B/doomed"
	mkdir "$B/dir"
	cp "$T/data" "$B/dir/file"
	cmp "$T/data" "$A/dir/file"
	[ "$(free_blocks "$B")" -lt 100 ] || fail "space that the host cannot use counts as free"
	status 1 dd if=/dev/zero of="$B/large" bs=1M count=100 conv=fsync
	grep -q 'No space left' "$T/err" || fail "filling the old space: $(cat "$T/err")"

	mv "$T/hidden/second" "$T/visible"
	until cmp -s "$T/data" "$B/new"; do sleep 0.2; done
	fallocate -l 1G "$B/large"
	host_unmount a
	host_unmount b
	status 0 "$FSCK" "$T"/visible/{first,second}
	rm "$T"/visible/*
done
