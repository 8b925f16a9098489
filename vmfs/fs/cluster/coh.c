/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Scopes: see coh.h. */
#include "vmfs/fs/cluster/coh.h"

#include <stdlib.h>

#include "common/tls.h"
#include "vmfs/fs/grow/follow.h"
#include "vmfs/fs/fs_priv.h"

#define OPTIMISTIC_TRIES 20u

static THREAD_LOCAL struct coh *top;

/* Of this thread, on this volume; NULL: none, or there are no others. */
static struct coh *scope(const struct vmfs_fs *fs)
{
	struct coh *c = top;

	while (c && !(c->active && c->fs == fs))
		c = c->outer;
	return c && atomic_load(&fs->crowd) ? c : NULL;
}

int coh_begin(struct coh *c, struct vmfs_fs *fs, struct err *err)
{
	struct turn_use use;
	int rc;

	c->active = false;
	c->fs = fs;
	if (!fs->turn.shared)
		return 0;
	for (struct coh *o = top; o; o = o->outer)
		if (o->active && o->fs == fs)
			return 0;
	rc = turn_enter(&use, fs, err);
	if (rc)
		return rc;
	*c = (struct coh){ .fs = fs, .active = true, .use = use, .outer = top };
	top = c;
	return 0;
}

/* ---- locks ---- */

/* One order for all hosts. */
static bool before(uint32_t type_a, uint64_t a, uint32_t type_b, uint64_t b)
{
	const bool fd_a = type_a == LOCK_TYPE_FD, fd_b = type_b == LOCK_TYPE_FD;

	return fd_a != fd_b ? fd_a : a < b;
}

static struct coh_lock *find(struct coh *c, uint64_t voff)
{
	for (unsigned i = 0; i < c->nlocks; i++)
		if (c->lock[i].voff == voff)
			return &c->lock[i];
	return NULL;
}

static void unpin(struct coh *c, struct coh_lock *l)
{
	if (l->pinned)
		md_lock_unpin(c->fs->md, l->voff);
	l->pinned = false;
}

static void drop(struct coh *c, unsigned i)
{
	unpin(c, &c->lock[i]);
	c->lock[i] = c->lock[--c->nlocks];
}

/* Room for one more: clusters that an earlier step needed go first. */
static struct coh_lock *add(struct coh *c, uint64_t voff, uint32_t type)
{
	for (unsigned i = c->nlocks; i-- > 0 && c->nlocks == COH_LOCKS;)
		if (c->lock[i].read || c->lock[i].type != LOCK_TYPE_FD)
			drop(c, i);
	if (c->nlocks == COH_LOCKS)
		return NULL;
	c->lock[c->nlocks] = (struct coh_lock){ .voff = voff, .type = type };
	return &c->lock[c->nlocks++];
}

void coh_conflict(struct vmfs_fs *fs, uint64_t voff, uint32_t type)
{
	struct coh *c = scope(fs);

	if (!c)
		return;
	c->conflict = true;
	c->only_read = false;
	c->at = voff;
	c->type = type;
}

bool coh_has_conflict(const struct vmfs_fs *fs)
{
	const struct coh *c = scope(fs);

	return c && c->conflict;
}

bool coh_may_spare(struct vmfs_fs *fs, uint64_t voff)
{
	struct coh *c = scope(fs);
	bool may;

	if (!c || !c->conflict || !c->only_read || c->at != voff)
		return false;
	may = c->spare == voff && c->spared;
	c->spare = may ? 0 : voff;      /* if it can't, after all, it waits like others */
	c->spared = false;
	return may;
}

int coh_write(struct vmfs_fs *fs, uint64_t voff, uint32_t type, struct err *err)
{
	struct coh *c = scope(fs);
	struct coh_lock *l;
	int rc;

	if (!c)
		return 0;
	l = find(c, voff);
	if (l && l->pinned && !l->read)
		return 0;
	if (!l)
		l = add(c, voff, type);
	if (!l)
		return err_set(err, ERR_INVALID, "an operation with more than %u locks", COH_LOCKS);
	rc = md_lock_pin(fs->md, voff, type, err);
	if (rc) {
		if (rc == -EBUSY)
			coh_conflict(fs, voff, type);
		if (!l->pinned)
			drop(c, (unsigned)(l - c->lock));
		return rc;
	}
	if (l->pinned)                  /* for reading, before */
		md_lock_unpin(fs->md, voff);
	l->pinned = true;
	l->read = false;
	return 0;
}

