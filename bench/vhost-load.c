/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A load on a vhost-user-blk server, in place of a machine: a client with memory and virtqueues of its own,
 * a thread per queue.  With --verify every block carries its number and version, and what is read must be
 * what was written last; with --reconnect the server may be killed and started again meanwhile, and each
 * request must be answered exactly once.  Prints one JSON object.
 */
#include <errno.h>
#include <fcntl.h>
#include <getopt.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "common/huge.h"
#include "common/le.h"
#include "mount/vhost/vhost_priv.h"

#define USER 0x7f0000000000ull          /* what we call guest address 0 */
#define RING 1024u
#define STALL_S 60
#define MAGIC 0x6c756e65u
#define UNSURE 0x80000000u              /* of a version: a write failed since */

enum rw { RW_READ, RW_WRITE, RW_MIX };

static struct {
	const char *path;
	unsigned queues, depth;
	uint32_t block;
	enum rw rw;
	bool seq, verify, reconnect, check, may_fail, flush_each, flush_end, random_data;
	double seconds;
	uint64_t area, seed, requests;
	int pid, turn, next;            /* descriptors of --turns */
	int out;                        /* of --out */
} o = { .out = -1, .turn = -1, .next = -1, .queues = 1, .depth = 1, .block = 4096, .seconds = 2, .seed = 1 };

struct slot {
	uint64_t block, version, begun_ns;
	bool busy, write, unsure, flushing;
};

struct queue {
	unsigned index;
	pthread_t thread;
	uint8_t *desc, *avail, *used, *heads, *data;
	uint64_t desc_at, avail_at, used_at, heads_at, data_at;
	int kick, call;
	uint16_t next_avail, next_used;
	struct slot *slot;
	unsigned busy;
	uint64_t rng, first, nblocks, next, done, failed, lat_ns, max_ns, issued;
	uint32_t *version;              /* of each of its blocks */
};

static int sock = -1, memfd, inflight = -1;
static uint64_t inflight_bytes;
static _Atomic uint64_t features;       /* agreed anew with each server */
static uint8_t *mem;
static uint64_t mem_bytes;
static struct queue *queues;
static _Atomic bool stop;
static _Atomic unsigned connects;

static __attribute__((format(printf, 1, 2), noreturn)) void die(const char *fmt, ...)
{
	va_list ap;

	va_start(ap, fmt);
	fputs("vhost-load: ", stderr);
	vfprintf(stderr, fmt, ap);
	fputc('\n', stderr);
	va_end(ap);
	exit(1);
}

static uint64_t now_ns(void)
{
	struct timespec ts;

	clock_gettime(CLOCK_MONOTONIC, &ts);
	return (uint64_t)ts.tv_sec * 1000000000u + (uint64_t)ts.tv_nsec;
}

static uint64_t rnd(uint64_t *s)
{
	uint64_t z = (*s += 0x9e3779b97f4a7c15ull);

	z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9ull;
	z = (z ^ (z >> 27)) * 0x94d049bb133111ebull;
	return z ^ (z >> 31);
}

/* ---- the socket ---- */

/* False: the server has gone. */
static bool send_msg(uint32_t request, uint32_t flags, const void *payload, uint32_t size, int fd)
{
	struct vhost_msg m = { .request = request, .flags = VHOST_VERSION | flags, .size = size };

	if (size)
		memcpy(m.payload, payload, size);
	m.fd[0] = fd;
	m.nfds = fd >= 0;
	return !vhost_send(sock, &m);
}

static bool ask(uint32_t request, const void *payload, uint32_t size, int fd, uint32_t flags,
		struct vhost_msg *reply)
{
	return send_msg(request, flags, payload, size, fd) && vhost_recv(sock, reply) > 0 &&
	       reply->request == request;
}

static bool sure(uint32_t request, const void *payload, uint32_t size, int fd)
{
	struct vhost_msg m;

	if (!ask(request, payload, size, fd, VHOST_NEED_REPLY, &m))
		return false;
	if (le64_at(m.payload))
		die("request %u was refused", request);
	return true;
}

