#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci, long
# The life of a site, in which every restored disk is compared with the test's own record of that date.
here=$(dirname "$0")
PYTHONPATH=$here/cluster exec python3 -B "$here/life/main.py"
