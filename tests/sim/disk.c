/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The virtual disk: commands take time, get lost, land late, are executed twice; what is not flushed
 * goes with the power; persistent reservations, presence bytes. */
#include "tests/sim/sim.h"

#include <string.h>

/* The last compare-and-writes, for those that aren't atomic. */
#define OVERLAP_NS (3 * MS)
#define OVERLAPS 16u

static struct { uint64_t at, voff; int host; uint8_t was[SECTOR]; } swapped[OVERLAPS];

void disk_init(void)
{
	memset(swapped, 0, sizeof(swapped));
	while (S.n_used) {
		const uint64_t i = S.used[--S.n_used];

		memset(S.disk + i * SECTOR, 0, SECTOR);
		memset(S.stable + i * SECTOR, 0, SECTOR);
		S.is_used[i] = S.is_soft[i] = false;
	}
	S.n_soft = 0;
	for (unsigned i = 0; i < S.rg.slots; i++) {
		struct hb hb = { .addr = S.rg.off + i * SECTOR };

		hb_encode(&hb, S.disk + hb.addr);
	}
	for (int i = 0; i < N_SETS; i++) {
		struct lock_rec l = { .type = LOCK_TYPE_FD, .addr = lock_off(i), .token = 1 };
		struct content c = { .kind = KIND_META, .b_kind = KIND_META, .counter = 1 };

		lock_encode(&l, S.disk + l.addr);
		memcpy(S.disk + meta_off(i), &c, sizeof(c));
		memcpy(S.disk + meta_off(i) + SECTOR, &c, sizeof(c));
		S.ghost[i] = (struct ghost){ .acked = 1, .maybe = 1 };
	}
	memcpy(S.stable + REGION_OFF, S.disk + REGION_OFF, MAX_SLOTS * SECTOR);
	memcpy(S.stable + LOCKS_OFF, S.disk + LOCKS_OFF, JOURNALS_OFF - LOCKS_OFF);
}

int cmd_new(int host, enum task_kind task, enum cmd_op op)
{
	for (int i = 0; i < MAX_CMDS; i++)
		if (!S.cmd[i].used) {
			struct cmd *c = &S.cmd[i];

			c->used = true;
			c->id = ++S.cmd_seq;
			c->hold_ns = 0;
			c->accepted = false;
			c->beside = c->beside_own = c->landed = c->dead = c->twice = c->lose_status = c->fua = false;
			c->op = op;
			c->host = host;
			c->life = S.host[host].life;
			c->task = task;
			c->result = 0;
			c->victim = c->common = -1;
			c->buf = NULL;
			c->slot_addr = S.host[host].slot_addr;
			c->gen = S.host[host].gen;
			memset(c->tokens, 0, sizeof(c->tokens));
			return i;
		}
	fail("too many commands");
	return -1;
}

static uint64_t delay(void)
{
	if (chance(20) && S.cfg.noise)
		return rnd(2 * SEC);
	return MS / 4 + rnd(6 * MS);
}

static bool is_write(const struct cmd *c) { return c->op == C_WRITE || c->op == C_CAW; }

/* What asks nothing of the target: locks of presence are the machine's. */
static bool is_local(const struct cmd *c)
{
	return c->op == C_TAKE || c->op == C_DROP;
}

/* A compare-and-write whose status is lost, or that lands after that, or twice; plain writes are
 * reported only when they are executed or can't be any more. */
