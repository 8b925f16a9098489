# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Sourced by the tests of the qemu_locks mount option.  $T/guest.img is a disk with guest.S.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../san-lib.sh"
need_fuse
need qemu-system-x86_64 qemu-img

PEERS=$SRC/tests/system/peers
export PYTHONDONTWRITEBYTECODE=1
${CC:-cc} -c -o "$T/guest.o" "$PEERS/guest.S"
${CC:-cc} -nostdlib -static -Wl,--oformat=binary,-Ttext=0,-e0,--build-id=none -o "$T/guest.img" "$T/guest.o"
truncate -s 513M "$T/guest.img"
status 0 "$MKFS" --size 4G --version 6 "$IMG"
