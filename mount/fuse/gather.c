/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The kernel splits a large direct write into concurrent requests of 1 MiB, and the allocating writes of a file run one
 * at a time.  Here the thread of a file's oldest request writes all that have arrived with one vmfs_write_many().
 */
#include "mount/fuse/gather.h"

#include <pthread.h>
#include <sys/queue.h>

#define MAX_PIECES 16

enum state {
	QUEUED,
	WRITTEN,
	FAILED,
};

struct request {
	TAILQ_ENTRY(request) link;
	struct vmfs_inode *inode;
	struct vmfs_piece piece;
	enum state state;
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;
static TAILQ_HEAD(, request) queue = TAILQ_HEAD_INITIALIZER(queue); /* a request stays while it is written */

static struct request *next_of(const struct vmfs_inode *inode, struct request *from)
{
	while (from && from->inode != inode)
		from = TAILQ_NEXT(from, link);
	return from;
}

/* The mutex is held, except during the write. */
static void write_from(struct request *first)
{
	struct request *batch[MAX_PIECES];
	struct vmfs_piece pieces[MAX_PIECES];
	struct err ignored = { 0 };
	size_t n = 0;
	int rc;

	for (struct request *r = first; r && n < MAX_PIECES; r = next_of(r->inode, TAILQ_NEXT(r, link))) {
		batch[n] = r;
		pieces[n++] = r->piece;
	}
	pthread_mutex_unlock(&mutex);
	rc = vmfs_write_many(first->inode, pieces, n, &ignored);
	pthread_mutex_lock(&mutex);
	for (size_t i = 0; i < n; i++) {
		TAILQ_REMOVE(&queue, batch[i], link);
		batch[i]->state = rc ? FAILED : WRITTEN;
	}
	pthread_cond_broadcast(&changed);
}

ssize_t mnt_gather_write(struct vmfs_inode *inode, const void *buf, size_t len, uint64_t off, struct err *err)
{
	struct request own = { .inode = inode, .piece = { buf, len, off }, .state = QUEUED };

	pthread_mutex_lock(&mutex);
	TAILQ_INSERT_TAIL(&queue, &own, link);
	while (own.state == QUEUED) {
		if (next_of(inode, TAILQ_FIRST(&queue)) == &own)
			write_from(&own);
		else
			pthread_cond_wait(&changed, &mutex);
	}
	pthread_mutex_unlock(&mutex);
	/* The error may be another request's. */
	if (own.state == FAILED)
		return vmfs_write(inode, buf, len, off, err);
	return (ssize_t)len;
}
