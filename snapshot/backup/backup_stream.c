/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reads the areas of a disk in order, while other threads compute their checksums.  Only the caller does I/O. */
#include "common/checked.h"
#include "common/thread.h"
#include "snapshot/backup/backup.h"

#define HASHERS 4u
#define BUFFERS 48u /* three areas of a 1 TiB disk, which can then be hashed at the same time */

struct buffer {
	uint8_t *data;
	size_t len;
	struct area *ends; /* the area whose last bytes these are, or NULL */
	struct buffer *next;
};

struct hasher {
	struct stream *stream;
	pthread_t thread;
	pthread_cond_t wake;
	struct sha256 hash;
	struct buffer *first, *last;
};

struct stream {
	pthread_mutex_t mutex;
	pthread_cond_t freed;
	struct buffer buffer[BUFFERS];
	struct buffer *free; /* a stack, so that few are used while the hashers keep up */
	struct hasher hasher[HASHERS];
	size_t nhashers;
	bool ended;
};

/* Returns NULL at the end of the stream. */
static struct buffer *take_filled(struct hasher *h)
{
	struct buffer *b;

	pthread_mutex_lock(&h->stream->mutex);
	while (!h->first && !h->stream->ended)
		pthread_cond_wait(&h->wake, &h->stream->mutex);
	b = h->first;
	if (b)
		h->first = b->next;
	pthread_mutex_unlock(&h->stream->mutex);
	return b;
}

static void put_filled(struct hasher *h, struct buffer *b)
{
	pthread_mutex_lock(&h->stream->mutex);
	b->next = NULL;
	if (h->first)
		h->last->next = b;
	else
		h->first = b;
	h->last = b;
	pthread_mutex_unlock(&h->stream->mutex);
	pthread_cond_signal(&h->wake);
}

static struct buffer *take_free(struct stream *s)
{
	struct buffer *b;

	pthread_mutex_lock(&s->mutex);
	while (!s->free)
		pthread_cond_wait(&s->freed, &s->mutex);
	b = s->free;
	s->free = b->next;
	pthread_mutex_unlock(&s->mutex);
	return b;
}

static void put_free(struct stream *s, struct buffer *b)
{
	pthread_mutex_lock(&s->mutex);
	b->next = s->free;
	s->free = b;
	pthread_mutex_unlock(&s->mutex);
	pthread_cond_signal(&s->freed);
}

static void *hash_buffers(void *arg)
{
	struct hasher *h = arg;
	struct buffer *b;

	while ((b = take_filled(h)) != NULL) {
		sha256_add(&h->hash, b->data, b->len);
		if (b->ends)
			(void)sha256_end(&h->hash, b->ends->sum, NULL);
		put_free(h->stream, b);
	}
	return NULL;
}

static int start_hasher(struct stream *s, struct err *err)
{
	struct hasher *h = &s->hasher[s->nhashers];
	int e;

	*h = (struct hasher){ .stream = s, .wake = PTHREAD_COND_INITIALIZER };
	e = thread_create_masked(&h->thread, hash_buffers, h);
	if (e)
		return err_sys(err, e, "cannot start a thread for checksums");
	s->nhashers++;
	return 0;
}

/* Returns @r, or else the failure of a hasher. */
static int end_hashers(struct stream *s, int r, struct err *err)
{
	pthread_mutex_lock(&s->mutex);
	s->ended = true;
	pthread_mutex_unlock(&s->mutex);
	for (struct hasher *h = s->hasher; h < s->hasher + s->nhashers; h++) {
		pthread_cond_signal(&h->wake);
		pthread_join(h->thread, NULL);
		if (r)
			sha256_drop(&h->hash);
		else
			r = sha256_end(&h->hash, NULL, err);
	}
	return r;
}

/* A buffer is filled again only by this thread, so @told can use it while it is being hashed. */
static int read_area(struct hasher *h, struct snap_disk *d, struct area *a, range_told *told, void *ctx,
		     struct err *err)
{
	int r = 0;

	for (uint64_t at = 0; at < a->len && !r; at += MIB) {
		struct buffer *b = take_free(h->stream);

		b->len = (size_t)min_u64(a->len - at, MIB);
		b->ends = at + b->len == a->len ? a : NULL;
		r = snap_disk_read(d, b->data, b->len, a->off + at, err);
		if (r)
			return r;
		put_filled(h, b);
		r = told(ctx, b->data, b->len, a->off + at, err);
	}
	return r;
}

int areas_read(struct areas *a, struct snap_disk *d, range_told *told, void *ctx, struct err *err)
{
	struct stream s = { .mutex = PTHREAD_MUTEX_INITIALIZER, .freed = PTHREAD_COND_INITIALIZER };
	const size_t buffers = (size_t)min_u64(BUFFERS, 2 * HASHERS * backup_unit(snap_disk_bytes(d)) / MIB);
	MEM_AUTO uint8_t *memory = mem_buffer(4096, buffers * MIB);
	int r = 0;

	if (!memory)
		return err_set(err, ERR_NOMEM, "backup");
	for (size_t i = 0; i < buffers; i++) {
		s.buffer[i].data = memory + i * MIB;
		put_free(&s, &s.buffer[i]);
	}
	while (!r && s.nhashers < min_u64(a->n, HASHERS))
		r = start_hasher(&s, err);
	for (size_t i = 0; i < a->n && !r; i++)
		r = read_area(&s.hasher[i % HASHERS], d, &a->v[i], told, ctx, err);
	return end_hashers(&s, r, err);
}
