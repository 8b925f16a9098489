/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Finds volumes that have no partition.  The heartbeat region fills at least 1 MiB, so one probe per MiB meets it. */
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "vmfs/lvm/survey.h"

#define PROBE_BYTES 4096u
#define MAX_SKIP_BYTES GIB /* behind a read error */

struct search {
	struct vmfs_survey *survey;
	struct ranges starts;
	struct ranges nested_sizes; /* the bytes of the VMFS partitions of virtual disks, roughly */
};

static int add_nested_size(struct search *x, uint64_t sectors, struct err *err)
{
	const uint64_t bytes = min_u64(sectors, INT64_MAX / 512) * 512;

	return ranges_add(&x->nested_sizes, bytes - min_u64(bytes, MIB), bytes + 1, err);
}

/* A virtual disk need not be contiguous, so only the sizes in its partition table identify its datastores. */
static int note_nested_table(struct search *x, const uint8_t *probe, struct err *err)
{
	const bool is_gpt = memcmp(probe + 512, "EFI PART", 8) == 0;
	int rc = 0;

	for (const uint8_t *entry = probe + 446; !rc && entry < probe + 510; entry += 16)
		if (entry[4] == 0xfb)
			rc = add_nested_size(x, le32_at(entry + 12), err);
	for (const uint8_t *entry = probe + 1024; is_gpt && !rc && entry < probe + PROBE_BYTES; entry += 128)
		if (le32_at(entry) == 0xAA31E02A || le32_at(entry) == 0x4EB2EA39) /* the types of VMFS and VMFS-L */
			rc = add_nested_size(x, le64_at(entry + 40) - le64_at(entry + 32) + 1, err);
	return rc;
}

static int examine(struct search *x, const uint8_t *probe, uint64_t off, struct err *err)
{
	if (off && probe[510] == 0x55 && probe[511] == 0xaa)
		return note_nested_table(x, probe, err);
	for (uint64_t at = 0, voff; at < PROBE_BYTES; at += 512) {
		if (vmfs_sector_records_offset(probe + at, &voff) && LVM_DATA_OFF + voff <= off + at) {
			const uint64_t start = off + at - LVM_DATA_OFF - voff;

			return ranges_add(&x->starts, start, start + 1, err);
		}
	}
	return 0;
}

static void add_volume(struct search *x, uint64_t start)
{
	const struct vmfs_place place = { .at_offset = true, .offset = start };
	struct vmfs_member m;

	if (vmfs_member_find(x->survey->dev, &place, &m, 1, NULL) <= 0 || m.direct || vmfs_member_read(&m, NULL))
		return;
	if (!ranges_find(&x->nested_sizes, m.lvm.total_bytes, m.lvm.total_bytes + 1, NULL))
		vmfs_survey_add(x->survey, start);
}

int vmfs_survey_search(struct vmfs_survey *s, uint64_t from, uint64_t to, const struct progress *progress,
		       struct err *err)
{
	const struct bio_info *info = bio_info(s->dev);
	alignas(4096) uint8_t probe[PROBE_BYTES];
	struct search x = { .survey = s };
	uint64_t step = MIB;
	int rc = 0;

	to = min_u64(to, info->size_bytes);
	for (uint64_t off = round_down(from, info->sector_size); !rc && off + PROBE_BYTES <= to; off += step) {
		const bool readable = !bio_pread(s->dev, probe, sizeof(probe), off, NULL);

		step = readable ? MIB : min_u64(2 * step, MAX_SKIP_BYTES);
		if (readable)
			rc = examine(&x, probe, off, err);
		if (!rc && !progress_report(progress, "searching for volumes", off, to, "bytes"))
			rc = err_set(err, ERR_INTERRUPTED, "%s: the scan was stopped at byte %llu", info->name,
				     (unsigned long long)off);
	}
	for (size_t i = 0; i < x.starts.n; i++)
		add_volume(&x, x.starts.v[i].off);
	ranges_free(&x.starts);
	ranges_free(&x.nested_sizes);
	return rc;
}
