/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * usage: guest DISK
 * Runs in the test guest.  Each step writes a numbered block to a ring on the disk and to one in memory, checks older
 * blocks of both, and reports the number over one TCP connection.  After a boot it checks the disk and continues.
 */
#include <arpa/inet.h>
#include <fcntl.h>

#include "bench/guest-io.h"

#define BLOCK 4096u
#define WORDS (BLOCK / sizeof(uint64_t))
#define RING 512u

static const char *disk_path;
static uint64_t memory[RING][WORDS];

static void fill(uint64_t *block, uint64_t step)
{
	block[0] = step;
	for (size_t i = 1; i < WORDS; i++)
		block[i] = rnd(&step);
}

static void check(const uint64_t *block, uint64_t step, const char *what)
{
	uint64_t expected[WORDS];

	fill(expected, step);
	if (memcmp(block, expected, BLOCK) != 0)
		fail(what, step);
}

/* Spread out, so that a thin disk keeps growing. */
static uint64_t place(uint64_t step)
{
	return START + step % RING * 8 * BLOCK;
}

static uint64_t recover(int disk, uint64_t *block)
{
	uint64_t last = 0;

	for (unsigned i = 0; i < RING; i++) {
		io(disk, false, block, BLOCK, place(i));
		memcpy(memory[i], block, BLOCK);
		last = block[0] > last ? block[0] : last;
	}
	for (uint64_t step = last; step && step + RING > last; step--)
		check(memory[step % RING], step, "disk after boot");
	return last;
}

static int connect_observer(void)
{
	const struct sockaddr_in to = { AF_INET, htons(7000), { inet_addr("203.0.113.254") }, { 0 } };
	const int sock = socket(AF_INET, SOCK_STREAM, 0);

	/* NOLINTNEXTLINE(bugprone-command-processor): the command is constant */
	if (system("ip link set eth0 up && ip addr add 203.0.113.1/24 dev eth0") ||
	    connect(sock, (const struct sockaddr *)&to, sizeof(to)))
		fail("network", 0);
	return sock;
}

static void *work(void *unused)
{
	const int disk = open(disk_path, O_RDWR | O_DIRECT), sock = connect_observer();
	uint64_t *block = buffer(BLOCK), seed = 1;

	for (uint64_t step = recover(disk, block);; usleep(10000)) {
		uint64_t older;

		if (dprintf(sock, "%llu\n", (unsigned long long)step++) < 0)
			fail("connection", step);
		if (step > RING) {
			io(disk, false, block, BLOCK, place(step));
			check(block, step - RING, "disk");
			check(memory[step % RING], step - RING, "memory");
		}
		fill(memory[step % RING], step);
		fill(block, step);
		io(disk, true, block, BLOCK, place(step));
		if (fdatasync(disk))
			fail("flush", step);
		older = step - rnd(&seed) % (step < 16 ? step : 16);
		io(disk, false, block, BLOCK, place(older));
		check(block, older, "disk");
		check(memory[older % RING], older, "memory");
	}
	return unused;
}

int main(int argc, char **argv)
{
	disk_path = argv[argc - 1];
	run(1, work);
	return 1;
}
