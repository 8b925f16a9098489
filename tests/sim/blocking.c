/* SPDX-License-Identifier: LGPL-2.1-or-later */
#undef _FORTIFY_SOURCE                  /* its longjmp() goes to callers only */
#include "tests/sim/blocking.h"

#include <setjmp.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <ucontext.h>

#include "common/mem.h"
#include "lockmgr/driver/private.h"

#define STACK_BYTES (256u << 10)
#define LOOK_NS (50 * MS)

enum ask { ASK_NOTHING, ASK_NAP, ASK_IO, ASK_WRITE };

struct fiber {
	struct host *h;
	enum task_kind task;
	void (*code)(struct host *);
	bool alive;
	bool fresh;                     /* not begun yet */
	jmp_buf place;
	int result;                     /* of what it has asked for */
	enum ask ask;
	uint64_t ns, voff;
	struct core_out out;
	const void *data;
	size_t len;
	_Alignas(16) uint8_t stack[STACK_BYTES];
};
static struct node {
	struct fiber fiber[2];
	const char *leaves;
	bool over;
	uint64_t said;                  /* with the beat that is under way */
	uint64_t beyond_ns;             /* for so long it has waited since then */
} nodes[MAX_HOSTS];
static struct lkm lkms[MAX_HOSTS];
static struct fiber *running;           /* NULL: the simulator itself */
static jmp_buf simulator;

struct vmfs_volume { int nothing; };
static struct vmfs_volume volume;

struct vmfs_volume *host_volume(void) { return &volume; }
struct lkm *host_lkm(struct host *h) { return &lkms[h->id]; }
bool host_over(const struct host *h) { return nodes[h->id].over || nodes[h->id].leaves; }

/* ---- tasks ---- */

/* Go on at @to; whoever goes on at @from returns from here.  swapcontext() would ask the kernel each time. */
static void swap(jmp_buf from, jmp_buf to)
{
	if (!_setjmp(from))
		_longjmp(to, 1);
}

static void fiber_main(void)
{
	struct fiber *f = running;

	f->code(f->h);
	f->alive = false;
	swap(f->place, simulator);
}

static void begin(struct fiber *f)
{
	ucontext_t context;

	getcontext(&context);
	context.uc_stack.ss_sp = f->stack;
	context.uc_stack.ss_size = sizeof(f->stack);
	context.uc_link = NULL;
	makecontext(&context, fiber_main, 0);
	if (!_setjmp(simulator))
		setcontext(&context);
}

static void resume(struct fiber *f)
{
	const bool fresh = f->fresh;

	f->ask = ASK_NOTHING;
	f->fresh = false;
	running = f;
	if (fresh)
		begin(f);
	else
		swap(simulator, f->place);
	running = NULL;
}

static void start(struct fiber *f, struct host *h, enum task_kind task, void (*code)(struct host *))
{
	struct lkm *lkm = host_lkm(h);

	f->h = h;
	f->task = task;
	f->code = code;
	f->alive = f->fresh = true;
	if (lkm->gen)
		return;
	lkm->rg = S.rg;
	lkm->mode = S.cfg.mode;
	lkm->slot = h->slot;
	lkm->beat_ms = S.beat_ms;
	lkm->slot_voff = h->slot_addr;
	lkm->gen = h->gen;
	lkm->owner = h->owner;
	atomic_init(&lkm->serial, 1);
	pthread_mutex_init(&lkm->mtx, NULL);
	pthread_mutex_init(&lkm->watch_mtx, NULL);
	pthread_cond_init(&lkm->cond, NULL);
	lkm->io.caw_fragile = S.cfg.fragile;
	lkm->observe.slots = h->slots;
	if (h->id % 3 != 2)
		lkm_remember_locks(lkm);
	if (lkm_mutex_init(lkm, NULL))
		abort();
}

/* The beat is the simulator's; what others are told with it (mutex.c) is asked of this one. */
static void kick(struct host *h, struct lkm *lkm)
{
	if (!lkm->core.kicked || !h->joined)
		return;
	lkm->core.kicked = false;
	beat_kick(&h->beat);
	if (h->task[T_BEAT].cmd < 0)
		task_wait(h, T_BEAT, 0);
}

void blocking_step(struct host *h, enum task_kind task, void (*code)(struct host *), const struct core_in *in)
{
	struct node *n = &nodes[h->id];
	struct fiber *f = &n->fiber[task == T_RECOVER];

	if (!f->alive)
		start(f, h, task, code);
	f->result = in->result;
	host_lkm(h)->core = h->beat;
	host_lkm(h)->core.kicked = false;
	resume(f);
	kick(h, host_lkm(h));
	if (n->leaves)
		host_crash(h, n->leaves);
	else if (f->ask == ASK_NAP)
		task_wait(h, task, f->ns);
	else if (f->ask == ASK_WRITE)
		task_write(h, task, f->voff, f->data, f->len);
	else if (f->ask == ASK_IO)
		task_do(h, task, &f->out);
}

