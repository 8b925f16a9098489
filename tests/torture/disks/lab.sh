#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# usage: lab.sh   (as root, in the build directory)
# Hosts, and LUNs on targets of tests/array.  It takes commands as ../cluster/lab.sh does.
[ "$(id -u)" != 0 ] || [ -n "${LAB_UNSHARED:-}" ] || LAB_UNSHARED=1 exec unshare --mount "$0" "$@"
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/../../system/cluster/lib.sh"
exec {answers}>&1 1>&2

PORTAL=198.51.100.254
declare -A URL
mount -t tmpfs -o mode=755 lab "$LAB"
lab_ended() { umount -l "$LAB"; }
prepare_host() { name_initiator "$1"; }

${CC:-cc} -m32 -march=i386 -O1 -ffreestanding -fno-pie -fno-stack-protector -fno-asynchronous-unwind-tables \
	-fno-strict-aliasing -fcf-protection=none -nostdlib -static \
	-Wl,--oformat=binary,--omagic,--build-id=none,-Ttext=0x7c00,--entry=0x7c00 \
	-o "$LAB/guest.img" "$SRC"/tests/torture/disks/{boot.S,guest.c}
truncate -s 1M "$LAB/guest.img"
lab_switch
on 0 ip address add $PORTAL/24 dev san

# create_lun NAME VMFS-VERSION SECTOR-SIZE: the target has a high priority, because the leases depend on it.
create_lun()
{
	local port

	truncate -s 8G "$LAB/$1.img"
	on 0 setsid -f nice -n -10 python3 -B "$SRC/tests/array/target.py" "$LAB/$1.img" --address $PORTAL \
		--block "$3" --control "/run/$1.control" >"$LAB/$1.ports" {answers}>&-
	await test -s "$LAB/$1.ports"
	read -r port _ <"$LAB/$1.ports"
	URL[$1]=iscsi://$PORTAL:$port/iqn.2026-01.org.lunette.test:$1/0
	on 0 mkfs.vmfs --version "$2" -L "$1" "${URL[$1]}" >/dev/null
}

# mount_lun HOST NAME
mount_lun()
{
	on "$1" hv datastore add "$2" "${URL[$2]}" --mountpoint "/run/$2" -o "$LAB_MOUNT,fence=pr" >/dev/null
}

# check_lun NAME
check_lun()
{
	on 0 vmfs-fsck -n "${URL[$1]}" >"$LAB/fsck.log" || fail "vmfs-fsck: $1: $(cat "$LAB/fsck.log")"
}

lab_serve "$answers"
