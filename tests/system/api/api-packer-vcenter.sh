#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# api-packer.sh in vCenter mode.
API_MODE=vcenter exec bash "$(dirname "$0")/api-packer.sh"
