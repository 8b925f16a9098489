#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: check
# The main job of quickstart, as a test: format, mount, create, boot from the volume, unmount, check, read
# the guest's data off the LUN.
set -eEuo pipefail
trap 'echo "FAILED: $0: line $LINENO: status $?: $BASH_COMMAND"' ERR

SRC=$(cd "${srcdir:-$(dirname "$0")/../..}" && pwd)
# shellcheck disable=SC2034  # both are main-job.sh's
BUILD=$PWD/tools OBJ=$PWD
T=$(mktemp -d "$PWD/main-job.XXXXXX")
trap 'rm -rf "$T"' EXIT

die()
{
	echo "FAILED: $*"
	for f in "$T"/job/*.log; do
		[ -f "$f" ] && { echo "--- $f"; tail -n 30 "$f"; }
	done
	exit 1
}

command -v qemu-system-x86_64 >/dev/null || { echo "SKIP: no qemu-system-x86_64"; exit 77; }
command -v fusermount3 >/dev/null || { echo "SKIP: no fusermount3"; exit 77; }
[ -w /dev/fuse ] || { echo "SKIP: /dev/fuse can't be opened"; exit 77; }
"$SRC/scripts/build-guest-image" "$PWD/guest" || exit $?
export PATH=$PATH:/sbin:/usr/sbin

# shellcheck source=scripts/main-job.sh
. "$SRC/scripts/main-job.sh"
(main_job "$T/job")
