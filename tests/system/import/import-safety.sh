#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# What hv import finds before it touches the source, and that a warm import leaves exactly one VM running.
# shellcheck source=tests/system/import/lib.sh
. "$(dirname "$0")/lib.sh"

import() { hv import "${PROXIED[@]}" --datastore new "$@"; }
result_has() { jq -e "$1" "$T/out" >/dev/null || fail "expected $1 in: $(cat "$T/out")"; }
snapshots() { old hv snapshot list "$1" --json | jq '.snapshots | length'; }

# The VM db has run without a break, and nothing is left of the import.
untouched()
{
	equal "$(old field db .supervisor_pid) $(snapshots db) $(ls "$T/mnt-new")" "$RUN_PID 0 "
}

# The original runs again, and the copy cannot start.
reverted()
{
	equal "$(old field db .state)" on
	status 1 hv status db
	[ ! -e "$T/mnt-new/db/db.vmx" ] || fail "the copy has a .vmx"
}

# with SUFFIX LINE...: the file of the VM app has these lines in addition, and its others are as they were created.
with()
{
	cp "$T"/app.{vmx,vmdk,vmsd} "$T/mnt-old/app"
	printf '%s\n' "${@:2}" >>"$T/mnt-old/app/app.$1"
}

# exports FIRST SECOND MEMBERS: the disks of db are locked, and are exported from these images.
exports()
{
	faults "{\"locked\": \"flat\", $3, \"export\": {\"VirtualAHCIController0:3\": \"$T/$2.vmdk\",
		\"VirtualLsiLogicController0:0\": \"$T/$1.vmdk\"}}"
}

start_hosts 2G
start_proxy 8444
for disk in boot data; do
	# Increments a byte of its second sector at each boot:
	# mov ax,201; mov bx,8000; mov cx,2; mov dh,0; int 13; inc byte [bx]; mov ax,301; int 13
	# mov dx,3f8; mov al,'A'; out; 1: hlt; jmp 1
	code='\xb8\x01\x02\xbb\x00\x80\xb9\x02\x00\xb6\x00\xcd\x13\xfe\x07\xb8\x01\x03\xcd\x13'
	boot_sector "$T/$disk.img" "$code"'\xba\xf8\x03\xb0A\xee\xf4\xeb\xfd'
	noise 9M >>"$T/$disk.img"
	truncate -s 16M "$T/$disk.img"
done
old hv create db --dir old -i "$T/boot.img" -m 16 --register
old vdisk convert --as thin "$T/data.img" "$T/mnt-old/db/data.vmdk"
hv network add 'VM Network' --user
old hv set db --disk-bus scsi --add-nic 'VM Network'
old hv set db sata0.present=TRUE sata0:3.present=TRUE sata0:3.fileName=data.vmdk bios.hddOrder=scsi0:0
old hv create app --dir old -i "$T/boot.img" -m 16 --register
cp "$T"/mnt-old/app/app.{vmx,vmdk} "$T"
: >"$T/app.vmsd"
old hv start db
await old console_shows db A
RUN_PID=$(old field db .supervisor_pid)

echo "== a fault of the last VM is found before the first is touched"
faults '{"off": {}}'
with vmdk 'ddb.iofilters = "vmwarevmcrypt"'
refused 1 'app.*encrypted' import db app --warm
with vmdk 'RW 8 VMFS "lost-flat.vmdk"'
refused 1 'no file.*lost-flat' import db app --warm
with vmx 'ethernet0.present = "TRUE"'
refused 1 'ethernet0 names no network' import db app --warm
import db app --warm --dry-run --map-network ethernet0=lan
status 1 import db app --warm --dry-run --json
result_has '[.plans[].ready] == [true, false] and (.plans[0] | .warm and .copy_bytes == 33554432 and .downtime_s == 1)'
with vmx 'pciPassthru0.present = "TRUE"'
refused 1 pciPassthru import db "[old] app/app.vmx" --warm
with vmx
refused 1 'two of the VMs' import db db --warm
mkdir "$T/small"
mount -t tmpfs -o size=25M small "$T/small"
import db --warm --dry-run --datastore "$T/small"
refused 1 'db.*needs.*on small' import app db --warm --datastore "$T/small"
umount "$T/small"
untouched

echo "== no warm copy is possible"
faults '{"off": {}, "refused": "Snapshot_Task"}'
refused 3 'refused a snapshot.*allow-outage' import db --warm
faults '{"off": {}, "locked": "flat", "refused": "ExportSnapshot"}'
refused 3 'does not export.*allow-outage' import db --warm
faults '{"off": {}, "locked": "flat", "export": {"VirtualLsiLogicController0:0": ""}}'
refused 3 'cannot be matched' import db --warm
untouched

