/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Building SCSI commands. */
#include "blockio/scsi/scsi_cmd.h"

#include <string.h>

uint16_t sc_get16(const uint8_t *p)
{
	return (uint16_t)(p[0] << 8 | p[1]);
}

uint32_t sc_get32(const uint8_t *p)
{
	return (uint32_t)sc_get16(p) << 16 | sc_get16(p + 2);
}

uint64_t sc_get64(const uint8_t *p)
{
	return (uint64_t)sc_get32(p) << 32 | sc_get32(p + 4);
}

void sc_put16(uint8_t *p, uint16_t v)
{
	p[0] = (uint8_t)(v >> 8);
	p[1] = (uint8_t)v;
}

void sc_put32(uint8_t *p, uint32_t v)
{
	sc_put16(p, (uint16_t)(v >> 16));
	sc_put16(p + 2, (uint16_t)v);
}

void sc_put64(uint8_t *p, uint64_t v)
{
	sc_put32(p, (uint32_t)(v >> 32));
	sc_put32(p + 4, (uint32_t)v);
}

static void begin(struct sc_cmd *c, uint8_t opcode, unsigned cdb_len, enum sc_dir dir, uint32_t len)
{
	*c = (struct sc_cmd){ .cdb = { opcode }, .cdb_len = cdb_len, .dir = len ? dir : SC_NO_DATA,
			      .len = len };
}

void sc_data(struct sc_cmd *c, struct iovec *iov, void *buf)
{
	*iov = (struct iovec){ buf, c->len };
	c->iov = iov;
	c->iovcnt = 1;
}

void sc_test_unit_ready(struct sc_cmd *c)
{
	begin(c, 0x00, 6, SC_NO_DATA, 0);
}

void sc_inquiry(struct sc_cmd *c, int page, uint16_t len)
{
	begin(c, 0x12, 6, SC_IN, len);
	if (page >= 0) {
		c->cdb[1] = 1;
		c->cdb[2] = (uint8_t)page;
	}
	sc_put16(c->cdb + 3, len);
}

void sc_report_luns(struct sc_cmd *c, uint32_t len)
{
	begin(c, 0xa0, 12, SC_IN, len);
	sc_put32(c->cdb + 6, len);
}

void sc_read_capacity16(struct sc_cmd *c)
{
	begin(c, 0x9e, 16, SC_IN, 32);
	c->cdb[1] = 0x10;
	sc_put32(c->cdb + 10, 32);
}

/* All that is wanted is the header, with the write protect bit. */
void sc_mode_sense6(struct sc_cmd *c)
{
	begin(c, 0x1a, 6, SC_IN, 252);
	c->cdb[1] = 0x08;               /* no block descriptors */
	c->cdb[2] = 0x3f;               /* all pages */
	c->cdb[4] = 252;
}

static void range16(struct sc_cmd *c, uint64_t lba, uint32_t blocks)
{
	sc_put64(c->cdb + 2, lba);
	sc_put32(c->cdb + 10, blocks);
}

void sc_read16(struct sc_cmd *c, uint64_t lba, uint32_t blocks, uint32_t block_size)
{
	begin(c, 0x88, 16, SC_IN, blocks * block_size);
	range16(c, lba, blocks);
}

void sc_write16(struct sc_cmd *c, uint64_t lba, uint32_t blocks, uint32_t block_size, bool fua)
{
	begin(c, 0x8a, 16, SC_OUT, blocks * block_size);
	c->cdb[1] = fua ? 0x08 : 0;
	range16(c, lba, blocks);
}

void sc_mode_sense_caching(struct sc_cmd *c)
{
	begin(c, 0x1a, 6, SC_IN, 64);
	c->cdb[1] = 0x08;                       /* no block descriptors */
	c->cdb[2] = 0x08;
	c->cdb[4] = 64;
}

void sc_sync_cache10(struct sc_cmd *c)
{
	begin(c, 0x35, 10, SC_NO_DATA, 0);
}

void sc_sync_cache16(struct sc_cmd *c)
{
	begin(c, 0x91, 16, SC_NO_DATA, 0);      /* 0 blocks from 0: all */
}

void sc_compare_and_write(struct sc_cmd *c, uint64_t lba, uint8_t blocks, uint32_t block_size,
			  bool fua)
{
	begin(c, 0x89, 16, SC_OUT, 2 * blocks * block_size);
	c->cdb[1] = fua ? 0x08 : 0;
	sc_put64(c->cdb + 2, lba);
	c->cdb[13] = blocks;
}

