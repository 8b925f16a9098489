# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Sourced after fuse-lib.sh and san-lib.sh: the fault-injecting target, as a job of the test.
# shellcheck disable=SC2154,SC2034  # T, SRC, IQN: those files; ARRAY: for the tests

# [ARRAY_BLOCK=4096] start_array IMAGE [SETTING=VALUE...]: sets $ARRAY to its process ID, and $PORT and $PORT2.
start_array()
{
	need python3
	mkfifo "$T/array-ports"
	python3 -B "$SRC/tests/array/target.py" --block "${ARRAY_BLOCK:-512}" "$1" >"$T/array-ports" &
	ARRAY=$!
	read -r PORT PORT2 ARRAY_CONTROL <"$T/array-ports" || fail "the target does not start"
	rm "$T/array-ports"
	array set "${@:2}"
}

# array_url HOST: the LUN through both portals.  The target tells hosts apart by this name.
array_url()
{
	echo "iscsi://127.0.0.1:$PORT,127.0.0.1:$PORT2/$IQN:$1/0"
}

# array METHOD [NAME=VALUE...]: calls a method of control.py, and prints its result as JSON.
array()
{
	local fd verdict result

	exec {fd}<>"/dev/tcp/127.0.0.1/$ARRAY_CONTROL"
	echo "${*@Q}" >&"$fd"
	read -r verdict result <&"$fd"
	exec {fd}>&-
	[ "$verdict" = ok ] || fail "array $*: $result" >&2
	[ "$result" = null ] || echo "$result"
}

# array_is FILTER: whether a jq expression is true of the target's state.
array_is()
{
	array state | jq -e "$1" >/dev/null
}

# array_costs LIMIT COMMAND...: the command takes host a at most so many serial round trips.
array_costs()
{
	local trips

	array set latency=0.03
	trips=$(array state | jq .traffic.a.trips)
	"${@:2}"
	trips=$(($(array state | jq .traffic.a.trips) - trips))
	array set latency=0
	echo "$trips round trips: ${*:2}"
	[ $trips -le "$1" ] || fail "more than $1 round trips"
}

# array_await COMMAND...: repeats it until it succeeds.
array_await()
{
	local end=$((SECONDS + ${PATIENCE:-180}))

	until "$@"; do
		[ $SECONDS -lt $end ] || fail "timed out: $*; the target: $(array state); $(tail "$T"/log-*)"
		sleep 0.1
	done
}
