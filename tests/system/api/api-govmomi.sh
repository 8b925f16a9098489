#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# govmomi's own tests for ESXi, with generated images instead of those that it downloads.
# shellcheck source=scripts/deps.sh
. "$(dirname "$0")/../../../scripts/deps.sh"
deps_install bats uuid-runtime bsdextrautils || exit 77
GOVC=$("$(dirname "$0")/../../../scripts/build-govc") || exit 77
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/lib.sh"

FILES='cli datacenter datastore device ls network snapshot vm import export host events tasks object metric'
NOT_SELECTED='esxcli|cert|vnc|service|date|url'
# They need, in turn: an agent in a guest of 32 MiB (twice), vmware.log, the deletion of a linked clone's parent,
# a name whose slash is not escaped as %2f, and the deletion of a registered VM's .vmx.
CANNOT_PASS='^(vm.ip|metric.sample|datastore.tail|datastore.disk|object name with slash|device nil config)$'

start_api 16G
ip link add vSwitch0 type bridge
cp -r "$GOVC-tests" "$T/tests"
images=$T/tests/images/ttylinux-pc_i486-16.1
mkdir -p "${images%/*}" "$T/tmp"
truncate -s 32M "$T/counter.img"
qemu-img convert -O vmdk -o subformat=streamOptimized "$T/counter.img" "$images-disk1.vmdk"
head -c 2M /dev/zero >"$images.iso"
head -c 1440K /dev/zero >"${images%/*}/floppybird.img"

# Keeps the helper functions of each file and the selected tests.
for file in $FILES; do
	awk -v unselected="$NOT_SELECTED" -v impossible="$CANNOT_PASS" -v only="${LUNETTE_GOVMOMI_TESTS:-.}" \
		-v list="$T/selected" '
		/^@test / { split($0, words, "\""); name = words[2]; body = "" }
		!name { print; next }
		{ body = body $0 "\n" }
		/^}/ {
			if (body ~ /esx_env/ && name !~ unselected && name ~ only) {
				print name >>list
				if (name !~ impossible)
					printf "%s", body
			}
			name = ""
		}' "$GOVC-tests/$file.bats" >"$T/tests/lunette-$file.bats"
done

export GOVC_TEST_URL=https://admin:secret@127.0.0.1:8443/sdk GOVC_DATASTORE=ds GOVMOMI_HOME=$T/govmomi
PATH=${GOVC%/*}:$PATH TMPDIR=$T/tmp BATS_TEST_TIMEOUT=300 bats --tap \
	--print-output-on-failure "$T"/tests/lunette-*.bats | tee "$T/results"
passed=$(grep -v '# skip' "$T/results" | grep -c '^ok ')
echo "$passed of $(wc -l <"$T/selected") tests pass"
[ "$passed" -ge "$(grep -cvE "$CANNOT_PASS" "$T/selected")" ] || fail "some tests were skipped"
