#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Guests as hosts: the steps of doc/shared-datastore.md with late and lost paths, growth, and a shared watchdog.
LUNETTE_GUEST="guide watchdog late_path path reformat grow grow_partition" exec "$(dirname "$0")/hosts.sh"
