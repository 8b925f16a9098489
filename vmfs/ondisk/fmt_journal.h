/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The journal block (doc/format/journal.md): header, orphan table, two halves with one batch each.
 * Pure codecs: no I/O, no allocation.  Everything decoded is hostile until checked here.
 */
#ifndef LUNETTE_VMFS_FMT_JOURNAL_H
#define LUNETTE_VMFS_FMT_JOURNAL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/err.h"
#include "common/le.h"
#include "common/uuid.h"

#define JNL_MAGIC 0x4A4E554Cu           /* "LUNJ" on disk: header */
#define JNL_BATCH_MAGIC 0x424E554Cu     /* "LUNB": descriptor */
#define JNL_COMMIT_MAGIC 0x434E554Cu    /* "LUNC": commit record */
#define JNL_ORPHAN_MAGIC 0x4F4E554Cu    /* "LUNO": orphan record */
#define JNL_VERSION 1u
#define JNL_HDR_BYTES 512u
#define JNL_ORPHAN_OFF 4096u
#define JNL_ORPHAN_BYTES 32768u
#define JNL_ORPHAN_REC_BYTES 512u
#define JNL_ORPHANS_PER_REC 60u
#define JNL_GUARD_SELF UINT32_MAX       /* entry of the journal block itself: no lock */

struct jnl_hdr_disk {
	le32 magic;                     /* 0x00 JNL_MAGIC */
	le16 version;                   /* 0x04 JNL_VERSION */
	le16 bytes;                     /* 0x06 512 */
	struct vuuid volume;            /* 0x08 */
	le64 slot_voff;                 /* 0x18 heartbeat slot of the owner */
	le64 gen;                       /* 0x20 its generation */
	struct vuuid owner;             /* 0x28 host UUID */
	le64 voff;                      /* 0x38 own volume offset */
	le32 journal_bytes;             /* 0x40 */
	le32 unit;                      /* 0x44 sector: 512 or 4096 */
	le32 orphan_off;                /* 0x48 */
	le32 orphan_bytes;              /* 0x4C */
	le32 half_off[2];               /* 0x50 */
	le32 half_bytes;                /* 0x58 */
	uint8_t zero_5c[4];
	le64 start_seq;                 /* 0x60 of the first batch */
	uint8_t zero_68[404];
	le32 crc;                       /* 0x1FC CRC-32C of what is before it */
};
_Static_assert(offsetof(struct jnl_hdr_disk, slot_voff) == 0x18, "jnl slot");
_Static_assert(offsetof(struct jnl_hdr_disk, voff) == 0x38, "jnl voff");
_Static_assert(offsetof(struct jnl_hdr_disk, start_seq) == 0x60, "jnl start_seq");
_Static_assert(offsetof(struct jnl_hdr_disk, crc) == 0x1FC, "jnl crc");
_Static_assert(sizeof(struct jnl_hdr_disk) == JNL_HDR_BYTES, "jnl header");

struct jnl_desc_disk {
	le32 magic;                     /* 0x00 JNL_BATCH_MAGIC */
	le32 bytes;                     /* 0x04 of the descriptor, a multiple of the unit */
	le64 seq;                       /* 0x08 */
	le64 gen;                       /* 0x10 */
	le64 slot_voff;                 /* 0x18 */
	le32 nguards;                   /* 0x20 */
	le32 nentries;                  /* 0x24 */
	le32 nrevokes;                  /* 0x28 */
	le32 unit;                      /* 0x2C */
	le32 crc;                       /* 0x30 see jnl_crc(), this field zero */
	uint8_t zero[12];
};                                      /* then guards, entries, revokes, zeroes */
_Static_assert(sizeof(struct jnl_desc_disk) == 64, "jnl descriptor");

struct jnl_guard_disk { le64 voff; le64 token; le32 type; le32 flags; };
struct jnl_entry_disk { le64 voff; le32 guard; le32 crc; };
struct jnl_revoke_disk { le64 voff; le64 len; };
_Static_assert(sizeof(struct jnl_guard_disk) == 24, "jnl guard");
_Static_assert(sizeof(struct jnl_entry_disk) == 16, "jnl entry");
_Static_assert(sizeof(struct jnl_revoke_disk) == 16, "jnl revoke");

struct jnl_commit_disk {
	le32 magic;                     /* 0x00 JNL_COMMIT_MAGIC */
	le32 nentries;                  /* 0x04 */
	le64 seq;                       /* 0x08 */
	le64 gen;                       /* 0x10 */
	le32 crc_all;                   /* 0x18 of descriptor and images */
	le32 crc;                       /* 0x1C of the 28 bytes before it */
};
_Static_assert(sizeof(struct jnl_commit_disk) == 32, "jnl commit");

struct jnl_orphan_rec_disk {
	le32 magic;                     /* 0x00 JNL_ORPHAN_MAGIC */
	le32 crc;                       /* 0x04 of the record, this field zero */
	le64 gen;                       /* 0x08 */
	le64 slot_voff;                 /* 0x10 */
	le32 count;                     /* 0x18 */
	uint8_t zero[4];
	struct { le32 fd_addr; le32 generation; } orphan[JNL_ORPHANS_PER_REC];  /* 0x20 */
};
_Static_assert(sizeof(struct jnl_orphan_rec_disk) == JNL_ORPHAN_REC_BYTES, "jnl orphan record");

