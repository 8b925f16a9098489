#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# A cluster through the vSphere API: its hosts, VMotion and maintenance mode.  Also one-time codes on two hosts.
GOVC=$("$(dirname "$0")/../../../scripts/build-govc") || exit 77
# shellcheck source=scripts/cluster-lab.sh
. "$(dirname "$0")/../../../scripts/cluster-lab.sh"

lab_require curl oathtool
echo "admin:admin:$(openssl passwd -6 secret)" >"$LAB/users"
LAB_OPTIONS=(--users "$LAB/users")
lab_cluster 2
export GOVC_URL=https://admin:secret@127.0.0.1:8443/sdk GOVC_INSECURE=1 GOVMOMI_HOME=$LAB/govmomi

govc()
{
	on 1 "$GOVC" "$@"
}

runs_on()
{
	shows 1 ".state == \"on\" and .host == \"$1\"" status web
	govc vm.info web | grep -E "Host: +$1"
}

[ "$(govc find / -type c | wc -l) $(govc find / -type h | wc -l)" = '1 2' ] || fail "expected a cluster of two hosts"
govc vm.create -m 32 -disk 16MB -pool '*/Resources' web
for host in host1 host2; do
	govc vm.migrate -host $host web
	runs_on $host
done
govc snapshot.create -vm web -m=false remote
govc snapshot.remove -vm web remote

echo "a waiting client and the power role, with the VM on the other host"
on 1 timeout 240 "$GOVC" object.collect -s -n 1 vm/web config.annotation >"$LAB/updates" &
waiter=$!
await test -s "$LAB/updates"
on 2 hv set web annotation=elsewhere
wait $waiter
grep elsewhere "$LAB/updates"
on 1 hv user add fence --role power --vms web --password-file - <<<long-enough
GOVC_USERNAME=fence GOVC_PASSWORD=long-enough govc vm.power -off web
shows 2 '.state == "off"' status web
GOVC_USERNAME=fence GOVC_PASSWORD=long-enough govc vm.power -on web
govc vm.migrate -host host2 web

has_ready_time()
{
	govc metric.ls vm/web | grep cpu.ready.summation
}
await has_ready_time

govc host.maintenance.enter host2
runs_on host1
govc host.info -host host2 | grep 'Maintenance Mode'
govc host.maintenance.exit host2

# post HOST PATH JSON [TOKEN]
post()
{
	on "$1" curl -fsSk --noproxy '*' ${4:+--oauth2-bearer "$4"} --json "$3" "https://127.0.0.1:8443/api/$2"
}

echo "a one-time code works on only one host"
token=$(post 1 session '{"user": "admin", "password": "secret"}' | jq -r .token)
secret=$(post 1 account/totp-secret '{}' "$token" | jq -r .secret)
code=$(oathtool --totp --base32 "$secret")
post 1 account/enable-totp "{\"password\": \"secret\", \"secret\": \"$secret\", \"code\": \"$code\"}" "$token"
code=$(oathtool --totp --base32 --now '30 seconds' "$secret")
login="{\"user\": \"admin\", \"password\": \"secret\", \"code\": \"$code\"}"
post 2 session "$login"
! post 1 session "$login" || fail "the code was accepted twice"
