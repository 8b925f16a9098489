#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# hv trial of a LUN: each verdict, the report, two at once and a kill.  Not a byte of the LUN changes.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"
# shellcheck source=tests/system/import/trial-lib.sh
. "$(dirname "$0")/trial-lib.sh"
LUN=$T/lun.img DS=$T/mnt-ds
MARKUP='<img src=x onerror=alert(1)> & "Müller"'

has_results() { [ "$(find "$T/state/trials" -maxdepth 2 -name '*.json' | wc -l)" -ge "$1" ]; }
unchanged() { cmp "$LUN" "$T/lun.before" || fail "the LUN has changed"; }

"$MKFS" --version 6 --size 1G -L ds "$LUN" >/dev/null
mkdir "$DS"
vmfs-fuse "$LUN" "$DS"
sector_vm "$DS" a-login "$(says 'web login: ')"
hv set "$DS/a-login/a-login.vmx" "annotation=$MARKUP" scsi0.virtualDev=buslogic
sector_vm "$DS" markup "$(says 'Kernel panic - not syncing: <b>x</b>')"
hv set "$DS/markup/markup.vmx" "displayName=$MARKUP"
sector_vm "$DS" b-silent "$(says 'Loading')"
sector_vm "$DS" panics '\xba\x05\x05\xb0\x01\xee\xf4\xeb\xfd' # mov dx,505; mov al,1; out; 1: hlt; jmp 1
sector_vm "$DS" resets '\xb0\xfe\xe6\x64\xf4'                 # mov al,fe; out 64; hlt
sector_vm "$DS" stops '\xba\x04\x06\xb8\x00\x20\xef\xf4'      # mov dx,604; mov ax,2000; out; hlt
hv create empty --dir "$DS" -m 16 --disk 1M:thin
for vm in orphan passthrough huge typo; do sector_vm "$DS" $vm "$(says 'web login: ')"; done
hv snapshot create "$DS/orphan/orphan.vmx" --name base
rm "$DS/orphan/orphan.vmdk"
echo 'pciPassthru0.present = "TRUE"' >>"$DS/passthrough/passthrough.vmx"
sed -i 's/^memSize.*/memSize = "4194304"/I' "$DS/huge/huge.vmx"
sed -i 's/^memSize.*/memSize = "16 MB"/I' "$DS/typo/typo.vmx"
# Its first boot replaces its boot sector with the next sector, but only in the delta disk:
# mov ax,201; mov bx,8000; mov cx,2; mov dh,0; int 13; mov ax,301; dec cx; int 13; 1: hlt; jmp 1
boot_sector "$T/second.img" "$(says 'db login: ')"
boot_sector "$T/snapshot.img" '\xb8\x01\x02\xbb\x00\x80\xb9\x02\x00\xb6\x00\xcd\x13\xb8\x01\x03\x49\xcd\x13\xf4\xeb\xfd'
dd if="$T/second.img" of="$T/snapshot.img" count=1 seek=1 conv=notrunc status=none
hv create snapshot --dir "$DS" -i "$T/snapshot.img" -m 16
hv snapshot create "$DS/snapshot/snapshot.vmx" --name base
hv start "$DS/snapshot/snapshot.vmx"
await has "$DS/snapshot/snapshot.vmx" '.usage.disk_written_bytes > 0' true

echo "== a running VM is left alone, and nothing is written to the source"
trial 1 "$DS" snapshot
judged snapshot not-tried 'it is running'
hv stop --hard "$DS/snapshot/snapshot.vmx"
refused 3 'writes nothing to its source' hv trial "$DS" --report "$DS/report.html"
refused 1 'not the report of a trial' hv trial "$DS" --report "$T/second.img"
refused 1 'no accessible VM "nothing"' hv trial "$DS" nothing --report "$T/report.html"
refused 1 'only for a source esxi' hv trial "$DS" --snapshot --report "$T/report.html"
vmfs-fuse -u "$DS"
cp --sparse=always "$LUN" "$T/lun.before"