/* ---- reading without a lock ---- */

/* Its sector. */
static int look_at(struct vmfs_fs *fs, uint64_t voff, uint32_t type, struct lock_rec *rec, bool *wanted,
		   struct err *err)
{
	_Alignas(4096) uint8_t buf[4096];
	int rc = fs_read(fs, buf, vmfs_volume_sector(fs->vol), voff, err);

	if (!rc)
		rc = lock_decode(buf, LOCK_BYTES, type, voff, rec, err);
	if (!rc)
		lkm_lock_seen(fs->host, voff, buf);
	*wanted = !rc && lock_is_wanted(buf, rec->token);
	return rc;
}

/* Has another host, which isn't finished, got it exclusively?  0: no; -EBUSY.  @judge: ask for its slot; else
 * it isn't. */
static int judge(struct vmfs_fs *fs, uint64_t voff, const struct lock_rec *rec, bool ask, struct err *err)
{
	struct lkm_region rg;
	struct lkm_io io;
	struct vuuid self;
	int rc;

	if (rec->mode != LOCK_EXCLUSIVE)
		return 0;
	lkm_owner(fs->host, &self);
	if (vuuid_equal(&self, &rec->owner))    /* of another thread: its changes show by the epoch */
		return 0;
	vmfs_volume_lkm_region(fs->vol, &fs->g, &rg);
	vmfs_volume_lkm_io(fs->vol, &io);
	do
		rc = ask ? lkm_finished(&io, &rg, rec->hb_addr, rec->hb_gen, &rec->owner, err) : 0;
	while (rc < 0 && fs_again(fs, &rc, err));
	if (rc)
		return rc < 0 ? rc : 0;
	return err_set(err, ERR_LOCK_HELD, "lock at %#llx is held by another host (heartbeat slot at "
		       "%#llx)", (unsigned long long)voff, (unsigned long long)rec->hb_addr);
}

/* Who has it?  0: nobody exclusively; -EBUSY. */
static int look(struct vmfs_fs *fs, uint64_t voff, uint32_t type, struct lock_rec *rec, struct err *err)
{
	bool wanted;
	int rc = look_at(fs, voff, type, rec, &wanted, err);

	return rc || lock_is_claim(rec) ? rc : judge(fs, voff, rec, true, err);
}

bool coh_is_shared(struct vmfs_fs *fs, uint64_t voff)
{
	struct lock_rec rec;

	return !look(fs, voff, LOCK_TYPE_FD, &rec, NULL) && rec.mode == LOCK_READ_ONLY;
}

/* Reads the lock.  What any thread fetches from now on needs validation. */
static int observe(struct vmfs_fs *fs, uint64_t voff, uint32_t type, struct vmfs_lock_seen *seen, struct err *err)
{
	const uint64_t fetches = md_guard_fetches(fs->md, voff);
	struct lock_rec rec;
	const int rc = look(fs, voff, type, &rec, err);

	if (rc)
		return rc;
	*seen = (struct vmfs_lock_seen){ voff, md_guard_seen(fs->md, voff, rec.token), fetches };
	if (!lock_has_writer(&rec))
		coh_view_add(fs, seen);
	else
		coh_view_clear();       /* a writer changes the contents without a new token */
	return 0;
}

static int note_read(struct coh *c, const struct vmfs_lock_seen *seen, struct err *err)
{
	for (unsigned i = 0; i < c->nreads; i++)
		if (c->read[i].voff == seen->voff)
			return 0;       /* an earlier epoch is found invalid at the end */
	if (c->nreads == COH_READS)
		return err_set(err, ERR_INVALID, "an operation that reads more than %u objects",
			       COH_READS);
	c->read[c->nreads++] = *seen;
	return 0;
}

