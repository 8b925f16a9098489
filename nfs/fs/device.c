/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The held files of a share as one device, so that the queue of a disk sends a guest's requests by itself, on a
 * connection of its own.  The high bits of an address select the file.  Whatever fails here, a worker repeats.
 *
 * A stable write takes one round trip, but the server flushes for each.  Where that takes far longer than the round
 * trip, concurrent writes are sent as unstable ones, and complete with a COMMIT that they share.
 */
#include <poll.h>

#include "blockio/dev.h"
#include "common/clock.h"
#include "common/mem.h"
#include "common/mutation.h"
#include "nfs/fs/share.h"

#define FILE_SHIFT 46
#define FILE_BYTES (1ull << FILE_SHIFT)
#define FILES 16384u
#define CONNECTIONS 16u		 /* each takes one of the host's 500 reserved ports */
#define IDLE_NS (10000 * NAS_MS) /* a firewall may drop an idle connection silently */
#define LOOK_MS 200
#define SHARING_DEPTH 8u       /* requests in flight, from which writes may share a COMMIT */
#define SHARING_ROUND_TRIPS 8u /* that a write must take, so that one more costs little */

struct nas_device {
	struct bio_dev dev;
	struct nas_share *share;
	struct nas_node *_Atomic file[FILES];
	pthread_mutex_t mutex; /* protects what follows, and changes of the above */
	uint32_t next_file;    /* a number is reused as late as possible */
	struct line {
		struct nas_connection *connection;
		bool is_taken;
		uint64_t idle_ns;
	} line[CONNECTIONS];
};

struct request {
	struct nas_call call; /* first, for on_answer() */
	TAILQ_ENTRY(request) link;
	struct queue *queue;
	struct bio_req *bio;
	struct nas_node *node;
	uint64_t answered_ns; /* of an unstable write */
};
TAILQ_HEAD(requests, request);

struct queue {
	struct bio_queue q;
	struct nas_device *device;
	struct line *line; /* NULL: all are taken, so the queue has no descriptor */
	uint8_t *gathered; /* the data of a write */
	struct requests unused, sent, answered;
	struct requests unstable, committing; /* answered writes that wait for the next COMMIT, or for that one: */
	struct request commit;
	unsigned depth, last_depth;	  /* requests that are not complete: now, and before the last completions */
	uint64_t write_ns, round_trip_ns; /* a recent average; the shortest that the connection has seen */
	struct request request[];
};

/* ---- addresses ---- */

static void number_file(struct nas_device *d, struct nas_node *n)
{
	pthread_mutex_lock(&d->mutex);
	for (unsigned tries = 0; !n->number && tries < FILES; tries++) {
		const uint32_t number = d->next_file++ % FILES;

		if (number && !d->file[number]) {
			d->file[number] = n;
			n->number = number;
		}
	}
	pthread_mutex_unlock(&d->mutex);
}

void nas_device_forget(struct nas_node *n)
{
	struct nas_device *d = n->share->device;

	if (!n->number)
		return;
	pthread_mutex_lock(&d->mutex);
	d->file[n->number] = NULL;
	n->number = 0;
	pthread_mutex_unlock(&d->mutex);
}

static bool may_use(const struct nas_node *n, bool write)
{
	return !n->has_esxi && !n->is_gone && (n->uses[NAS_USE_HOLD] || (!write && n->uses[NAS_USE_READ]));
}

int nas_place(struct vmfs_inode *inode, bool write, size_t len, uint64_t off, struct bio_dev **dev, uint64_t *dev_off)
{
	struct nas_node *n = node_of(inode);
	struct nas_device *d = n->share->device;
	struct vmfs_attr attr;

	nas_attr_known(inode, &attr);
	if (!d || !may_use(n, write) || off + len > attr.size || off + len > FILE_BYTES)
		return -EAGAIN;
	if (!n->number)
		number_file(d, n);
	*dev = &d->dev;
	*dev_off = (uint64_t)n->number << FILE_SHIFT | off;
	return n->number ? 0 : -EAGAIN;
}

