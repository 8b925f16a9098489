/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* COWD, the delta of ESX up to 2 TB.  Source: format/vmdk.md 4, read by qemu. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "common/le.h"
#include "common/mem.h"
#include "snapshot/vmdk/sparse/sparse_cowd.h"

#define COWD_HDR_BYTES 2048u
#define COWD_PER_TABLE 4096u
#define COWD_LIMIT ((uint64_t)VMDK_SECTOR << 32)        /* sector numbers have 32 bits */
#define COWD_GROW ((uint64_t)16 << 20)  /* files grow in steps, counted from header and directory */
#define COWD_MAX_GRAIN 2048u            /* sectors */
#define COWD_STRICT "Lunette 1: swept from sector "

struct cowd_hdr {
	uint8_t magic[4];               /* "COWD" */
	le32 version;                   /* 1 */
	le32 flags;                     /* 3 */
	le32 sectors;                   /* of the disk */
	le32 grain;                     /* sectors */
	le32 dir_sector;
	le32 dir_entries;
	le32 free_sector;               /* next to hand out */
	uint8_t legacy[1092];           /* parent, name, generations */
	char description[512];          /* unused by ESXi; COWD_STRICT and a sector */
	le32 saved_generation;
	uint8_t reserved[8];
	le32 unclean;                   /* open for writing */
	uint8_t pad[396];
};
_Static_assert(sizeof(struct cowd_hdr) == COWD_HDR_BYTES, "cowd_hdr");
_Static_assert(offsetof(struct cowd_hdr, saved_generation) == 1636, "saved_generation");
_Static_assert(offsetof(struct cowd_hdr, unclean) == 1648, "unclean");

enum { FILE_BYTES, FIRST_BYTES };       /* priv: length of the file; of an empty one */

static int get(const struct sparse *s, const uint8_t *e, enum ext_kind *kind, uint64_t *place,
	       struct err *err)
{
	uint32_t v = le32_at(e);

	(void)s;
	(void)err;
	*kind = v ? EXT_DATA : EXT_ABSENT;
	*place = (uint64_t)v * VMDK_SECTOR;
	return 0;
}

static void set(const struct sparse *s, uint8_t *e, uint64_t place)
{
	(void)s;
	le32_put(e, (uint32_t)(place / VMDK_SECTOR));
}

/* The file is long enough for what is handed out. */
static int take_bytes(struct sparse *s, uint64_t bytes, uint64_t *place, struct err *err)
{
	uint64_t want;
	int r = sparse_take_at_end(s, bytes, COWD_LIMIT, place, err);

	if (r || s->free <= s->priv[FILE_BYTES])
		return r;
	want = s->priv[FIRST_BYTES] + round_up(s->free - s->priv[FIRST_BYTES], COWD_GROW);
	r = sf_truncate(s->e.file, want, err);
	if (!r)
		s->priv[FILE_BYTES] = want;
	return r;
}

static int take(struct sparse *s, uint64_t grain, const uint8_t *e, uint64_t *place, struct err *err)
{
	(void)grain;
	(void)e;
	return take_bytes(s, sparse_grain_bytes(s), place, err);
}

static int take_table(struct sparse *s, uint64_t *off, struct err *err)
{
	return take_bytes(s, COWD_PER_TABLE * 4, off, err);
}

static int dir_get(const struct sparse *s, const uint8_t *e, uint64_t *off, struct err *err)
{
	(void)s;
	*off = (uint64_t)le32_at(e) * VMDK_SECTOR;
	return *off && *off < s->data_lo ?
	       err_set(err, ERR_CORRUPT, "table at %llu, in front of the data",
		       (unsigned long long)*off) : 0;
}

