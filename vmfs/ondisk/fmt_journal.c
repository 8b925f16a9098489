/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmfs/ondisk/fmt_journal.h"

#include "common/checked.h"
#include "common/crc.h"
#include "common/mutation.h"

#define HALF_MIN_BYTES (64u << 10)
#define JOURNAL_MAX_BYTES (64u << 20)

int jnl_layout_init(struct jnl_layout *l, uint64_t journal_bytes, uint32_t unit, struct err *err)
{
	const uint64_t fixed = JNL_ORPHAN_OFF + JNL_ORPHAN_BYTES;
	uint64_t half;

	if (unit != 512 && unit != 4096)
		return err_set(err, ERR_INVALID, "journal: sectors of %u bytes", unit);
	if (journal_bytes < fixed + 2 * HALF_MIN_BYTES || journal_bytes > JOURNAL_MAX_BYTES)
		return err_set(err, ERR_INVALID, "journal: %llu bytes, expected %llu to %u",
			       (unsigned long long)journal_bytes,
			       (unsigned long long)(fixed + 2 * HALF_MIN_BYTES), JOURNAL_MAX_BYTES);
	half = round_down((journal_bytes - fixed) / 2, 4096);
	l->unit = unit;
	l->orphan_off = JNL_ORPHAN_OFF;
	l->orphan_bytes = JNL_ORPHAN_BYTES;
	l->half_off[0] = (uint32_t)fixed;
	l->half_off[1] = (uint32_t)(fixed + half);
	l->half_bytes = (uint32_t)half;
	return 0;
}

/* With 512-byte sectors, the smallest journal that holds the largest transaction. */
#define SPARE_BYTES (336u << 10)
#define SPARE_STRIDE (1u << 20)

uint64_t jnl_spare_bytes(uint32_t unit)
{
	return unit == 512 ? SPARE_BYTES : 3 * SPARE_BYTES;
}

/* Each of the first three MiB holds the same number, after 4096 bytes.  The MiB of the FS descriptor comes first. */
uint64_t jnl_spare_voff(unsigned i, uint32_t unit)
{
	const uint64_t bytes = jnl_spare_bytes(unit), per_mib = SPARE_STRIDE / bytes;

	return i < 3 * per_mib ? (2 - i / per_mib) * SPARE_STRIDE + 4096 + i % per_mib * bytes : 0;
}

bool jnl_is_spare(uint64_t voff, uint32_t unit)
{
	for (unsigned i = 0; jnl_spare_voff(i, unit); i++)
		if (jnl_spare_voff(i, unit) == voff)
			return true;
	return false;
}

uint64_t jnl_bytes_at(uint64_t voff, uint32_t unit, uint64_t block_bytes)
{
	return jnl_is_spare(voff, unit) ? jnl_spare_bytes(unit) : block_bytes;
}

enum jnl_kind jnl_classify(const void *buf)
{
	const uint8_t *p = buf;

	if (le32_at(buf) == JNL_MAGIC)
		return JNL_OURS;
	for (size_t i = 0; i < JNL_HDR_BYTES; i++)
		if (p[i])
			return JNL_FOREIGN;
	return JNL_IDLE;
}

void jnl_hdr_encode(const struct jnl_hdr *h, void *buf)
{
	struct jnl_hdr_disk d = { 0 };

	d.magic = le32_of(JNL_MAGIC);
	d.version = le16_of(JNL_VERSION);
	d.bytes = le16_of(JNL_HDR_BYTES);
	d.volume = h->id.volume;
	d.slot_voff = le64_of(h->id.slot_voff);
	d.gen = le64_of(h->id.gen);
	d.owner = h->owner;
	d.voff = le64_of(h->voff);
	d.journal_bytes = le32_of((uint32_t)h->bytes);
	d.unit = le32_of(h->l.unit);
	d.orphan_off = le32_of(h->l.orphan_off);
	d.orphan_bytes = le32_of(h->l.orphan_bytes);
	d.half_off[0] = le32_of(h->l.half_off[0]);
	d.half_off[1] = le32_of(h->l.half_off[1]);
	d.half_bytes = le32_of(h->l.half_bytes);
	d.start_seq = le64_of(h->start_seq);
	d.crc = le32_of(crc32c(0, &d, offsetof(struct jnl_hdr_disk, crc)));
	memcpy(buf, &d, sizeof(d));
}

static int check_layout(const struct jnl_hdr_disk *d, uint64_t voff, uint64_t bytes,
			struct jnl_layout *l, struct err *err)
{
	struct jnl_layout want;
	int r;