/* Whose journal: part of every checksum, so that nothing stale or copied validates. */
struct jnl_id {
	struct vuuid volume;
	uint64_t slot_voff, gen;
};

struct jnl_layout {
	uint32_t unit;
	uint32_t orphan_off, orphan_bytes;
	uint32_t half_off[2], half_bytes;
};
/* @unit: 512 or 4096.  -EINVAL: the block is too small or too big for a journal. */
int jnl_layout_init(struct jnl_layout *l, uint64_t journal_bytes, uint32_t unit, struct err *err);

/* Spare journals: fixed areas around the FS descriptor, for hosts that find no free block (journal.md 1.5).
 * Returns the volume offset of spare @i on a device with sectors of @unit bytes, or 0 after the last one. */
uint64_t jnl_spare_voff(unsigned i, uint32_t unit);
uint64_t jnl_spare_bytes(uint32_t unit);
bool jnl_is_spare(uint64_t voff, uint32_t unit);
/* Size of the journal at @voff: that of a spare, or else @block_bytes. */
uint64_t jnl_bytes_at(uint64_t voff, uint32_t unit, uint64_t block_bytes);

struct jnl_hdr {
	struct jnl_id id;
	struct vuuid owner;
	uint64_t voff, bytes;
	struct jnl_layout l;
	uint64_t start_seq;
};
enum jnl_kind { JNL_IDLE, JNL_OURS, JNL_FOREIGN };
/* What the first sector (JNL_HDR_BYTES) says: all zero, our magic, anything else. */
enum jnl_kind jnl_classify(const void *buf);
void jnl_hdr_encode(const struct jnl_hdr *h, void *buf);
/* @id, @voff, @bytes: what the header must say, but a spare has its own size; @id NULL: any. */
int jnl_hdr_decode(const void *buf, const struct jnl_id *id, uint64_t voff, uint64_t bytes,
		   struct jnl_hdr *h, struct err *err);

#define JNL_GUARD_NEW 1u        /* the lock comes with this batch: one of its entries, marked as lock */
struct jnl_guard { uint64_t voff, token; uint32_t type, flags; };
#define JNL_ENTRY_LOCK 0x80000000u      /* in the guard's number on disk (but JNL_GUARD_SELF) */
struct jnl_entry {
	uint64_t voff;
	uint32_t guard, crc;
	bool lock;                      /* lock sector of a new object, held: replay writes it only
	                                   over something older */
};
struct jnl_range { uint64_t voff, len; };

/* Sizes for these counts, whole units; batch: descriptor, images, commit record. */
size_t jnl_desc_bytes(uint32_t unit, size_t nguards, size_t nentries, size_t nrevokes);
size_t jnl_batch_bytes(uint32_t unit, size_t nguards, size_t nentries, size_t nrevokes);
/* CRC-32C of the id, then @buf; chain further buffers with crc32c(). */
uint32_t jnl_crc(const struct jnl_id *id, const void *buf, size_t len);
/* @buf: jnl_desc_bytes() long. */
void jnl_desc_encode(const struct jnl_id *id, uint32_t unit, uint64_t seq,
		     const struct jnl_guard *guards, size_t nguards,
		     const struct jnl_entry *entries, size_t nentries,
		     const struct jnl_range *revokes, size_t nrevokes, void *buf);
/* @buf: one unit; @crc_all: of the descriptor and the images. */
void jnl_commit_encode(const struct jnl_id *id, uint32_t unit, uint64_t seq, size_t nentries,
		       uint32_t crc_all, void *buf);

struct jnl_batch {
	uint64_t seq;
	uint32_t nguards, nentries, nrevokes, unit;
	const uint8_t *guards, *entries, *revokes, *images;     /* in the buffer decoded */
};
/* The batch in a half.  True: whole and of this journal; its tables may be used, their volume
 * offsets are still unchecked, guard numbers and alignments are checked. */
bool jnl_batch_decode(const struct jnl_hdr *h, const void *half, struct jnl_batch *b);
void jnl_batch_guard(const struct jnl_batch *b, uint32_t i, struct jnl_guard *g);
void jnl_batch_entry(const struct jnl_batch *b, uint32_t i, struct jnl_entry *e);
void jnl_batch_revoke(const struct jnl_batch *b, uint32_t i, struct jnl_range *r);
static inline const void *jnl_batch_image(const struct jnl_batch *b, uint32_t i)
{
	return b->images + (size_t)i * b->unit;
}

struct jnl_orphan_rec {
	uint32_t count;
	struct { uint32_t fd_addr, generation; } orphan[JNL_ORPHANS_PER_REC];
};
/* @voff: for messages. */
int jnl_orphan_decode(const struct jnl_id *id, const void *buf, uint64_t voff,
		      struct jnl_orphan_rec *rec, struct err *err);
void jnl_orphan_encode(const struct jnl_id *id, const struct jnl_orphan_rec *rec, void *buf);

#endif
