/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* How the hosts meet and keep in step.  Each writes only its own record, so this works without a correct ATS. */
#include "common/crc.h"
#include "qualify/private.h"

#define RECORD_VERSION 1u
#define JOIN_WATCH_MS 500u
#define IDLE_WATCH_MS 4000u /* longer than a healthy host stays silent */

union record {
	struct {
		char magic[8];
		le32 version, step;
		le64 key, run, tick, writes, pause_ms, faults;
		uint8_t registered, left;
		char name[QUALIFY_NAME_BYTES];
		uint8_t grade[QUALIFY_CHECKS];
		char text[QUALIFY_CHECKS][QUALIFY_TEXT_BYTES];
		le32 crc; /* of the bytes before it */
	};
	uint8_t bytes[BLOCK];
};
static_assert(sizeof(union record) == BLOCK, "a record fills one block");

static bool is_valid(const union record *rec)
{
	return memcmp(rec->magic, RECORD_MAGIC, sizeof(rec->magic)) == 0 && le32_get(rec->version) == RECORD_VERSION &&
	       le32_get(rec->crc) == crc32c(0, rec, offsetof(union record, crc));
}

static void copy_printable(char *to, const char *from, size_t size)
{
	memset(to, 0, size);
	for (size_t i = 0; i + 1 < size && from[i]; i++)
		to[i] = (char)(from[i] >= ' ' && from[i] <= '~' ? from[i] : '?');
}

static void decode(const union record *rec, struct member *m)
{
	m->step = le32_get(rec->step);
	m->key = le64_get(rec->key);
	m->run = le64_get(rec->run);
	m->tick = le64_get(rec->tick);
	m->host.writes = le64_get(rec->writes);
	m->host.pause_ms = le64_get(rec->pause_ms);
	m->host.faults = le64_get(rec->faults);
	m->registered = rec->registered;
	m->left = rec->left;
	copy_printable(m->host.name, rec->name, sizeof(rec->name));
	for (unsigned i = 0; i < QUALIFY_CHECKS; i++) {
		m->check[i].grade = (enum qualify_grade)min_u64(rec->grade[i], QUALIFY_FAILED);
		copy_printable(m->check[i].text, rec->text[i], QUALIFY_TEXT_BYTES);
	}
}

int qualify_publish(struct run *q)
{
	struct member *m = &q->self;
	union record rec = { .bytes = RECORD_MAGIC };

	rec.version = le32_of(RECORD_VERSION);
	rec.step = le32_of(m->step);
	rec.key = le64_of(m->key);
	rec.run = le64_of(m->run);
	rec.tick = le64_of(++m->tick);
	rec.writes = le64_of(m->host.writes);
	rec.pause_ms = le64_of(m->host.pause_ms);
	rec.faults = le64_of(m->host.faults);
	rec.registered = m->registered;
	rec.left = m->left;
	memcpy(rec.name, m->host.name, sizeof(rec.name));
	for (unsigned i = 0; i < QUALIFY_CHECKS; i++) {
		rec.grade[i] = (uint8_t)m->check[i].grade;
		memcpy(rec.text[i], m->check[i].text, QUALIFY_TEXT_BYTES);
	}
	rec.crc = le32_of(crc32c(0, &rec, offsetof(union record, crc)));
	return qualify_write(q, &rec, BLOCK, BOARD_AT + m->slot * BLOCK, BIO_FUA);
}

int qualify_read_member(struct run *q, unsigned i)
{
	struct member *m = &q->member[i];
	union record rec;
	const int r = qualify_read(q, &rec, BLOCK, BOARD_AT + m->slot * BLOCK);

	if (r || !is_valid(&rec) || le64_get(rec.key) != m->key)
		return r;
	decode(&rec, m);
	return 1;
}

/* ---- barriers ---- */

int qualify_await(struct run *q, unsigned i, uint32_t step)
{
	const struct member *m = &q->member[i];
	uint64_t heard = qualify_now_ms();

	for (;;) {
		const uint64_t tick = m->tick;
		int r = qualify_read_member(q, i);

		if (r < 0)
			return r;
		if (m->step && m->run != q->self.run)
			return err_set(q->err, ERR_INVALID,
				       "host %s has found other hosts; use the same --hosts on all", m->host.name);
		if (m->step >= step)
			return 0;
		if (m->tick != tick)
			heard = qualify_now_ms();
		if (m->left || qualify_timed_out(q, heard))
			return err_set(q->err, ERR_GONE,
				       "host %s has stopped; see its output, and start again on all hosts",
				       m->host.name);
		r = qualify_sleep(q, POLL_MS);
		if (!r && !q->fenced)
			r = qualify_publish(q);
		if (r)
			return r;
	}
}

