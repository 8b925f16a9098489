#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# The stressors of stress-ng that work on files, some at a time, on the mount, with their own
# verification on; then the whole volume is checked.
# LUNETTE_STOCK_SECONDS: for how long each (default 3).
#
# Left out, since what they need is not there or isn't about the filesystem below them:
#   link                    hard links: VMFS has none
#   mknod                   pipes, sockets and devices: likewise
#   xattr chattr inode-flags verity file-ioctl fiemap
#                           VMFS or FUSE has no place for them
#   fanotify bind-mount binderfs ioprio procfs eventfd dup handle dev ramfs loop
#                           work elsewhere
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
command -v stress-ng >/dev/null || skip "no stress-ng"

LIMIT=${LUNETTE_STOCK_SECONDS:-3}
TOGETHER=11
STRESSORS=(access aio chdir chmod chown copy-file dentry dir dirdeep dirmany dnotify fallocate
	fcntl filename flock fpunch fsize fstat getdent hdd inotify io iomix lease locka lockf lockofd
	mmap msync open readahead rename revio seek sendfile splice symlink sync-file touch utime)

"$MKFS" --size 64G "$IMG" >/dev/null
mount_volume
known=$(stress-ng --help 2>&1 | grep -oE -- '--[a-z-]+ N')
total=0
group=()

run_group()
{
	stress-ng --temp-path "$MNT" --verify --timeout "$LIMIT" "${group[@]}" >"$T/log" 2>&1 ||
		{ cat "$T/log"; fail "stress-ng ${group[*]}"; }
	! grep -qE 'fail:|error:' "$T/log" || { cat "$T/log"; fail "stress-ng ${group[*]}"; }
	group=()
}

for s in "${STRESSORS[@]}"; do
	grep -qxF -- "--$s N" <<<"$known" || continue   # not every version has them all
	group+=("--$s" 1)
	case $s in
	copy-file) group+=(--copy-file-bytes 128M) ;;
	dentry) group+=(--dentries 256) ;;
	dirdeep) group+=(--dirdeep-inodes 512) ;;
	fallocate | hdd | iomix | mmap | msync | readahead | revio | sync-file)
		! grep -qxF -- "--$s-bytes N" <<<"$known" || group+=("--$s-bytes" 16M) ;;
	esac
	[ "$s" != mmap ] || group+=(--mmap-file)
	total=$((total + 1))
	[ $((total % TOGETHER)) != 0 ] || run_group
done
[ "${#group[@]}" = 0 ] || run_group
[ "$total" -ge 30 ] || fail "only $total stressors ran"
left=$(ls "$MNT")
[ -z "$left" ] || fail "left behind: $left"
"$FUSE" -u "$MNT"
"$PWD/tools/vmfs-fsck" -n "$IMG" || fail "fsck"
echo "$total stressors"