	if (le64_get(d->voff) != voff || le32_get(d->journal_bytes) != bytes)
		return err_set(err, ERR_CORRUPT,
			       "journal at %#llx, %llu bytes: header says %#llx, %u bytes",
			       (unsigned long long)voff, (unsigned long long)bytes,
			       (unsigned long long)le64_get(d->voff), le32_get(d->journal_bytes));
	l->unit = le32_get(d->unit);
	l->orphan_off = le32_get(d->orphan_off);
	l->orphan_bytes = le32_get(d->orphan_bytes);
	l->half_off[0] = le32_get(d->half_off[0]);
	l->half_off[1] = le32_get(d->half_off[1]);
	l->half_bytes = le32_get(d->half_bytes);
	r = jnl_layout_init(&want, bytes, l->unit, NULL);
	if (r || l->orphan_off != want.orphan_off || l->orphan_bytes != want.orphan_bytes ||
	    l->half_off[0] != want.half_off[0] || l->half_off[1] != want.half_off[1] ||
	    l->half_bytes != want.half_bytes)
		return err_set(err, ERR_CORRUPT,
			       "journal at %#llx: layout unit %u, orphans %u+%u, halves %u %u of %u",
			       (unsigned long long)voff, l->unit, l->orphan_off, l->orphan_bytes,
			       l->half_off[0], l->half_off[1], l->half_bytes);
	return 0;
}

int jnl_hdr_decode(const void *buf, const struct jnl_id *id, uint64_t voff, uint64_t bytes,
		   struct jnl_hdr *h, struct err *err)
{
	struct jnl_hdr_disk d;
	uint32_t crc;

	memcpy(&d, buf, sizeof(d));
	memset(h, 0, sizeof(*h));
	if (le32_get(d.magic) != JNL_MAGIC)
		return err_set(err, ERR_BAD_MAGIC, "journal at %#llx: magic %#x, expected %#x",
			       (unsigned long long)voff, le32_get(d.magic), JNL_MAGIC);
	crc = crc32c(0, &d, offsetof(struct jnl_hdr_disk, crc));
	if (crc != le32_get(d.crc))
		return err_set(err, ERR_CORRUPT, "journal at %#llx: header checksum %#x, expected %#x",
			       (unsigned long long)voff, le32_get(d.crc), crc);
	if (le16_get(d.version) != JNL_VERSION || le16_get(d.bytes) != JNL_HDR_BYTES)
		return err_set(err, ERR_UNSUPPORTED, "journal at %#llx: version %u, expected %u",
			       (unsigned long long)voff, le16_get(d.version), JNL_VERSION);
	bytes = jnl_bytes_at(voff, le32_get(d.unit), bytes);
	h->id.volume = d.volume;
	h->id.slot_voff = le64_get(d.slot_voff);
	h->id.gen = le64_get(d.gen);
	h->owner = d.owner;
	h->voff = voff;
	h->bytes = bytes;
	h->start_seq = le64_get(d.start_seq);
	if (id && !vuuid_equal(&id->volume, &h->id.volume))
		return err_set(err, ERR_CORRUPT, "journal at %#llx: is of another volume",
			       (unsigned long long)voff);
	if (id && (id->slot_voff != h->id.slot_voff || id->gen != h->id.gen))
		return err_set(err, ERR_CORRUPT, "journal at %#llx: of slot %#llx generation %llu, "
			       "expected slot %#llx generation %llu", (unsigned long long)voff,
			       (unsigned long long)h->id.slot_voff, (unsigned long long)h->id.gen,
			       (unsigned long long)id->slot_voff, (unsigned long long)id->gen);
	return check_layout(&d, voff, bytes, &h->l, err);
}

size_t jnl_desc_bytes(uint32_t unit, size_t nguards, size_t nentries, size_t nrevokes)
{
	return (size_t)round_up(sizeof(struct jnl_desc_disk) +
				nguards * sizeof(struct jnl_guard_disk) +
				nentries * sizeof(struct jnl_entry_disk) +
				nrevokes * sizeof(struct jnl_revoke_disk), unit);
}

size_t jnl_batch_bytes(uint32_t unit, size_t nguards, size_t nentries, size_t nrevokes)
{
	return jnl_desc_bytes(unit, nguards, nentries, nrevokes) + (nentries + 1) * unit;
}

uint32_t jnl_crc(const struct jnl_id *id, const void *buf, size_t len)
{
	uint8_t seed[32];

	memcpy(seed, id->volume.b, 16);
	le64_put(seed + 16, id->slot_voff);
	le64_put(seed + 24, id->gen);
	return crc32c(crc32c(0, seed, sizeof(seed)), buf, len);
}

