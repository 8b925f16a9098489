#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# What a guest keeps from run to run: its generation ID, its clock, its certificates and its boot disk.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"

setting() { sed -n "s/^$2 = \"\(.*\)\"/\1/p" "$1/$1.vmx"; }
argv() { tr '\0' '\n' <"/proc/$(field "$1" .pid)/cmdline"; }
genid() { argv "$1" | sed -n 's/^vmgenid,guid=//p'; }

# at_start VM COMMAND: runs the command for the started VM.
at_start()
{
	hv start --paused "$1" >/dev/null
	"$2" "$1"
	hv stop --hard "$1" >/dev/null
}

# is_new VM: it has a generation ID that no VM has had.
is_new()
{
	local id

	id=$(at_start "$1" genid)
	[ -n "$id" ] || fail "$1 has no generation ID"
	! grep -q "$id" ids || fail "$1 has the generation ID of an earlier state"
	echo "$id" >>ids
}

cd "$T"
counter_image counter.img
touch ids

echo "Windows gets a generation ID, which changes with each rollback or copy"
hv create dc -d . -i counter.img -m 16 -g windows2019srv-64 --register
is_new dc
equal "$(at_start dc genid)" "$(<ids)"
hv snapshot create dc --name before
hv snapshot revert dc before
is_new dc
hv start dc --paused --overlay overlay
hv stop --hard overlay/dc.vmx
is_new overlay/dc.vmx
hv set dc vmGenCounter.enable=FALSE
equal "$(at_start dc genid)" ""

echo "another guest gets one on request, at a power-on; an OVA has that request"
hv create other -d . -i counter.img -m 16 -g windows7srv-64 --register
hv start other --paused
hv set other vmGenCounter.enable=TRUE
hv suspend other
hv resume other
equal "$(genid other)" ""
hv stop --hard other
is_new other
hv set other vmGenCounter.enable=
vdisk ova export other/other.vmx other.ova
vdisk ova import other.ova imported
is_new imported/other.vmx

echo "the clock keeps its distance from UTC, in any zone of the host"
# Prints the hour and minute of the RTC.  Each byte on COM1 then adds an hour to it.
as --32 -o clock.o <<'END'
	.code16
1:	mov $2, %ah; int $0x1a; push %cx; mov $0x3f8, %dx; mov %cx, %bx; mov $4, %cx
2:	rol $4, %bx; mov %bl, %al; and $15, %al; add $48, %al; out %al, %dx; loop 2b
	mov $10, %al; out %al, %dx
3:	sti; hlt; mov $0x3fd, %dx; in %dx, %al; test $1, %al; jz 3b; mov $0x3f8, %dx; in %dx, %al
	mov $2, %ah; int $0x1a; mov %ch, %al; add $1, %al; daa; mov %al, %ch; mov $3, %ah; int $0x1a; jmp 1b
	.org 510; .word 0xaa55
END
objcopy -O binary -j .text clock.o clock.img
truncate -s 1M clock.img
# The guest's day must not end, so its first host has about 6 o'clock.
zone=$((6 - 10#$(date -u +%H)))
# shows HOURS: the guest has last printed this distance from UTC, or that of a minute ago.
shows() { console_shows clock "^($(date -u -d "$1 hours" +%H%M)|$(date -u -d "$1 hours -1 min" +%H%M))\$"; }
stored() { [ $((($(setting clock rtc.diffFromUTC) - $1 * 3600) / 10)) = 0 ]; }
hv create clock -d . -i clock.img -m 16 -g windows2019srv-64 --register
TZ=UTC$((-zone)) hv start clock
await shows $zone
printf x | hv console clock >/dev/null
await stored $((zone + 1))
hv suspend clock
TZ=UTC-11:30 hv resume clock
printf x | hv console clock >/dev/null
await stored $((zone + 2))
kill -KILL "$(field clock .supervisor_pid)" "$(field clock .pid)"
await has clock .state off
TZ=UTC+5:30 hv start clock
await shows $((zone + 2))
printf x | hv console clock >/dev/null
await shows $((zone + 3))
hv stop --hard clock
stored $((zone + 3)) || fail "the offset is $(setting clock rtc.diffFromUTC)"

echo "a new variable store has the certificates of 2023; an old one gets them only on request"
variables() { python3 -B "$SRC/tests/system/hv/efi_vars.py" "$1" | sort; }
CERTIFICATES='KEK 459ab6fb5e284d272d5e3e6abc8ed663829d632b
db 3fb39e2b8bd183bf9e4594e72183ca60afcd4277
db 45a0fa32604773c82433c3b7d59e7466b3ac0c67
db b5eeb4a6706048073f0ed296e7f580a790b59eaa'
STORE=secure/secure.secure.efivars
hv create secure -d . -i counter.img -m 128 --secure-boot --register
hv secure-boot update secure
hv start secure
await test -s $STORE
refused 3 'is running' hv secure-boot update secure
hv stop --hard secure
equal "$(variables $STORE | grep -cFx "$CERTIFICATES")" 4
sed -i 's/ CA 2023/ CA 2022/g' $STORE
cp $STORE old
at_start secure true
same old $STORE
hv secure-boot update secure --json >first &
hv secure-boot update secure --json >second
wait $!
equal "$(jq -s '[.[].added[]] | length' first second)" 4
equal "$(variables $STORE)" "$({ variables old; echo "$CERTIFICATES"; } | sort)"
sed 's/ CA 2011/ CA mine/g; s/PCA 2011/PCA mine/g' old | tee mine >$STORE
hv secure-boot update secure
same mine $STORE
head -c 1000 old >$STORE
refused 1 'is damaged' hv secure-boot update secure

echo "a disk takes its limit and its place in the boot order to another bus"
hv create moved -d . -i counter.img -m 16 --register
hv set moved --add-disk 1M
hv set moved bios.hddOrder=scsi0:1,scsi0:0 sched.scsi0:1.throughputCap=500
hv set moved --disk-bus nvme
equal "$(setting moved bios.hddOrder) $(setting moved sched.nvme0:1.throughputCap)" "nvme0:1,nvme0:0 500"
hv set moved --remove nvme0:1
equal "$(setting moved bios.hddOrder) $(grep -c throughputCap moved/moved.vmx || true)" "nvme0:0 0"

echo "a UEFI boot disk that comes to pvscsi stays there, unless it has booted from SATA"
[ -e "$(dirname "$(command -v hv)")/pvscsi.rom" ] || skip "the boot ROMs are not built"
disk_type() { argv "$1" | grep -oE '^(scsi|ide)-hd'; }
hv set moved --firmware efi scsi0.present= bios.hddOrder=
at_start moved true
hv set moved --disk-bus scsi
equal "$(at_start moved disk_type)" scsi-hd
hv set other --firmware efi
equal "$(at_start other disk_type)" scsi-hd
hv set other lunette.layout=
hv set other --memory 32
equal "$(at_start other disk_type)" ide-hd
