#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# A machine moves from one QEMU to another while its disk, which one process serves to both, is written and
# read: what the device wrote to the machine's memory moves with it.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
command -v jq >/dev/null || skip "no jq"
command -v python3 >/dev/null || skip "no python3"
command -v qemu-system-x86_64 >/dev/null || skip "no qemu-system-x86_64"
"$SRC/scripts/build-guest-image" "$PWD/guest" || exit $?

# start NAME OPTION...; the RAM's size is one with which QEMU 7.2 doesn't lose pages under TCG
start()
{
	qemu-system-x86_64 -machine pc,accel=tcg,memory-backend=mem -cpu max -smp 2 -m 262152k \
		-object memory-backend-memfd,id=mem,size=262152k,share=on -display none -net none \
		-serial "file:$T/console.$1" -no-reboot -snapshot \
		-drive "file=$PWD/guest/guest.img,format=raw,if=ide" \
		-chardev "socket,id=c0,path=$T/$1.sock,reconnect=1" \
		-device vhost-user-blk-pci,chardev=c0,num-queues=2 \
		-qmp "unix:$T/$1.qmp,server=on,wait=off" "${@:2}" </dev/null >"$T/qemu.$1" 2>&1 &
	MACHINE=$!
}

# said NAME WHAT [TIMES]
said()
{
	[ -f "$T/console.$1" ] && [ "$(tr -d "\r" <"$T/console.$1" | grep -c "^LUNETTE-GUEST: $2")" -ge "${3:-1}" ]
}

broken()
{
	tail -n 30 "$T"/console.* "$T"/qemu.*
	"$VMFS" exports "$IMG"
	fail "$*"
}

wait_for()
{
	until said "$@"; do
		! said "$1" FAILED || broken "the guest has failed"
		kill -0 "$MACHINE" || broken "QEMU has ended before $1 said: $2"
		sleep 0.1
	done
}

# move FROM TO
move()
{
	python3 - "$T/$1.qmp" "$T/$2.qmp" "unix:$T/move" <<-'END' || broken "the machine didn't move"
	import json, socket, sys, time
	class Qmp:
	    def __init__(self, path):
	        deadline = time.monotonic() + 30
	        while True:
	            self.s = socket.socket(socket.AF_UNIX)
	            try:
	                self.s.connect(path)
	                break
	            except OSError:
	                if time.monotonic() > deadline:
	                    raise
	                time.sleep(0.05)
	        self.f = self.s.makefile("rw")
	        self.f.readline()
	        self("qmp_capabilities")
	    def __call__(self, what, **args):
	        self.f.write(json.dumps({"execute": what, "arguments": args}) + "\n")
	        self.f.flush()
	        while True:
	            r = json.loads(self.f.readline())
	            if "return" in r:
	                return r["return"]
	            if "error" in r:
	                sys.exit("%s: %s" % (what, r["error"]["desc"]))
	a, b = Qmp(sys.argv[1]), Qmp(sys.argv[2])
	b("migrate-incoming", uri=sys.argv[3])
	a("migrate-set-parameters", **{"max-bandwidth": 1 << 31, "downtime-limit": 300})
	a("migrate", uri=sys.argv[3])
	while True:
	    s = a("query-migrate")
	    if s.get("status") in ("completed", "failed"):
	        break
	    time.sleep(0.02)
	if s["status"] != "completed":
	    sys.exit("migration: %s" % s)
	while b("query-status")["status"] != "running":
	    time.sleep(0.02)
	print("moved: %d ms, %d ms of them still, %d rounds" %
	      (s["total-time"], s["downtime"], s["ram"]["dirty-sync-count"]))
	a("quit")
	END
}

"$MKFS" --size 2G "$IMG" >/dev/null 2>&1
mount_volume
printf 'LUNETTE-ROUNDS 100000' >"$MNT/disk"
truncate -s 32M "$MNT/disk"
"$VMFS" export "$IMG" /disk --vhost-user "$T/a.sock" --queues 2
status 3 "$VMFS" export "$IMG" /disk --vhost-user "$T/b.sock" --queues 2
"$VMFS" export "$IMG" /disk --vhost-user "$T/b.sock" --queues 2 --also
start a
wait_for a 'round .* ok' 3
start b -incoming defer
move a b
"$VMFS" unexport "$IMG" "$T/a.sock"
wait_for b 'round .* ok' 5

echo "and back"
"$VMFS" export "$IMG" /disk --vhost-user "$T/a.sock" --queues 2 --also
rm -f "$T/console.a" "$T/move"
start a -incoming defer
move b a
wait_for a 'round .* ok' 5
kill $!
wait $! || true
equal "$("$VMFS" exports --json "$IMG" | jq -r '[.exports[].failed] | add')" 0 "requests that failed"
"$VMFS" unexport "$IMG" "$T/a.sock"
"$VMFS" unexport "$IMG" "$T/b.sock"
"$FUSE" -u "$MNT"
"$FSCK" -n "$IMG" >"$T/fsck.log" || { cat "$T/fsck.log"; fail "vmfs-fsck"; }
echo "all as expected"
