#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
exec "$(dirname "$0")/static.sh" arm64
