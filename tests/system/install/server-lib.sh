# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Sourced after tutorial-lib.sh: host1 is an emulated Debian server.  QEMU runs on the switch, which has no route out.
# The NIC ens3 is in "mgmt" and reaches the array through its gateway.  ens4 and ens5 are in "guests".
lab_require mmdebstrap ssh ssh-keygen qemu-img
SERVER_PACKAGES=apt,systemd-sysv,udev,dbus,kmod,linux-image-amd64,initramfs-tools,zstd,ifupdown,netbase,openssh-server
SERVER_ROOT=$LAB/root

# server_bootstrap DEPENDENCIES: dpkg would take many minutes for these in the emulator.
server_bootstrap()
{
	printf '%s\n' force-unsafe-io path-exclude=/usr/share/{doc,locale}/\* \
		path-exclude=\*/kernel/{sound,drivers/{gpu,media,net/ethernet,net/wireless}}/\* >"$LAB/dpkg.conf"
	# shellcheck disable=SC2016  # mmdebstrap expands these
	WANTED=$1 INITRD=No DEBIAN_FRONTEND=noninteractive "$SRC/scripts/bootstrap-debian" "$SERVER_ROOT" --quiet \
		--variant=essential --include=$SERVER_PACKAGES --dpkgopt="$LAB/dpkg.conf" \
		--customize-hook='printf "MODULES=list\nRESUME=none\nCOMPRESSLEVEL=1\n" \
			>"$1/etc/initramfs-tools/conf.d/host"
			printf "%s\n" virtio_pci virtio_blk ext4 crc32c_generic >>"$1/etc/initramfs-tools/modules"
			chroot "$1" mkinitramfs -o /boot/initrd "$(ls "$1/lib/modules")"' \
		--customize-hook='chroot "$1" apt-get -qq --no-install-recommends satisfy "$WANTED" >/dev/null'
}

# Configures it as Debian's installer does, and creates its disk.  It shares $LAB/nas with the other hosts.
server_install()
{
	local etc=$SERVER_ROOT/etc

	echo host1 >"$etc/hostname"
	printf '127.0.0.1 localhost\n192.0.2.1 host1\n' >"$etc/hosts"
	: >"$etc/resolv.conf"
	rm -f "$etc"/apt/{sources.list,sources.list.d/*,apt.conf.d/99mmdebstrap}
	systemd-id128 new >"$etc/machine-id"
	printf '%s\n' '/dev/vda / ext4 defaults 0 0' "nas $LAB/nas 9p trans=virtio,_netdev 0 0" >"$etc/fstab"
	cat >"$etc/network/interfaces" <<-END
		auto lo
		iface lo inet loopback
		allow-hotplug ens3
		iface ens3 inet static
		    address 192.0.2.1/24
		    gateway 192.0.2.254
	END
	ssh-keygen -q -t ed25519 -N '' -f "$LAB/key"
	install -D "$LAB/key.pub" "$SERVER_ROOT/root/.ssh/authorized_keys"
	echo "192.0.2.1 $(<"$etc/ssh/ssh_host_ed25519_key.pub")" >"$LAB/known_hosts"
	systemctl -q --root "$SERVER_ROOT" mask {apt-daily,apt-daily-upgrade,fstrim,systemd-tmpfiles-clean}.timer
	mke2fs -qF -t ext4 -d "$SERVER_ROOT" "$LAB/server.img" 8G
	on 0 ip -batch - <<-END
		address add 192.0.2.254/24 dev mgmt
		tuntap add mgmt1 mode tap
		tuntap add guests1 mode tap
		tuntap add spare1 mode tap
		link set spare1 up master guests
		link set mgmt1 up master mgmt
		link set guests1 up master guests
	END
}

# It has no KVM, so that its VMs can migrate to hosts without it.
# With random addresses, QEMU would translate the libraries again for each process.
server_on()
{
	on 0 qemu-system-x86_64 -accel tcg -cpu Nehalem -m 3072 -nodefaults -display none \
		-daemonize -pidfile /run/server.pid -serial "file:$LAB/console" \
		-kernel "$SERVER_ROOT"/boot/vmlinuz-* -initrd "$SERVER_ROOT/boot/initrd" \
		-append 'root=/dev/vda rw console=ttyS0 quiet mitigations=off cryptomgr.notests no_timer_check
			tsc=reliable norandmaps nokaslr systemd.journald.forward_to_console=1' \
		-netdev tap,id=mgmt,ifname=mgmt1,script=no,downscript=no -device virtio-net,netdev=mgmt,addr=3 \
		-netdev tap,id=guests,ifname=guests1,script=no,downscript=no -device virtio-net,netdev=guests,addr=4 \
		-netdev tap,id=spare,ifname=spare1,script=no,downscript=no -device virtio-net,netdev=spare,addr=5 \
		-drive "file=$LAB/server.img,if=virtio,format=raw,cache=unsafe" \
		-virtfs "local,path=$LAB/nas,mount_tag=nas,security_model=none"
}

server_off()
{
	on 0 pkill -KILL --pidfile /run/server.pid
	await qemu-img info "$LAB/server.img" # which fails while the disk is locked
}

# server COMMAND...
server()
{
	on 0 ssh -F none -i "$LAB/key" -o "UserKnownHostsFile=$LAB/known_hosts" -o BatchMode=yes -o ConnectTimeout=60 \
		-o ServerAliveInterval=30 -o KexAlgorithms=curve25519-sha256 root@192.0.2.1 "${*@Q}"
}

server_shows() { server hv "${@:2}" --json | jq -e "$1" >/dev/null; }
boot_id() { server cat /proc/sys/kernel/random/boot_id; }
has_rebooted() { boot_id | grep -vx "$1"; }

# Prints what step 1 would download.
dependencies()
{
	local deb

	for deb; do dpkg-deb --field "$deb" Depends; done | tr , '\n' | grep -v lunette-
	sed -n 's/^apt install [^ ]* //p' "$SRC/doc/tutorial.md" | tr ' ' '\n'
}

build_server()
{
	local debs

	if [ -z "${LUNETTE_DEBS:-}" ]; then
		lab_require dh lintian
		env -u MAKEFLAGS -u MAKELEVEL "$SRC/scripts/build-deb" "$LAB"
	fi
	debs=("${LUNETTE_DEBS:-$LAB}"/lunette-{storage,hypervisor}_*.deb)
	server_bootstrap "$(dependencies "${debs[@]}" | paste -sd ,)"
	cp "${debs[@]}" "$SERVER_ROOT/root"
	server_install
}

# A unit whose wait times out fails, and systemd logs a job that does.
booted_without_timeout()
{
	server systemctl is-system-running --wait || fail "$(server systemctl --failed)"
	server journalctl --boot _PID=1 >"$LAB/journal"
	! grep -iE 'timed out|Failed with result' "$LAB/journal" || fail "a unit has failed during the boot"
	server systemd-analyze critical-chain lunette-hostd.service
}

# and_reboot SCRIPT: its last command reboots, which can break the connection.  apt asks for a "y".
and_reboot()
{
	local before

	before=$(boot_id)
	server bash -ec "$1" <<<y || [ $? = 255 ]
	await has_rebooted "$before"
	booted_without_timeout
}

# Step 1 of the tutorial.
install_packages()
{
	await server systemctl start multi-user.target
	read_step 1
	and_reboot "$(cat "$LAB"/block-1-*)"
}

lab_ended()
{
	[ ! -f "$LAB/console" ] || grep -av sshd "$LAB/console" | tail -n 100
}
