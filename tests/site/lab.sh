#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# usage: lab.sh HOSTS   (as root, in the build directory)
# Brings up a site for meter.py.  The variables of site-lib.sh set its size.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/../system/cluster/lib.sh"
exec {answers}>&1 1>&2
# shellcheck source=tests/site/site-lib.sh
. "$SRC/tests/site/site-lib.sh"

prepare_host() { site_prepare_host "$1"; }
lab_ended() { site_ended; }
site_up "$1"
lab_serve "$answers"