int coh_read(struct vmfs_fs *fs, uint64_t voff, uint32_t type, struct err *err)
{
	struct coh *c = scope(fs);
	struct vmfs_lock_seen seen;
	struct coh_lock *l;
	int rc;

	if (!c)
		return 0;
	l = find(c, voff);
	if (l && l->pinned)
		return 0;
	if (!l && md_lock_pin_held(fs->md, voff, false)) {
		l = add(c, voff, type);
		if (l) {
			l->pinned = l->read = true;
			return 0;
		}
		md_lock_unpin(fs->md, voff);
	}
	if (c->firmly)
		return coh_write(fs, voff, type, err);
	if (!c->tries && coh_sweep_find(fs, voff, &seen))
		return note_read(c, &seen, err);
	if (type == LOCK_TYPE_FD)
		coh_view_use(fs, voff);
	rc = coh_view_find(fs, voff, &seen) ? 0 : observe(fs, voff, type, &seen, err);
	if (rc == -EBUSY) {
		coh_conflict(fs, voff, type);
		c->only_read = true;
	}
	return rc ? rc : note_read(c, &seen, err);
}

void coh_read_content(struct vmfs_fs *fs)
{
	struct coh *c = scope(fs);

	if (c)
		c->checked = true;
}

void coh_wrote(struct vmfs_fs *fs)
{
	struct coh *c = scope(fs);

	if (c)
		c->wrote = true;
}

void coh_keep_on(struct vmfs_fs *fs)
{
	struct coh *c = scope(fs);

	if (c)
		c->keep_on = true;
}

bool coh_once(struct vmfs_fs *fs)
{
	struct coh *c = scope(fs);
	const bool first = !c || !c->recounted;

	if (c)
		c->recounted = true;
	return first;
}

/* Did nobody change what was read? */
static bool valid(struct coh *c)
{
	struct vmfs_fs *fs = c->fs;

	for (unsigned i = 0; i < c->nreads; i++) {
		const struct vmfs_lock_seen *r = &c->read[i];
		struct vmfs_lock_seen now;

		if (md_guard_epoch(fs->md, r->voff) != r->epoch)
			return false;
		if (!c->checked && md_guard_fetches(fs->md, r->voff) == r->fetches)
			continue;
		if (md_lock_pin_held(fs->md, r->voff, false)) {        /* since a moment ago */
			const bool same = md_guard_epoch(fs->md, r->voff) == r->epoch;

			md_lock_unpin(fs->md, r->voff);
			if (!same)
				return false;
			continue;
		}
		if (observe(fs, r->voff, 0, &now, NULL) || now.epoch != r->epoch)
			return false;
	}
	return true;
}

int coh_check(struct vmfs_fs *fs, struct err *err)
{
	struct coh *c = scope(fs);

	if (!c || !c->nreads)
		return 0;
	if (!valid(c)) {
		coh_conflict(fs, c->read[0].voff, LOCK_TYPE_FD);
		c->only_read = true;
		return err_set(err, ERR_LOCK_HELD, "another host changed what was read");
	}
	c->nreads = 0;
	return 0;
}

/* ---- waiting ---- */

/* A wait for what another host has. */
struct patience {
	uint64_t voff;
	uint64_t begun_ns;              /* 0: not yet */
	unsigned looks;
	struct lock_rec rec;            /* as last seen */
};

#define JUDGE_EVERY 8u                  /* looks: is who has it still there? */
#define BUSY_NS 100000000ull            /* so long it's worth to look often */

static bool is_time_to_judge(const struct patience *p)
{
	return p->looks % JUDGE_EVERY == JUDGE_EVERY - 1;
}

#define HOSTS_PER_NAP 4u

/* As often as they are given, but hosts not in step.  All hosts together poll no faster than a few do. */
static unsigned nap_ms(const struct coh *c, const struct patience *p)
{
	const unsigned poll = c->fs->turn.poll_ms * (1 + c->fs->space.npeers / HOSTS_PER_NAP), soon = poll / 5;
	const uint64_t now = clock_boot_ns();

	if (p->looks < 4)
		return 1;
	return (now - p->begun_ns < BUSY_NS ? soon : poll / 2) + 1 + (unsigned)(now / 1000 % (soon + 1));
}

