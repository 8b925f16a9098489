/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A guest without an operating system.  It runs the batches of virtio-blk requests that memory.py puts into its
 * memory, and records each answer there.  A sector consists of one repeated 32-bit stamp.
 */
#include <stdbool.h>

typedef unsigned char u8;
typedef unsigned short u16;
typedef unsigned int u32;
typedef unsigned long long u64;

/* ---- shared with memory.py ---- */

enum { DISKS = 3, SLOTS = 32, BATCH_REQUESTS = 16, BATCH_SECTORS = 4096 };
enum { READ = 0, WRITE = 1, FLUSH = 4 };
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

/* ---- virtio 1.0, with QEMU's layout of the registers ---- */

enum { RING = 64, SECTOR_WORDS = 128 };
enum { DESC_NEXT = 1, DESC_WRITE = 2, NO_INTERRUPT = 1 };
enum { FOUND = 3, DRIVER_OK = 4, FEATURES_OK = 8 };
enum { F_BLK_SIZE = 1 << 6, F_FLUSH = 1 << 9, F_DISCARD = 1 << 13, F_ZEROES = 1 << 14, F_HIGH_VERSION_1 = 1 };
enum { PCI_ADDRESS = 0xcf8, PCI_DATA = 0xcfc, PCI_COMMAND = 4, PCI_BAR4 = 0x20, PCI_DMA_WITHOUT_INTX = 0x407 };
#define VIRTIO_BLK_ID 0x10011af4u
#define PAGE_ALIGNED __attribute__((aligned(4096)))

struct registers {
	u32 device_select, device_features, driver_select, driver_features;
	u16 vector, queues;
	u8 status, generation;
	u16 queue_select, queue_size, queue_vector, queue_enable, notify_offset;
	u32 desc[2], avail[2], used[2];
	u8 interrupt PAGE_ALIGNED;
	u32 sectors_low PAGE_ALIGNED;
	u32 sectors_high, size_max, seg_max, geometry, sector_size;
	u16 notify PAGE_ALIGNED;
};

struct descriptor {
	u64 address;
	u32 length;
	u16 flags, next;
};

struct disk {
	struct descriptor desc[RING];
	struct {
		u16 flags, index, ring[RING];
	} avail;
	struct {
		u16 flags, index;
		struct {
			u32 head, length;
		} ring[RING];
	} used PAGE_ALIGNED;
	volatile struct registers *registers;
	u16 seen;
};

struct command {
	struct {
		u32 kind, reserved;
		u64 sector;
	} header;
	struct {
		u64 sector;
		u32 count, unmap;
	} range;
	u8 status;
	bool busy;
};

struct driver {
	struct disk disk[DISKS];
	struct command command[BATCH_REQUESTS];
	u32 in_flight;
};

#define DRIVER ((volatile struct driver *)0x1c0000)
#define BUFFER ((u32 *)0x200000)

void guest_main(void);

static void port_write(u16 port, u32 value)
{
	__asm__ volatile("outl %0, %1" : : "a"(value), "d"(port));
}

static void pci_select(u32 device, u32 offset)
{
	port_write(PCI_ADDRESS, 1u << 31 | device << 11 | offset);
}

static u32 pci_read(u32 device, u32 offset)
{
	u32 value;

	pci_select(device, offset);
	__asm__ volatile("inl %1, %0" : "=a"(value) : "d"((u16)PCI_DATA));
	return value;
}

static void start_disk(volatile struct disk *disk, u32 device)
{
	volatile struct registers *r = (void *)(pci_read(device, PCI_BAR4) & ~15ul);

	pci_select(device, PCI_COMMAND);
	port_write(PCI_DATA, PCI_DMA_WITHOUT_INTX);
	disk->registers = r;
	disk->avail.flags = NO_INTERRUPT;
	r->status = 0;
	r->status = FOUND;
	r->driver_select = 0;
	r->driver_features = F_BLK_SIZE | F_FLUSH | F_DISCARD | F_ZEROES;
	r->driver_select = 1;
	r->driver_features = F_HIGH_VERSION_1;
	r->status = FOUND | FEATURES_OK;
	r->queue_select = 0;
	r->queue_size = RING;
	r->desc[0] = (unsigned long)disk->desc;
	r->avail[0] = (unsigned long)&disk->avail;
	r->used[0] = (unsigned long)&disk->used;
	r->queue_enable = 1;
	r->status = FOUND | FEATURES_OK | DRIVER_OK;
}

static void describe(volatile struct disk *disk, u32 index, const volatile void *data, u32 length, u16 flags)
{
	disk->desc[index].address = (unsigned long)data;
	disk->desc[index].length = length;
	disk->desc[index].flags = flags;
	disk->desc[index].next = index + 1;
}

