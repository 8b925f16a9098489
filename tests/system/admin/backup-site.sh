#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Backup targets in directories, and the recovery of a single host from one.
# shellcheck source=tests/system/admin/site-lib.sh
. "$(dirname "$0")/site-lib.sh"

# api OPERATION ARGUMENTS
api()
{
	curl -sSk -H "Authorization: Bearer $TOKEN" -H 'Content-Type: application/json' -d "$2" \
		"https://127.0.0.1:8443/api/call/$1"
}

start_api
printf '\xef\xbb\xbfcorrect hörse\r\n' >"$T/windows"
echo 'correct hörse' >"$T/password"
echo 'wrong horse' >"$T/wrong"
TOKEN=$(hv token create robot --role admin --json | jq -r .token)
hv user add olga --role operator --vms web --password-file "$T/wrong"
hv alarm target add hook http://127.0.0.1:9/hook-secret
hv autostart web --order 5
hv create scratch --dir ds -m 16 --register >/dev/null

echo "== targets"
for location in 127.0.0.1:/export //127.0.0.1/share ftp://127.0.0.1/x smb://me:url-secret@127.0.0.1/x \
	smb://127.0.0.1/x,suid nfs://127.0.0.1:0/x; do
	refused 1 'must be written nfs://' hv backup target add nas "$location"
done
refused 1 'option "suid"' hv backup target add nas nfs://127.0.0.1/x --options vers=3,suid
refused 1 'takes no login' hv backup target add nas "$T/nas" --options ro
refused 1 'at least 8' hv backup target add nas "$T/nas" --password-file <(echo short)
shows 'ends with a space' sh -c 'echo "long enough " | hv backup target add spaced "$0" --password-file - 2>&1' \
	"$T/spaced"
hv backup target remove spaced
refused 1 'name of a datastore' hv backup target add ds "$T/nas"
[ ! -e "$T/nas" ] || fail "a refused target was created"
shows 'same datastore as VMs' api backup.target.add '{"name": "near", "location": "[ds] backups"}'
shows '/mnt' api backup.target.add "{\"name\": \"far\", \"location\": \"$RUN/far\"}"
[ ! -e "$RUN/far" ] || fail "the API has accepted a directory of the host"
hv backup target remove near
hv backup target add nas "$T/first" </dev/null
refused 1 'already the backup target' hv backup target add again "$T/first/"
shows '"job"' api backup.job.add \
	'{"name": "nightly", "target": "nas", "vms": ["web"], "keep_monthly": 24, "schedule": "manual"}'
refused 3 'uses this backup target' hv backup target remove nas
expect 'any(.warnings[]; contains("no password"))' backup run nightly
mv "$T/first" "$T/nas"
expect '.targets[0].state == "offline"' backup target list
hv backup target set nas --location "$T/nas" --password-file "$T/windows"
expect '.backups[0].full == false' backup run nightly
expect '.targets[0] | .jobs == ["nightly"] and .has_password and .free_bytes > 0' backup target list

echo "== secrets are only in encrypted form"
! grep -r -e hörse -e url-secret "$T/result" "$T"/state/*.log "$T/hostd.log" || fail "a secret was shown or logged"
! grep -r -e hörse -e hook-secret -e olga -e robot "$T/nas" || fail "the target has a secret"
jq -r '.sealed[0]' "$T"/nas/nightly/.site/*-2.json | base64 -d >"$T/sealed"
! grep -aq hook-secret "$T/sealed" || fail "the secrets are not encrypted"
openssl pkcs12 -in "$T/sealed" -passin "file:$T/password" -info -noout >/dev/null 2>"$T/info"
shows 'PBES2, PBKDF2, AES-256-CBC' cat "$T/info"

echo "== only the host is lost"
hv set web --memory 32
reinstall
hv datastore add renamed "$IMG" --mountpoint "$MNT"
hv backup target add old "$T/nas" </dev/null
refused 1 'needs its password' hv backup site recover old
refused 1 'password is wrong' hv backup site recover old --password-file "$T/wrong"
refused 3 "real site.s datastore" hv backup site recover old --no-secrets --rehearsal
expect "$(item VMs scratch restored) and $(item users '*' skipped)" backup site recover old --no-secrets
grep -q 'memSize = "32"' -i "$(field web .vmx)" || fail "a backup has displaced the VM's own files"

echo "== the host and the datastore are lost"
reinstall
rm "$IMG"
"$MKFS" --size 2G -L new "$IMG" >/dev/null
hv datastore add new "$IMG" --mountpoint "$MNT"
refused 1 'password is wrong' hv backup target add old "$T/nas" --password-file "$T/wrong"
hv backup target add old "$T/nas" --password-file "$T/password"
expect '[.backups[].job] == ["nightly@old", "nightly@old"]' backup list web
cp "$T/state/host.json" "$T/before"
refused 1 'map-datastore ds=NEW' hv backup site recover old
refused 1 'no datastore "sd"' hv backup site recover old --map-datastore sd=new
shows 'VMs +web +planned +nightly@old/web-[0-9a-f]+/2 ' hv backup site recover old --map-datastore ds=new --dry-run
cmp "$T/state/host.json" "$T/before"
expect "$(item 'alarm targets' hook skipped)" backup site recover old --rehearsal --no-vms
refused 3 'is a rehearsal' hv backup job take-over nightly
refused 3 'is a rehearsal' hv backup remove "$(hv backup list web --json | jq -r '.backups[0].backup')"
hv backup site end-rehearsal
expect '.rehearsal == false' backup job list
expect "$(item VMs web restored) and $(item VMs scratch skipped) and $(item autostart web restored)" \
	backup site recover old --map-datastore ds=new
shows '"olga".*"web"' api user.list '{}'
expect '.jobs[0] | .keep_monthly == 24 and .enabled == false' backup job list
expect '[.items[].state] | unique == ["present", "skipped"]' backup site recover old
disk=$(field web '.drives[0].path')
mv "$disk" "$disk.away"
status 1 hv backup site recover old --vms web
expect "$(item VMs web present)" backup site recover old --no-vms
mv "$disk.away" "$disk"
same_disk "$(field web '.drives[0].path')" "$T/counter.img"

echo "== a new site removes only its own configurations"
former=$(hv backup site list old --json | jq -r '.configs[0].site')
refused 3 'another site writes' hv backup run nightly
hv backup job take-over nightly
expect '.backups[0].backup | endswith("/3")' backup run nightly
own=$T/nas/nightly/.site/$(jq -r .site_id "$T/state/host.json")
for n in {2..20}; do cp "$own-1.json" "$own-$n.json"; done
hv backup run nightly >/dev/null
expect '.configs | group_by(.own) | map(map(.number)) == [[1, 2], [range(8; 22)]]' backup site list old --all
refused 1 'several sites' hv backup site recover old

echo "== damage is reported as such"
sed -i 's/"keep_monthly": 24/"keep_monthly": 14/' "$T/nas/nightly/.site/$former-2.json"
expect '(.warnings[0] | contains("damaged")) and any(.configs[]; .number == 1)' backup site list old
refused 1 'no intact configuration' hv backup site recover old --config "nightly/$former-2"