void blocking_end(struct host *h)
{
	struct node *n = &nodes[h->id];
	struct lkm *lkm = host_lkm(h);

	n->over = true;
	for (int i = 0; i < 2; i++)
		while (n->fiber[i].alive)
			resume(&n->fiber[i]);
	if (lkm->gen) {
		pthread_mutex_destroy(&lkm->mtx);
		pthread_mutex_destroy(&lkm->watch_mtx);
		pthread_cond_destroy(&lkm->cond);
		lkm_mutex_fini(lkm);
		lkm_images_free(lkm);
		mem_free(lkm->recoveries);
	}
	memset(lkm, 0, sizeof(*lkm));
	n->leaves = NULL;
	n->over = false;
	n->beyond_ns = n->said = 0;
}

/* ---- what tasks ask for ---- */

static int say(int result, const char *what, uint64_t voff, struct err *err)
{
	static const struct { int errnum; enum err_cause cause; } causes[] = {
		{ ENOLINK, ERR_PATH_LOST }, { ETIMEDOUT, ERR_UNKNOWN_OUTCOME }, { EILSEQ, ERR_MISCOMPARE },
		{ EBADE, ERR_RESERVATION }, { ESTALE, ERR_FENCED }, { EBUSY, ERR_BUSY },
		{ EOPNOTSUPP, ERR_UNSUPPORTED },
	};

	for (size_t i = 0; result && i < sizeof(causes) / sizeof(causes[0]); i++)
		if (result == -causes[i].errnum)
			return err_set(err, causes[i].cause, "%s at %#llx", what, (unsigned long long)voff);
	return result ? err_set(err, ERR_IO, "%s at %#llx", what, (unsigned long long)voff) : 0;
}

/* Let the others go on until it is done. */
static int await(struct fiber *f, enum ask ask)
{
	if (host_over(f->h))
		return -ESTALE;
	f->ask = ask;
	swap(f->place, simulator);
	return host_over(f->h) ? -ESTALE : f->result;
}

void host_nap(struct host *h, uint64_t ns)
{
	running->ns = ns;
	if (host_over(h))
		nodes[h->id].beyond_ns += ns;
	await(running, ASK_NAP);
}

void host_leave(struct host *h, const char *why)
{
	if (!host_over(h))
		nodes[h->id].leaves = why;
}

static int ask_io(const struct core_out *out, const char *what, struct err *err)
{
	running->out = *out;
	return say(await(running, ASK_IO), what, out->voff, err);
}

uint64_t vmfs_volume_bytes(const struct vmfs_volume *vol) { (void)vol; return DISK_BYTES; }
uint32_t vmfs_volume_sector(const struct vmfs_volume *vol) { (void)vol; return SECTOR; }

int vmfs_volume_read(struct vmfs_volume *vol, void *buf, size_t len, uint64_t voff, struct err *err)
{
	const struct core_out out = core_read(voff, buf, len);

	(void)vol;
	return ask_io(&out, "read", err);
}

int vmfs_volume_write(struct vmfs_volume *vol, const void *buf, size_t len, uint64_t voff, unsigned flags,
		      struct err *err)
{
	(void)vol;
	(void)flags;
	running->data = buf;
	running->len = len;
	running->voff = voff;
	return say(await(running, ASK_WRITE), "write", voff, err);
}

int vmfs_volume_writev(struct vmfs_volume *vol, const struct iovec *iov, int n, uint64_t voff, unsigned flags,
		       struct err *err)
{
	MEM_AUTO uint8_t *buf = mem_alloc(CMD_BYTES);
	size_t len = 0;

	for (int i = 0; i < n; i++) {
		memcpy(buf + len, iov[i].iov_base, iov[i].iov_len);
		len += iov[i].iov_len;
	}
	return vmfs_volume_write(vol, buf, len, voff, flags, err);
}

/* What was discarded reads as zeroes. */
int vmfs_volume_discard(struct vmfs_volume *vol, uint64_t voff, uint64_t len, struct err *err)
{
	static const uint8_t zeroes[SECTOR];

	return vmfs_volume_write(vol, zeroes, (size_t)len, voff, 0, err);
}

int vmfs_volume_flush(struct vmfs_volume *vol, struct err *err)
{
	const struct core_out out = { .act = CORE_FLUSH };

	(void)vol;
	return ask_io(&out, "flush", err);
}

/* ---- waiting ---- */

static int out_of_it(const struct host *h, struct err *err)
{
	return err_set(err, ERR_FENCED, "host %d is out", h->id);
}

int host_wait_lease(void *ctx, struct err *err)
{
	struct host *h = ctx;

	while (!lkm_lease_ok(host_lkm(h))) {
		if (host_over(h))
			return out_of_it(h, err);
		host_nap(h, LOOK_NS);
	}
	return 0;
}

