#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full, exclusive
# Terraform's clone of a template with open-vm-tools, in vCenter mode.  Each host serves a clone that runs on the other.
# shellcheck source=scripts/deps.sh
. "$(dirname "$0")/../../../scripts/deps.sh"
deps_install golang-go golang-github-vmware-govmomi-dev || exit 77
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/../cluster/lib.sh"
# shellcheck source=tests/system/vmtools/guest-lib.sh
. "$(dirname "$0")/../vmtools/guest-lib.sh"

lab_require ping debugfs
"$SRC/scripts/build-boot-roms" tools
GO111MODULE=off GOPATH=/usr/share/gocode go build -o "$LAB/terraform" "$SRC"/tests/system/api/terraform*.go
echo "admin:admin:$(openssl passwd -6 secret)" >"$LAB/users"
LAB_OPTIONS=(--users "$LAB/users")
lab_cluster 2
tools_image "$LAB/debian.img"
on 1 mkdir /run/ds/debian
on 1 vdisk convert --as thin "$LAB/debian.img" /run/ds/debian/debian.vmdk >/dev/null
tools_settings | cat "$SRC/tests/system/hv/esxi7.vmx" - | on 1 tee /run/ds/debian/debian.vmx >/dev/null
on 1 hv register /run/ds/debian/debian.vmx
on 1 hv template debian
on 1 hv api set --mode vcenter --datacenter dc1

for n in 1 2; do
	on $((3 - n)) timeout 2400 "$LAB/terraform" https://admin:secret@127.0.0.1:8443/sdk host$n 203.0.113.1$n &
	applying[n]=$!
done
for n in 1 2; do
	wait "${applying[n]}"
	runs_on $n on-host$n
	await on 0 ping -c 1 -W 2 203.0.113.1$n
	await shows 1 ".guest_info.host_name | startswith(\"on-host$n\")" status on-host$n
done