bool coh_report_due(uint64_t begun_ns, unsigned *reports)
{
	const bool due = (clock_boot_ns() - begun_ns) / 1000000000 >= 3 + 30ull * *reports;

	*reports += due;
	return due;
}

/* Log which host an operation has waited for, for @ns.  @err (may be NULL) gets the same text. */
static int report_wait(const struct coh *c, const struct patience *p, const char *what, uint64_t ns,
		       struct err *err)
{
	const bool shared = p->rec.mode != LOCK_EXCLUSIVE && p->rec.num_holders;
	const uint64_t addr = shared ? p->rec.holders[0].hb_addr : p->rec.hb_addr;
	struct lkm_host_view *views = NULL;
	const char *ip = "no address";
	struct lkm_region rg;
	struct err e;
	uint64_t slot;
	int n, rc;

	vmfs_volume_lkm_region(c->fs->vol, &c->fs->g, &rg);
	slot = (addr - rg.off) / rg.stride;
	n = lkm_hosts(c->fs->host, &views, NULL);
	for (int i = 0; i < n; i++)
		if (views[i].slot == slot && views[i].hb.ip[0])
			ip = views[i].hb.ip;
	rc = err_set(&e, ERR_LOCK_HELD, "%s waiting for a lock after %.1f s: at %#llx, held by the host "
		     "in heartbeat slot %llu (%s)", what, (double)ns / 1e9,
		     (unsigned long long)p->voff, (unsigned long long)slot, ip);
	mem_free(views);
	log_warn("vmfs", "%s", e.msg);
	if (err)
		*err = e;
	return rc;
}

static int nap(struct coh *c, struct patience *p, struct err *err)
{
	struct vmfs_fs *fs = c->fs;
	const uint64_t now = clock_boot_ns(), limit = fs->turn.lock_timeout_ms * 1000000ull;
	unsigned ms;

	if (!p->begun_ns)
		p->begun_ns = now;
	if (limit && !c->keep_on && c->waited_ns + (now - p->begun_ns) >= limit)
		return report_wait(c, p, "gave up", limit, err);
	if (coh_report_due(p->begun_ns - c->waited_ns, &c->reports))
		report_wait(c, p, "still", c->waited_ns + (now - p->begun_ns), NULL);
	ms = nap_ms(c, p);
	p->looks++;
	return c->keep_on ? waits_until_out(fs, ms, err) : waits_for(fs, ms, err);
}

static void say_wanted(struct vmfs_fs *fs, uint64_t voff, uint32_t type)
{
	struct err ignored;

	lkm_want(fs->host, voff, type, &ignored);       /* failing does no harm: it's tried again */
}

static void count_wait(struct coh *c, const struct patience *p)
{
	const uint64_t ns = p->begun_ns ? clock_boot_ns() - p->begun_ns : 0;

	if (p->begun_ns)
		hist_add(&c->fs->turn.waits, ns);
	c->waited_ns += ns;
}

#define RETREAT_NS 1000000000ull

/* An operation that has begun its changes keeps its objects.  It needs no cluster between two transactions. */
static bool may_unpin(const struct coh *c, const struct coh_lock *l)
{
	return l->pinned && (l->type != LOCK_TYPE_FD || (!c->keep_on && !c->wrote));
}

static bool retreat(struct coh *c)
{
	bool any = false;

	for (unsigned i = 0; i < c->nlocks; i++) {
		if (!may_unpin(c, &c->lock[i]))
			continue;
		unpin(c, &c->lock[i]);
		any = true;
	}
	return any;
}

/* The awaited lock may be a dead host's, whose recovery may need a lock that is pinned here.  So a long wait unpins
 * what it can, and takes it again in order. */
