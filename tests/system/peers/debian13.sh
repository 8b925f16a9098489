#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# The packages build on Debian 13, the base of Proxmox VE 9.
# lunette-storage installs there alone, and serves its libvirt.
# shellcheck source=tests/system/install/root-lib.sh
. "$(dirname "$0")/../install/root-lib.sh"
command -v micromamba >/dev/null || skip "no micromamba"

create_root trixie
"$SRC/scripts/install-toolchain" "$ROOT/usr/local"
mkdir "$ROOT/src" "$ROOT/debs"
tar -C "$SRC" -c --exclude='./build*' --exclude=./_build --exclude=.git --exclude=node_modules . | tar -C "$ROOT/src" -x

echo "building"
inside 'apt-get -qq update; apt-get -qq -y install build-essential ca-certificates >/dev/null
	cd /src; apt-get -qq -y build-dep ./ >/dev/null
	dpkg-buildpackage --build=binary --no-sign; mv /*.deb /debs' >"$T/build.log" 2>&1 ||
	{ grep -iE "error|^E:" "$T/build.log" | tail -n 30; fail "the build"; }

echo "installing"
inside 'apt-get -qq -y install /debs/lunette-storage_*.deb libvirt-daemon libvirt-daemon-driver-qemu libvirt-clients \
	qemu-system-x86 qemu-utils iproute2 >/dev/null'
# shellcheck disable=SC2016  # for the inner shell
inside 'mkdir -p /test/tools; cd /test
	for tool in vmfs vmfs-fuse vmfs-fsck mkfs.vmfs; do ln -s "$(command -v $tool)" tools; done
	srcdir=/src /src/tests/system/peers/libvirt-migrate.sh'
