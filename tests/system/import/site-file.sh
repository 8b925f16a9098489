#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# A site file on a single host: its mistakes, a datastore that arrives late, interruptions, and hv register --all.
# shellcheck disable=SC2119
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"

FILE=$T/site.yaml

expect()
{
	hv "${@:2}" --json >"$T/result" || true
	jq -e "$1" "$T/result" >/dev/null || fail "hv ${*:2}: expected $1 in: $(cat "$T/result")"
}

# states VM=STATE...: applies the file.
states()
{
	expect "[.items[] | select(.kind == \"VMs\") | .name + \"=\" + .state] | sort |
		join(\" \") == \"$*\"" site apply "$FILE"
}

# mistake SED-SCRIPT PATTERN
mistake()
{
	sed "$1" "$FILE" >"$T/wrong.yaml"
	! hv site apply "$T/wrong.yaml" 2>"$T/err" || fail "$1 was accepted"
	grep -E "wrong.yaml, line $2" "$T/err" || fail "$1: $(<"$T/err")"
}

# vmx DIRECTORY NAME [LINE...]
vmx()
{
	mkdir "$1"
	printf '%s\n' 'config.version = "8"' 'memSize = "16"' "displayName = \"$2\"" "${@:3}" >"$1/vm.vmx"
}

mkdir "$T/files"
vmx "$T/files/a" web 'ethernet0.present = "TRUE"' 'ethernet0.dvs.portgroupId = "dvportgroup-7"' \
	'ethernet0.dvs.portId = "1"'
vmx "$T/files/b" web 'uuid.bios = "56 4d 00 00 00 00 00 00-00 00 00 00 00 00 00 01"'
vmx "$T/files/c" db 'scsi0.present = "TRUE"' 'scsi0.sharedBus = "physical"'
vmx "$T/files/d" 'vCLS (1)'
vmx "$T/files/e" 007
"$MKFS" --bare --version 6 --size 1G -L esx "$IMG" >/dev/null
for dir in "$T"/files/*; do vmfs put -r "$IMG" "$dir" "/${dir##*/}"; done
python3 "$SRC/tests/interop/patch_esxi.py" "$IMG" left
cat >"$FILE" <<END
version: 1
datastores:
  lun1: {uuid: $(vmfs info --json "$IMG" | jq -r .uuid)}
networks:
  lan: {switch: vSwitch0, key: dvportgroup-7}
folders:
  Büro/no:
pools:
  small:
vms:
  web: {datastore: lun1, path: a/vm.vmx, folder: Büro/no, running: yes}
  copied:
    datastore: lun1
    path: b/vm.vmx
    uuid: 564d0000-0000-0000-0000-000000000001
    folder: Büro/no
  007: {datastore: lun1, path: e/vm.vmx, pool: small}
END
start_hostd
hv network add lan --user

echo "== a mistake is refused with its line"
mistake 's/version: 1/version: 2/' '1: .*only version 1'
mistake 's/    path: b/\tpath: b/' '14: not valid YAML'
mistake 's/    uuid:/    uid:/' '15: the key "uid"'
mistake 's/running: yes/running: 2/' '11: .*true or false'
mistake 's/key: dv/vlan: 4096, &/' '5: .*0 to 4094'
mistake 's/pool: small/pool: smal/' '17: "smal" is not in'
mistake 's/  007:/  web:/' '17: .*also in line 11'
mistake 's,e/vm.vmx,a/vm.vmx,' '17: .*the same files'
mistake 's,e/vm.vmx,../vm.vmx,' '17: .*within the datastore'
mistake '/path: b/d' '12: .*needs the key "path"'
LC_ALL=C mistake 's/\xc3\xbc/\xfc/' '7: .*UTF-8'
LC_ALL=C mistake 's/version: /version:\xc2\xa0/' '2: .*no-break space in line 1'
mistake 's/vSwitch0/"\\ud83d\\ude00"/' '5: .*the character itself'
refused 1 'no switch' hv site apply "$FILE" --map-switch other=br0
expect '.folders == []' folder list

echo "== it is read as editors save it"
hv site apply "$FILE" --dry-run --json >"$T/plan"
sed '1s/^/\xef\xbb\xbf# edited\r\n---\r\n/; s/$/ \r/' "$FILE" >"$T/windows.yaml"
iconv -f UTF-8 -t UTF-16 "$FILE" >"$T/wide.yaml"
for saved in windows wide; do hv site apply "$T/$saved.yaml" --dry-run --json | cmp - "$T/plan"; done
expect '.folders == []' folder list

echo "== VMs wait for their datastore, and for its adoption"
states 007=skipped copied=skipped web=skipped
hv datastore add esx "$IMG" --mountpoint "$MNT"
states 007=skipped copied=skipped web=skipped
grep -q 'datastore adopt' "$T/result"
hv datastore adopt esx

echo "== a datastore that hangs"
daemon=$(hv datastore list --json | jq '.datastores[0].pid')
stop_process "$daemon"
! hv site apply "$FILE" || fail "the VMs of a hung datastore were accepted"
kill -CONT "$daemon"
is_writable() { hv datastore list --json | jq -e '.datastores[0].writable'; }
await is_writable
expect '.vms == []' backup status