static bool is_time_to_retreat(const struct coh *c, const struct patience *p)
{
	if (!p->begun_ns || clock_boot_ns() - p->begun_ns < RETREAT_NS)
		return false;
	for (unsigned i = 0; i < c->nlocks; i++)
		if (may_unpin(c, &c->lock[i]))
			return true;
	return false;
}

static int nap_or_retreat(struct coh *c, struct patience *p, struct err *err)
{
	return is_time_to_retreat(c, p) ? -EAGAIN : nap(c, p, err);
}

/* 0: nobody has it exclusively; -EBUSY: another host does, and knows that it is wanted. */
static int ask(struct coh *c, struct patience *p, uint32_t type, struct err *err)
{
	bool wanted;
	int rc = look_at(c->fs, p->voff, type, &p->rec, &wanted, err);

	if (!rc)
		rc = judge(c->fs, p->voff, &p->rec, is_time_to_judge(p), err);
	if (rc == -EBUSY && !wanted)
		say_wanted(c->fs, p->voff, type);
	return rc;
}

/* Who gives a lock does so sooner. */
static bool is_time_to_spare(const struct coh *c, const struct patience *p)
{
	return c->spare == p->voff && p->begun_ns && clock_boot_ns() - p->begun_ns >= BUSY_NS;
}

/* Until nobody has it exclusively, or it is to be done without. */
static int wait_readable(struct coh *c, uint64_t voff, uint32_t type, struct err *err)
{
	struct patience p = { .voff = voff };
	int rc;

	while ((rc = ask(c, &p, type, err)) == -EBUSY) {
		c->spared = is_time_to_spare(c, &p);
		rc = c->spared ? 0 : nap_or_retreat(c, &p, err);
		if (rc || c->spared)
			break;
	}
	count_wait(c, &p);
	return rc;
}

bool coh_is_held(struct vmfs_fs *fs, uint64_t voff, uint32_t type)
{
	struct lock_rec rec;

	return !look(fs, voff, type, &rec, NULL) && rec.mode != LOCK_FREE && rec.mode != LOCK_EXCLUSIVE;
}

/* Another host holds it for itself.  True: but perhaps it isn't needed any more.  What was met may have become another
 * object's since, which is what happens to descriptors that were free; so only who meets it again is refused. */
static bool is_refused_first(struct coh *c, uint64_t voff)
{
	const bool first = c->refused != voff;

	c->refused = voff;
	return first;
}

/* 1: it isn't ours, but the operation may do without it. */
static int wait_lock(struct coh *c, struct coh_lock *l, struct err *err)
{
	struct patience p = { .voff = l->voff };
	bool held = false;
	int rc;

	/* what is made just now isn't on the disk yet */
	l->pinned = md_lock_pin_held(c->fs->md, l->voff, true);
	if (l->pinned)
		return 0;
	for (;;) {
		rc = ask(c, &p, l->type, err);
		/* a dead host's may be taken before its slot is free: by who recovers it */
		if (!rc || (rc == -EBUSY && is_time_to_judge(&p))) {
			md_lock_moved(c->fs->md, l->voff, p.rec.token);
			rc = md_lock_pin(c->fs->md, l->voff, l->type, err);
		}
		if (rc == -ESTALE)      /* its object was removed; or we are out, which the next run finds */
			rc = 1;
		if (rc != -EBUSY)
			break;
		if (p.rec.mode != LOCK_EXCLUSIVE) {
			const bool was = held;  /* still so when tried again? */

			held = coh_is_held(c->fs, l->voff, l->type);
			if (held && was) {
				rc = is_refused_first(c, l->voff) ? 1 : rc;
				break;
			}
		}
		rc = nap_or_retreat(c, &p, err);
		if (rc)
			break;
	}
	count_wait(c, &p);
	l->pinned = !rc;
	return rc;
}

static int by_order(const void *a, const void *b)
{
	const struct coh_lock *x = a, *y = b;

	return before(x->type, x->voff, y->type, y->voff) ? -1 : 1;
}

