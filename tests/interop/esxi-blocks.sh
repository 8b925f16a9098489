#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Large file blocks and lazy-zeroed blocks: write, punch, truncate, delete and allocate.
# shellcheck source=tests/interop/esxi-lib.sh
. "$(dirname "$0")/esxi-lib.sh"

need_fuse

free_blocks()
{
	stat -f -c %f "$MNT"
}

check()
{
	unmount "$MNT"
	status 0 "$FSCK" -n "$IMG"
	status 0 python3 "$SRC/tests/interop/reader.py" check "$IMG"
}

fresh 6G
truncate -s 2G "$T/thick"
echo end >>"$T/thick"
"$VMFS" put "$IMG" "$T/thick" /thick
mount_volume
empty=$(($(free_blocks) + 1))
unmount "$MNT"
esxi lfb:/thick:{3,2,1,0} lazy:/thick:1024 free free free free

# Stale bytes under the mark never show, before or after the block is split.
mount_volume
for file in "$MNT/thick" "$T/thick"; do
	dd if="$T/data" of="$file" bs=1M seek=5000 oflag=seek_bytes conv=notrunc status=none
done
cmp -n 9M "$MNT/thick" "$T/thick"
check
mount_volume
for file in "$MNT/thick" "$T/thick"; do
	fallocate -p -o 1M -l 1M "$file"
done
truncate -s 1500M "$MNT/thick"
equal "$(free_blocks)" $((empty - 1499)) "free blocks after punching and truncating"
check
mount_volume
cmp -n 9M "$MNT/thick" "$T/thick"
rm "$MNT/thick"
check

# Two hosts use up the free large blocks, and each frees what the other has split.
mkdir "$T/mnt2"
mount_volume
equal "$(free_blocks)" "$empty" "free blocks after deleting"
"$FUSE" --control-dir "$T/ctl2" "$IMG" "$T/mnt2"
fallocate -l $((empty / 2))M "$MNT/a" &
fallocate -l $((empty / 2))M "$T/mnt2/b"
wait $!
status 1 fallocate -l 8M "$MNT/c"
reported "No space"
rm "$MNT/b" "$T/mnt2/a"
"$FUSE" --control-dir "$T/ctl2" -u "$T/mnt2"
truncate -s 7G "$IMG"
status 0 "$VMFS" grow "$MNT"
check

# Eager zeroing keeps the addresses of a large block.
fresh 3G
tools/vdisk create --volume "$IMG" --format zeroedthick /d.vmdk 3M
"$VMFS" put "$IMG" - /d-flat.vmdk </dev/null
esxi direct:/d-flat.vmdk lazy:/d-flat.vmdk:3
status 0 tools/vmkfstools --volume "$IMG" -k /d.vmdk
mount_volume
cmp -n 3M "$MNT/d-flat.vmdk" /dev/zero
check

# A large block with unknown metadata is not freed, and its disk stays complete.
"$VMFS" put "$IMG" - /d-flat.vmdk </dev/null
python3 "$SRC/tests/interop/patch_vmfs6.py" "$IMG" direct:/d-flat.vmdk >/dev/null
status 1 tools/vdisk delete --volume "$IMG" /d.vmdk
reported "unknown contents"
status 0 tools/vdisk info --volume "$IMG" /d.vmdk
status 0 "$FSCK" -n "$IMG"