static void noise(struct cmd *c, uint64_t *land, uint64_t *done)
{
	unsigned kind = (unsigned)rnd(1000);
	struct host *h = &S.host[c->host];

	if (S.now < h->path_lost_until && !is_local(c)) {
		c->dead = true;
		c->result = -ENOLINK;
		*done = S.now + MS + rnd(S.cfg.mode == LKM_FENCE_TIME ? SEC : 3 * SEC);
		return;
	}
	if (h->late_until > S.now && c->task == T_BEAT && c->op == C_CAW)
		*done = *land + (S.submit_ms + 700) * MS;
	if (!S.cfg.noise || c->op != C_CAW)
		return;
	if (kind < 15) {                /* executed, status lost */
		c->lose_status = true;
		*done = *land + rnd(2 * SEC);
	} else if (kind < 22) {         /* not executed */
		c->dead = true;
		c->result = -ETIMEDOUT;
		*done = S.now + rnd(2 * SEC);
	} else if (S.cfg.array && !S.cfg.fua) {
		return;                 /* "ATS, then a flush" relies on an initiator that ends a command before it reports */
	} else if (kind < 30 && S.cfg.mode != LKM_FENCE_FILE) { /* executed after its timeout */
		c->lose_status = true;
		*done = S.now + rnd(SEC);
		*land = *done + rnd(S.cfg.mode == LKM_FENCE_TIME ? 8 * SEC : 30 * SEC);
	} else if (kind < 36) {
		c->twice = true;
		*done = *land + 2 * MS + rnd(100 * MS);
	}
}

void cmd_submit(int i)
{
	struct cmd *c = &S.cmd[i];
	struct host *h = &S.host[c->host];
	uint64_t land, done;

	c->submit_ns = S.now;
	land = S.now + delay();
	done = land + delay() / 4;
	noise(c, &land, &done);
	if (h->squeeze_until > S.now && c->op == C_CAW && c->task == T_BEAT) {
		if (!h->squeezed) {     /* lands at once, and is heard of at the last moment */
			h->squeezed = true;
			c->dead = c->twice = c->lose_status = false;
			c->result = 0;
			land = S.now + MS;
			done = S.now + S.io_ms * MS - 50 * MS;
		} else {
			c->dead = true;
			c->result = -ENOLINK;
			done = S.now + 50 * MS;
		}
	} else if (h->squeezed && h->squeeze_until > S.now && c->op == C_WRITE && c->task == T_WORK) {
		land = S.now + S.io_ms * MS - 20 * MS;
		done = land + MS;
	}
	if (!c->dead)
		event_add(land, E_LAND, -1, i, c->id);
	if (c->twice)
		event_add(land + MS + (done - land) / 2, E_LAND_AGAIN, -1, i, c->id);
	event_add(done > land || c->dead || c->lose_status ? done : land + 1, E_DONE, -1, i,
		  c->id);
}

/* ---- execution ---- */

static void put(const struct cmd *c, uint64_t voff, const uint8_t *image)
{
	uint8_t old[SECTOR];

	array_sector_written(c, voff);
	if (!S.is_used[voff / SECTOR])
		S.used[S.n_used++] = (uint32_t)(voff / SECTOR);
	S.is_used[voff / SECTOR] = true;
	memcpy(old, S.disk + voff, SECTOR);
	memcpy(S.disk + voff, image, SECTOR);
	if (c->fua) {
		memcpy(S.stable + voff, image, SECTOR);
	} else if (!S.is_soft[voff / SECTOR]) {
		S.is_soft[voff / SECTOR] = true;
		S.soft[S.n_soft++] = (uint32_t)(voff / SECTOR);
	}
	if (memcmp(old, image, SECTOR))
		oracle_changed(c, voff, old, image);
}

bool disk_accepts(int host)
{
	return S.cfg.mode != LKM_FENCE_PR || S.keys[host] || S.unreserved;
}

void disk_register(int host, uint64_t key)
{
	S.keys[host] = key;
	S.unreserved = false;
}

void disk_write(const struct cmd *c)
{
	oracle_before_write(c);
	for (uint64_t i = 0; i < c->len; i += SECTOR)
		put(c, c->voff + i, c->a + i);
}

/* A write of several sectors that is aborted has been executed in part. */
static void tear(struct cmd *c)
{
	const bool whole = c->hold_ns && chance(700);

	if (c->op != C_WRITE || c->dead || c->len <= SECTOR || !S.cfg.noise || S.now < S.stall_until ||
	    !disk_accepts(c->host) || gate_holds(c) || (!whole && chance(500)))
		return;
	oracle_before_write(c);
	c->fua = whole && chance(500);  /* it was on its way to the disk itself */
	for (uint64_t i = 0; i < c->len; i += SECTOR)
		if (whole || chance(500))
			put(c, c->voff + i, c->a + i);
}

