#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# The cluster's rules, groups, HA and DRS through the vSphere API, with govc and Debian 13's pyVmomi.
GOVC=$("$(dirname "$0")/../../../scripts/build-govc") || exit 77
PYVMOMI=$("$(dirname "$0")/../../../scripts/fetch-pyvmomi") || exit
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/../cluster/lib.sh"

echo "admin:admin:$(openssl passwd -6 secret)" >"$LAB/users"
LAB_OPTIONS=(--users "$LAB/users")
lab_cluster 2
for vm in web db cache; do tiny_vm $vm idle; done
on 1 hv start web
on 1 hv api set --mode vcenter
export GOVC_URL=https://admin:secret@127.0.0.1:8443/sdk GOVC_INSECURE=1 GOVMOMI_HOME=$LAB/govmomi no_proxy='*'

govc() { on 1 "$GOVC" "$@"; }
rules_are() { shows 2 "[.rules[] | [.name, .type, .soft, .vms, .hosts]] | sort == $1" drs rule list; }

GOVC_CLUSTER=$(govc find / -type c)
export GOVC_CLUSTER

step "rules and groups"
govc cluster.rule.create -name apart -enable -anti-affinity web db
govc cluster.group.create -name front -vm web
govc cluster.group.create -name left -host host1
govc cluster.rule.create -name pinned -enable -mandatory -vm-host -vm-group front -host-affine-group left
govc cluster.group.change -name front web cache
govc cluster.rule.change -name apart db cache
rules_are '[["apart", "anti-affinity", true, ["db", "cache"], []],
	["pinned", "run-on", false, ["web", "cache"], ["host1"]]]'
! on 1 hv migrate web host2 || fail "the migration has broken the rule"
! govc cluster.group.remove -name left || fail "a group was removed from under its rule"
[ "$(govc cluster.group.ls -name front | sort | xargs)" = 'cache web' ] || fail "the group has other members"
for rule in apart pinned; do govc cluster.rule.remove -name $rule; done
for group in front left; do govc cluster.group.remove -name $group; done
[ -z "$(govc cluster.rule.ls)$(govc cluster.group.ls)" ] || fail "a rule or group is left"

step "HA and DRS"
govc cluster.change -drs-mode fullyAutomated -ha-enabled "$GOVC_CLUSTER"
shows 2 '.drs == "automatic" and .ha_default' cluster status
govc cluster.override.change -vm db -ha-restart-priority high
govc cluster.override.change -vm cache -ha-restart-priority disabled
shows 2 '[.vms[] | [.vm, .priority]] == [["db", "high"], ["web", "medium"]]' ha status
govc cluster.change -drs-mode manual -ha-enabled=false "$GOVC_CLUSTER"
shows 2 '.vms == []' ha status

on 1 env MNT=/run/ds PYTHONPATH="$PYVMOMI" /usr/bin/python3 -B "$SRC/tests/system/api/cluster_spec.py" -v
lab_check
