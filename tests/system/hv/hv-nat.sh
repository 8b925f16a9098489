#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# A NAT network reaches other addresses, but the host's loopback only with --host-access.
GUESTS=debian
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"
PATIENCE=900

# reaches MAC ADDRESS: through that NIC alone.
reaches()
{
	guest_sh vm "for n in /sys/class/net/e*; do ip address flush \${n##*/}; done
		n=\$(grep -l $1 /sys/class/net/*/address | cut -d / -f 5) && ip link set \$n up &&
		ip address add 10.0.2.15/24 dev \$n && ip route replace default via 10.0.2.2" >/dev/null ||
		fail "no NIC $1"
	guest_sh vm "timeout 10 bash -c 'head -c 5 </dev/tcp/$2/5000'" | grep >/dev/null -x hello
}

ip address add 192.0.2.1/32 dev lo
setpriv --pdeathsig KILL python3 -c '
import socket
server = socket.create_server(("", 5000))
while True:
    server.accept()[0].sendall(b"hello")' &
server=$!
hv network add nat --user
hv network add open --user --host-access
hv create vm -d "$T" -m 512 -i "$("$SRC/scripts/build-debian-guest")" --firmware efi --add-nic nat --nic-model virtio \
	--register
hv start vm
await has vm .agent true
hv set vm --add-nic nat --nic-model virtio
hv set vm --add-nic open --nic-model virtio
for i in 0 1 2; do
	mac=$(field vm ".nics[$i].mac")
	await guest_sh vm "grep -q $mac /sys/class/net/*/address"
	await reaches "$mac" 192.0.2.1
	if [ $i = 2 ]; then
		reaches "$mac" 10.0.2.2
	elif reaches "$mac" 10.0.2.2; then
		fail "NIC $i reaches the loopback"
	fi
done
kill "$server"
equal "$(guest_sh vm 'head -c 3000000 /dev/zero' | wc -c)" 3000000 "size of a large output"
