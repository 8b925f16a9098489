#!/bin/busybox sh
# shellcheck shell=dash disable=SC3045
# SPDX-License-Identifier: LGPL-2.1-or-later
# usage: ocfs2-guest.sh NODE DISK
# Node 1 or 2 of cluster-ocfs2.sh.  DISK has this script, and from 1 MiB on an archive of modules and tools.
# Both nodes create files in one directory, and each checks what the other has written.  Each has its own log, because
# OCFS2 can give the appends of two nodes the same offset.
set -e
me=$1
peer=$((3 - me))
cluster=/sys/kernel/config/cluster/ocfs2

content() { yes "node $1 step $2" | head -c 20000; }
last_step() { awk '{ last = $1 } END { print last + 0 }' "/data/log-$1"; }
check() { [ "$2" = 0 ] || content "$1" "$2" | cmp - "/data/files/$1-$2"; }

# A step is reported only after it is durable.
work()
{
	step=$(last_step "$me")
	echo "continues after $step"
	until [ -e /data/quit ]; do
		step=$((step + 1))
		content "$me" $step | dd of="/data/files/$me-$step" conv=fsync 2>/dev/null
		echo $step >>"/data/log-$me"
		sync
		seen=$(last_step $peer)
		check $peer "$seen"
		echo "step $step peer $seen ."
		! read -r -t 0.2 _ || touch /data/quit
	done
}

dmesg -n 6 # OCFS2 reports a recovery as a notice
dd if="$2" bs=1M skip=1 2>/dev/null | tar -x -C /
for module in /ocfs2/*.ko; do insmod "$module"; done
mount -t configfs configfs /sys/kernel/config
ip link set lo up
ip link set eth0 up
ip address add "10.9.0.$me/24" dev eth0
mkdir $cluster
for node in 1 2; do
	mkdir $cluster/node/node$node
	echo 7777 >$cluster/node/node$node/ipv4_port
	echo 10.9.0.$node >$cluster/node/node$node/ipv4_address
	echo $node >$cluster/node/node$node/num
done
echo 1 >"$cluster/node/node$me/local"
shared=$(dirname "$(grep -lx 1048576 /sys/block/*/size)")
mkdir -p /etc
ln -s /proc/mounts /etc/mtab
# After a restart, the peer refuses the node until it has recovered its earlier life.
until /sbin/mount.ocfs2 -n "/dev/${shared##*/}" /data; do sleep 2; done
mkdir -p /data/files
touch /data/log-1 /data/log-2
work
touch "/data/done-$me"
until [ -e /data/done-$peer ]; do sleep 0.2; done
for node in 1 2; do
	seq "$(last_step $node)" | cmp - /data/log-$node
	while read -r step; do check $node "$step"; done </data/log-$node
done
umount /data
