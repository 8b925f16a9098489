/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A boot sector that requests guestinfo.long through the bulk port, without any retry, and prints the reply on COM1. */
#define MAGIC 0x564d5868
#define REPLY 0x8f00 /* near the end of a page */
#define AT(label) (0x7c00 + label - start)
#define STEP(n) mov $(n << 16 | 30), %ecx; mov $MAGIC, %eax; mov $0x5658, %dx; in %dx, %eax
#define BULK mov $0x10000, %ebx; mov $MAGIC, %eax; mov $0x5659, %dx
	.code16
start:	xor	%ax, %ax
	mov	%ax, %ds
	mov	%ax, %es
	cld
	mov	$0xc9435052, %ebx
	STEP(0)
	mov	$end - request, %ebx
	STEP(1)
	pushal
	mov	%ebx, %ecx
	mov	%esi, %ebp
	mov	$AT(request), %esi
	BULK
	rep outsb
	popal
	push	%edx
	STEP(3)
	pop	%edx
	push	%bx
	mov	%ebx, %ecx
	mov	%edi, %ebp
	mov	$REPLY, %edi
	BULK
	rep insb
	pop	%cx
	mov	$REPLY, %si
print:	mov	$0x3fd, %dx
	in	%dx, %al
	test	$0x20, %al
	jz	print
	mov	$0xf8, %dl
	outsb
	loop	print
idle:	hlt
	jmp	idle
request:
	.ascii	"info-get guestinfo.long"
end:	.org	510
	.word	0xaa55
