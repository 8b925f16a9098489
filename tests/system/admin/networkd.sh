#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# usage: networkd.sh
# Starts systemd-networkd with an empty configuration, in a test's own mount, network and PID namespaces.
set -euo pipefail
# Where /sys is read-only, it does not wait for udev.
mount -t sysfs -o ro sys /sys
mount -t tmpfs network /etc/systemd/network
mkdir -p /run/dbus /run/systemd/netif
chown systemd-network: /run/systemd/netif
dbus-daemon --system --fork --nopidfile
setsid -f /lib/systemd/systemd-networkd </dev/null >&2
for _ in {1..600}; do
	! networkctl reload 2>/dev/null || exit 0
	sleep 0.1
done
exit 1
