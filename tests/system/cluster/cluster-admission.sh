#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# H4: configured sizes decide what fits a host.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/lib.sh"

FULL='needs [0-9]* MB of memory'

prepare_host() { set_memory "$1" 4096 4096; }

memory_is()
{
	on "$1" hv host check --json >"$LAB/findings" || true
	jq -e --arg verdict "$2" '.checks[] | select(.topic == "memory").status == $verdict' "$LAB/findings"
}

LAB_PRELOAD=$LAB/stop_at.so
${CC:-cc} -shared -fPIC -D_GNU_SOURCE -o "$LAB_PRELOAD" "$SRC/tests/system/cluster/stop_at.c"
lab_cluster 2
on 1 hv cluster set --host-failures 0
for vm in a b; do tiny_vm $vm idle --memory 2G; done

step "a VM that fits no host is refused"
tiny_vm large idle --memory 3700
refused 1 'not enough free memory' start large
memory_is 1 ok

step "the destination counts for itself"
on 1 hv start a --host host1
on 1 hv start b --host host2
refused 1 "$FULL" migrate a host2 --force
refused 2 'follows its cluster' host memory set --overcommit 2
on 1 hv stop --hard b

step "DRS migrates several VMs at a time, and one that needs the place of another after it"
for vm in x y; do tiny_vm $vm idle --memory 400; done
for vm in x y; do on 1 hv start $vm --host host1; done
on 1 hv set b --memory 1200
on 1 hv start b --host host2
on 1 hv drs rule add right run-on x y --hosts host2
on 1 hv drs rule add left run-on a b --hosts host1
on 1 sh -c "printf '\"migrate.receive\"' >/run/stop-at"
on 2 hv drs apply --json >"$LAB/moves" &
applying=$!
await shows 1 '[.tasks[] | select(.operation == "migrate" and .state == "running")] | length == 2' task list
on 1 rm /run/stop-at
wait $applying
jq -e '.moves | map(.vm) | sort == ["b", "x", "y"]' "$LAB/moves"
runs_on 1 b
for rule in left right; do on 1 hv drs rule remove $rule; done

step "two plans at once move each VM once, and neither fails"
on 1 hv stop --hard b
on 1 hv drs rule add back run-on a x y --hosts host1
on 2 sh -c "printf '\"migrate.receive\"' >/run/stop-at"
for n in 1 2; do
	on $n hv drs apply --json >"$LAB/moves$n" &
	plans+=($!)
done
await shows 2 '[.tasks[] | select(.operation == "migrate" and .state == "running")] | length >= 2' task list
on 2 rm /run/stop-at
for plan in "${plans[@]}"; do wait "$plan"; done
jq -es 'map(.moves[].vm) | sort == ["x", "y"]' "$LAB"/moves[12]
on 1 hv drs rule remove back
for vm in x y; do on 1 hv stop --hard $vm; done

step "HA waits, without using up its restarts, while operations have claimed the memory"
on 1 hv ha enable a --max-restarts 1
echo "{\"vmx\": \"starting\", \"memory_bytes\": $((3 << 30)), \"memory_admitted\": true}" >"$LAB/claim"
exec 8<"$LAB/claim"
flock 8
for n in 1 2; do on $n ln -s "$LAB/claim" /run/lunette/claims; done
on 1 kill -KILL "$(field 1 a .pid)"
await shows 1 "any(.vms[]; .restarts == 0 and (tostring | test(\"$FULL\")))" ha status
exec 8<&-
await shows 1 '.state == "on"' status a
on 1 hv stop --hard a

step "of two starts at once on a single host, one succeeds"
on 2 hv cluster leave
for vm in c d; do
	on 2 hv create $vm -d ds --memory 2G --system-image "$LAB/boot.img" --register
	on 2 hv set $vm mem.hotadd=TRUE
done
on 2 hv start c 2>"$LAB/start-c" &
starting=$!
on 2 hv start d 2>"$LAB/start-d" || true
wait $starting || true
[ "$(cat "$LAB"/start-? | grep -c "$FULL")" = 1 ] || fail "$(cat "$LAB"/start-?)"
if grep -q "$FULL" "$LAB/start-c"; then first=d second=c; else first=c second=d; fi
on 2 hv stop --hard $first

step "hot add, revert and resume"
on 2 hv set $first --memory 256
on 2 hv start $first
on 2 hv snapshot create $first --memory
on 2 hv stop --hard $first
on 2 hv set $first --memory 128
on 2 hv start $first
on 2 hv set $second --memory 3400
on 2 hv start $second
pid=$(field 2 $first .pid)
refused 2 "$FULL" set $first --memory 256
refused 2 "$FULL" snapshot revert $first 1
expect 2 ".pid == $pid and .memory_bytes == $((128 << 20))" status $first
on 2 hv suspend $first
on 2 hv set $second --memory 3528
refused 2 "$FULL" resume $first

step "overcommitment needs the setting and swap"
refused 2 'not a ratio' host memory set --overcommit 0.5
expect 2 '.warnings[0] | test("only 0 MiB of swap")' host memory set --overcommit 1.5
refused 2 "$FULL" resume $first
printf 'Swap%s: 1048576 kB\n' Total Free >>"$LAB/meminfo2"
on 2 hv resume $first
on 2 hv snapshot revert $first 1
expect 2 '[.capacity_bytes, .limit_bytes, .promised_bytes | . / 1048576] == [3712, 4736, 3941]' host memory status
on 2 hv host memory set --overcommit 1
on 2 hv set $first annotation=changeable
