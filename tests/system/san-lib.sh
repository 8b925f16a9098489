# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Sourced after fuse-lib.sh by the tests over iSCSI: targets on the loopback, as jobs of the test.
# shellcheck disable=SC2154,SC2034  # T: fuse-lib.sh; URL: for the tests
PATH=$PATH:/usr/sbin:/sbin
IQN=iqn.2026-01.org.lunette.test

need()
{
	local p

	for p; do
		command -v "$p" >/dev/null || skip "no $p"
	done
}

# Ports that nobody listens on just now.
free_ports()
{
	python3 - "$1" <<'END'
import socket, sys
s = [socket.socket() for _ in range(int(sys.argv[1]))]
for x in s:
    x.bind(("127.0.0.1", 0))
print(*(x.getsockname()[1] for x in s))
END
}

# listening PID PORT: wait until the process serves the port; fails when it has ended.
listening()
{
	until (exec 3<>"/dev/tcp/127.0.0.1/$2") 2>/dev/null; do
		kill -0 "$1" 2>/dev/null || return 1
		sleep 0.05
	done
}

gone()
{
	while kill -0 "$1" 2>/dev/null; do
		sleep 0.02
	done
}

# istgt_conf PORT UCTL-PORT DIR AUTH IMAGE...: images are the LUNs of $IQN:disk.  With $PORT2 there is a second
# portal in a group of its own.
istgt_conf()
{
	local port=$1 uctl=$2 dir=$3 auth=$4 n=0 i

	shift 4
	mkdir -p "$dir"
	cat <<END
[Global]
  NodeBase "$IQN"
  PidFile $dir/istgt.pid
  AuthFile $dir/auth.conf
  MediaDirectory $dir
  LogFacility "local7"
  Timeout 30
  NopInInterval 20
  DiscoveryAuthMethod None
  MaxSessions 64
  MaxConnections 4
  MaxR2T 32
  MaxOutstandingR2T 16
  DefaultTime2Wait 2
  DefaultTime2Retain 60
  FirstBurstLength 262144
  MaxBurstLength 1048576
  MaxRecvDataSegmentLength 262144
  InitialR2T Yes
  ImmediateData Yes
  DataPDUInOrder Yes
  DataSequenceInOrder Yes
  ErrorRecoveryLevel 0
[UnitControl]
  AuthMethod None
  Portal UC1 127.0.0.1:$uctl
  Netmask 127.0.0.1
[PortalGroup1]
  Portal DA1 127.0.0.1:$port
${PORT2:+[PortalGroup2]
  Portal DA2 127.0.0.1:$PORT2}
[InitiatorGroup1]
  InitiatorName "ALL"
  Netmask 127.0.0.1
[LogicalUnit1]
  TargetName disk
  Mapping PortalGroup1 InitiatorGroup1
  ${PORT2:+Mapping PortalGroup2 InitiatorGroup1}
  AuthMethod $auth
  AuthGroup AuthGroup1
  UnitType Disk
END
	for i; do
		echo "  LUN$n Storage $i Auto"
		n=$((n + 1))
	done
	printf '[AuthGroup1]\n  Auth "chapuser" "chapsecret1234"\n' >"$dir/auth.conf"
	chmod 600 "$dir/auth.conf"
}

run_istgt()
{
	LD_PRELOAD=$PWD/tests/system/istgt_sleep.so exec istgt -D -c "$T/istgt.conf" >"$T/istgt.log" 2>&1
}

# start_istgt IMAGE...: a target with COMPARE AND WRITE and PREEMPT AND ABORT; $ISTGT, $PORT, $URL.  PORTS=2
# before it: also $PORT2.
start_istgt()
{
	local uctl n

	need istgt python3
	for n in 1 2 3 4 5; do
		read -r PORT uctl PORT2 <<<"$(free_ports $((1 + ${PORTS:-1})))"
		istgt_conf "$PORT" "$uctl" "$T/istgt" "${AUTH:-None}" "$@" >"$T/istgt.conf"
		run_istgt &
		ISTGT=$!
		URL=iscsi://127.0.0.1:$PORT/$IQN:disk
		listening "$ISTGT" "$PORT" && return
	done
	cat "$T/istgt.log"
	fail "istgt doesn't start"
}

