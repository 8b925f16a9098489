/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The boot sector of guest.c: loads it, enters protected mode, and starts a timer that ends each HLT. */
#define PROGRAM_SECTORS 15
#define CODE 8
#define DATA 16
#define TIMER_DIVISOR 2386 /* 2 ms */

.macro put port, value
	mov $\value, %al
	out %al, $\port
.endm

	.code16
start:	xor %ax, %ax
	mov %ax, %ds
	mov %ax, %ss
	mov $start, %esp
	mov $read_packet, %si
	mov $0x42, %ah
	int $0x13
	cli
	put 0x92, 2		/* address line 20 */
	put 0x21, 0xfe		/* mask all other interrupts */
	put 0x43, 0x34
	put 0x40, (TIMER_DIVISOR & 0xff)
	put 0x40, (TIMER_DIVISOR >> 8)
	lgdt gdt_pointer
	lidt idt_pointer
	mov $1, %eax
	mov %eax, %cr0
	ljmp $CODE, $protected

	.code32
protected:
	mov $DATA, %ax
	mov %ax, %ds
	mov %ax, %es
	mov %ax, %ss
	mov $0x80000, %esp
	call guest_main

interrupt:
	push %eax
	put 0x20, 0x20		/* end of interrupt */
	pop %eax
	iret

read_packet:
	.word 16, PROGRAM_SECTORS, start + 512, 0
	.quad 1
gdt:	.quad 0, 0x00cf9b000000ffff, 0x00cf93000000ffff
gdt_pointer:
	.word . - gdt - 1
	.long gdt
idt:	.fill 8, 8, 0
	.rept 8
	.word interrupt, CODE, 0x8e00, 0
	.endr
idt_pointer:
	.word . - idt - 1
	.long idt

	.org 510
	.word 0xaa55
	.section .note.GNU-stack, "", @progbits
