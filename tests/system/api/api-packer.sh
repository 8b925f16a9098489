#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Packer builds a template with vsphere-iso, and a VM from that with vsphere-clone.
# shellcheck source=scripts/deps.sh
. "$(dirname "$0")/../../../scripts/deps.sh"
deps_install packer xorriso || exit 77
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/lib.sh"

start_api
# The installer waits for a key, writes itself to the first disk, and powers off.
#   mov ah,0; int 16; push 0; pop es; mov ax,301; mov bx,7c00; mov cx,1; mov dx,80; int 13
#   mov ax,5307; mov bx,1; mov cx,3; int 15
mkdir "$T/cd"
code='\xb4\x00\xcd\x16\x6a\x00\x07\xb8\x01\x03\xbb\x00\x7c\xb9\x01\x00\xba\x80\x00\xcd\x13'
boot_sector "$T/cd/boot" "$code"'\xb8\x07\x53\xbb\x01\x00\xb9\x03\x00\xcd\x15'
xorriso -as mkisofs -quiet -b boot -no-emul-boot -boot-load-size 4 -o "$T/install.iso" "$T/cd"
echo answers >"$T/answers.txt"

# build NAME SETTINGS: once Packer waits for the guest, that gets keys until it is off.
build()
{
	local packer

	jq -n --arg name "$1" --arg host "$(hostname)" --arg dir "$T" '{builders: [{vcenter_server: "127.0.0.1:8443",
		username: "admin", password: "secret", insecure_connection: true, host: $host, datastore: "ds",
		vm_name: $name, communicator: "none", http_ip: "127.0.0.1"} + '"$2]}" >"$T/$1.json"
	CHECKPOINT_DISABLE=1 PACKER_CACHE_DIR=$T/cache PACKER_CONFIG_DIR=$T packer build -color=false "$T/$1.json" |
		tee "$T/$1.log" &
	packer=$!
	while kill -0 "$packer" 2>/dev/null; do
		! grep -qsi 'please shutdown' "$T/$1.log" || hv sendkey "$1" ret 2>/dev/null || true
		sleep 1
	done
	wait "$packer"
}

# shellcheck disable=SC2016
build golden '{type: "vsphere-iso", guest_os_type: "debian10_64Guest", RAM: 32, video_ram: 32768,
	tools_upgrade_policy: true, iso_url: "\($dir)/install.iso", iso_checksum: "none",
	floppy_files: ["\($dir)/answers.txt"], disk_controller_type: ["pvscsi"],
	storage: [{disk_size: 8, disk_thin_provisioned: true}], remove_cdrom: true,
	network_adapters: [{network: "VM Network", network_card: "vmxnet3"}], create_snapshot: true,
	convert_to_template: true}'
equal "$(field golden '[.template, .state, .drives[].kind] | join(" ")')" 'true off disk'
cmp -n 512 "$T/cd/boot" "$MNT/golden/golden-flat.vmdk"

build copy '{type: "vsphere-clone", template: "golden", linked_clone: true, RAM: 48}'
equal "$(field copy .memory_bytes)" $((48 << 20))
