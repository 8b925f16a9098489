#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# What a new administrator finds in the web console of a host without a network.
[ "$(id -u)" != 0 ] || [ -n "${OWN_MOUNTS:-}" ] || OWN_MOUNTS=1 exec unshare --mount "$0"
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/lib.sh"

[ -f tools/console/main.js ] || skip "built without the web console"
CHROMIUM=$(command -v chromium) || skip "no chromium"
[ ! -e /dev/kvm ] || mount --bind /dev/null /dev/kvm
printf 'nameserver 192.0.2.53\nsearch example.org\n' >"$T/resolv.conf"
mount --bind "$T/resolv.conf" /etc/resolv.conf
start_api
hv network remove 'VM Network'
truncate -s 1M "$MNT/setup.iso" "$MNT/drivers.iso"
node "$HERE/first-hour.mjs" "$CHROMIUM"
