#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# The libvirt domain of doc/libvirt-domain.xml, as an ordinary user: its disk is a file of a mounted volume.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
for p in virsh libvirtd setpriv qemu-system-x86_64 jq; do
	PATH=$PATH:/usr/sbin command -v "$p" >/dev/null || skip "no $p"
done
"$SRC/scripts/build-guest-image" "$PWD/guest" || exit $?

# a place that another user gets to, with short names: there are sockets in it
U=$(mktemp -d /tmp/lunette-libvirt.XXXXXX)
DAEMON=''
end()
{
	local rc=$?

	if [ -n "$DAEMON" ]; then
		as_user virsh -q -c qemu:///session destroy web01 >/dev/null 2>&1 || true
		kill "$DAEMON" 2>/dev/null || true
		wait "$DAEMON" 2>/dev/null || true
	fi
	rm -rf "$U"
	trap - ERR
	set +e
	( exit "$rc" )
	cleanup
}
trap end EXIT

as_user()
{
	${EXEC:-} env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME="$U" XDG_RUNTIME_DIR="$U/run" \
		XDG_CONFIG_HOME="$U/config" XDG_CACHE_HOME="$U/cache" \
		setpriv --reuid 65534 --regid 65534 --clear-groups timeout 300 "$@"
}

broken()
{
	tail -n 20 "$U/console" "$U/daemon.log" "$U"/cache/libvirt/qemu/log/*.log 2>/dev/null || true
	"$VMFS" exports "$IMG"
	fail "$*"
}

mkdir "$U/run"
cp --sparse=always "$PWD/guest/guest.img" "$U/system.img"
sed -e "s#/var/lib/libvirt/images/system.img#$U/system.img#" -e "s#/run/lunette/web01.sock#$U/disk.sock#" \
	-e "s#/var/log/libvirt/web01-console.log#$U/console#" "$SRC/doc/libvirt-domain.xml" >"$U/domain.xml"
chown -R 65534:65534 "$U"
"$MKFS" --size 2G "$IMG" >/dev/null 2>&1
mount_volume
truncate -s 64M "$MNT/disk"
"$VMFS" export "$IMG" /disk --vhost-user "$U/disk.sock" --socket-owner 65534

EXEC="exec" as_user libvirtd >"$U/daemon.log" 2>&1 &
DAEMON=$!
for ((i = 0; i < 100; i++)); do
	[ ! -S "$U/run/libvirt/libvirt-sock" ] || break         # virsh would start another one
	kill -0 "$DAEMON" 2>/dev/null || { cat "$U/daemon.log"; skip "libvirtd doesn't run as an ordinary user here"; }
	sleep 0.1
done
as_user virsh -q -c qemu:///session create "$U/domain.xml" >"$T/out" 2>&1 || { cat "$T/out"; broken "virsh create"; }
equal "$("$VMFS" exports --json "$IMG" | jq '.exports[0].connected')" true "connected"
for ((i = 0; i < 900; i++)); do
	as_user virsh -q -c qemu:///session domstate web01 >/dev/null 2>&1 || break
	sleep 0.1
done
tr -d '\r' <"$U/console" | grep >/dev/null '^LUNETTE-GUEST: data ok' || broken "no checksum on the console"
"$VMFS" unexport "$IMG" /disk
"$FUSE" -u "$MNT"
echo "all as expected"
