/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Requests as SCSI commands. */
#include <semaphore.h>
#include <string.h>

#include "blockio/iscsi/eng_iscsi.h"
#include "common/checked.h"

#define ZERO_CHUNK 65536
static char zero_chunk[ZERO_CHUNK];     /* never written */

static void finish(struct ireq *ir, int result)
{
	ir->result = result;
	ir->ended(ir);
}

/* The buffers from byte @done of the request on, as much as goes into one command. */
static uint32_t slice(struct ireq *ir)
{
	const struct bio_req *req = ir->req;
	uint64_t skip = ir->done;
	uint32_t got = 0;
	int n = 0;

	for (int i = 0; i < req->iovcnt && n < ICMD_IOV && got < ir->d->max_bytes; i++) {
		uint64_t len = req->iov[i].iov_len;

		if (skip >= len) {
			skip -= len;
			continue;
		}
		len = min_u64(len - skip, ir->d->max_bytes - got);
		ir->iov[n++] = (struct iovec){ (char *)req->iov[i].iov_base + skip, (size_t)len };
		got += (uint32_t)len;
		skip = 0;
	}
	ir->c.sc.iovcnt = n;
	return got;
}

static uint32_t zero_slice(struct ireq *ir)
{
	uint64_t left = min_u64(ir->req->len - ir->done, ir->d->max_bytes);
	uint32_t got = 0;
	int n = 0;

	while (left && n < ICMD_IOV) {
		const size_t len = (size_t)min_u64(left, ZERO_CHUNK);

		ir->iov[n++] = (struct iovec){ zero_chunk, len };
		got += (uint32_t)len;
		left -= len;
	}
	ir->c.sc.iovcnt = n;
	return got;
}

/* One block is the data of a WRITE SAME; units may be larger than a chunk of zeroes: not here. */
static void same(struct ireq *ir, uint64_t lba, uint32_t blocks, bool unmap)
{
	const uint32_t bs = ir->d->lun.cap.block_size;

	sc_write_same16(&ir->c.sc, lba, blocks, bs, unmap);
	ir->iov[0] = (struct iovec){ zero_chunk, bs };
	ir->c.sc.iovcnt = 1;
}

static bool want_fua(const struct ireq *ir)
{
	return ir->req->flags & BIO_FUA;
}

/* The next command of the request; false: there is nothing (more) to do. */
static bool build(struct ireq *ir)
{
	struct iscsi_dev *d = ir->d;
	const struct bio_req *req = ir->req;
	const uint32_t bs = d->lun.cap.block_size;
	const uint64_t lba = (req->off + ir->done) / bs, left = (req->len - ir->done) / bs;
	int n;

	switch (req->op) {
	case BIO_READ:
	case BIO_WRITE:
		ir->part = slice(ir);
		n = ir->c.sc.iovcnt;
		if (req->op == BIO_READ)
			sc_read16(&ir->c.sc, lba, ir->part / bs, bs);
		else
			sc_write16(&ir->c.sc, lba, ir->part / bs, bs, want_fua(ir) && d->lun.fua);
		ir->c.sc.iovcnt = n;
		break;
	case BIO_FLUSH:
		sc_lun_flush_cmd(&d->lun, &ir->c.sc);
		ir->part = 0;
		break;
	case BIO_DISCARD:
		if (!d->dev.info.can_discard || atomic_load(&d->no_unmap))
			return false;
		ir->part = (uint32_t)min_u64(left, d->unmap_blocks) * bs;
		if (d->lun.prov.unmap) {
			sc_unmap(&ir->c.sc, lba, ir->part / bs, ir->unmap);
			ir->iov[0] = (struct iovec){ ir->unmap, SC_UNMAP_BYTES };
			ir->c.sc.iovcnt = 1;
		} else {
			same(ir, lba, ir->part / bs, true);
		}
		break;
	case BIO_WRITE_ZEROES:
		if (!atomic_load(&d->dev.sends_zeroes)) {
			ir->part = (uint32_t)min_u64(left, d->same_blocks) * bs;
			same(ir, lba, ir->part / bs, d->same_unmap);
			break;
		}
		ir->part = zero_slice(ir);
		n = ir->c.sc.iovcnt;
		sc_write16(&ir->c.sc, lba, ir->part / bs, bs, false);
		ir->c.sc.iovcnt = n;
		break;
	case BIO_COMPARE_WRITE:                 /* see iscsi_exec() */
	case BIO_COPY:                          /* see iscsi_copy() */
		return false;
	}
	ir->c.sc.iov = ir->iov;
	ir->c.changes = req->op != BIO_READ && req->op != BIO_FLUSH;
	ir->c.resend = true;
	return true;
}

