#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full, exclusive
# A Debian guest with stock open-vm-tools and no agent, in a cluster.  With QEMU10=1 it runs on QEMU 10.
GOVC=$("$(dirname "$0")/../../../scripts/build-govc") || exit 77
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/../cluster/lib.sh"
# shellcheck source=tests/system/vmtools/guest-lib.sh
. "$(dirname "$0")/guest-lib.sh"

lab_require ping debugfs
PATIENCE=900
"$SRC/scripts/build-boot-roms" tools
if [ -n "${QEMU10:-}" ]; then
	# The unprivileged user of a VM must be able to reach the copy.
	copy=$(mktemp -d)
	lab_ended() { rm -rf "$copy"; }
	cp -a "$("$SRC/scripts/fetch-qemu10")/." "$copy"
	chmod 755 "$copy"
	PATH=$copy/bin:$PATH
fi
qemu-system-x86_64 --version
export GOVC_URL=https://admin:secret@127.0.0.1:8443/sdk GOVC_INSECURE=1 GOVMOMI_HOME=$LAB/govmomi
VM=debian

govc() { on 1 "$GOVC" "$@"; }
console() { on "$(host_of 1 $VM)" hv console $VM "$@"; }
console_has() { sleep 1 && console --log | grep -aE -- "$1"; }
has_status() { sleep 1 && shows 1 "$1" status $VM; }
has_address() { await has_status ".guest_service == \"tools\" and .ip_addresses[0] == \"$1\""; }

# guest COMMAND: prints its output on one line.
guest()
{
	local id=$RANDOM$RANDOM

	echo "echo \"<\"$id \$( ($1) 2>/dev/null) '>'" | console >/dev/null
	await console_has "<$id .*>"
	sed -E "s/.*<$id ?(.*) >.*/\\1/" "$LAB/await"
}

prints()
{
	local output

	output=$(guest "$1")
	[ "$output" = "$2" ] || fail "$1: expected \"$2\", got \"$output\""
}

shows_address()
{
	[ "$(govc vm.ip -wait 10m $VM)" = 203.0.113.7 ] || fail "govc vm.ip"
	await on 0 ping -c 1 -W 2 203.0.113.7
	if [ -f tools/console/main.js ] && command -v chromium >/dev/null; then
		on 1 env -C "$PWD" node "$SRC/tests/system/vmtools/console.mjs" "$(command -v chromium)"
	else
		echo "the web console is not checked: it is not built, or there is no Chromium"
	fi
}

backs_up()
{
	guest ': >/hooks'
	on 1 hv backup run nightly
	expect 1 '.backups | length > 0 and all(.consistency == "quiesced")' backup list
	prints 'cat /hooks' 'hook pre-freeze-script hook post-thaw-script'
}

echo "admin:admin:$(openssl passwd -6 secret)" >"$LAB/users"
LAB_OPTIONS=(--users "$LAB/users")
lab_cluster 2
tools_image "$LAB/debian.img"
on 1 mkdir /run/ds/debian "$LAB/nas"
on 1 vdisk convert --as thin "$LAB/debian.img" /run/ds/debian/debian.vmdk >/dev/null
tools_settings | cat "$SRC/tests/system/hv/esxi7.vmx" - | on 1 tee /run/ds/debian/debian.vmx >/dev/null
on 1 hv register /run/ds/debian/debian.vmx
on 1 hv backup job add nightly "$LAB/nas" --vms debian --schedule manual --require-quiesce on

step "cloud-init takes the address from the VMware datasource, and erases the user data"
on 1 hv start debian --host host1
has_address 203.0.113.7
await console_has 'Cloud-init .* finished .*DataSourceVMware'
expect 1 '(.agent | not) and (.guest_info | .host_name == "web01" and .gateways[0].ip == "203.0.113.254" and
	(.os | test("Debian")) and any(.filesystems[]; .mountpoint == "/" and .used_bytes > 0))' status debian
shows_address
govc object.collect -json vm/debian guest.ipStack | grep 203.0.113.254
await on 1 sh -c '! grep guestinfo.userdata /run/ds/debian/debian.vmx'
key=$(guest 'md5sum /etc/ssh/ssh_host_ed25519_key')

