#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# A flat file that is longer than its descriptor says is reported, and no operation loses its data.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
PATH=$PWD/tools:$PATH
noise 6M >"$T/data"
new_volume ds
mkdir "$T/plain"

# outdated FORMAT: the descriptor has 2 MiB, and the file 6.
outdated()
{
	rm -f ./*.vmdk ./*.raw
	vdisk create --format "$1" d.vmdk 2M
	dd if="$T/data" of=d-flat.vmdk bs=1M conv=notrunc,fsync status=none
}

keeps_data() { cmp -n 6M "$T/data" d-flat.vmdk; }
names_sizes() { grep -E '2097152.*6291456' "$T/out" "$T/err"; }

for dir in plain mnt-ds/web; do
	cd "$T/$dir"
	for format in thin zeroedthick eagerzeroedthick; do
		for size in 4M 6M 9M; do
			for eager in '' --eager; do
				outdated $format
				vdisk extend d.vmdk $size $eager
				keeps_data
				vdisk convert d.vmdk d.raw
				cmp d.raw <(cat "$T/data" /dev/zero | head -c $size || true)
			done
		done
	done

	outdated thin
	! vdisk check d.vmdk >"$T/out" 2>"$T/err" || fail "the check finds nothing"
	names_sizes
	status 0 vdisk convert d.vmdk d.raw
	names_sizes

	vdisk snapshot create d.vmdk
	vdisk extend d-000001.vmdk 4M
	before=$(fingerprint ./*.vmdk)
	status 3 vdisk snapshot delete d-000001.vmdk
	names_sizes
	equal "$(fingerprint ./*.vmdk)" "$before" "files after the refusal"

	echo "== an interrupted extension leaves only zeroes"
	truncate -s 2M d-flat.vmdk
	head -c 1M /dev/zero >>d-flat.vmdk
	vdisk check d-000001.vmdk
	vdisk snapshot delete d-000001.vmdk
done

echo "== the disk of a VM"
export LUNETTE_STATE_DIR=$T/state
outdated thin
printf '%s = "%s"\n' config.version 8 virtualHW.version 13 scsi0.present TRUE \
	scsi0:0.present TRUE scsi0:0.fileName d.vmdk memsize 16 >vm.vmx
status 0 hv clone ./vm.vmx copy --dir "$T/plain"
names_sizes
hv snapshot create ./vm.vmx
vdisk extend d-000001.vmdk 4M
status 3 hv snapshot delete ./vm.vmx 1
names_sizes
rm vm*

outdated zeroedthick
status 1 vdisk extend d.vmdk 100G
keeps_data
cd "$T"
vmfs export --vhost-user "$T/disk.sock" mnt-ds web/d.vmdk
vmfs disk mnt-ds extend web/d.vmdk 5M
mkdir mnt-ds/moved
status 3 vmfs disk mnt-ds move web/d.vmdk /moved
vmfs unexport mnt-ds "$T/disk.sock"
same data mnt-ds/web/d-flat.vmdk
