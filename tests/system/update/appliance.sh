#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full, exclusive
# The appliance in QEMU: first boot, iSCSI, a nested guest, and updates that succeed and fail.
# shellcheck disable=SC2016
GUESTS=small
# shellcheck source=tests/system/update/appliance-lib.sh
. "$(dirname "$0")/appliance-lib.sh"
DISK=$T/disk1.img SERIAL=$T/serial1 PASSWORD=$(openssl rand -hex 8)

# power_on QEMU-OPTION...
power_on()
{
	HARDWARE=(-drive "file=$T/spare.img,format=raw,if=virtio"
		-object "filter-dump,id=dump,netdev=net,maxlen=18,file=$T/frames" "$@")
	start_qemu
	await box_succeeds hv host status
}

# answer PROMPT TEXT: on the serial console.
answer()
{
	await grep -aq "$1" "$SERIAL"
	: >"$SERIAL"
	echo "$2" >"$T/keyboard1"
}

settings()
{
	box 'hostname; hv network list; cat /etc/{machine-id,iscsi/initiatorname.iscsi}
		md5sum /etc/shadow /var/lib/lunette/https.pem; lunette-appliance status | grep https'
}

# runs VERSION: with its settings and its datastore.
runs()
{
	await box_succeeds "test -f $DS/small/small.vmx"
	equal "$(box cat /usr/lib/lunette-version)" "$1"
	equal "$(settings)" "$SETTINGS"
}

# During a boot, udev may handle the bridge after systemd-networkd.
stays_in_vlan_1()
{
	box 'udevadm trigger --action=add --settle /sys/class/net/br0; bridge vlan show dev br0 | grep -w "1 PVID"'
}

# remediate BUNDLE PATTERN: the outcome matches PATTERN.
remediate()
{
	box "hv update baseline --bundle $DS/$1.raucb; hv update remediate --no-wait" >/dev/null
	await box_succeeds 'hv update status | grep -E "^Remediation: *(idle|failed)"'
	box hv update status | tee "$T/out"
	grep -qE "$2" "$T/out"
}