int qualify_barrier(struct run *q)
{
	int r;

	q->self.step++;
	r = qualify_publish(q);
	for (unsigned i = 0; i < q->members && !r; i++)
		r = qualify_await(q, i, q->self.step);
	return r;
}

/* ---- joining ---- */

/* Two readings of the board.  The record of a killed host is the same in both. */
struct watch {
	union record before[BOARD_SLOTS], after[BOARD_SLOTS];
};

static bool is_active(const struct watch *w, unsigned slot)
{
	const union record *rec = &w->after[slot];

	return is_valid(rec) && !rec->left && memcmp(rec->bytes, w->before[slot].bytes, BLOCK) != 0;
}

static int watch_board(struct run *q, struct watch *w, unsigned ms, bool publish)
{
	int r = qualify_read(q, w->before, BOARD_BYTES, BOARD_AT);

	for (unsigned waited = 0; waited < ms && !r; waited += POLL_MS) {
		r = publish ? qualify_publish(q) : 0;
		if (!r)
			r = qualify_sleep(q, POLL_MS);
	}
	return r ? r : qualify_read(q, w->after, BOARD_BYTES, BOARD_AT);
}

static int refuse_active(struct run *q, const struct watch *w, uint32_t step)
{
	for (unsigned slot = 0; slot < BOARD_SLOTS; slot++) {
		struct member m;

		if (!is_active(w, slot))
			continue;
		decode(&w->after[slot], &m);
		if (m.step >= step)
			return err_set(q->err, ERR_BUSY, "host %s is qualifying this LUN; wait for it, or interrupt it",
				       m.host.name);
	}
	return 0;
}

int qualify_check_idle(struct run *q, uint32_t step)
{
	MEM_AUTO struct watch *w = mem_buffer(BLOCK, sizeof(*w));
	bool reached = false;
	int r;

	if (!w)
		return err_set(q->err, ERR_NOMEM, "buffer");
	r = qualify_read(q, w->after, BOARD_BYTES, BOARD_AT);
	for (unsigned slot = 0; slot < BOARD_SLOTS && !r; slot++)
		reached |= is_valid(&w->after[slot]) && le32_get(w->after[slot].step) >= step;
	if (!reached)
		return r;
	r = watch_board(q, w, IDLE_WATCH_MS, false);
	return r ? r : refuse_active(q, w, step);
}

/* Hosts that pick the same slot at once notice that, and pick again. */
static int pick_slot(struct run *q, const union record *board)
{
	uint8_t first;

	qualify_fill(&first, 1, q->self.key + clock_boot_ns());
	for (unsigned i = 0; i < BOARD_SLOTS; i++) {
		q->self.slot = (first + i) % BOARD_SLOTS;
		if (mem_is_zero(&board[q->self.slot], BLOCK))
			return 0;
	}
	return err_set(q->err, ERR_NO_SPACE, "the LUN has too many interrupted runs; use --clean");
}

/* Sets q->members if exactly the expected number of hosts is active. */
static int count_members(struct run *q, const struct watch *w)
{
	if (!is_active(w, q->self.slot) || le64_get(w->after[q->self.slot].key) != q->self.key)
		return pick_slot(q, w->after);
	q->done = 0;
	q->self.run = 0;
	for (unsigned slot = 0; slot < BOARD_SLOTS; slot++) {
		struct member *m = q->member + q->done;

		if (!is_active(w, slot))
			continue;
		if (q->done == q->params->hosts)
			return err_set(q->err, ERR_BUSY, "more than %u hosts are using the LUN; correct --hosts",
				       q->params->hosts);
		if (slot == q->self.slot)
			q->index = (unsigned)q->done;
		m->slot = slot;
		decode(&w->after[slot], m);
		q->self.run += m->key;
		q->done++;
	}
	if (q->done == q->params->hosts)
		q->members = q->params->hosts;
	return 0;
}

int qualify_join(struct run *q)
{
	MEM_AUTO struct watch *w = mem_buffer(BLOCK, sizeof(*w));
	const uint64_t begun = qualify_now_ms();
	int r;

	if (!w)
		return err_set(q->err, ERR_NOMEM, "buffer");
	qualify_begin_phase(q, "waiting for the other hosts", q->params->hosts, "hosts");
	r = qualify_read(q, w->after, BOARD_BYTES, BOARD_AT);
	if (!r)
		r = pick_slot(q, w->after);
	while (!r && !q->members) {
		if (qualify_timed_out(q, begun))
			return err_set(q->err, ERR_GONE,
				       "found %" PRIu64 " of %u hosts; start the command on each, with the same LUN",
				       q->done, q->params->hosts);
		r = watch_board(q, w, JOIN_WATCH_MS, true);
		if (!r)
			r = refuse_active(q, w, STEP_RUNNING);
		if (!r)
			r = count_members(q, w);
	}
	return r ? r : qualify_barrier(q);
}
