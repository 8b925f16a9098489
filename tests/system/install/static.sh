#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# usage: static.sh [arm64]
# The static programs work in an empty root, for an ordinary user, and agree with the usual build.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
[ "$(id -u)" = 0 ] || skip "not root"
PATH=$PWD/tools:$PATH:/usr/sbin
ROOT=$T/root
CONFIGURE=(--enable-static-programs --enable-werror CFLAGS=-O1)
EMULATOR=()
unset CC MAKEFLAGS
mkdir "$T/obj" "$ROOT" "$ROOT/work"

prepare_cross_build()
{
	local sysroot=$T/sysroot lib=$T/sysroot/usr/lib/aarch64-linux-gnu packages

	command -v aarch64-linux-gnu-gcc >/dev/null || skip "no aarch64-linux-gnu-gcc" # for its linker and libgcc
	cp "$(command -v qemu-aarch64-static)" "$ROOT" || skip "no qemu-aarch64-static"
	EMULATOR=(/qemu-aarch64-static)
	# shellcheck source=scripts/deps.sh
	. "$SRC/scripts/deps.sh"
	packages=$(printf '%s\n' "${DEPS_STATIC[@]}" | grep -e -dev$)
	"$SRC/scripts/bootstrap-debian" "$sysroot" --quiet --variant=extract --arch=arm64 --include="$packages"
	export PKG_CONFIG_SYSROOT_DIR=$sysroot PKG_CONFIG_LIBDIR=$lib/pkgconfig
	CONFIGURE+=(--host=aarch64-linux-gnu "CPPFLAGS=-idirafter $sysroot/usr/include" "LDFLAGS=-static -L$lib")
	CONFIGURE+=("CC=clang-22 --target=aarch64-linux-gnu")
}

static() { chroot --userspec=65534:65534 "$ROOT" "${EMULATOR[@]}" "/$1" "${@:2}"; }

# left_out TEXT COMMAND...
left_out()
{
	! static "${@:2}" 2>"$T/err" || fail "no error: ${*:2}"
	grep "static programs leave out $1" "$T/err" || fail "$(cat "$T/err")"
}

# reads IMAGE: in the root.
reads()
{
	local copy=work/$1.copy rescued=work/$1.rescued

	vmfs get -r "$ROOT/$1" / "$T/expected"
	diff <(static vmfs ls -l "/$1" /) <(TZ=UTC vmfs ls -l "$ROOT/$1" /)
	static vmfs get -r "/$1" / "/$copy"
	diff -r --no-dereference "$T/expected" "$ROOT/$copy"
	diff <(static vmfs-fsck -n --json "/$1" | jq .problems) <(vmfs-fsck -n --json "$ROOT/$1" | jq -e .problems)
	static vmfs recover "/$1" "/$rescued"
	vmfs recover "$ROOT/$1" "$T/rescued"
	diff -r --no-dereference "$T/rescued" "$ROOT/$rescued"
	rm -r "$T/expected" "$T/rescued" "${ROOT:?}/$copy" "${ROOT:?}/$rescued"
}

[ "${1:-}" != arm64 ] || prepare_cross_build
(cd "$T/obj" && "$SRC/configure" "${CONFIGURE[@]}" && make -j"$(nproc)") >"$T/build.log" 2>&1 ||
	fail "the build: $(tail -n 40 "$T/build.log")"
cp "$T"/obj/tools/{vmfs,vmfs-fsck,vdisk} "$ROOT"
chown 65534 "$ROOT/work"

echo "a volume of the usual build, with a snapshot, a compressed disk and a backup"
mkdir "$T/vms"
noise 3M >"$T/data.raw"
hv create web --dir "$T/vms" --system-image "$T/data.raw"
hv snapshot create "$T/vms/web/web.vmx"
vdisk convert --as streamoptimized "$T/data.raw" "$ROOT/stream.vmdk"
vmfs backup run "$T/vms/web/web.vmx" "$ROOT/work/backup"
mkfs.vmfs --version 6 --size 2G "$ROOT/own.img"
vmfs put -r "$ROOT/own.img" "$T/vms/web" /web
chmod a+r "$ROOT/own.img" "$ROOT/stream.vmdk"
chown -R 65534 "$ROOT/work"
reads own.img
static vdisk convert --from-volume /own.img /web/web-000001.vmdk /work/chain.raw
same "$T/data.raw" "$ROOT/work/chain.raw"
static vdisk convert /stream.vmdk /work/stream.raw
same "$T/data.raw" "$ROOT/work/stream.raw"
static vdisk convert --as streamoptimized /work/stream.raw /work/packed.vmdk
qemu-img compare "$T/data.raw" "$ROOT/work/packed.vmdk"
static vmfs backup verify /work/backup
left_out "the iSCSI" vmfs ls iscsi://127.0.0.1/iqn.2026-01.org.lunette.test:none/0 /
left_out OVA vdisk ova import /web.ova /work

for version in 5 6; do
	echo "ESXi's VMFS-$version"
	esx_image $version "$ROOT/esx$version.img" || skip "$(cat "$T/err")"
	chmod a+r "$ROOT/esx$version.img"
	reads esx$version.img
done
