#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# A copy says so if it may not be what the user expects.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
PATH=$PWD/tools:$PATH
cd "$T"
mkdir vm
vdisk create vm/d.vmdk 1M
printf '%s = "%s"\n' scsi0.present TRUE scsi0:0.present TRUE scsi0:0.fileName d.vmdk memsize 16 >vm/vm.vmx

for locks in 0 1; do
	[ $locks = 0 ] || touch vm/.lck-0123456789abcdef
	while read -ra command; do
		status 0 "${command[@]}"
		equal "$(grep -c 'ESXi host has locked' err || true)" $locks "warnings of ${command[*]}"
		rm copy*
	done <<-'END'
		vdisk convert vm/d.vmdk copy.raw
		vdisk convert --salvage vm/d.vmdk copy.raw
		vdisk clone --format stream vm/d.vmdk copy.vmdk
		vdisk ova export vm/vm.vmx copy.ova
		vmkfstools -i vm/d.vmdk copy.vmdk
	END
done

for name in copy.{vhdx,VHD,vdi,qed}; do
	status 2 vdisk convert vm/d.vmdk "$name"
	[ ! -e "$name" ] || fail "$name was written"
done
