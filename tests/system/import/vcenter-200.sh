#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
VMS=200 exec "$(dirname "$0")/vcenter.sh"