int host_wait_path(void *ctx, bool commit, struct err *err)
{
	struct host *h = ctx;
	const uint64_t lost = local_ns(h);

	(void)commit;
	do {
		if (host_over(h))
			return out_of_it(h, err);
		host_nap(h, LOOK_NS);
	} while (!lease_ok(h) || h->beat.good_ns <= lost);
	return host_over(h) ? out_of_it(h, err) : 0;
}

/* The clocks of whoever asks. */
int clock_gettime(clockid_t id, struct timespec *ts)
{
	const uint64_t ns = running ? local_ns(running->h) + nodes[running->h->id].beyond_ns : S.now;

	(void)id;
	ts->tv_sec = (time_t)(ns / SEC);
	ts->tv_nsec = (long)(ns % SEC);
	return 0;
}

/* ---- what is beneath lockmgr's lock.c and recover.c ---- */

static struct host *host_of(const struct lkm *lkm)
{
	return &S.host[lkm - lkms];
}

int lkm_io_do(const struct lkm_io *io, const struct core_out *out, struct err *err)
{
	(void)io;
	return ask_io(out, "lock manager", err);
}

bool lkm_lease_ok(const struct lkm *lkm)
{
	const struct host *h = host_of(lkm);

	return !host_over(h) && lease_ok(h);
}

int lkm_gate(struct lkm *lkm, struct err *err)
{
	return lkm_lease_ok(lkm) ? 0 : err_set(err, ERR_FENCED, "no heartbeat has landed for too long");
}

void lkm_end(struct lkm *lkm, enum lkm_state how, const char *why)
{
	(void)how;
	host_leave(host_of(lkm), why);
}

void lkm_progress(struct lkm *lkm, int result) { (void)lkm; (void)result; }
uint64_t lkm_slot_voff(const struct lkm *lkm) { return lkm->slot_voff; }
uint64_t lkm_gen(const struct lkm *lkm) { return lkm->gen; }
void lkm_owner(const struct lkm *lkm, struct vuuid *owner) { *owner = lkm->owner; }
uint64_t lkm_next_serial(struct lkm *lkm) { return atomic_fetch_add(&lkm->serial, 1); }
void lkm_count(struct lkm_counters *c, enum lkm_count what, uint64_t by) { (void)c; (void)what; (void)by; }

/* ---- what is beneath its mutex.c ---- */

void lkm_pause_ns(uint64_t ns) { host_nap(running->h, ns); }

void lkm_wait_until(pthread_cond_t *cond, pthread_mutex_t *mtx, uint64_t at_ns)
{
	(void)cond;
	(void)at_ns;
	pthread_mutex_unlock(mtx);
	host_nap(running->h, MS);
	pthread_mutex_lock(mtx);
}

int lkm_scan(const struct lkm_io *io, const struct lkm_region *rg, struct lkm_host **hosts, struct err *err)
{
	const size_t bytes = (size_t)rg->slots * rg->stride;
	MEM_AUTO uint8_t *buf = mem_alloc(bytes);
	struct lkm_host *h = mem_calloc(rg->slots, sizeof(*h));
	int n = 0, r = vmfs_volume_read(&volume, buf, bytes, rg->off, err);

	(void)io;
	for (uint32_t i = 0; i < rg->slots && !r; i++) {
		h[n] = (struct lkm_host){ .slot = i, .kind = LKM_HOST_REMOTE };
		n += !hb_decode(buf + i * rg->stride, HB_BYTES, rg->off + i * rg->stride, &h[n].hb, NULL) &&
		     h[n].hb.in_use;
	}
	*hosts = r ? NULL : h;
	if (r)
		mem_free(h);
	return r ? r : n;
}

void work_says(struct host *h, struct hb_disk *image)
{
	struct lkm *lkm = host_lkm(h);

	if (!lkm->mutex.needed)
		return;
	hb_ext_say(image->ext, lkm->mutex.says, atomic_load(&lkm->mutex.knows));
	nodes[h->id].said = lkm->mutex.asked;
}

void work_heard(struct host *h) { host_lkm(h)->mutex.heard = nodes[h->id].said; }

/* Of the thread that watches: journal.c does its work. */
bool lkm_job_claim(struct lkm *lkm, unsigned slot, uint64_t gen) { (void)lkm; (void)slot; (void)gen; return true; }
uint64_t lkm_job_end(struct lkm *lkm, unsigned slot) { (void)lkm; (void)slot; return 0; }
bool lkm_known_dead(const struct lkm *lkm, const struct lkm_host *h) { (void)lkm; (void)h; return false; }
int lkm_scan_slot(const struct lkm_io *io, const struct lkm_region *rg, unsigned slot, struct lkm_host *h,
		  struct err *err)
{
	(void)io; (void)rg; (void)slot; (void)h;
	return err_set(err, ERR_UNSUPPORTED, "nobody is known to be dead here");
}
const char *lkm_host_kind_to_str(enum lkm_host_kind kind) { return kind == LKM_HOST_DEAD ? "dead" : "?"; }
