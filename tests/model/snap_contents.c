/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Contents: each sector has a number of its own, which says when it was written. */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>

#include "common/checked.h"
#include "tests/lib/rnd.h"
#include "tests/lib/fake/snap_mem.h"
#include "tests/model/snap_model.h"

struct model m;
jmp_buf out_of_power, failed;

__attribute__((format(printf, 1, 2), noreturn))
void fail(const char *fmt, ...)
{
	va_list ap;

	printf("seed %llu, %s: ", (unsigned long long)m.seed, m.doing);
	va_start(ap, fmt);
	vprintf(fmt, ap);
	va_end(ap);
	printf("\n");
	longjmp(failed, 1);
}

uint64_t below(uint64_t n)
{
	return rnd(&m.rng) % n;
}

void must(int r)
{
	if (!r)
		return;
	if (m.crash && r == -EIO)
		longjmp(out_of_power, 1);
	fail("%d: %s", r, m.err.msg);
}

static void fill_sector(uint8_t *p, uint32_t sector, uint32_t v)
{
	memset(p, 0, 512);
	if (!v)
		return;
	rnd_fill((uint64_t)v << 20 ^ sector, p, 512);
	memcpy(p, &v, 4);
	memcpy(p + 4, &sector, 4);
}

/* The number in a sector; fails on anything that was never written there. */
static uint32_t number_in(const uint8_t *p, uint32_t sector)
{
	uint8_t want[512];
	uint32_t v;

	memcpy(&v, p, 4);
	fill_sector(want, sector, v);
	if (memcmp(p, want, 512) != 0)
		fail("sector %u has garbage (number %u of sector %u)", sector, v, ((const uint32_t *)(const void *)p)[1]);
	return v;
}

void open_top(void)
{
	must(snap_disk_open(m.s, m.top, SNAP_OPEN_WRITE, &m.d, &m.err));
}

void all_safe(void)
{
	memcpy(m.safe, m.now, sizeof(m.now));
	m.nlog = 0;
}

void close_top(void)
{
	struct snap_disk *d = m.d;

	m.d = NULL;
	must(snap_disk_close(d, &m.err));
	all_safe();
}

static void note(uint32_t sector, uint32_t v)
{
	if (m.nlog == MAX_LOG)
		fail("log is full");
	m.log[m.nlog].sector = sector;
	m.log[m.nlog++].v = v;
	m.now[sector] = v;
}

static uint64_t some_range(uint64_t *n)
{
	uint64_t at = below(m.sectors), most = below(4) ? 40 : 3000;

	if (below(3) == 0)
		at = round_down(at, 4096);
	*n = min_u64(1 + below(most), m.sectors - at);
	return at;
}

void do_write(void)
{
	uint64_t n, at = some_range(&n);
	uint8_t *buf = malloc(n * 512);
	uint32_t v = m.next++;
	int r;

	m.doing = "write";
	for (uint64_t i = 0; i < n; i++) {
		fill_sector(buf + i * 512, (uint32_t)(at + i), v);
		note((uint32_t)(at + i), v);
	}
	r = snap_disk_write(m.d, buf, n * 512, at * 512, &m.err);
	free(buf);
	must(r);
}

static bool overlaps(const struct snap_write *w, unsigned n, uint64_t off, uint64_t len)
{
	for (unsigned i = 0; i < n; i++)
		if (off < w[i].off + w[i].len && w[i].off < off + len)
			return true;
	return false;
}