static bool send_u64(uint32_t request, uint64_t v, int fd)
{
	le64 x = le64_of(v);

	return send_msg(request, 0, &x, sizeof(x), fd);
}

static bool set_inflight(void)
{
	uint8_t p[20] = { 0 };
	struct vhost_msg m;

	le16_put(p + 16, (uint16_t)o.queues);
	le16_put(p + 18, RING);
	if (inflight < 0) {
		if (!ask(VHOST_GET_INFLIGHT_FD, p, sizeof(p), -1, 0, &m) || !m.nfds)
			return false;
		inflight = m.fd[0];
		inflight_bytes = le64_at(m.payload);
	}
	le64_put(p, inflight_bytes);
	return send_msg(VHOST_SET_INFLIGHT_FD, 0, p, sizeof(p), inflight);
}

static bool start_queue(const struct queue *q)
{
	uint8_t a[40] = { 0 }, s[8] = { 0 };

	le32_put(s, q->index);
	le32_put(s + 4, RING);
	if (!send_msg(VHOST_SET_VRING_NUM, 0, s, 8, -1))
		return false;
	le32_put(s + 4, le16toh(*(volatile uint16_t *)(void *)(q->used + 2)));
	if (!send_msg(VHOST_SET_VRING_BASE, 0, s, 8, -1))
		return false;
	le32_put(a, q->index);
	le64_put(a + 8, USER + q->desc_at);
	le64_put(a + 16, USER + q->used_at);
	le64_put(a + 24, USER + q->avail_at);
	le32_put(s + 4, 1);
	return send_msg(VHOST_SET_VRING_ADDR, 0, a, sizeof(a), -1) &&
	       send_u64(VHOST_SET_VRING_KICK, q->index, q->kick) &&
	       send_u64(VHOST_SET_VRING_CALL, q->index, q->call) &&
	       send_msg(VHOST_SET_VRING_ENABLE, 0, s, 8, -1);
}

static bool handshake(void)
{
	uint8_t t[40] = { 1 };
	struct vhost_msg m;
	uint64_t pf;

	if (!ask(VHOST_GET_FEATURES, NULL, 0, -1, 0, &m))
		return false;
	features = le64_at(m.payload) & (VIRTIO_F_VERSION_1 | VRING_F_EVENT_IDX | VBLK_F_FLUSH |
					 VBLK_F_MQ | VHOST_F_PROTOCOL_FEATURES);
	if (!ask(VHOST_GET_PROTOCOL_FEATURES, NULL, 0, -1, 0, &m))
		return false;
	pf = le64_at(m.payload) & (VHOST_PF_MQ | VHOST_PF_REPLY_ACK | VHOST_PF_CONFIG | VHOST_PF_INFLIGHT);
	le64_put(t + 8, 0);
	le64_put(t + 16, mem_bytes);
	le64_put(t + 24, USER);
	le64_put(t + 32, 0);
	if (!send_u64(VHOST_SET_PROTOCOL_FEATURES, pf, -1) || !send_msg(VHOST_SET_OWNER, 0, NULL, 0, -1) ||
	    !send_u64(VHOST_SET_FEATURES, features, -1) ||
	    !(pf & VHOST_PF_REPLY_ACK ? sure(VHOST_SET_MEM_TABLE, t, sizeof(t), memfd) :
	      send_msg(VHOST_SET_MEM_TABLE, 0, t, sizeof(t), memfd)))
		return false;
	if (pf & VHOST_PF_INFLIGHT && !set_inflight())
		return false;
	if (o.reconnect && !(pf & VHOST_PF_INFLIGHT))
		die("the server has no in-flight region");
	for (unsigned i = 0; i < o.queues; i++)
		if (!start_queue(&queues[i]))
			return false;
	connects++;
	return true;
}

static bool dial(void)
{
	struct sockaddr_un sa = { .sun_family = AF_UNIX };

	if (sock >= 0)
		close(sock);
	strncpy(sa.sun_path, o.path, sizeof(sa.sun_path) - 1);
	sock = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	return connect(sock, (struct sockaddr *)&sa, sizeof(sa)) == 0;
}

