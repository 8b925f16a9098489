#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# A node record whose portal is a name without a dot, and which asks for two sessions.  One of them exists.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/../cluster/lib.sh"

mkdir "$LAB/bin"
install /dev/stdin "$LAB/bin/iscsiadm" <<'END'
#!/bin/bash
here=$(dirname "$0")
case "$*" in
*'-o show'*)
	printf 'node.%s = %s\n' name iqn.a:one startup automatic session.nr_sessions 2 \
		'conn[0].address' nas 'conn[0].port' 3260
	echo 'iface.iscsi_ifacename = offload' ;;
'-m session') cat "$here/sessions" ;;
*--login*) echo 'tcp: [9002] [nas]:3260,1 iqn.a:one (non-flash)' >>"$here/sessions" ;;
esac
END
echo 'tcp: [9001] [nas]:3260,1 iqn.a:one (non-flash)' >"$LAB/bin/sessions"
for program in udevadm multipath multipathd; do ln -s /bin/true "$LAB/bin/$program"; done
export PATH=$LAB/bin:$PATH

lab_hosts 1
await shows 1 'any(.resources[]; .name == "iqn.a:one at nas:3260 through offload" and .state == "ok")' host resources
[ "$(wc -l <"$LAB/bin/sessions")" = 2 ] || fail "expected one login: $(cat "$LAB/bin/sessions")"
on 1 vmfs san list --json | jq -e '[.sessions[].portal] | unique == ["nas:3260"]'
