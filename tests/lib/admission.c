/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "tests/lib/admission.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define SLOTS_FILE "test-slots" /* byte 0 is locked by the next test, and each further one by a test that runs */
#define POLL_US 50000
#define POLLS_PER_SAMPLE 12u /* long enough to see the load of the last test that was admitted */
#define MIN_SPARE_PERCENT 25u

enum { USER, NICE, SYSTEM, IDLE, IOWAIT, IRQ, SOFTIRQ, STEAL, COLUMNS };

struct cpu_ticks {
	unsigned long long spare, all;
};

static struct cpu_ticks read_ticks(void)
{
	FILE *stat = fopen("/proc/stat", "re");
	struct cpu_ticks ticks = { 0 };
	char line[256] = "", *at = line + strlen("cpu");

	if (!stat)
		return ticks;
	if (!fgets(line, sizeof(line), stat))
		*at = '\0';
	fclose(stat);
	for (unsigned column = 0; column < COLUMNS; column++) {
		const unsigned long long value = strtoull(at, &at, 10);

		ticks.all += value;
		if (column == NICE || column == IDLE)
			ticks.spare += value;
	}
	return ticks;
}

static bool lock_byte(int fd, int command, short type, unsigned byte)
{
	const struct flock range = { .l_type = type, .l_whence = SEEK_SET, .l_start = byte, .l_len = 1 };

	return fcntl(fd, command, &range) == 0;
}

/* Gives up after the time of one sample. */
static bool take_slot(int fd, unsigned slots)
{
	for (unsigned poll = 0; poll < POLLS_PER_SAMPLE; poll++) {
		for (unsigned slot = 1; slot <= slots; slot++)
			if (lock_byte(fd, F_SETLK, F_WRLCK, slot))
				return true;
		usleep(POLL_US);
	}
	return false;
}

static bool had_spare_time(struct cpu_ticks before)
{
	const struct cpu_ticks now = read_ticks();

	return (now.spare - before.spare) * 100 > (now.all - before.all) * MIN_SPARE_PERCENT;
}

void await_admission(unsigned slots)
{
	const int fd = open(SLOTS_FILE, O_RDWR | O_CREAT | O_CLOEXEC, 0644);
	struct cpu_ticks before;

	if (fd < 0 || !lock_byte(fd, F_SETLKW, F_WRLCK, 0)) {
		perror("run-test: cannot lock " SLOTS_FILE);
		exit(99);
	}
	do
		before = read_ticks();
	while (!take_slot(fd, slots) && !had_spare_time(before));
	(void)lock_byte(fd, F_SETLK, F_UNLCK, 0);
}
