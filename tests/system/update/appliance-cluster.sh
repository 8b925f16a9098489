#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full, exclusive
# Two appliances share a multipath LUN and update each other with real reboots, while a VM keeps running.
# shellcheck disable=SC2016
export GUESTS=small
# shellcheck source=tests/system/update/appliance-lib.sh
. "$(dirname "$0")/appliance-lib.sh"
LUN='/dev/disk/by-id/dm-uuid-mpath-*'

# A second NIC connects the two appliances.
use_box()
{
	BOX=$1
	HARDWARE=(-device 'virtio-blk,drive=medium,bootindex=0'
		-netdev "socket,id=peer,udp=127.0.0.1:500$((3 - BOX)),localaddr=127.0.0.1:500$BOX"
		-device "virtio-net,netdev=peer,addr=0x10,romfile=,mac=52:54:00:00:00:0$BOX")
}

# The target is LIO, because istgt loses the keys of later hosts when an earlier one unregisters.
start_array()
{
	"$SRC/tests/guest/build-initrd" "$PWD/guest" "$PWD"
	ln "$T/ds.img" "$T/array.img"
	mkfs.ext4 -q "$T/var.img" 16M
	ip -batch - <<-END
		tuntap add array mode tap
		address add 198.51.100.1/24 dev array
		link set array up
		route add 10.0.0.0/15 dev array
	END
	PYTHONPATH=$SRC/tests/guest unshare --pid --kill-child \
		python3 -B "$SRC/tests/system/cluster/lio_guest.py" "$T" "$PWD/guest" "$RUN" &
	ARRAY=$!
	await test -e "$RUN/ready"
	tail -f "$RUN/target.console" &
}

# on N COMMAND
on()
{
	use_box "$1"
	box "${@:2}"
}

# succeeds_on N COMMAND: also keeps both appliances powered.
succeeds_on()
{
	use_box $((3 - $1))
	follow_reboot
	use_box "$1"
	box_succeeds "${@:2}"
}

# guest_counts N LETTER: the VM runs on host N, and its next letter shows that it has never restarted.
guest_counts()
{
	on "$1" 'printf x | hv console counter >/dev/null'
	await succeeds_on "$1" "hv console --log counter | grep -a '$2\$'"
}

step "a LUN with a bundle and a VM"
for n in 1 2; do
	use_box $n
	new_medium
	printf '%s\n' "hostname=host$n" interface=enp0s9 ntp=10.0.2.2 "ssh_key=$(<"$T/key.pub")" |
		mcopy -i "$T/disk$n.img@@1M" - ::lunette.conf
done
new_volume ds 4G
unpack_root
bundle 2 "$LUNETTE_APPLIANCE/keys" "$T/root"
rm -rf "$T/root"
counter_image "$T/counter.img"
hv create counter -d "$T/mnt-ds" --memory 16 --system-image "$T/counter.img"
unmount_and_check ds
start_array

step "first boot, and the datastore over two paths"
for n in 1 2; do
	use_box $n
	start_qemu
done
for n in 1 2; do
	await succeeds_on $n hv host status
	# The services need over half of an emulated CPU.  With the default weight, a VM that starts takes half,
	# and the host daemon may answer its peer too late.
	box systemctl set-property lunette.slice CPUWeight=20
	box "printf '%s\n' [Match] Name=enp0s16 [Network] Address=192.0.2.$n/24 >/etc/systemd/network/60-peer.network
		networkctl reload"
	log_in iqn.2026-01.org.lunette.guest:array 10.0.0.1 10.1.0.1
	await succeeds_on $n "test -b $LUN; test \$(multipath -ll | grep -c 'active ready') = 2"
	box hv datastore add ds "$LUN" -o rw,shared,fence=pr
done
equal "$(for n in 1 2; do on $n 'cat /etc/{machine-id,iscsi/initiatorname.iscsi,ssh/*key.pub}'; done | sort -u |
	wc -l)" 6

step "a cluster"
on 1 hv cluster create ds --address 192.0.2.1
on 2 hv cluster join "$(on 1 hv cluster token)" --address 192.0.2.2
await succeeds_on 1 'test $(hv cluster status --json | jq "[.hosts[] | select(.state == \"online\")] | length") = 2'
on 2 "hv register $DS/counter/counter.vmx; hv start counter --host host2"
await succeeds_on 2 'hv console --log counter | grep -a A'
guest_counts 2 B

step "a rolling update"
on 1 "hv update baseline --bundle $DS/2.raucb; hv update remediate --no-wait"
# Each query takes CPU time from the update.  A pause in the appliance keeps the SSH connection open.
for n in 1 2; do
	await succeeds_on 2 "sleep 15; hv update status --json |
		jq -e '.state == \"failed\" or ([.run[] | select(.phase == \"done\")] | length) >= $n'"
done
await succeeds_on 2 'hv update status | grep -E "^Remediation: *(idle|failed)"'
box hv update status
equal "$(box hv update status --json | jq -c '[.state, .run[].phase, .hosts[].system]')" \
	'["idle","done","done","2","2"]'
equal "$(box hv cluster status --json | jq -c '[.hosts[].maintenance]')" '[false,false]'
for n in 1 2; do
	equal "$(on $n hv events --json | jq '[.events[] | select(.type == "datastore.fenced")] | length')" 0
done
guest_counts 2 C

step "power off"
on 2 hv stop --hard counter
for n in 1 2; do
	use_box $n
	power_off
done
python=$(pgrep -P "$ARRAY")
kill -KILL "$python"
gone "$python"
"$FSCK" -n "$T/ds.img"
