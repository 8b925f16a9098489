#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# A VM that runs from its backup migrates, and is restarted by HA.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"

has_written() { shows "$1" '.usage.disk_written_bytes > 0' status db; }

lab_cluster 3
# Copies its boot sector to the next one: mov ax,301; mov bx,7c00; mov cx,2; mov dh,0; int 13; 1: hlt; jmp 1
printf '\xb8\x01\x03\xbb\x00\x7c\xb9\x02\x00\xb6\x00\xcd\x13\xf4\xeb\xfd%494s\x55\xaa' '' >"$LAB/disk.img"
noise $(((4 << 20) - 512)) >>"$LAB/disk.img"
on 1 hv create db -d ds -m 16 -i "$LAB/disk.img" --register
dd if="$LAB/disk.img" of="$LAB/disk.img" count=1 seek=1 conv=notrunc status=none
on 1 hv ha enable db
on 1 hv backup job add job "$LAB/nas" --vms db --schedule manual
backup=$(on 1 hv backup run job --json | jq -r '.backups[0].backup')

on 1 hv backup run job

step "a boot test"
expect 2 '.evidence == "disk writes"' backup test "$backup"

step "migration"
on 2 hv backup restore "$backup" --replace --instant --no-move
await has_written 2
second=$(($(host_of 2 db) % 3 + 1))
third=$((second % 3 + 1))
mv "$LAB/nas" "$LAB/away"
refused 2 'cannot read the backup' migrate db host$second
mv "$LAB/away" "$LAB/nas"
on 2 hv migrate db host$second
refused $third 'still reads from|being restored' backup remove "$backup"

step "HA restarts it when the target is back"
mv "$LAB/nas" "$LAB/away"
power_off $second
await shows $third 'tostring | contains("cannot read the backup")' ha status
mv "$LAB/away" "$LAB/nas"
await has_written $third

step "it moves"
on $third hv backup finish db
expect $third '.snapshots == []' snapshot list db
on $third hv stop --hard db
on $third cmp /run/ds/db_1/db-flat.vmdk "$LAB/disk.img"
on $third hv backup remove "$backup"
lab_check