/* ---- requests ---- */

static void on_answer(struct nas_call *call)
{
	struct request *r = (struct request *)call;
	struct queue *q = r->queue;

	nas_traffic_add(nas_connection_traffic(q->device->share->files), call);
	if (call->procedure == NAS_WRITE) {
		r->node->has_new_times = true;
		nas_gate_leave(q->device->share, call->result == NAS_LOST);
	}
	TAILQ_REMOVE(&q->sent, r, link);
	if (!call->result && call->is_unstable) {
		r->answered_ns = clock_boot_ns();
		TAILQ_INSERT_TAIL(&q->unstable, r, link);
	} else {
		TAILQ_INSERT_TAIL(&q->answered, r, link);
	}
}

static void on_commit(struct nas_call *call)
{
	struct queue *q = ((struct request *)call)->queue;
	struct request *r;

	TAILQ_FOREACH(r, &q->committing, link)
	if (call->result || (call->verifier != r->call.verifier && !MUTATED(D1_NFS_ANY_VERIFIER)))
		r->call.result = NAS_LATER;
	TAILQ_REMOVE(&q->sent, &q->commit, link);
	TAILQ_CONCAT(&q->answered, &q->committing, link);
}

/* A COMMIT covers only the writes that were answered before it was sent. */
static void commit(struct queue *q)
{
	const struct request *first = TAILQ_FIRST(&q->unstable);

	q->commit.call = (struct nas_call){
		.procedure = NAS_COMMIT, .user = first->call.user, .handle = first->call.handle, .done = on_commit
	};
	for (struct request *r = TAILQ_FIRST(&q->unstable), *next; r; r = next) {
		next = TAILQ_NEXT(r, link);
		if (r->node == first->node) {
			TAILQ_REMOVE(&q->unstable, r, link);
			TAILQ_INSERT_TAIL(&q->committing, r, link);
		}
	}
	TAILQ_INSERT_TAIL(&q->sent, &q->commit, link);
	if (nas_connection_traffic(q->line->connection)->connected) {
		nas_start(q->line->connection, &q->commit.call);
		nas_flush(q->line->connection, false);
	} else {
		q->commit.call.result = NAS_UNSENT;
		on_commit(&q->commit.call);
	}
}

/* A COMMIT waits for the writes that were in flight when the first of its writes was answered, but for no later one. */
static bool is_commit_due(const struct queue *q)
{
	const struct request *first = TAILQ_FIRST(&q->unstable), *r;

	if (!first || !TAILQ_EMPTY(&q->committing))
		return false;
	TAILQ_FOREACH(r, &q->sent, link)
	if (r->call.procedure == NAS_WRITE)
		return r->call.sent_ns > first->answered_ns;
	return true;
}

static bool shares_commits(const struct queue *q)
{
	return q->last_depth >= SHARING_DEPTH && q->write_ns > SHARING_ROUND_TRIPS * q->round_trip_ns;
}

static void *contiguous(struct queue *q, const struct bio_req *bio)
{
	if (bio->iovcnt == 1)
		return bio->iov->iov_base;
	if (!q->gathered)
		q->gathered = mem_alloc(NAS_BLOCK_BYTES);
	if (q->gathered)
		bio_iov_read(bio->iov, bio->iovcnt, 0, q->gathered, bio->len);
	return q->gathered;
}

