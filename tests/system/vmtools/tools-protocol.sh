#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# The host's side of VMware Tools, against a scripted guest: see protocol.py.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"

assemble_disk "$SRC/tests/system/vmtools/port.S" "$T/port.img"
assemble_disk "$SRC/tests/system/vmtools/bulk.S" "$T/bulk.img"
"$MKFS" --size 2G --version 6 -L ds "$IMG" >/dev/null
start_hostd
hv datastore add ds "$IMG" --mountpoint "$MNT"
hv create vm --dir ds -i "$T/port.img" -m 16 --register
hv set vm serial0.present=TRUE serial0.fileType=network serial0.fileName=tcp://127.0.0.1:7000
python3 -B "$SRC/tests/system/vmtools/protocol.py" "$@"

echo "the bulk port carries a request and a reply of several pages"
hv create bulk --dir ds -i "$T/bulk.img" -m 16 --register
hv set bulk "guestinfo.long=$(seq -s , 2000)"
hv start bulk
has_reply() { hv console bulk --log | grep -aF "1 $(seq -s , 2000)"; }
await has_reply
hv stop --hard bulk

echo "a QEMU that does not take the library runs without the Tools"
chmod 755 "$RUN"
printf '#!/bin/sh\nunset LD_PRELOAD\nexec %s "$@"\n' "$(command -v qemu-system-x86_64)" |
	install /dev/stdin "$RUN/qemu-system-x86_64"
status 0 hv start vm --qemu "$RUN/qemu-system-x86_64"
grep 'runs without VMware Tools.*lacks the symbols' "$T/err"
has vm .state on
