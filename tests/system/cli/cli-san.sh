#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# vmfs san: the host's initiator (a pretended one: it takes a kernel's driver), and discovery without it.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$(dirname "$0")/../san-lib.sh"
need jq
T=$(realpath "$T")

says()
{
	grep -qF -- "$1" "$T/err" || fail "no \"$1\" in: $(cat "$T/err")"
}

# an iscsiadm that remembers sessions in a file, and a tree with the devices of two targets
mkdir -p "$T/bin" "$T/root/dev/disk/by-path" "$T/root/dev/disk/by-id" "$T/root/sys/class/block"
cat >"$T/bin/iscsiadm" <<'END'
#!/bin/bash
D=$(dirname "$0")/..
echo "$*" >>"$D/calls"
case "$*" in
"-m discovery -t sendtargets -p 10.0.0.9") echo "iscsiadm: cannot make connection to 10.0.0.9" >&2; exit 4 ;;
"-m discovery -t sendtargets -p "*)
	echo "10.0.0.1:3260,1 iqn.a:one"
	echo "10.0.0.2:3260,2 iqn.a:one"
	echo "[fe80::1]:3260,1 iqn.a:two" ;;
"-m node -T iqn.a:one --login") printf 'tcp: [1] 10.0.0.1:3260,1 iqn.a:one (non-flash)\n' >"$D/sessions" ;;
"-m node -T iqn.a:one --logout") rm -f "$D/sessions" ;;
"-m node -T iqn.a:one -o update -n "*)
	mkdir -p "$D/root/etc/iscsi/nodes/$4/10.0.0.1,3260,1"
	echo "$8 = ${10}" >>"$D/root/etc/iscsi/nodes/$4/10.0.0.1,3260,1/default" ;;
"-m session") [ -f "$D/sessions" ] && cat "$D/sessions" && exit; echo "iscsiadm: No active sessions." >&2; exit 21 ;;
*) echo "iscsiadm: No records found" >&2; exit 6 ;;
esac
END
chmod +x "$T/bin/iscsiadm"
printf '#!/bin/sh\nexit 0\n' >"$T/bin/udevadm"
chmod +x "$T/bin/udevadm"
disk()          # NAME WWID
{
	mkdir -p "$T/root/sys/class/block/$1/device" "$T/root/sys/class/block/$1/holders"
	: >"$T/root/dev/$1"
	echo "naa.$2" >"$T/root/sys/class/block/$1/device/wwid"
}
disk sdb 6001405000000000000000000000000a
disk sdc 6001405000000000000000000000000b
mkdir -p "$T/root/sys/class/block/dm-3/dm" "$T/root/sys/class/block/sdc/holders/dm-3"
echo mpath-36001405000000000000000000000000b >"$T/root/sys/class/block/dm-3/dm/uuid"
: >"$T/root/dev/dm-3"
ln -s ../../sdb "$T/root/dev/disk/by-path/ip-10.0.0.1:3260-iscsi-iqn.a:one-lun-0"
ln -s ../../sdb "$T/root/dev/disk/by-path/ip-10.0.0.1:3260-iscsi-iqn.a:one-lun-0-part1"
ln -s ../../sdc "$T/root/dev/disk/by-path/ip-10.0.0.1:3260-iscsi-iqn.a:one-lun-12"
ln -s ../../sdc "$T/root/dev/disk/by-path/ip-10.0.0.1:3260-iscsi-iqn.a:one-b-lun-1"
ln -s ../../sdb "$T/root/dev/disk/by-id/wwn-0x6001405000000000000000000000000a"
ln -s ../../sdc "$T/root/dev/disk/by-id/wwn-0x6001405000000000000000000000000b"
ln -s ../../dm-3 "$T/root/dev/disk/by-id/dm-uuid-mpath-36001405000000000000000000000000b"
export PATH=$T/bin:$PATH LUNETTE_SYSROOT=$T/root

equal "$("$VMFS" san discover --json 10.0.0.1 | jq -cS '.targets')" \
	'[{"luns":[],"portals":["10.0.0.1:3260","10.0.0.2:3260"],"target":"iqn.a:one"},{"luns":[],"portals":["[fe80::1]:3260"],"target":"iqn.a:two"}]' \
	"discover"
equal "$("$VMFS" san list --json | jq -c .sessions)" '[]' "no sessions"
"$VMFS" san login --json iqn.a:one >"$T/login"
equal "$(jq -c '[.sessions[] | .target, .portal, (.devices[] | .lun, .wwid, .device)]' "$T/login")" \
	"[\"iqn.a:one\",\"10.0.0.1:3260\",0,\"naa.6001405000000000000000000000000a\",\"$T/root/dev/disk/by-id/wwn-0x6001405000000000000000000000000a\",12,\"naa.6001405000000000000000000000000b\",\"$T/root/dev/disk/by-id/dm-uuid-mpath-36001405000000000000000000000000b\"]" \
	"login"
"$VMFS" san list | grep >/dev/null '^iqn.a:one  10.0.0.1:3260$' || fail "list"
status 1 "$VMFS" san login iqn.a:none
says "status 6"
says "No records found"
# shellcheck disable=SC2016  # as it is
echo 'pass word;$(x)' >"$T/password"
"$VMFS" san login --user me --password-file "$T/password" iqn.a:one >/dev/null
! grep -F 'pass word' "$T/calls" || fail "the secret is in iscsiadm's arguments"
equal "$(cat "$T"/root/etc/iscsi/nodes/iqn.a:one/*/default)" "node.session.auth.authmethod = CHAP
node.session.auth.username = me
node.session.auth.password = $(<"$T/password")" "node record"
"$VMFS" san logout iqn.a:one >/dev/null
equal "$("$VMFS" san list --json | jq -c .sessions)" '[]' "logged out"
status 2 "$VMFS" san login
status 2 "$VMFS" san frob
status 2 "$VMFS" san login --user me iqn.a:one
rm "$T/bin/iscsiadm"
(
	PATH=$T/bin:/nowhere
	status 1 "$VMFS" san list
)

# for real, without an initiator
truncate -s 8M "$T/a.img" "$T/b.img"
start_istgt "$T/a.img" "$T/b.img"
equal "$("$VMFS" san discover --own --json "127.0.0.1:$PORT" | jq -cS .targets)" \
	"[{\"luns\":[0,1],\"portals\":[\"127.0.0.1:$PORT\"],\"target\":\"$IQN:disk\"}]" "discover --own"
"$VMFS" san discover --own "127.0.0.1:$PORT" | grep >/dev/null -x "    device   $URL/1" || fail "URL"
status 1 "$VMFS" san discover --own 127.0.0.1:1