echo "== twice at once, and killed before the registry is written"
exec 8<"$T/state"
flock 8
hv site apply "$FILE" 8<&- &
held=$!
await grep -q networkName "$MNT/a/vm.vmx"
refused 3 'already running' hv site apply "$FILE"
kill -KILL "$HOSTD"
wait "$HOSTD" $held || true
exec 8<&-
start_hostd
expect '.vms == []' backup status

echo "== a VM does not arrive in another VLAN, or without a NIC that the file names"
only_web() { sed -e "$1" -e '/^  copied:/,$d' "$FILE" >"$T/wrong.yaml"; }
only_web 's/key: dv/vlan: 30, &/'
expect 'any(.items[]; .name == "web" and (.note | test("lan has other VLANs")))' site apply "$T/wrong.yaml"
only_web 's/running: yes/nics: {ethernet5: lan}/'
expect 'any(.items[]; .name == "web" and (.note | test("has no ethernet5")))' site apply "$T/wrong.yaml"
expect '.vms == []' backup status

echo "== a copy is found by its UUID, and a quota holds"
cp -r "$T/files/b" "$T/copy"
hv register "$T/copy/vm.vmx" --name imported
hv pool quota small --cpus 0
states 007=failed copied=added web=added
expect '.tasks[-1] | .state == "failed" and .result.errors == 1 and (.error.desc | test("007"))' task list
expect '.folders[1] | .name == "Büro/no" and .vms == ["imported", "web"]' folder list
expect '.tags[0].vms == ["web"]' tag list
equal "$(grep ethernet0 "$MNT/a/vm.vmx" | tr -d '\n')" 'ethernet0.present = "TRUE"ethernet0.networkName = "lan"'
hv pool quota small --cpus 1
states 007=added copied=present web=present

echo "== a VM gets each property once"
hv folder put / web imported
hv tag detach vcenter/was-running web
hv pool add other
hv pool put other 007
sed -i 's/running: yes/&, pool: small, autostart: {host: esx1, order: 3}/' "$FILE"
hv pool quota small --cpus 2
states 007=present copied=present web=added
expect '.machines[] | select(.name == "web") | .pool == "small" and .autostart.order == 3' list
hv autostart web --disable
expect '[.items[] | select(.kind == "VMs" or .kind == "autostart").note] | sort == ["it is called imported here; " +
	"it is in no folder here", "it is in no folder here; it lacks the tag vcenter/was-running here",
	"it was turned off here; see \u0027hv autostart\u0027", "its pool is other here"]' site apply "$FILE"
expect 'all(.machines[]; (.folder // .tags[0] // .autostart) == null)' list

echo "== a removal is remembered"
hv unregister web
states 007=present copied=present web=skipped

echo "== all VMs of a datastore"
status 1 hv register --all esx --folder Büro
expect '[.machines[].registered] | sort == ["007", "imported", "web", "web-2"]' list
expect '.vms | length == 1 and .[0].name == "db" and (.[0].error | test("share a SCSI bus"))' register --all esx
expect '.tasks[-1] | .state == "failed" and .result.vms[0].name == "db"' task list

for twin in old new; do vmx "$MNT/$twin" $twin 'uuid.bios = "56 4d 00 00 00 00 00 00-00 00 00 00 00 00 00 02"'; done
expect '[.vms[] | select(.error | test("same UUID")).name] | sort == ["new", "old"]' register --all esx

echo "== several at once"
mkdir "$T/left" "$T/right"
for dir in left/1 left/2 right/1 right/2; do vmx "$T/$dir" same; done
exec 8<"$T/state"
flock 8
started=()
for dir in left left right; do
	hv register --all "$T/$dir" 8<&- &
	started+=($!)
	await grep -qE -- "-> FLOCK +[A-Z]+ +WRITE $! " /proc/locks
done
exec 8<&-
for pid in "${started[@]}"; do wait "$pid"; done
expect '[.machines[].registered | select(test("same"))] | sort == ["same", "same-2", "same-3", "same-4"]' list

echo "== killed among VMs that a quota has registered one by one"
mkdir "$T/limited"
for n in {1..8}; do vmx "$T/limited/$n" "limited$n"; done
hv pool quota other --cpus 20
hv register --all "$T/limited" --pool other --folder Büro/no &
AWAIT_PAUSE=0.01 await grep -q '"limited[0-9]"' "$T/state/host.json"
kill -KILL $! || true
wait $! || true
hv register --all "$T/limited" --pool other --folder Büro/no
expect '[.machines[] | select(.pool == "other" and .folder == "Büro/no")] | length == 8' list

echo "== a clone of a template is none"
vmx "$MNT/gold" gold 'templateVM = "TRUE"'
mv "$MNT"/gold/vm.{vmx,vmtx}
hv clone "$MNT/gold/vm.vmtx" fresh
! grep -i template "$MNT/fresh/fresh.vmx" || fail "the clone has a key of its template"
