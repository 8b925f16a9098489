#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Update Manager patches a real Debian guest from a test repository, and rolls bad patches back.
GUESTS=debian
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"
# shellcheck source=tests/system/update/repository.sh
. "$SRC/tests/system/update/repository.sh"
PATIENCE=600
HEALTH=(--health-check 'cat /etc/healthy' --health-timeout 1)

# offer VERSION [POSTINST]
offer()
{
	publish "$T/repository" "$@"
	guest_sh debian "echo $(tar -C "$T" -cz repository | base64 -w 0) | base64 -d | tar -C /srv -xz"
}

# runs_version VERSION [SNAPSHOT]: healthy, and with no other snapshot.  A failed update's branch keeps a delta disk.
runs_version()
{
	local unmerged=${2:+true}

	await has debian .agent true
	equal "$(guest_sh debian 'cat /opt/demo /etc/healthy' | xargs)" "$1 yes"
	equal "$(hv snapshot list --json debian |
		jq -r '"\([.snapshots[].name] | join(",")) \(.needs_consolidation)"')" \
		"${2:-} ${unmerged:-false}"
}

boot_id()
{
	guest_sh debian 'cat /proc/sys/kernel/random/boot_id'
}

"$MKFS" --version 6 --size 8G -L a "$T/a.img" >/dev/null 2>&1
mkdir "$T/mnt-a"
mount_one a
debian_vm "$T/mnt-a/debian"
start_hostd
hv register "$T/mnt-a/debian/debian.vmx"
hv set debian --cpus 1 --cores 1
refused 1 'not running' hv update guest scan debian
hv start --net none debian
await has debian .agent true
offer 1
guest_sh debian 'echo "deb [trusted=yes] copy:/srv/repository ./" >/etc/apt/sources.list; dpkg -i /srv/repository/*.deb'

echo "a guest that is already unhealthy is left alone"
refused 1 'nothing was changed' hv update guest remediate debian --command 'rm /opt/demo' "${HEALTH[@]}"
guest_sh debian 'echo yes >/etc/healthy'

echo "a patch that restarts the agent and needs a reboot"
offer 2 'systemctl restart qemu-guest-agent; touch /run/reboot-required'
equal "$(hv update guest scan --json debian | jq -r '.updates[] | "\(.name) \(.installed) \(.available)"')" 'demo 1 2'
boot=$(boot_id)
equal "$(hv update guest remediate --json debian "${HEALTH[@]}" | jq -c '[.compliance, .rebooted]')" \
	'["compliant",true]'
runs_version 2
[ "$(boot_id)" != "$boot" ] || fail "the guest did not reboot"

echo "a patch that breaks the health check"
offer 3 'rm /etc/healthy'
refused 1 'rolled back: health check.*No such file' hv update guest remediate debian "${HEALTH[@]}"
runs_version 2 'Failed update'
hv snapshot delete debian 'Failed update'
runs_version 2
equal "$(hv update status --json | jq -r '.guests[0].compliance')" non-compliant

echo "user-supplied commands, and a rollback with memory"
boot=$(boot_id)
refused 1 'rolled back: install.*status 7: oops' \
	hv update guest remediate debian --memory \
		--command 'rm /opt/demo; echo order | rev >/order; sync; echo oops; exit 7'
runs_version 2 'Failed update'
grep -qa redro "$T"/mnt-a/debian/debian-0*-*.vmdk || fail "what the guest wrote during the update is lost"
hv snapshot delete-all debian
hv update guest remediate debian --reboot never --command 'echo 4 >/opt/demo' --scan-command 'sed /4/d /opt/demo'
runs_version 4
equal "$(boot_id)" "$boot"
equal "$(hv update status --json | jq -r '.guests[0].compliance')" compliant

echo "the snapshot of an interrupted update is kept"
hv snapshot create --name 'Update Manager' debian
! hv update guest remediate debian 2>"$T/err" || fail "the remediation ran"
grep 'was interrupted' "$T/err"
hv stop --hard debian
unmount_and_check a
