# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Waiting and test data, for every shell test.  It has a scratch directory in $LAB or $T, and defines fail().

# A test can replace this, to fail when waiting is pointless: for example, when a client has ended.
while_waiting() { :; }

# await COMMAND...: repeats it until it succeeds, for PATIENCE seconds.  If AWAIT_LOG names a file, the output goes
# there, and only that of the last attempt is shown after a timeout.  Each attempt starts several processes, so a long
# wait has fewer of them.
await()
{
	local await_end=$((SECONDS + ${PATIENCE:-240})) await_hurry=$((SECONDS + 4)) await_pause=0.2

	until if [ -n "${AWAIT_LOG:-}" ]; then "$@" >"$AWAIT_LOG" 2>&1; else "$@"; fi; do
		while_waiting
		[ $SECONDS -lt $await_end ] || fail "timed out: $*${AWAIT_LOG:+: $(cat "$AWAIT_LOG")}"
		[ $SECONDS -lt $await_hurry ] || await_pause=0.5
		sleep "${AWAIT_PAUSE:-$await_pause}"
	done
}

# noise [BYTES]: incompressible data, endless without BYTES.  It differs for each call, and is the same in each run with
# the same LUNETTE_SEED.
noise()
{
	local calls=${LAB:-$T}/.noise-calls key

	key=$(flock "$calls" sh -c 'echo >>"$0"; wc -c <"$0"' "$calls")
	key=$(printf %016x%016x "${LUNETTE_SEED:-1}" "$key")
	head -c "${1:-1P}" /dev/zero | openssl enc -aes-128-ctr -K "$key" -iv "${key//?/0}" 2>/dev/null || [ $# = 0 ]
}

# assemble_disk SOURCE IMAGE: assembles a disk of 1 MiB.
assemble_disk()
{
	${CC:-cc} -nostdlib -static -Wl,--oformat=binary,-Ttext=0,-e0,--build-id=none -o "$2" "$1"
	truncate -s 1M "$2"
}

# stepping_image FILE: the boot sector of tests/torture/cluster/guest.S, which prints each step that it has written.
stepping_image()
{
	${CC:-cc} -m16 -march=i386 -Os -ffreestanding -fno-pie -fno-stack-protector -fno-asynchronous-unwind-tables \
		-nostdlib -static -Wl,--oformat=binary,--omagic,--build-id=none,-Ttext=0x7c00,--entry=0x7c00 \
		-o "$1" "$SRC"/tests/torture/cluster/{guest.S,guest_tools.c,guest_net.c}
}

# numa_image FILE: a disk with the boot sector of numa_guest.S.
numa_image()
{
	${CC:-cc} -m32 -nostdlib -static -Wl,--oformat=binary,--omagic,--build-id=none,-Ttext=0x7c00,--entry=0x7c00 \
		-o "$1" "$SRC/tests/lib/numa_guest.S"
	truncate -s 1M "$1"
}

# guestfs_kernel DIRECTORY: unpacks the kernel of GUESTS=small there, for libguestfs to boot.
guestfs_kernel()
{
	dpkg-deb -x "$(find "$PWD/guest" -name 'linux-image-*.deb' | sort -V | tail -n 1)" "$1"
	SUPERMIN_KERNEL=$(echo "$1"/boot/vmlinuz-*) SUPERMIN_MODULES=$(echo "$1"/lib/modules/*)
	depmod -b "$1" "${SUPERMIN_MODULES##*/}"
	mkdir -p /lib/modules # supermin reads its mode
	export SUPERMIN_KERNEL SUPERMIN_MODULES
}

# esxi_visits IMAGE SLOT-OFFSET: ESXi takes that heartbeat slot of an ESXi sample, and frees it, which advances its
# generation by 2.  Lunette chooses its slots at random, so it may have used that one before.
esxi_visits()
{
	local at=$((0x1400000 + $2 + 12)) generation

	generation=$(od -An -tu1 -j $at -N 1 "$1")
	printf %b "\\x$(printf %02x $((generation + 2)))" | dd of="$1" bs=1 seek=$at conv=notrunc status=none
}
