/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A boot sector that reads all registers from COM1, executes IN with them, and writes them back. */
	.code16
	xor	%ax, %ax
	mov	%ax, %ds
	mov	%ax, %es
	mov	%ax, %ss
	mov	$0x7000, %sp
	cld
	sti
	mov	$0x3fa, %dx		/* FIFO on */
	mov	$0xc7, %al
	out	%al, %dx
	mov	$0xf8, %dl
	mov	$'R', %al
	out	%al, %dx
next:	mov	%sp, %di
	mov	$32, %cx
	mov	$20000, %bx		/* polls before it starts to sleep */
read:	mov	$0x3fd, %dx
	in	%dx, %al
	test	$1, %al
	jnz	1f
	dec	%bx
	jnz	read
	hlt
	inc	%bx
	jmp	read
1:	mov	$20000, %bx
	mov	$0xf8, %dl
	insb
	loop	read
	popal
	in	%dx, %eax
	pushal
	mov	%sp, %si
	mov	$32, %cx
write:	mov	$0x3fd, %dx
	in	%dx, %al
	test	$0x20, %al
	jz	write
	mov	$0xf8, %dl
	outsb
	loop	write
	jmp	next
	.org	510
	.word	0xaa55
