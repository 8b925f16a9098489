/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The iSCSI engine: a device, a request on its way, a queue. */
#ifndef LUNETTE_BLOCKIO_ENG_ISCSI_H
#define LUNETTE_BLOCKIO_ENG_ISCSI_H

#include "blockio/iscsi/iscsi.h"
#include "blockio/scsi/scsi_lun.h"

struct iscsi_dev {
	struct bio_dev dev;
	struct isess *sess;             /* owned */
	struct sc_lun lun;
	uint32_t max_bytes;             /* of one read or write */
	uint32_t same_blocks, unmap_blocks;     /* of one WRITE SAME, one UNMAP */
	bool same_unmap;                /* WRITE SAME may unmap and still leaves zeroes */
	atomic_bool no_unmap;           /* the unit has refused it */
	struct iscsi_dev *next_open;    /* in the list of open devices */
};

static inline struct iscsi_dev *iscsi_of(struct bio_dev *dev)
{
	return (struct iscsi_dev *)(void *)((char *)dev - offsetof(struct iscsi_dev, dev));
}

/* A request, carried out by one command after the other. */
struct ireq {
	struct icmd c;
	struct iscsi_dev *d;
	struct bio_req *req;
	uint64_t done;                  /* bytes */
	uint32_t part;                  /* of the command that is on its way */
	bool syncing;                   /* all is written, the cache is being flushed */
	int result;
	void (*ended)(struct ireq *ir); /* on the session's thread, or on that of ireq_start() */
	void *owner;
	struct ireq *next;              /* the owner's */
	uint8_t unmap[SC_UNMAP_BYTES];
	struct iovec iov[ICMD_IOV];     /* the command's data, in the request's buffers */
};
/* d, req, ended and owner are set. */
void ireq_start(struct ireq *ir);

/* exec() and queue_open() of the engine. */
int iscsi_exec(struct bio_dev *dev, struct bio_req *req, void *found);
int iscsi_queue_open(struct bio_dev *dev, unsigned depth, struct bio_queue **q, struct err *err);

/* What makes compare-writes atomic may be known by now. */
void iscsi_probed(struct iscsi_dev *d);
int iscsi_open(const char *url, const struct bio_open_params *p, struct bio_dev **dev,
	       struct err *err);
/* What an open iSCSI device of this name is; -ENOENT: there is none. */
int iscsi_identity(const char *name, struct bio_identity *id);

#endif
