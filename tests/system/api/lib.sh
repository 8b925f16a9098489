# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Sourced by the tests of the HTTPS port.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../vm-lib.sh"
export HERE=$SRC/tests/system/api SRC T MNT PYTHONDONTWRITEBYTECODE=1 no_proxy='*' NO_PROXY='*'

# start_api [SIZE]: a host with the users admin and viewer, the datastore ds, and the counter guest as the VM web.
start_api()
{
	local hash

	hash=$(openssl passwd -6 secret)
	printf 'admin:admin:%s\nviewer:read-only:%s\n' "$hash" "$hash" >"$T/users"
	counter_image "$T/counter.img"
	"$MKFS" --size "${1:-2G}" -L ds "$IMG" >/dev/null
	start_hostd --users "$T/users"
	hv datastore add ds "$IMG" --mountpoint "$MNT"
	hv network add 'VM Network' --user
	hv create web --dir ds -i "$T/counter.img" -m 16 --register
	[ -z "${API_MODE:-}" ] || hv api set --mode "$API_MODE"
}

# shows PATTERN COMMAND...
shows()
{
	"${@:2}" >"$T/shown" || fail "${*:2}: $(cat "$T/shown")"
	grep -qE -- "$1" "$T/shown" || fail "${*:2}: expected \"$1\" in: $(cat "$T/shown")"
}

# module NAME ARGUMENTS: runs a module of Ansible.
module()
{
	LC_ALL=C.UTF-8 ANSIBLE_HOME=$T/ansible ANSIBLE_REMOTE_TMP=$T/ansible ansible localhost \
		-m "community.vmware.$1" \
		-a "hostname=127.0.0.1 port=8443 username=admin password=secret validate_certs=false $2" </dev/null 2>&1
}
