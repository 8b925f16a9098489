#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# A Zabbix proxy discovers the host and its VMs, and collects their items.
# shellcheck source=scripts/deps.sh
. "$(dirname "$0")/../../../scripts/deps.sh"
deps_install zabbix-proxy-sqlite3 || exit 77
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/lib.sh"

start_api
ip link add br0 up type bridge
hv network add lan --bridge br0
# The guest reads 4 KiB at each timer tick.
#   1: sti; hlt; mov ax,208; mov bx,8000; mov cx,1; mov dx,80; int 13; jmp 1
boot_sector "$T/reader.img" '\xfb\xf4\xb8\x08\x02\xbb\x00\x80\xb9\x01\x00\xba\x80\x00\xcd\x13\xeb\xee'
hv create reader --dir ds -i "$T/reader.img" -m 16 --register
hv set reader ethernet0.present=TRUE 'ethernet0.networkName=VM Network' ethernet1.present=TRUE ethernet1.networkName=lan
hv start reader
python3 "$HERE/zabbix.py"
