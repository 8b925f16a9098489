/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "blockio/budget/path.h"

#include <fcntl.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "blockio/budget/window.h"
#include "common/checked.h"
#include "common/crc.h"
#include "common/mem.h"

#define MAX_SAVED_TIME (16 << 20) /* of virtual time that a LUN has not used; more than a step of bulk work */
#define MAX_NOTICE_NS (1000 * BIO_MS)
#define TRIAL_NS (400 * BIO_MS)
#define TRIAL_INTERVAL_NS (5000 * BIO_MS)
#define WANTED_PART 0.9
#define TOLERANCE_NS (20 * BIO_MS)
#define STEP_BYTES (1u << 20) /* deliveries come in whole requests */
#define TOLERANCE_BYTES (3 * STEP_BYTES)

static int claim_entry(struct bio_path *p, const char *file, struct err *err)
{
	for (uint32_t i = 0; i < BIO_PATH_LUNS; i++) {
		struct flock lock = { .l_type = F_WRLCK, .l_start = i, .l_len = 1 };
		uint32_t used = p->board->used;

		if (fcntl(p->fd, F_OFD_SETLK, &lock))
			continue;
		while (used <= i && !atomic_compare_exchange_weak(&p->board->used, &used, i + 1))
			continue;
		p->own = &p->board->entry[i];
		return 0;
	}
	return err_set(err, ERR_BUSY, "%s: more than %u LUNs use this path", file, BIO_PATH_LUNS);
}

static int map_board(struct bio_path *p, const char *file, struct err *err)
{
	uint32_t version = 0;
	void *memory;
	int errnum;

	p->fd = open(file, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
	if (p->fd < 0)
		return err_sys(err, errno, "%s", file);
	/* A write to a hole of a full filesystem would raise SIGBUS. */
	errnum = posix_fallocate(p->fd, 0, sizeof(*p->board));
	if (errnum)
		return err_sys(err, errnum, "%s", file);
	memory = mmap(NULL, sizeof(*p->board), PROT_READ | PROT_WRITE, MAP_SHARED, p->fd, 0);
	if (memory == MAP_FAILED)
		return err_sys(err, errno, "%s", file);
	p->board = memory;
	if (!atomic_compare_exchange_strong(&p->board->version, &version, BIO_PATH_VERSION) &&
	    version != BIO_PATH_VERSION)
		return err_set(err, ERR_UNSUPPORTED, "%s has the unknown version %u; delete it", file, version);
	return 0;
}

int bio_path_open(const char *directory, const char *name, struct bio_path **path, struct err *err)
{
	struct bio_path *p = mem_zalloc(sizeof(*p));
	char file[PATH_MAX];
	int r;

	if (!p)
		return err_set(err, ERR_NOMEM, "out of memory");
	snprintf(file, sizeof(file), "%s/.path-%08x", directory, crc32c(0, name, strlen(name)));
	r = map_board(p, file, err);
	if (!r)
		r = claim_entry(p, file, err);
	if (r)
		bio_path_close(p);
	else
		*path = p;
	return r;
}

void bio_path_close(struct bio_path *p)
{
	if (!p)
		return;
	if (p->board)
		munmap(p->board, sizeof(*p->board));
	if (p->fd >= 0)
		close(p->fd);
	mem_free(p);
}

void bio_path_note_delivery(struct bio_path *p, uint64_t bytes)
{
	if (p)
		atomic_store_explicit(&p->own->delivered, p->own->delivered + bytes, memory_order_relaxed);
}

void bio_path_publish(struct bio_path *p, uint64_t virtual_time, uint64_t full_until_ns)
{
	if (!p)
		return;
	atomic_store_explicit(&p->own->virtual_time, virtual_time, memory_order_relaxed);
	atomic_store_explicit(&p->own->full_until_ns, full_until_ns, memory_order_relaxed);
}

static unsigned used_entries(const struct bio_path *p)
{
	return (unsigned)min_u64(p->board->used, BIO_PATH_LUNS);
}

/* A time far ahead is from an earlier boot, if the directory is not on a tmpfs. */
static bool is_full(const struct bio_path_entry *entry, uint64_t now)
{
	const uint64_t until = entry->full_until_ns;

	return until > now && until < now + MAX_NOTICE_NS;
}

static bool is_ahead(struct bio_path *p, uint64_t virtual_time, uint64_t next_time, uint64_t now)
{
	const int64_t needed = (int64_t)(next_time - virtual_time);
	bool ahead = false;

	for (unsigned i = 0; i < used_entries(p); i++) {
		const struct bio_path_entry *other = &p->board->entry[i];
		uint64_t other_time;
		int64_t allowed;

		if (other == p->own || !is_full(other, now))
			continue;
		other_time = other->virtual_time;
		allowed = (int64_t)(other_time + p->offset[i] - virtual_time);
		/* What either LUN did while they did not compete is forgotten. */
		if (allowed < 0 || now > p->competed_ns[i] + MAX_NOTICE_NS)
			allowed = 0;
		p->competed_ns[i] = now;
		if (allowed > needed + MAX_SAVED_TIME)
			allowed = needed + MAX_SAVED_TIME;
		p->offset[i] = virtual_time + (uint64_t)allowed - other_time;
		ahead |= allowed < needed;
	}
	return ahead;
}

/* What the path has delivered since the last call. */
static double take_delivered(struct bio_path *p, uint64_t now)
{
	const uint64_t before = p->seen_bytes;

	p->seen_bytes = 0;
	for (unsigned i = 0; i < used_entries(p); i++)
		p->seen_bytes += p->board->entry[i].delivered;
	p->seen_ns = now;
	return (double)(p->seen_bytes - before);
}

static bool can_afford_waiting(struct bio_path *p, uint64_t now)
{
	const double elapsed_ns = (double)(now - p->seen_ns);
	double tolerance;

	if (now >= p->trial_ns + TRIAL_INTERVAL_NS) {
		take_delivered(p, now);
		p->trial_ns = now;
		p->in_trial = true;
	}
	if (now < p->trial_ns + TRIAL_NS)
		return false;
	if (p->in_trial) {
		p->wanted_rate = WANTED_PART * (take_delivered(p, now) - STEP_BYTES) / elapsed_ns;
		p->shortfall = 0;
		p->in_trial = false;
		return true;
	}
	tolerance = TOLERANCE_BYTES + p->wanted_rate * TOLERANCE_NS;
	p->shortfall += p->wanted_rate * elapsed_ns - take_delivered(p, now);
	if (p->shortfall < 0)
		p->shortfall = 0;
	if (p->shortfall > 2 * tolerance)
		p->shortfall = 2 * tolerance;
	return p->shortfall < tolerance;
}

bool bio_path_allows(struct bio_path *p, uint64_t virtual_time, uint64_t next_time, uint64_t now)
{
	return !p || !is_ahead(p, virtual_time, next_time, now) || !can_afford_waiting(p, now);
}
