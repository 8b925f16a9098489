/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * What the actors of a torture share: a world of names and blocks, each a register with a number (lin.h), and
 * the record of what was done to them, in memory that outlives whoever is killed.
 *
 * Everything is on the volume from the beginning, or is named after a fixed scheme: /s<n>/ directories
 * that all use, /p<n>/ one for each actor, with names f<k> (files), l<k> (symbolic links), d<k>
 * (directories), and /data/f<n> (files of blocks), /data/a<n> (files that are only appended to).
 */
#ifndef LUNETTE_TESTS_WORLD_H
#define LUNETTE_TESTS_WORLD_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "tests/torture/lin.h"

#define W_MAX_HOSTS 8u
#define W_MAX_ACTORS 32u
#define W_MAX_LIVES 256u                /* hosts, each counted again when it comes back */
#define W_EVENTS 16384u                 /* of one actor */
#define W_SHARED_DIRS 4u
#define W_NAMES 9u                      /* of a directory: W_PER_TYPE of each type */
#define W_PER_TYPE 3u
#define W_FILES 4u
#define W_BLOCKS 48u
#define W_APPENDED 3u
#define W_APPENDS 400u
#define W_BLOCK 4096u

enum w_type { W_FILE, W_LINK, W_DIR };

#define W_KEY_NAMES 0u
#define W_KEY_BLOCKS (W_KEY_NAMES + (W_SHARED_DIRS + W_MAX_ACTORS) * W_NAMES)
#define W_KEY_APPENDS (W_KEY_BLOCKS + W_FILES * W_BLOCKS)
#define W_KEYS (W_KEY_APPENDS + W_APPENDED * W_APPENDS)

static inline uint32_t w_key_name(unsigned dir, unsigned name)
{
	return W_KEY_NAMES + dir * W_NAMES + name;
}
static inline uint32_t w_key_block(unsigned file, uint64_t block)
{
	return W_KEY_BLOCKS + file * W_BLOCKS + (uint32_t)block;
}
static inline uint32_t w_key_append(unsigned file, uint64_t block)
{
	return W_KEY_APPENDS + file * W_APPENDS + (uint32_t)block;
}
static inline enum w_type w_type(unsigned name)
{
	return (enum w_type)(name / W_PER_TYPE);
}
static inline bool w_key_is_name(uint32_t key)
{
	return key < W_KEY_BLOCKS;
}
/* Directories from W_SHARED_DIRS on are those of the actors. */
void w_dir_path(char out[64], unsigned dir);
void w_name_path(char out[64], unsigned dir, unsigned name);
void w_file_path(char out[64], unsigned file);
void w_append_path(char out[64], unsigned file);
void w_key_text(char out[96], uint32_t key);

/* ---- values ---- */

/* What a file or a directory can carry of an id from its birth: permissions.  1..510. */
static inline uint32_t w_mode_of(uint32_t id)
{
	return 1 + id % 510;
}
/* Small files whose permissions say so are given their contents, durably, before others see them. */
static inline bool w_mode_is_full(uint32_t mode)
{
	return mode % 3 == 1;
}
uint32_t w_length_of(uint32_t id);      /* of a small file, when it has its contents */
static inline uint32_t w_value_of(enum w_type type, uint32_t id)
{
	return type == W_LINK ? id : w_mode_of(id);
}

/* ---- the record ---- */

/* An operation that isn't one of lin.h's: a block went to the end of a file, wherever that was.  The key is that
 * of the file's first block; the place follows from who saw it where. */
#define W_APPEND 0x10
/* How an operation ended, likewise. */
#define W_NONE 0xfe                     /* it didn't happen */

struct w_event {
	atomic_uint_least64_t t1;       /* 0: never returned */
	uint64_t t0;
	uint32_t key, val;
	uint16_t life;
	uint8_t kind, result;
	bool durable;
};
/* A file was open for writing: nobody else's may be meanwhile. */
struct w_hold {
	uint64_t t0;
	atomic_uint_least64_t t1;       /* when it was last written through it; t0: never */
	uint32_t file;
	uint16_t life;
};
#define W_HOLDS 4096u
struct w_actor {
	atomic_uint n, nholds;
	atomic_uint next_id;
	atomic_uint done;               /* operations, for pacing */
	atomic_uint churned;            /* id of the synced contents of /data/c<n>; 0: unknown */
	atomic_bool paused;
	struct w_event ev[W_EVENTS];
	struct w_hold hold[W_HOLDS];
};

struct w_life {                         /* of a host, from joining to the end */
	atomic_uint_least64_t alive;    /* when something was begun that changed something */
	uint64_t trusted;               /* what was read later may be out of date; 0: it all counts */
	atomic_uint errors;             /* that only hosts in trouble give */
	char error[160];                /* the first of them */
	uint64_t gone;                  /* its slot was free or another's; 0: not yet */
	bool died;
};

struct world {
	atomic_uint_least64_t now;      /* a clock for all, if somebody winds it (actor_set_clock()) */
	atomic_bool pause, broken;
	bool seen;                      /* somebody has looked at everything at the end */
	atomic_uint busy;               /* refusals because somebody holds it */
	atomic_uint late;               /* of those, of what was open for writing */
	char why[512];                  /* broken: what was found */
	unsigned nlives;
	struct w_life life[W_MAX_LIVES];
	struct w_actor actor[W_MAX_ACTORS];
};

/* In memory that processes share.  NULL: there is none. */
struct world *world_new(void);
void world_free(struct world *w);
/* Something is wrong that needs no checker; the first one counts. */
void world_broken(struct world *w, const char *fmt, ...) __attribute__((format(printf, 2, 3)));

/* Every register has a history that can be, and no two hosts held a file at once.  @initial: its value at
 * the beginning.  @lost: see lin_check(), of contents.  Prints what is wrong; returns how much. */
unsigned world_check(struct world *w, bool lost);

/* ---- contents ---- */

/* A block says in each sector what it is; @tag: w_key of block 0 of the file, or the id of a small one.  One
 * that is appended doesn't know its place: @block is 0. */
void w_block_fill(uint8_t buf[W_BLOCK], uint32_t tag, uint64_t block, uint32_t val);
enum w_block { W_BLOCK_OK, W_BLOCK_ZERO, W_BLOCK_TORN, W_BLOCK_BAD };
/* TORN: each sector is of this place, but they are of several writes (or zeroes); *val is one's. */
enum w_block w_block_read(const uint8_t *buf, size_t len, uint32_t tag, uint64_t block, uint32_t *val);

#endif