/* Many at a time, in two pieces each; those that are left one by one. */
void do_write_many(void)
{
	enum { MANY = 40, MOST = 16 };
	static uint8_t data[MANY][MOST * 512], buf[MANY * MOST * 256];  /* not always enough */
	struct iovec iov[MANY][2];
	struct snap_write w[MANY];
	struct snap_piece pieces[MANY];
	unsigned n = 0;

	m.doing = "write many";
	for (unsigned i = 0; i < MANY; i++) {
		uint64_t len = min_u64(below(3) ? 8 : 1 + below(MOST), m.sectors), at = below(m.sectors - len + 1);
		uint32_t v = m.next++;

		at = below(3) ? round_down(at, 8) : at;
		if (overlaps(w, n, at * 512, len * 512))
			continue;
		for (uint64_t k = 0; k < len; k++) {
			fill_sector(data[n] + k * 512, (uint32_t)(at + k), v);
			note((uint32_t)(at + k), v);
		}
		iov[n][0] = (struct iovec){ data[n], len / 2 * 512 };
		iov[n][1] = (struct iovec){ data[n] + len / 2 * 512, (len - len / 2) * 512 };
		w[n] = (struct snap_write){ .off = at * 512, .iov = iov[n], .iovcnt = 2, .len = len * 512 };
		pieces[n] = (struct snap_piece){ data[n], len * 512, at * 512 };
		n++;
	}
	if (below(2)) {
		must(snap_disk_write_many(m.d, pieces, n, &m.err));
		return;
	}
	snap_disk_write_new(m.d, w, n, buf, sizeof(buf));
	for (unsigned i = 0; i < n; i++)
		if (!w[i].done)
			must(snap_disk_write(m.d, data[i], w[i].len, w[i].off, &m.err));
}

static void ignore_change(void *ctx, uint64_t off, uint64_t len)
{
	(void)ctx;
	(void)off;
	(void)len;
}

/* A guest writes in order, so that a delta disk copies ahead.  Each batch also has a write in the way of that copy. */
void do_write_stream(void)
{
	enum { STEP = 256, STEPS = 4, STRAY = 8, REACH = 2048 };
	static const struct snap_watch watch = { .changed = ignore_change };
	static uint8_t data[2][STEP * 512];
	uint64_t start;

	m.doing = "write a stream";
	if (m.sectors <= REACH)
		return;
	start = round_down(below(m.sectors - REACH), 8);
	snap_disk_watch(m.d, &watch);
	for (uint64_t step = 0; step < STEPS; step++) {
		const uint64_t at[2] = { start + step * STEP, start + REACH - (step + 1) * 100 };
		const uint64_t len[2] = { STEP, STRAY };
		const uint32_t v = m.next++;
		struct snap_piece pieces[2];

		for (unsigned i = 0; i < 2; i++) {
			for (uint64_t k = 0; k < len[i]; k++) {
				fill_sector(data[i] + k * 512, (uint32_t)(at[i] + k), v);
				note((uint32_t)(at[i] + k), v);
			}
			pieces[i] = (struct snap_piece){ data[i], len[i] * 512, at[i] * 512 };
		}
		must(snap_disk_write_many(m.d, pieces, 2, &m.err));
		(void)snap_disk_allocate_ahead(m.d, (at[0] + STEP) * 512, below(REACH) * 512);
	}
	snap_disk_watch(m.d, NULL);
}

/* What is committed survives this process and a power cut. */
void do_commit(void)
{
	static uint32_t got[MAX_SECTORS];

	m.doing = "commit";
	must(snap_disk_commit(m.d, &m.err));
	all_safe();
	if (m.job || m.crash)
		return;
	snap_mem_kill(m.s, true);
	(void)snap_disk_close(m.d, NULL);
	m.d = NULL;
	snap_mem_kill(m.s, false);
	open_top();
	read_all(m.d, got);
	for (uint64_t i = 0; i < m.sectors; i++)
		if (got[i] != m.now[i])
			fail("sector %llu has number %u after a kill, expected %u", (unsigned long long)i, got[i],
			     m.now[i]);
}

void do_zero(void)
{
	uint64_t n, at = some_range(&n);

	m.doing = "zero";
	for (uint64_t i = 0; i < n; i++)
		note((uint32_t)(at + i), 0);
	must(snap_disk_zero(m.d, at * 512, n * 512, &m.err));
}

void do_read(void)
{
	uint64_t n, at = some_range(&n);
	uint8_t *buf = malloc(n * 512);
	int r = snap_disk_read(m.d, buf, n * 512, at * 512, &m.err);

	m.doing = "read";
	for (uint64_t i = 0; i < n && !r; i++)
		if (number_in(buf + i * 512, (uint32_t)(at + i)) != m.now[at + i])
			fail("sector %llu has number %u, expected %u", (unsigned long long)(at + i),
			     number_in(buf + i * 512, (uint32_t)(at + i)), m.now[at + i]);
	free(buf);
	must(r);
}

void do_flush(void)
{
	m.doing = "flush";
	must((below(2) ? snap_disk_flush : snap_disk_flush_data)(m.d, &m.err));
	all_safe();
}

