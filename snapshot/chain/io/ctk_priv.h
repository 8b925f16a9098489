/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The layout and the state of a CBT file, for ctk.c and ctk_open.c. */
#ifndef LUNETTE_SNAPSHOT_CTK_PRIV_H
#define LUNETTE_SNAPSHOT_CTK_PRIV_H

#include "common/le.h"
#include "snapshot/chain/io/ctk.h"
#include "snapshot/chain/io/ctk_log.h"

#define CTK_PAGE 4096u
#define CTK_TABLE_OFF (2u * CTK_PAGE)
#define CTK_INTENTS (CTK_PAGE * 8u)
#define CTK_BLOCKS_MAX ((uint64_t)1 << 22)
#define CTK_BLOCK_MIN 128u   /* sectors */
#define CTK_WRITE_PAGES 256u /* of marks, in one request */
#define CTK_SPAN_GROWTH 4u
#define CTK_SEQ_MAX 0x7fffffffu /* a file with a higher one is damaged */
#define CTK_NAMED_WITH_SUM 2u

struct ctk_hdr {
	uint8_t magic[8];
	le32 version; /* 2 */
	le32 block;   /* sectors that have one mark */
	le64 sectors; /* of the disk */
	le32 seq;     /* number of the last changes */
	le32 nids;
	le32 cid[2]; /* content ids that the disk may have: as it is, as it was */
	le32 named;  /* 0: what it holds now has no id; CTK_NAMED_WITH_SUM: the sum must exist */
	struct ctk_hdr_stamp {
		le32 version; /* 1; 0: none */
		le32 content, identity, home;
	} stamp;
	le32 salt;
	uint8_t id[CTK_IDS][16]; /* the last first; a torn write loses some, and makes none up */
};
static_assert(sizeof(struct ctk_hdr) == CTK_PAGE, "ctk_hdr");
static const uint8_t ctk_magic[8] = { 'L', 'n', 't', 'C', 'T', 'K', '\n', 0x1a };

/* Follows the marks.  Without it, a zeroed sector of them would look like unchanged blocks. */
struct ctk_sum {
	uint8_t magic[8];
	le32 version;	    /* 1 */
	le32 crc;	    /* of the marks */
	le32 trust_version; /* 1; 0: written by a release whose merges could hide changes */
	le32 trusted_seq;
	le32 log_crc; /* 0: none, as after a release without the log has written */
	uint8_t pad[484];
};

struct ctk {
	struct snap_file *f;
	uint8_t id[CTK_IDS][16];
	unsigned nids;
	uint32_t seq, cid[2], salt;
	struct ctk_hdr_stamp stamp;
	uint32_t block;
	uint64_t sectors, nblocks, area; /* area: blocks of an intent */
	uint8_t intent[CTK_PAGE];
	uint32_t merge_seq;   /* the lowest number for marks of the child being merged; 0: no merge */
	uint32_t trusted_seq; /* changes since an ID with a lower number may be missing; set by load() */
	uint32_t span;	      /* areas that the next intent covers, a power of two */
	bool unsaved;	      /* the header or the intents must be written before the disk is */
	uint8_t *mark;	      /* le32 each; NULL: not loaded */
	uint8_t *dirty;	      /* a bit for each page of marks */
	struct ctk_log *log;  /* loaded with the marks; may be NULL */
	bool write, advanced, changed, named, restamped, has_sum;
};

struct ctk_front {
	struct ctk_hdr h;
	uint8_t intent[CTK_PAGE];
};

void ctk_set_geometry(struct ctk *c, uint64_t sectors, uint32_t block);
uint32_t ctk_smallest_block(uint64_t sectors);
uint64_t ctk_marks_bytes(const struct ctk *c);
int ctk_write_header(struct ctk *c, struct err *err);
int ctk_write_front(struct ctk *c, struct err *err);
void ctk_set_all_intents(struct ctk *c);
int ctk_write_marks(struct ctk *c, struct err *err);

#endif
