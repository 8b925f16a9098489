/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A disk with bad sectors: remembers them, and tells them from a disk that has stopped answering. */
#include <pthread.h>

#include "blockio/dev.h"
#include "common/mem.h"

#define NOWHERE UINT64_MAX

struct failing {
	struct bio_dev dev;
	struct bio_dev *lower;
	pthread_mutex_t mutex; /* protects the rest */
	struct ranges bad;
	uint64_t good[2]; /* the first and the latest read that succeeded */
};

static struct failing *failing_of(struct bio_dev *dev)
{
	return (struct failing *)(void *)dev;
}

static bool still_answers(const struct failing *f)
{
	alignas(4096) uint8_t sector[4096];

	return f->good[0] == NOWHERE || !bio_pread(f->lower, sector, f->dev.info.sector_size, f->good[1], NULL) ||
	       !bio_pread(f->lower, sector, f->dev.info.sector_size, f->good[0], NULL);
}

/* Drives and USB bridges report a bad sector with many different errors. */
static int read_range(struct failing *f, void *buf, size_t len, uint64_t off)
{
	int rc;

	if (ranges_find(&f->bad, off, off + len, NULL))
		return -EIO;
	rc = bio_pread(f->lower, buf, len, off, NULL);
	if (!rc)
		f->good[1] = off;
	if (!rc && f->good[0] == NOWHERE)
		f->good[0] = off;
	if (!rc || rc == -ENOMEM || rc == -EINTR)
		return rc;
	if (!still_answers(f))
		return -ENODEV;
	if (len == f->dev.info.sector_size && ranges_add(&f->bad, off, off + len, NULL))
		return -ENOMEM;
	return -EIO;
}

static int failing_exec(struct bio_dev *dev, struct bio_req *req, void *found)
{
	struct failing *f = failing_of(dev);
	uint64_t off = req->off;
	int rc = req->op == BIO_READ ? 0 : -EROFS;

	(void)found;
	pthread_mutex_lock(&f->mutex);
	for (int i = 0; !rc && i < req->iovcnt; i++) {
		rc = read_range(f, req->iov[i].iov_base, req->iov[i].iov_len, off);
		off += req->iov[i].iov_len;
	}
	pthread_mutex_unlock(&f->mutex);
	return rc;
}

static int failing_presence(struct bio_dev *dev, enum presence_verb verb, unsigned index, struct err *err)
{
	if (verb != PRESENCE_TEST)
		return err_set(err, ERR_READ_ONLY, "%s is open for a rescue", dev->name);
	return bio_presence_test(failing_of(dev)->lower, index, err);
}

static void failing_close(struct bio_dev *dev)
{
	struct failing *f = failing_of(dev);

	pthread_mutex_destroy(&f->mutex);
	ranges_free(&f->bad);
	bio_dev_fini(dev);
	mem_free(f);
}

int bio_failing_open(struct bio_dev *lower, const char *mapfile, struct bio_dev **dev, struct err *err)
{
	static const struct bio_ops ops = { .close = failing_close,
					    .exec = failing_exec,
					    .queue_open = bio_immediate_queue_open,
					    .presence = failing_presence };
	struct failing *f = mem_zalloc(sizeof(*f));
	struct bio_info info = lower->info;
	int rc;

	info.read_only = true;
	info.can_fence = info.can_discard = false;
	info.far = NULL;
	if (!f || bio_dev_init(&f->dev, &ops, &info, lower->name, NULL)) {
		mem_free(f);
		return err_set(err, ERR_NOMEM, "%s", lower->name);
	}
	f->lower = lower;
	f->good[0] = NOWHERE;
	pthread_mutex_init(&f->mutex, NULL);
	rc = mapfile ? bio_mapfile_read(mapfile, &info, &f->bad, err) : 0;
	if (rc)
		failing_close(&f->dev);
	else
		*dev = &f->dev;
	return rc;
}

bool bio_failing_find(struct bio_dev *dev, uint64_t off, uint64_t end, struct ranges_item *first)
{
	struct failing *f = failing_of(dev);
	bool found;

	pthread_mutex_lock(&f->mutex);
	found = ranges_find(&f->bad, off, end, first);
	pthread_mutex_unlock(&f->mutex);
	return found;
}
