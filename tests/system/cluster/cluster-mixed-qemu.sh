#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# host1 has Debian 13's QEMU, and host2 an older one.  A VM gets a machine type that all hosts can run.
QEMU13=$("$(dirname "$0")/../../../scripts/fetch-qemu13") || exit
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"

newest_type() { "$1" -machine help | sed -n 's/.*(alias of \(pc-i440fx-.*\))/\1/p'; }
type_is() { on 1 grep -x "lunette.machineType = \"$2\"" "/run/ds/$1/$1.vmx"; }
prepare_host() { [ "$1" = 2 ] || on "$1" mount --mkdir --bind "$QEMU13" /run/qemu13; }

OLD=$(newest_type qemu-system-x86_64)
NEW=$(newest_type "$QEMU13/bin/qemu-system-x86_64")
[ "$OLD" != "$NEW" ] || { echo "this needs an older QEMU than Debian 13's"; exit 77; }
PATH=/run/qemu13/bin:$PATH
lab_hosts 2
on 1 hv cluster create ds --address 192.0.2.1 --cpu-model Westmere
on 1 hv cluster set --host-failures 0
for vm in early late offline alias; do tiny_vm $vm idle; done

step "a VM from before the older host has joined is kept off it, and the errors say why"
on 1 hv start early
type_is early "$NEW"
on 1 hv cluster token | on 2 hv cluster join - --address 192.0.2.2
lab_settle
refused 1 "lacks the machine type $NEW; upgrade QEMU" migrate early host2
refused 1 'early cannot move: .*machine type' host maintenance enter
on 1 hv ha enable early
on 1 hv cluster set --host-failures 1
await shows 1 'tostring | test("machine type")' ha status
on 1 hv cluster set --host-failures 0
on 1 hv stop --hard early
refused 2 "lacks the machine type $NEW" check early

step "a VM that is first started on the newer host can migrate to the older one"
on 1 hv start late --host host1
type_is late "$OLD"
on 1 hv migrate late host2
on 1 hv migrate late host1

step "the older host also counts while it is off, and for an alias"
on 1 hv set alias lunette.machineType=pc
power_off 2
for vm in offline alias; do
	await on 1 hv start $vm
	type_is $vm "$OLD"
done
