# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Sourced by the tests that recover a single host.
# shellcheck source=tests/system/admin/restore-lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/restore-lib.sh"

expect()
{
	hv "${@:2}" --json >"$T/result" && jq -e "$1" "$T/result" >/dev/null ||
		fail "hv ${*:2}: expected $1 in: $(cat "$T/result")"
}

# item KIND NAME STATE: a condition on the result of a recovery.
item() { echo "any(.items[]; [.kind, .name, .state] == [\"$1\", \"$2\", \"$3\"])"; }

reinstall()
{
	local dir

	kill "$HOSTD"
	wait "$HOSTD" || true
	for dir in "$T"/mnt*; do
		! mountpoint -q "$dir" || vmfs-fuse -u "$dir"
	done
	rm -r "$T/state"
	start_hostd --users "$T/users"
}