step "the image has no identity or password"
new_medium
[ "$(stat -c %s "$LUNETTE_APPLIANCE/lunette-appliance.raucb")" -lt 350000000 ] || fail "the root image is too large"
unpack_root
for file in "$T"/root/etc/{machine-id,hostname,ssh/ssh_host*,iscsi/initiator*,apt/sources.list.d/*}; do
	[ ! -s "$file" ] || fail "the image contains $file"
done
equal "$(sed '/^[^:]*:[!*]\+:/d' "$T/root/etc/shadow")" ''

step "a LUN with bundles and the small guest"
new_volume ds 4G
mkdir "$T/broken"
cp -a "$T/root/boot" "$T/broken"
cp "$LUNETTE_APPLIANCE/lunette-appliance.raucb" "$T/mnt-ds/1.raucb"
bundle 2 "$LUNETTE_APPLIANCE/keys" "$T/root"
bundle broken "$LUNETTE_APPLIANCE/keys" "$T/broken"
bundle foreign "$T/other-keys" "$T/foreign"
rm -rf "$T/root"
cat >"$T/program" <<'END'
#!/bin/sh
ifconfig eth0 203.0.113.99 netmask 255.255.255.0 up
for vlan in 10 1; do ping -c 1 -W 20 203.0.113.$vlan >/dev/null && reached="$reached $vlan"; done
echo "reached VLANs:$reached" | dd of="$1" bs=1M seek=1 conv=fsync
END
printf 'LUNETTE-PROGRAM %s' "$(stat -c %s "$T/program")" >"$T/data.img"
dd if="$T/program" of="$T/data.img" bs=4096 seek=1 status=none
truncate -s 8M "$T/data.img" "$T/spare.img"
hv create small -d "$T/mnt-ds" --memory 128 --adapter pvscsi --system-image "$PWD/guest/guest.img" \
	--add-nic ten --nic-model virtio
vdisk convert --as thin "$T/data.img" "$T/mnt-ds/small/data.vmdk"
hv set "$T/mnt-ds/small/small.vmx" --attach-disk "$T/mnt-ds/small/data.vmdk" --bus virtio
unmount_and_check ds
start_istgt "$T/ds.img"

step "first boot, by BIOS from a USB device, with a configuration file"
printf '%s\r\n' '# test' 'Hostname = "first"' 'ntp=10.0.2.2 # no DNS' "ssh_key=$(<"$T/key.pub")" | iconv -t UTF-16 |
	mcopy -i "$DISK@@1M" - ::lunette.conf
power_on -device qemu-xhci -device usb-storage,drive=medium,bootindex=0
equal "$(box 'hostname; findmnt -no FSTYPE /; systemctl is-system-running --wait' | xargs)" 'first squashfs running'

step "the console"
fingerprint=$(openssl s_client -connect 127.0.0.1:8441 </dev/null 2>/dev/null | openssl x509 -noout -fingerprint \
	-sha256)
await grep -aq "${fingerprint: -47}" "$SERIAL"
await grep -aq https://10.0.2.15/ "$SERIAL"
answer 'set the root password' ''
answer 'New password' "$PASSWORD"
answer Retype "$PASSWORD"
answer Choice 0
answer 'log in as root' ''
answer Password: "$PASSWORD"
answer Choice 2
answer 'Host name' -host
answer Interface ''
answer VLAN ''
answer Address $'\025'10.0.2.15/24
answer Gateway 10.0.2.2
answer DNS ''
answer Choice 3
answer root@first-host exit
refused 1 'invalid address' box lunette-appliance set hostname=wrong address=10.0.2.300/24
equal "$(box hostname)" first-host
equal "$(curl -sk --noproxy '*' --json "{\"user\": \"root\", \"password\": \"$PASSWORD\"}" \
	https://127.0.0.1:8441/api/session | jq -r .role)" admin
curl -fsk --noproxy '*' -o /dev/null https://127.0.0.1:8441/ui/main.js
box systemctl restart lunette-hostd # for a certificate with the new name

step "iSCSI"
LUN=/dev/disk/by-path/ip-10.0.2.2:$PORT-iscsi-$IQN:disk-lun-0
log_in "$IQN:disk" "10.0.2.2:$PORT"
await box_succeeds test -b "$LUN"
equal "$(box hv datastore list --json | jq -c .datastores)" '[]'
box hv datastore add ds "$LUN" -o shared,allow_volatile_pr
equal "$(box 'journalctl -qb -u lunette-hostd' | sed -n '/Got notification/p')" ''

step "a guest on a VLAN, with cgroup v2 limits"
box lunette-appliance set trunk=10
await box_succeeds 'bridge vlan | grep -w 10'
box 'for v in 1 10; do
		ip netns add v$v; ip link add v$v up master br0 type veth peer eth0 netns v$v
		ip -n v$v address add 203.0.113.$v/24 dev eth0; ip -n v$v link set eth0 up
		bridge vlan del dev v$v vid 1; bridge vlan add dev v$v vid $v pvid untagged
	done'
box "hv network add ten --bridge br0 --vlan 10; hv register $DS/small/small.vmx
	hv set small sched.cpu.shares=high sched.cpu.max=500 sched.mem.min=32 sched.mem.max=128; hv start small"
CGROUP='cd /sys/fs/cgroup$(cut -d : -f 3 /proc/$(hv status --json small | jq .pid)/cgroup)'
box systemctl daemon-reload
equal "$(box "$CGROUP; cat ../cpu.weight {.,..,../..}/memory.min memory.high" | xargs)" \
	"200 $((32 << 20)) $((32 << 20)) $((32 << 20)) $((384 << 20))"
await box_succeeds "$CGROUP; grep '^nr_throttled [1-9]' cpu.stat"
box hv set small sched.cpu.max=unlimited
equal "$(box "$CGROUP; cat cpu.max")" 'max 100000'
await box_succeeds 'sleep 10; hv status small | grep "^State: *off"'
equal "$(box "dd if=$DS/small/data-flat.vmdk bs=1M skip=1 count=1 status=none | head -n 1")" 'reached VLANs: 10'
od -An -v -tx1 "$T/frames" | tr -d '\n' | grep -c '81 00 00 0a 08 06' || fail "no tagged ARP request on the uplink"

step "a guest without settings gets the limit of its pool"
box "hv set small sched.cpu.shares= sched.cpu.max= sched.mem.min= sched.mem.max=
	hv pool add slow --cpu-limit 300; hv pool put slow small; hv start small"
await box_succeeds "$CGROUP; grep '^[1-9]' cpu.max"
box hv stop --hard small
SETTINGS=$(settings)

step "the host's own address on a VLAN"
box 'ip -n v10 address add 10.0.2.77/24 dev eth0
	systemd-run -q sh -c "lunette-appliance set vlan=10; until ping -c 1 10.0.2.77; do sleep 1; done
		lunette-appliance set vlan= && touch /run/reached"'
await box_succeeds test -e /run/reached
stays_in_vlan_1
# The next boot must remove this rule of release 0.1.0.
box 'cat >/etc/udev/rules.d/90-lunette.rules' <<'END'
ACTION=="add", SUBSYSTEM=="net", KERNEL=="br0", RUN+="/sbin/bridge vlan del dev br0 vid 1 self"
END

step "a wrong signature"
box hv update baseline --bundle $DS/foreign.raucb
refused 3 'signature verification failed' box hv update remediate
refused 1 'signature verification failed' box /usr/libexec/lunette/lunette-update-rauc install $DS/foreign.raucb

step "a power cut during installation; then UEFI"
box "sync; sysctl -q vm.dirty_bytes=$((4 << 20)); systemd-run -q rauc install $DS/2.raucb"
await cmp -s -n 4 -i "$(slot_offset 1):$(slot_offset 2)" "$DISK" "$DISK"
kill -KILL "${QEMU[1]}"
wait "${QEMU[1]}" || true
cp /usr/share/OVMF/OVMF_VARS_4M.fd "$T/vars"
power_on -drive if=pflash,format=raw,readonly=on,file=/usr/share/OVMF/OVMF_CODE_4M.fd \
	-drive if=pflash,format=raw,file="$T/vars" -device virtio-blk,drive=medium,bootindex=0
box test -d /sys/firmware/efi
stays_in_vlan_1
runs 1

step "a bundle that does not boot"
remediate broken 'fell back to version 1 instead of broken'
box grep -x B_OK=0 /boot/medium/grub/grubenv
runs 1

step "a good bundle"
remediate 2 'first-host +done'
runs 2
equal "$(box hv cluster status --json | jq '.hosts[0].maintenance')" false

step "a version whose host daemon does not start"
box 'echo TIMEOUT=20 >/etc/default/lunette-boot-check; mkdir /etc/systemd/system/lunette-hostd.service.d
	printf "[Unit]\nConditionKernelCommandLine=rauc.slot=B\n" \
		>/etc/systemd/system/lunette-hostd.service.d/test.conf'
remediate 1 'fell back to version 2 instead of 1'
runs 2
box rm -r /etc/default/lunette-boot-check /etc/systemd/system/lunette-hostd.service.d

step "a version that fails the baseline's health check"
box "hv update baseline --health-timeout 1 --health-check 'grep 2 /usr/lib/lunette-version'
	hv update remediate --no-wait"
await box_succeeds 'grep 2 /usr/lib/lunette-version; hv update status | grep "returning to the previous version"'
runs 2

step "power off"
power_off
"$FSCK" -n "$T/ds.img"
cmp -n $((8 << 20)) "$T/spare.img" /dev/zero
