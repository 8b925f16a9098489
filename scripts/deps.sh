#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# The packages of Debian 12 and 13, and how to install the missing ones.  Sourced, not run.

DEPS_COMMON=(gcc make libc6-dev autoconf automake pkg-config
	libfuse3-dev liburing-dev libaio-dev libjansson-dev libblkid-dev libseccomp-dev nettle-dev)
# shellcheck disable=SC2034  # used by those who source this
DEPS_STATIC=("${DEPS_COMMON[@]}" zlib1g-dev)
DEPS_STORAGE=("${DEPS_COMMON[@]}" libisal-dev libiscsi-dev libnfs-dev libgnutls28-dev libarchive-dev libxml2-dev)
DEPS_BUILD=("${DEPS_STORAGE[@]}" xz-utils libcpg-dev libquorum-dev libsystemd-dev nbdkit-plugin-dev check
	libyaml-dev libglib2.0-dev libwebsockets-dev libssl-dev libpam0g-dev libcrypt-dev librrd-dev libcurl4-gnutls-dev
	libaudit-dev liboath-dev ca-certificates dpkg-dev g++ nasm python3 uuid-dev)
# For Debian 12's edk2.  Later releases do not have it.
! grep -qsx 'VERSION_CODENAME=bookworm' /etc/os-release || DEPS_BUILD+=(python3-distutils)
# shellcheck disable=SC2034
DEPS_RUN=(fuse3 nbdkit qemu-system-x86 qemu-utils busybox-static cpio kmod mtools syslinux syslinux-common
	fdisk util-linux e2fsprogs ovmf swtpm swtpm-tools iproute2)
# It has the libblkio driver from Debian 13 on.
grep -qsx 'VERSION_CODENAME=bookworm' /etc/os-release || DEPS_RUN+=(qemu-block-extra)
# shellcheck disable=SC2034
DEPS_CLUSTER=(corosync jq python3)
# shellcheck disable=SC2034
DEPS_CHECK=("${DEPS_CLUSTER[@]}" clang-22 libclang-rt-22-dev valgrind fio shellcheck vmfs-tools vmfs6-tools python3
	dbench stress-ng libvirt-clients libvirt-daemon-system qemu-system-common jq spin istgt tgt
	libnbd-bin open-iscsi multipath-tools kpartx dmsetup udev sg3-utils bindfs tzdata oathtool
	clang-format-22 clang-tidy-22 flake8 mypy mmdebstrap xorriso isolinux gvncviewer iputils-ping grub-efi-amd64-bin)

# shellcheck disable=SC2034
DEPS_DEB=(build-essential debhelper lintian)
# shellcheck disable=SC2034
DEPS_APPLIANCE=(mmdebstrap squashfs-tools rauc grub-pc-bin grub-efi-amd64-bin mtools fdisk e2fsprogs openssl)
DEPS_RUN+=(nftables openssl procps)
DEPS_CHECK+=(chromium python3-pyvmomi strace systemd dbus)
DEPS_CHECK+=(ewf-tools gddrescue ntfs-3g libarchive-tools rsync)
DEPS_CHECK+=(git zlib1g-dev)
DEPS_CHECK+=(libmount-dev) # for build-release
DEPS_CHECK+=(restic rclone openssh-client python3-aiosmtpd)
DEPS_CHECK+=(rpcbind nfs-ganesha nfs-ganesha-vfs)
# shellcheck disable=SC2034
DEPS_FULL=(curl virt-v2v guestfish libguestfs-xfs cifs-utils nfs-kernel-server samba
	ocfs2-tools openssh-server prometheus-alertmanager gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user-static)

# Names those of its arguments that aren't installed.
deps_missing()
{
	local installed p

	# it fails if it doesn't know one of them; what it does know counts
	installed=$(dpkg-query -W -f '${db:Status-Status} ${Package}\n' "$@" 2>/dev/null || true)
	installed=$(sed -n 's/^installed //p' <<<"$installed")
	for p in "$@"; do
		grep -qxF -- "$p" <<<"$installed" || printf '%s\n' "$p"
	done
}

# Installs those of its arguments that aren't installed; fast and silent when there are none.
deps_install()
{
	local missing

	mapfile -t missing < <(deps_missing "$@")
	[ "${#missing[@]}" -gt 0 ] || return 0
	if ! command -v apt-get >/dev/null; then
		echo "this system has no apt-get; doc/building.md lists the packages to install" >&2
		return 0
	fi
	if [ "$(id -u)" -ne 0 ]; then
		echo "these packages are missing, and installing them takes root or sudo: ${missing[*]}" >&2
		return 1
	fi
	echo "installing ${missing[*]}"
	if ! apt-get --simulate --no-install-recommends install "${missing[@]}" >/dev/null 2>&1; then
		apt-get -qq -o Acquire::Retries=3 update || return 1
	fi
	deps_apt_install "${missing[@]}" && return 0
	# lists that are there, but old, name packages that the archive has replaced
	apt-get -qq -o Acquire::Retries=3 update && deps_apt_install "${missing[@]}"
}

# deps_install_s3_server DIR: Debian's rclone cannot serve S3, but that of conda-forge can.
deps_install_s3_server()
{
	[ -x "$1/bin/rclone" ] || micromamba create -q -y -p "$1" -c conda-forge 'rclone>=1.65' ||
		echo "the test of S3 needs micromamba, or rclone 1.65 or later" >&2
}

deps_apt_install()
{
	DEBIAN_FRONTEND=noninteractive apt-get -qq -y -o Acquire::Retries=3 -o DPkg::Lock::Timeout=900 \
		-o Dpkg::Use-Pty=0 --no-install-recommends install "$@" >/dev/null
}
