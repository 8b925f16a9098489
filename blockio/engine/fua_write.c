/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Synchronous writes with FUA to a block device.  Linux follows pwritev2(RWF_DSYNC) with a flush of the whole cache,
 * but sends an asynchronous write with that flag as one command.
 */
#include <liburing.h>

#include "blockio/engine/file.h"
#include "common/mem.h"

struct spare_ring {
	struct io_uring ring;
	struct spare_ring *next;
};

static struct spare_ring *take_ring(struct file_rings *rings)
{
	struct spare_ring *spare;

	pthread_mutex_lock(&rings->mutex);
	spare = rings->spare;
	if (spare)
		rings->spare = spare->next;
	pthread_mutex_unlock(&rings->mutex);
	if (spare)
		return spare;
	spare = mem_zalloc(sizeof(*spare));
	if (spare && io_uring_queue_init(1, &spare->ring, 0)) {
		mem_free(spare);
		return NULL;
	}
	return spare;
}

static void free_ring(struct spare_ring *spare)
{
	io_uring_queue_exit(&spare->ring);
	mem_free(spare);
}

ssize_t file_write_fua(struct file_rings *rings, int fd, const struct iovec *iov, int count, uint64_t off)
{
	struct spare_ring *spare = take_ring(rings);
	struct io_uring_sqe *sqe;
	struct io_uring_cqe *cqe;
	int result;

	if (!spare)
		return pwritev2(fd, iov, count, (off_t)off, RWF_DSYNC);
	sqe = io_uring_get_sqe(&spare->ring);
	io_uring_prep_writev(sqe, fd, iov, (unsigned)count, off);
	sqe->rw_flags = RWF_DSYNC;
	if (io_uring_submit(&spare->ring) != 1) {
		free_ring(spare);
		return pwritev2(fd, iov, count, (off_t)off, RWF_DSYNC);
	}
	while (io_uring_wait_cqe(&spare->ring, &cqe))
		; /* a signal; the kernel still has the buffers */
	result = cqe->res;
	io_uring_cqe_seen(&spare->ring, cqe);
	pthread_mutex_lock(&rings->mutex);
	spare->next = rings->spare;
	rings->spare = spare;
	pthread_mutex_unlock(&rings->mutex);
	if (result >= 0)
		return result;
	errno = -result;
	return -1;
}

void file_rings_free(struct file_rings *rings)
{
	while (rings->spare) {
		struct spare_ring *spare = rings->spare;

		rings->spare = spare->next;
		free_ring(spare);
	}
	pthread_mutex_destroy(&rings->mutex);
}
