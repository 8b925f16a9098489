#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full, exclusive
# An emulated Debian server follows all of doc/tutorial.md as host1.  host2 and host3 are namespaces, which begin at
# step 3.  Then they leave, the power fails, and the array returns $LUNETTE_ARRAY_DELAY seconds after the server.
# Builds the packages, or takes them from the directory $LUNETTE_DEBS.
# shellcheck source=tests/system/cluster/tutorial-lib.sh
. "$(dirname "$0")/../cluster/tutorial-lib.sh"
# shellcheck source=tests/system/install/server-lib.sh
. "$(dirname "$0")/server-lib.sh"
PATIENCE=${PATIENCE:-600} AWAIT_PAUSE=2
ARRAY_DELAY=${LUNETTE_ARRAY_DELAY:-900}
ARRAY_ADDRESS=198.51.100.254
START_LIMIT=60
declare -A MAC=([protected]=00:50:56:00:00:01 [plain]=00:50:56:00:00:02)

shell_of() { if [ "$1" = 1 ]; then server "${@:2}"; else on "$@"; fi; }
all_have_datastore() { shows 3 '[.hosts[] | select(.datastores[0])] | length == 3' cluster status; }
has_two_paths() { [ "$(server multipath -ll | grep -c 'active ready')" = 2 ]; }

# alarms_are TYPES: those about the server's storage.
alarms_are()
{
	server_shows "[.alarms[] | select(.hosts | index(\"host1\")).type | select(test(\"^(datastore|session)-lost\"))]
		| unique | join(\" \") == \"$1\"" alarm list
}

prepare_and_log_in()
{
	install_packages
	read_step 2
	server bash -ec "$(cat "$LAB"/block-2-*)" | tee "$LAB/login"
	DEVICES[1]=$(grep -om 1 '/dev/disk/by-id/dm-uuid-mpath-[0-9a-f]*' "$LAB/login")
	NICS[1]=ens4
	server install -D /dev/stdin "$IMAGE" <"$IMAGE"
	await has_two_paths
}

build_cluster()
{
	power_on 2
	power_on 3
	follow 3
	follow 4
	await all_have_datastore
	follow 5
	runs_on 2 web
	follow 6
	jq -e 'all(.checks[]; .topic != "boot")' "$LAB/check"
}

fail_over_and_restore()
{
	power_off 2
	await shows 3 '.state == "on" and .host != "host2"' status web
	follow 7
	power_on 2
	await all_have_datastore
	BACKUP=$(on 3 hv backup list | awk 'NR == 2 { print $1 }')
	follow 8
	on 3 hv stop --hard web
	on 3 hv stop --hard web-restored
	server vdisk convert "$(field 3 web-restored '.drives[0].path')" restored.raw
	server cmp "$IMAGE" restored.raw
}

# Whether the program times out depends on the version of systemd.
check_reports_wait_online()
{
	local times_out=false

	step "hv host check reports a wait that would time out"
	server /lib/systemd/systemd-networkd-wait-online --timeout 5 || times_out=true
	server systemctl --no-reload enable systemd-networkd-wait-online
	server hv host check --json >"$LAB/check" || true
	[ "$(jq 'any(.checks[]; .topic == "boot")' "$LAB/check")" = $times_out ] || fail "$(cat "$LAB/check")"
	server systemctl --no-reload disable systemd-networkd-wait-online
}

# The traffic of three idle hosts takes most of the emulated CPU, and a start then needs most of a minute.
leave_server_alone()
{
	on 3 hv cluster leave
	await on 2 hv cluster leave
	power_off 2 3
}

start_guests()
{
	local vm

	step "one VM with HA, and one with autostart"
	stepping_image "$LAB/silent.img"
	truncate -s 1M "$LAB/silent.img"
	for vm in "${!MAC[@]}"; do
		on 3 hv create "$vm" -d ds1 -m 16 -i "$LAB/silent.img" --disk-bus ide --add-nic 'VM Network' \
			--nic-model vlance --register
		on 3 hv set "$vm" ethernet0.addressType=static "ethernet0.address=${MAC[$vm]}"
	done
	on 3 hv ha disable plain
	leave_server_alone
	server sh -ec 'hv autostart plain; hv start plain; hv start protected'
	lan guests1 "${MAC[@]}" --seconds "$PATIENCE"
}

cut_power()
{
	step "power cut"
	server sync
	server_off
	on 0 ip address del $ARRAY_ADDRESS/24 dev san
	array restart
	ARRAY_DUE=$((SECONDS + ARRAY_DELAY))
	server_on
	await server true
	booted_without_timeout
	await alarms_are 'datastore-lost session-lost'
	server hv alarm list
}

start_array_late()
{
	local returned vm delay

	sleep $((ARRAY_DUE > SECONDS ? ARRAY_DUE - SECONDS : 0))
	step "the array returns"
	returned=$(server date +%s)
	on 0 ip address add $ARRAY_ADDRESS/24 dev san
	lan guests1 "${MAC[@]}" --seconds "$PATIENCE"
	step "the client reaches both guests"
	for vm in "${!MAC[@]}"; do
		delay=$(server hv status --json "$vm" | jq ".started - $returned")
		echo "$vm has started $delay s after the array"
		[ "$delay" -le $START_LIMIT ] || fail "that is more than $START_LIMIT s"
	done
	await has_two_paths
	server sh -c 'ls /sys/class/iscsi_session/session*/device/../scsi_host/host*/scan' # as iscsiadm.sh has it
	await server_shows 'all(.resources[]; .state == "ok")' host resources
	await alarms_are ''
}

reboot_with_guests()
{
	step "a reboot stops the VMs before the storage"
	and_reboot reboot
	server journalctl --boot -1 _PID=1 | grep 'lunette-shutdown.service: Deactivated successfully'
	lan guests1 "${MAC[plain]}" --seconds "$PATIENCE"
}

[ ! -e /dev/kvm ] || mount --bind /dev/null /dev/kvm
prepare_site
build_server
server_on
prepare_and_log_in
build_cluster
fail_over_and_restore
start_guests
cut_power
check_reports_wait_online
start_array_late
reboot_with_guests