/* Bytes of the disk, before anything is set up. */
static uint64_t ask_size(void)
{
	uint8_t c[12 + 60] = { 0 };
	struct vhost_msg m;

	le32_put(c + 4, 60);
	if (!dial() || !ask(VHOST_GET_FEATURES, NULL, 0, -1, 0, &m) ||
	    !ask(VHOST_GET_PROTOCOL_FEATURES, NULL, 0, -1, 0, &m) ||
	    !send_u64(VHOST_SET_PROTOCOL_FEATURES, le64_at(m.payload) & (VHOST_PF_CONFIG | VHOST_PF_MQ), -1) ||
	    !ask(VHOST_GET_CONFIG, c, sizeof(c), -1, 0, &m))
		die("%s: no vhost-user-blk server", o.path);
	return le64_at(m.payload + 12) * 512;
}

/* ---- a queue ---- */

static uint16_t load16(const uint8_t *p)
{
	return le16toh(__atomic_load_n((const uint16_t *)(const void *)p, __ATOMIC_ACQUIRE));
}

static void put_desc(struct queue *q, unsigned i, uint64_t at, uint32_t len, unsigned flags, unsigned next)
{
	uint8_t *d = q->desc + 16 * i;

	le64_put(d, at);
	le32_put(d + 8, len);
	le16_put(d + 12, (uint16_t)flags);
	le16_put(d + 14, (uint16_t)next);
}

static void stamp(uint8_t *p, uint64_t block, uint64_t version)
{
	for (uint32_t i = 0; i < o.block; i += 512) {
		le32_put(p + i, MAGIC);
		le32_put(p + i + 4, i);
		le64_put(p + i + 8, block);
		le64_put(p + i + 16, version);
	}
}

static void inspect(const uint8_t *p, uint64_t block, uint64_t version)
{
	for (uint32_t i = 0; i < o.block; i += 512) {
		const uint8_t *s = p + i;

		if (!version && !le32_at(s) && !le64_at(s + 8) && !le64_at(s + 16))
			continue;
		if (le32_at(s) != MAGIC || le32_at(s + 4) != i || le64_at(s + 8) != block ||
		    le64_at(s + 16) != version)
			die("block %llu + %u: is %#x block %llu version %llu, not version %llu",
			    (unsigned long long)block, i, le32_at(s), (unsigned long long)le64_at(s + 8),
			    (unsigned long long)le64_at(s + 16), (unsigned long long)version);
	}
}

/* One more request into slot @s; false: its block is in use. */
static bool offer(struct queue *q, unsigned s, uint64_t block, bool write)
{
	uint8_t *h = q->heads + 32 * s, *data = q->data + (uint64_t)o.block * s;
	struct slot *sl = &q->slot[s];
	unsigned d = 3 * s;

	if (o.verify)
		for (unsigned i = 0; i < o.depth; i++)
			if (q->slot[i].busy && q->slot[i].block == block)
				return false;
	*sl = (struct slot){ .block = block, .busy = true, .write = write, .begun_ns = now_ns() };
	if (o.verify) {
		sl->version = (q->version[block - q->first] & ~UNSURE) + write;
		sl->unsure = q->version[block - q->first] & UNSURE;
	}
	if (o.verify && write)
		stamp(data, block, sl->version);
	else if (o.verify)
		memset(data, 0xEE, o.block);
	le32_put(h, write ? VBLK_T_OUT : VBLK_T_IN);
	le32_put(h + 4, 0);
	le64_put(h + 8, block * (o.block / 512));
	h[16] = 0xFF;
	put_desc(q, d, q->heads_at + 32 * s, 16, 1, d + 1);
	put_desc(q, d + 1, q->data_at + (uint64_t)o.block * s, o.block, write ? 1 : 3, d + 2);
	put_desc(q, d + 2, q->heads_at + 32 * s + 16, 1, 2, 0);
	le16_put(q->avail + 4 + 2 * (q->next_avail & (RING - 1)), (uint16_t)d);
	q->next_avail++;
	q->busy++;
	q->issued++;
	return true;
}

