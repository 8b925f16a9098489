# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Prepares the Debian guest with open-vm-tools.

# tools_image FILE: a copy for TCG, with a root shell on its serial port.
# TCG has no counterpart of KVM's enable_vmware_backdoor, so the first process gives all others access to the port.
tools_image()
{
	local options='init=/allow-port systemd.debug_shell=ttyS0 systemd.mask=serial-getty@ttyS0.service'

	options+=' norandmaps systemd.mask=cloud-config.service' # both only save time
	cp --sparse=always "$("$SRC/scripts/build-debian-guest" --tools)" "$1"
	printf '#!/usr/bin/perl\nsyscall(173, 0x5658, 4, 1); # ioperm\nexec "/sbin/init";\n' |
		install /dev/stdin "$1.init"
	debugfs -w -R "write $1.init allow-port" "$1?offset=$((64 << 20))" >/dev/null 2>&1
	mtype -i "$1@@1M" ::EFI/debian/grub.cfg | sed "s,quiet,& $options," >"$1.cfg"
	mcopy -o -i "$1@@1M" "$1.cfg" ::EFI/debian/grub.cfg
}

# tools_settings: what a vSphere script adds to the .vmx.
# The guest's hooks write their names to /hooks and the console.
tools_settings()
{
	# shellcheck disable=SC2016
	local hook='#!/bin/sh\necho hook ${0##*/} | tee -a /hooks >/dev/console\ntest ! -e /run/fail\n' file

	printf 'guestinfo.%s.encoding = "base64"\n' metadata userdata
	printf 'guestinfo.metadata = "%s"\n' "$(base64 -w0 <<-END
		instance-id: web01
		local-hostname: web01
		redact: [userdata]
		network: {version: 2, ethernets: {ens192: {addresses: [203.0.113.7/24], gateway4: 203.0.113.254}}}
	END
	)"
	printf 'guestinfo.userdata = "%s"\n' "$({
		printf '#cloud-config\nresize_rootfs: false\nssh_genkeytypes: [ed25519]\nwrite_files:\n'
		for file in /usr/sbin/{pre-freeze,post-thaw}-script \
			/etc/vmware-tools/scripts/power{on,off}-vm-default.d; do
			[[ $file != *.d ]] || file+=/$(basename "$file" -vm-default.d)
			echo "- {path: $file, permissions: '0755', content: \"$hook\"}"
		done
	} | base64 -w0)"
}