void jnl_desc_encode(const struct jnl_id *id, uint32_t unit, uint64_t seq,
		     const struct jnl_guard *guards, size_t nguards,
		     const struct jnl_entry *entries, size_t nentries,
		     const struct jnl_range *revokes, size_t nrevokes, void *buf)
{
	const size_t bytes = jnl_desc_bytes(unit, nguards, nentries, nrevokes);
	struct jnl_desc_disk d = { 0 };
	uint8_t *p = (uint8_t *)buf + sizeof(d);

	memset(buf, 0, bytes);
	d.magic = le32_of(JNL_BATCH_MAGIC);
	d.bytes = le32_of((uint32_t)bytes);
	d.seq = le64_of(seq);
	d.gen = le64_of(id->gen);
	d.slot_voff = le64_of(id->slot_voff);
	d.nguards = le32_of((uint32_t)nguards);
	d.nentries = le32_of((uint32_t)nentries);
	d.nrevokes = le32_of((uint32_t)nrevokes);
	d.unit = le32_of(unit);
	memcpy(buf, &d, sizeof(d));
	for (size_t i = 0; i < nguards; i++, p += sizeof(struct jnl_guard_disk)) {
		le64_put(p, guards[i].voff);
		le64_put(p + 8, guards[i].token);
		le32_put(p + 16, guards[i].type);
		le32_put(p + 20, guards[i].flags);
	}
	for (size_t i = 0; i < nentries; i++, p += sizeof(struct jnl_entry_disk)) {
		le64_put(p, entries[i].voff);
		le32_put(p + 8, entries[i].guard | (entries[i].lock ? JNL_ENTRY_LOCK : 0));
		le32_put(p + 12, entries[i].crc);
	}
	for (size_t i = 0; i < nrevokes; i++, p += sizeof(struct jnl_revoke_disk)) {
		le64_put(p, revokes[i].voff);
		le64_put(p + 8, revokes[i].len);
	}
	le32_put((uint8_t *)buf + offsetof(struct jnl_desc_disk, crc), jnl_crc(id, buf, bytes));
}

void jnl_commit_encode(const struct jnl_id *id, uint32_t unit, uint64_t seq, size_t nentries,
		       uint32_t crc_all, void *buf)
{
	struct jnl_commit_disk d = { 0 };

	d.magic = le32_of(JNL_COMMIT_MAGIC);
	d.nentries = le32_of((uint32_t)nentries);
	d.seq = le64_of(seq);
	d.gen = le64_of(id->gen);
	d.crc_all = le32_of(crc_all);
	d.crc = le32_of(crc32c(0, &d, offsetof(struct jnl_commit_disk, crc)));
	memset(buf, 0, unit);
	memcpy(buf, &d, sizeof(d));
}

void jnl_batch_guard(const struct jnl_batch *b, uint32_t i, struct jnl_guard *g)
{
	const uint8_t *p = b->guards + (size_t)i * sizeof(struct jnl_guard_disk);

	*g = (struct jnl_guard){ .voff = le64_at(p), .token = le64_at(p + 8),
				 .type = le32_at(p + 16), .flags = le32_at(p + 20) };
}

void jnl_batch_entry(const struct jnl_batch *b, uint32_t i, struct jnl_entry *e)
{
	const uint8_t *p = b->entries + (size_t)i * sizeof(struct jnl_entry_disk);

	*e = (struct jnl_entry){ .voff = le64_at(p), .guard = le32_at(p + 8),
				 .crc = le32_at(p + 12) };
	if (e->guard != JNL_GUARD_SELF) {
		e->lock = e->guard & JNL_ENTRY_LOCK;
		e->guard &= ~JNL_ENTRY_LOCK;
	}
}

void jnl_batch_revoke(const struct jnl_batch *b, uint32_t i, struct jnl_range *r)
{
	const uint8_t *p = b->revokes + (size_t)i * sizeof(struct jnl_revoke_disk);

	*r = (struct jnl_range){ .voff = le64_at(p), .len = le64_at(p + 8) };
}

/* Descriptor of a batch: identity, counts that fit into the half, checksum. */
static bool desc_ok(const struct jnl_hdr *h, const uint8_t *half, struct jnl_batch *b,
		    size_t *desc_bytes)
{
	const uint64_t room = h->l.half_bytes;
	struct jnl_desc_disk d;
	uint8_t zero[4] = { 0 };
	const size_t crc_at = offsetof(struct jnl_desc_disk, crc);
	uint32_t crc;

	memcpy(&d, half, sizeof(d));
	b->unit = h->l.unit;
	b->seq = le64_get(d.seq);
	b->nguards = le32_get(d.nguards);
	b->nentries = le32_get(d.nentries);
	b->nrevokes = le32_get(d.nrevokes);
	if (le32_get(d.magic) != JNL_BATCH_MAGIC || le64_get(d.gen) != h->id.gen ||
	    le64_get(d.slot_voff) != h->id.slot_voff || le32_get(d.unit) != h->l.unit ||
	    b->seq < h->start_seq || b->nguards > room || b->nentries > room ||
	    b->nrevokes > room ||
	    jnl_batch_bytes(b->unit, b->nguards, b->nentries, b->nrevokes) > room)
		return false;
	*desc_bytes = jnl_desc_bytes(b->unit, b->nguards, b->nentries, b->nrevokes);
	if (le32_get(d.bytes) != *desc_bytes)
		return false;
	crc = jnl_crc(&h->id, half, crc_at);
	crc = crc32c(crc, zero, 4);
	crc = crc32c(crc, half + crc_at + 4, *desc_bytes - crc_at - 4);
	return crc == le32_get(d.crc);
}