/* Publish what was offered since index @old; kick if the device wants that. */
static void publish(struct queue *q, uint16_t old)
{
	uint64_t one = 1;
	bool want;

	__atomic_store_n((uint16_t *)(void *)(q->avail + 2), htole16(q->next_avail), __ATOMIC_RELEASE);
	__atomic_thread_fence(__ATOMIC_SEQ_CST);
	if (features & VRING_F_EVENT_IDX)
		want = (uint16_t)(q->next_avail - load16(q->used + 4 + 8 * RING) - 1) <
		       (uint16_t)(q->next_avail - old);
	else
		want = !(load16(q->used) & 1);
	if (want && write(q->kick, &one, sizeof(one)) < 0)
		die("kick");
}

/* Sends a flush in slot @s, which is counted as busy. */
static void send_flush(struct queue *q, unsigned s)
{
	uint8_t *h = q->heads + 32 * s;
	unsigned d = 3 * s;

	q->slot[s].flushing = true;
	le32_put(h, VBLK_T_FLUSH);
	le64_put(h + 8, 0);
	h[16] = 0xFF;
	put_desc(q, d, q->heads_at + 32 * s, 16, 1, d + 2);
	put_desc(q, d + 2, q->heads_at + 32 * s + 16, 1, 2, 0);
	le16_put(q->avail + 4 + 2 * (q->next_avail & (RING - 1)), (uint16_t)d);
	publish(q, q->next_avail++);
}

/* One request at a time, of several clients: false: there is no more. */
static bool await_turn(void)
{
	struct pollfd p = { .fd = o.turn, .events = POLLIN };
	char c;

	while (!stop)
		if (poll(&p, 1, 50) > 0)
			return read(o.turn, &c, 1) == 1;
	return false;
}

static void answered(struct queue *q, uint32_t head)
{
	unsigned s = head / 3;
	struct slot *sl = &q->slot[s];
	uint64_t t = now_ns();
	uint8_t status;

	if (head % 3 || s >= o.depth || !sl->busy)
		die("queue %u: head %u was given back, and isn't in use: repeated", q->index, head);
	status = q->heads[32 * s + 16];
	if (status == 0xFF)
		die("queue %u: head %u was given back without an answer", q->index, head);
	if (!status && sl->write && o.flush_each && !sl->flushing) {
		send_flush(q, s);
		return;
	}
	if (!status && sl->flushing && !sl->write) {    /* --flush-end is not counted as a request */
		sl->busy = false;
		q->busy--;
		return;
	}
	if (status) {
		if (!o.may_fail)
			die("queue %u: block %llu: status %u", q->index, (unsigned long long)sl->block, status);
		q->failed++;
		if (o.verify && sl->write)
			q->version[sl->block - q->first] = (uint32_t)sl->version | UNSURE;
	} else if (o.verify && sl->write) {
		q->version[sl->block - q->first] = (uint32_t)sl->version;
	} else if (o.verify && !sl->unsure) {
		inspect(q->data + (uint64_t)o.block * s, sl->block, sl->version);
	}
	if (!status && !sl->write && o.out >= 0 &&
	    pwrite(o.out, q->data + (uint64_t)o.block * s, o.block, (off_t)(sl->block * o.block)) != (ssize_t)o.block)
		die("--out: %s", strerror(errno));
	if (o.next >= 0 && !o.check && write(o.next, "", 1) != 1)
		die("nobody takes the next turn");
	sl->busy = false;
	q->busy--;
	q->done++;
	t -= sl->begun_ns;
	q->lat_ns += t;
	if (t > q->max_ns)
		q->max_ns = t;
}

static unsigned take(struct queue *q)
{
	unsigned n = 0;

	while (load16(q->used + 2) != q->next_used) {
		const uint8_t *e = q->used + 4 + 8 * (q->next_used & (RING - 1));

		q->next_used++;
		answered(q, le32_at(e));
		n++;
	}
	return n;
}

