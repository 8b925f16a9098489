#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# The first process of the guest of fencing.sh.  The hosts a and b each have a daemon and an iSCSI session.
[ $$ = 1 ] || { echo "this runs only in the guest of fencing.sh"; exit 2; }
set -eEuo pipefail
export PATH=/build/tools:/build/bench:/usr/sbin:/usr/bin LC_ALL=C.UTF-8
IQN=iqn.2026-01.org.lunette.guest
trap 'echo "FAILED: line $LINENO: $BASH_COMMAND"' ERR
trap 'tail -n 8 /tmp/out /tmp/*.log; sleep 1; echo b >/proc/sysrq-trigger' EXIT

step() { echo "[$SECONDS s] $*"; }
on() { LUNETTE_SYSROOT=/run/$1 LUNETTE_CONTROL_DIR=/run/$1/control "${@:2}"; }
refused() { ! "${@:2}" >/tmp/out 2>&1 && grep -E -- "$1" /tmp/out; }
keys() { sg_turs /dev/sda >/dev/null 2>&1 || true; sg_persist -n -k /dev/sda | sed -n 's/^ *0x/0x/p'; }
serve() { on "$1" vmfs export --vhost-user "/run/$1/disk" "/run/$1/ds" /lun.vmdk; }
release() { on "$1" vmfs unexport "/run/$1/ds" "/run/$1/disk"; }
guest_writes() { vhost-load --rw write --seconds 600 --requests 8 "/run/$1/disk" >/tmp/out; }
# As a write that has waited in that host's kernel.
late_write() { dd if=/dev/zero of="/dev/sd$1" count=1 oflag=direct status=none; }
is_fenced() { refused 'Invalid exchange' late_write "$1"; }
crash() { kill -KILL "$(<"/run/$1/pid")" && umount -l "/run/$1/ds"; }

clear_keys()
{
	sg_persist -n -o -I -S 1 /dev/sdb
	sg_persist -n -o -C -K 1 /dev/sdb
}

await()
{
	local end=$((SECONDS + 120))

	until "$@"; do
		[ $SECONDS -lt $end ] || return
		sleep 1
	done
}

boot()
{
	mount -t proc proc /proc
	mount -t sysfs sys /sys
	mount -t devtmpfs dev /dev
	ln -s /proc/self/fd /dev/fd
	for dir in run tmp var; do mount -t tmpfs $dir /$dir; done
	mkdir -p /dev/shm /run/{etc/iscsi,lock,rpcbind} /var/target/pr /var/lib/nfs/v4recovery
	ln -s /run /var/run
	cp -a /etc/. /run/etc
	mount --bind /run/etc /etc
	printf '#!/bin/sh\nexec /sbin/modprobe -d /kernel "$@"\n' | install /dev/fd/0 /run/modprobe
	echo /run/modprobe >/proc/sys/kernel/modprobe
	printf '%s::/:/bin/false\n' root:x:0:0 _rpc:x:100:0 >/etc/passwd
	echo 0123456789abcdef0123456789abcdef >/etc/machine-id
	hostname host
	mount -t ext4 /dev/vda /srv
	ip link set lo up
}

start_target()
{
	local unit=/sys/kernel/config/target/core/fileio_0/lun group=/sys/kernel/config/target/iscsi/$IQN:array/tpgt_1

	/run/modprobe -a fuse sd_mod iscsi_tcp target_core_file iscsi_target_mod
	mount -t configfs config /sys/kernel/config
	mkdir -p $unit $group/{lun/lun_0,np/127.0.0.1:3260} $group/acls/$IQN:{a,b}/lun_0
	truncate -s 4M /srv/lun
	echo fd_dev_name=/srv/lun,fd_dev_size=4194304 >$unit/control
	echo 1e0000ff-aaaa-4bbb-8ccc-0123456789ab >$unit/wwn/vpd_unit_serial
	echo 1 >$unit/enable
	ln -s $unit $group/lun/lun_0
	for host in a b; do ln -s $group/lun/lun_0 $group/acls/$IQN:$host/lun_0; done
	echo 0 >$group/attrib/authentication
	echo 1 >$group/enable
	echo InitiatorName=$IQN:none >/etc/iscsi/initiatorname.iscsi
	touch /etc/iscsi/iscsid.conf
	iscsid
}

