/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The commands with which the gate checks that a LUN is still the one that was opened. */
#include <string.h>

#include "blockio/scsi/scsi_lun.h"

#define PAGE_BYTES 1024

/* SC_RUN_ONCE gives the command a heartbeat's short timeout, because heartbeats wait for it. */
static int query(struct sc_lun *lun, struct sc_cmd *c, uint8_t *buf, const char *what, struct err *err)
{
	struct iovec iov;
	int r;

	sc_data(c, &iov, buf);
	r = sc_lun_run(lun, c, SC_RUN_ONCE, NULL);
	if (r == -EBADE && !lun->key) /* another host's SCSI-2 reservation */
		r = -EBUSY;
	return r ? err_sys(err, -r, "%s", what) : 0;
}

int sc_lun_compare_wwid(const struct sc_lun *lun, const uint8_t *page, size_t bytes, struct err *err)
{
	char wwid[sizeof(lun->wwid)];

	if (sc_wwid_parse(page, bytes, wwid, sizeof(wwid)))
		return err_set(err, ERR_IO, "INQUIRY: the LUN reports no identifier");
	if (strcmp(wwid, lun->wwid) != 0)
		return err_set(err, ERR_GONE,
			       "the array presents %s instead of %s; correct its LUN mapping and mount again", wwid,
			       lun->wwid);
	return 0;
}

static int verify_wwid(struct sc_lun *lun, struct err *err)
{
	uint8_t buf[PAGE_BYTES] = { 0 };
	struct sc_cmd c;
	int r;

	sc_inquiry(&c, 0x83, sizeof(buf));
	r = query(lun, &c, buf, "INQUIRY", err);
	return r ? r : sc_lun_compare_wwid(lun, buf, c.moved, err);
}

int sc_lun_verify(void *ctx, uint64_t bytes, struct bio_gate_cache *cache, struct err *err)
{
	struct sc_lun *lun = ctx;
	uint8_t buf[PAGE_BYTES] = { 0 };
	struct sc_capacity cap;
	struct sc_cmd c;
	int r;

	sc_read_capacity16(&c); /* first, because INQUIRY reports no unit attentions */
	r = query(lun, &c, buf, "READ CAPACITY(16)", err);
	if (!r && lun->wwid[0])
		r = verify_wwid(lun, err);
	if (r)
		return r;
	if (sc_capacity_parse(buf, c.moved, &cap))
		return err_set(err, ERR_IO, "READ CAPACITY(16): invalid response");
	if (cap.block_size != lun->cap.block_size || cap.blocks * cap.block_size < bytes)
		return err_set(err, ERR_GONE,
			       "the LUN now has %llu blocks of %u bytes, but had %llu of %u; restore its size "
			       "and mount again",
			       (unsigned long long)cap.blocks, cap.block_size,
			       (unsigned long long)(bytes / lun->cap.block_size), lun->cap.block_size);
	if (cache->is_volatile)
		return 0;
	r = sc_lun_read_caching(lun);
	if (r)
		return err_sys(err, -r, "MODE SENSE");
	cache->is_volatile = !lun->write_through;
	return 0;
}