static void kill_nexus(int host)
{
	for (int i = 0; i < MAX_CMDS; i++)
		if (S.cmd[i].used && S.cmd[i].host == host && !S.cmd[i].landed)
			tear(&S.cmd[i]);
	S.keys[host] = 0;
	for (int i = 0; i < MAX_CMDS; i++)
		if (S.cmd[i].used && S.cmd[i].host == host && !S.cmd[i].landed && !S.cmd[i].accepted) {
			S.cmd[i].dead = true;
			S.cmd[i].result = -EBADE;
		}
}

static int kill_victim(struct cmd *c)
{
	struct hb hb;

	if (hb_decode(c->a, HB_BYTES, S.rg.off + c->slot * SECTOR, &hb, NULL))
		return -EUCLEAN;
	if (S.cfg.mode == LKM_FENCE_PR)
		for (int i = 0; i < S.cfg.hosts; i++)
			if (S.keys[i] == hb.ext.pr_key)
				kill_nexus(i);
	if (S.cfg.mode == LKM_FENCE_FILE)
		for (int i = 0; i < S.cfg.hosts; i++)
			if (S.host[i].up && S.host[i].joined && S.host[i].slot_addr == hb.addr &&
			    S.host[i].gen == hb.gen)
				host_crash(&S.host[i], "killed");
	return 0;
}

/* What was not flushed becomes durable, or (@cut) does so in part and is gone for the rest. */
static void harden(bool cut)
{
	while (S.n_soft) {
		const uint64_t i = S.soft[--S.n_soft], voff = i * SECTOR;

		S.is_soft[i] = false;
		if (!cut || chance(500)) {
			memcpy(S.stable + voff, S.disk + voff, SECTOR);
		} else {
			array_sector_lost(voff);
			memcpy(S.disk + voff, S.stable + voff, SECTOR);
		}
	}
}

void disk_flush(void)
{
	harden(false);
}

/* ---- compare-and-writes that aren't atomic ---- */

static int compare_write(struct cmd *c)
{
	const uint8_t *is = S.disk + c->voff;
	unsigned i = 0;

	if (memcmp(is, c->b, SECTOR)) {
		/* did it compare before another one wrote that was carried out meanwhile? */
		while (i < OVERLAPS && (swapped[i].voff != c->voff || swapped[i].at > S.now ||
					S.now - swapped[i].at > OVERLAP_NS || swapped[i].at < c->submit_ns ||
					memcmp(swapped[i].was, c->b, SECTOR)))
			i++;
		if (i == OVERLAPS || !S.cfg.fragile || c->landed)
			return -EILSEQ;
		c->beside = true;
		c->beside_own = swapped[i].host == c->host;
		trace("host %d: compare-and-write at %#llx beside another one of host %d", c->host,
		      (unsigned long long)c->voff, swapped[i].host);
	} else if (S.cfg.fragile) {
		i = (unsigned)(c->id % OVERLAPS);
		swapped[i].at = S.now;
		swapped[i].voff = c->voff;
		swapped[i].host = c->host;
		memcpy(swapped[i].was, is, SECTOR);
	}
	put(c, c->voff, c->a);
	return 0;
}

static int execute(struct cmd *c)
{
	switch (c->op) {
	case C_READ:
		memcpy(c->a, S.disk + c->voff, c->len);
		return 0;
	case C_WRITE:
		disk_write(c);
		return 0;
	case C_CAW:
		return compare_write(c);
	case C_FLUSH:
		harden(false);
		return 0;
	case C_TAKE:
		if (S.cfg.mode != LKM_FENCE_FILE)
			return -EOPNOTSUPP;
		if (S.presence[c->slot] && S.presence[c->slot] != c->host + 1)
			return -EBUSY;
		S.presence[c->slot] = c->host + 1;
		return 0;
	case C_DROP:
		if (S.presence[c->slot] == c->host + 1)
			S.presence[c->slot] = 0;
		return 0;
	case C_REGISTER:
		disk_register(c->host, c->key);
		return 0;
	case C_CHECK:
		return S.keys[c->host] == c->key ? 0 : -ESTALE;
	case C_KILL:
		return kill_victim(c);
	}
	return -EINVAL;
}