echo "== a second trial is refused, and a kill ends the guests"
hv trial "$LUN" --jobs 1 --report "$T/report.html" &
await has_results 1
await running_guests 1
refused 3 'another trial' hv trial "$LUN" --report "$T/report.html"
kill -KILL $!
await running_guests 0
unchanged
first_time=$(jq .result.time "$T"/state/trials/*/*.json)

echo "== the trial continues"
mapfile -t decided < <(printf '%s\n' a-login "$MARKUP" panics resets stops empty orphan passthrough huge typo snapshot)
trial 1 "$LUN" "${decided[@]}" --screenshots "$T/pictures"
equal "$(jq '.machines[0].time' "$T/out")" "$first_time"
judged a-login boots 'login prompt: "web login:"'
judged snapshot boots 'db login:'
judged "$MARKUP" fails 'panicked.*<b>x</b>'
judged panics fails 'reported a panic'
judged resets fails 'restarts again'
judged empty fails 'finds nothing to boot'
judged passthrough fails 'PCI passthrough'
judged stops unknown 'stopped by itself'
judged orphan not-tried 'orphan.vmdk'
judged huge not-tried 'memory'
judged typo not-tried '16 MB'
jq -e '.machines[0].hardware == [{device: "scsi0:0", before: "buslogic", after: "IDE"}]' "$T/out"
jq -e '.totals == {fails: 5, "not-tried": 3, unknown: 1, "boots-after-prepare": 0, boots: 2}' "$T/out"
equal "$(head -c 4 "$(jq -r '.machines[0].screenshot' "$T/out")" | tail -c 3)" PNG
! grep -F "$T/state" "$T/out" "$T/report.html" || fail "the result names the work directory"
! grep -E '<img src=x|<b>' "$T/report.html" || fail "text of the source is markup in the report"
[ "$(grep -c 'src="data:image/png' "$T/report.html")" -ge 6 ] || fail "the report lacks screenshots"
equal "$(stat -c %a "$T/report.html")" 600
[ -z "${LUNETTE_SCREENSHOTS:-}" ] || cp "$T/report.html" "$LUNETTE_SCREENSHOTS/trial.html"

echo "== a running QEMU is no sign of a boot"
trial 0 "$LUN" b-silent --timeout 2
judged b-silent unknown 'no sign'
unchanged
nothing_is_left

echo "== a VM that boots, but whose start would be refused; two VMs of one name"
mkdir "$T/twins"
sector_vm "$T/twins" web "$(says 'web login: ')"
cp -r "$T/twins/web" "$T/twins/other"
printf '%s\n' 'ethernet0.present = "TRUE"' 'ethernet0.dvs.portgroupId = "dvportgroup-7"' >>"$T/twins/web/web.vmx"
status 1 hv trial --report "$T/report.html" "$T/twins"
grep -E 'web/web.vmx +boots +ethernet0 ' "$T/out"
grep -E 'other/web.vmx +boots +- ' "$T/out"
grep -q 'errors to correct' "$T/report.html"
grep -q 'key of a distributed port group' "$T/report.html"
! grep 'have no effect' "$T/report.html" || fail "the key of the port group is reported"

echo "== a disk of a missing datastore is not taken for its namesake"
mkdir "$T/copied"
sector_vm "$T/copied" db "$(says 'db login: ')"
printf 'scsi0:1.present = "TRUE"\nscsi0:1.fileName = "/vmfs/volumes/other/db/db.vmdk"\n' >>"$T/copied/db/db.vmx"
trial 1 "$T/copied"
judged db not-tried 'leads to the disk of scsi0:0'

echo "== a datastore that is lost gives no verdict"
vmfs-fuse --pidfile "$T/pid" -o ro "$LUN" "$DS"
trial 1 "$DS" b-silent --timeout 8 &
await running_guests 1
kill_daemon "$(cat "$T/pid")"
wait $!
judged b-silent not-tried ''
umount -l "$DS"
nothing_is_left
