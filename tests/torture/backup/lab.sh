#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# usage: lab.sh HOSTS   (as root, in the build directory)
# A cluster with an adjustable clock and time zone, a webhook, and the small target "nas", whose server can be stopped.
# It also has an off-site repository, and a second datastore "far".  It takes commands as ../cluster/lab.sh does.
[ "$(id -u)" != 0 ] || [ -n "${LAB_UNSHARED:-}" ] || LAB_UNSHARED=1 exec unshare --mount "$0" "$@"
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/../../system/cluster/lib.sh"
exec {answers}>&1 1>&2

lab_require bindfs nbdkit qemu-io restic rclone
lab_clock
unset TZ
export no_proxy='*'
cp /usr/share/zoneinfo/UTC "$LAB/localtime"
mount --bind "$LAB/localtime" /etc/localtime
mkdir "$LAB/server" "$LAB/nas"
mount -t tmpfs -o size=128M server "$LAB/server"
setpriv --pdeathsig KILL bindfs -f "$LAB/server" "$LAB/nas" {answers}>&- &
SERVER=$!
await mountpoint "$LAB/nas"
lab_ended() { umount -l "$LAB/nas" "$LAB/server"; }
signal_server() { kill "-$1" $SERVER; }

lab_cluster "$1"
on 0 ip address add 192.0.2.254/24 dev mgmt
on 0 setsid -f python3 -B "$SRC/tests/system/admin/sink.py" 192.0.2.254 8080 "$LAB/hook" </dev/null >/dev/null 2>&1
await test -e "$LAB/hook"
on 1 hv alarm target add hook http://192.0.2.254:8080/
"$SRC/tests/lib/quick-repository" "$LAB/remote" >"$LAB/password"
on 0 setsid -f rclone --config /dev/null serve restic --cache-objects=false --addr 192.0.2.254:8000 "$LAB/remote" \
	</dev/null >"$LAB/rclone.log" 2>&1

add_datastore() { on "$1" hv datastore add "$2" "$3" --mountpoint "/run/$2" -o "$LAB_MOUNT"; }

vmfs format --size 2G -L far "$LAB/far.img" >/dev/null
for host in $(seq "$1"); do
	add_datastore "$host" far "$LAB/far.img"
done
lab_settle

rejoin()
{
	on 1 hv cluster token | on "$1" hv cluster join - --address "192.0.2.$1" >/dev/null
	lab_settle
}

# A host outside the cluster, with a LUN of its own.
install_alone()
{
	power_on "$1"
	vmfs format --size 2G -L ds "$LAB/host$1/lun.img" >/dev/null
	add_datastore "$1" ds "$LAB/host$1/lun.img"
}

discard()
{
	power_off "$1"
	rm -r "$LAB/host$1"
}

replace_site()
{
	discard 2
	discard 1
	install_alone 1
	add_datastore 1 far "$LAB/far.img"
}

lab_serve "$answers"
signal_server CONT
