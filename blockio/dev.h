/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Inside blockio: what a device and a queue are made of, and what an engine has to provide. */
#ifndef LUNETTE_BLOCKIO_DEV_H
#define LUNETTE_BLOCKIO_DEV_H

#include <assert.h>
#include <stdatomic.h>

#include "blockio/blockio.h"

/* A short transfer: inside the library it is kept apart from -EIO, so that the words are right. */
#define BIO_ESHORT 4097
/* Most bytes that one read or write system call moves, a multiple of 4096. */
#define BIO_RW_MAX 0x7ffff000u

enum presence_verb { PRESENCE_LOCK, PRESENCE_UNLOCK, PRESENCE_TEST, PRESENCE_CLAIM };

struct fence_arg {
	enum { FENCE_REGISTER, FENCE_UNREGISTER, FENCE_KILL, FENCE_KEYS, FENCE_LIST, FENCE_MINE, FENCE_APTPL } verb;
	uint64_t key;                   /* register, kill */
	uint64_t *keys;                 /* keys; mine: one */
	struct bio_registrant *list;    /* list */
	int max;                        /* keys, list */
	unsigned *type;                 /* list */
};

/*
 * Engines and filters.  Requests that reach an engine are checked (bio_check_req()) and fit in the
 * queue; it ends each with bio_complete(), from poll() only.
 */
struct bio_ops {
	void (*close)(struct bio_dev *dev);     /* frees @dev, too */
	/* Do one request on the calling thread: 0, a negative errno or -BIO_ESHORT.
	 * @found: compare-write: where to put what was there; may be NULL. */
	int (*exec)(struct bio_dev *dev, struct bio_req *req, void *found);
	int (*queue_open)(struct bio_dev *dev, unsigned depth, struct bio_queue **q,
			  struct err *err);
	int (*presence)(struct bio_dev *dev, enum presence_verb verb, unsigned index,
			struct err *err);
	/* NULL: no fencing by reservations.  Returns the number of keys for FENCE_KEYS and
	 * FENCE_LIST. */
	int (*fence)(struct bio_dev *dev, const struct fence_arg *arg, struct err *err);
	/* NULL: info.atomic is known. */
	int (*probe)(struct bio_dev *dev, uint64_t off, struct err *err);
	/* Bytes that it has by now; NULL: it does not grow. */
	int (*size)(struct bio_dev *dev, uint64_t *bytes, struct err *err);
	/* bio_each_sibling(); NULL: there are none. */
	int (*siblings)(struct bio_dev *dev, bool (*take)(void *user, struct bio_dev *sibling),
			void *user, struct err *err);
	/* bio_copy(), of ranges that are checked.  A result; NULL: it can't. */
	int (*copy)(struct bio_dev *dev, uint64_t off, struct bio_dev *from, uint64_t from_off, uint64_t len);
	/* NULL: no session to speak of. */
	void (*path_stats)(const struct bio_dev *dev, struct bio_path_stats *st);
};

struct bio_queue_ops {
	void (*close)(struct bio_queue *q);     /* frees @q, too */
	int (*submit)(struct bio_queue *q, struct bio_req *const *reqs, int n);
	int (*poll)(struct bio_queue *q, unsigned min);
	int (*fd)(struct bio_queue *q);
	int (*wait)(struct bio_queue *q, const int *fds, unsigned n);   /* NULL: poll(2) on all descriptors */
};

/* Counters are spread over a few cache lines; a thread keeps to one of them. */
#define STAT_SHARDS 8
struct stat_shard {
	struct stat_op {
		atomic_uint_least64_t bytes, errors;
		struct hist latency;
	} op[BIO_OPS];
	atomic_uint_least64_t miscompares;
} __attribute__((aligned(128)));

struct bio_dev {
	const struct bio_ops *ops;
	struct bio_info info;
	char *name;                     /* owned; info.name points here */
	struct bio_open_params how;     /* it was opened; filters: zero */
	struct stat_shard *stats;       /* owned; STAT_SHARDS of them */
	struct bio_gate *gate;          /* owned; NULL unless it is a SCSI LUN */
	struct bio_budget *budget;      /* owned; NULL for filters and memory */
	char path[272];                 /* equal for LUNs that may share a link; "": a local device */
	atomic_bool sends_zeroes;       /* it has no command for zeroing */
};

struct bio_queue {
	const struct bio_queue_ops *ops;
	struct bio_dev *dev;
	unsigned depth;
	unsigned inflight;
};

/* The common part of a device in caller's memory: takes a copy of @info and @name. */
int bio_dev_init(struct bio_dev *dev, const struct bio_ops *ops, const struct bio_info *info,
		 const char *name, struct err *err);
void bio_dev_fini(struct bio_dev *dev);
/* Sets dev->budget, which bio_dev_fini() frees. */
int bio_budget_create(struct bio_dev *dev, struct err *err);
void bio_budget_free(struct bio_budget *b);

/* The contract's rules for a request; -errno, and in words when @err is given. */
int bio_check_req(const struct bio_dev *dev, const struct bio_req *req, struct err *err);
/* Count @req, begun at its start_ns, as done on @dev with @result. */
void bio_count(struct bio_dev *dev, const struct bio_req *req, int result);
/* exec() with counting; @req must be checked. */
int bio_exec(struct bio_dev *dev, struct bio_req *req, void *found);
/* End an accepted request: counts and calls its done(). */
void bio_complete(struct bio_queue *q, struct bio_req *req, int result);
/* What a system call's errno (positive) means for a request of kind @op: a negative errno. */
int bio_result(enum bio_op op, int errnum);
/* The words for a failed request. */
int bio_fail(const struct bio_dev *dev, const struct bio_req *req, int result, struct err *err);

/* What is left of a read or write after @done bytes: a part of one buffer (in *one), or a run of
 * whole buffers. */
struct iov_rest {
	const struct iovec *iov;
	int cnt;
	struct iovec one;
};
void bio_iov_rest(const struct bio_req *req, uint64_t done, struct iov_rest *rest);
/* Copy @len bytes from or to the buffers, from byte @pos of their sum. */
void bio_iov_read(const struct iovec *iov, int cnt, uint64_t pos, void *to, size_t len);
void bio_iov_write(const struct iovec *iov, int cnt, uint64_t pos, const void *from, size_t len);

/* copy() of devices that stand for another one in tests: the requests are theirs. */
int bio_copy_through(struct bio_dev *dev, uint64_t off, struct bio_dev *from, uint64_t from_off,
		     uint64_t len);

/* A queue for devices whose exec() is all there is: requests are done at submission and completed
 * by poll. */
int bio_immediate_queue_open(struct bio_dev *dev, unsigned depth, struct bio_queue **q,
			     struct err *err);

#endif
