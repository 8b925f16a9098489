#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# usage: server.sh ganesha|kernel DIRECTORY BUILD-DIRECTORY
#        start [SIZE] | kill | signal NAME | shell COMMAND | fill PATH
# The server of nfs-lib.sh, which provides the namespaces.  NFS is on port 2049, and MOUNT on 20048.
set -euo pipefail
SRC=$(cd "$(dirname "$0")/../.." && pwd)
KIND=$1 OUT=$3/guest
EXPORTS=(vm:no_root_squash vm2:no_root_squash squash:root_squash all:all_squash)
CREATE_EXPORTS='mkdir -p /srv/vm /srv/vm2 /srv/squash /srv/all; chmod 777 /srv/squash /srv/all'
[ "$(findmnt -no SOURCE /run)" = run ] || { echo "run this through nfs-lib.sh" >&2; exit 2; }
mkdir -p "$2"
cd "$2"

lacking()
{
	echo "$*" >&2
	exit 77
}

ganesha_create()
{
	local id=0 entry

	mount -o loop,noinit_itable disk.img /srv
	mount --mkdir -o loop,noinit_itable disk2.img /srv/vm2
	sh -ec "$CREATE_EXPORTS"
	mkdir -p /run/rpcbind
	rpcbind
	cat >ganesha.conf <<-END
		NFS_CORE_PARAM { Protocols = 3; MNT_Port = 20048; Enable_NLM = false; Enable_RQUOTA = false;
		  Allow_Set_Io_Flusher_Fail = true; } # for version 6 in a container; version 4 ignores it
		NFSV4 { Graceless = true; RecoveryRoot = "$PWD"; }
		MDCACHE { Dir_Chunk = 0; }
	END
	for entry in "${EXPORTS[@]}"; do
		echo "EXPORT { Export_Id = $((++id)); Path = /srv/${entry%:*}; Access_Type = RW; Squash = ${entry#*:};"
		echo "  Protocols = 3; SecType = sys; Attr_Expiration_Time = 0; FSAL { Name = VFS; } }"
	done >>ganesha.conf
}

# The leases depend on the server, so it has a high priority.
ganesha_run()
{
	exec nice -n -10 ganesha.nfsd -F -f "$PWD/ganesha.conf" -L "$PWD/log" -p "$PWD/ganesha.pid"
}

ganesha_shell()
{
	sh -ec "$1"
}

kernel_create()
{
	local programs=(/usr/sbin/{rpcbind,rpc.mountd,rpc.nfsd,exportfs}) id=0 entry

	# shellcheck source=scripts/guest-kernel.sh
	. "$SRC/scripts/guest-kernel.sh"
	mkdir -p "$OUT" root/{bin,proc,sys,dev,srv,etc,run,var/lib/nfs}
	fetch_kernel
	dpkg-deb -x "$DEB" kernel
	add_modules kernel root/modules virtio_pci virtio_blk virtio_net nfsd
	cp "$(command -v busybox)" "${programs[@]}" root/bin
	cp /etc/{netconfig,protocols,services,rpc} root/etc
	add_libraries root "${programs[@]}"
	printf '%s::/:/bin/false\n' root:x:0:0 _rpc:x:100:0 >root/etc/passwd
	echo 'hosts: files' >root/etc/nsswitch.conf
	for entry in "${EXPORTS[@]}"; do
		echo "/srv/${entry%:*} *(rw,insecure,no_subtree_check,sync,fsid=$((++id)),${entry#*:})"
	done >root/etc/exports
	install /dev/stdin root/init <<-END
		#!/bin/busybox sh
		/bin/busybox --install -s /bin
		mount -t proc proc /proc; mount -t sysfs sys /sys; mount -t devtmpfs dev /dev
		for module in /modules/*; do insmod \$module; done
		mount -t ext4 -o noinit_itable /dev/vda /srv; mount -t nfsd nfsd /proc/fs/nfsd
		$CREATE_EXPORTS
		mount -t ext4 -o noinit_itable /dev/vdb /srv/vm2
		ip link set lo up; ip link set eth0 up; ip address add 10.0.2.15/24 dev eth0
		ip route add default via 10.0.2.2
		touch /var/lib/nfs/etab /var/lib/nfs/rmtab; mkdir /run/rpcbind; ln -s /run /var/run
		rpcbind; exportfs -a; rpc.mountd -p 20048 -N 4; rpc.nfsd -N 4 8
		nc -ll -p 2323 -e /bin/sh &
		echo NFS SERVER INITIALIZED
		exec sleep 9999999
	END
	(cd root && find . | cpio --quiet -o -H newc) >initrd
}

kernel_run()
{
	local forwards=,hostfwd=tcp:127.0.0.1:2323-:2323 port

	for port in 111 2049 20048; do forwards+=,hostfwd=tcp::$port-:$port; done
	exec nice -n -10 qemu-system-x86_64 -accel tcg -m 384 -nodefaults -display none -no-reboot -serial file:log \
		-drive file=disk.img,if=virtio,format=raw -drive file=disk2.img,if=virtio,format=raw \
		-device virtio-net,netdev=n,romfile= \
		-netdev "user,id=n,restrict=on$forwards" -kernel kernel/boot/vmlinuz-* -initrd initrd \
		-append 'console=ttyS0 quiet panic=-1 mitigations=off cryptomgr.notests no_timer_check'
}

# The last line of the answer is the exit status.
kernel_shell()
{
	exec 3<>/dev/tcp/127.0.0.1/2323
	printf '(set -e; %s\n) </dev/null; echo $?; exit\n' "$1" >&3
	awk 'NR > 1 { print last } { last = $0 } END { exit last != "0" }' <&3
}

start()
{
	local image

	if [ ! -e disk.img ]; then
		for image in disk.img disk2.img; do
			mke2fs -q -t ext4 -b 4096 -m 0 -E lazy_journal_init $image "$1" >/dev/null
		done
		"${KIND}_create"
	fi
	: >log
	"${KIND}_run" </dev/null >>output 2>&1 &
	echo $! >pid
	until grep -q 'NFS SERVER INITIALIZED' log; do
		kill -0 $! && [ $SECONDS -lt 300 ] || { tail log output >&2; exit 1; }
		sleep 0.1
	done
}

case $4 in
start) start "${5:-512M}" ;;
signal) kill -"$5" "$(<pid)" ;;
shell) "${KIND}_shell" "$5" ;;
fill)
	# shellcheck disable=SC2016
	"${KIND}_shell" "cd $5"'; for size in 1073741824 16777216 262144 4096; do
		while fallocate -l $size filler$((n += 1)) 2>/dev/null; do :; done
	done' ;;
kill)
	kill -KILL "$(<pid)"
	while [ -n "$(ss -Hltn 'sport = 2049')" ] || kill -0 "$(<pid)" 2>/dev/null; do sleep 0.05; done ;;
*) exit 2 ;;
esac
