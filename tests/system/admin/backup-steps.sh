#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# What a run does after its VMs: the site's configuration, the off-site copy, the boot test and the report.
# shellcheck source=tests/system/admin/offsite-lib.sh
. "$(dirname "$0")/offsite-lib.sh"

alarms() { hv alarm list --json | jq -e "$1" >/dev/null; }

serve_rest 8000
start_site 1
hv backup offsite add vault rest:http://127.0.0.1:8000/site --password-file "$T/password"
hv backup job set nightly --offsite vault

echo "== a run sends its backups and the configuration off-site"
hv backup run nightly
hv backup offsite fetch vault "$T/fetched"
holds "$T/fetched" 2 "$T/db.img"
ls "$T"/fetched/nightly/.site/*.json
grep 'backup.report nightly: complete: 1 of 1' "$T/hostd.log"

echo "== a guest that does not boot raises an alarm, but does not fail the run"
hv backup job set nightly --offsite '' --boot-test-days 7
expect 'any(.warnings[]; startswith("boot test of db"))' backup run nightly
await alarms 'any(.alarms[]; .type == "backup-test" and .subject == "db")'

echo "== a failed VM hides no failure of the off-site copy"
hv backup job set nightly --offsite vault --boot-test-days 0 --vms db,web
hv delete -y web
kill "$SERVER"
refused 1 'off-site copy.*web: no VM is registered' hv backup run nightly
expect '.vms[] | select(.name == "db") | .error == null and (.backup | endswith("/4"))' backup status
await alarms 'any(.alarms[]; .type == "backup-failed" and (.message | contains("off-site")))'
grep 'backup.report nightly: incomplete: 1 of 2' "$T/hostd.log"
