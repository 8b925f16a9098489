# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Sourced by the tests that run a directory and SSSD in the namespaces of host 1.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../cluster/lib.sh"
lab_require apt-get

# unpack_packages PACKAGE...: installing them would change the PAM and NSS settings of the real host.
unpack_packages()
{
	local packages deb

	mkdir -p "$LAB/debs" "$LAB/root/usr/"{lib,bin,sbin}
	ln -s usr/{lib,bin,sbin} "$LAB/root"
	packages=$(apt-get -s --no-install-recommends --reinstall install "$@" | awk '/^Inst/ { print $2 }') || return
	(cd "$LAB/debs" && xargs apt-get -qq -o APT::Sandbox::User=root -o Acquire::Retries=3 download \
		<<<"$packages") || return
	for deb in "$LAB/debs"/*.deb; do
		dpkg-deb --fsys-tarfile "$deb" | tar -x --keep-directory-symlink -C "$LAB/root"
	done
}

# put FILE LINE...
put() { printf '%s\n' "${@:2}" | on 1 install -D -m 600 /dev/stdin "$1"; }

# Gives the host those packages, and an /etc and a /var of its own.
use_packages()
{
	on 1 mkdir -p /run/etc/{upper,work}
	on 1 mount -t overlay etc -o lowerdir=/etc,upperdir=/run/etc/upper,workdir=/run/etc/work /etc
	on 1 cp -a "$LAB/root/usr" /run/usr
	on 1 mount -t overlay usr -o lowerdir=/run/usr:/usr /usr
	on 1 mount -t tmpfs lib /var/lib
	on 1 mount -t tmpfs log /var/log
	on 1 mkdir -p /var/lib/sss/{db,mc,gpo_cache,pipes/private,pubconf/krb5.include.d} /var/log/sssd
	on 1 sed -i '/^lunette-\(admin\|readonly\):/d' /etc/group
	put /etc/nsswitch.conf {passwd,group}': files sss' 'shadow: files' 'hosts: files'
	put /etc/pam.d/lunette 'auth sufficient pam_unix.so' 'auth required pam_sss.so use_first_pass' \
		'account sufficient pam_localuser.so' 'account required pam_sss.so'
}
