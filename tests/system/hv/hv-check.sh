#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# hv check and hv host check, guest profiles, the layout of a VM from ESXi, templates and cloud-init data.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$(dirname "$0")/../san-lib.sh"

# finds EXIT-STATUS VERDICT PATTERN COMMAND...
finds()
{
	status "$1" "${@:4}" --json
	jq -e --arg v "$2" --arg p "$3" 'any(.checks[]; .status == $v and ("\(.topic): \(.detail)" | test($p))) and
		all(.checks[]; .status == "ok" or .remedy)' "$T/out" >/dev/null || fail "no $2 \"$3\" in: $(<"$T/out")"
}
setting() { sed -n "s/^$2 = \"\(.*\)\"/\1/p" "$T/$1/$1.vmx"; }
argv() { tr '\0' ' ' <"/proc/$(field "$1" .pid)/cmdline"; }

# seed VM: starts it, and unpacks the image that its guest has.
seed()
{
	hv start "$1"
	rm -rf "$T/seed"
	cp "/proc/$(field "$1" .pid)/fd/$(argv "$1" | sed 's,.*node-name=seed[^ ]*/fd/\([0-9]*\).*,\1,')" "$T/seed.iso"
	equal "$(blkid -o value -s LABEL "$T/seed.iso")" cidata
	xorriso -report_about sorry -osirrox on -indev "$T/seed.iso" -extract / "$T/seed"
	hv suspend "$1"
	hv resume "$1"
	hv stop --hard "$1"
}

cd "$T"
counter_image counter.img
hv network add 'VM Network' --user

echo "a VM from ESXi keeps the names of its NICs, unless it needs IDE or has run before"
hv create esx -d . -i counter.img -m 16 --network --add-nic 'VM Network' --register
hv set esx ethernet0.pciSlotNumber=192 ethernet1.pciSlotNumber=1216 --cdrom none
finds 0 ok 'ethernet1.*ens193' hv check esx
finds 0 warning 'scsi0:0.*WWID' hv check esx
hv clone esx ide --register
hv set ide --disk-bus ide
finds 0 warning 'not called ens192.*IDE' hv check ide
hv start esx
await console_shows esx A
[[ $(argv esx) = *slot=192,*slot=193,*vendor=VMware* ]] || fail "the layout is not that of ESXi: $(argv esx)"
hv suspend esx
hv resume esx
counts esx B
hv stop --hard esx
hv create old -d . -i counter.img -m 16 --network --register
hv start old
hv stop --hard old
hv set old ethernet0.pciSlotNumber=192
finds 0 warning 'not called ens192.*first start' hv check old
hv start old
[[ $(argv old) != *@(q35|vendor=VMware)* ]] || fail "the recorded layout has changed"
hv stop --hard old

echo "jumbo frames on vmxnet3"
ip link add jumbo mtu 9000 up type bridge
hv network add jumbo --bridge jumbo
hv set old ethernet0.networkName=jumbo
finds 0 warning 'MTU of 9000' hv check old

echo "what keeps a VM from starting"
refused 3 'must be on a VMFS datastore' hv set old scsi0:0.sharing=multi-writer
refused 1 'no SCSI reservations.*iSCSI' hv set old scsi0.sharedBus=physical
hv set old guestOS=rhel10-64 lunette.cpuModel=Westmere
finds 1 error 'needs x86-64-v3' hv check old
status 0 hv start old
grep -q 'needs x86-64-v3' err || fail "the start does not warn about the CPU"
hv stop --hard old
hv set old guestOS=rhel9-64
finds 0 ok 'x86-64-v2' hv check old
refused 0 'NSX network' hv set old ethernet0.networkName= ethernet0.opaqueNetwork.id=1234 --memory 6000G
echo 'ddb.iofilters = "spm"' >>old/old.vmdk
finds 1 error 'scsi0:0.*I/O filters' hv check old
grep 'this host has only' out
hv set old ethernet0.networkName=typo
rm old/old-flat.vmdk
finds 1 error 'no network "typo"' hv check old
finds 1 error 'disks.*old-flat' hv check old

