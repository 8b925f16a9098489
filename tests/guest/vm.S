/*
 * SPDX-License-Identifier: LGPL-2.1-or-later
 * A boot sector for a legacy virtio disk in PCI slot 5.  For N = 1, 2, ... it checks that block 1 + N mod 32 still holds
 * N - 32, fills it with N, and prints a dot.  It flushes after every 64th write.  It prints "!" and halts after an I/O
 * error or a wrong block.  The BIOS's driver would not do: it has no flush, so the disk would write through.
 */
	.code16
	.set BLOCKS, 32
	.set FLUSH_EVERY, 64
	.set DESC, 0x8000
	.set AVAIL, 0x8800	/* after 128 descriptors */
	.set USED, 0x9000
	.set HEADER, 0x9800
	.set STATUS, 0x9810
	.set BUFFER, 0xa000

	/* %bp: the device's I/O ports */
	.macro put register, value, size
	lea \register(%bp), %dx
	mov $\value, \size
	out \size, %dx
	.endm

	xor %ax, %ax
	mov %ax, %ds
	mov %ax, %es
	cld
	sti
	mov $DESC, %di
	mov $BUFFER - DESC, %cx
	rep stosb
	movw $HEADER, DESC
	movb $16, DESC + 8
	movb $1, DESC + 12	/* has a successor */
	movw $BUFFER, DESC + 16
	movw $4096, DESC + 24
	movb $2, DESC + 30
	movw $STATUS, DESC + 32
	movb $1, DESC + 40
	movb $2, DESC + 44	/* written by the device */
	movb $1, AVAIL		/* no interrupts */

	mov $0xcf8, %dx
	mov $0x80002810, %eax	/* BAR 0 */
	out %eax, %dx
	mov $0xcfc, %dx
	in %dx, %ax
	and $~3, %ax
	mov %ax, %bp
	put 18, 0, %al		/* reset */
	put 18, 3, %al
	put 4, 0x200, %eax	/* VIRTIO_BLK_F_FLUSH */
	put 8, DESC/4096, %eax
	put 18, 7, %al
	xor %ebx, %ebx

next:	inc %ebx
	mov %bx, %ax
	and $BLOCKS - 1, %ax
	inc %ax
	shl $3, %ax
	mov %ax, HEADER + 8
	movb $1, DESC + 14
	movb $3, DESC + 28
	mov $0, %al		/* read */
	call request
	mov %ebx, %eax
	sub $BLOCKS, %eax
	jnc 1f
	xor %eax, %eax
1:	mov $BUFFER, %di
	mov $1024, %cx
	repe scasl
	jne wrong

	mov %ebx, %eax
	mov $BUFFER, %di
	mov $1024, %cx
	rep stosl
	movb $1, DESC + 28
	mov $1, %al		/* write */
	call request
	mov $'.', %al
	call print
	test $FLUSH_EVERY - 1, %bl
	jnz next
	movw $0, HEADER + 8
	movb $2, DESC + 14
	mov $4, %al		/* flush */
	call request
	jmp next

request:
	mov %al, HEADER
	movb $0xff, STATUS
	incw AVAIL + 2
	put 16, 0, %ax
1:	hlt
	mov AVAIL + 2, %ax
	cmp USED + 2, %ax
	jne 1b
	cmpb $0, STATUS
	jne wrong
	ret

wrong:	mov $'!', %al
	call print
1:	hlt
	jmp 1b

print:	mov $0x3f8, %dx
	out %al, %dx
	ret

	.org 510
	.word 0xaa55
