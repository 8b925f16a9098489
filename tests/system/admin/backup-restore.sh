#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Instant restores, boot tests, single disks and datastore mappings.
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/../api/lib.sh"

same_disk()
{
	vdisk convert --as raw "$1" "$T/restored.raw" >/dev/null
	cmp "$T/restored.raw" "$2"
	rm "$T/restored.raw"
}

first_backup() { hv backup list "$1" --json | jq -r '.backups[0].backup'; }
has_no_snapshot() { hv snapshot list "$1" --json | jq -e '.snapshots == []' >/dev/null; }

start_api
"$MKFS" --size 1G -L other "$T/other.img" >/dev/null
hv datastore add other "$T/other.img" --mountpoint "$T/mnt-other"
# Copies its boot sector to the next one: mov ax,301; mov bx,7c00; mov cx,2; mov dh,0; int 13; 1: hlt; jmp 1
boot_sector "$T/db.img" '\xb8\x01\x03\xbb\x00\x7c\xb9\x02\x00\xb6\x00\xcd\x13\xf4\xeb\xfd'
head -c 5M /dev/urandom >>"$T/db.img"
cp "$T/db.img" "$T/written.img"
dd if="$T/db.img" of="$T/written.img" count=1 seek=1 conv=notrunc status=none
hv create db --dir ds -i "$T/db.img" -m 16 --register
hv backup job add job "$T/nas" --vms web,db --schedule manual
hv backup run job
hv backup run job
db=$(first_backup db)
before=$(cat "$T"/nas/job/*/B* | sha256sum)

echo "== one disk, and a mapping"
same_disk "$(hv backup restore-disk "$db" "$(hv backup disks "$db" --json | jq -r '.disks[0].node')")" "$T/db.img"
refused 1 'has no disk' hv backup restore-disk "$db" scsi3:3
hv backup restore "$db" --name split --dir ds --map-datastore ds=other
equal "$(field split '.drives[0].path')" "$T/mnt-other/split/db.vmdk"
same_disk "$T/mnt-other/split/db.vmdk" "$T/db.img"

echo "== a VM moves while it runs from its backup"
hv backup restore "$(first_backup web)" --replace --instant
await has_no_snapshot web
equal "$(field web .vmx)" "$MNT/web_1/web.vmx"
await console_shows web A
counts web B

echo "== the backup and the snapshot stay until the move, also while the VM is off"
hv backup restore "$db" --name early --instant --no-move
await has early '.usage.disk_written_bytes > 0' true
refused 3 'backup finish' hv snapshot delete early 'Instant restore'
hv stop --hard early
refused 3 'backup finish' hv snapshot delete early 'Instant restore'
refused 3 'still reads from' hv backup remove "$db"
mv "$T/nas" "$T/away"
refused 1 'cannot read the backup' hv backup finish early
mv "$T/away" "$T/nas"
hv backup finish early
has_no_snapshot early
same_disk "$MNT/early/db.vmdk" "$T/written.img"

echo "== two boot tests at once"
hv backup test "$db" >"$T/tested" &
refused 1 'has not written' hv backup test "$(first_backup web)" --timeout 2
wait $!
grep 'disk writes' "$T/tested"
equal "$(find "$MNT/instant-restores" -name '*.vmdk')" ''
equal "$(cat "$T"/nas/job/*/B* | sha256sum)" "$before"
hv backup remove "$db"
hv stop --hard web