log_in()
{
	iscsiadm -m iface -I "$1" -o new
	iscsiadm -m iface -I "$1" -o update -n iface.initiatorname -v "$IQN:$1"
	iscsiadm -m node -T $IQN:array -p 127.0.0.1 -I "$1" -o new
	iscsiadm -m node -T $IQN:array -p 127.0.0.1 -I "$1" --login
	await test -b "/dev/sd$1"
	mkdir -p "/run/$1"/{proc,ds}
	ln -s /sys /dev "/run/$1"
	grep "sd$1" /proc/partitions >"/run/$1/proc/partitions"
}

join()
{
	# shellcheck disable=SC2016
	on "$1" sh -c 'echo $$ >$0/pid; exec vmfs-fuse -f -o rw,shared /srv/ds $0/ds' "/run/$1" 2>>"/tmp/$1.log" &
	await mountpoint -q "/run/$1/ds"
}

mappings()
{
	start_target
	vmfs format --size 2G -L ds /srv/ds >/tmp/out 2>&1
	for host in a b; do
		log_in $host
		join $host
	done
	for name in lun second; do on a vmkfstools -r /dev/sda /run/a/ds/$name.vmdk; done

	step "a writer reserves the LUN"
	serve a
	guest_writes a
	is_fenced b
	refused 'another host' on b vdisk fill zero /run/b/ds/lun.vmdk
	refused 'another raw device mapping' on b vdisk fill zero /run/b/ds/second.vmdk
	step "the array loses the key"
	clear_keys
	guest_writes a
	is_fenced b
	step "the daemon restarts"
	crash a
	join a
	await serve a
	guest_writes a
	release a
	on b vdisk fill zero /run/b/ds/lun.vmdk
	[ -z "$(keys)" ]

	step "another host takes over, and the fence outlasts it"
	serve a
	crash a
	late_write a
	await serve b
	guest_writes b
	is_fenced a
	release b
	is_fenced a
	join a
	serve a
	guest_writes a
	is_fenced b

	step "a reader fences too"
	crash a
	await on b vdisk convert /run/b/ds/lun.vmdk /tmp/lun.raw
	is_fenced a
	[ "$(keys)" = 0x5210000000000000 ]
	clear_keys
	on b vmfs-fuse -u /run/b/ds
}

# locking OPTIONS EXPORT: what hv check says about that NFS mount.
locking()
{
	mount -i -t nfs -o "$1,addr=127.0.0.1" "127.0.0.1:$2" /run/nfs
	hv check --json /run/nfs/web/web.vmx >/tmp/out || true
	umount /run/nfs
	jq -r '.checks | map(select(.topic == "locking"))[0].status // "ok"' /tmp/out
}

shares()
{
	step "NFS"
	mkdir /run/nfs
	touch /var/lib/nfs/{etab,rmtab}
	mount -t nfsd nfsd /proc/fs/nfsd
	rpcbind
	exportfs -i -o rw,fsid=0,no_root_squash,no_subtree_check 127.0.0.1:/srv
	rpc.mountd
	rpc.nfsd --grace-time 10 2
	hv create web --dir /srv --memory 16 --system-image /srv/lun
	[ "$(locking vers=4.1,clientaddr=127.0.0.1 /)" = ok ]
	[ "$(locking vers=3,nolock,proto=tcp,mountproto=tcp /srv)" = error ]
	echo Y >/sys/module/nfs/parameters/recover_lost_locks
	[ "$(locking vers=4.1,clientaddr=127.0.0.1 /)" = error ]
}

boot
mappings
shares
echo "all steps passed"