void read_all(struct snap_disk *d, uint32_t *v)
{
	uint64_t n = snap_disk_bytes(d) / 512;          /* a frozen link may be shorter */
	uint8_t *buf = malloc(n * 512);
	int r = snap_disk_read(d, buf, n * 512, 0, &m.err);

	memset(v, 0, MAX_SECTORS * 4);
	for (uint64_t i = 0; i < n && !r; i++)
		v[i] = number_in(buf + i * 512, (uint32_t)i);
	free(buf);
	must(r);
}

void compare(const char *path, const uint32_t *want)
{
	static uint32_t got[MAX_SECTORS];
	struct snap_disk *d;

	must(snap_disk_open(m.s, path, 0, &d, &m.err));
	read_all(d, got);
	(void)snap_disk_close(d, NULL);
	for (uint64_t i = 0; i < m.sectors; i++)
		if (got[i] != want[i])
			fail("%s: sector %llu has number %u, expected %u", path,
			     (unsigned long long)i, got[i], want[i]);
}

void read_frozen(struct frozen *f, bool part)
{
	struct snap_disk *d;
	int r = snap_disk_open(m.s, f->path, 0, &d, &m.err);

	free(f->v);
	f->v = NULL;
	if (r == -EPERM && part) {
		must(snap_disk_open(m.s, f->path, SNAP_OPEN_ALONE, &d, &m.err));
	} else {
		must(r);
		f->v = calloc(MAX_SECTORS, 4);
		read_all(d, f->v);
	}
	f->sectors = snap_disk_bytes(d) / 512;
	(void)snap_disk_close(d, NULL);
}

static void told(void *ctx, const char *what)
{
	(void)ctx;
	if (m.verbose)
		printf("check: %s\n", what);
}

/* The map says data where there is some. */
static void check_map(struct snap_disk *d)
{
	struct snap_run run;

	for (uint64_t at = 0; at < m.sectors; at += run.len / 512) {
		must(snap_disk_map(d, at * 512, (m.sectors - at) * 512, &run, &m.err));
		if (run.off != at * 512 || !run.len || run.len % 512)
			fail("map at %llu: %llu+%llu", (unsigned long long)at,
			     (unsigned long long)run.off, (unsigned long long)run.len);
		for (uint64_t i = at; run.kind != SNAP_K_DATA && i < at + run.len / 512; i++)
			if (m.now[i])
				fail("map calls sector %llu zeroes, it has number %u",
				     (unsigned long long)i, m.now[i]);
	}
}

/* What was written after a link was frozen is told by its change id. */
static void check_changes(struct snap_disk *d)
{
	for (size_t k = 0; m.tracked && k < m.nfrozen; k++) {
		uint64_t len;
		bool changed;

		if (!m.frozen[k].change_id[0])
			continue;
		for (uint64_t at = 0; m.frozen[k].v && at < m.sectors; at += len / 512) {
			len = (m.sectors - at) * 512;
			must(snap_changed(d, m.frozen[k].change_id, at * 512, &len, &changed, &m.err));
			for (uint64_t i = at; !changed && i < at + len / 512; i++)
				if (m.now[i] != m.frozen[k].v[i])
					fail("sector %llu isn't told to have changed since %s",
					     (unsigned long long)i, m.frozen[k].path);
		}
	}
}

void do_check(void)
{
	struct snap_check_result res;
	struct snap_disk *d;

	close_top();
	m.doing = "check";
	must(snap_disk_open(m.s, m.top, 0, &d, &m.err));
	must(snap_disk_check(d, NULL, told, NULL, &res, &m.err));
	if (res.problems)
		fail("%llu problems", (unsigned long long)res.problems);
	check_map(d);
	check_changes(d);
	(void)snap_disk_close(d, NULL);
	compare(m.top, m.now);
	for (size_t i = 0; i < m.nfrozen; i++) {
		if (m.frozen[i].v)
			compare(m.frozen[i].path, m.frozen[i].v);
		else if (snap_disk_open(m.s, m.frozen[i].path, 0, &d, &m.err) != -EPERM)
			fail("%s has part of the link above it, and isn't refused", m.frozen[i].path);
	}
	open_top();
}