/* priv_ptr is the header as it was last written. */
static int put_header(struct sparse *s, bool unclean, struct err *err)
{
	struct cowd_hdr *h = s->priv_ptr;

	h->free_sector = le32_of((uint32_t)(s->sure / VMDK_SECTOR));
	if (s->strict_from == UINT64_MAX && !h->description[0]) {
		s->strict_from = s->free;
		snprintf(h->description, sizeof(h->description), COWD_STRICT "%" PRIu64, s->free / VMDK_SECTOR);
	}
	h->unclean = le32_of(unclean);
	return sf_write(s->e.file, h, sizeof(*h), 0, err);
}

static void fini(struct sparse *s)
{
	mem_free(s->priv_ptr);
}

static int begin_write(struct sparse *s, struct err *err)
{
	int r = put_header(s, true, err);

	return r ? r : sf_flush(s->e.file, err);
}

static int write_sure(struct sparse *s, struct err *err)
{
	return put_header(s, true, err);
}

static int end_write(struct sparse *s, struct err *err)
{
	return put_header(s, false, err);
}

static const struct sparse_fmt cowd = {
	.name = "COWD", .entry_bytes = 4, .get = get, .set = set, .take = take, .fini = fini,
	.take_table = take_table, .dir_set = set, .dir_get = dir_get, .begin_write = begin_write,
	.write_sure = write_sure, .end_write = end_write, .sweep = cowd_sweep, .compare = cowd_compare,
};

static int check_header(const struct cowd_hdr *h, const struct vmdk_extent *x, struct err *err)
{
	uint32_t grain = le32_get(h->grain), sectors = le32_get(h->sectors);

	if (memcmp(h->magic, "COWD", 4) != 0)
		return err_set(err, ERR_BAD_MAGIC, "COWD header: wrong magic");
	if (le32_get(h->version) != 1)
		return err_set(err, ERR_UNSUPPORTED, "COWD header: version %u, expected 1",
			       le32_get(h->version));
	if (!is_pow2(grain) || grain > COWD_MAX_GRAIN)
		return err_set(err, ERR_CORRUPT, "COWD header: grains of %u sectors", grain);
	if (sectors != x->sectors)
		return err_set(err, ERR_CORRUPT, "COWD header: %u sectors, the descriptor says %llu",
			       sectors, (unsigned long long)x->sectors);
	if (le32_get(h->dir_entries) < div_up(sectors, (uint64_t)grain * COWD_PER_TABLE))
		return err_set(err, ERR_CORRUPT, "COWD header: directory of %u entries for %u sectors",
			       le32_get(h->dir_entries), sectors);
	if (le32_get(h->dir_sector) < COWD_HDR_BYTES / VMDK_SECTOR)
		return err_set(err, ERR_CORRUPT, "COWD header: directory at sector %u",
			       le32_get(h->dir_sector));
	return 0;
}

static uint64_t data_begins(const struct cowd_hdr *h)
{
	return ((uint64_t)le32_get(h->dir_sector) +
		div_up((uint64_t)le32_get(h->dir_entries) * 4, VMDK_SECTOR)) * VMDK_SECTOR;
}

static void header_init(struct cowd_hdr *h, uint64_t sectors)
{
	*h = (struct cowd_hdr){ .magic = { 'C', 'O', 'W', 'D' } };
	h->version = le32_of(1);
	h->flags = le32_of(3);
	h->sectors = le32_of((uint32_t)sectors);
	h->grain = le32_of(1);
	h->dir_sector = le32_of(COWD_HDR_BYTES / VMDK_SECTOR);
	h->dir_entries = le32_of((uint32_t)div_up(sectors, COWD_PER_TABLE));
	h->free_sector = le32_of((uint32_t)(data_begins(h) / VMDK_SECTOR));
}

static uint64_t strict_from(struct cowd_hdr *h)
{
	h->description[sizeof(h->description) - 1] = '\0';
	if (strncmp(h->description, COWD_STRICT, strlen(COWD_STRICT)) != 0)
		return UINT64_MAX;
	return strtoull(h->description + strlen(COWD_STRICT), NULL, 10) * VMDK_SECTOR;
}

