#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Forty everyday tasks in Chromium, on two hosts.  LUNETTE_BULK VMs are powered on at once (default: 20).
# With LUNETTE_SCREENSHOTS=DIRECTORY, it saves a picture of every page and dialog.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/../cluster/lib.sh"
lab_require chromium tgtd xorriso dbus-daemon /lib/systemd/systemd-networkd
[ -f tools/console/main.js ] || exit 77
export T=$LAB no_proxy='*'
"$SRC/scripts/build-guest-image" "$PWD/guest"
# shellcheck source=tests/system/admin/guestfs.sh
. "$SRC/tests/system/admin/guestfs.sh"
# shellcheck source=tests/system/api/echo-iso.sh
. "$SRC/tests/system/api/echo-iso.sh"

prepare_host()
{
	name_initiator "$1"
	# Chromium aborts its requests when an interface gains an address, as the tap device of a new NIC would.
	on "$1" sysctl -qe net.ipv6.conf.default.disable_ipv6=1
	on "$1" sh -c 'mkdir -p /vmfs && mount -t tmpfs vmfs /vmfs && mkdir /vmfs/volumes'
	on "$1" mount --bind "$LAB/nas" /srv
}

mkdir "$LAB/nas" "$LAB/bin"
printf '#!/bin/sh\necho "$*" >>"%s/systemctl"\n' "$LAB" >"$LAB/bin/systemctl"
chmod +x "$LAB/bin/systemctl"
PATH=$LAB/bin:$PATH
echo "admin:admin:$(openssl passwd -6 secret)" >"$LAB/users"
LAB_OPTIONS=(--users "$LAB/users" --listen 0.0.0.0:8443)
lab_hosts 2
echo_iso "$LAB"
guest_create scsi
on 1 ip link add spare type veth peer name spare-peer
on 1 "$SRC/tests/system/admin/networkd.sh" 2>>"$LAB/host1.log"
on 1 setsid -f python3 "$SRC/tests/system/admin/sink.py" 127.0.0.1 8080 "$LAB/hook" </dev/null >/dev/null 2>&1

truncate -s 4G "$LAB/array.img"
mke2fs -q -t ext4 "$LAB/array.img" 64M
on 0 ip address add 198.51.100.254/24 dev san
on 0 setsid -f tgtd -f --iscsi portal=198.51.100.254:3260 </dev/null >"$LAB/tgt.log" 2>&1
await on 0 tgtadm --op new --mode target --tid 1 -T iqn.2026-01.org.lunette.test:array
on 0 tgtadm --op new --mode logicalunit --tid 1 --lun 1 -b "$LAB/array.img"
on 0 tgtadm --op bind --mode target --tid 1 -I ALL

on 1 env -C "$PWD" node "$SRC/tests/system/api/tasks.mjs" "$(command -v chromium)"
