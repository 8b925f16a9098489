/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * usage: scattered DIRECTORY DISK-GIB SAMPLE-MIB NIGHTS
 * The cost of a night in which writes of 4 to 64 KiB change 1% of a disk.  See bench/RESULTS.md.
 *
 * With a sample, that much of the disk has random data, and gets real writes.  With 0, the whole disk gets the marks of
 * such writes but stays empty: CBT, the plan, the merge and the export then have their full size.
 */
#include <inttypes.h>
#include <sys/resource.h>
#include <unistd.h>

#include "snapshot/chain/io/ctk.h"
#include "tests/model/nightly.h"

#define KEEP 7u

static uint64_t rng = 1;

static uint64_t bytes_read(void)
{
	FILE *io = fopen("/proc/self/io", "re");
	uint64_t bytes = 0;

	CHECK(io && fscanf(io, "rchar: %" SCNu64, &bytes) == 1);
	fclose(io);
	return bytes;
}

static void write_noise(struct snap_disk *d, uint64_t off, size_t len)
{
	static uint8_t data[MIB];

	rnd_fill(rnd(&rng), data, len);
	MUST(snap_disk_write(d, data, len, off, &err));
}

static void fill(uint64_t bytes)
{
	struct snap_disk *d;

	MUST(snap_disk_open(store, NIGHTLY_DISK, SNAP_OPEN_WRITE, &d, &err));
	for (uint64_t off = 0; off < bytes; off += MIB)
		write_noise(d, off, MIB);
	MUST(snap_disk_close(d, &err));
}

/* The writes are aligned as a guest's filesystem does it: to 4 KiB. */
static void scatter(uint64_t span, uint64_t bytes, bool with_data)
{
	struct snap_disk *d;

	MUST(snap_disk_open(store, NIGHTLY_DISK, SNAP_OPEN_WRITE, &d, &err));
	for (uint64_t done = 0, len; done < bytes; done += len) {
		const uint64_t off = rnd(&rng) % (span / 4096 - 16) * 4096;

		len = (1 + rnd(&rng) % 16) * 4096;
		if (with_data)
			write_noise(d, off, (size_t)len);
		else
			MUST(ctk_mark(disk_top(d)->ctk, off / VMDK_SECTOR, len / VMDK_SECTOR, &err));
	}
	MUST(snap_disk_close(d, &err));
}

struct cost {
	double copied, read, sent; /* bytes in a night; the export's reads are what it sends */
};

static struct cost run_nights(unsigned nights, uint64_t span, uint64_t changed, bool with_data, uint32_t keep)
{
	static json_t *catalog;
	struct cost mean = { 0 };

	for (unsigned i = 0; i < nights; i++) {
		struct snap_backup_result result;
		uint64_t before;

		scatter(span, changed, with_data);
		before = bytes_read();
		result = nightly_back_up((struct snap_backup_params){ 0 }, NULL);
		nightly_prune(keep);
		mean.read += (double)(bytes_read() - before) / nights;
		mean.copied += (double)result.read_bytes / nights;
		mean.sent += (double)nightly_export(result.id, &catalog, NULL) / nights;
	}
	return mean;
}

/* What a night with one write reads belongs to the whole disk, and not to the sample. */
static void measure_sample(uint64_t disk, uint64_t sample, unsigned nights)
{
	const double percent = (double)sample / 100;
	struct cost fixed, busy;

	fill(sample);
	run_nights(KEEP, sample, 1, true, KEEP);
	fixed = run_nights(1, sample, 1, true, KEEP);
	run_nights(KEEP, sample, sample / 100, true, KEEP);
	busy = run_nights(nights, sample, sample / 100, true, KEEP);
	printf("sample: copied %.2f%%, sent %.2f%%, read with the merge %.2f%% (%.0f MiB of it fixed)\n",
	       busy.copied / percent, busy.sent / percent,
	       (busy.read - fixed.read) / percent + 100 * fixed.read / (double)disk, fixed.read / MIB);
}

static void measure_plan(uint64_t disk, unsigned nights)
{
	struct rusage usage;
	struct cost cost;

	run_nights(1, disk, 0, false, nights);
	cost = run_nights(nights, disk, disk / 100, false, nights);
	getrusage(RUSAGE_SELF, &usage);
	printf("whole disk: copied %.2f%%, peak memory %ld MiB\n", 100 * cost.copied / (double)disk,
	       usage.ru_maxrss >> 10);
}

int main(int argc, char **argv)
{
	char dir[] = "scattered.XXXXXX";
	uint64_t disk_gib, sample_mib;
	unsigned nights;

	if (argc != 5 || sscanf(argv[2], "%" SCNu64, &disk_gib) != 1 || sscanf(argv[3], "%" SCNu64, &sample_mib) != 1 ||
	    sscanf(argv[4], "%u", &nights) != 1) {
		fputs("usage: scattered DIRECTORY DISK-GIB SAMPLE-MIB NIGHTS\n", stderr);
		return 2;
	}
	CHECK(!chdir(argv[1]) && mkdtemp(dir) && !chdir(dir));
	nightly_create(disk_gib * GIB);
	if (sample_mib)
		measure_sample(disk_gib * GIB, sample_mib * MIB, nights);
	else
		measure_plan(disk_gib * GIB, nights);
	MUST(chdir(".."));
	return tree_remove(dir) != 0;
}
