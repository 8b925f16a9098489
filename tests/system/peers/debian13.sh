#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# The packages build on Debian 13, the base of Proxmox VE 9.
# lunette-storage installs there alone, and serves its libvirt.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
command -v mmdebstrap >/dev/null || skip "no mmdebstrap"
# shellcheck disable=SC2016  # a field name for apt
MIRROR=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
[ -n "$MIRROR" ] || skip "this host does not use Debian's archive"
ROOT=$T/root
unset CC # the compiler of this host may not exist there

# inside COMMAND: in a mount namespace, so that nothing stays mounted.  npm needs this host's settings and certificates.
inside()
{
	# shellcheck disable=SC2016  # for the inner shell
	unshare --mount bash -ec '
		mount --bind "$1" "$1"
		for dir in dev proc sys; do mount --rbind /$dir "$1/$dir"; done
		cd "$1" && pivot_root . media
		umount -l /media
		DEBIAN_FRONTEND=noninteractive exec bash -ec "$2"' - "$ROOT" "$1"
}

mmdebstrap --quiet --mode=root --variant=apt --include=mount --aptopt='APT::Install-Recommends "false"' trixie "$ROOT" \
	"$MIRROR"
printf '#!/bin/sh\nexit 101\n' | install /dev/stdin "$ROOT/usr/sbin/policy-rc.d"
cp /etc/hosts "$ROOT/etc"
[ ! -e ~/.npmrc ] || cp ~/.npmrc "$ROOT/root"
cp -r /usr/local/share/ca-certificates "$ROOT/usr/local/share"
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