/* Be told of the next one; true: there is one already. */
static bool arm(struct queue *q)
{
	__atomic_store_n((uint16_t *)(void *)(q->avail + 4 + 2 * RING), htole16(q->next_used),
			 __ATOMIC_RELEASE);
	__atomic_thread_fence(__ATOMIC_SEQ_CST);
	return load16(q->used + 2) != q->next_used;
}

static void wait_one(struct queue *q)
{
	struct pollfd p = { .fd = q->call, .events = POLLIN };
	uint64_t n;

	for (unsigned s = 0; !arm(q); s++) {
		int r = poll(&p, 1, 1000);

		if (r > 0 && read(q->call, &n, sizeof(n)) == sizeof(n))
			return;
		if (s > STALL_S)
			die("queue %u: %u requests were not answered for %u s: lost", q->index, q->busy, s);
	}
}

static uint64_t choose(struct queue *q)
{
	if (o.seq || o.check)
		return q->first + q->next++ % q->nblocks;
	return q->first + rnd(&q->rng) % q->nblocks;
}

static bool fill(struct queue *q)
{
	uint16_t old = q->next_avail;

	for (unsigned s = 0; s < o.depth; s++) {
		bool write = o.rw == RW_WRITE || (o.rw == RW_MIX && rnd(&q->rng) & 1);

		if (q->slot[s].busy)
			continue;
		if (o.requests && q->issued >= o.requests)
			break;
		if (o.turn >= 0 && !o.check && !await_turn())
			break;
		while (!offer(q, s, choose(q), write && !o.check))
			;
	}
	if (q->next_avail != old)
		publish(q, old);
	return q->busy != 0;
}

static void drain(struct queue *q)
{
	while (q->busy)
		if (!take(q))
			wait_one(q);
}

static void *run(void *arg)
{
	struct queue *q = arg;

	while (!stop && fill(q))
		if (!take(q))
			wait_one(q);
	drain(q);
	if (o.flush_end && !o.check) {
		q->slot[0] = (struct slot){ .busy = true, .begun_ns = now_ns() };
		q->busy++;
		send_flush(q, 0);
		drain(q);
	}
	return NULL;
}

/* ---- all of it ---- */

static uint64_t carve(uint64_t *at, uint64_t bytes)
{
	uint64_t a = (*at + 4095) & ~4095ull;

	*at = a + bytes;
	return a;
}

static void set_up(uint64_t disk)
{
	uint64_t at = 0, blocks = (o.area && o.area < disk ? o.area : disk) / o.block / o.queues;

	queues = calloc(o.queues, sizeof(*queues));
	for (unsigned i = 0; i < o.queues; i++) {
		struct queue *q = &queues[i];

		q->index = i;
		q->desc_at = carve(&at, 16 * RING);
		q->avail_at = carve(&at, 6 + 2 * RING);
		q->used_at = carve(&at, 6 + 8 * RING);
		q->heads_at = carve(&at, 32 * o.depth);
		q->data_at = carve(&at, (uint64_t)o.block * o.depth);
		q->first = blocks * i;
		q->nblocks = blocks;
		q->rng = o.seed * 1000 + i;
		q->slot = calloc(o.depth, sizeof(*q->slot));
		if (o.verify)
			q->version = calloc(blocks, sizeof(*q->version));
		q->kick = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
		q->call = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	}
	if (!blocks || blocks < o.depth)
		die("the disk is too small");
	mem_bytes = (at + (2 << 20)) & ~((2ull << 20) - 1);
	memfd = huge_memfd("vhost-load");
	if (memfd < 0 || ftruncate(memfd, (off_t)mem_bytes))
		die("memory");
	mem = mmap(NULL, mem_bytes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_POPULATE, memfd, 0);
	if (mem == MAP_FAILED)
		die("memory");
	for (unsigned i = 0; i < o.queues; i++) {
		struct queue *q = &queues[i];

		q->desc = mem + q->desc_at;
		q->avail = mem + q->avail_at;
		q->used = mem + q->used_at;
		q->heads = mem + q->heads_at;
		q->data = mem + q->data_at;
		for (uint64_t k = 0, seed = o.seed; o.random_data && k < (uint64_t)o.block * o.depth; k += 8)
			le64_put(q->data + k, rnd(&seed));
		arm(q);
	}
}

