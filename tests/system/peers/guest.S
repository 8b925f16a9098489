/*
 * SPDX-License-Identifier: LGPL-2.1-or-later
 * A boot sector.  For N = 1, 2, ... it fills sector 1 + 37 * N mod 2^20 with N, prints N in hexadecimal, and reads back
 * the sectors of N and (N + 1) / 2.  It prints "!" and halts after an I/O error or a wrong sector.
 */
	.code16
	.set BUFFER, 0x8000

	xor %ax, %ax
	mov %ax, %ds
	mov %ax, %es
	cld
	xor %ebp, %ebp

next:	inc %ebp
	mov %ebp, %eax
	mov $BUFFER, %di
	mov $128, %cx
	rep stosl
	mov $0x43, %bh
	call transfer
	call report
	mov %ebp, %eax
	call verify
	lea 1(%ebp), %eax
	shr %eax
	call verify
	jmp next

verify:	notl BUFFER
	mov $0x42, %bh
	call transfer
	mov $BUFFER, %di
	mov $128, %cx
	repe scasl
	jne wrong
	ret

/* %bh: the function of INT 13h; %eax: N */
transfer:
	pushal
	imul $37, %eax
	and $0xfffff, %eax
	inc %eax
	mov %eax, packet + 0x7c00 + 8
	movw $1, packet + 0x7c00 + 2
	mov %bh, %ah
	xor %al, %al
	mov $0x80, %dl
	mov $packet + 0x7c00, %si
	int $0x13
	popal
	jc wrong
	ret

wrong:	mov $0x3f8, %dx
	mov $'!', %al
	out %al, %dx
1:	hlt
	jmp 1b

report:	mov $0x3f8, %dx
	mov $8, %cx
1:	rol $4, %ebp
	mov %bp, %ax
	and $15, %al
	cmp $10, %al
	sbb $0x69, %al
	das
	out %al, %dx
	loop 1b
	mov $'\n', %al
	out %al, %dx
	ret

packet:	.word 16, 1, BUFFER, 0
	.quad 0

	.org 510
	.word 0xaa55
