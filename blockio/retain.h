/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Copies of the writes that are only in an array's volatile cache, oldest first.  The caller does the locking. */
#ifndef LUNETTE_BLOCKIO_RETAIN_H
#define LUNETTE_BLOCKIO_RETAIN_H

#include "blockio/dev.h"

struct bio_retained_write {
	struct bio_retained_write *next;
	uint64_t number;
	enum bio_op op; /* BIO_WRITE or BIO_WRITE_ZEROES */
	uint64_t off, len;
	struct iovec data; /* in the same allocation */
};

struct bio_retained {
	struct bio_retained_write *first, *last;
	_Atomic uint64_t newest; /* the last number that was given out */
	_Atomic uint64_t count, bytes;
};

/* Returns NULL if there is no memory.  mem_free() it unless it is appended. */
struct bio_retained_write *bio_retained_copy(const struct bio_req *req, uint32_t mem_align);
void bio_retained_append(struct bio_retained *list, struct bio_retained_write *w);
/* Frees the writes up to and including @number. */
void bio_retained_drop(struct bio_retained *list, uint64_t number);
/* Whether a write from @first up to @end, which is excluded and may be NULL, touches the range. */
bool bio_retained_overlap(const struct bio_retained_write *first, const struct bio_retained_write *end, uint64_t off,
			  uint64_t len);
/* Sends the writes from *@next on in parallel, as long as none overlaps another, and advances *@next.  Sets *@number
 * to that of the last one.  Returns their count or a negative errno. */
int bio_retained_rewrite(struct bio_dev *dev, const struct bio_retained_write **next, uint64_t *number,
			 struct err *err);

#endif
