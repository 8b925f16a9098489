# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# echo_iso DIR: DIR/echo.iso, a CD that prints ">" and then copies keys to the screen and to COM1.
echo_iso()
{
	mkdir "$1/cd"
	# mov al,'>'; 1: mov dx,3f8; out; mov ah,e; int 10; xor ax,ax; int 16; jmp 1
	printf '\xb0>\xba\xf8\x03\xee\xb4\x0e\xcd\x10\x31\xc0\xcd\x16\xeb\xf2' >"$1/cd/boot"
	truncate -s 2048 "$1/cd/boot"
	xorriso -as mkisofs -quiet -b boot -no-emul-boot -boot-load-size 4 -o "$1/echo.iso" "$1/cd"
}
