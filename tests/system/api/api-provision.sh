#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# What provisioning tools rely on: OVF properties, stable NICs, free file names and searches.  See provision.py.
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/lib.sh"

/usr/bin/python3 -c 'import pyVmomi' || skip "no python3-pyvmomi"
start_api 2G
"$MKFS" --size 2G -L ds2 "$T/ds2.img" >/dev/null
hv datastore add ds2 "$T/ds2.img" --mountpoint "$T/mnt-ds2"
hv network add backend --user
export T
/usr/bin/python3 -B "$HERE/provision.py" -v
/usr/bin/python3 -B "$HERE/setting_table.py" -v
/usr/bin/python3 -B "$HERE/pools.py" -v

echo "a VM that is not valid is found after a restart"
uuid=$(field web .instance_uuid)
sed -i 's/^memSize.*/memSize = "16 MB"/I' "$MNT/web/web.vmx"
kill "$HOSTD"
wait "$HOSTD"
start_hostd --users "$T/users"
await env PYTHONPATH="$HERE" /usr/bin/python3 -Bc "from inventory import content
assert content.searchIndex.FindByUuid(None, '$uuid', True, True).name == 'web'"
