# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# A package repository and a root directory for testing updates with the real apt and dpkg.

# create_root DIRECTORY REPOSITORY
create_root()
{
	mkdir -p "$1"/{etc/apt/{apt.conf,preferences}.d,var/{lib/{dpkg,apt},cache/apt,log/apt}}
	touch "$1/var/lib/dpkg/status"
	echo "deb [trusted=yes] copy:$2 ./" >"$1/etc/apt/sources.list"
}

# use_root ROOT SCRATCH-DIRECTORY FILE: from now on, apt and dpkg work on ROOT, and "systemctl
# reboot" only creates FILE.
use_root()
{
	mkdir "$2/bin"
	printf '#!/bin/sh\n[ "$*" = reboot ] && touch "%s"\n' "$3" | install /dev/stdin "$2/bin/systemctl"
	cat >"$2/apt.conf" <<-END
		Dir "$1";
		APT::Sandbox::User "root";
		DPkg::Options { "--root=$1"; "--log=/dev/null"; };
	END
	export PATH=$2/bin:$PATH APT_CONFIG=$2/apt.conf DPKG_ROOT=$1 DPKG_FORCE=script-chrootless,unsafe-io
}

# publish DIRECTORY VERSION [POSTINST]: an apt repository with the package "demo", which has its version in /opt/demo.
publish()
{
	local tree=$1.tree

	mkdir -p "$1" "$tree/DEBIAN" "$tree/opt"
	echo "$2" >"$tree/opt/demo"
	printf '%s\n' 'Package: demo' "Version: $2" 'Architecture: all' 'Maintainer: test' 'Description: test' \
		>"$tree/DEBIAN/control"
	printf '#!/bin/sh\n%s\n' "${3:-}" >"$tree/DEBIAN/postinst"
	chmod 00755 "$tree/DEBIAN" "$tree/DEBIAN/postinst"
	dpkg-deb -Zgzip --build "$tree" "$1/demo.deb" >/dev/null
	cat "$tree/DEBIAN/control" - >"$1/Packages" <<-END
		Filename: ./demo.deb
		Size: $(stat -c %s "$1/demo.deb")
		SHA256: $(sha256sum <"$1/demo.deb" | cut -c 1-64)
	END
	touch -d "2020-01-01 $2 days" "$1/Packages"
}
