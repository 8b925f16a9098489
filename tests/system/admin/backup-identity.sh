#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# A VM's ID decides which backups are its own: copies, renames, moves, lost files, and the sets of release 0.1.0.
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/../api/lib.sh"

result() { hv "${@:2}" --json >"$T/result" && jq -e "$1" "$T/result" >/dev/null; }
expect() { result "$@" || fail "hv ${*:2}: expected $1 in: $(cat "$T/result")"; }
last_good() { hv backup status --json | jq -r --arg vm "$1" '.vms[] | select(.name == $vm).backup'; }
data_of() { field "$1" '.drives[0].path | sub(".vmdk$"; "-flat.vmdk")'; }
uid_of() { hv backup status --json | jq -er --arg vm "$1" '.vms[] | select(.name == $vm).uid'; }
stamp() { echo "$2" | dd of="$(data_of "$1")" conv=notrunc status=none; }
has_stamp() { [ "$(head -n 1 "$(data_of "$1")")" = "$2" ] || fail "$1 does not have the disk of $2"; }

# new_vm NAME [STAMP]
new_vm()
{
	hv create "$1" --dir ds --disk 1M:thin -m 16 --register >/dev/null
	stamp "$1" "${2:-$1}"
}

copy_vm()
{
	cp -r "$MNT/$1" "$MNT/$2"
	hv register "$MNT/$2/$1.vmx" --name "$2"
	stamp "$2" "$2"
}

# holds BACKUP STAMP
holds()
{
	hv backup restore "$1" --name check --dir ds >/dev/null
	has_stamp check "$2"
	hv delete -y check
}

start_api 2G
hv delete -y web
mkdir "$MNT/elsewhere"
hv backup job add job "$T/nas" --all
expect '.jobs[0].next_time > now - 60' backup job list
hv backup job set job --schedule manual

echo "== a copy has its own ID and backups"
new_vm db
copy_vm db copy
uid=$(uid_of db)
[ "$uid" != "$(uid_of copy)" ] || fail "the copy has the ID of its original"
expect '[.backups[].full] == [true, true]' backup run job
holds "$(last_good db)" db
holds "$(last_good copy)" copy

echo "== the backups follow a rename and a move"
first=$(last_good db)
hv rename db sql
hv rename copy db
hv move "$uid" "$MNT/elsewhere"
[ "$(last_good sql)" = "$first" ] || fail "the status has not followed the rename"
rm "$T/nas/${first%/*}/vm.json"
expect ".backups[0].backup == \"${first%/*}/2\"" backup run job "$uid"
expect '[.backups[].name] == ["sql", "sql"]' backup list "$uid"
expect '.backups | length == 1' backup list db

echo "== the ID survives the loss of the files"
for loss in folder vmx content registration; do
	vmx=$(field sql .vmx)
	case $loss in
	folder) rm -r "${vmx%/*}" ;;
	vmx) rm "$vmx" ;;
	content) head -c 500 /bin/sh >"$vmx" ;;
	registration) hv unregister sql ;;
	esac
	hv backup restore "$first" --replace
	has_stamp "$uid" db
	expect ".backups[0].backup | startswith(\"${first%/*}/\")" backup run job sql
done
has_stamp db copy
rm "$(field sql .vmx)"
hv backup restore "$first" --replace --dir ds &
if hv backup restore "$first" --replace --dir "$MNT/elsewhere"; then wait $! || true; else wait $!; fi
has_stamp "$uid" db
expect '[.vms[].name] == ["db", "sql"]' backup status

echo "== a new VM with an old name inherits nothing"
hv delete -y sql
new_vm sql successor
[ "$(last_good sql)" = null ] || fail "the new VM has a backup"
expect '.backups == [] and .warnings' backup list sql
refused 1 'this backup is not of it' hv backup restore "$first" --replace
holds "$first" db
vmx=$(field db .vmx) uid=$(uid_of db)
hv unregister db
refused 1 'has the ID' hv register "$vmx" --uid "$(uid_of sql)"
refused 1 'not the ID' hv register "$vmx" --uid ../x
hv register "$vmx" --name db --uid "$uid"
expect '.backups[0].full == false' backup run job db

echo "== sets without IDs: one that a copy shares, and one with two VMs"
new_vm shared
new_vm mixed
hv backup run job shared mixed
shared=$(dirname "$(last_good shared)") mixed=$(dirname "$(last_good mixed)")
rm -r "$T/nas/$shared" "$T/nas/$mixed"
copy_vm shared a-twin
copy_vm mixed intruder

# old_backup VM SET
old_backup()
{
	vmfs backup run "$(field "$1" .vmx)" "$T/nas/$2"
	python3 - "$(field "$1" .vmx)" "$T/nas/$2" <<-'END'
		import hashlib, json, pathlib, sys
		path = max(pathlib.Path(sys.argv[2]).glob("B*.json"))
		manifest = json.loads(path.read_text())
		del manifest["sha256"]
		body = json.dumps(manifest | {"place": sys.argv[1]})[1:]
		path.write_text('{"sha256": "%s",%s' % (hashlib.sha256(body.encode()).hexdigest(), body))
	END
}

old_backup shared "$shared"
old_backup mixed "$mixed"
hv move mixed "$MNT/elsewhere"
old_backup intruder "$mixed"
kill "$HOSTD"
wait "$HOSTD"
jq 'del(.vms[].uid)' "$T/state/host.json" >"$T/edited"
cp "$T/edited" "$T/state/host.json"
start_hostd
hv rename shared renamed
hv backup job set job --keep 1
expect 'any(.warnings[]; contains("shared by two VMs"))' backup run job a-twin
expect ".backups[0] | .backup == \"$shared/2\" and .full == false" backup run job renamed
expect '[.warnings[] | select(contains("more than one VM"))] | length == 2' backup run job intruder mixed
refused 3 'more than one VM' hv backup restore "$mixed/1" --replace
holds "$mixed/1" mixed
for vm in a-twin intruder mixed; do holds "$(last_good $vm)" $vm; done
await result '[.alarms[] | select(.type == "backup-mixed").subject] | sort == ["a-twin", "intruder", "mixed"]' \
	alarm list
