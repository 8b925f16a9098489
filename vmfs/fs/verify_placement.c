/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Looks for displaced data when a volume is opened.  The heartbeat region, which is read anyway, lies on every member
 * of a narrow RAID set.  A few cluster headers are chosen to lie on the other members of wider ones.
 */
#include "vmfs/fs/verify.h"
#include "vmfs/lvm/survey.h"

#define MAX_PROBES 6
#define PROBE_BYTES 32768u
#define MAX_GROUPS 64u
#define MAX_MEMBERS 12u
#define MIN_CHUNK_SHIFT 17u
#define CHUNK_SIZES 4u /* 128 KiB to 1 MiB */

/* For each chunk size and number of members, a bit for each member that has been seen. */
struct coverage {
	uint16_t seen[CHUNK_SIZES][MAX_MEMBERS + 1];
};

struct probe {
	uint64_t voff;
	unsigned gain;
};

/* Returns how much @voff adds.  Narrow stripes count more, and the last member of a set cannot be misplaced alone. */
static unsigned cover(struct coverage *c, uint64_t voff)
{
	unsigned gain = 0;

	for (unsigned size = 0; size < CHUNK_SIZES; size++) {
		for (unsigned members = 2; members <= MAX_MEMBERS; members++) {
			const uint16_t bit = (uint16_t)(1u << (voff >> (MIN_CHUNK_SHIFT + size)) % members);
			uint16_t *seen = &c->seen[size][members];

			if (!(*seen & bit) && (unsigned)__builtin_popcount(*seen) + 1 < members)
				gain += (1u << 16) / ((members * members) << size);
			*seen |= bit;
		}
	}
	return gain;
}

static void choose_group(struct vmfs_fs *fs, const struct res *r, const struct coverage *c, struct probe *best)
{
	for (uint64_t group = 0; r->present && group < MAX_GROUPS; group++) {
		const uint64_t first = group * r->h.c_per_g;
		struct coverage trial = *c;
		struct probe p;
		uint64_t bytes;

		if (res_cluster_voff(fs, r, first, &p.voff, NULL))
			return;
		bytes = min_u64(r->h.num_clusters - first, r->h.c_per_g) * fs->g.cluster_hdr_bytes;
		p.gain = cover(&trial, p.voff);
		if (p.gain > best->gain && bytes >= PROBE_BYTES && p.voff % PROBE_BYTES == 0)
			*best = p;
	}
}

int verify_placement(struct vmfs_fs *fs, struct err *err)
{
	static const enum vmfs_res_kind kinds[] = { VMFS_RES_FD, VMFS_RES_PB, VMFS_RES_SB, VMFS_RES_PB2, VMFS_RES_JB };
	MEM_AUTO uint8_t *buf = mem_aligned(4096, PROBE_BYTES);
	VMFS_PLACEMENT_AUTO struct vmfs_placement placement = { 0 };
	struct coverage c = { 0 };

	if (!buf)
		return err_set(err, ERR_NOMEM, "cannot check the position of the metadata: out of memory");
	for (uint64_t at = 0; at < (uint64_t)fs->g.hb_slots * fs->g.hb_stride; at += 1u << MIN_CHUNK_SHIFT)
		cover(&c, VMFS_HB_VOFF + at);
	for (int n = 0; n < MAX_PROBES; n++) {
		struct probe best = { 0 };

		for (size_t i = 0; i < ARRAY_LEN(kinds); i++)
			choose_group(fs, &fs->res[kinds[i]], &c, &best);
		/* An unreadable header is an error only for the operations that need it. */
		if (!best.gain || vmfs_volume_read(fs->vol, buf, PROBE_BYTES, best.voff, NULL))
			break;
		cover(&c, best.voff);
		for (size_t at = 0; at < PROBE_BYTES; at += fs->g.cluster_hdr_bytes)
			vmfs_placement_note(&placement, buf + at, best.voff + at);
	}
	return vmfs_placement_check(&placement, fs->vol, err);
}