echo "Windows 11 gets the firmware that it needs"
hv create win -d . -g windows11-64 --register
equal "$(setting win firmware) $(setting win uefi.secureBoot.enabled) $(setting win vtpm.present)" "efi TRUE TRUE"
hv create legacy -d . -g windows11-64 --firmware bios --register
finds 0 warning 'expects UEFI' hv check legacy

echo "cloud-init options"
KEY='ssh-ed25519 AAAAC3Nza "me": #1'
printf '# mine\r\n%s\r\n' "$KEY" >key.pub
printf '#cloud-config\nruncmd: ["echo |22 \\"ä\\""]\n' >user.yaml
hv create base -d . -i counter.img -m 16 --network --register --hostname base.example.org --ssh-key key.pub \
	--ip 2001:db8::5/64 --gateway 2001:db8::1 --dns 192.0.2.53,192.0.2.54 --user-data user.yaml
seed base
same user.yaml seed/user-data
equal "$(jq -r '."local-hostname", ."public-keys"[]' seed/meta-data)" "base.example.org"$'\n'"$KEY"
equal "$(jq -r '.ethernets[] | [.match.macaddress, .addresses[], .gateway6, .nameservers.addresses[1]] | join(" ")' \
	seed/network-config)" "$(field base '.nics[0].mac') 2001:db8::5/64 2001:db8::1 192.0.2.54"
instance=$(jq '."instance-id"' seed/meta-data)
refused 1 'with its prefix' hv clone base bad --ip 192.0.2.1
refused 1 'not a list of public keys' hv clone base bad --ssh-key user.yaml
refused 1 'not a valid host name' hv create bad -d . --hostname 'a b'
refused 1 'needs a NIC' hv create bad -d . --ip dhcp
refused 2 'No such file' hv set base --user-data missing
printf '#cloud-config\nusers:\n\t- name: ann\n' >tabs.yaml
refused 1 'line 3 is not valid YAML' hv create bad -d . --user-data tabs.yaml
[ ! -e bad ] || fail "a refused command has left a VM"

hv create moved -d . -m 16 --network --register --ip 192.0.2.4/24 --gateway 192.0.2.1 --dns 192.0.2.53
routing()
{
	hv set moved "$@" >&2
	seed moved >&2
	jq -c '.ethernets[] | [.gateway4, .nameservers.addresses[0]]' seed/network-config
}
equal "$(routing --ip 192.0.2.5/24)" '["192.0.2.1","192.0.2.53"]'
equal "$(routing --dns 192.0.2.54)" '["192.0.2.1","192.0.2.54"]'
equal "$(jq -r '.ethernets[].addresses[]' seed/network-config)" 192.0.2.5/24
hv set moved ethernet0.generatedAddress= guestinfo.metadata=
refused 1 'need --ip' hv set moved --dns 192.0.2.53
equal "$(routing --ip 192.0.2.5/24 --gateway 192.0.2.1)" '["192.0.2.1",null]'
equal "$(jq -r '.ethernets[].match.macaddress' seed/network-config)" "$(field moved '.nics[0].mac')"
refused 1 'end with a space' hv rename moved 'moved '
refused 1 'cannot be blank' hv snapshot create moved --name ' '
refused 1 'gateway 192.0.2.1 is outside' hv set moved --ip 198.51.100.5/24
equal "$(routing --ip 198.51.100.5/24 --gateway '' --dns '')" '[null,null]'
hv delete -y moved

echo "a template is cloned, but not started"
hv template base
refused 3 'is a template' hv start base
refused 3 'is a template' hv run base/base.vmx
status 0 hv clone base web_1 --register
grep -q 'uses DHCP' err || fail "no warning about the address"
seed web_1
equal "$(jq -r '."local-hostname"' seed/meta-data)" web-1
[ "$(jq '."instance-id"' seed/meta-data)" != "$instance" ] && [ ! -e seed/network-config ] ||
	fail "the clone is its source"
hv template --undo base
equal "$(field base .template)" false

echo "guestinfo keys as vSphere scripts write them"
cat >meta.yaml <<END
hostname: vsphere
public_keys_data: |
  $KEY
