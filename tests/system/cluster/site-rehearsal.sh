#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# A recovery does not take the VMs and settings of an earlier rehearsal for the current ones.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"
RECOVER=(backup site recover nas)

disk_of() { on "$1" hv status "$2" --json | jq -r '.drives[0].path'; }

# write HOST VM: also to $LAB/VM-HOST.img.
write()
{
	noise 1M >"$LAB/$2-$1.img"
	on "$1" "$PWD/tests/interop/snapwrite" "$LAB/$2-$1.img" "$(disk_of "$1" "$2")"
}

# fails_for NAMES [OPTION...]
fails_for()
{
	! on 2 hv "${RECOVER[@]}" "${@:2}" --json >"$LAB/report" || fail "the recovery has succeeded"
	[ "$(jq -r '[.items[] | select(.state == "failed").name] | sort | join(" ")' "$LAB/report")" = "$1" ] ||
		fail "expected failures of $1: $(cat "$LAB/report")"
}

lab_switch
for host in 1 2; do
	power_on $host
	vmfs format --size 2G -L ds "$LAB/lun$host.img" >/dev/null
	on $host hv datastore add ds "$LAB/lun$host.img" --mountpoint /run/ds -o "$LAB_MOUNT"
	on $host hv backup target add nas "$LAB/nas" --password-file - <<<long-enough
done
for vm in db idle raw tested; do
	on 1 hv create $vm -d ds -m 16 --disk 1M:thin --register
	write 1 $vm
done
on 1 hv user add former --role admin --password-file - <<<long-enough
on 1 hv backup job add nightly nas --all --keep 1 --schedule manual
on 1 hv backup run nightly

step "a rehearsal can be repeated while the real site does not change"
on 2 hv "${RECOVER[@]}" --rehearsal
write 2 tested
echo test | on 2 dd of=/run/ds/raw/raw-flat.vmdk conv=notrunc,fsync status=none
expect 2 'all(.items[]; .state == "present")' "${RECOVER[@]}"

step "the real site goes on"
on 1 vmfs sync /run/ds
cp --sparse=always "$LAB/lun1.img" "$LAB/replica.img"
write 1 db
on 1 hv user remove former
on 1 hv backup job set nightly --keep 2 --vms db
on 1 hv backup run nightly
fails_for 'db former nightly'
on 2 hv backup site end-rehearsal
fails_for 'db former nightly raw tested'

step "the differences are replaced"
on 2 hv user remove former
expect 2 '[.items[] | select(.state == "restored").name] | sort == ["db", "nightly", "raw", "tested"]' \
	"${RECOVER[@]}" --replace
for vm in db idle raw tested; do
	on 2 qemu-img compare -q -F raw "$(disk_of 2 $vm)" "$LAB/$vm-1.img"
done
expect 2 '.jobs[0].keep == 2' backup job list

step "later changes are the site's own"
write 2 db
on 2 hv backup job set nightly --keep 1
expect 2 'all(.items[]; .state == "present")' "${RECOVER[@]}"

step "only a replica of the LUN survives, from before the last backup"
power_off 1
power_off 2
rm -r "$LAB/host2"
power_on 2
on 2 hv datastore add ds "$LAB/replica.img" --mountpoint /run/ds -o "$LAB_MOUNT"
on 2 hv backup target add nas "$LAB/nas" --password-file - <<<long-enough
fails_for db
on 2 hv backup job take-over nightly
on 2 hv backup run nightly
expect 2 '[.backups[].held] == [true, false]' backup list db
