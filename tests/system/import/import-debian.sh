#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# The Debian guest is imported warm and cold from a second host, and cold from vcsim through a proxy with faults.
GOVC=$("$(dirname "$0")/../../../scripts/build-govc") || exit 77
GUESTS=debian
# shellcheck source=tests/system/import/lib.sh
. "$(dirname "$0")/lib.sh"

PATIENCE=600
PATH=${GOVC%/*}:$PATH
TO=(--datastore new --map-network 'VM Network=lan' --start)

# check VM: it boots with all that the source has written.
check()
{
	await has "$1" .agent true
	guest_sh "$1" 'cd /root && md5sum -c sums && test "$(cat last)" = shutdown'
	hv stop "$1"
	hv delete "$1"
}

start_hosts 8G
old debian_vm "$T/mnt-old/debian"
old hv register "$T/mnt-old/debian/debian.vmx" --name debian
old hv set debian displayName=debian
old hv snapshot create debian --name installed
old hv start debian
await old has debian .agent true
# The unit writes during the shutdown, which is after the snapshot of a warm import.
old guest_sh debian 'cd /root && head -c 30M /dev/urandom >data && md5sum data >sums &&
	systemd-run --remain-after-exit -p "ExecStop=/bin/sh -c \"echo shutdown >/root/last\"" true'

echo "== warm"
hv import "${DIRECT[@]}" debian "${TO[@]}" --warm --json >"$T/result"
equal "$(jq '.imported[0].warm' "$T/result") $(old field debian .state)" 'true off'
equal "$(hv snapshot list debian --json | jq -c '[.snapshots[].name]')" '["installed"]'
check debian

echo "== cold"
hv import "${DIRECT[@]}" debian "${TO[@]}" --name cold
check cold

echo "== cold from vcsim"
mkdir "$T/vcsim"
TMPDIR=$T/vcsim setpriv --pdeathsig KILL vcsim -esx -vm 0 -l 127.0.0.1:8989 >/dev/null &
export GOVC_URL=https://root:secret@127.0.0.1:8989/sdk GOVC_INSECURE=1 GOVMOMI_HOME=$T/govmomi
await govc about >/dev/null 2>&1
govc vm.create -on=false debian
for file in "$T"/mnt-old/debian/*.{vmx,vmsd,vmdk,nvram}; do
	govc datastore.upload "$file" "debian/${file##*/}" >/dev/null
done
start_proxy 8989
faults '{"busy": 7, "cut": 200000000, "locked": "-flat|-sesparse", "locks": 3}'
hv import "${PROXIED[@]}" debian "${TO[@]}" --name simulated
for fault in 503 500 cut; do grep -q "fault $fault" "$T/faults.log"; done
check simulated
