# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Sourced by the benchmarks that run a cluster.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../tests/system/cluster/lib.sh"

# summary TITLE [SUFFIX]: of the numbers on the standard input.  SUFFIX follows the median (default: " ms").
summary()
{
	jq -rs --arg title "$1" --arg suffix "${2- ms}" \
		'map(round) | sort | "\($title): median \(.[length / 2 | floor])\($suffix), \(.[0]) to \(.[-1])"'
}
