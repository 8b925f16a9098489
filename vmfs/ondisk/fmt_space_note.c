/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmfs/ondisk/fmt_space_note.h"

#include <string.h>

#include "common/checked.h"
#include "common/crc.h"

#define MAGIC 0x534E554Cu /* "LUNS" */
#define NOTE_VERSION 1u

struct note_disk {
	le32 magic, version;
	le64 slot_voff, gen;
	le32 edition, dropped;
	struct range_disk {
		le32 edition, kind, first, end;
	} range[SPACE_NOTE_RANGES];
	uint8_t zero[12];
	le32 crc;
};
static_assert(sizeof(struct note_disk) == SPACE_NOTE_BYTES, "the note fills the journal's first page");

static uint64_t joint_length(const struct space_range *a, const struct space_range *b)
{
	return max_u64(a->end, b->end) - min_u64(a->first, b->first);
}

void space_note_add(struct space_note *note, enum vmfs_res_kind kind, uint32_t first, uint32_t end,
		    uint32_t kept_editions)
{
	struct space_range added = { note->edition, kind, first, end };
	struct space_range *oldest = note->range, *nearest = NULL;
	bool crowded;

	for (struct space_range *r = note->range; r < note->range + SPACE_NOTE_RANGES; r++) {
		if (r->edition < oldest->edition)
			oldest = r;
		if (r->edition && r->kind == kind &&
		    (!nearest || joint_length(r, &added) < joint_length(nearest, &added)))
			nearest = r;
	}
	crowded = oldest->edition && note->edition - oldest->edition <= kept_editions;
	if (nearest && (crowded || joint_length(nearest, &added) == end - first)) {
		added.first = (uint32_t)min_u64(first, nearest->first);
		added.end = (uint32_t)max_u64(end, nearest->end);
		*nearest = added;
		return;
	}
	note->dropped = (uint32_t)max_u64(note->dropped, oldest->edition);
	*oldest = added;
}

void space_note_encode(const struct space_note *note, void *buf)
{
	struct note_disk d = {
		.magic = le32_of(MAGIC),
		.version = le32_of(NOTE_VERSION),
		.slot_voff = le64_of(note->slot_voff),
		.gen = le64_of(note->gen),
		.edition = le32_of(note->edition),
		.dropped = le32_of(note->dropped),
	};

	for (size_t i = 0; i < SPACE_NOTE_RANGES; i++) {
		const struct space_range *r = &note->range[i];

		d.range[i] = (struct range_disk){ le32_of(r->edition), le32_of(r->kind), le32_of(r->first),
						  le32_of(r->end) };
	}
	d.crc = le32_of(crc32c(0, &d, offsetof(struct note_disk, crc)));
	memcpy(buf, &d, sizeof(d));
}

bool space_note_decode(const void *buf, struct space_note *note)
{
	struct note_disk d;

	memcpy(&d, buf, sizeof(d));
	if (le32_get(d.magic) != MAGIC || le32_get(d.version) != NOTE_VERSION ||
	    le32_get(d.crc) != crc32c(0, &d, offsetof(struct note_disk, crc)))
		return false;
	note->slot_voff = le64_get(d.slot_voff);
	note->gen = le64_get(d.gen);
	note->edition = le32_get(d.edition);
	note->dropped = le32_get(d.dropped);
	for (size_t i = 0; i < SPACE_NOTE_RANGES; i++) {
		const struct range_disk *r = &d.range[i];

		if (le32_get(r->kind) >= VMFS_RES_KINDS)
			return false;
		note->range[i] = (struct space_range){ le32_get(r->edition), (enum vmfs_res_kind)le32_get(r->kind),
						       le32_get(r->first), le32_get(r->end) };
	}
	return true;
}
