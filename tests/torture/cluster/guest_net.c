/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A driver for the vlance NIC of guest.S, in real mode.  It returns the probes of tests/lib/lan.py, with or without a
 * VLAN tag, and otherwise sends only at boot.  Its further addresses differ from the NIC's in the first byte, which is
 * 02, or 06 in VLAN 30.
 */
#include <stdint.h>

#define RING_ORDER 6u
#define RING_SIZE (1u << RING_ORDER)
#define FRAME_BYTES 128u
#define PROBE_BYTES 64u
#define PROBE_TYPE 0x88b5u
#define VLAN_TYPE 0x8100u

enum { DATA_PORT = 0x10, ADDRESS_PORT = 0x12 };
enum { OWNED_BY_NIC = 0x8000, WHOLE_FRAME = 0x300, PROMISCUOUS = 0x8000, INIT_AND_START = 3, TRANSMIT = 8 };

struct descriptor {
	uint16_t buffer, status, negative_length, result;
};

/* Apart from the code, because the emulator slows down on writes to a page with code. */
#define MEMORY ((volatile struct memory *)0x1000) /* NOLINT(performance-no-int-to-ptr) */
struct memory {
	uint16_t init[12];
	struct descriptor received[RING_SIZE], sent;
	uint8_t frames[RING_SIZE][FRAME_BYTES], greeting[PROBE_BYTES], mac[6];
	unsigned next;
};

static uint16_t base = 1; /* 1: not searched yet; 0: the VM has no such NIC */

void net_poll(void);

static void write_register(uint16_t number, uint16_t value)
{
	__asm__ volatile("out %0, %1" : : "a"(number), "d"((uint16_t)(base + ADDRESS_PORT)) : "memory");
	__asm__ volatile("out %0, %1" : : "a"(value), "d"((uint16_t)(base + DATA_PORT)) : "memory");
}

/* With the PCI BIOS: finds the device, makes it a bus master, and reads its I/O address. */
static uint16_t find_nic(void)
{
	uint16_t ax = 0xb102, device, bar;

	__asm__ volatile("int $0x1a" : "+a"(ax), "=b"(device) : "c"(0x2000), "d"(0x1022), "S"(0));
	if (ax >> 8)
		return 0;
	__asm__ volatile("int $0x1a" : "=a"(ax) : "a"(0xb10c), "b"(device), "c"(7), "D"(4));
	__asm__ volatile("int $0x1a" : "=a"(ax), "=c"(bar) : "a"(0xb109), "b"(device), "D"(0x10));
	return bar & 0xfffc;
}

static void give_to_nic(volatile struct descriptor *d, volatile uint8_t *frame, unsigned bytes, uint16_t flags)
{
	d->buffer = (uintptr_t)frame;
	d->negative_length = -bytes;
	d->result = 0;
	d->status = OWNED_BY_NIC | flags;
}

static void send(volatile uint8_t *frame)
{
	give_to_nic(&MEMORY->sent, frame, PROBE_BYTES, WHOLE_FRAME);
	write_register(0, TRANSMIT);
}

/* As an operating system does when it sets up an address. */
static void greet(uint8_t first_byte, uint8_t vlan)
{
	volatile uint8_t *frame = MEMORY->greeting;

	for (unsigned i = 0; i < PROBE_BYTES; i++)
		frame[i] = i < 6 ? 0xff : 0;
	for (unsigned i = 0; i < 6; i++)
		frame[6 + i] = i ? MEMORY->mac[i] : first_byte;
	frame[12] = vlan ? VLAN_TYPE >> 8 : 0;
	frame[15] = vlan;
	send(frame);
}

static void start(void)
{
	for (unsigned i = 0; i < 6; i++)
		__asm__ volatile("in %1, %0" : "=a"(MEMORY->mac[i]) : "d"((uint16_t)(base + i)));
	for (unsigned i = 0; i < RING_SIZE; i++)
		give_to_nic(&MEMORY->received[i], MEMORY->frames[i], FRAME_BYTES, 0);
	MEMORY->next = 0;
	MEMORY->sent.status = 0;
	MEMORY->init[0] = PROMISCUOUS;
	MEMORY->init[8] = (uintptr_t)MEMORY->received;
	MEMORY->init[9] = RING_ORDER << 13;
	MEMORY->init[10] = (uintptr_t)&MEMORY->sent;
	MEMORY->init[11] = 0;
	write_register(1, (uintptr_t)MEMORY->init);
	write_register(2, 0);
	write_register(0, INIT_AND_START);
	greet(2, 0);
	greet(6, 30);
}

static void answer(volatile uint8_t *frame)
{
	const unsigned type_at = (frame[12] << 8 | frame[13]) == VLAN_TYPE ? 16 : 12;
	bool wanted = (frame[type_at] << 8 | frame[type_at + 1]) == PROBE_TYPE;

	for (unsigned i = 0; i < 6; i++) {
		const uint8_t to = frame[i];

		wanted &= !i || to == MEMORY->mac[i];
		frame[i] = frame[i + 6];
		frame[i + 6] = to;
	}
	if (wanted)
		send(frame);
}

void net_poll(void)
{
	if (base == 1) {
		base = find_nic();
		if (base)
			start();
	}
	for (unsigned i; base && !(MEMORY->received[i = MEMORY->next].status & OWNED_BY_NIC);) {
		answer(MEMORY->frames[i]);
		give_to_nic(&MEMORY->received[i], MEMORY->frames[i], FRAME_BYTES, 0);
		MEMORY->next = (i + 1) % RING_SIZE;
	}
}
