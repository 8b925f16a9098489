/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * usage: kvm_guest DISK
 * Runs in the test guest.  Prints the hypervisor's signature, and then counts on the disk and in memory.  It continues
 * from the number that the disk has.
 */
#include <cpuid.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#define PLACE (32 << 20)

int main(int argc, char **argv)
{
	static alignas(4096) unsigned long block[512];
	const int disk = open(argv[argc - 1], O_RDWR | O_DIRECT | O_DSYNC);
	unsigned leaf, signature[4] = { 0 };

	__cpuid(0x40000000, leaf, signature[0], signature[1], signature[2]);
	if (pread(disk, block, sizeof(block), PLACE) != sizeof(block))
		return 1;
	dprintf(STDOUT_FILENO, "hypervisor %s, %s firmware, from %lu\n", (const char *)signature,
		access("/sys/firmware/efi", F_OK) ? "BIOS" : "UEFI", block[0]);
	for (unsigned long count = block[0];; sleep(2)) {
		if (pread(disk, block, sizeof(block), PLACE) != sizeof(block) || block[0] != count)
			return 2;
		block[0] = ++count;
		if (pwrite(disk, block, sizeof(block), PLACE) != sizeof(block))
			return 3;
		dprintf(STDOUT_FILENO, "count %lu\n", count);
	}
}
