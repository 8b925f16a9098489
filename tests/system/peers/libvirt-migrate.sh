#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Two libvirt daemons, set up as in doc/libvirt.md, migrate a guest between two mounts.
[ -n "${OWN_NETWORK:-}" ] || [ "$(id -u)" != 0 ] || OWN_NETWORK=1 exec unshare --net "$0"
# shellcheck source=tests/system/peers/lib.sh
. "$(dirname "$0")/lib.sh"
need libvirtd virsh ip nsenter
ip link set lo up
declare -A DAEMON

# Each daemon has its own PID namespace, so its guests end with it.
start_host()
{
	host_mount "$1" "$IMG" qemu_locks,allow_other
	mkdir "$T/etc-$1"
	printf 'host_uuid = "%s"\nauth_unix_rw = "none"\n' "$(</proc/sys/kernel/random/uuid)" >"$T/etc-$1/libvirtd.conf"
	{
		# What this test's machine may lack: systemd, cgroups and AppArmor.
		printf '%s\n' 'stdio_handler = "file"' 'cgroup_controllers = []' 'security_driver = "none"' \
			'max_core = 0'
		echo 'remember_owner = 0'
		[ -n "$UNSAFE" ] || echo 'shared_filesystems = ["/mnt"]'
	} >"$T/etc-$1/qemu.conf"
	# shellcheck disable=SC2016  # for the inner shell
	unshare --mount --uts --pid --fork --kill-child --mount-proc bash -ec '
		hostname "host-$2"
		mount --bind "$1/etc-$2" /etc/libvirt
		mount --bind "$1/mnt-$2" /mnt
		for dir in /run /var/lib/libvirt /var/log/libvirt /var/cache/libvirt; do mount -t tmpfs none $dir; done
		libvirtd & wait' - "$T" "$1" >"$T/libvirtd-$1.log" 2>&1 &
	DAEMON[$1]=$!
	await virsh_on "$1" version
}

root_of() { echo "/proc/${DAEMON[$1]}/root"; }
uri() { echo "qemu+unix:///system?socket=$(root_of "$1")/run/libvirt/libvirt-sock"; }
virsh_on() { timeout 300 virsh -q -c "$(uri "$1")" "${@:2}"; }

AWAIT_LOG=$T/out

# guest HOST NAME EXPRESSION: evaluates it with the guest's last write as "count".
guest()
{
	PYTHONPATH=$PEERS python3 -c "from hosts import *; from pathlib import Path
count = acknowledged(Path('$(root_of "$1")/var/log/libvirt/$2.console')); print($3)"
}

has_written() { [ "$(guest "$1" "$2" count)" -gt "$3" ]; }

writes()
{
	await has_written "$1" "$2" 0
	await has_written "$1" "$2" $(($(guest "$1" "$2" count) + 60))
}

# domain NAME FORMAT
domain()
{
	cat <<-END
		<domain type='qemu'><name>$1</name><memory unit='MiB'>16</memory><os><type arch='x86_64'>hvm</type></os>
		<devices><disk type='file'><driver name='qemu' type='$2' cache='none' io='native'/>
		<source file='/mnt/$1.$2'/><target dev='vda' bus='virtio'/>
		<iotune><total_iops_sec>3000</total_iops_sec></iotune></disk>
		<serial type='file'><source path='/var/log/libvirt/$1.console'/></serial>
		<controller type='usb' model='none'/><memballoon model='none'/></devices></domain>
	END
}

stop_and_verify()
{
	virsh_on "$1" destroy "$2"
	guest "$1" "$2" "verify(Path('$T/mnt-$1/$2.$3'), count, Path('$T')) or count"
}

UNSAFE=--unsafe
if grep -q shared_filesystems /etc/libvirt/qemu.conf; then UNSAFE=; fi
echo "$(libvirtd --version) $UNSAFE"
start_host a
start_host b
qemu-img convert "$T/guest.img" "$T/mnt-a/vm.raw"
qemu-img convert -O qcow2 "$T/guest.img" "$T/mnt-a/base.qcow2"
for name in vm neighbor; do
	qemu-img create -qf qcow2 -F qcow2 -b base.qcow2 "$T/mnt-a/$name.qcow2"
done
chmod 600 "$T"/mnt-a/*.{raw,qcow2}

# Another clone of the same base image runs all the time.
virsh_on b create <(domain neighbor qcow2)
for format in raw qcow2; do
	from=a to=b
	virsh_on a create <(domain vm $format)
	writes a vm
	status 1 virsh_on b create <(domain vm $format)
	grep -i 'lock' "$T/err"
	grep "cannot lock /mnt/vm.$format: host .* is using it" "$T/log-b"
	for ((i = 0; i < 10; i++)); do
		virsh_on $from migrate --live $UNSAFE vm "$(uri $to)" tcp://127.0.0.1
		writes $to vm
		equal "$(stat -c %U "$T/mnt-$to/vm.$format")" libvirt-qemu "the owner of a running VM's disk"
		read -r from to <<<"$to $from"
	done
	virsh_on a blockresize vm vda 600M
	stop_and_verify a vm $format
done
writes b neighbor
stop_and_verify b neighbor qcow2

for host in a b; do
	kill -KILL "${DAEMON[$host]}"
	wait "${DAEMON[$host]}" 2>/dev/null || true
done
await umount "$T/mnt-a"
await umount "$T/mnt-b"
wait
status 0 "$FSCK" -n "$IMG"