echo "== the export has the wrong disks"
old hv snapshot create db --name lunette-import --no-quiesce
old vdisk convert --as streamOptimized "$T/mnt-old/db/db.vmdk" "$T/boot.vmdk"
old vdisk convert --as streamOptimized "$T/mnt-old/db/data.vmdk" "$T/data.vmdk"
exports data boot '"off": {}'
refused 1 'differs from that file.*started again' import db --warm --start
reverted
rm -r "$T/mnt-new/db"

echo "== the export breaks four times, and the import is cancelled after the shutdown"
exports boot data '"breaks": [1000000, 2000000, 3000000, 4000000], "off": {"locked": "flat"}'
refused 1 'cancelled.*started again' import db --warm --start &
await old has db .state off
hv task cancel "$(hv task list --json | jq '.tasks[] | select(.state == "running").id')"
wait $!
equal "$(grep -c LeaseAbort "$T/faults.log") $(grep -c LeaseComplete "$T/faults.log")" '4 2'
reverted

echo "== the copy does not start"
exports none none '"off": {}'
ip link add br0 type bridge
hv network add bridged --bridge br0
mount -t tmpfs no-tun /dev/net
refused 1 'does not run.*started again' import db --warm --start --map-network 'VM Network=bridged'
umount /dev/net
reverted

echo "== the next attempt needs no export, and has all that the original has written since"
await old console_shows db A
exports none none '"off": {}'
status 0 import db --warm --json
result_has '.imported[0].warm'
equal "$(old field db .state) $(snapshots db)" 'off 0'
for i in 0 1; do same_disk "$(old field db ".drives[$i].path")" "$(field db ".drives[$i].path")"; done

echo "== a running VM with an independent disk, or one that would not start here"
old hv set db sata0:3.mode=independent-persistent
old hv start db
faults '{"off": {}}'
refused 3 'independent disk' import db --name other --warm
ip link delete br0
refused 3 'would not start here.*br0' import db --name other --warm --allow-outage \
	--map-network 'VM Network=bridged'
status 0 import db --name other --warm --allow-outage --json
result_has '.imported[0].warm == false'

echo "== distributed and NSX networks go by their names"
with vmx 'ethernet0.present = "TRUE"' 'ethernet0.dvs.portgroupId = "dvportgroup-42"' \
	'ethernet1.present = "TRUE"' 'ethernet1.opaqueNetwork.id = "1-2"'
faults "$(jq -n 'def property(name; value): "<propSet><name>\(name)</name><val>\(value)</val></propSet>";
	{replace: [["(?=</RetrievePropertiesResponse>)",
		"<returnval><obj>dvportgroup-42</obj>" + property("name"; "Production") + "</returnval>" +
		"<returnval><obj>o7</obj>" + property("name"; "DMZ") +
		property("summary"; "<opaqueNetworkId>1-2</opaqueNetworkId>") + "</returnval>"]]}')"
refused 1 'no network "DMZ"' import app --map-network dvportgroup-42=lan
import app --name nics --map-network Production=lan --map-network DMZ=lan
equal "$(field nics '[.nics[].network] | @text')" '["lan","lan"]'

echo "== leftovers of backup products, on a datastore with a plus in its name"
faults '{"twice": true, "replace": [["\\[old\\]", "[a+b]"]]}'
with vmdk 'ddb.iofilters = "spm:writecache"'
status 1 import app --dry-run --json
result_has 'any(.plans[0].checks[]; .status == "error" and (.detail | contains("writecache")))'
with vmdk 'ddb.iofilters = "hpereplication"' 'ddb.sidecars = "hpereplication_1,app-01.vmfd"'
sed -i s/^version=1/version=5/ "$T/mnt-old/app/app.vmdk"
printf 'snapshot%s\n' '.numSnapshots = "1"' '.current = "7"' '0.uid = "7"' '0.disk0.fileName = "app-000001.vmdk"' \
	'1.uid = "8"' '1.disk0.fileName = "app.vmdk"' >"$T/mnt-old/app/app.vmsd"
status 0 import app --start --json
result_has '[.warnings[] | select(test("left out|without its sidecars"))] | length == 3'
await console_shows app A
hv snapshot create app --no-quiesce
status 0 hv snapshot list app --json
result_has '[.snapshots[].parent] == [null]'
