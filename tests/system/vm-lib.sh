# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Sourced by tests that manage VMs.  The test runs in its own network namespace with the built programs on PATH,
# and its VMs and host daemon end with it.  GUESTS="small debian" before that builds those images while the package
# archive can still be reached.
if [ "$(id -u)" = 0 ] && [ -z "${LUNETTE_TEST_NETNS:-}" ]; then
	scripts=$(dirname "${BASH_SOURCE[0]}")/../../scripts
	[[ ${GUESTS:-} != *small* ]] || "$scripts/build-guest-image" "$PWD/guest" || exit
	[[ ${GUESTS:-} != *debian* ]] || "$scripts/build-debian-guest" || exit
	[[ ${GUESTS:-} != *cloud* ]] || "$scripts/build-debian-guest" --esxi || exit
	[[ ${GUESTS:-} != *mptspi* ]] || "$scripts/build-debian-guest" --mptspi || exit
	LUNETTE_TEST_NETNS=1 exec unshare --net "$0" "$@"
fi
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/fuse-lib.sh"
need_fuse
command -v qemu-system-x86_64 >/dev/null || skip "no qemu-system-x86_64"
PATH=$PWD/tools:$PATH:/usr/sbin:/sbin
ip link set lo up
# Socket paths are short, and the build directory may be deep.
RUN=$(mktemp -d)
export LUNETTE_CONTROL_DIR=$RUN/ctl LUNETTE_STATE_DIR=$T/state
mkdir "$LUNETTE_CONTROL_DIR"
HOSTD=''
# For volumes whose daemons are killed.
# shellcheck disable=SC2034
SHORT_LEASE=beat_ms=1000,lease_ms=6000

vm_cleanup()
{
	local rc=$? dir

	set +e
	trap - ERR
	[ "$rc" = 0 ] || tail -n 15 "$RUN"/*/vm/*/*.log "$T/hostd.log" 2>/dev/null
	[ -z "$HOSTD" ] || kill -KILL "$HOSTD"
	for dir in "$RUN"/*/; do
		hv stop-all --control-dir "$dir" --hard --timeout 20 ||
			hv top --control-dir "$dir" --json | jq '.machines[].supervisor_pid' | xargs -r kill -KILL
	done
	rm -rf "$RUN"
	(exit "$rc")
	cleanup
}
trap vm_cleanup EXIT

# field VM JQ-FILTER
field()
{
	hv status --json "$1" | jq -r "$2"
}

# has VM JQ-FILTER VALUE
has()
{
	[ "$(field "$1" "$2" 2>/dev/null)" = "$3" ]
}

# console_shows VM PATTERN
console_shows()
{
	hv console --log "$1" >"$T/console" && grep -aqE "$2" "$T/console"
}

# refused STATUS PATTERN COMMAND...
refused()
{
	status "$1" "${@:3}"
	grep -qE -- "$2" "$T/err" || fail "${*:3}: expected \"$2\" in: $(cat "$T/err")"
}

gone()
{
	! grep -qs '^State:.[^Z]' /proc/"$1"/task/*/status
}

# start_hostd [OPTION...]
start_hostd()
{
	lunette-hostd --foreground "$@" 2>>"$T/hostd.log" &
	HOSTD=$!
	await hv host status >/dev/null 2>&1
}

# boot_sector FILE CODE: a disk image of 1 MiB; CODE has escapes as for printf.
boot_sector()
{
	printf '%b' "$2" >"$1"
	truncate -s 510 "$1"
	printf '\x55\xaa' >>"$1"
	truncate -s 1M "$1"
}

# A guest that prints A on COM1 when it boots, and the next letter for each byte that it receives.
counter_image()
{
	# mov bl,'A'; 1: mov dx,3f8; mov al,bl; out; inc bl
	# 2: sti; hlt; mov dl,fd; in; test al,1; jz 2; mov dl,f8; in; jmp 1
	boot_sector "$1" '\xb3A\xba\xf8\x03\x88\xd8\xee\xfe\xc3\xfb\xf4\xb2\xfd\xec\xa8\x01\x74\xf7\xb2\xf8\xec\xeb\xea'
}

# counts VM LETTER: the counter guest answers with this letter.
counts()
{
	printf x | hv console "$1" >/dev/null
	await console_shows "$1" "$2\$"
}

# guest_sh VM COMMAND: runs it through the guest agent and prints its output.
guest_sh()
{
	local pid reply

	pid=$(hv guest "$1" guest-exec \
		"$(jq -nc --arg c "$2" '{path: "/bin/sh", arg: ["-c", $c], "capture-output": true}')")
	while reply=$(hv guest "$1" guest-exec-status "$pid") && [ "$(jq .exited <<<"$reply")" != true ]; do
		sleep 0.2
	done
	jq -j '."out-data" // "" | @base64d' <<<"$reply"
	[ "$(jq .exitcode <<<"$reply")" = 0 ]
}

# debian_vm DIRECTORY: the Debian guest on a lazy-zeroed thick disk, as DIRECTORY/debian.vmx in the style of ESXi 7.
debian_vm()
{
	local image

	image=$("$SRC/scripts/build-debian-guest")
	mkdir "$1"
	vdisk convert --as zeroedthick "$image" "$1/debian.vmdk"
	cp "$SRC/tests/system/hv/esxi7.vmx" "$1/debian.vmx"
	chmod u+w "$1/debian.vmx"
	echo "VMware's variables" >"$1/debian.nvram"
}