/* CPU seconds of another process. */
static double cpu_of(int pid)
{
	unsigned long u = 0, s = 0;
	char path[64], line[1024];
	FILE *f;

	snprintf(path, sizeof(path), "/proc/%d/stat", pid);
	f = pid ? fopen(path, "r") : NULL;
	if (f && fgets(line, sizeof(line), f)) {
		char *p = strrchr(line, ')');

		if (p)
			sscanf(p + 2, "%*c %*d %*d %*d %*d %*d %*u %*u %*u %*u %*u %lu %lu", &u, &s);
	}
	if (f)
		fclose(f);
	return (double)(u + s) / (double)sysconf(_SC_CLK_TCK);
}

static double own_cpu(void)
{
	struct rusage u;

	getrusage(RUSAGE_SELF, &u);
	return (double)(u.ru_utime.tv_sec + u.ru_stime.tv_sec) +
	       (double)(u.ru_utime.tv_usec + u.ru_stime.tv_usec) / 1e6;
}

/* Watches the connection; renews it. */
static void *watch(void *arg)
{
	struct pollfd p = { .events = POLLIN };

	(void)arg;
	for (;;) {
		p.fd = sock;
		if (poll(&p, 1, 50) <= 0 || !p.revents)
			continue;
		if (!o.reconnect)
			die("the server has hung up");
		while (!dial() || !handshake())
			usleep(10000);
	}
	return NULL;
}

static void on_term(int sig)
{
	(void)sig;
	stop = true;
}

static void go(bool last)
{
	for (unsigned i = 0; i < o.queues; i++)
		if (pthread_create(&queues[i].thread, NULL, run, &queues[i]))
			die("thread");
	if (!last) {
		struct timespec ts = { (time_t)o.seconds, (long)((o.seconds - (double)(time_t)o.seconds) * 1e9) };

		if (!stop)
			nanosleep(&ts, NULL);
		stop = true;
	}
	for (unsigned i = 0; i < o.queues; i++)
		pthread_join(queues[i].thread, NULL);
}

/* Everything is read once more. */
static void check_all(void)
{
	uint64_t n = queues[0].nblocks;

	o.check = true;
	o.requests = n;
	stop = false;
	for (unsigned i = 0; i < o.queues; i++)
		queues[i].issued = queues[i].next = 0;
	go(true);
}

static void report(double s, double cpu, double theirs)
{
	uint64_t done = 0, failed = 0, lat = 0, max = 0;

	for (unsigned i = 0; i < o.queues; i++) {
		done += queues[i].done;
		failed += queues[i].failed;
		lat += queues[i].lat_ns;
		max = queues[i].max_ns > max ? queues[i].max_ns : max;
	}
	printf("{\"requests\": %llu, \"failed\": %llu, \"seconds\": %.3f, \"iops\": %.0f, \"mib_s\": %.1f, "
	       "\"latency_us\": %.1f, \"max_ms\": %.1f, \"client_cpu_s\": %.2f, \"server_cpu_s\": %.2f, "
	       "\"connects\": %u}\n", (unsigned long long)done, (unsigned long long)failed, s,
	       (double)done / s, (double)done * o.block / s / 1048576,
	       done ? (double)lat / (double)done / 1000 : 0, (double)max / 1e6, cpu, theirs, connects);
	fflush(stdout);
}

static const char help[] =
	"usage: vhost-load [OPTION...] SOCKET\n\n"
	"  --queues N --depth N --block BYTES --rw read|write|mix --seq\n"
	"  --area BYTES       only the beginning of the disk\n"
	"  --seconds S        how long (2), or until SIGTERM; --requests N: or until each queue has sent so\n"
	"                     many\n"
	"  --verify           blocks say what they are, and are looked at; the disk is zeroes at first;\n"
	"                     all of them are read once more at the end\n"
	"  --flush-each       a flush follows each write, and counts as a part of it\n"
	"  --flush-end        a flush follows the last request, and counts in the total time\n"
	"  --random-data      write random bytes (default: zeroes)\n"
	"  --reconnect        the server may come and go\n"
	"  --may-fail         requests may fail; they are counted\n"
	"  --turns IN,OUT     descriptors: each request waits for a byte from IN, and puts one into OUT when it's\n"
	"                     answered\n"
	"  --out FILE         what is read gets there, at its place\n"
	"  --pid PID          the server, whose CPU time is shown\n"
	"  --seed N\n";

