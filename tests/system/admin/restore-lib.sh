# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Sourced by the tests of restores.
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../api/lib.sh"

same_disk()
{
	vdisk convert --as raw "$1" "$T/restored.raw" >/dev/null
	cmp "$T/restored.raw" "$2"
	rm "$T/restored.raw"
}

first_backup() { hv backup list "$1" --json | jq -r '.backups[0].backup'; }
has_no_snapshot() { hv snapshot list "$1" --json | jq -e '.snapshots == []' >/dev/null; }

# create_db MIB: the VM db.  Its disk is $T/db.img, and $T/written.img once it has booted.
create_db()
{
	# Copies its boot sector to the next one: mov ax,301; mov bx,7c00; mov cx,2; mov dh,0; int 13; 1: hlt; jmp 1
	boot_sector "$T/db.img" '\xb8\x01\x03\xbb\x00\x7c\xb9\x02\x00\xb6\x00\xcd\x13\xf4\xeb\xfd'
	noise "$1"M >>"$T/db.img"
	cp "$T/db.img" "$T/written.img"
	dd if="$T/db.img" of="$T/written.img" count=1 seek=1 conv=notrunc status=none
	hv create db --dir ds -i "$T/db.img" -m 16 --register
}

# run_instantly BACKUP NAME: returns when the guest of create_db has written.
run_instantly()
{
	hv backup restore "$1" --name "$2" --instant --no-move
	await has "$2" '.usage.disk_written_bytes > 0' true
}