/* Get what was met, and keep all that comes before. */
static int settle(struct coh *c, struct err *err)
{
	const uint64_t at = c->at;
	const uint32_t type = c->type;
	int rc;

	c->conflict = false;
	for (unsigned i = c->nlocks; i-- > 0;) {
		struct coh_lock *l = &c->lock[i];

		if (l->read)
			drop(c, i);
		else if (!before(l->type, l->voff, type, at))
			unpin(c, l);
	}
	if (!c->only_read && !find(c, at) && !add(c, at, type))
		return err_set(err, ERR_INVALID, "an operation with more than %u locks", COH_LOCKS);
	qsort(c->lock, c->nlocks, sizeof(c->lock[0]), by_order);
	do {
		rc = c->only_read ? wait_readable(c, at, type, err) : 0;
		for (unsigned i = 0; i < c->nlocks && !rc; i++) {
			if (c->lock[i].pinned)
				continue;
			rc = wait_lock(c, &c->lock[i], err);
			if (rc > 0) {
				drop(c, i);
				return 0;
			}
		}
	} while (rc == -EAGAIN && retreat(c));
	return rc;
}

static void new_run(struct coh *c)
{
	for (unsigned i = c->nlocks; i-- > 0;)
		if (c->lock[i].read)
			drop(c, i);
	c->nreads = 0;
	coh_view_clear();
	c->conflict = c->checked = c->recounted = false;
	c->firmly = ++c->tries > OPTIMISTIC_TRIES;
}

#define FOLLOWS 5u                      /* it may have grown several times */

/* What contradicts itself may be of a volume, or of a system file, that another host makes longer just now: first that
 * has to be in place.  Who does that may need what is pinned here, but no object that is being shortened or removed. */
static int follow(struct coh *c)
{
	struct vmfs_fs *fs = c->fs;
	int rc = 0;

	retreat(c);
	for (int k = 0; k < VMFS_RES_KINDS && !rc; k++)
		if (fs->res[k].present)
			rc = wait_readable(c, fs->res[k].file->fd_voff, LOCK_TYPE_FD, NULL);
	if (!rc)
		fs_follow_hosts(fs);
	return rc;
}

bool coh_again(struct coh *c, ssize_t *rc, struct err *err)
{
	int r;

	if (!c->active || !atomic_load(&c->fs->crowd))
		return false;
	if (*rc < 0 && c->conflict) {
		r = settle(c, err);
		if (r) {
			*rc = r;
			return false;
		}
		new_run(c);
		c->tries--;
		return true;
	}
	c->conflict = false;
	if (*rc < 0 && *rc != -ENOENT)          /* no wonder if it was read in the middle of a change */
		c->checked = true;
	if (!c->wrote && c->nreads && !valid(c)) {
		new_run(c);
		return true;
	}
	if (*rc == -EUCLEAN && c->followed++ < FOLLOWS && !follow(c)) {
		new_run(c);
		return true;
	}
	return false;
}

void coh_end(struct coh *c)
{
	struct vmfs_inode *i;

	if (!c->active)
		return;
	while (c->nlocks)
		drop(c, c->nlocks - 1);
	top = c->outer;
	turn_leave(&c->use);
	while ((i = c->deferred)) {
		c->deferred = i->defer_next;
		inode_finish(i);
	}
}

bool coh_defer(struct vmfs_inode *inode)
{
	struct coh *c = scope(inode->fs);

	if (!c)
		return false;
	inode->defer_next = c->deferred;
	c->deferred = inode;
	return true;
}

int coh_wait_lock_direct(struct vmfs_fs *fs, uint64_t voff, uint32_t type, bool fua, uint64_t *token,
			 struct err *err)
{
	struct coh c = { .fs = fs, .keep_on = true };
	struct patience p = { .voff = voff };
	int rc;

	while ((rc = lkm_lock(fs->host, voff, type, LOCK_EXCLUSIVE, fua, token, err)) == -EBUSY &&
	       fs->turn.shared) {
		bool wanted;

		if (look_at(fs, voff, type, &p.rec, &wanted, NULL) || !wanted)
			say_wanted(fs, voff, type);
		rc = nap(&c, &p, err);
		if (rc)
			return rc;
	}
	return rc;
}