# The same target once more, on the same port.
restart_istgt()
{
	local n

	for n in 1 2 3 4 5 6 7 8; do
		run_istgt &
		ISTGT=$!
		listening "$ISTGT" "$PORT" && return
		sleep 0.$n
	done
	cat "$T/istgt.log"
	fail "istgt doesn't start again"
}

tgt()
{
	tgtadm -C "$TGT_ID" --lld iscsi "$@"
}

# tgt_delete OPTION...: deletes a LUN or a target.  tgtd refuses that while a command is in progress.
tgt_delete()
{
	local error

	until error=$(tgt --op delete "$@" 2>&1); do
		[[ $error = *"still active"* ]] || fail "cannot delete $*: $error"
		sleep 0.05
	done
}

# start_tgt IMAGE...: a target with SCSI-2 reservations; $TGT, $PORT, $URL (its LUNs begin with 1).  TGT_PRELOAD
# before it: a library that goes into it.
start_tgt()
{
	local n=1 i

	need tgtd tgtadm python3
	[ "$(id -u)" = 0 ] || skip "not root: tgtd's control socket"
	PORT=$(free_ports 1)
	TGT_ID=$((PORT % 30000 + 1))
	LD_PRELOAD=${TGT_PRELOAD:-} tgtd -f -C "$TGT_ID" --iscsi portal=127.0.0.1:"$PORT" >"$T/tgt.log" 2>&1 &
	TGT=$!
	until tgt --op show --mode target >/dev/null 2>&1; do
		kill -0 "$TGT" 2>/dev/null || { cat "$T/tgt.log"; skip "tgtd doesn't start"; }
		sleep 0.05
	done
	tgt --op new --mode target --tid 1 -T "$IQN:tgt"
	for i; do
		tgt --op new --mode logicalunit --tid 1 --lun $n -b "$i"
		n=$((n + 1))
	done
	tgt --op bind --mode target --tid 1 -I ALL
	URL=iscsi://127.0.0.1:$PORT/$IQN:tgt
	listening "$TGT" "$PORT" || fail "tgtd"
}

# host_mount HOST DEVICE OPTIONS: beside others; its log is $T/log-HOST.
host_mount()
{
	local h=$1 p

	mkdir -p "$T/mnt-$h" "$T/ctl-$h"
	rm -f "$T/pid-$h"
	"$FUSE" -f -o "shared,control_dir=$T/ctl-$h,pidfile=$T/pid-$h,$3" "$2" "$T/mnt-$h" \
		>"$T/log-$h" 2>&1 &
	p=$!
	# The daemon writes its pid file after the mount has appeared.
	until mountpoint -q "$T/mnt-$h" && [ -s "$T/pid-$h" ]; do
		kill -0 "$p" 2>"$T/err" || fail "$(cat "$T/log-$h")"
		sleep 0.05
	done
}
host_pid() { cat "$T/pid-$1"; }
host_forget() { "$FUSE" -u -z "$T/mnt-$1" 2>"$T/err" || umount -l "$T/mnt-$1"; }
host_unmount()
{
	local pid

	pid=$(host_pid "$1")
	"$FUSE" -u "$T/mnt-$1"
	gone "$pid"
}

# start_proxy: quirk_proxy.py in front of the target at $PORT, controlled by files in $T; sets $PROXY_URL.
start_proxy()
{
	local port

	port=$(free_ports 1)
	python3 "$SRC/tests/system/iscsi/quirk_proxy.py" "$port" "$PORT" "$T" >"$T/proxy.log" &
	listening $! "$port" || fail "the proxy does not start"
	PROXY_URL=${URL/:$PORT/:$port}
}