static void command_done(struct icmd *c);

static void submit(struct ireq *ir)
{
	ir->c.raw = false;
	ir->c.urgent = bio_gate_is_heartbeat(ir->d->dev.gate, ir->req);
	ir->c.session = 0;
	ir->c.done = command_done;
	isess_submit(ir->d->sess, &ir->c);
}

/* All parts are done.  Without FUA commands what was written has to be flushed. */
static void all_done(struct ireq *ir)
{
	const bool flushed = ir->d->lun.fua && ir->req->op == BIO_WRITE;

	if (!want_fua(ir) || flushed || ir->syncing) {
		finish(ir, 0);
		return;
	}
	ir->syncing = true;
	sc_lun_flush_cmd(&ir->d->lun, &ir->c.sc);
	ir->c.sc.iov = ir->iov;
	ir->c.changes = false;
	ir->c.resend = true;
	submit(ir);
}

static void go_on(struct ireq *ir)
{
	if ((ir->req->op == BIO_FLUSH && !ir->done) || ir->done < ir->req->len) {
		if (build(ir)) {
			submit(ir);
			return;
		}
		finish(ir, 0);
		return;
	}
	all_done(ir);
}

/* What the unit doesn't know is done without it; true: the part is to be built again. */
static bool do_without(struct ireq *ir)
{
	if (ir->req->op == BIO_WRITE_ZEROES && !atomic_exchange(&ir->d->dev.sends_zeroes, true))
		return true;
	if (ir->req->op == BIO_WRITE_ZEROES)
		return ir->c.sc.cdb[0] != 0x8a;         /* another request has found out */
	if (ir->req->op == BIO_DISCARD) {
		atomic_store(&ir->d->no_unmap, true);
		return true;
	}
	return false;
}

static void command_done(struct icmd *c)
{
	struct ireq *ir = (struct ireq *)(void *)((char *)c - offsetof(struct ireq, c));
	const enum sc_verdict v = c->result ? SC_FAILED : sc_judge(c->sc.status, &c->sc.sense);

	if (v == SC_UNSUPPORTED && sc_lun_flush_fallback(&ir->d->lun, &c->sc)) {
		sc_lun_flush_cmd(&ir->d->lun, &c->sc);
		c->sc.iov = ir->iov;
		submit(ir);
		return;
	}
	if (ir->syncing && (c->result || v != SC_OK)) {
		finish(ir, c->result ? c->result : sc_errno(v));
		return;
	}
	if (c->result) {
		finish(ir, c->result);
		return;
	}
	if (v == SC_UNSUPPORTED && do_without(ir)) {
		go_on(ir);
		return;
	}
	if (v != SC_OK) {
		finish(ir, v == SC_MEDIUM ? -ENODATA : sc_errno(v));
		return;
	}
	/* tgt reports the parameter list of a successful UNMAP as not transferred. */
	if (c->sc.moved != c->sc.len && ir->req->op != BIO_DISCARD) {
		finish(ir, -BIO_ESHORT);
		return;
	}
	ir->done += ir->part;
	if (ir->req->op == BIO_FLUSH)
		finish(ir, 0);
	else if (ir->syncing)
		finish(ir, 0);
	else
		go_on(ir);
}

void ireq_start(struct ireq *ir)
{
	ir->done = 0;
	ir->part = 0;
	ir->syncing = false;
	if (ir->req->gate.held)
		finish(ir, -BIO_EHELD);
	else if (ir->req->op == BIO_FLUSH && ir->d->dev.info.read_only)
		finish(ir, 0);
	else
		go_on(ir);
}

static void wake(struct ireq *ir)
{
	sem_post(ir->owner);
}

int iscsi_exec(struct bio_dev *dev, struct bio_req *req, void *found)
{
	struct iscsi_dev *d = iscsi_of(dev);
	sem_t done;
	struct ireq ir;
	int r;

	if (req->op == BIO_COMPARE_WRITE) {
		r = sc_lun_compare_write(&d->lun, req->off, (uint32_t)req->len, req->expect,
					 req->iov[0].iov_base, found, want_fua(&(struct ireq){
						.req = req }));
		iscsi_probed(d);
		return r;
	}
	sem_init(&done, 0, 0);
	ir.d = d;
	ir.req = req;
	ir.ended = wake;
	ir.owner = &done;
	ireq_start(&ir);
	while (sem_wait(&done))
		;                               /* a signal */
	sem_destroy(&done);
	return ir.result;
}
