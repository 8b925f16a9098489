#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# What hv create writes is what others read: qemu-img the disks, virt-v2v and libvirt the .vmx.
# libvirt's reader of .vmx files is behind its VMware Player driver, which wants to see that program's
# version; two scripts answer for it.
set -uo pipefail

HV=$PWD/tools/hv
mkdir -p tmp
T=$(mktemp -d "$PWD/tmp/vmx-interop.XXXXXX")
trap 'rm -rf "$T"' EXIT
bad=0 ran=0

expect()
{
	if ! grep -qE -- "$2" <<<"$1"; then
		echo "FAILED: no line like '$2' in:"
		echo "$1"
		bad=1
	fi
}

"$HV" create 'we b01' --dir "$T" --disk 64M:thin --disk 3G:thin --memory 512 --cpus 2 --network \
	>/dev/null || exit 1
cd "$T/we b01" || exit 1

if command -v qemu-img >/dev/null; then
	ran=1
	out=$(qemu-img info 'we b01_1.vmdk' 2>&1)
	expect "$out" '^file format: vmdk$'
	expect "$out" '^virtual size: 3 GiB \(3221225472 bytes\)$'
	expect "$out" 'create type: vmfs$'
	printf 'hello' | dd of='we b01-flat.vmdk' bs=1 seek=1000000 conv=notrunc status=none
	qemu-img compare -f vmdk -F raw 'we b01.vmdk' 'we b01-flat.vmdk' >/dev/null ||
		{ echo "FAILED: qemu-img reads other content"; bad=1; }
fi

if [ -n "${LUNETTE_SLOW:-}" ]; then
	command -v virt-v2v >/dev/null || { echo "SKIP: no virt-v2v"; exit 77; }
	ran=1
	out=$(virt-v2v -i vmx 'we b01.vmx' --print-source 2>&1)
	expect "$out" 'source name: we b01$'
	expect "$out" 'memory: 536870912 \(bytes\)'
	expect "$out" 'nr vCPUs: 2$'
	expect "$out" 'firmware: bios$'
	expect "$out" '^[[:space:]]*1 \[scsi\]'
	if grep -qi warning <<<"$out"; then
		echo "FAILED: virt-v2v warns: $out"
		bad=1
	fi
fi

if command -v virsh >/dev/null; then
	mkdir "$T/bin"
	printf '#!/bin/sh\necho "vmrun version 1.17.0 build-17198959"\n' >"$T/bin/vmrun"
	printf '#!/bin/sh\necho "VMware Player 17.0.0 build-20800274"\n' >"$T/bin/vmplayer"
	chmod +x "$T/bin/vmrun" "$T/bin/vmplayer"
	if PATH=$T/bin:$PATH virsh -c vmwareplayer:///session version >/dev/null 2>&1; then
		ran=1
		out=$(PATH=$T/bin:$PATH virsh -c vmwareplayer:///session domxml-from-native \
			vmware-vmx 'we b01.vmx' 2>&1)
		expect "$out" '<name>we b01</name>'
		expect "$out" "<memory unit='KiB'>524288</memory>"
		expect "$out" "<source file='we b01_1.vmdk'/>"
		expect "$out" "model='vmpvscsi'"
		expect "$out" "<model type='vmxnet3'/>"
		expect "$out" "arch='x86_64'"
	fi
fi
[ "$ran" = 1 ] || { echo "SKIP: neither qemu-img nor virt-v2v nor virsh is here"; exit 77; }
exit "$bad"