/* True if the command is not executed now. */
static bool array_defers(struct cmd *c)
{
	if (!S.cfg.array || is_local(c) || c->accepted)
		return false;
	if (gate_holds(c)) {
		if (S.now < S.host[c->host].path_lost_until) {
			c->dead = true;
			c->result = -ETIMEDOUT;
		}
		return true;
	}
	if (S.now < S.errors_until && chance(100)) {
		if (!gate_repeats(c) && c->life == S.host[c->host].life)
			host_crash(&S.host[c->host], "a command failed");
		return true;
	}
	c->accepted = S.cfg.lio && c->op == C_WRITE && disk_accepts(c->host);
	return false;
}

/* The LOGICAL UNIT RESET after a preemption is answered when the victim's commands have ended. */
static bool reset_waits(const struct cmd *c)
{
	if (c->op != C_KILL || MUTATED(NO_RESET))
		return false;
	for (int i = 0; i < MAX_CMDS; i++) {
		const struct cmd *other = &S.cmd[i];

		if (other->used && other->accepted && !other->landed && !other->dead && !S.keys[other->host])
			return true;
	}
	return false;
}

void cmd_land(int i, bool again)
{
	struct cmd *c = &S.cmd[i];

	if (c->dead)
		return;
	if (array_defers(c)) {
		event_add(S.now + 20 * MS, again ? E_LAND_AGAIN : E_LAND, -1, i, c->id);
		return;
	}
	if (S.now < S.stall_until || S.now < c->hold_ns) {
		uint64_t at = (S.now < c->hold_ns ? c->hold_ns : S.stall_until) + 1 + rnd(20 * MS);

		if (S.cfg.mode == LKM_FENCE_TIME && at - c->submit_ns > S.io_ms * MS) {
			c->dead = true;
			c->result = -ETIMEDOUT;
			return;
		}
		event_add(at, again ? E_LAND_AGAIN : E_LAND, -1, i, c->id);
		return;
	}
	if (!disk_accepts(c->host) && !c->accepted && (is_write(c) || c->op == C_KILL)) {
		c->dead = true;
		c->result = -EBADE;
		return;
	}
	gate_before(c);
	c->result = execute(c);
	gate_after(c);
	if (c->op == C_CAW && c->result == -EILSEQ)
		memcpy(c->found, S.disk + c->voff, SECTOR);
	c->landed = true;
	if (c->life < 0)                /* its host was told long ago */
		c->used = false;
}

void cmd_finish(int i)
{
	struct cmd *c = &S.cmd[i];

	if ((!c->landed && !c->dead && !c->lose_status) || reset_waits(c)) {        /* stalled */
		event_add(S.now + 5 * MS, E_DONE, -1, i, c->id);
		return;
	}
	if (c->lose_status && c->result != -EBADE)
		c->result = -ETIMEDOUT;
	if (gate_holds(c) || (S.cfg.array && !S.cfg.fua))
		c->dead = true;
	gate_done(c);
	host_done(c->host, c->life, c->task, i);
	if (c->landed || c->dead)
		c->used = false;
	else                            /* its host is told; it lands later */
		c->life = -1;
}

bool disk_quiet(int host)
{
	for (int i = 0; i < MAX_CMDS; i++)
		if (S.cmd[i].used && S.cmd[i].host == host && !S.cmd[i].landed && !S.cmd[i].dead)
			return false;
	return true;
}

static void forget_commands(bool local_ones)
{
	for (int i = 0; i < MAX_CMDS; i++)
		if (S.cmd[i].used && !S.cmd[i].landed && (local_ones || !is_local(&S.cmd[i]))) {
			tear(&S.cmd[i]);
			S.cmd[i].dead = true;
			S.cmd[i].result = -ETIMEDOUT;
		} else if (S.cfg.array && S.cmd[i].twice) {
			S.cmd[i].dead = true;
		}
}

void disk_reset(void)
{
	forget_commands(false);
}

void disk_power_cut(void)
{
	forget_commands(true);
	harden(true);
}