static void parse(int argc, char **argv)
{
	static const struct option opts[] = {
		{ "queues", 1, NULL, 'q' }, { "depth", 1, NULL, 'd' }, { "block", 1, NULL, 'b' },
		{ "rw", 1, NULL, 'r' }, { "seq", 0, NULL, 's' }, { "area", 1, NULL, 'a' },
		{ "seconds", 1, NULL, 't' }, { "requests", 1, NULL, 'n' }, { "verify", 0, NULL, 'v' },
		{ "reconnect", 0, NULL, 'R' }, { "may-fail", 0, NULL, 'f' }, { "pid", 1, NULL, 'p' },
		{ "seed", 1, NULL, 'S' }, { "turns", 1, NULL, 'T' }, { "out", 1, NULL, 'o' }, { "help", 0, NULL, 'h' },
		{ "flush-each", 0, NULL, 'F' }, { "flush-end", 0, NULL, 'E' }, { "random-data", 0, NULL, 'D' },
		{ 0 }
	};
	int c;

	while ((c = getopt_long(argc, argv, "", opts, NULL)) != -1) {
		switch (c) {
		case 'q': o.queues = (unsigned)atoi(optarg); break;
		case 'd': o.depth = (unsigned)atoi(optarg); break;
		case 'b': o.block = (uint32_t)strtoul(optarg, NULL, 0); break;
		case 'r': o.rw = *optarg == 'w' ? RW_WRITE : *optarg == 'm' ? RW_MIX : RW_READ; break;
		case 's': o.seq = true; break;
		case 'a': o.area = strtoull(optarg, NULL, 0); break;
		case 't': o.seconds = atof(optarg); break;
		case 'n': o.requests = strtoull(optarg, NULL, 0); break;
		case 'v': o.verify = true; break;
		case 'R': o.reconnect = true; break;
		case 'f': o.may_fail = true; break;
		case 'F': o.flush_each = true; break;
		case 'E': o.flush_end = true; break;
		case 'D': o.random_data = true; break;
		case 'p': o.pid = atoi(optarg); break;
		case 'T':
			if (sscanf(optarg, "%d,%d", &o.turn, &o.next) != 2)
				exit(2);
			break;
		case 'o':
			o.out = open(optarg, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
			if (o.out < 0)
				die("%s: %s", optarg, strerror(errno));
			break;
		case 'S': o.seed = strtoull(optarg, NULL, 0); break;
		case 'h': fputs(help, stdout); exit(0);
		default: exit(2);
		}
	}
	if (argc - optind != 1 || !o.queues || o.queues > VBLK_QUEUES_MAX || !o.depth || o.depth > RING / 3 ||
	    !o.block || o.block % 512 || (o.turn >= 0 && (o.queues > 1 || o.depth > 1))) {
		fputs(help, stderr);
		exit(2);
	}
	o.path = argv[optind];
}

int main(int argc, char **argv)
{
	double cpu, theirs;
	uint64_t t;
	pthread_t w;

	parse(argc, argv);
	signal(SIGPIPE, SIG_IGN);
	signal(SIGTERM, on_term);       /* ends the load, not what follows it */
	set_up(ask_size());
	if (!dial() || !handshake())
		die("%s: the server has gone", o.path);
	if (pthread_create(&w, NULL, watch, NULL))
		die("thread");
	cpu = own_cpu();
	theirs = cpu_of(o.pid);
	t = now_ns();
	go(o.requests != 0);
	t = now_ns() - t;
	report((double)t / 1e9, own_cpu() - cpu, cpu_of(o.pid) - theirs);
	if (o.verify)
		check_all();
	return 0;
}
