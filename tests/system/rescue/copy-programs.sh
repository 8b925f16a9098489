#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# tar, bsdtar, cp and rsync copy every kind and boundary size of file off the mount unchanged.
# shellcheck source=tests/system/rescue/rescue-lib.sh
. "$(dirname "$0")/rescue-lib.sh"
for tool in bsdtar rsync; do
	command -v $tool >/dev/null || skip "no $tool"
done
SEEKING=('tar --sparse' 'bsdtar --read-sparse' 'cp --sparse=auto' 'cp --sparse=always')
ALL=("${SEEKING[@]}" tar 'tar --sparse --hole-detection=raw' 'bsdtar --no-read-sparse' 'cp --sparse=never' rsync
	'rsync --sparse')

# copy DIRECTORY COMMAND: from the mount to ./copy.
copy()
{
	rm -rf copy
	mkdir copy
	case $2 in
	*tar*) $2 -C "$MNT/$1" -cf - . | "${2%% *}" -C copy -xf - ;;
	*) $2 -a "$MNT/$1/." copy ;;
	esac
}

# copies DIRECTORY COMMAND...
copies()
{
	local program

	for program in "${@:2}"; do
		copy "$1" "$program"
		if [ "$1" = large ]; then
			equal "$(fingerprint copy/*)" "$LARGE" "$program"
		else
			diff -r --no-dereference "$1" copy || fail "$program changed the files"
		fi
	done
}

# sparse FILE SIZE OFFSET...
sparse()
{
	local at

	truncate -s "$2" "$1"
	for at in "${@:3}"; do
		head -c 700 random | store "$1" "$at"
	done
}

# The limits are those of a sector, a file descriptor, a sub-block, a block, and each level of the block map.
create_files()
{
	local limit size

	mkdir -p "$1"/{small/empty,large}
	for limit in 1 512 1024 3584 4096 8192 65536 $MIB; do
		for size in $((limit - 1)) "$limit" $((limit + 1)); do
			head -c "$size" random >"$1/small/data-$size"
		done
		sparse "$1/small/hole-$limit" "$limit"
	done
	sparse "$1/small/middle" $((2 * MIB + 1)) $MIB
	sparse "$1/small/extended" 0 0
	truncate -s 70000 "$1/small/extended"
	cp random "$1/small/shortened"
	truncate -s 600 "$1/small/shortened"
	cp random "$1/small/punched"
	fallocate -p -l 1M "$1/small/punched"
	fallocate -l $((MIB + 900)) "$1/small/lazy"
	sparse "$1/small/lazy" +0 $MIB
	ln -s data-512 "$1/small/link"
	ln -s "$(printf '%01500d' 0)" "$1/small/long-link"
	for limit in 256 320 $((256 * 1024)) $((320 * 8192)); do
		sparse "$1/large/$limit" $((limit * MIB)) 0
		sparse "$1/large/$limit+1" 0 $((limit * MIB - 699))
	done
}

copies_all()
{
	copies small "${ALL[@]}"
	[ -z "${LUNETTE_SLOW:-}" ] || copies large "${SEEKING[@]}"
}

# Closing any descriptor of a file writes its cache back, so one process writes and keeps it.
copies_cached_data()
{
	local program writer

	mkdir -p cached "$MNT/cached"
	head -c 5000 random >cached/open
	for program in "${ALL[@]}"; do
		rm -f "$MNT/cached/open" fifo
		mkfifo fifo
		dd if=fifo of="$MNT/cached/open" bs=5000 status=none &
		exec {writer}>fifo
		cat cached/open >&$writer
		AWAIT_PAUSE=0.01 await is_cached
		# The write-back changes the file's times, which GNU tar reports with status 1.
		copy cached "$program" || [ $? = 1 ]
		same cached/open copy/open
		exec {writer}>&-
		wait $!
	done
}

is_cached() { [ "$(stat -c %s "$MNT/cached/open" 2>/dev/null)" = 5000 ]; }

all_fail()
{
	local program

	for program in 'tar --sparse -cf bad.tar' 'bsdtar -cf bad.tar' 'cp --sparse=always -t .'; do
		! $program "mnt/$1" 2>err || fail "$program has copied $1"
	done
}

reports_unreadable_data()
{
	mkfs.vmfs --version 5 --size 1G "$IMG" >/dev/null
	make_rdm "$IMG" /rdm $MIB 2 6001405000000001
	vmfs put "$IMG" small/middle /
	erase "$IMG" "$(edit "$IMG" addresses /middle)" 512
	mount_volume -o ro
	all_fail rdm
	all_fail middle
	unmount "$MNT"
	status 4 mount_volume -o salvage
	all_fail rdm
}

noise $((MIB + 1)) >random
create_files .
LARGE=$(fingerprint large/*)
for version in 5 6; do
	mkfs.vmfs --version $version --size 2G "$IMG" >/dev/null
	mount_volume -o exclusive,writeback_cache
	create_files "$MNT"
	copies_all
	copies_cached_data
	unmount "$MNT"
	for option in rw salvage; do
		echo "VMFS-$version, $option"
		mount_volume -o $option
		copies_all
		[ $option != rw ] || copies large "${SEEKING[@]::3}"
		equal "$(stat -c %b "$MNT/small/hole-$MIB")" 0 "blocks of a hole"
		unmount "$MNT"
	done
	for file in small/data-4097 small/data-$MIB small/middle large/320+1; do
		erase "$IMG" $(($(edit "$IMG" descriptor "/$file") + 0x24)) 8
	done
	for option in ro salvage; do
		echo "VMFS-$version, $option, zeroed block counters"
		mount_volume -o $option || [ $? = 4 ]
		copies small "${SEEKING[@]}"
		[ -z "${LUNETTE_SLOW:-}" ] || copies_all
		unmount "$MNT"
	done
	rm "$IMG"
done
reports_unreadable_data
