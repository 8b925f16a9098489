# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Runs appliances in QEMU.
# The functions act on appliance number $BOX, which has SSH on port 222$BOX and HTTPS on 844$BOX.
# LUNETTE_APPLIANCE=DIR reuses the result of "appliance/build --version 1 --keys DIR/keys DIR".
if [ -z "${LUNETTE_APPLIANCE:-}" ]; then
	[ "$(id -u)" = 0 ] && PATH=$PATH:/usr/sbin hash rauc mksquashfs mmdebstrap ssh curl istgt || exit 77
	top=$(dirname "$0")/../../.. dir=$(mktemp -d "$PWD/appliance.XXXXXX")
	trap 'rm -rf "$dir"' EXIT
	"$top/appliance/build" --version 1 --keys "$dir/keys" "$dir" && LUNETTE_APPLIANCE=$dir "$0"
	exit
fi
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../vm-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$SRC/tests/system/san-lib.sh"
# shellcheck disable=SC2034
PATIENCE=1200 DS=/vmfs/volumes/ds
BOX=1 QEMU=() HARDWARE=()
ssh-keygen -q -t ed25519 -N '' -f "$T/key"

appliance_cleanup()
{
	local rc=$?

	set +e
	trap - ERR
	[ "$rc" = 0 ] || for BOX in "${!QEMU[@]}"; do
		box journalctl --no-pager -n 150 || tail -n 40 "$T/serial$BOX"
	done
	(exit "$rc")
	vm_cleanup
}
trap appliance_cleanup EXIT

step()
{
	echo "[$SECONDS s] $*"
}

# Copies the image, with kernel options that suit an emulated CPU.  Without norandmaps, QEMU translates a program again
# at each start.
new_medium()
{
	local disk=$T/disk$BOX.img

	cp --sparse=always "$LUNETTE_APPLIANCE/lunette-appliance.img" "$disk"
	mcopy -ni "$disk@@1M" ::grub/grubenv "$T"
	grub-editenv "$T/grubenv" set \
		KERNEL_OPTIONS="$(echo console=ttyS0 mitigations=off cryptomgr.notests no_timer_check norandmaps \
			systemd.default_timeout_start_sec=600)"
	mcopy -oi "$disk@@1M" "$T/grubenv" ::grub/
	mkfifo "$T/keyboard$BOX"
}

# slot_offset 1|2: in bytes.
slot_offset()
{
	sfdisk --json "$T/disk$BOX.img" | jq ".partitiontable.partitions[$1].start * 512"
}

unpack_root()
{
	unsquashfs -q -n -o "$(slot_offset 1)" -d "$T/root" "$T/disk$BOX.img"
}

# bundle VERSION KEYS DIRECTORY: stores it on the mounted datastore.
bundle()
{
	mkdir -p "$3/usr/lib"
	echo "$1" >"$3/usr/lib/lunette-version"
	mksquashfs "$3" "$T/root.img" -noappend -quiet -no-progress -comp gzip -Xcompression-level 1
	"$SRC/appliance/bundle" "$2" "$T/root.img" "$T/bundle"
	cp "$T/bundle" "$T/mnt-ds/$1.raucb"
}

# Each boot gets a new QEMU.  After a reset, stale translated code can stall the firmware for minutes under TCG.
# HARDWARE must attach the drive "medium".
start_qemu()
{
	qemu-system-x86_64 -M q35 -m 2048 -nodefaults -vga std -display none -serial stdio -device virtio-rng \
		-drive file="$T/disk$BOX.img",format=raw,if=none,id=medium,cache=unsafe \
		-netdev "user,id=net,hostfwd=tcp:127.0.0.1:222$BOX-:22,hostfwd=tcp:127.0.0.1:844$BOX-:443" \
		-device virtio-net,netdev=net,addr=9,romfile= -no-reboot "${HARDWARE[@]}" <>"$T/keyboard$BOX" \
		>>"$T/serial$BOX" &
	QEMU[BOX]=$!
}

# Starts the next boot if the appliance has rebooted.
follow_reboot()
{
	local serial=$T/serial$BOX

	! kill -0 "${QEMU[BOX]}" 2>/dev/null || return 0
	wait "${QEMU[BOX]}" || fail "QEMU has failed: $(tail "$serial")"
	! grep -aq 'reboot: Power down' "$serial" || fail "the appliance has powered off: $(tail "$serial")"
	start_qemu
}

# box COMMAND: runs it in the appliance.  The host key must never change.
box()
{
	ssh -F none -i "$T/key" -p "222$BOX" -o{BatchMode=yes,LogLevel=error,ConnectTimeout=30,ServerAliveInterval=20} \
		-o{StrictHostKeyChecking=accept-new,UserKnownHostsFile="$T/known",KexAlgorithms=curve25519-sha256} \
		-o{ControlMaster=auto,ControlPersist=10,ControlPath="$RUN/ssh$BOX"} root@127.0.0.1 "set -e; $*"
}

# Polls slowly, because each attempt takes CPU time from the appliance.
box_succeeds()
{
	follow_reboot
	box "$@" &>/dev/null || ! sleep 3
}

# log_in TARGET PORTAL...: now and at each boot.
log_in()
{
	box "for portal in ${*:2}; do iscsiadm -m node -T $1 -p \$portal -o new; done
		iscsiadm -m node -o update -n node.startup -v automatic; systemctl restart open-iscsi"
}

power_off()
{
	# An attempt to unmount these fails only if a process happens to use them.
	equal "$(box systemctl show -P DefaultDependencies {var,root,state,boot-medium}.mount | xargs)" 'no no no no'
	box systemctl poweroff || true
	wait "${QEMU[BOX]}"
	! grep -a 'Failed unmounting' "$T/serial$BOX" || fail "a shutdown was not clean"
}
