# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Sourced by a test: runs HOST_SCRIPT, which needs HOST_PROGRAMS, as the first process of Debian's kernel.
# The guest has no network adapter.  It reads this host's programs through virtiofs, and its root is read-only.
# The test may set the arrays HOST_CPU and HOST_MEMORY, and define prepare_host to change $T/root and
# the disk $T/server.img.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../system/fuse-lib.sh"
# shellcheck source=scripts/guest-kernel.sh
. "$SRC/scripts/guest-kernel.sh"
OUT=$PWD/guest

lacking() { skip "$@"; }

[ "$(id -u)" = 0 ] || skip "this needs root"
for program in qemu-system-x86_64 /usr/lib/qemu/virtiofsd busybox cpio "${HOST_PROGRAMS[@]}"; do
	command -v "$program" >/dev/null || skip "no $program"
done
mkdir -p "$OUT" "$T"/initrd/root "$T"/root/{usr,build,kernel,etc,var,run,tmp,srv,proc,sys,dev}
{
	flock 9
	fetch_kernel
} 9>"$OUT/guest.lock"
dpkg-deb -x "$DEB" "$T/root/kernel"
add_modules "$T/root/kernel" "$T/initrd/modules" virtio_pci virtio_blk virtiofs
cp "$(command -v busybox)" "$T/initrd"
install /dev/stdin "$T/initrd/init" <<'END'
#!/busybox sh
for module in /modules/*; do /busybox insmod "$module"; done
/busybox mount -t virtiofs -o ro root /root
exec /busybox switch_root /root /bin/bash /host.sh
END
(cd "$T/initrd" && find . | cpio --quiet -o -H newc) >"$T/initrd.cpio"

ln -s usr/{bin,sbin,lib,lib64} "$T/root"
cp /etc/{ld.so.cache,netconfig,protocols,services,rpc} "$T/root/etc"
cp "$HOST_SCRIPT" "$T/root/host.sh"
cp "$SRC/tests/guest/host-lib.sh" "$T/root"
mke2fs -q -t ext4 "$T/server.img" 1G
! declare -F prepare_host >/dev/null || prepare_host
cd "$T"
# shellcheck disable=SC2016
setpriv --pdeathsig KILL unshare --mount sh -ec 'mount -o bind,ro /usr root/usr; mount -o bind,ro "$1" root/build
	mount -t tmpfs run /run # for the pid file, whose name is the same in each test
	exec /usr/lib/qemu/virtiofsd --socket-path=fs -o "source=$PWD/root,cache=always,sandbox=chroot,log_level=err"' \
	- "$OLDPWD" &
until [ -S fs ]; do
	kill -0 $!
	sleep 0.1
done
# With norandmaps, the emulator translates a program once, not at each start.  With -icount, the guest's clock
# follows its instructions, so timers and timeouts do not depend on this host's load.
[ -v HOST_CPU ] || HOST_CPU=(-cpu Westmere -icount 1)
[ -v HOST_MEMORY ] || HOST_MEMORY=(-machine memory-backend=ram -object 'memory-backend-memfd,id=ram,size=1G,share=on')
options='console=ttyS0 panic=-1 quiet mitigations=off cryptomgr.notests no_timer_check norandmaps tsc=reliable'
qemu-system-x86_64 -machine pc,accel=tcg "${HOST_CPU[@]}" -m 1G -nodefaults -display none \
	-no-reboot "${HOST_MEMORY[@]}" -serial stdio \
	-chardev socket,id=fs,path=fs -device vhost-user-fs-pci,chardev=fs,tag=root \
	-drive file=server.img,if=virtio,format=raw,cache=unsafe \
	-kernel root/kernel/boot/vmlinuz-* -initrd initrd.cpio \
	-append "$options" </dev/null | tee console
cd "$OLDPWD"
grep -q '^all steps passed' "$T/console" || fail "in the emulated host"
