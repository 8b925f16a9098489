# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Hosts in namespaces for Update Manager.  Each runs the real apt and dpkg on a root directory of its own, /run/root.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../cluster/lib.sh"
# shellcheck source=tests/system/update/repository.sh
. "$SRC/tests/system/update/repository.sh"
lab_require apt-get dpkg-deb
use_root /run/root "$LAB" /run/reboot

prepare_host()
{
	create_root "$LAB/root$1" "$LAB/repository"
	on "$1" ln -s "$LAB/root$1" /run/root
}

# shuts_down N: waits until the host asks for a reboot, which it must do in maintenance mode.
shuts_down()
{
	await on "$1" test -e /run/reboot
	expect "$1" '.hosts[] | select(.local) | .maintenance and .vms == 0' cluster status
	stop_hostd "$1"
	! on "$1" mountpoint -q /run/ds || await on "$1" vmfs-fuse -u /run/ds
	power_off "$1"
}

reboots()
{
	shuts_down "$1"
	power_on "$1"
}

# versions 'VERSION...': of the package on host1, host2, ...
versions()
{
	[ "$(cat "$LAB"/root*/opt/demo | xargs)" = "$1" ] || fail "expected $1: $(grep . "$LAB"/root*/opt/demo)"
}
