#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# One host: input as people type it, names, files in use, a stalled datastore or supervisor, and SIGHUP.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"

api()
{
	curl -sS --noproxy '*' --cacert "$T/state/https.pem" --fail-with-body -u "${WHO:-admin}:secret" \
		"https://$ADDRESS:8443/api/call/$1" -d "$2" >&2
}
account() { echo "$1:$2:$(openssl passwd -6 secret)" >>"$T/users"; }
state_is() { [ "$(hv list --json | jq -r --arg n "$1" '.machines[] | select(.registered == $n).state')" = "$2" ]; }

ADDRESS=192.0.2.1
ip address add $ADDRESS/32 dev lo
account admin admin
counter_image "$T/counter.img"
start_hostd --users "$T/users" --listen 0.0.0.0:8443
for ds in ds other; do
	"$MKFS" --size 1G -L $ds "$T/$ds.img" >/dev/null
	hv datastore add $ds "$T/$ds.img" --mountpoint "$T/mnt-$ds"
done

echo "sizes, choices and names"
hv create big -d ds --memory 0.5G --disk 20GB:thin --firmware UEFI --register
equal "$(field big '"\(.memory_bytes) \(.drives[0].bytes) \(.firmware)"')" "$((512 << 20)) $((20 << 30)) efi"
refused 2 'a number of MB' hv set big --memory lots
refused 2 'UTF-8' hv snapshot create big --name $'b\xfcro'
refused 2 "see 'hv --help'" hv strat big
refused 1 'it is blank' hv create '  ' -d ds --register
refused 1 'it is blank' hv rename big '  '
hv create web -d ds -i "$T/counter.img" -m 16 --register
hv snapshot create web --name base
hv snapshot revert web base
refused 1 'another VM' hv rename big web
hv rename big large
equal "$(field large .name)" large
refused 1 'no VM is registered' hv status big
vmfs backup run web "$T/backup"
vdisk ova export web "$T/web.ova"
refused 1 'no VM is registered' vmfs backup run none "$T/backup"
vmfs ls ds / | grep -x web

echo "files that a VM needs are not deleted"
hv clone web linked --linked --snapshot base --register
before=$(ls "$T/mnt-ds/web")
refused 22 linked api file.delete '{"path": "[ds] web"}'
refused 22 'web|linked' api file.delete '{"path": "[ds] web/web-flat.vmdk"}'
equal "$(ls "$T/mnt-ds/web")" "$before"

echo "nor are those of a registered VM that is off, or of a backup target, replaced or moved"
upload()
{
	curl -sS --noproxy '*' --cacert "$T/state/https.pem" --fail-with-body -u admin:secret -T "$T/users" \
		"https://$ADDRESS:8443/folder/$1?dsName=ds" >&2
}
upload tools.iso
hv set large --cdrom "$T/mnt-ds/tools.iso"
for path in big big/big.vmx big/big.vmdk tools.iso; do
	refused 22 'in use by VM large' api file.delete "{\"path\": \"[ds] $path\"}"
	refused 22 'in use by VM large' api file.move "{\"path\": \"[ds] $path\", \"to\": \"[ds] moved\"}"
done
for path in big/big.vmx big/big-flat.vmdk tools.iso; do
	refused 22 'in use by VM large' upload $path
done
mkdir "$T/mnt-other/top"
hv backup target add vault "$T/mnt-other/top/backups"
hv backup job add nightly vault --vms large
hv backup run nightly
for path in top top/backups top/backups/nightly; do
	refused 22 'in use by backup target vault' api file.delete "{\"path\": \"[other] $path\"}"
done
refused 3 'in use by backup target vault, backup job nightly.*--force' hv datastore remove other
hv backup job remove nightly
hv backup target remove vault
api file.delete '{"path": "[other] top"}'

echo "the API does not connect a file outside the datastores"
hv set web ide1:0.present=TRUE ide1:0.deviceType=cdrom-image "ide1:0.fileName=$T/counter.img" \
	ide1:0.startConnected=FALSE
refused 22 'not on a datastore' api set '{"vm": "web", "settings": {"ide1:0.startConnected": "TRUE"}}'

echo "SIGHUP reads the accounts again and renews the certificate; read-only accounts see no guest's output"
hv start web
refused 1 'agent is not running' hv guest web guest-ping
account viewer read-only
ADDRESS=192.0.2.2
ip address add $ADDRESS/32 dev lo
kill -HUP "$HOSTD"
WHO=viewer await api host.status '{}' 2>/dev/null
WHO=viewer status 0 api task.list '{}'
grep -q 'need the administrator role' "$T/err" && ! grep -q 'agent is not running' "$T/err" || fail "$(cat "$T/err")"

echo "a supervisor that does not answer is not an absent VM"
pid=$(field web .supervisor_pid)
stop_process "$pid"
await state_is web unknown
status 3 hv host maintenance enter
kill -CONT "$pid"
await state_is web on

echo "a stalled datastore affects only its own VMs"
hv create far -d other -m 16 --register
pid=$(pgrep -f "vmfs-fuse.* $T/mnt-other")
stop_process "$pid"
await state_is far inaccessible
state_is web on
hv datastore list
hv stop --hard web
refused 1 'mnt-other' hv start far
kill -CONT "$pid"
await state_is far off

echo "a datastore stays while a VM has a file on it"
hv set far --cdrom "$T/mnt-ds/tools.iso"
refused 3 'in use by VM far, VM large, VM linked, VM web;' hv datastore remove ds
hv start far
refused 3 'in use by VM far \(running\);' hv datastore remove --force ds
hv stop --hard far
for ds in ds other; do await hv datastore remove --force $ds; done
