#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full, exclusive
# The Debian guest with open-vm-tools under KVM, in an emulated AMD host that runs kvm-host.sh.
# Nothing is added to the guest.
# shellcheck source=tests/system/vmtools/guest-lib.sh
. "$(dirname "$0")/guest-lib.sh"
HOST_SCRIPT=$(dirname "$0")/kvm-host.sh
HOST_PROGRAMS=(debugfs jq nft ping)
HOST_CPU=(-cpu 'Westmere,vendor=AuthenticAMD,+svm,+npt')

# The host's disk becomes a datastore.  OVMF can abort the emulator, so the guest's own kernel is booted directly.
prepare_host()
{
	local image file

	image=$("$SRC/scripts/build-debian-guest" --tools)
	debugfs -R "rdump /boot $T/root" "$image?offset=$((64 << 20))"
	for file in vmlinuz initrd.img; do install -m 644 "$T/root/boot/$file"-* "$T/root/boot/$file"; done
	install /dev/stdin "$T/root/boot/qemu" <<-'END'
		#!/bin/sh
		exec qemu-system-x86_64 "$@" -kernel /boot/vmlinuz -initrd /boot/initrd.img -append 'root=LABEL=root rw
			console=ttyS0 quiet mitigations=off cryptomgr.notests no_timer_check norandmaps
			systemd.default_timeout_start_sec=1800 systemd.show_status=1'
	END
	rm "$T/server.img"
	"$MKFS" --size 4G --version 6 -L ds "$T/server.img" >/dev/null
	tools/vmfs-fuse -o rw "$T/server.img" "$MNT"
	assemble_disk "$SRC/tests/system/vmtools/bulk.S" "$T/bulk.img"
	cp "$T/bulk.img" "$MNT"
	mkdir "$MNT/debian"
	tools/vdisk convert --as thin "$image" "$MNT/debian/debian.vmdk"
	tools_settings | sed '/^firmware/d' "$SRC/tests/system/hv/esxi7.vmx" - >"$MNT/debian/debian.vmx"
	tools/vmfs-fuse -u "$MNT"
}
# shellcheck source=tests/guest/emulated-host.sh
. "$(dirname "$0")/../../guest/emulated-host.sh"