/* The header may lag behind, or have been left behind. */
static int find_free(struct sparse *s, struct err *err)
{
	const bool beyond = s->sure > round_up(s->priv[FILE_BYTES], VMDK_SECTOR);
	int r = s->leaky || beyond ? sparse_find_end(s, &s->free, err) : 0;

	s->sure = beyond ? s->free : s->sure;
	s->free = max_u64(s->free, s->sure);
	s->leaky = s->leaky || beyond;
	return r;
}

int ext_cowd_open(struct snap_file *file, const struct vmdk_extent *x, unsigned flags, struct ext **e,
		  struct err *err)
{
	const bool write = flags & EXT_WRITE;
	struct cowd_hdr h = { .magic = { 0 } };
	struct sparse *s;
	bool assumed;
	int r = sf_read(file, &h, sizeof(h), 0, err);

	if (!r)
		r = check_header(&h, x, err);
	assumed = flags & EXT_SALVAGE && copier_is_bad_data(r) && memcmp(h.magic, "COWD", 4) != 0 && x->sectors <= UINT32_MAX;
	if (assumed) {
		header_init(&h, x->sectors);
		h.free_sector = le32_of(0);
		r = 0;
	}
	if (r)
		return r;
	s = mem_zalloc(sizeof(*s));
	if (!s)
		return err_set(err, ERR_NOMEM, "extent");
	s->e = (struct ext){ .ops = &sparse_ops, .file = file, .sectors = x->sectors,
			     .grain = le32_get(h.grain), .write = write };
	s->fmt = &cowd;
	s->priv_ptr = mem_alloc(sizeof(h));
	if (!s->priv_ptr) {
		sparse_fini(s);
		return err_set(err, ERR_NOMEM, "extent");
	}
	memcpy(s->priv_ptr, &h, sizeof(h));
	s->per_table = COWD_PER_TABLE;
	s->dir_off = (uint64_t)le32_get(h.dir_sector) * VMDK_SECTOR;
	s->data_lo = data_begins(&h);
	s->priv[FIRST_BYTES] = round_up(s->data_lo, 4096);
	s->salvage = flags & EXT_SALVAGE;
	s->assumed = assumed;
	s->free = (uint64_t)le32_get(h.free_sector) * VMDK_SECTOR;
	s->leaky = le32_get(h.unclean) || s->free < s->data_lo;
	s->sure = max_u64(s->free, s->data_lo);
	s->place_limit = s->sure + (s->leaky ? COWD_GROW : 0);
	s->strict_from = strict_from(&h);
	r = sf_size(file, &s->priv[FILE_BYTES], err);
	if (!r)
		r = sparse_init(s, err);
	if (!r && write)
		r = find_free(s, err);
	if (r) {
		sparse_fini(s);
		return r;
	}
	*e = &s->e;
	return 0;
}

int ext_cowd_make(struct snap_file *file, uint64_t sectors, struct err *err)
{
	struct cowd_hdr h;
	int r;

	if (sectors > COWD_LIMIT / VMDK_SECTOR - sectors / 128 - 65536 || !sectors)
		return err_set(err, ERR_TOO_BIG, "a COWD extent can't hold %llu sectors",
			       (unsigned long long)sectors);
	header_init(&h, sectors);
	r = sf_truncate(file, round_up(data_begins(&h), 4096), err);
	return r ? r : sf_write(file, &h, sizeof(h), 0, err);
}

int ext_cowd_capacity(struct snap_file *file, uint64_t *sectors, struct err *err)
{
	struct cowd_hdr h;
	int r = sf_read(file, &h, sizeof(h), 0, err);

	if (r)
		return r;
	*sectors = le32_get(h.sectors);
	return memcmp(h.magic, "COWD", 4) != 0 ? err_set(err, ERR_BAD_MAGIC, "no COWD header") : 0;
}
