#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Two VMs with one multi-writer disk: what is refused, and how they end.  tests/array/multi-writer.sh has several hosts.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"
DS=$T/mnt-ds
DISK=$DS/one/one_1.vmdk

# For each byte on COM1, the guest writes it to the second disk, unless it is "?", and prints what it reads there.
# xor ax,ax; mov es,ax; mov ds,ax; mov bx,8000; mov al,'>'; jmp 3
# 1: sti; hlt; mov dx,3fd; in; test al,1; jz 1; mov dl,f8; in; mov [bx],al; mov cx,1; mov dx,81; cmp al,'?'; je 2
# mov ax,301; int 13; 2: mov ax,201; int 13; mov al,[bx]; 3: mov dx,3f8; out; jmp 1
boot_sector "$T/guest.img" '\x31\xc0\x8e\xc0\x8e\xd8\xbb\x00\x80\xb0\x3e\xeb\x25\xfb\xf4\xba\xfd\x03\xec\xa8\x01'\
'\x74\xf6\xb2\xf8\xec\x88\x07\xb9\x01\x00\xba\x81\x00\x3c\x3f\x74\x05\xb8\x01\x03\xcd\x13\xb8\x01\x02\xcd\x13\x8a\x07'\
'\xba\xf8\x03\xee\xeb\xd5'

# answers VM BYTE ANSWER
answers()
{
	printf %s "$2" | hv console "$1" >/dev/null
	await console_shows "$1" "$3\$"
}

start()
{
	hv start "$1"
	await console_shows "$1" '>$'
}

new_volume ds
new_volume other
for vm in one two; do hv create $vm -d "$DS" -m 16 -i "$T/guest.img" --adapter pvscsi --register; done
hv create elsewhere -d "$T/mnt-other" -m 16 --register
hv create local -d "$T" -m 16 --register

echo "settings"
refused 3 'thin.*vdisk fill inflate' hv set one scsi0:0.sharing=multi-writer
refused 1 'expected none or multi-writer' hv set one scsi0:0.sharing=yes
refused 1 'only to a disk that is added' hv set one --multi-writer
refused 3 'must be on a VMFS datastore' hv set local --add-disk 1M --multi-writer
echo 'scsi0:0.sharing = "multi-writer"' >>"$DS/one/one.vmx"
refused 3 'thin.*vdisk fill inflate' hv start one
status 1 hv check one
grep -q 'vdisk fill inflate' "$T/out" || fail "hv check: $(<"$T/out")"
hv set one scsi0:0.sharing=
hv set one --add-disk 4M --multi-writer
equal "$(field one '.drives[1] | "\(.multi_writer) \(.mode)"')" 'true independent-persistent'
refused 3 'on the datastore of its VM' hv set elsewhere --attach-disk "$DISK" --multi-writer
start one
hv set two --attach-disk "$DISK"
refused 1 'set sharing to multi-writer' hv start two
hv set two scsi0:1.sharing=multi-writer
start two

echo "each guest reads what the other has written"
answers one a a
answers two '?' a
answers two b b
answers one '?' b

echo "operations that are refused"
refused 3 'cluster locks.*shut it down' hv suspend one
refused 3 'cluster locks.*shut it down' hv pause one
refused 3 'without memory' hv snapshot create one --memory
refused 3 'make it independent' hv snapshot create two
refused 3 'multi-writer disk; power off' hv extend one scsi0:1 8M
refused 3 'multi-writer disk; remove' hv move one "$T/mnt-other"
refused 3 'multi-writer disk; remove' hv clone one three
refused 3 'power it off first' hv set one scsi0:1.sharing=none

echo "a backup says that it lacks the disk"
mkdir "$T/backups"
refused 1 'lacks the disk scsi0:1' vmfs backup run "$DS/one/one.vmx" "$T/backups"
answers one c c

echo "the VMs end with the daemon, and a pending write is not repeated"
serial=$(field one .serial_socket)
stop_process "$(<"$T/pid-ds")"
printf d | python3 -Sc 'import socket, sys
s = socket.socket(socket.AF_UNIX)
s.connect(sys.argv[1])
s.sendall(sys.stdin.buffer.read())' "$serial"
refused 1 'may still be pending' hv stop --hard two
killed ds
mount_one ds
await has one '"\(.state) \(.last_exit.reason)"' 'off writes in doubt'
await has two .state off
start two
answers two '?' c

echo "the disk outlives the VM that it was created for"
refused 0 "is kept: VM two uses it" hv delete one
answers two e e
hv stop --hard two
unmount_and_check ds other
