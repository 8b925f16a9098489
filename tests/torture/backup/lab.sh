#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# usage: lab.sh HOSTS   (as root, in the build directory)
# A cluster with an adjustable clock and time zone, a webhook, and the small target "nas", whose server can be stopped.
# It takes commands as ../cluster/lab.sh does.
[ "$(id -u)" != 0 ] || [ -n "${LAB_UNSHARED:-}" ] || LAB_UNSHARED=1 exec unshare --mount "$0" "$@"
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/../../system/cluster/lib.sh"
exec {answers}>&1 1>&2

lab_require bindfs nbdkit qemu-io
lab_clock
unset TZ
export no_proxy='*'
cp /etc/localtime "$LAB/localtime"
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

replace_site()
{
	power_off "${!LAB_INIT[@]}"
	rm -r "$LAB"/host*/ "$LAB_DEVICE"
	lab_hosts 1
}

lab_serve "$answers"
signal_server CONT