void sc_write_same16(struct sc_cmd *c, uint64_t lba, uint32_t blocks, uint32_t block_size,
		     bool unmap)
{
	begin(c, 0x93, 16, SC_OUT, block_size);
	c->cdb[1] = unmap ? 0x08 : 0;
	range16(c, lba, blocks);
}

void sc_unmap(struct sc_cmd *c, uint64_t lba, uint32_t blocks, uint8_t param[SC_UNMAP_BYTES])
{
	begin(c, 0x42, 10, SC_OUT, SC_UNMAP_BYTES);
	sc_put16(c->cdb + 7, SC_UNMAP_BYTES);
	memset(param, 0, SC_UNMAP_BYTES);
	sc_put16(param, SC_UNMAP_BYTES - 2);
	sc_put16(param + 2, 16);
	sc_put64(param + 8, lba);
	sc_put32(param + 16, blocks);
}

/* An identification descriptor (E4h). */
static void copy_end(const struct sc_copy_end *e, uint8_t d[32])
{
	d[0] = 0xe4;
	d[4] = 1;                       /* binary */
	d[5] = 3;                       /* NAA, of the unit */
	d[7] = (uint8_t)e->naa_bytes;
	memcpy(d + 8, e->naa, e->naa_bytes);
	sc_put32(d + 28, e->block_size);        /* 24 bits */
}

void sc_extended_copy(struct sc_cmd *c, const struct sc_copy_end *from, const struct sc_copy_end *to,
		      uint16_t blocks, uint8_t id, uint8_t param[SC_COPY_BYTES])
{
	uint8_t *seg = param + 16 + 2 * 32;

	begin(c, 0x83, 16, SC_OUT, SC_COPY_BYTES);
	sc_put32(c->cdb + 10, SC_COPY_BYTES);
	memset(param, 0, SC_COPY_BYTES);
	param[0] = id;
	param[1] = id ? 0x10 : 0x18;    /* nobody will ask how far it is */
	sc_put16(param + 2, 2 * 32);
	sc_put32(param + 8, 28);
	copy_end(from, param + 16);
	copy_end(to, param + 16 + 32);
	seg[0] = 0x02;                  /* block to block */
	sc_put16(seg + 2, 24);
	sc_put16(seg + 6, 1);           /* the second one is where it goes */
	sc_put16(seg + 10, blocks);
	sc_put64(seg + 12, from->lba);
	sc_put64(seg + 20, to->lba);
}

void sc_copy_parameters(struct sc_cmd *c, uint32_t len)
{
	begin(c, 0x84, 16, SC_IN, len);
	c->cdb[1] = 3;
	sc_put32(c->cdb + 10, len);
}

void sc_reserve6(struct sc_cmd *c)
{
	begin(c, 0x16, 6, SC_NO_DATA, 0);
}

void sc_release6(struct sc_cmd *c)
{
	begin(c, 0x17, 6, SC_NO_DATA, 0);
}

void sc_pr_in(struct sc_cmd *c, enum sc_pr_in what, uint16_t len)
{
	begin(c, 0x5e, 10, SC_IN, len);
	c->cdb[1] = (uint8_t)what;
	sc_put16(c->cdb + 7, len);
}

void sc_pr_out(struct sc_cmd *c, enum sc_pr_out what, enum sc_pr_type type, uint64_t key,
	       uint64_t service_key, bool aptpl, uint8_t param[SC_PR_PARAM_BYTES])
{
	begin(c, 0x5f, 10, SC_OUT, SC_PR_PARAM_BYTES);
	c->cdb[1] = (uint8_t)what;
	/* registering: scope and type are reserved */
	if (what != SC_PR_REGISTER && what != SC_PR_REGISTER_IGNORE && what != SC_PR_CLEAR)
		c->cdb[2] = (uint8_t)type;
	sc_put32(c->cdb + 5, SC_PR_PARAM_BYTES);
	memset(param, 0, SC_PR_PARAM_BYTES);
	sc_put64(param, key);
	sc_put64(param + 8, service_key);
	param[20] = aptpl ? 1 : 0;
}

bool sc_changes_medium(const struct sc_cmd *c)
{
	return c->dir == SC_OUT && c->cdb[0] != 0x5f;   /* PERSISTENT RESERVE OUT */
}
