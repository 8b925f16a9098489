/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Between guest.c and its driver, which is guest_virtio.c or guest_pvscsi.c. */
#ifndef LUNETTE_TESTS_DISKS_GUEST_H
#define LUNETTE_TESTS_DISKS_GUEST_H

typedef unsigned char u8;
typedef unsigned short u16;
typedef unsigned int u32;
typedef unsigned long long u64;

/* ---- shared with memory.py ---- */

enum { DISKS = 3, SLOTS = 32, BATCH_REQUESTS = 16, BATCH_SECTORS = 4096 };
enum { READ = 0, WRITE = 1, FLUSH = 4, DISCARD = 11, ZEROES = 13 };
enum { NO_STATUS = 253, IN_FLIGHT = 254, NOT_SENT = 255 };
#define NO_STAMP 0xffffffffu

struct request {
	u64 sector;
	u32 count, stamp;
	u8 kind, disk, barrier, unmap;
} __attribute__((packed));

struct batch {
	u32 checksum, number, length;
	struct request request[BATCH_REQUESTS];
};

struct result {
	u32 number;
	u8 status[BATCH_REQUESTS];
	u32 stamps[BATCH_SECTORS];
};

struct state {
	u32 booted; /* the guest waits until the test has cleared this */
	u32 current, stray_answers, pause_ticks;
	struct {
		u32 sectors_low, sectors_high, sector_size;
	} disk[DISKS];
};

#define STATE ((volatile struct state *)0x100000)
#define BATCHES ((volatile struct batch *)0x110000)
#define RESULTS ((volatile struct result *)0x120000)

/* ---- guest.c ---- */

#define DRIVER_MEMORY 0x1c0000 /* 64 KiB, which are zero at the start */
#define PAGE_ALIGNED __attribute__((aligned(4096)))

/* @status: 0 if the request has succeeded. */
void take_answer(u32 index, u8 status);
/* Waits for the timer, and takes the answers that have arrived. */
void tick(void);

/* ---- the driver ---- */

void start_disks(void);
/* @index is the request's place in its batch. */
void submit(const struct request *request, u32 index, const u32 *data);
void poll_answers(void);
/* No request is in flight. */
void report_geometry(void);

/* ---- only pvscsi, for bench/pvscsi-guest.c ---- */

enum { PVSCSI_DEPTH = 64 }; /* submit() takes this many indexes */
/* Returns the interrupt line. */
u32 enable_interrupt(void);
void acknowledge_interrupt(void);

/* ---- PCI ---- */

enum { PCI_ADDRESS = 0xcf8, PCI_DATA = 0xcfc, PCI_COMMAND = 4, PCI_DMA_WITHOUT_INTX = 0x407 };
enum { PCI_BAR0 = 0x10, PCI_BAR4 = 0x20, PCI_INTERRUPT_LINE = 0x3c, PCI_DMA = 7 };

static inline void port_write(u16 port, u32 value)
{
	__asm__ volatile("outl %0, %1" : : "a"(value), "d"(port));
}

static inline void pci_select(u32 device, u32 offset)
{
	port_write(PCI_ADDRESS, 1u << 31 | device << 11 | offset);
}

static inline u32 pci_read(u32 device, u32 offset)
{
	u32 value;

	pci_select(device, offset);
	__asm__ volatile("inl %1, %0" : "=a"(value) : "d"((u16)PCI_DATA));
	return value;
}

/* Returns the memory at the base address register @bar. */
static inline void *pci_enable(u32 device, u32 bar)
{
	pci_select(device, PCI_COMMAND);
	port_write(PCI_DATA, PCI_DMA_WITHOUT_INTX);
	return (void *)(pci_read(device, bar) & ~15ul);
}

#endif
