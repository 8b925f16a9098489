#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Volumes on iSCSI LUNs: the tools, the mount, CHAP, units that aren't there, a target that goes away.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$(dirname "$0")/../san-lib.sh"
need jq

says()
{
	grep -qF -- "$1" "$T/err" || fail "no \"$1\" in: $(cat "$T/err")"
}

noise 3000000 >"$T/f"

# on a device with COMPARE AND WRITE, with CHAP
truncate -s 1500M "$T/a.img"
truncate -s 8M "$T/b.img"
AUTH=CHAP start_istgt "$T/a.img" "$T/b.img"
HOST=${URL#iscsi://}
CHAP=iscsi://chapuser%chapsecret1234@$HOST
status 1 "$VMFS" info "$URL/0"
says "no session"
status 1 "$VMFS" info "iscsi://chapuser%wrongsecret123@$HOST/0"
says "uthentication"
status 1 "$VMFS" info "$CHAP/7"
status 1 "$VMFS" info "iscsi://chapuser%chapsecret1234@127.0.0.1:$PORT/$IQN:other/0"
status 1 "$VMFS" info "iscsi://127.0.0.1:1/$IQN:disk/0"
says "no session"
"$VMFS" format -L san "$CHAP/0" >/dev/null
"$VMFS" put --allow-volatile-pr "$CHAP/0" "$T/f" /
"$VMFS" get "$CHAP/0" /f "$T/g"
same "$T/f" "$T/g"
"$VMFS" put --no-caw "$CHAP/0" "$T/f" /reserved      # by SCSI-2 reservations
status 3 "$VMFS" format "$CHAP/0"       # there is something on it
status 1 "$VMFS" format "$CHAP/1"       # too small
status 0 "$FSCK" "$CHAP/0"
equal "$("$VMFS" volumes --json "$CHAP/0" | jq -r '.volumes[0].label')" san "label"
"$VMFS" info "$CHAP/0" | grep >/dev/null secret && fail "the password is shown"
# what was written there is what lies on the image
status 0 "$FSCK" "$T/a.img"
"$VMFS" get "$T/a.img" /f "$T/h"
same "$T/f" "$T/h"

# the mount; while it is there the tools find it
if [ "$(id -u)" = 0 ] && [ -w /dev/fuse ]; then
	"$FUSE" -o pidfile="$T/pid",fence=file "$CHAP/0" "$MNT"
	same "$T/f" "$MNT/f"
	grep -q secret /proc/self/mountinfo && fail "the password is in the table of mounts"
	cp "$T/f" "$MNT/m"
	sync "$MNT/m"
	equal "$("$VMFS" info --json "$CHAP/0" | jq -r .mounted)" true "mounted"
	# the target goes and comes back: what waits goes on
	kill -KILL "$ISTGT"
	gone "$ISTGT"
	restart_istgt
	cp "$T/f" "$MNT/n"
	same "$T/f" "$MNT/n"
	"$FUSE" -u "$MNT"
	gone "$(server_pid)"
	status 0 "$FSCK" "$CHAP/0"
	"$VMFS" get "$CHAP/0" /n "$T/n"
	same "$T/f" "$T/n"

	# --force does not format under a mount.  The image has no mount of its own, as on another host.
	for options in rw,fence=file rw,fence=pr,allow_volatile_pr ro; do
		host_mount a "$CHAP/0" "$options"
		status 3 "$VMFS" format --force "$CHAP/0"
		says "the volume is mounted on this host"
		if [ $options != ro ]; then
			status 3 "$VMFS" format --force "$T/a.img"
			says "a host uses this volume"
		fi
		same "$T/f" "$T/mnt-a/n"
		host_unmount a
	done

	# a copy's heartbeat stands still, although its host lives
	host_mount a "$CHAP/0" "rw,fence=pr,allow_volatile_pr,beat_ms=1000,lease_ms=6000"
	cp --sparse=always "$T/a.img" "$T/copy.img"
	status 3 "$VMFS" format "$T/copy.img"
	says "use --force if that host is off"
	status 0 "$VMFS" format --force "$T/copy.img"
	host_unmount a
fi

# a target whose COMPARE AND WRITE says that it matched whatever is there: nothing is written to it
PROXY=$PWD/tests/system/iscsi/bio_iscsi
[ -x "$PROXY" ] || exit 0
mkfifo "$T/port"
"$PROXY" lie "$PORT" >"$T/port" &
read -r LIAR <"$T/port"
LIE=iscsi://chapuser%chapsecret1234@127.0.0.1:$LIAR/$IQN:disk/0
equal "$("$VMFS" info --json "$CHAP/0" | jq -r '.devices[0].atomic')" "compare and write" "as it claims"
status 1 "$VMFS" put "$LIE" "$T/f" /lie
says "claims COMPARE AND WRITE"
if can_mount; then
	status 1 "$FUSE" -o rw,pidfile="$T/pid" "$LIE" "$MNT"
	says "claims COMPARE AND WRITE"
fi
status 1 "$VMFS" get "$CHAP/0" /lie "$T/no"
status 0 "$FSCK" "$CHAP/0"

# --force finds the mounted extent among the target's other LUNs
if can_mount; then
	truncate -s 1G "$T/first.img" "$T/second.img"
	start_istgt "$T/first.img" "$T/second.img"
	"$VMFS" format "$URL/0" "$URL/1" >/dev/null
	host_mount a "$URL/0" "ro,device=$URL/1"
	for lun in 0 1; do
		status 3 "$VMFS" format --force "$URL/$lun"
		says "mounted on this host"
	done
	host_unmount a
	status 0 "$VMFS" format --force "$URL/1"
fi
