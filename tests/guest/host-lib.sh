# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Sourced as /host-lib.sh by the first process of the guest of emulated-host.sh.

step() { echo "[$SECONDS s] $*"; }

boot()
{
	mount -t proc proc /proc
	mount -t sysfs sys /sys
	mount -t devtmpfs dev /dev
	ln -s /proc/self/fd /dev/fd
	mkdir /dev/shm
	for dir in run tmp var; do mount -t tmpfs $dir /$dir; done
	chmod 755 /run /var
	mkdir /var/lib
}
