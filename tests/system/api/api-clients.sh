#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# The vSphere API with virsh and pyvmomi.
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/lib.sh"

command -v virsh >/dev/null || skip "no virsh"
/usr/bin/python3 -c 'import pyVmomi' || skip "no python3-pyvmomi"
start_api
# libvirt resolves addresses only if one besides 127.0.0.1 is configured.
ip address add 192.0.2.1/32 dev lo
export LIBVIRT_AUTH_FILE=$T/auth.conf
printf '[credentials-t]\nusername=admin\npassword=secret\n[auth-esx-127.0.0.1]\ncredentials=t\n' >"$LIBVIRT_AUTH_FILE"

esx()
{
	virsh -c 'esx://admin@127.0.0.1:8443/?no_verify=1' "$@" </dev/null
}

shows 'web +shut off' esx list --all
shows "source file='\[ds\] web/web.vmdk'" esx dumpxml web
esx start web
await console_shows web A
shows 'first .* running' esx 'snapshot-create-as web first; snapshot-list web'
counts web B
esx snapshot-revert web first
counts web B
shows 'ds +active' esx pool-list
if [ -n "${LUNETTE_SLOW:-}" ]; then
	shows "CPU.s.: +[1-9]" esx nodeinfo
	shows "$(hostname)" esx hostname
	shows 'Autostart: +enable' esx 'autostart web; dominfo web'
	esx 'suspend web; resume web'
	counts web C
	shows 'Capacity: +1\.' esx pool-info ds
	shows "type='fs'|type='dir'" esx pool-dumpxml ds
	shows 'web/web.vmdk' esx vol-list ds
	esx vol-create-as ds disks/new.vmdk 8M --allocation 0 --format vmdk
	shows 'Capacity: +8' esx vol-info --pool ds disks/new.vmdk
	esx vol-delete --pool ds disks/new.vmdk
fi
esx 'destroy web; snapshot-delete web first'
has web .state off || fail "the VM still runs"

for part in settings managers vsphere; do /usr/bin/python3 "$HERE/$part.py" -v; done

echo "a task outlasts the HTTPS server"
pkill -KILL -P "$HOSTD" -x lunette-api
PYTHONPATH=$HERE${PYTHONPATH:+:$PYTHONPATH} /usr/bin/python3 -B - "$(<"$MNT/task")" <<'END'
import sys
from client import ADDRESS, TLS
from pyVim.connect import SmartConnect
from pyVmomi import vim
service = SmartConnect(host=ADDRESS[0], port=ADDRESS[1], user="admin", pwd="secret", sslContext=TLS)
info = vim.Task(sys.argv[1], service._stub).info
assert (info.state, info.entityName) == ("success", "busy"), info
END
