#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Pacemaker's fence_vmware_soap, with an account that can only power one VM.
# shellcheck source=scripts/deps.sh
. "$(dirname "$0")/../../../scripts/deps.sh"
deps_install fence-agents python3-suds python3-requests || exit 77
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/lib.sh"

# fence ACTION VM: the options arrive on standard input, as from Pacemaker.
fence()
{
	printf '%s\n' ip=127.0.0.1 ipport=8443 ssl_insecure=1 username=fence 'password=long enough' login_timeout=120 \
		power_timeout=120 "action=$1" "plug=$2" | /usr/sbin/fence_vmware_soap
}

start_api
hv create payroll --dir ds -m 16 --register
hv user add fence --role power --vms web --password-file - <<<'long enough'
hv start web
await console_shows web A
before=$(field web .pid)

equal "$(fence list web | cut -d, -f1)" web
shows 'Status: ON' fence status /ha-datacenter/vm/web
shows 'Success: Rebooted' fence reboot web
await has web .state on
[ "$(field web .pid)" != "$before" ] || fail "the VM was not restarted"
shows 'Success: Powered OFF' fence off web
has web .state off || fail "the VM still runs"

refused 1 'Unable to obtain correct plug status' fence on payroll
has payroll .state off || fail "the account has started another VM"

echo "a VM that cannot be read does not count as fenced"
daemon=$(hv datastore list --json | jq '.datastores[0].pid')
kill -STOP "$daemon"
status=0
fence off web || status=$?
kill -CONT "$daemon"
equal "$status" 1
