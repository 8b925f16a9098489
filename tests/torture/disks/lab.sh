#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# usage: lab.sh   (as root, in the build directory)
# Hosts, and LUNs on targets of tests/array, NFS shares or local storage.
# It takes commands as ../cluster/lab.sh does.
[ "$(id -u)" != 0 ] || [ -n "${LAB_UNSHARED:-}" ] || LAB_UNSHARED=1 exec unshare --mount "$0" "$@"
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/../../system/cluster/lib.sh"
# shellcheck source=tests/nfs/cluster-lib.sh
. "$SRC/tests/nfs/cluster-lib.sh"
exec {answers}>&1 1>&2

PORTAL=198.51.100.254
declare -A URL OPTIONS
VOLATILE=() DIRECTORIES=() QEMU13=''
mount -t tmpfs -o mode=755 lab "$LAB"
lab_ended() { umount -l "$LAB"; }

prepare_host()
{
	local name

	name_initiator "$1"
	for name in "${DIRECTORIES[@]}"; do on "$1" mount --mkdir --bind "$LAB/$name.fs" "/run/$name"; done
	[ -z "$QEMU13" ] || on "$1" mount --mkdir --bind "$QEMU13" /run/qemu13
	[ -z "$QEMU13" ] || [ "$1" -le "$BLKIO_HOSTS" ] ||
		on "$1" mount --bind /dev/null /run/qemu13/usr/lib/x86_64-linux-gnu/qemu/block-blkio.so
}

# use_blkio COUNT: all hosts get Debian 13's QEMU, and that many of them its libblkio driver.
use_blkio()
{
	QEMU13=$("$SRC/scripts/fetch-qemu13") || exit
	BLKIO_HOSTS=$1
	PATH=/run/qemu13/bin:$PATH
}

# build_guest ADAPTER
build_guest()
{
	${CC:-cc} -m32 -march=i386 -O1 -ffreestanding -fno-pie -fno-stack-protector -fno-asynchronous-unwind-tables \
		-fno-strict-aliasing -fcf-protection=none -nostdlib -static \
		-Wl,--oformat=binary,--omagic,--build-id=none,-Ttext=0x7c00,--entry=0x7c00 \
		-o "$LAB/guest.img" "$SRC"/tests/torture/disks/{boot.S,guest.c,"guest_$1.c"}
	truncate -s 1M "$LAB/guest.img"
}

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
	OPTIONS[$1]=$LAB_MOUNT,fence=pr
	on 0 mkfs.vmfs --version "$2" -L "$1" "${URL[$1]}" >/dev/null
}

# create_share NAME EXPORT
create_share()
{
	URL[$1]=$(nfs_url "$2")
	OPTIONS[$1]=${LAB_MOUNT/,shared/}
	adopt_export "$2"
}

# add_cache NAME: puts the image behind a volatile cache.  The hosts inherit this mount, and it outlives them.
add_cache()
{
	mkdir "$LAB/$1"
	tests/torture/disks/volatile-disk "$LAB/$1" "$LAB/$1.img" {answers}>&-
	URL[$1]=$LAB/$1/disk
	VOLATILE+=("$1")
}

# add_loop NAME SECTOR-SIZE: the detachment takes effect when the descriptor is closed, however this shell ends.
add_loop()
{
	[ -w /dev/loop-control ] || { echo "this needs loop devices"; exit 77; }
	URL[$1]=$(losetup --find --show --sector-size "$2" "${URL[$1]}")
	# shellcheck disable=SC2034
	exec {holder}<"${URL[$1]}"
	losetup --detach "${URL[$1]}"
}

# create_image, create_device and create_directory take the arguments of create_lun.
create_image()
{
	mkfs.vmfs --size 8G --version "$2" -L "$1" "$LAB/$1.img" >/dev/null
	add_cache "$1"
}

create_device()
{
	truncate -s 8G "$LAB/$1.img"
	add_cache "$1"
	add_loop "$1" "$3"
	mkfs.vmfs --version "$2" -L "$1" "${URL[$1]}" >/dev/null
}

# The periodic commit would hide a missing flush.
mount_ext4() { mount --mkdir -o commit=600,noinit_itable "${URL[$1]}" "$LAB/$1.fs"; }

create_directory()
{
	lab_require mkfs.ext4
	mkfs.ext4 -q -E lazy_journal_init "$LAB/$1.img" 8G
	add_cache "$1"
	add_loop "$1" "$3"
	mount_ext4 "$1"
	DIRECTORIES+=("$1")
}

# drop_caches SEED: while the host is off.
drop_caches()
{
	local name

	for name in "${VOLATILE[@]}"; do echo "off $1" >"$LAB/$name/power"; done
	for name in "${DIRECTORIES[@]}"; do
		umount "$LAB/$name.fs"
		await test ! -e "/sys/fs/ext4/${URL[$name]##*/}"
	done
	for name in "${VOLATILE[@]}"; do
		[ ! -b "${URL[$name]}" ] || blockdev --flushbufs "${URL[$name]}"
		echo on >"$LAB/$name/power"
	done
	for name in "${DIRECTORIES[@]}"; do mount_ext4 "$name"; done
}

# mount_lun HOST NAME
mount_lun()
{
	on "$1" hv datastore add "$2" "${URL[$2]}" --mountpoint "/run/$2" -o "${OPTIONS[$2]:-$LAB_MOUNT}" >/dev/null
}

# check_lun NAME
check_lun()
{
	on 1 vmfs-fsck -n "${URL[$1]}" >"$LAB/fsck.log" || fail "vmfs-fsck: $1: $(cat "$LAB/fsck.log")"
}

lab_serve "$answers"
