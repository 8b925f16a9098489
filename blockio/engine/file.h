/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Image files and block devices: the part that io_uring, libaio and sync engine share. */
#ifndef LUNETTE_BLOCKIO_FILE_H
#define LUNETTE_BLOCKIO_FILE_H

#include <pthread.h>

#include "blockio/dev.h"
#include "blockio/engine/partition_maps.h"

#define CAW_SLOTS 16

struct sg_lun;

struct file_dev {
	struct bio_dev dev;
	int fd;
	int way_fd;                     /* a loop device: what is beneath it, once claimed; else -1 */
	struct partition_maps maps;     /* BIO_OPEN_EXCL has claimed these in place of @fd */
	struct sg_lun *sg;              /* owned; a block device that speaks SCSI, or NULL */
	struct err no_sg;               /* why a disk has no @sg; empty for files and loop devices */
	atomic_bool no_punch;           /* the filesystem has refused to punch holes */
	atomic_bool no_clone;           /* or to have blocks twice */
	/* OFD locks don't exclude users of one description: a mutex per sector (hashed) does */
	struct {
		pthread_mutex_t mtx;
		void *buf;              /* one sector, aligned; under mtx */
	} caw[CAW_SLOTS];
};

static inline struct file_dev *file_of(struct bio_dev *dev)
{
	return (struct file_dev *)(void *)((char *)dev - offsetof(struct file_dev, dev));
}

/* exec() of files and block devices: plain system calls. */
int file_exec(struct bio_dev *dev, struct bio_req *req, void *found);
/* copy() of files and block devices. */
int file_copy(struct bio_dev *dev, uint64_t off, struct bio_dev *from, uint64_t from_off, uint64_t len);
/* @op ended with @result, which may say less than there is to know of a block device: -ENODEV is for one that is
 * gone for good; a lost path is -ENOLINK, or -ETIMEDOUT for what may have changed it. */
int file_result(struct file_dev *f, enum bio_op op, int result);
/* True: @req must go through file_exec(), not through the kernel's asynchronous interfaces. */
bool file_needs_exec(const struct file_dev *f, const struct bio_req *req);
/* file_result() of @req; -BIO_EHELD if it failed on a multipath path that has been registered since. */
int file_finish(struct file_dev *f, struct bio_req *req, int result);
/* There's no disk, the kernel says.  -ENODEV: it has taken it away; -ENOLINK: it has set it offline. */
int file_gone(int fd);
/* Write-zeroes on a file whose holes can't be punched. */
int file_write_zero_data(struct file_dev *f, uint64_t off, uint64_t len, unsigned flags);
/* bio_info.far of what is open as @fd. */
const char *file_far(int fd);
/* bio_presence_claim() */
int file_claim_way(struct file_dev *f, struct err *err);
int file_presence(struct bio_dev *dev, enum presence_verb verb, unsigned index, struct err *err);

/* As pwritev2() with RWF_DSYNC, but as one command (fua_write.c). */
struct file_rings {
	pthread_mutex_t mutex;
	struct spare_ring *spare;
};
ssize_t file_write_fua(struct file_rings *rings, int fd, const struct iovec *iov, int count, uint64_t off);
void file_rings_free(struct file_rings *rings);

int uring_queue_open(struct bio_dev *dev, unsigned depth, struct bio_queue **q, struct err *err);
int aio_queue_open(struct bio_dev *dev, unsigned depth, struct bio_queue **q, struct err *err);
/* Does the kernel let us?  0 or a negative errno. */
int uring_probe(void);
int aio_probe(void);

#endif
