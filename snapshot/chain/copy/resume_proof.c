/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Before a copy continues, the finished part of its target is read and compared with the saved sum.  The source may be
 * slow or failing, so only samples of it are compared.  Without a sum, all of it is.
 */
#include <inttypes.h>
#include <string.h>

#include "common/checked.h"
#include "common/log.h"
#include "common/mem.h"
#include "snapshot/chain/copy/disk_copy.h"

#define THREADS 4
#define SAMPLE_BYTES 4096u

struct proof {
	struct snap_disk *from;
	const struct disk_copy_target *to;
	bool compares_all;
	_Atomic uint64_t requests;
	_Atomic bool differs;
};

static int map_target(void *proof, uint64_t off, uint64_t *len, bool *is_data, struct err *err)
{
	const struct disk_copy_target *to = ((struct proof *)proof)->to;
	enum snap_range kind = SNAP_DATA;
	int r;

	if (to->disk)
		return disk_map_data(to->disk, off, len, is_data, err);
	r = to->raw->ops->map(to->raw, off, *len, &kind, len, err);
	*is_data = kind == SNAP_DATA;
	return r;
}

static int map_both(void *proof, uint64_t off, uint64_t *len, bool *is_data, struct err *err)
{
	const struct proof *p = proof;
	const int r = map_target(proof, off, len, is_data, err);

	return r || *is_data ? r : disk_map_data(p->from, off, len, is_data, err);
}

static int read_target(void *proof, void *buf, size_t len, uint64_t off, struct err *err)
{
	return disk_copy_target_read(((struct proof *)proof)->to, buf, len, off, err);
}

/* What has become unreadable since it was rescued is no difference. */
static int compare(struct proof *p, const uint8_t *data, size_t len, uint64_t off, struct err *err)
{
	MEM_AUTO uint8_t *source = mem_buffer(4096, len);
	int r;

	if (!source)
		return err_set(err, ERR_NOMEM, "copy buffer");
	r = snap_disk_read(p->from, source, len, off, err);
	if (r)
		return disk_top(p->from)->salvage && copier_is_bad_data(r) ? 0 : r;
	if (memcmp(source, data, len) == 0)
		return 0;
	p->differs = true;
	return err_set(err, ERR_STALE, "the copy differs from its source");
}

/* The samples are at varying places in requests 1, 2, 4 and so on, so that they miss no member of a stripe set. */
static int compare_with_source(void *proof, const void *buf, size_t len, uint64_t off, struct err *err)
{
	struct proof *p = proof;
	const uint64_t number = ++p->requests;
	const size_t skip = round_down(len * (number % 11) / 11, SAMPLE_BYTES);

	if (p->compares_all)
		return compare(p, buf, len, off, err);
	if (!is_pow2(number))
		return 0;
	return compare(p, (const uint8_t *)buf + skip, min_u64(len - skip, SAMPLE_BYTES), off + skip, err);
}

static int erase(void *proof, const void *buf, size_t len, uint64_t off, struct err *err)
{
	MEM_AUTO uint8_t *zeroes = mem_buffer(4096, len);

	(void)buf;
	if (!zeroes)
		return err_set(err, ERR_NOMEM, "copy buffer");
	memset(zeroes, 0, len);
	return disk_copy_target_write(((struct proof *)proof)->to, zeroes, len, off, err);
}

/* The copy skips zeroes, so it would leave any data that the target has there. */
static int erase_rest(const struct disk_resume *k, struct copier_params params, struct err *err)
{
	RANGES_AUTO struct ranges rest = { 0 };
	int r = 0;

	params.ops.map = map_target;
	params.ops.write = erase;
	params.zero_unit = SAMPLE_BYTES;
	for (size_t i = 0; i < k->remaining.n && !r; i++)
		r = ranges_add(&rest, k->remaining.v[i].off, k->remaining.v[i].end, err);
	return r ? r : copier_run(&params, &rest, NULL, err);
}

static int read_finished(const struct disk_resume *k, struct copier_params params, uint64_t *sum, struct err *err)
{
	struct snap_disk *from = ((struct proof *)params.ctx)->from;
	const bool returns_read_errors = from->returns_read_errors;
	RANGES_AUTO struct ranges done = { 0 };
	int r = ranges_add(&done, 0, k->bytes, err);

	for (size_t i = 0; i < k->remaining.n && !r; i++)
		r = ranges_remove(&done, k->remaining.v[i].off, k->remaining.v[i].end, err);
	params.sum = sum;
	from->returns_read_errors = true;
	if (!r)
		r = copier_run(&params, &done, NULL, err);
	from->returns_read_errors = returns_read_errors;
	return r;
}

/* A failing source may no longer have what the interrupted copy has rescued. */
int disk_resume_disprove(struct disk_resume *k, const struct snap_disk *d, struct err *err)
{
	k->disproved = !disk_top(d)->salvage;
	if (k->disproved)
		log_warn("vmdk", "the source or the destination has changed, so the copy starts again");
	return err_set(err, ERR_REFUSED,
		       "cannot resume: the source or the destination has changed since the interruption; "
		       "copy to another destination, or remove the interrupted copy");
}

int disk_resume_prove(struct disk_resume *k, struct snap_disk *d, const struct disk_copy_target *to,
		      const struct progress *progress, struct err *err)
{
	struct proof proof = { .from = d, .to = to, .compares_all = !k->has_sum };
	const struct copier_params params = {
		.ops = { .map = k->has_sum ? map_target : map_both, .read = read_target, .write = compare_with_source },
		.ctx = &proof,
		.step = MIB,
		.threads = THREADS,
		.progress = progress,
		.what = "verify",
		.total_bytes = k->bytes,
	};
	uint64_t sum = 0;
	const int r = read_finished(k, params, &sum, err);

	if (proof.differs || (!r && k->has_sum && sum != k->sum))
		return disk_resume_disprove(k, d, err);
	if (r)
		return r;
	k->sum = sum;
	log_warn("vmdk", "continuing an interrupted copy, of which %" PRIu64 " bytes remain",
		 ranges_bytes(&k->remaining));
	return to->fresh ? erase_rest(k, params, err) : 0;
}