static bool prepare(struct queue *q, struct request *r, struct bio_req *bio)
{
	struct nas_share *s = q->device->share;
	const bool write = bio->op == BIO_WRITE;

	r->bio = bio;
	r->node = q->device->file[bio->off >> FILE_SHIFT];
	if (!r->node || !may_use(r->node, write) || bio->len > (write ? s->limits.write_bytes : s->limits.read_bytes))
		return false;
	r->call = (struct nas_call){ .procedure = write ? NAS_WRITE : NAS_READ,
				     .handle = &r->node->handle,
				     .off = bio->off % FILE_BYTES,
				     .len = (uint32_t)bio->len,
				     .done = on_answer };
	if (!write) {
		/* A server can skip its check of the permissions for the file's owner. */
		r->call.user = r->node->uses[NAS_USE_HOLD] ? nas_current_user(s) : 0;
		r->call.iov = bio->iov;
		return bio->op == BIO_READ;
	}
	r->call.buf = contiguous(q, bio);
	r->call.may_be_unstable = shares_commits(q);
	return r->call.buf && nas_gate_try(s, &r->call.user);
}

/* Connecting blocks the queue, so it is tried only while the server answers. */
static bool is_connected(struct queue *q)
{
	struct nas_share *s = q->device->share;

	if (nas_connection_traffic(q->line->connection)->connected)
		return true;
	q->round_trip_ns = 0;
	return nas_connection_traffic(s->files)->connected && lkm_lease_ok(s->host) && nas_connect(q->line->connection);
}

static int queue_submit(struct bio_queue *queue, struct bio_req *const *bios, int n)
{
	struct queue *q = (struct queue *)queue;
	int sent = 0;

	if (!is_connected(q))
		return -EAGAIN;
	if (!q->round_trip_ns)
		q->round_trip_ns = nas_round_trip_ns(q->line->connection) + 1;
	for (; sent < n && prepare(q, TAILQ_FIRST(&q->unused), bios[sent]); sent++) {
		struct request *r = TAILQ_FIRST(&q->unused);

		TAILQ_REMOVE(&q->unused, r, link);
		TAILQ_INSERT_TAIL(&q->sent, r, link);
		q->depth++;
		nas_start(q->line->connection, &r->call);
	}
	nas_flush(q->line->connection, sent > 1);
	return sent ? sent : -EAGAIN;
}

static int complete(struct queue *q)
{
	struct request *r;
	int n = 0;

	while (is_commit_due(q))
		commit(q);
	if (!TAILQ_EMPTY(&q->answered))
		q->last_depth = q->depth;
	for (; (r = TAILQ_FIRST(&q->answered)); n++) {
		if (r->call.procedure == NAS_WRITE)
			q->write_ns = (7 * q->write_ns + clock_boot_ns() - r->call.sent_ns) / 8;
		q->depth--;
		TAILQ_REMOVE(&q->answered, r, link);
		TAILQ_INSERT_HEAD(&q->unused, r, link);
		bio_complete(&q->q, r->bio, r->call.result || r->call.count != r->call.len ? -EAGAIN : 0);
	}
	return n;
}

/* Returns which of @fds are ready. */
static int receive(struct queue *q, const int *fds, unsigned n, int timeout_ms)
{
	const struct request *oldest = TAILQ_FIRST(&q->sent);
	struct pollfd p[BIO_WAIT_FDS + 1];
	int seen = 0;

	for (unsigned i = 0; i < n; i++)
		p[i] = (struct pollfd){ .fd = fds[i], .events = POLLIN };
	p[n] = nas_pollfd(q->line->connection);
	if (poll(p, n + 1, oldest || !timeout_ms ? timeout_ms : -1) < 0)
		return -errno;
	nas_serve(q->line->connection, p[n].revents, oldest ? &oldest->call : NULL);
	for (unsigned i = 0; i < n; i++)
		seen |= (p[i].revents != 0) << i;
	return seen;
}

static int queue_poll(struct bio_queue *queue, unsigned min)
{
	struct queue *q = (struct queue *)queue;
	int n = 0;

	do {
		if (!TAILQ_EMPTY(&q->sent))
			(void)receive(q, NULL, 0, min ? LOOK_MS : 0);
		n += complete(q);
	} while ((unsigned)n < min);
	return n;
}

static int queue_wait(struct bio_queue *queue, const int *fds, unsigned n)
{
	struct queue *q = (struct queue *)queue;
	const int seen = TAILQ_EMPTY(&q->answered) ? receive(q, fds, n, LOOK_MS) : 0;

	complete(q);
	return seen;
}

