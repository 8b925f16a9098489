/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmfs/ondisk/fmt_esxi_journal.h"

#include <string.h>

#include "common/checked.h"
#include "common/le.h"

#define V5_HEADER_BYTES 0x350u /* zero while no transaction is open */
#define FLAG_PENDING 0x2u
#define TYPE_LOCK 0x200u
#define TYPE_UPDATE 0x105u
#define TYPE_CLUSTER 0x10000u
#define RECORD_HEADER 8u /* u32 offset, u32 length */

struct slot_disk {
	char signature[4];
	le16 number, flags;
	le64 id;
	uint8_t unknown_10[8];
	le64 sequence, id_copy;
	uint8_t unknown_28[8];
	le32 length, unknown_34;
	le64 hb_gen, sequence_copy[2];
	le32 first_lock, first_update;
	le16 nlocks, nupdates;
};
static_assert(offsetof(struct slot_disk, length) == 0x30, "length");
static_assert(sizeof(struct slot_disk) == 0x5C, "slot header");

struct entry_disk {
	le32 self, next, type;
	le64 voff;
	le32 bytes, block_bytes, bytes_copy; /* from here on: updates only */
	uint8_t unknown_20[8];
};
static_assert(sizeof(struct entry_disk) == 0x28, "entry header");

bool esxi_journal_is_v6(const uint8_t *journal)
{
	return memcmp(journal, "6JSF", 4) == 0;
}

bool esxi_slot_finished(const uint8_t *slot)
{
	return memcmp(slot, "TO6J", 4) == 0;
}

static bool slot_pending(const uint8_t *slot)
{
	return memcmp(slot, "HT6J", 4) == 0;
}

uint64_t esxi_slot_sequence(const uint8_t *slot)
{
	return le64_at(slot + offsetof(struct slot_disk, sequence));
}

bool esxi_journal_idle(const uint8_t *journal, size_t bytes, size_t stride)
{
	static const uint8_t zeroes[V5_HEADER_BYTES];
	const bool v6 = esxi_journal_is_v6(journal);

	for (size_t at = stride; at + stride <= bytes; at += stride)
		if (v6 ? !esxi_slot_finished(journal + at) : slot_pending(journal + at))
			return false;
	return v6 || memcmp(journal, zeroes, sizeof(zeroes)) == 0;
}

static bool records_valid(const struct esxi_entry *e)
{
	for (uint32_t at = 0; at < e->bytes;) {
		uint32_t len;

		if (e->bytes - at < RECORD_HEADER)
			return false;
		len = le32_at(e->records + at + 4);
		if (!range_ok(le32_at(e->records + at), len, ESXI_BLOCK) ||
		    !range_ok(at + RECORD_HEADER, len, e->bytes))
			return false;
		at += RECORD_HEADER + len;
	}
	return true;
}

/* A chain of exactly @count entries of one @type, starting at @at. */
static bool decode_entries(const uint8_t *slot, uint32_t at, unsigned count, uint32_t type, struct esxi_entry *out)
{
	const size_t header = type == TYPE_UPDATE ? sizeof(struct entry_disk) : offsetof(struct entry_disk, bytes);

	if (count > ESXI_MAX_ENTRIES)
		return false;
	for (unsigned i = 0; i < count; i++) {
		struct entry_disk d = { 0 };
		struct esxi_entry *e = &out[i];

		if (at < sizeof(struct slot_disk) || !range_ok(at, header, ESXI_BLOCK))
			return false;
		memcpy(&d, slot + at, header);
		e->voff = le64_get(d.voff);
		e->of_file = le32_get(d.type) == type;
		e->records = slot + at + header;
		e->bytes = le32_get(d.bytes);
		if (le32_get(d.self) != at || (le32_get(d.type) & ~TYPE_CLUSTER) != type || e->voff % ESXI_BLOCK)
			return false;
		if (type == TYPE_UPDATE &&
		    (le32_get(d.block_bytes) != ESXI_BLOCK || le32_get(d.bytes_copy) != e->bytes ||
		     !range_ok(at + header, e->bytes, ESXI_BLOCK) || !records_valid(e)))
			return false;
		at = le32_get(d.next);
	}
	return at == 0;
}

int esxi_txn_decode(const uint8_t *slot, struct esxi_txn *txn, struct err *err)
{
	const uint64_t sequence = esxi_slot_sequence(slot);
	struct slot_disk d;

	memcpy(&d, slot, sizeof(d));
	if (!esxi_slot_finished(slot) && !(slot_pending(slot) && (le16_get(d.flags) & FLAG_PENDING)))
		return err_set(err, ERR_UNSUPPORTED, "unknown slot signature or flags");
	if (le64_get(d.id) != le64_get(d.id_copy) || le64_get(d.sequence_copy[0]) != sequence ||
	    le64_get(d.sequence_copy[1]) != sequence)
		return err_set(err, ERR_UNSUPPORTED, "inconsistent transaction header");
	if (le32_get(d.length) > ESXI_BLOCK)
		return err_set(err, ERR_UNSUPPORTED, "a transaction spans several slots");
	txn->hb_gen = le64_get(d.hb_gen);
	txn->nlocks = le16_get(d.nlocks);
	txn->nupdates = le16_get(d.nupdates);
	if (!decode_entries(slot, le32_get(d.first_lock), txn->nlocks, TYPE_LOCK, txn->locks) ||
	    !decode_entries(slot, le32_get(d.first_update), txn->nupdates, TYPE_UPDATE, txn->updates))
		return err_set(err, ERR_UNSUPPORTED, "unknown or damaged transaction entry");
	return 0;
}

void esxi_update_apply(const struct esxi_entry *update, uint8_t *block)
{
	for (uint32_t at = 0; at < update->bytes;) {
		const uint8_t *record = update->records + at;
		const uint32_t len = le32_at(record + 4);

		memcpy(block + le32_at(record), record + RECORD_HEADER, len);
		at += RECORD_HEADER + len;
	}
}
