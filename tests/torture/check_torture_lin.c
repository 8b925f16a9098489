/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: check */
/* The checker of histories: what can have been is let through, what can't is found. */
#include <stdlib.h>
#include <string.h>

#include "tests/lib/rnd.h"
#include "tests/lib/suite.h"
#include "tests/torture/world.h"

/* Rows of tables leave out what is zero. */
#pragma GCC diagnostic ignored "-Wmissing-field-initializers"

#define R LIN_READ
#define W LIN_WRITE
#define C LIN_CREATE
#define X LIN_CLEAR
#define END LIN_CRASH
#define NO LIN_REFUSED
#define MAYBE LIN_UNKNOWN

struct op {
	unsigned t0, t1, host, kind, val, result, durable;
};
static const struct history {
	const char *what;
	bool can, lost;
	struct op op[10];
} histories[] = {
	{ "nothing", true, false, { { 0 } } },
	{ "read after write", true, false, { { 1, 2, 0, W, 7 }, { 3, 4, 1, R, 7 } } },
	{ "stale read", false, false, { { 1, 2, 0, W, 7 }, { 3, 4, 0, W, 8 }, { 5, 6, 1, R, 7 } } },
	{ "read beside writes", true, false,
	  { { 1, 9, 0, W, 7 }, { 1, 9, 2, W, 8 }, { 2, 3, 1, R, 7 }, { 4, 5, 1, R, 8 } } },
	{ "values that come back", false, false,
	  { { 1, 9, 0, W, 7 }, { 1, 9, 2, W, 8 }, { 2, 3, 1, R, 7 }, { 4, 5, 1, R, 8 },
	    { 6, 7, 1, R, 7 } } },
	{ "from nowhere", false, false, { { 1, 2, 0, W, 7 }, { 3, 4, 1, R, 9 } } },
	{ "two owners", false, false, { { 1, 2, 0, C, 7 }, { 3, 4, 1, C, 8 } } },
	{ "two owners at once", false, false, { { 1, 4, 0, C, 7 }, { 2, 3, 1, C, 8 } } },
	{ "one owner after the other", true, false,
	  { { 1, 2, 0, C, 7 }, { 3, 4, 1, C, 8, NO }, { 4, 5, 0, X, 7 }, { 5, 7, 1, C, 8 } } },
	{ "refused without an owner", false, false,
	  { { 1, 2, 0, C, 7 }, { 3, 4, 0, X, 7 }, { 5, 6, 1, C, 8, NO } } },
	{ "something taken twice", false, false,
	  { { 1, 2, 0, C, 7 }, { 3, 6, 0, X, LIN_ANY }, { 4, 5, 1, X, LIN_ANY } } },
	{ "taken for another", false, false, { { 1, 2, 0, C, 7 }, { 3, 6, 0, X, 9 } } },
	{ "listed", true, false, { { 1, 2, 0, C, 7 }, { 3, 4, 1, R, LIN_ANY } } },
	{ "listed too late", false, false,
	  { { 1, 2, 0, C, 7 }, { 3, 4, 0, X, 7 }, { 5, 6, 1, R, LIN_ANY } } },
	{ "unknown, happened", true, false, { { 1, 9, 0, W, 7, MAYBE }, { 3, 4, 1, R, 7 } } },
	{ "unknown, didn't", true, false, { { 1, 9, 0, W, 7, MAYBE }, { 3, 4, 1, R, 0 } } },
	{ "unknown, happened later", true, false,
	  { { 1, 9, 0, W, 7, MAYBE }, { 3, 4, 1, R, 0 }, { 5, 6, 1, R, 7 } } },
	{ "unknown, then undone", false, false,
	  { { 1, 9, 0, W, 7, MAYBE }, { 3, 4, 1, R, 7 }, { 5, 6, 1, R, 0 } } },
	{ "too late: it was taken over", false, false,
	  { { 1, 4, 0, W, 7, MAYBE }, { 5, 6, 1, W, 8 }, { 7, 8, 1, R, 7 } } },
	{ "lost with its host", true, false,
	  { { 1, 2, 0, W, 7 }, { 3, 4, 0, END }, { 5, 6, 1, R, 0 } } },
	{ "not lost with its host", true, false,
	  { { 1, 2, 0, W, 7 }, { 3, 4, 0, END }, { 5, 6, 1, R, 7 } } },
	{ "lost, and there again", false, false,
	  { { 1, 2, 0, W, 7 }, { 3, 4, 0, END }, { 5, 6, 1, R, 0 }, { 7, 8, 1, R, 7 } } },
	{ "lost without a reason", false, false, { { 1, 2, 0, W, 7 }, { 5, 6, 1, R, 0 } } },
	{ "lost with another host", false, false,
	  { { 1, 2, 0, W, 7 }, { 3, 4, 2, END }, { 5, 6, 1, R, 0 } } },
	{ "lost though durable", false, false,
	  { { 1, 2, 0, W, 7, LIN_OK, 1 }, { 3, 4, 0, END }, { 5, 6, 1, R, 0 } } },
	{ "lost down to what was durable", true, false,
	  { { 1, 2, 0, W, 7, LIN_OK, 1 }, { 3, 4, 0, W, 8 }, { 5, 6, 0, END }, { 7, 8, 1, R, 7 } } },
	{ "lost though another saw it", false, false,
	  { { 1, 2, 0, W, 7 }, { 2, 3, 1, R, 7 }, { 3, 4, 0, END }, { 5, 6, 1, R, 0 } } },
	{ "contents, without power", true, true,
	  { { 1, 2, 0, W, 7 }, { 2, 3, 1, R, 7 }, { 3, 4, 0, END }, { 5, 6, 1, R, 0 } } },
	{ "durable contents, without power", false, true,
	  { { 1, 2, 0, W, 7, LIN_OK, 1 }, { 3, 4, 0, END }, { 5, 6, 1, R, 0 } } },
	{ "an owner that died", false, false,
	  { { 1, 2, 0, C, 7, LIN_OK, 1 }, { 3, 4, 0, END }, { 5, 6, 1, C, 8 } } },
};

