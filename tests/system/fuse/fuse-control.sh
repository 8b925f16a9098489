#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: quick
# Every verb on a mounted volume goes to its process.
# shellcheck disable=SC2119
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
command -v jq >/dev/null || skip "no jq"

"$MKFS" --size 2G -L control "$IMG" >/dev/null
mount_volume

equal "$("$VMFS" info --json "$IMG" | jq -c '[.mounted, .read_only, .label]')" \
	'[true,false,"control"]' "info"
equal "$("$VMFS" heartbeats --json "$IMG" | jq -r '.heartbeats[0].lunette.pid')" \
	"$(server_pid)" "the process that beats"

# both ways, and at once
noise 3000000 >"$T/a"
[ ! -e "$MNT/a" ]               # the kernel now remembers that there is none
"$VMFS" put "$IMG" "$T/a" /a
same "$T/a" "$MNT/a"
"$VMFS" cat "$IMG" /a | cmp - "$T/a" || fail "cat"
echo changed >"$MNT/a"
sync "$MNT/a"
"$VMFS" get "$IMG" /a "$T/b"
equal "$(cat "$T/b")" changed "get of what the mount wrote"

# putting over an open file leaves its reader what it had
exec 5<"$MNT/a"
"$VMFS" put "$IMG" "$T/a" /a
equal "$(cat <&5)" changed "the old file's reader"
exec 5<&-
same "$T/a" "$MNT/a"

"$VMFS" mkdir -p "$IMG" /x/y/z
[ -d "$MNT/x/y/z" ] || fail "mkdir"
cp -r /usr/include/linux/can "$T/tree"
"$VMFS" put -r "$IMG" "$T/tree" /x
diff -r "$T/tree" "$MNT/x/tree" || fail "put -r"
"$VMFS" get -r "$IMG" /x/tree "$T/back"
diff -r "$T/tree" "$T/back" || fail "get -r"
equal "$("$VMFS" ls "$IMG" /x)" "$(ls "$MNT/x")" "ls"
"$VMFS" rm -r "$IMG" /x
[ ! -e "$MNT/x" ] || fail "rm -r"
"$VMFS" sync "$IMG"
"$VMFS" df "$IMG" >/dev/null
"$VMFS" stat -e "$IMG" /a >/dev/null
"$VMFS" dump "$IMG" fd /a >/dev/null
equal "$("$VMFS" dump --json "$IMG" journal "$("$VMFS" info --json "$IMG" | jq .slot)" | jq -r .state)" \
	ours "journal"
"$VMFS" locks "$IMG" | grep >/dev/null 'held by .*, self, heartbeat' || fail "locks of a mounted volume"
status 1 "$VMFS" cat "$IMG" /nothing
status 1 "$VMFS" rm "$IMG" /.fbb.sf
status 1 "$VMFS" mkdir "$IMG" /a

# a reader that goes away does not hold the process up
dd if=/dev/zero of="$MNT/big" bs=1M count=64 status=none
"$VMFS" cat "$IMG" /big | head -c 10 >/dev/null || true
"$VMFS" ls "$IMG" / >/dev/null

# hostile clients
if command -v python3 >/dev/null; then
	python3 - "$(echo "$LUNETTE_CONTROL_DIR"/*.sock)" <<'END' || fail "hostile clients"
import json, os, socket, sys

def talk(data, want):
    s = socket.socket(socket.AF_UNIX)
    s.connect(sys.argv[1])
    f = s.makefile("rb")
    assert "lunette" in json.loads(f.readline())
    try:
        s.sendall(data)
    except BrokenPipeError:
        pass
    s.shutdown(socket.SHUT_WR)
    line = f.readline()
    assert want in line.decode(), (data[:80], line)

talk(b"\n", "error")
talk(b"[]\n", "error")
talk(b"{\n", "error")
talk(b"\xff\xfe\n", "error")
talk(b"x" * 200000, "too long")
talk(b"[" * 60000 + b"\n", "error")
talk(b'{"execute":"nothing"}\n', "no command")
talk(b'{"execute":7}\n', "error")
talk(b'{"execute":"ls"}\n', "missing")
talk(b'{"execute":"ls","arguments":[1]}\n', "not an object")
talk(b'{"execute":"ls","arguments":{"path":5}}\n', "not a string")
talk(b'{"execute":"ls","arguments":{"path":"a/b"}}\n', "error")
talk(b'{"execute":"ls","arguments":{"path_hex":"2f00","path":"/"}}\n', "hex")
talk(b'{"execute":"ls","arguments":{"path":"' + b"/a" * 3000 + b'"}}\n', "error")
talk(b'{"execute":"put","arguments":{"path":"/q"}}\n', "no file descriptor")
talk(b'{"execute":"put","arguments":{"path":"/q","mode":-1}}\n', "error")
talk(b'{"execute":"dump","arguments":{"what":"cluster","kind":"FB","index":99999999}}\n', "error")
talk(b'{"execute":"dump","arguments":{"what":"fd","address":"0xfffffffc"}}\n', "error")
talk(b'{"execute":"info","id":{"a":[1]}}\n', '"id":{"a":[1]}')
# a descriptor that can't be written
s = socket.socket(socket.AF_UNIX)
s.connect(sys.argv[1])
f = s.makefile("rb")
f.readline()
fd = os.open("/dev/null", os.O_RDONLY)
socket.send_fds(s, [b'{"execute":"cat","arguments":{"path":"/big"}}\n'], [fd, fd, fd])
assert b"error" in f.readline()
END
fi
"$FUSE" -u "$MNT"
"$PWD/tools/vmfs-fsck" -n "$IMG" || fail "fsck"

echo "the socket exists as soon as the mount is visible"
for _ in 1 2 3 4 5; do
	"$FUSE" -f "$IMG" "$MNT" &
	until [[ $(</proc/self/mounts) == *" $MNT "* ]]; do kill -0 $!; done
	compgen -G "$LUNETTE_CONTROL_DIR/*.sock" >/dev/null || fail "no control socket"
	status 0 "$VMFS" info "$MNT"
	"$FUSE" -u "$MNT"
	wait $!
done

echo "a command does not wait in a mount that does not answer"
mount_volume -o shared
chmod 755 "$MNT"
stop_process "$(server_pid)"
sleep 1.1       # until the kernel's attributes expire
status 3 timeout 60 "$VMFS" info "$MNT"
kill -CONT "$(server_pid)"
"$FUSE" -u "$MNT"
