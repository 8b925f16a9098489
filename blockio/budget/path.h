/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The LUNs that one host reaches on one path take turns: a LUN's virtual time may not advance faster than that of
 * another whose window is full.  Each has its own process, so they publish their progress on a board in shared memory.
 * The board has no lock and its entries expire, so a stopped or dead process blocks no other.
 *
 * The other LUN may be slow by itself, in which case waiting for it gains nothing.  A LUN therefore measures what the
 * path delivers while it does not wait, and waits only while the path delivers nearly that much.
 */
#ifndef LUNETTE_BLOCKIO_BUDGET_PATH_H
#define LUNETTE_BLOCKIO_BUDGET_PATH_H

#include <stdint.h>

#include "common/err.h"

#define BIO_PATH_VERSION 1u
#define BIO_PATH_LUNS 255u

/* In the host's byte order.  Times are from clock_boot_ns(). */
struct bio_path_board {
	_Atomic uint32_t version;
	_Atomic uint32_t used; /* no later entry has ever had an owner */
	struct bio_path_entry {
		alignas(64) _Atomic uint64_t delivered; /* bytes, by all its owners */
		_Atomic uint64_t virtual_time;
		_Atomic uint64_t full_until_ns;
	} entry[BIO_PATH_LUNS];
};

struct bio_path {
	struct bio_path_board *board;
	struct bio_path_entry *own;
	int fd;				/* locks the byte that has the number of the entry */
	uint64_t offset[BIO_PATH_LUNS]; /* turns another LUN's virtual time into a limit for this one's */
	uint64_t competed_ns[BIO_PATH_LUNS];
	uint64_t trial_ns; /* when the last measurement began */
	bool in_trial;
	double wanted_rate; /* bytes per ns */
	double shortfall;   /* bytes */
	uint64_t seen_bytes, seen_ns;
};

int bio_path_open(const char *directory, const char *name, struct bio_path **path, struct err *err);
/* The rest accept NULL, for a device that shares its path with no other. */
void bio_path_close(struct bio_path *p);
void bio_path_note_delivery(struct bio_path *p, uint64_t bytes);
/* @full_until_ns: 0 unless requests wait for this LUN's own window. */
void bio_path_publish(struct bio_path *p, uint64_t virtual_time, uint64_t full_until_ns);
/* Whether this LUN may advance from @virtual_time to @next_time. */
bool bio_path_allows(struct bio_path *p, uint64_t virtual_time, uint64_t next_time, uint64_t now);

#endif
