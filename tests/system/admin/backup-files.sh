#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Single files from a backup, through hv and the API.
GUESTS=small
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/../api/lib.sh"
# shellcheck source=tests/system/admin/guestfs.sh
. "$(dirname "$0")/guestfs.sh"
export LUNETTE_FILES_IDLE_S=10
NAME=$'a "b" ü\n<c>.txt'

# Two disks: ext4 on LVM, and XFS in a partition.
noise 3M >"$T/first"
noise 1M >"$T/second"
echo 'host secret' >"$T/secret"
truncate -s 64M "$T/lvm.img"
truncate -s 320M "$T/xfs.img"
LIBGUESTFS_BACKEND_SETTINGS=force_tcg guestfish --format=raw -a "$T/lvm.img" -a "$T/xfs.img" run \
	: pvcreate /dev/sda : vgcreate vg /dev/sda : lvcreate root vg 32 : mkfs ext4 /dev/vg/root \
	: mount /dev/vg/root / \
	: mkdir /etc : upload "$T/first" "/etc/$NAME" : ln-s "/etc/$NAME" /link : ln-s "$T/secret" /outside : umount / \
	: part-disk /dev/sdb gpt : mkfs xfs /dev/sdb1 : mount /dev/sdb1 / : upload "$T/second" /data
start_api
hv create db --dir ds -i "$T/lvm.img" -m 16 --register >/dev/null
vdisk convert --as thin "$T/xfs.img" "$MNT/db/data.vmdk" >/dev/null
hv set db --attach-disk "$MNT/db/data.vmdk"
hv backup job add job "$T/backups" --vms db --schedule manual
hv backup run job
backup=$(hv backup run job --json | jq -r '.backups[0].backup')

hv backup files "$backup" >"$T/other" &
shows 'vg-root' hv backup files "$backup"
wait $!
grep -q sdb1 "$T/other"
! grep -E "$T.* (ext4|xfs) " /proc/self/mounts || fail "the host's kernel has mounted the guest's filesystem"
hv backup files "$backup" /vg-root/etc --json |
	jq -e --arg name "$NAME" '.files == [.files[0] | select(.name == $name)]'
hv backup extract "$backup" /vg-root/link "$T/got"
cmp "$T/got" "$T/first"
refused 1 exists hv backup extract "$backup" /sdb1/data "$T/got"
refused 1 'not a file' hv backup extract "$backup" /vg-root/etc "$T/none"
for path in /vg-root/outside "/vg-root/../../../../../../..$T/secret" /../ready; do
	refused 1 'cannot find' hv backup extract "$backup" "$path" "$T/none"
done
download()
{
	curl -sSfk -u "$1:secret" -G https://127.0.0.1:8443/api/download/backup.extract \
		--data-urlencode "backup=$backup" \
		--data-urlencode "path=$2"
}
download admin /sdb1/data | cmp - "$T/second"
! download viewer /sdb1/data || fail "a read-only user has downloaded a file"

echo "== the view ends when it is idle, and damage is an error"
await sh -c "! grep -q '$RUN' /proc/self/mounts && ! pgrep -f '$T/[b]ackups|$RUN/ctl/[f]iles' >/dev/null"
python3 - "$T/second" "$T"/backups/job/*/B0001-*-1*.vmdk <<'END'
import sys
wanted = open(sys.argv[1], "rb").read()[-4096:]
for name in sys.argv[2:]:
    with open(name, "r+b") as disk:
        at = disk.read().find(wanted)
        if at > 0:
            disk.seek(at)
            disk.write(b"damage")
END
status 1 hv backup extract "$backup" /sdb1/data "$T/none"
[ ! -e "$T/none" ] || fail "a damaged file was extracted"
hv backup list db --json | jq -e '.backups[0].damaged'
await sh -c "! grep -q '$RUN' /proc/self/mounts"
