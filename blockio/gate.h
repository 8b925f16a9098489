/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The gate of a SCSI device (doc/locking.md 2.9).  After a discontinuity it holds back all requests until the LUN has
 * been verified, and repeats the writes that the array may have lost.  It has no thread: the first request that finds
 * it closed does the work.
 */
#ifndef LUNETTE_BLOCKIO_GATE_H
#define LUNETTE_BLOCKIO_GATE_H

#include "blockio/dev.h"

/* The result of a request that an engine did not send, or not completely, because the gate was closed. */
#define BIO_EHELD ERESTART

struct bio_gate_cache {
	bool is_volatile;
	bool write_fua, ats_fua; /* FUA reaches the LUN with these commands */
};

enum bio_gate_key { BIO_KEY_NONE, BIO_KEY_PRESENT, BIO_KEY_MISSING };

/* What the engine provides.  A call that fails is repeated, unless it returns -ENODEV or -EBADE. */
struct bio_gate_ops {
	/* Returns -ENODEV if this is not the LUN that was opened, or if it has fewer than @bytes.  Updates @cache. */
	int (*verify_lun)(void *ctx, uint64_t bytes, struct bio_gate_cache *cache, struct err *err);
	/* A key without the reservation counts as missing. */
	int (*find_key)(void *ctx, enum bio_gate_key *key, struct err *err);
	int (*restore_key)(void *ctx, struct err *err);
	void (*remove_key)(void *ctx);
	/* Waits for this host's writes on sessions that have failed.  Optional. */
	int (*drain)(void *ctx, struct err *err);
	/* Looks for discontinuities that no command has reported; without @exact it may skip that.  Optional. */
	void (*poll)(void *ctx, bool exact);
};

struct bio_gate_params {
	const struct bio_gate_ops *ops;
	void *ctx;
	struct bio_gate_cache cache;
	bool write_back;      /* BIO_OPEN_WRITE_BACK */
	unsigned lifetime_ms; /* how long a request waits for the gate */
};

/* ---- for engines; @g may be NULL, and no call waits ---- */

/* Sets dev->gate, which bio_dev_fini() frees. */
int bio_gate_create(struct bio_dev *dev, const struct bio_gate_params *params, struct err *err);
/* Reports a discontinuity.  @why is static text. */
void bio_gate_close(struct bio_gate *g, const char *why);
/* The same, with evidence that a path lacks this host's key. */
void bio_gate_conflict(struct bio_gate *g);
/* Whether a lost key can be registered again, which needs a heartbeat slot as evidence. */
bool bio_gate_has_owner(const struct bio_gate *g);
/* Whether @req reads or renews the owner's heartbeat.  @g may be NULL. */
bool bio_gate_is_heartbeat(const struct bio_gate *g, const struct bio_req *req);
/* If false, a command that changes the medium must end with -BIO_EHELD instead of being sent. */
bool bio_gate_allows_changes(const struct bio_gate *g);

/* ---- for the boundary ---- */

void bio_gate_free(struct bio_gate *g);
int bio_gate_exec(struct bio_gate *g, struct bio_req *req, void *found);
int bio_gate_submit(struct bio_queue *q, struct bio_req *const *reqs, int n);
/* Returns the final result of a queued request, which may be repeated on the calling thread. */
int bio_gate_complete(struct bio_gate *g, struct bio_req *req, int result);
int bio_gate_copy(struct bio_dev *dev, uint64_t off, struct bio_dev *from, uint64_t from_off, uint64_t len);
int bio_gate_fence(struct bio_gate *g, const struct fence_arg *arg, struct err *err);
int bio_gate_probe(struct bio_gate *g, uint64_t off, struct err *err);
void bio_gate_stats(const struct bio_gate *g, struct bio_path_stats *st);

#endif
