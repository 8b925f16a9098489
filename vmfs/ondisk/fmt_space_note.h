/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The space note in a host's journal block: the clusters that it has changed lately (doc/format/journal.md 2.2). */
#ifndef LUNETTE_VMFS_FMT_SPACE_NOTE_H
#define LUNETTE_VMFS_FMT_SPACE_NOTE_H

#include "vmfs/ondisk/fmt_res.h"

#define SPACE_NOTE_OFF 0x400u
#define SPACE_NOTE_BYTES 0xC00u
#define SPACE_NOTE_RANGES 189u

struct space_range {
	uint32_t edition; /* in which it was last entered; 0: unused */
	enum vmfs_res_kind kind;
	uint32_t first, end; /* clusters */
};

struct space_note {
	uint64_t slot_voff, gen;
	uint32_t edition;
	uint32_t dropped; /* the latest edition of which a range is missing */
	struct space_range range[SPACE_NOTE_RANGES];
};

/* Enters clusters in the current edition.  If no range is older than @kept_editions, one is widened instead. */
void space_note_add(struct space_note *note, enum vmfs_res_kind kind, uint32_t first, uint32_t end,
		    uint32_t kept_editions);
/* @buf has SPACE_NOTE_BYTES. */
void space_note_encode(const struct space_note *note, void *buf);
/* Returns false if @buf holds no valid note of a known version. */
bool space_note_decode(const void *buf, struct space_note *note);

#endif
