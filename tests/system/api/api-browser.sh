#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# The web console in Chromium.  With LUNETTE_SCREENSHOTS=DIRECTORY, it saves a picture of every page.
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/lib.sh"
# shellcheck source=tests/system/update/repository.sh
. "$SRC/tests/system/update/repository.sh"

[ -f tools/console/main.js ] || skip "built without the web console"
CHROMIUM=$(command -v chromium) || skip "no chromium"
publish "$T/repository" 1
create_root "$T/root" "$T/repository"
use_root "$T/root" "$T" "$T/reboot"
start_api
hv create '<img src=x>' --dir ds -m 16
# A CD that prints ">" and then copies keys to the screen and to COM1.
# mov al,'>'; 1: mov dx,3f8; out; mov ah,e; int 10; xor ax,ax; int 16; jmp 1
mkdir "$T/cd"
boot_sector "$T/cd/boot" '\xb0>\xba\xf8\x03\xee\xb4\x0e\xcd\x10\x31\xc0\xcd\x16\xeb\xf2'
xorriso -as mkisofs -quiet -b boot -no-emul-boot -boot-load-size 4 -o "$T/echo.iso" "$T/cd"
node "$HERE/browser.mjs" "$CHROMIUM"
cmp "$T/echo.iso" "$MNT/echo.iso"
shows 'before upgrade' hv snapshot list demo
has demo .state off || fail "the VM still runs"
