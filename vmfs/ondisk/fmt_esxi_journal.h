/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* ESXi's journal: a decoder only.  doc/format/esxi-journal.md has the layout. */
#ifndef LUNETTE_VMFS_FMT_ESXI_JOURNAL_H
#define LUNETTE_VMFS_FMT_ESXI_JOURNAL_H

#include <stddef.h>
#include <stdint.h>

#include "common/err.h"

/* Size of the header, of a slot and of the metadata block that an update changes. */
#define ESXI_BLOCK 4096u
#define ESXI_MAX_ENTRIES 200u

struct esxi_entry {
	uint64_t voff;
	bool of_file;		/* otherwise of a resource cluster */
	const uint8_t *records; /* updates only; points into the slot */
	uint32_t bytes;
};

struct esxi_txn {
	uint64_t hb_gen;
	unsigned nlocks, nupdates;
	struct esxi_entry locks[ESXI_MAX_ENTRIES], updates[ESXI_MAX_ENTRIES];
};

bool esxi_journal_is_v6(const uint8_t *journal);
/* True if the journal, of any VMFS version, has no pending transaction.  @stride: slot size. */
bool esxi_journal_idle(const uint8_t *journal, size_t bytes, size_t stride);
bool esxi_slot_finished(const uint8_t *slot);
uint64_t esxi_slot_sequence(const uint8_t *slot);
/* Decode a pending or finished slot of ESXI_BLOCK bytes.  -EOPNOTSUPP: unknown layout. */
int esxi_txn_decode(const uint8_t *slot, struct esxi_txn *txn, struct err *err);
/* Apply a decoded update to the ESXI_BLOCK bytes at @block. */
void esxi_update_apply(const struct esxi_entry *update, uint8_t *block);

#endif
