#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# The guest operations of the vSphere API, with govc and Ansible's vmware_vm_shell, in the Debian guest.
# shellcheck source=scripts/deps.sh
. "$(dirname "$0")/../../../scripts/deps.sh"
deps_install ansible python3-requests || exit 77
GOVC=$("$(dirname "$0")/../../../scripts/build-govc") || exit 77
GUESTS=debian
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/lib.sh"

PATIENCE=600
start_api 8G
debian_vm "$MNT/debian"
hv register "$MNT/debian/debian.vmx" --name debian
hv set debian displayName=debian
export GOVC_URL=https://admin:secret@127.0.0.1:8443/sdk GOVC_INSECURE=1 GOVMOMI_HOME=$T/govmomi
export GOVC_VM=debian GOVC_GUEST_LOGIN=root:unchecked
PATH=${GOVC%/*}:$PATH
hv start debian
hv start web
refused 1 'agent does not run' govc guest.ls -vm web /
await has debian .agent true
GOVC_URL=${GOVC_URL/admin/viewer} refused 1 'administrator' govc guest.ls /

echo "== files"
dir="/tmp/a b'\$(x)"
noise 1500000 >"$T/data"
govc guest.mkdir -p "$dir/sub"
refused 1 exists govc guest.mkdir "$dir"
govc guest.upload -perm 0640 "$T/data" "$dir/-file"
refused 1 exists govc guest.upload "$T/data" "$dir/-file"
govc guest.download "$dir/-file" "$T/back"
cmp "$T/data" "$T/back"
govc guest.mv "$dir/-file" "$dir/moved"
govc guest.chown 1:2 "$dir/moved"
shows '^-rw-r----- +1 +2 +1.4M .*moved$' govc guest.ls "$dir"
refused 1 'does not exist' govc guest.download "$dir/-file" "$T/none"
shows '^/tmp/pre.*\.txt$' govc guest.mktemp -t pre -s .txt
refused 1 'not empty' govc guest.rmdir "$dir"
govc guest.rm "$dir/moved"
govc guest.rmdir -r "$dir"
refused 1 'does not exist' govc guest.ls "$dir"

echo "== processes"
pid=$(govc guest.start -e 'WORD=a b' -C /tmp /bin/sh -c "'echo \$WORD \$PWD >out; exit 7'")
equal "$(govc guest.ps -json -X -p "$pid" | jq '.ProcessInfo[0].ExitCode')" 7
equal "$(govc guest.download /tmp/out -)" 'a b /tmp'
pid=$(govc guest.start /bin/sleep 1000)
shows qemu-ga govc guest.ps -e
govc guest.kill -p "$pid"
equal "$(govc guest.ps -json -X -p "$pid" | jq '.ProcessInfo[0].ExitCode')" 143
refused 1 'no such program' govc guest.start /bin/none
shows '^PATH=/' govc guest.getenv PATH
shows '^Linux$' govc guest.run uname
shows '"exit_code": 0' module vmware_vm_shell \
	"vm_id=debian vm_username=root vm_password=unchecked vm_shell=/bin/touch \
vm_shell_args=/tmp/ansible wait_for_process=true"
guest_sh debian 'test -e /tmp/ansible'

echo "== state"
guest_sh debian 'ip address add 192.0.2.9/24 dev eth0 && ip link set eth0 up'
shows '^192.0.2.9$' govc vm.ip -v4 -n ethernet-0 -wait 5m debian
shows '^guest$' govc object.collect -s vm/debian guest.hostName
govc vm.power -s debian
await has debian .state off
