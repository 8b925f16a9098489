/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tells displaced data, as on a misassembled RAID set, from local damage. */
#include <inttypes.h>

#include "common/checked.h"
#include "common/mem.h"
#include "vmfs/lvm/survey.h"
#include "vmfs/lvm/volume_priv.h"
#include "vmfs/ondisk/fmt_fs.h"

#define BLOCK 4096u	 /* the largest sector */
#define WITNESSES 3u	 /* in different blocks, so that a misdirected sector is not enough */
#define REACH (16 * MIB) /* less than LVM_DATA_OFF, so a datastore in a virtual disk cannot be a witness */
#define MAX_SEARCHES 4
#define DESC_REACH (6 * MIB) /* ends in the system files, before any journal or file block that may hold a copy */
#define MIN_CHUNK (MIB / 16) /* smaller chunks displace the heartbeats too */

bool vmfs_sector_records_offset(const uint8_t *sector, uint64_t *voff)
{
	const uint32_t magic = le32_at(sector);

	*voff = le64_at(sector + offsetof(struct lock_disk, addr));
	if (*voff % 512 || *voff < VMFS_HB_VOFF || *voff > INT64_MAX)
		return false;
	return magic == HB_MAGIC_FREE || magic == HB_MAGIC_IN_USE ||
	       (magic >= LOCK_TYPE_FD && magic <= LOCK_TYPE_LFB_CLUSTER);
}

static void add_stray(struct vmfs_placement *p, uint64_t found_voff, uint64_t own_voff)
{
	if (!p->strays.n) {
		p->found_voff = found_voff;
		p->own_voff = own_voff;
	}
	p->nomem |= ranges_add(&p->strays, found_voff / BLOCK, found_voff / BLOCK + 1, NULL) != 0;
}

void vmfs_placement_note(struct vmfs_placement *p, const uint8_t *sector, uint64_t voff)
{
	uint64_t own;
	const bool valid = vmfs_sector_records_offset(sector, &own);

	if (own == voff)
		return;
	p->nomem |= ranges_add(&p->missing, voff, voff + 512, NULL) != 0;
	if (valid)
		add_stray(p, voff, own);
}

void vmfs_placement_note_system_files(struct vmfs_placement *p, struct vmfs_volume *vol, const struct vmfs_geom *g)
{
	const unsigned in_every_version = 6;
	alignas(BLOCK) uint8_t block[BLOCK];

	for (unsigned slot = 0; slot < in_every_version; slot++) {
		const uint64_t voff = vmfs_geom_system_fd_voff(g, slot);

		if (!vmfs_volume_read(vol, block, BLOCK, round_down(voff, BLOCK), NULL))
			vmfs_placement_note(p, block + round_down(voff % BLOCK, 512), voff);
	}
}

/* A small resource file has all its locks in one block, so its lost header is the only other witness. */
static bool is_proven(const struct vmfs_placement *p)
{
	return ranges_bytes(&p->strays) >= WITNESSES || (p->header_lost && p->moved_by_chunks);
}

static bool has_enough_missing(const struct vmfs_placement *p)
{
	struct ranges_item next;
	unsigned blocks = 0;

	for (uint64_t at = 0; blocks < WITNESSES && ranges_find(&p->missing, at, UINT64_MAX, &next); blocks++)
		at = round_down(next.off, BLOCK) + BLOCK;
	return blocks == WITNESSES;
}

/* Free space keeps the structures of earlier volumes, so only one that is missing at its own offset counts. */
static void search_around(struct vmfs_placement *p, struct vmfs_volume *vol, uint64_t centre)
{
	const uint64_t start = round_down(centre - min_u64(centre, REACH), MIB);
	MEM_AUTO uint8_t *buf = mem_aligned(BLOCK, MIB);

	p->nomem |= !buf;
	for (uint64_t voff = start; buf && voff < centre + REACH && !is_proven(p); voff += MIB) {
		if (vmfs_volume_read(vol, buf, MIB, voff, NULL))
			continue;
		for (uint64_t at = voff, own; at < voff + MIB; at += 512) {
			if (vmfs_sector_records_offset(buf + (at - voff), &own) && own != at && at <= own + REACH &&
			    ranges_find(&p->missing, own, own + 1, NULL)) {
				add_stray(p, at, own);
				p->moved_by_chunks |= at % MIN_CHUNK == own % MIN_CHUNK;
			}
		}
	}
}

int vmfs_placement_check(struct vmfs_placement *p, struct vmfs_volume *vol, struct err *err)
{
	const int searches = p->header_lost || has_enough_missing(p) ? MAX_SEARCHES : 0;
	struct ranges_item next;
	uint64_t from = 0;

	for (int i = 0; i < searches && ranges_find(&p->missing, from, UINT64_MAX, &next); i++) {
		search_around(p, vol, next.off);
		from = next.off + REACH;
	}
	if (p->nomem)
		return err_set(err, ERR_NOMEM, "cannot check the position of the metadata: out of memory");
	if (!is_proven(p))
		return 0;
	return err_set(err, ERR_CORRUPT,
		       "the device's data is displaced: the metadata of volume offset %#" PRIx64 " is at %#" PRIx64
		       "; " VMFS_DISPLACED_ADVICE,
		       p->own_voff, p->found_voff);
}

/* An earlier volume may have left its descriptor, but with another UUID. */
static bool is_own_descriptor(const struct vmfs_member *m, uint64_t off)
{
	MEM_AUTO void *buf = NULL;
	struct vmfs_desc desc;
	const uint8_t *raw;

	if (volume_read_span(m, off, VMFS_DESC_BYTES, &buf, &raw, NULL))
		return false;
	return !vmfs_desc_decode(raw, VMFS_DESC_BYTES, &desc, NULL) && vuuid_equal(&desc.volume_uuid, &m->vol.uuid);
}

bool vmfs_placement_descriptor_moved(struct vmfs_volume *vol)
{
	const struct vmfs_member *m = vmfs_volume_member(vol, 0);
	const uint64_t own = m->lvm.data_off + VMFS_DESC_VOFF;
	struct vmfs_desc desc;

	if (m->direct || vmfs_volume_read_desc(vol, &desc, NULL, NULL) != -EUCLEAN)
		return false;
	for (uint64_t off = own - min_u64(own, DESC_REACH); off < own + DESC_REACH; off += MIN_CHUNK)
		if (is_own_descriptor(m, off))
			return true;
	return false;
}

void vmfs_placement_free(struct vmfs_placement *p)
{
	ranges_free(&p->missing);
	ranges_free(&p->strays);
}
