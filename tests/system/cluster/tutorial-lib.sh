# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Sourced by the tests that run the commands of doc/tutorial.md.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
# shellcheck source=tests/system/cluster/array-lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/array-lib.sh"
lab_require dbus-daemon /lib/systemd/systemd-networkd
DEVICES=() NICS=() # by host, where they are not those of the lab

# shell_of N COMMAND...: runs it as the reader would.  Callers may replace it.
shell_of() { on "$@"; }

prepare_host()
{
	name_initiator "$1"
	on "$1" sh -c 'mkdir -p /vmfs && mount -t tmpfs vmfs /vmfs && mkdir /vmfs/volumes'
	[ ! -d "$LAB/host$1" ] || return 0
	on "$1" ip link del br0
	on "$1" "$SRC/tests/system/admin/networkd.sh" 2>>"$LAB/host$1.log"
}

# The check fails on a host without KVM.
check_host()
{
	shell_of "$1" hv host check --json >"$LAB/check" || true
	jq -e 'select(all(.checks[]; .status != "error" or .topic == "KVM"))' "$LAB/check"
}

# read_step STEP: writes its blocks of commands to $LAB/block-STEP-*.  STEP is the first word of a heading.
read_step()
{
	step "step $1"
	awk -v step="$1." -v out="$LAB/block-$1-" '
		/^## / { wanted = $2 == step || $2 "." == step }
		/^```/ { inside = !inside; count += inside; next }
		wanted && inside { print >(out count) }' "$SRC/doc/${MANUAL:-tutorial}.md"
}

# follow STEP: the first line of each block names its hosts.
follow()
{
	local block n

	read_step "$1"
	for block in "$LAB/block-$1-"*; do
		[ -s "$block" ] || fail "step $1 has no commands"
		for n in $(head -n 1 "$block" | grep -o '[1-3]'); do
			HOST=$n DEV=${DEVICES[n]:-$LAB_DEVICE} NIC=${NICS[n]:-guests} ADDRESS=192.0.2.$n \
				run_block "$block"
		done
	done
}

# shellcheck disable=SC2317,SC1090  # the block calls these functions
run_block()
(
	hv() { if [ "$*" = 'host check' ]; then check_host "$HOST" >/dev/null; else shell_of "$HOST" hv "$@"; fi; }
	mkfs.vmfs() { shell_of "$HOST" mkfs.vmfs "$@"; }
	ssh() { shell_of "${1#host}" "${@:2}"; }
	. "$1"
)

# Provides what the page lists under "You need", except the servers.
prepare_site()
{
	lab_array --discovery
	fallocate --punch-hole --length 64G "$LAB/array.img"
	mkdir "$LAB/nas"
	export BACKUPS=$LAB/nas IMAGE=$LAB/halt.img SMTP=smtp://127.0.0.1:587 BACKUP
	LAB_OPTIONS=(--listen 0.0.0.0:8443)
	# A boot sector that halts.
	printf '\xf4\xeb\xfd%507s\x55\xaa' '' >"$IMAGE"
	truncate -s 1M "$IMAGE"
}
