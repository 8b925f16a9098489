#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# blockio's contract over iSCSI: the rows of check_bio_engines on a target with COMPARE AND WRITE and on
# one that has only SCSI-2 reservations.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
# shellcheck source=tests/system/san-lib.sh
. "$(dirname "$0")/../san-lib.sh"
CHECK=$PWD/tests/unit/blockio/check_bio_engines
[ -x "$CHECK" ] || skip "no $CHECK"

images()
{
	truncate -s 8M "$T/$1-0.img"
	truncate -s 10M "$T/$1-1.img"
}

images istgt
start_istgt "$T/istgt-0.img" "$T/istgt-1.img"
LUNETTE_BIO_URL=$URL LUNETTE_BIO_LUN=0 "$CHECK" || fail "over istgt"
images tgt
start_tgt "$T/tgt-0.img" "$T/tgt-1.img"
LUNETTE_BIO_URL=$URL LUNETTE_BIO_LUN=1 "$CHECK" || fail "over tgt"
