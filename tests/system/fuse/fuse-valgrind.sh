#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# A short life of a volume's process under valgrind: it starts, serves, ends, and errs nowhere.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
command -v valgrind >/dev/null || skip "no valgrind"
! nm "$FUSE" 2>/dev/null | grep >/dev/null __asan_init || skip "a build with AddressSanitizer"

"$MKFS" --size 8G "$IMG" >/dev/null
valgrind --error-exitcode=99 --leak-check=full --errors-for-leak-kinds=definite \
	--show-leak-kinds=definite --log-file="$T/valgrind" "$FUSE" -f "$IMG" "$MNT" 2>"$T/err" &
pid=$!
until grep -q "is mounted on" "$T/err"; do
	kill -0 "$pid" 2>/dev/null || { cat "$T/err" "$T/valgrind"; fail "it ended"; }
	sleep 0.1
done
mkdir -p "$MNT/a/b"
for n in 0 100 5000 3000000; do noise "$n" >"$MNT/a/$n"; done
mv "$MNT/a/5000" "$MNT/a/b"
truncate -s 50 "$MNT/a/3000000"
fallocate -l 2M "$MNT/a/b/fallocated"
ln -s b "$MNT/a/link"
"$VMFS" ls -lR "$IMG" / >/dev/null
sync -f "$MNT"
rm -r "$MNT/a"
kill -TERM "$pid"
rc=0
wait "$pid" || rc=$?
[ "$rc" = 0 ] || { cat "$T/valgrind"; fail "status $rc"; }