static enum lin_verdict check(const struct history *h)
{
	struct lin_op op[10];
	size_t n = 0, stuck;

	for (; n < 10 && h->op[n].t1; n++)
		op[n] = (struct lin_op){ .t0 = h->op[n].t0, .t1 = h->op[n].t1, .val = h->op[n].val,
					 .host = h->op[n].host, .kind = (uint8_t)h->op[n].kind,
					 .result = (uint8_t)h->op[n].result,
					 .durable = h->op[n].durable };
	return lin_check(op, n, 0, h->lost, &stuck);
}

START_TEST(test_histories)
{
	const struct history *h = &histories[_i];

	ck_assert_msg(check(h) == (h->can ? LIN_YES : LIN_NO), "%s", h->what);
}
END_TEST

/* A register as it is, used by several at once: always possible; with one read changed: not. */
START_TEST(test_random)
{
	uint64_t r = (uint64_t)_i, busy[4] = { 0 };
	struct lin_op op[120];
	uint32_t now = 0;
	size_t stuck;

	for (unsigned i = 0; i < 120; i++) {
		const uint64_t t = 100 * i + 1000;      /* when it happens */
		const unsigned who = (unsigned)(rnd(&r) % 4);
		const uint64_t early = rnd(&r) % 300, t0 = t - early > busy[who] ? t - early : busy[who];

		op[i] = (struct lin_op){ .t0 = t0, .t1 = t + 1 + rnd(&r) % 300, .host = who };
		busy[who] = t + 1;
		op[i].kind = rnd(&r) % 2 ? LIN_WRITE : LIN_READ;
		op[i].val = op[i].kind == LIN_READ ? now : (now = i + 1);
	}
	ck_assert(lin_check(op, 120, 0, false, &stuck) == LIN_YES);
	for (unsigned i = 60; i < 120; i++) {
		if (op[i].kind == LIN_READ) {
			op[i].val = 1;          /* written long ago, or never */
			ck_assert(lin_check(op, 120, 0, false, &stuck) == LIN_NO);
			return;
		}
	}
}
END_TEST

START_TEST(test_blocks)
{
	uint8_t a[W_BLOCK], b[W_BLOCK];
	uint32_t val;

	w_block_fill(a, 5, 3, 77);
	w_block_fill(b, 5, 3, 78);
	ck_assert_int_eq(w_block_read(a, sizeof(a), 5, 3, &val), W_BLOCK_OK);
	ck_assert_uint_eq(val, 77);
	ck_assert_int_eq(w_block_read(a, sizeof(a), 5, 2, &val), W_BLOCK_BAD);
	ck_assert_int_eq(w_block_read(a, sizeof(a), 6, 3, &val), W_BLOCK_BAD);
	memcpy(a + 1024, b + 1024, 512);
	ck_assert_int_eq(w_block_read(a, sizeof(a), 5, 3, &val), W_BLOCK_TORN);
	a[1030] ^= 1;
	ck_assert_int_eq(w_block_read(a, sizeof(a), 5, 3, &val), W_BLOCK_BAD);
	memset(a, 0, sizeof(a));
	ck_assert_int_eq(w_block_read(a, sizeof(a), 5, 3, &val), W_BLOCK_ZERO);
}
END_TEST

int main(void)
{
	Suite *s = suite_create("torture");
	TCase *t = suite_case(s, "histories");

	tcase_add_loop_test(t, test_histories, 0, (int)(sizeof(histories) / sizeof(histories[0])));
	tcase_add_loop_test(t, test_random, 0, 20);
	tcase_add_test(t, test_blocks);
	return suite_run(s);
}
