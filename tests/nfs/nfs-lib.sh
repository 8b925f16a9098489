# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# An NFS 3 server for a test: nfs-ganesha, or with LUNETTE_NFS_SERVER=kernel that of Linux, in QEMU.  It exports
# /srv/vm and /srv/vm2 (no_root_squash), /srv/squash (root_squash) and /srv/all (all_squash).
#
# A test on one host sources this file, calls nfs_namespaces "$@", and then sources fuse-lib.sh.
# A test in scripts/cluster-lab.sh sets NFS_ON=(on 0) and NFS_ADDRESS instead.
# Either way, the server ends with its PID namespace.
# shellcheck disable=SC2154,SC2034  # T, LAB, SRC: those files; NFS_PROXY_URL: for the tests
NFS_SERVER=${LUNETTE_NFS_SERVER:-ganesha}
NFS_ADDRESS=127.0.0.1
NFS_ON=()
declare -A NFS_PROXY_URL=() NFS_PROXY_CONTROL=()
PATH=$PATH:/usr/sbin:/sbin

# The namespaces have no route to the archive, so the download comes before them.
nfs_fetch_kernel()
(
	OUT=$PWD/guest
	lacking() { echo "$*" >&2; exit 77; }
	# shellcheck source=scripts/guest-kernel.sh
	. "$(dirname "${BASH_SOURCE[0]}")/../../scripts/guest-kernel.sh"
	mkdir -p "$OUT"
	fetch_kernel
)

# Exits with 77 if the server cannot run here.
nfs_require()
{
	local program programs=(ganesha.nfsd)

	[ "$NFS_SERVER" = ganesha ] || programs=(rpc.nfsd qemu-system-x86_64 busybox cpio)
	[ "$(id -u)" = 0 ] && [ -w /dev/loop-control ] || { echo "this needs root and loop devices" >&2; exit 77; }
	for program in rpcbind mke2fs python3 "${programs[@]}"; do
		command -v "$program" >/dev/null || { echo "this needs $program" >&2; exit 77; }
	done
	[ "$NFS_SERVER" = ganesha ] || nfs_fetch_kernel || exit
}

# nfs_namespaces ARGUMENT...: restarts the test in network, mount and PID namespaces of its own.
nfs_namespaces()
{
	nfs_require
	[ -n "${NFS_UNSHARED:-}" ] ||
		NFS_UNSHARED=1 exec unshare --net --mount --pid --fork --kill-child --mount-proc "$0" "$@"
	mount -t tmpfs run /run || exit
	mkdir /run/lock
	ip link set lo up
}

nfs_server()
{
	"${NFS_ON[@]}" "$SRC/tests/nfs/server.sh" "$NFS_SERVER" "${LAB:-$T}/nfs" "$PWD" "$@"
}

# nfs_start [SIZE]: the first call creates the filesystems of the exports (default: 512M).
nfs_start() { nfs_server start "$@"; }

# SIGKILL.  For the server in QEMU, that is a power failure.
nfs_kill() { nfs_server kill; }

nfs_restart()
{
	nfs_kill
	nfs_server start
}

# The server keeps its connections, but does not answer.
nfs_stall() { nfs_server signal STOP; }
nfs_resume() { nfs_server signal CONT; }

# nfs_shell COMMAND: runs a shell command on the server.  Ganesha caches no attributes or names, so it sees the changes.
nfs_shell() { nfs_server shell "$1"; }

# nfs_fill [EXPORT]: fills its filesystem from the server's side.  Only vm2 has one of its own.
nfs_fill() { nfs_server fill "$([ "${1:-}" = vm2 ] && echo /srv/vm2 || echo /srv)"; }
nfs_unfill() { nfs_shell 'rm -f /srv/filler* /srv/vm2/filler*; sync -f /srv /srv/vm2'; }

# Prints the files of the export "vm" that belong to a host's user.  BusyBox's find cannot compare IDs.
nfs_taken_files() { nfs_shell 'find /srv/vm -exec stat -c "%u %n" {} +' | awk '$1 > 1000000'; }

# nfs_url [EXPORT]
nfs_url() { echo "nfs://$NFS_ADDRESS/srv/${1:-vm}"; }

# nfs_proxy_start NAME [EXPORT]: a proxy for one client, which mounts ${NFS_PROXY_URL[NAME]}.
nfs_proxy_start()
{
	local ports=$T/proxy-$1 port

	setsid -f python3 -B "$SRC/tests/nfs/proxy.py" </dev/null >"$ports"
	await test -s "$ports"
	read -r port "NFS_PROXY_CONTROL[$1]" <"$ports"
	NFS_PROXY_URL[$1]="$(nfs_url "${2:-}")?nfsport=$port&mountport=20048"
}

# nfs_proxy NAME COMMAND [ARGUMENT...]: runs a command of proxy.py, and prints its result.
nfs_proxy()
{
	local fd verdict result

	exec {fd}<>"/dev/tcp/127.0.0.1/${NFS_PROXY_CONTROL[$1]}"
	echo "${*:2}" >&"$fd"
	read -r verdict result <&"$fd"
	exec {fd}>&-
	[ "$verdict" = ok ] || fail "nfs_proxy $*: $result" >&2
	[ -z "$result" ] || echo "$result"
}