step "guestinfo goes both ways"
prints 'vmware-rpctool "info-get guestinfo.ip"' 203.0.113.7
govc vm.change -vm debian -e guestinfo.role=web
prints 'vmware-rpctool "info-get guestinfo.role"; vmtoolsd --cmd "info-set guestinfo.ready yes"' web

step "a backup is quiesced, unless the freeze script fails"
backs_up
guest 'touch /run/fail'
refused 1 'cannot take a quiesced' snapshot create debian --require-quiesce
prints 'rm /run/fail; touch /probe; sync' ''

step "it keeps all that after a migration"
on 2 mount --bind /etc/hostname "$PWD/tools/lunette-vmport.so"
refused 1 'would lose its VMware Tools' migrate debian host2
on 2 umount "$PWD/tools/lunette-vmport.so"
on 1 hv migrate debian host2
expect 1 '.guest_service == "tools" and .ip_addresses == ["203.0.113.7"]' status debian
backs_up
shows_address
govc vm.info -e debian | grep 'guestinfo.ready: *yes'

step "its clock is set after a resume"
guest 'date -s "1 hour ago"'
on 1 hv suspend debian
on 1 hv resume debian
is_on_time() { [ "$(guest 'date +%s')" -gt $((EPOCHSECONDS - 600)) ]; }
for _ in {1..60}; do is_on_time && break || sleep 2; done
is_on_time || fail "the guest's clock is behind"
prints 'vmware-rpctool "info-get guestinfo.ready"; : >/hooks; sync' yes

step "HA restarts it when it hangs"
# Linux keeps the chipset's watchdog running.  Since QEMU 8.0, that would reset the guest before HA does.
prints "echo V >/dev/\$(ls /sys/bus/platform/drivers/iTCO_wdt/iTCO*/watchdog) && echo stopped" stopped
on 1 hv cluster set --host-failures 0
on 1 hv ha enable debian --agent-timeout 30
expect 1 '.vms[0].problem == null' ha status
run=$(field 1 debian .run)
echo 'echo c >/proc/sysrq-trigger' | console >/dev/null
await shows 1 ".state == \"on\" and .run != \"$run\"" status debian
await shows 1 '.vms[0].problem // "" | test("not monitored")' ha status
on 1 hv ha disable debian
has_address 203.0.113.7
await console_has 'Cloud-init .* finished .*DataSourceVMware'
prints 'md5sum /etc/ssh/ssh_host_ed25519_key; cat /hooks' "$key hook poweron"

step "it shuts down with its script"
guest 'touch /etc/cloud/cloud-init.disabled; : >/hooks'
govc vm.power -s debian
await has_status '.state == "off"'

step "the Tools customize a clone without cloud-init, and reboot it"
on 1 hv clone debian app --linked --register
VM=app
govc vm.customize -vm app -name app02 -domain example.org -ip 203.0.113.9 -netmask 255.255.255.0 \
	-gateway 203.0.113.254 -dns-server 203.0.113.53 -tz Asia/Tokyo
on 1 hv start app --host host1
await has_status '.customization | . == "done" or . == "failed"'
expect 1 '.customization == "done" and (.alert.message | test("no time zone"))' status app
has_address 203.0.113.9
await on 0 ping -c 1 -W 2 203.0.113.9
prints 'hostname -f; cat /etc/resolv.conf; head -1 /hooks' 'app02.example.org nameserver 203.0.113.53 hook poweroff'
govc events -type CustomizationSucceeded vm/app | grep customized
! on 1 grep lunette.customization /run/ds/app/app.vmx || fail "the customization is still pending"

step "where cloud-init runs, it customizes the guest alone"
guest 'rm /etc/cloud/cloud-init.disabled /etc/cloud/cloud.cfg.d/99-lunette*'
guest 'cp -r /var/lib/lunette-cust*/*/etc/network /etc'
on 1 hv stop app --timeout 600
on 1 hv set app --hostname app03 --ip 203.0.113.10/24
on 1 hv start app
await has_status '.customization == "done"'
has_address 203.0.113.10
prints 'hostname; vmware-rpctool "info-get guestinfo.lunette.customization"' 'app03 applied'
lab_check