network:
  version: 2
  ethernets:
    ens192:
      dhcp4: yes
      mtu: 9000
      match: {macaddress: 00:50:56:00:00:01}
END
hv set esx "guestinfo.metadata=$(gzip <meta.yaml | base64)" guestinfo.metadata.encoding=gzip+base64 \
	"guestinfo.userdata=$(<user.yaml)"$'\n'
seed esx
same user.yaml seed/user-data
equal "$(jq -c .ethernets seed/network-config)" \
	'{"ens192":{"dhcp4":true,"mtu":9000,"match":{"macaddress":"00:50:56:00:00:01"}}}'
equal "$(jq -r '."local-hostname", ."public-keys"' seed/meta-data)" "vsphere"$'\n'"$KEY"
hv set esx lunette.tools=FALSE
finds 0 warning 'no VMware datasource' hv check esx
hv set esx guestinfo.metadata.encoding=
finds 0 warning 'guestinfo.metadata' hv check esx
status 0 hv start esx
grep -q 'no cloud-init data' err || fail "no warning about the metadata"
hv stop --hard esx

echo "--ip keeps the other NICs, and Windows is warned about"
hv set base --add-nic 'VM Network' guestinfo.metadata.encoding= 'guestinfo.metadata=public-keys-data: key
network: {version: 2, ethernets: {lan: {dhcp4: true}, dmz: {addresses: [198.51.100.5/24]}}}'
hv set base --ip 192.0.2.7/24
seed base
equal "$(jq -r '.ethernets | .lan."set-name", .[].addresses[]' seed/network-config | xargs)" \
	'lan 192.0.2.7/24 198.51.100.5/24'
equal "$(jq -r '."public-keys"' seed/meta-data)" key
status 0 hv set win --hostname app
grep -q Cloudbase-Init err || fail "no warning for Windows"

if [ "$(id -u)" = 0 ]; then
	echo "hv host check finds a QEMU that only root can run"
	mkdir -m 700 private
	ln -s "$(command -v qemu-system-x86_64)" private
	finds 1 error 'QEMU: no VM can start' env PATH="$T/private:$PATH" hv host check
fi

echo "hv host check writes only to a blank spare LUN"
# shellcheck disable=SC2120  # finds() passes arguments
host_check() { hv host check "$@" || [ $? = 1 ]; } # the result depends on this computer
new_volume a
for topic in KVM 'huge pages' cgroups time 'a.img: ATS: no'; do
	host_check | tee out | grep "$topic" >/dev/null || fail "nothing about $topic in: $(<out)"
done
unmount_and_check a
before=$(fingerprint a.img)
finds 1 error 'nothing was written.*holds data' hv host check a.img --spare a.img
equal "$(fingerprint a.img)" "$before"
truncate -s 32M spare.img
finds 0 ok 'spare.img: UNMAP: yes .tried' host_check --spare spare.img
cmp -n 32M spare.img /dev/zero

echo "and on iSCSI targets"
start_tgt "$T/a.img" "$T/spare.img"
finds 0 warning 'paths: 1' host_check "$URL/1"
finds 1 error 'nothing was written.*holds data' hv host check --spare "$URL/1"
finds 1 error "tgt/7" hv host check "$URL/7"
finds 0 warning 'only SCSI-2 reservations .tried' host_check --spare "$URL/2"
equal "$(fingerprint a.img)" "$before"
start_istgt "$T/spare.img"
finds 0 ok 'ATS: yes .tried' host_check --spare "$URL/0"
finds 1 error 'reserving failed.*APTPL' hv host check --spare "$URL/0"
cmp -n 32M spare.img /dev/zero

echo "the write cache, and the setting for LIO"
# shellcheck source=tests/array/array-lib.sh
. "$SRC/tests/array/array-lib.sh"
start_array "$T/a.img" lio=1
finds 0 ok 'write cache: write-through' host_check "$(array_url a)"
"$FUSE" "$(array_url a)" "$MNT"
finds 0 ok 'write cache: write-through' host_check
host_check >out
grep -q emulate_tas=0 out || fail "no advice for LIO in: $(<out)"
"$FUSE" -u "$MNT"
