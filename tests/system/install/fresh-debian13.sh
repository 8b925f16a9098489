#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full, exclusive
# shellcheck source=tests/system/install/root-lib.sh
. "$(dirname "$0")/root-lib.sh"
quickstart_in_root trixie
