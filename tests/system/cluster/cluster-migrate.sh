#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# A guest that checks its disk and memory migrates 20 times on each bus, with one TCP connection open.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"

lab_cluster 3
guest_create virtio
at=1 boot=0

migrate()
{
	for _ in $(seq "$1"); do
		at=$((at % 3 + 1))
		on $((at % 3 + 1)) hv migrate web host$at
		guest_runs $boot
	done
}

changes()
{
	on $at vmfs disk --json /run/ds changes web/data.vmdk "$@"
}

for bus in virtio scsi; do
	step "$bus: a flat disk"
	[ $bus = virtio ] || on 1 hv set web --disk-bus $bus
	on $at hv start web
	guest_runs $((++boot))
	migrate 5

	step "$bus: CBT has the changes from all hosts"
	on $at vmfs disk /run/ds track web/data.vmdk on
	id=$(changes | jq -r .change_id)
	first=$(($(tail -n 1 "$LAB/steps" | cut -d ' ' -f 2) + 20))
	migrate 3
	last=$(tail -n 1 "$LAB/steps" | cut -d ' ' -f 2)
	changes --since "$id" >"$LAB/changes"
	jq -e ".changes as \$areas | (\$areas | map(.length) | add) <= 16777216 and
		all(range($first; $last) | 16777216 + . % 512 * 32768; . as \$at |
		    any(\$areas[]; .offset <= \$at and \$at < .offset + .length))" "$LAB/changes" ||
		    fail "$(cat "$LAB/changes")"

	step "$bus: a growing snapshot chain, then consolidated"
	for _ in 1 2 3; do
		on 1 hv snapshot create web
		migrate 3
	done
	on 1 hv snapshot delete-all web
	on $at vmfs disk /run/ds track web/data.vmdk off
	migrate 3
	guest_runs $boot 512
	on 1 hv stop --hard web
done
lab_check
