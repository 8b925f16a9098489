# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Sourced by the tests that work in a minimal Debian at $ROOT.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../fuse-lib.sh"
need_fuse
command -v mmdebstrap >/dev/null || skip "no mmdebstrap"
# shellcheck disable=SC2016  # a field name for apt
[ -n "$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian')" ] ||
	skip "this host does not use Debian's archive"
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

# create_root CODENAME
create_root()
{
	"$SRC/scripts/bootstrap-debian" --release "$1" "$ROOT" --quiet --mode=root --variant=apt --include=mount \
		--aptopt='APT::Install-Recommends "false"'
	printf '#!/bin/sh\nexit 101\n' | install /dev/stdin "$ROOT/usr/sbin/policy-rc.d"
	cp /etc/hosts "$ROOT/etc"
	[ ! -e ~/.npmrc ] || cp ~/.npmrc "$ROOT/root"
	cp -r /usr/local/share/ca-certificates "$ROOT/usr/local/share"
}

# quickstart_in_root CODENAME: a user who has the toolchain runs the README's two commands through sudo, in a clone.
quickstart_in_root()
{
	git -C "$SRC" rev-parse HEAD >/dev/null || skip "not a git clone"
	command -v micromamba >/dev/null || skip "no micromamba"
	create_root "$1"
	"$SRC/scripts/install-toolchain" "$ROOT/usr/local"
	echo force-unsafe-io >"$ROOT/etc/dpkg/dpkg.cfg.d/test"
	inside 'apt-get -qq update; apt-get -qq -y install sudo passwd >/dev/null; useradd --create-home user
		echo "user ALL=(ALL) NOPASSWD: ALL" >/etc/sudoers.d/user'
	git clone -q --no-hardlinks "$SRC" "$ROOT/home/user/lunette"
	inside 'chown -R user: /home/user; cd /home/user/lunette
		for command in "" check; do sudo -u user sudo ./quickstart $command; done'
}
