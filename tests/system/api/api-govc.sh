#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# The vSphere API with govc and Ansible.
# shellcheck source=scripts/deps.sh
. "$(dirname "$0")/../../../scripts/deps.sh"
deps_install ansible python3-requests || exit 77
GOVC=$("$(dirname "$0")/../../../scripts/build-govc") || exit 77
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/lib.sh"

start_api
"$MKFS" --size 1G -L other "$T/other.img" >/dev/null
hv datastore add other "$T/other.img" --mountpoint "$T/mnt-other"
export GOVC_URL=https://admin:secret@127.0.0.1:8443/sdk GOVC_INSECURE=1 GOVC_DATASTORE=ds GOVMOMI_HOME=$T/govmomi
PATH=${GOVC%/*}:$PATH

shows 'API version: +6.5' govc about
shows /ha-datacenter/network govc ls
shows /ha-datacenter/vm/web govc ls -l vm
shows web govc find / -type m -runtime.powerState poweredOff
shows 'State: +connected' govc host.info
shows 'Type: +VMFS' govc datastore.info
shows 'Virtual Machines: +1' govc datacenter.info
shows Resources govc pool.info '*/Resources'
govc pool.create -cpu.shares high -mem.limit 512 '*/Resources/team'
govc pool.change -cpu.limit 900 -name crew '*/Resources/team'
shows 'CPU Limit: +900MHz' govc pool.info '*/Resources/crew'
shows '^crew +high +0 +900 .* 512 ' hv pool list
govc vm.clone -vm web -on=false -pool '*/Resources/crew' pooled
has pooled .pool crew
govc pool.destroy '*/Resources/crew'
has pooled .pool null
govc vm.destroy pooled
shows admin govc session.ls

noise 3000320 >"$T/data"
govc datastore.mkdir -p iso/new
govc datastore.upload "$T/data" 'iso/a b.iso'
govc datastore.upload - iso/piped.iso <"$T/data"
govc datastore.cp iso/piped.iso iso/copy.iso
govc datastore.mv iso/copy.iso iso/new/moved.iso
govc datastore.download iso/new/moved.iso "$T/back"
cmp "$T/data" "$T/back"
shows '2.9MB.*a b.iso' govc datastore.ls -l iso
shows moved.iso govc datastore.ls -R
govc datastore.rm iso/new
refused 1 'not found|No such' govc datastore.ls iso/new
govc datastore.disk.create -size 8M iso/disk.vmdk
govc datastore.cp iso/disk.vmdk iso/disk2.vmdk
govc datastore.rm iso/disk2.vmdk

govc vm.create -m 32 -disk 16MB -iso 'iso/a b.iso' -g ubuntu64Guest new
shows 'Power state: +poweredOn' govc vm.info -r -e -t new
govc device.cdrom.eject -vm new
govc device.cdrom.insert -vm new iso/piped.iso
shows piped.iso govc device.info -vm new 'cdrom-*'
govc device.disconnect -vm new ethernet-0
has new '.nics[0].connected' false || fail "the NIC is connected"
govc vm.disk.create -vm new -name new/second -size 8M
govc vm.power -reset new
govc vm.power -off new
govc vm.change -vm new -c 2 -m 64 -e guestinfo.role=db
shows 'guestinfo.role: +db' govc vm.info -e new
govc vm.disk.change -vm new -disk.label 'Hard disk 2' -size 12M
govc vm.disk.attach -vm new -link=false -disk iso/disk.vmdk
govc vm.network.add -vm new -net.adapter vmxnet3
govc device.boot -vm new -order cdrom,disk
govc device.scsi.add -vm new -type pvscsi
shows 'disk-1000-1 .* 12288' govc device.ls -vm new
govc device.remove -vm new disk-1000-1
[ ! -e "$MNT/new/second.vmdk" ] || fail "the disk was not deleted"
govc vm.clone -vm new -on=false copy
govc object.rename vm/copy renamed
govc folder.create vm/prod vm/test
govc object.mv vm/renamed vm/test
govc object.mv vm/test vm/prod
govc object.rename vm/prod live
shows /vm/live/test/renamed govc find / -type m
refused 1 'uses it|empty' govc object.destroy vm/live/test
govc vm.destroy renamed
govc object.destroy vm/live/test
govc vm.unregister new
govc vm.register new/new.vmx
govc vm.markastemplate new
has new .template true || fail "the VM is not a template"
govc vm.markasvm -host "$(hostname)" new
govc export.ovf -vm new "$T/ovf"
govc import.ovf -name deployed "$T/ovf/new/new.ovf"
equal "$(field deployed '[.cpus, (.nics | length)] | @csv')" 2,2

govc vm.power -on web
await console_shows web A
govc snapshot.create -vm web one
counts web B
govc snapshot.create -vm web -m=false two
shows '^  .*two' govc snapshot.tree -vm web -D -i
govc snapshot.revert -vm web one
counts web B
govc snapshot.remove -vm web two
govc snapshot.remove -vm web '*'
govc vm.migrate -ds other web
counts web C
has web .vmx "$T/mnt-other/web/web.vmx" || fail "the VM has not moved"
shows RelocateVM govc tasks

shows '"guest_name": "web"' module vmware_vm_info show_allocated=true
snapshot='datacenter=ha-datacenter folder=/ha-datacenter/vm name=web snapshot_name=nightly'
shows CHANGED module vmware_guest_snapshot "$snapshot state=present"
shows nightly hv snapshot list web
shows '"name": "other"' module vmware_datastore_info datacenter=ha-datacenter
shows CHANGED module vmware_guest_snapshot "$snapshot state=absent"
counts web D

# twice NAME ARGUMENTS: the second run of a module changes nothing.
twice()
{
	shows CHANGED module "$@"
	shows SUCCESS module "$@"
}

shows '"ansible_product_name"' module vmware_host_facts "${API_MODE:+esxi_hostname=$(hostname)}"
shows '"vm_tools_install_status"' module vmware_guest_tools_info name=web
twice vmware_guest_boot_manager 'name=deployed boot_order=cdrom,disk boot_delay=2000'
twice vmware_vswitch "esxi_hostname=$(hostname) switch=vSwitch7"
twice vmware_portgroup "hosts=$(hostname) switch=vSwitch7 portgroup=seven"
if [ -z "${API_MODE:-}" ]; then # these modules refuse a vCenter
	shows CHANGED module vmware_local_user_manager \
		'local_user_name=ansible local_user_password=long-enough local_user_description=robot'
	shows '"description": "robot"' module vmware_local_user_info ''
fi
shows debian11_64Guest module vmware_vm_config_option "esxi_hostname=$(hostname) get_guest_os_ids=true"
shows CHANGED module vmware_guest_sendkey 'name=web keys_send=ENTER'
# The module's report on the finished VM needs a newer pyvmomi than Debian's.
module vmware_deploy_ovf "name=again ovf=$T/ovf/new/new.ovf datastore=ds power_on=false" >"$T/deployed" ||
	grep -q VmomiJSONEncoder "$T/deployed"
equal "$(field again '[.cpus, (.nics | length)] | @csv')" 2,2
hv check again
hv create blank --dir ds -m 16 --disk 8M:thin --register
# vmware_export_ovf refuses a VM that takes no space.
shows '^[1-9]' govc object.collect -s vm/blank summary.storage.unshared
shows CHANGED module vmware_guest_snapshot "$snapshot state=present"
shows CHANGED module vmware_guest_snapshot "$snapshot state=present new_snapshot_name=weekly"
shows weekly hv snapshot list web

echo "== directories and datastores"
hv stop --hard web
govc datastore.mkdir -p tree/sub
govc datastore.upload "$T/counter.img" tree/sub/file
govc datastore.cp tree tree2
refused 1 exists govc datastore.cp -f tree tree2
refused 1 itself govc datastore.cp tree tree/inner
govc datastore.mv -ds-target other tree2 tree3
diff -r "$MNT/tree" "$T/mnt-other/tree3"
[ ! -e "$MNT/tree2" ] || fail "a moved directory is still there"
hv start web
refused 1 'runs|running|in use' govc datastore.cp -ds other web live
equal "$(find "$T/mnt-other" -name 'live*')" '' "the remains of a failed copy"
hv stop --hard web
hv unregister web
other=$(govc ls -i datastore/other)
equal "$other" "Datastore:datastore-$(hv datastore list --json | jq -r '.datastores[] | select(.name == "other").uuid')"
refused 1 'in use' govc object.rename datastore/other ds
govc object.rename datastore/other spare
equal "$(govc object.collect -s "$other" name)" spare
govc datastore.ls -ds spare tree3
govc datastore.remove -ds spare "$(hostname)"
equal "$(hv datastore list --json | jq -c '[.datastores[].name]')" '["ds"]'
