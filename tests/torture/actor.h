/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Somebody who uses a volume through one host, at random, and writes down what happened. */
#ifndef LUNETTE_TESTS_ACTOR_H
#define LUNETTE_TESTS_ACTOR_H

#include "tests/torture/fsops.h"

struct actor {
	struct world *w;
	struct w_actor *rec;
	const struct fsops *ops;
	void *fs;
	unsigned index, life;
	uint64_t rng;
	unsigned ndirs;                 /* shared ones that are used: fewer meet more often */
	bool dead;                      /* the mount is gone, or the record is full */
	bool final;                     /* everything is quiet: contents must be whole */
	uint32_t priv[W_NAMES];         /* values in its own directory, LIN_ANY: look again */
	int reader[W_FILES];            /* opened long ago; -1 */
};

void actor_init(struct actor *a, struct world *w, unsigned index, unsigned life,
		const struct fsops *ops, void *fs, uint64_t seed);
void actor_fini(struct actor *a);
/* Directories and empty files, once, by whoever comes first.  0 or a negative errno. */
int actor_prepare(const struct fsops *ops, void *fs, unsigned nactors);
/* One operation. */
void actor_step(struct actor *a);
/* One after the other, but for pauses of the world's, until it's dead. */
void actor_live(struct actor *a);
/* Look at everything there is; contents too. */
void actor_look_at_all(struct actor *a);

/* actor_data.c */
void actor_write_blocks(struct actor *a);
void actor_read_blocks(struct actor *a);
void actor_append(struct actor *a);
void actor_read_appended(struct actor *a);
void actor_look_at_blocks(struct actor *a);

/* actor_churn.c */
void actor_churn(struct actor *a);
void actor_look_at_churn(struct actor *a);

/* ---- the record ---- */

uint64_t actor_now(void);
/* Whose clock that is, where several machines have no common one: a number that only grows.  NULL: ours. */
void actor_set_clock(const atomic_uint_least64_t *clock);
uint64_t actor_rnd(struct actor *a, uint64_t n);        /* 0..n-1 */
/* An operation begins.  NULL: the record is full. */
struct w_event *actor_begin(struct actor *a, enum lin_kind kind, uint32_t key, uint32_t val);
/* It ended: @r as fsops has it.  @refused: the errno that says what the register was; 0. */
void actor_end(struct actor *a, struct w_event *e, int r, int refused);
/* Is this error one of a host in trouble? Remembers it; one that nobody should see is a defect. */
void actor_error(struct actor *a, int r, const char *what);
uint32_t actor_new_id(struct actor *a, bool full);

#endif
