#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# Kills the source or the destination in each phase of a migration.  The guest is a boot sector, or Linux in the full
# tier.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"

create_small_guest()
{
	stepping_image "$LAB/guest.img"
	printf b | dd of="$LAB/guest.img" bs=1 seek=440 conv=notrunc status=none
	truncate -s 1M "$LAB/guest.img"
	on 1 hv create web -d ds --memory 16 --disk-bus ide --system-image "$LAB/guest.img" --register
}

# Adds what the small guest has printed to $LAB/written, as "STEP BOOT HOST".
collect_steps()
{
	local n

	for n in "${!LAB_INIT[@]}"; do
		sed -sEn "s/^b (\w{4}) (\w{4})$/\2 \1 $n\n/p" \
			/proc/"${LAB_INIT[n]}"/root/run/lunette/vm/*/serial.log* 2>/dev/null || true
	done >>"$LAB/written"
	LC_ALL=C sort -uo "$LAB/written" "$LAB/written"
}

count_steps() { collect_steps && grep -c " $(printf %04X $boot) " "$LAB/written" || true; }
has_steps() { [ "$(count_steps)" -ge "$1" ] || grep ' FFFF ' "$LAB/written"; }

guest_continues()
{
	if [ "${LUNETTE_SLOW:-}" ]; then
		guest_runs $boot
		return
	fi
	await has_steps $(($(count_steps) + 2))
	! grep ' FFFF ' "$LAB/written" || fail "the guest has read wrong data"
	! uniq -Dw 4 "$LAB/written" | grep . || fail "a write was lost, or two copies have run"
}

AWAIT_PAUSE=0.5
LAB_PRELOAD=$LAB/stop_at.so
${CC:-cc} -shared -fPIC -D_GNU_SOURCE -o "$LAB_PRELOAD" "$SRC/tests/system/cluster/stop_at.c"
lab_cluster 3
if [ "${LUNETTE_SLOW:-}" ]; then
	guest_create virtio
	disk=data
else
	create_small_guest
	disk=web
fi
on 1 hv snapshot create web
on 1 hv ha enable web --max-restarts 100
on 1 hv start web
boot=1
guest_continues
declare -A host

# trial SIDE MESSAGE FAULT SURVIVOR: FAULT strikes when SIDE's supervisor is about to send MESSAGE.
trial()
{
	local job n file copies=0

	step "$*"
	host[source]=$(host_of 1 web)
	host[destination]=$((host[source] % 3 + 1))
	host[third]=$((host[destination] % 3 + 1))
	on "${host[$1]}" sh -c "rm -f /run/stopped; printf '\"$2\"' >/run/stop-at"
	on "${host[third]}" hv migrate web "host${host[destination]}" || true &
	job=$!
	await on "${host[$1]}" test -e /run/stopped
	for file in web.vmx.lck "$(on 1 sh -c "cd /run/ds/web; echo $disk-000001-*.vmdk")"; do
		! on "${host[third]}" dd of="/run/ds/web/$file" count=0 conv=notrunc,nocreat 2>"$LAB/out" &&
			grep -q busy "$LAB/out" || fail "a third host can open $file: $(cat "$LAB/out")"
	done
	collect_steps
	case $3 in
	network)
		unplug "${host[destination]}" mgmt
		wait $job
		;;
	supervisor) on "${host[$1]}" kill -KILL "$(on "${host[$1]}" hv top --json |
		jq '.machines[0].supervisor_pid')" ;;
	*) power_off "${host[$3]}" ;;
	esac
	[ "$3" = "$1" ] || on "${host[$1]}" rm /run/stop-at
	wait $job
	[ "$4" != restart ] || boot=$((boot + 1))
	guest_continues
	[ "$4" = restart ] || await runs_on "${host[$4]}" web
	[ "$3" != network ] || plug "${host[destination]}" mgmt
	for n in 1 2 3; do
		[ -n "${LAB_INIT[$n]:-}" ] || power_on $n
		await shows $n 'all(.machines[]; .state == "on")' top
		! runs_on $n web || copies=$((copies + 1))
	done
	[ $copies = 1 ] || fail "$copies copies run"
	lab_settle
	on 1 hv ha disable web # forgets the back-off
	guest_continues
	on 1 hv ha enable web
}

# The destination is prepared; memory is being copied; the guest is stopped and its files are closed; the locks are
# offered; the destination has the locks and disks; it has committed.
trial source migrate.receive destination source
trial source migrate.receive source restart
trial source PROGRESS destination source
trial source PROGRESS source restart
trial source offer destination source
trial source offer source restart
trial destination accept destination source
trial destination accept source destination
trial destination query-chardev destination source
trial destination query-chardev source destination
trial destination announce-self destination restart
trial destination announce-self source destination
trial destination accept network source
trial source migrate.commit supervisor restart
lab_check