/* ---- queues ---- */

/* Nothing waits for it, because there is queue_wait(). */
static int queue_fd(struct bio_queue *queue)
{
	struct queue *q = (struct queue *)queue;

	return q->line ? nas_connection_wake_fd(q->line->connection) : -1;
}

static void queue_close(struct bio_queue *queue)
{
	struct queue *q = (struct queue *)queue;

	pthread_mutex_lock(&q->device->mutex);
	if (q->line) {
		q->line->is_taken = false;
		q->line->idle_ns = clock_boot_ns();
	}
	pthread_mutex_unlock(&q->device->mutex);
	mem_free(q->gathered);
	mem_free(q);
}

static struct line *take_line(struct nas_device *d)
{
	struct line *found = NULL;

	pthread_mutex_lock(&d->mutex);
	for (struct line *l = d->line; !found && l < d->line + CONNECTIONS; l++) {
		if (!l->connection)
			l->connection = nas_connection_like(d->share->files);
		if (l->connection && !l->is_taken)
			found = l;
	}
	if (found)
		found->is_taken = true;
	pthread_mutex_unlock(&d->mutex);
	return found;
}

static int queue_open(struct bio_dev *dev, unsigned depth, struct bio_queue **queue, struct err *err)
{
	static const struct bio_queue_ops ops = { queue_close, queue_submit, queue_poll, queue_fd, queue_wait };
	struct queue *q = mem_zalloc(sizeof(*q) + depth * sizeof(q->request[0]));

	if (!q)
		return err_set(err, ERR_NOMEM, "queue of a share");
	q->q.ops = &ops;
	q->device = (struct nas_device *)dev;
	TAILQ_INIT(&q->unused);
	TAILQ_INIT(&q->sent);
	TAILQ_INIT(&q->answered);
	TAILQ_INIT(&q->unstable);
	TAILQ_INIT(&q->committing);
	q->commit.queue = q;
	for (struct request *r = q->request; r < q->request + depth; r++) {
		r->queue = q;
		TAILQ_INSERT_TAIL(&q->unused, r, link);
	}
	q->line = take_line(q->device);
	if (q->line) /* the server may have closed it */
		(void)receive(q, NULL, 0, 0);
	*queue = &q->q;
	return 0;
}

/* ---- the device ---- */

static void free_lines(struct nas_device *d, uint64_t idle_ns)
{
	pthread_mutex_lock(&d->mutex);
	for (struct line *l = d->line; l < d->line + CONNECTIONS; l++) {
		if (!l->is_taken && clock_boot_ns() - l->idle_ns >= idle_ns) {
			nas_connection_free(l->connection);
			l->connection = NULL;
		}
	}
	pthread_mutex_unlock(&d->mutex);
}

void nas_device_trim(struct nas_device *d)
{
	if (d)
		free_lines(d, IDLE_NS);
}

static void device_close(struct bio_dev *dev)
{
	free_lines((struct nas_device *)dev, 0);
	bio_dev_fini(dev);
	mem_free(dev);
}

int nas_device_open(struct nas_share *s, struct err *err)
{
	static const struct bio_ops ops = { .close = device_close, .queue_open = queue_open };
	const struct bio_info info = { .size_bytes = FILES * FILE_BYTES, .sector_size = 512, .mem_align = 1 };
	struct nas_device *d = mem_zalloc(sizeof(*d));
	const int r =
		d ? bio_dev_init(&d->dev, &ops, &info, s->url.text, err) : err_set(err, ERR_NOMEM, "device of a share");

	if (r || !d) {
		mem_free(d);
		return r;
	}
	d->share = s;
	d->mutex = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
	s->device = d;
	return 0;
}

struct bio_dev *nas_device_of(const struct nas_share *s)
{
	return s->device ? &s->device->dev : NULL;
}
