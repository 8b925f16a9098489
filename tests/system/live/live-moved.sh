#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# A disk in use has moved to another volume, whose process is killed: requests wait for the next one, and no write that was
# answered is lost, though nothing was flushed.  LUNETTE_LIVE_KILLS: how often (default 4).
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
for p in jq python3; do command -v "$p" >/dev/null || skip "no $p"; done
ONE=$T/mnt-one
TWO=$T/mnt-two
VMX=$ONE/web/web.vmx

exported()
{
	"$VMFS" exports --json "$ONE" | jq ".exports[0].$1"
}

# until_above FIELD NUMBER
until_above()
{
	until [ "$(exported "$1")" -gt "$2" ]; do
		kill -0 $load 2>/dev/null || { cat "$T/load"; fail "the client has ended"; }
	done
}

for v in one two; do
	new_volume $v 2G
done
"$PWD/tools/vdisk" create "$ONE/web/web.vmdk" 256M
printf '%s\n' 'config.version = "8"' 'scsi0.present = "TRUE"' 'scsi0:0.present = "TRUE"' 'scsi0:0.fileName = "web.vmdk"' >"$VMX"
"$VMFS" export "$ONE" /web/web.vmdk --vhost-user "$T/0.sock" --vmx /web/web.vmx >/dev/null
"$VMFS" disk "$ONE" move "$ONE/web/web.vmdk" "$TWO/web" --host >/dev/null
equal "$(named 0)" "$(portable "$TWO")/web/web.vmdk" "the path in the .vmx"
"$PWD/bench/vhost-load" --verify --rw mix --block 32768 --depth 8 --seconds 100000 "$T/0.sock" >"$T/load" 2>&1 &
load=$!
for ((k = 0; k < ${LUNETTE_LIVE_KILLS:-4}; k++)); do
	until_above requests $(($(exported requests) + 40))
	killed two
	until_above waiting 0
	mount_one two
	until_above requests $(($(exported requests) + 40))
	case $((k % 4)) in
	0 | 2) "$PWD/tools/hv" snapshot create "$VMX" >/dev/null ;;
	1) "$VMFS" disk "$ONE" track "$(named 0)" on >/dev/null ;;
	3) "$PWD/tools/hv" snapshot delete-all "$VMX" ;;
	esac
done
kill -TERM $load
wait $load || { cat "$T/load"; fail "the client has seen something else than it wrote"; }
"$VMFS" unexport "$ONE" "$T/0.sock" >/dev/null
"$PWD/tools/vdisk" check "$TWO/web/$(basename "$(named 0)")" >/dev/null
echo "a link goes right after it's closed, which the kernel tells the volume's process at the same time"
python3 - "$TWO/link" <<'END'
import fcntl, os, sys
SNAP_IOC_KEEP = 0x4CD1
for _ in range(1000):
    open(sys.argv[1], "w").close()
    with open(sys.argv[1]) as f:
        fcntl.ioctl(f, SNAP_IOC_KEEP)
    os.unlink(sys.argv[1])
END
unmount_and_check one two
echo "PASSED"
