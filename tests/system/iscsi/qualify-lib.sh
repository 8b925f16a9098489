# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Sourced by the tests of vmfs-qualify.  The LUN is $IMG.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$(dirname "$0")/../san-lib.sh"
# shellcheck source=tests/array/array-lib.sh
. "$SRC/tests/array/array-lib.sh"
need jq
QUALIFY=$PWD/tools/vmfs-qualify
truncate -s 24M "$IMG"

# start_hosts SECONDS URL...: one host for each URL.
# Returns when all ask for the fault; sets HOSTS to their process IDs.
start_hosts()
{
	local url i

	HOSTS=()
	for url in "${@:2}"; do
		i=${#HOSTS[@]}
		: >"$T/log-$i"
		"$QUALIFY" --json --hosts $(($# - 1)) --duration "$1" --timeout 120 "$url" >"$T/report-$i" \
			2>"$T/log-$i" &
		HOSTS+=($!)
	done
	for i in "${!HOSTS[@]}"; do
		until grep -q 'power now' "$T/log-$i"; do
			kill -0 "${HOSTS[i]}" || grep -q 'power now' "$T/log-$i" || fail "$(cat "$T"/log-?)"
			sleep 0.05
		done
	done
}

# verdict STATUS TEXT: all hosts end with STATUS.  TEXT is the verdict, and the checks that did not pass.
verdict()
{
	local summary='[.verdict, (.checks | map_values(.result) | to_entries[] |
		select(.value != "passed") | join("="))]'
	local i rc

	for i in "${!HOSTS[@]}"; do
		rc=0
		wait "${HOSTS[i]}" || rc=$?
		tail -n 2 "$T/log-$i"
		jq -c . "$T/report-$i"
		equal "$(jq -r "$summary | join(\" \")" "$T/report-$i")" "$2" "the report"
		equal "$rc" "$1" "the exit status"
	done
}

# is_blank URL
is_blank()
{
	cmp -n 24M "$IMG" /dev/zero
	equal "$("$VMFS" san reservations --json "$1" | jq -c '[(.registrations | length), .type]')" '[0,null]' keys
}
