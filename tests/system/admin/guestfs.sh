# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Sourced after vm-lib.sh, with GUESTS=small.  Lets libguestfs boot the kernel of the test guest.
command -v guestfish >/dev/null || { echo "no guestfish"; exit 77; }
dpkg-deb -x "$(find "$PWD/guest" -name 'linux-image-*.deb' | sort -V | tail -n 1)" "$T/kernel"
SUPERMIN_KERNEL=$(echo "$T"/kernel/boot/vmlinuz-*) SUPERMIN_MODULES=$(echo "$T"/kernel/lib/modules/*)
depmod -b "$T/kernel" "${SUPERMIN_MODULES##*/}"
mkdir -p /lib/modules # supermin reads its mode
export SUPERMIN_KERNEL SUPERMIN_MODULES LIBGUESTFS_CACHEDIR=$T LIBGUESTFS_BACKEND=direct
