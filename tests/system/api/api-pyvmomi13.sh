#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# The other tests that use pyVmomi, with that of Debian 13.
here=$(dirname "$0")
PYTHONPATH=$("$here/../../../scripts/fetch-pyvmomi") || exit
export PYTHONPATH

for test in api-provision api-clients api-disks api-clones ../vmtools/tools-api; do
	echo "== $test"
	status=0
	"$here/$test.sh" || status=$?
	[ $status = 0 ] || [ $status = 77 ] || exit $status
done
