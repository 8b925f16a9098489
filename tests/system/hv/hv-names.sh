#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Each kind of thing gets each awkward name.  It is refused, or the name then means that thing and no other.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"

NAMES=(a 1 0 'a b' 'a,b' 'a*' '[a]' 'a\b' ä -a .a '%s' "it's" '"a"' '<a>&' a=b a:b a.vmx all none)
KINDS=(tree_pool tree_folder tag vm snapshot datastore job schedule)

# A name as an item of a list.
item() { printf %s "${1//,/\\,}"; }
selected() { hv snapshot create --list --json "$@" | jq -r '[.vms[].uid] | join(" ")'; }
selects() { equal "$(selected "$@")" "$ONE" "the VMs of $*"; }

# accepts COMMAND...: false if it is refused with an error.
accepts()
{
	local status=0

	"$@" >"$T/out" 2>"$T/err" || status=$?
	[ $status = 0 ] || { [ $status -le 3 ] && [ -s "$T/err" ]; } || fail "status $status of: $*"
	[ $status = 0 ] || echo "refused: $(<"$T/err")"
	[ $status = 0 ]
}

# The other VM is in a sibling whose name begins with the same letters.
tree()
{
	local kind=$1 name=$2

	accepts hv "$kind" add -- "$name/$name" || return 0
	hv "$kind" add -- "${name}b"
	hv "$kind" put -- "$name/$name" one
	hv "$kind" put -- "${name}b" other
	selects "--${kind}s=$(item "$name")"
	if [ "$kind" = pool ]; then
		hv pool quota --cpus 1 -- "$name"
		refused 3 'would exceed its quota' hv set one --cpus 2
	fi
	refused 3 'uses it' hv "$kind" remove -- "$name"
	hv "$kind" rename -- "$name" renamed
	selects "--${kind}s=renamed/$(item "$name")"
	hv "$kind" put / one other
	for path in "renamed/$name" renamed "${name}b"; do hv "$kind" remove -- "$path"; done
}

tree_pool() { tree pool "$1"; }
tree_folder() { tree folder "$1"; }

tag()
{
	accepts hv tag category add -- "$1" || return 0
	hv tag add -- "$1/$1"
	hv tag add -- "$1/$1b"
	hv tag attach -- "$1/$1" one
	hv tag attach -- "$1/$1b" other
	selects "--tags=$(item "$1/$1")"
	hv tag category rename -- "$1" renamed
	selects "--tags=$(item "renamed/$1")"
	hv tag category remove renamed
}

vm()
{
	accepts hv rename -- one "$1" || return 0
	hv rename -- other "$1b"
	equal "$(hv status --json -- "$1" | jq -r .uid)" "$ONE" "the VM $1"
	if [[ $1 = *[*?]* ]]; then
		refused 1 'both a pattern and the name' hv snapshot create --list "--vms=$1"
	else
		selects "--vms=$(item "$1")"
	fi
	hv rename "$ONE" one
	hv rename "$OTHER" other
}

snapshot()
{
	hv snapshot create one --name "$1b"
	hv snapshot create one --name "$1"
	if accepts hv snapshot delete -- one "$1"; then
		equal "$(hv snapshot list one --json | jq -r '.snapshots[].name')" "$1b" "the snapshot that is left"
	fi
	hv snapshot delete-all one
}

datastore()
{
	accepts hv datastore rename -- first "$1" || return 0
	selects "--datastores=$(item "$1")"
	hv datastore rename -- "$1" first
}

job()
{
	accepts hv backup job add --vms one --schedule manual -- "$1" "$T/backups" || return 0
	hv backup run -- "$1"
	hv backup job remove -- "$1"
}

schedule()
{
	accepts hv schedule add --vms one --schedule manual --keep 1 "$1" -- snapshot create || return 0
	hv schedule run -- "$1"
	hv schedule run -- "$1"
	equal "$(hv snapshot list one --json | jq '.snapshots | length')" 1 "the snapshots of $1"
	hv schedule remove -- "$1"
	hv snapshot delete-all one
}

# shellcheck disable=SC2119
start_hostd
for name in first second; do
	"$MKFS" --size 2G -L $name "$T/$name.img" >/dev/null
	hv datastore add $name "$T/$name.img" --mountpoint "$T/mnt-$name"
done
hv create one -d first -m 16 --disk 1M:thin --register
hv create other -d second -m 16 --disk 1M:thin --register
ONE=$(field one .uid)
OTHER=$(field other .uid)

for kind in "${KINDS[@]}"; do
	for name in "${NAMES[@]}"; do
		echo "== $kind $name"
		$kind "$name"
	done
done
