#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: check
# The host daemon's records follow every way of changing a VM, and a list reads no files.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"

# call OPERATION ARGUMENTS
call()
{
	python3 - "$LUNETTE_CONTROL_DIR/hostd" "$@" <<-'END'
		import socket, sys
		s = socket.socket(socket.AF_UNIX)
		s.connect(sys.argv[1])
		s.sendall(('{"execute": "%s", "arguments": %s}\n' % tuple(sys.argv[2:])).encode())
		lines = s.makefile()
		lines.readline()
		print(lines.readline())
	END
}

listed() { hv list --json | jq -r ".machines[] | select(.registered == \"web\") | $1"; }
lists() { [ "$(listed "$1")" = "$2" ]; }
feeds() { [ "$(call watch '{}' | jq -r ".return.vms[] | select(.registered == \"web\") | $1")" = "$2" ]; }
with_memory() { sed -E "s/^(memsize) = .*/\\1 = \"$1\"/I" "$VMX" >"$T/new.vmx"; }
has_events() { [ "$(call events '{}' | jq -r '[.return.events[].type | select(test("^vm"))] | join(" ")')" = "$1" ]; }
MB='.memory_bytes / 1048576'

# shows FILTER VALUE: at once in a list, and in the console's feed.
shows()
{
	equal "$(listed "$1")" "$2" "$1"
	await feeds "$1" "$2"
}

counter_image "$T/counter.img"
"$MKFS" --size 1G -L ds "$IMG" >/dev/null
start_hostd
hv datastore add ds "$IMG" --mountpoint "$MNT" -o shared
hv create web --dir ds -i "$T/counter.img" -m 16 --register
VMX=$MNT/web/web.vmx
shows "$MB" 16

echo "changes through the daemon, beside it, through the mount and through vmfs-fuse"
hv set web --memory 20
shows "$MB" 20
hv set "$VMX" --memory 24
shows "$MB" 24
with_memory 28
cat "$T/new.vmx" >"$VMX"
shows "$MB" 28
with_memory 32
vmfs put --force "$MNT" "$T/new.vmx" /web/web.vmx
shows "$MB" 32
mv "$MNT/web" "$MNT/away"
await feeds .state invalid
mv "$MNT/away" "$MNT/web"
shows .state off

echo "a change by a host outside the cluster"
mkdir "$T/mnt-b" "$RUN/b"
vmfs-fuse -o "rw,shared,control_dir=$RUN/b" "$IMG" "$T/mnt-b"
hv set --control-dir "$RUN/b" "$T/mnt-b/web/web.vmx" --memory 128
await lists "$MB" 128
vmfs-fuse -u --control-dir "$RUN/b" "$T/mnt-b"

echo "each change of power is one event"
hv start "$VMX"
shows .state on
hv pause web
shows .reason "by request"
hv resume web
shows .state on
hv stop --hard web
shows .state off
await has_events "vm.on vm.paused vm.on vm.off"

echo "a VM that is registered under another name than its displayName has only that name"
hv create twin --dir ds -i "$T/counter.img" -m 16
hv set "$MNT/twin/twin.vmx" displayName=web
hv register "$MNT/twin/twin.vmx" --name web-b
refused 1 'cannot be the name' hv set web-b displayName=a/b
hv start --paused web-b
equal "$(field web-b .name)" web-b status
for command in list "list $MNT/twin" top; do
	# shellcheck disable=SC2086
	rows=$(cd / && hv $command --json)
	equal "$(jq -r '.machines[] | select(.vmx | contains("twin")).name' <<<"$rows")" web-b "$command"
done
hv metrics | grep '^lunette_vm_.*name="web-b"' >/dev/null || fail "the metrics have another name"
hv stop --hard web-b
hv delete -y web-b

echo "a change cannot bring a value that the host would not apply, but a VM that has one can be changed"
hv create odd --dir ds -i "$T/counter.img" -m 16 --network --register
odd=$MNT/odd/odd.vmx
unapplied=(scsi0:0.mode=independent-nonpersistent scsi0:0.backupOptional=ja lunette.cpuModel=foo
	lunette.machineType=pc-i440fx-0.0 ethernet0.address=00:50:56:01:02:03 ethernet00.networkName=x
	sched.scsi0:00.throughputCap=10 scsi00:0.mode=persistent bios.bootOrder=banana bios.hddOrder=scsi3:3)
cp "$odd" "$T/odd.vmx"
for setting in "${unapplied[@]}" lunette.balloon=20 lunette.machineType={foo,q35} lunette.cpuModel=foo,pmu=on \
	ETHERNET0.virtualDev=vmxnet4 ethernet0.addressType=manual; do
	refused 1 "${setting%%=*} = .* is not applied" hv set odd "$setting"
done
cmp "$odd" "$T/odd.vmx"
hv set odd scsi0:0.mode=
printf '%s\n' "${unapplied[@]}" | sed 's/=\(.*\)/ = "\1"/' >>"$odd"
hv set odd --memory 32 "${unapplied[@]}"
hv set odd --disk-bus sata
hv set odd bios.hddOrder=sata0:1,sata0:0,scsi3:3 --add-disk 1M
hv set odd ethernet0.addressType=static ethernet0.address=00:50:56:01:02:04 lunette.machineType=pc \
	lunette.cpuModel=qemu64,pmu=off bios.bootOrder=ethernet0,HDD lunette.balloon=32

echo "a new name has no control character, and an existing one may"
refused 1 'control character' hv rename odd $'a\nb'
refused 1 'control character' hv set odd displayName=$'a\tb'
refused 1 'control character' hv clone odd $'a\nb' --register
refused 1 'control character' hv create $'a\eb' --dir ds -m 16 --register
hv unregister odd
refused 1 'control character' hv register "$odd" --name $'a\nb'
sed -i 's/^displayName = .*/displayName = "a|09b"/I' "$odd"
hv register "$odd"
hv set $'a\tb' displayName=$'a\tb' --cpus 2
hv rename $'a\tb' odd
hv delete -y odd

echo "a new daemon finds the supervisor; silence is not off"
hv start web
kill -KILL "$HOSTD"
status 137 wait "$HOSTD"
start_hostd
shows .state on
supervisor=$(listed .supervisor_pid)
stop_process "$supervisor"
shows .state unknown
kill -CONT "$supervisor"
await lists .state on

echo "lists open no file and no connection"
# The host daemon asks again if a busy machine delays a message, so one quiet interval is the proof.
is_quiet()
{
	local tracer

	rm -f "$T/attached"
	strace -f -e trace=connect,openat -o "$T/trace" -p "$HOSTD" -p "$supervisor" 2>"$T/attached" &
	tracer=$!
	await grep -qs "$supervisor attached" "$T/attached"
	for _ in 1 2 3; do
		hv list --json >"$T/out"
		sleep 1
	done
	kill -INT "$tracer"
	wait "$tracer" || true
	grep -q openat "$T/trace" && ! grep -e 'connect(' -e "$MNT/web" "$T/trace"
}
await is_quiet

kill -KILL "$supervisor"
await lists .state off