static void submit(const struct request *request, u32 index, const u32 *data)
{
	volatile struct disk *disk = &DRIVER->disk[request->disk];
	volatile struct command *command = &DRIVER->command[index];
	u32 next = 3 * index;

	command->header.kind = request->kind;
	command->header.sector = request->kind <= WRITE ? request->sector : 0;
	command->range.sector = request->sector;
	command->range.count = request->count;
	command->range.unmap = request->unmap;
	command->status = NO_STATUS;
	command->busy = true;
	disk->avail.ring[disk->avail.index % RING] = next;
	describe(disk, next++, &command->header, sizeof(command->header), DESC_NEXT);
	if (request->kind <= WRITE)
		describe(disk, next++, data, request->count * 512,
			 DESC_NEXT | (request->kind == READ ? DESC_WRITE : 0));
	else if (request->kind != FLUSH)
		describe(disk, next++, &command->range, sizeof(command->range), DESC_NEXT);
	describe(disk, next, &command->status, 1, DESC_WRITE);
	DRIVER->in_flight++;
	__asm__ volatile("" : : : "memory");
	disk->avail.index++;
	disk->registers->notify = 0;
}

static void take_answer(u32 index)
{
	if (index >= BATCH_REQUESTS || !DRIVER->command[index].busy) {
		STATE->stray_answers++;
		return;
	}
	RESULTS[STATE->current % SLOTS].status[index] = DRIVER->command[index].status;
	DRIVER->command[index].busy = false;
	DRIVER->in_flight--;
}

/* Waits for the timer, and takes the answers that have arrived. */
static void tick(void)
{
	__asm__ volatile("sti; hlt; cli" : : : "memory");
	for (volatile struct disk *disk = DRIVER->disk; disk < DRIVER->disk + DISKS; disk++)
		while (disk->seen != disk->used.index)
			take_answer(disk->used.ring[disk->seen++ % RING].head / 3);
}

/* ---- batches ---- */

/* The buffer of a read is spoiled, so that an answer without data shows. */
static void prepare_sector(u32 *words, const struct request *request, u32 offset)
{
	const u32 stamp = request->stamp ? request->stamp + offset : 0;

	words[0] = NO_STAMP;
	if (request->kind == READ)
		return;
#pragma GCC unroll 16
	for (u32 i = 0; i < SECTOR_WORDS; i++)
		words[i] = stamp;
}

static u32 stamp_of(const u32 *words)
{
	u32 difference = 0;

#pragma GCC unroll 16
	for (u32 i = 0; i < SECTOR_WORDS; i++)
		difference |= words[i] ^ words[0];
	return difference ? NO_STAMP : words[0];
}

/* A migration can copy a batch while the test is writing it.  The test then writes it again. */
static bool fetch(struct batch *batch)
{
	const volatile struct batch *slot = &BATCHES[STATE->current % SLOTS];
	u32 *words = (u32 *)batch;
	u32 sum = 0;

	if (slot->number != STATE->current)
		return false;
	for (u32 i = 0; i < sizeof(*batch) / sizeof(u32); i++) {
		words[i] = ((const volatile u32 *)slot)[i];
		sum += words[i];
	}
	return sum == 0;
}

static void run(const struct batch *batch)
{
	volatile struct result *result = &RESULTS[batch->number % SLOTS];
	u32 sectors = 0;

	for (u32 i = 0; i < BATCH_REQUESTS; i++)
		result->status[i] = NOT_SENT;
	result->number = batch->number;
	for (u32 i = 0; i < batch->length; i++) {
		const struct request *request = &batch->request[i];
		const u32 *data = BUFFER + sectors * SECTOR_WORDS;

		for (u32 offset = 0; request->kind <= WRITE && offset < request->count; offset++)
			prepare_sector(BUFFER + sectors++ * SECTOR_WORDS, request, offset);
		while (request->barrier && DRIVER->in_flight)
			tick();
		result->status[i] = IN_FLIGHT;
		submit(request, i, data);
	}
	while (DRIVER->in_flight)
		tick();
	for (u32 i = 0; i < sectors; i++)
		result->stamps[i] = stamp_of(BUFFER + i * SECTOR_WORDS);
}

static void report_geometry(void)
{
	for (u32 i = 0; i < DISKS; i++) {
		const volatile struct registers *r = DRIVER->disk[i].registers;

		STATE->disk[i].sectors_low = r->sectors_low;
		STATE->disk[i].sectors_high = r->sectors_high;
		STATE->disk[i].sector_size = r->sector_size;
	}
}

/* The results outlast a reset, so that the test can see which requests it interrupted. */
void guest_main(void)
{
	struct batch batch;
	u32 found = 0;

	for (u32 i = 0; i < sizeof(*DRIVER); i++)
		((volatile u8 *)DRIVER)[i] = 0;
	for (u32 device = 31; device > 0 && found < DISKS; device--)
		if (pci_read(device, 0) == VIRTIO_BLK_ID)
			start_disk(&DRIVER->disk[found++], device);
	STATE->booted = true;
	while (STATE->booted)
		tick();
	for (;;) {
		while (!fetch(&batch))
			tick();
		run(&batch);
		report_geometry();
		STATE->current++;
		for (u32 i = 0; i < STATE->pause_ticks; i++)
			tick();
	}
}
