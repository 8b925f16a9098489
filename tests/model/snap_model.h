/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Virtual disks against a model: what the files of snap-model share.  Each returns, or ends the life. */
#ifndef LUNETTE_TESTS_SNAP_MODEL_H
#define LUNETTE_TESTS_SNAP_MODEL_H

#include <setjmp.h>
#include <stdbool.h>
#include <stdint.h>

#include "snapshot/snapshot.h"

#define MAX_SECTORS 20000u
#define MAX_LOG 200000u
#define MAX_FROZEN 64

/* @v: numbers; NULL: the link above has been folded into it in part, so it is refused as a disk of its own. */
struct frozen { char path[96]; uint32_t *v; uint64_t sectors; char change_id[SNAP_CHANGE_ID]; };

struct model {
	uint64_t seed, rng;
	struct snap_store *s;
	struct snap_disk *d;
	struct snap_job *job;           /* at it */
	unsigned dir;                   /* where it has been moved to */
	char top[96];
	uint64_t sectors;
	uint32_t now[MAX_SECTORS];      /* number in each sector; 0: zeroes */
	uint32_t safe[MAX_SECTORS];     /* at the last flush */
	struct { uint32_t sector, v; } log[MAX_LOG];    /* since then */
	size_t nlog;
	struct frozen frozen[MAX_FROZEN];       /* base first: the chain under the top */
	size_t nfrozen;
	uint32_t next;
	bool pieces, crash, tracked;
	struct err err;
	const char *doing;
	bool verbose;
};
extern struct model m;
extern jmp_buf out_of_power, failed;

/* ---- snap_contents.c: numbers in sectors ---- */
void fail(const char *fmt, ...) __attribute__((format(printf, 1, 2), noreturn));
uint64_t below(uint64_t n);
/* A call that must work, unless the power is gone. */
void must(int r);
void open_top(void);
void close_top(void);
/* What is there now survives a power cut. */
void all_safe(void);
void do_write(void);
void do_write_many(void);
void do_write_stream(void);
void do_commit(void);
void do_zero(void);
void do_read(void);
void do_flush(void);
void do_check(void);
/* All of a disk: what is in it, as MAX_SECTORS numbers. */
void read_all(struct snap_disk *d, uint32_t *v);
void compare(const char *path, const uint32_t *want);
/* What the link at @f->path has, as it is now.  @part: the link above may have been folded into it in part. */
void read_frozen(struct frozen *f, bool part);

/* ---- snap_links.c: what is done to a disk that nobody has in use ---- */
void do_snapshot(void);
void do_fold(void);
void do_revert(void);
void do_reopen(void);
void do_grow(void);
void do_clone(void);
enum snap_format delta_format(void);
void note_change_id(struct frozen *f);
int find_change_id(struct frozen *f);
/* State @i is given up. */
void forget(size_t i);
/* For struct snap_fold_moved: the machine is told which disk is its own now. */
int on_moved(void *ctx, const char *parent, struct err *e);

/* ---- snap_live.c: while the disk is in use ---- */
void do_live_snapshot(void);
void do_live_extend(void);
void do_live_fold(void);
void do_live_move(void);
int end_job(void);
void abort_job(void);

/* ---- snap_cut.c: after a power cut ---- */
/* The power is back: the top is as it was at the last flush, or later. */
void after_cut(uint64_t seed);
/* States that a fold was about to give up are gone; the links are as they are found. */
void find_chain(void);
/* A child that was being made, or was to go, when it was interrupted, goes. */
void remove_strays(void);

#endif