static bool commit_ok(const struct jnl_hdr *h, const uint8_t *half, size_t images_end,
		      const struct jnl_batch *b)
{
	struct jnl_commit_disk c;

	memcpy(&c, half + images_end, sizeof(c));
	return le32_get(c.magic) == JNL_COMMIT_MAGIC && le64_get(c.seq) == b->seq &&
	       le64_get(c.gen) == h->id.gen && le32_get(c.nentries) == b->nentries &&
	       le32_get(c.crc) == crc32c(0, &c, offsetof(struct jnl_commit_disk, crc)) &&
	       (le32_get(c.crc_all) == jnl_crc(&h->id, half, images_end) || MUTATED(NO_CRC));
}

bool jnl_batch_decode(const struct jnl_hdr *h, const void *half, struct jnl_batch *b)
{
	const uint8_t *p = half;
	struct jnl_entry e;
	size_t desc;

	memset(b, 0, sizeof(*b));
	if (!desc_ok(h, p, b, &desc))
		return false;
	b->guards = p + sizeof(struct jnl_desc_disk);
	b->entries = b->guards + b->nguards * sizeof(struct jnl_guard_disk);
	b->revokes = b->entries + b->nentries * sizeof(struct jnl_entry_disk);
	b->images = p + desc;
	if (!commit_ok(h, p, desc + (size_t)b->nentries * b->unit, b))
		return false;
	for (uint32_t i = 0; i < b->nentries; i++) {
		jnl_batch_entry(b, i, &e);
		if ((e.guard != JNL_GUARD_SELF && e.guard >= b->nguards) || e.voff % b->unit ||
		    (e.crc != crc32c(0, jnl_batch_image(b, i), b->unit) && !MUTATED(NO_CRC)))
			return false;
	}
	return true;
}

int jnl_orphan_decode(const struct jnl_id *id, const void *buf, uint64_t voff,
		      struct jnl_orphan_rec *rec, struct err *err)
{
	struct jnl_orphan_rec_disk d;
	uint32_t crc;

	memcpy(&d, buf, sizeof(d));
	memset(rec, 0, sizeof(*rec));
	if (jnl_classify(buf) == JNL_IDLE)      /* a clean stop was under way */
		return 0;
	if (le32_get(d.magic) != JNL_ORPHAN_MAGIC)
		return err_set(err, ERR_BAD_MAGIC, "orphan record at %#llx: magic %#x, expected %#x",
			       (unsigned long long)voff, le32_get(d.magic), JNL_ORPHAN_MAGIC);
	crc = le32_get(d.crc);
	d.crc = le32_of(0);
	if (crc != jnl_crc(id, &d, sizeof(d)))
		return err_set(err, ERR_CORRUPT, "orphan record at %#llx: checksum %#x, expected %#x",
			       (unsigned long long)voff, crc, jnl_crc(id, &d, sizeof(d)));
	rec->count = le32_get(d.count);
	if (le64_get(d.gen) != id->gen || le64_get(d.slot_voff) != id->slot_voff ||
	    rec->count > JNL_ORPHANS_PER_REC)
		return err_set(err, ERR_CORRUPT, "orphan record at %#llx: slot %#llx, generation "
			       "%llu, %u orphans", (unsigned long long)voff,
			       (unsigned long long)le64_get(d.slot_voff),
			       (unsigned long long)le64_get(d.gen), rec->count);
	for (uint32_t i = 0; i < rec->count; i++) {
		rec->orphan[i].fd_addr = le32_get(d.orphan[i].fd_addr);
		rec->orphan[i].generation = le32_get(d.orphan[i].generation);
	}
	return 0;
}

void jnl_orphan_encode(const struct jnl_id *id, const struct jnl_orphan_rec *rec, void *buf)
{
	struct jnl_orphan_rec_disk d = { 0 };

	d.magic = le32_of(JNL_ORPHAN_MAGIC);
	d.gen = le64_of(id->gen);
	d.slot_voff = le64_of(id->slot_voff);
	d.count = le32_of(rec->count);
	for (uint32_t i = 0; i < rec->count; i++) {
		d.orphan[i].fd_addr = le32_of(rec->orphan[i].fd_addr);
		d.orphan[i].generation = le32_of(rec->orphan[i].generation);
	}
	d.crc = le32_of(jnl_crc(id, &d, sizeof(d)));
	memcpy(buf, &d, sizeof(d));
}
