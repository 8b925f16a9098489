/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "snapshot/chain/copy/disk_copy.h"

#include <inttypes.h>
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "common/str.h"
#include "snapshot/store/qemu_image.h"

#define DEVICE_THREADS 4
#define CACHED_THREADS 2	  /* one reads while the other writes: writers of one file wait for each other */
#define CACHED_BYTES (256u << 10) /* still in the CPU's cache when it is written to the kernel's */
#define WAVE_BYTES (8 * MIB)	  /* to a file on VMFS, which sends the commands of one write together */
#define IMAGE_BYTES (4 * MIB)	  /* to qemu-nbd */
#define READS_IN_FLIGHT 16u	  /* of each thread */
#define ZERO_BYTES 65536u
#define LAST_TRY_BYTES 4096u

struct job {
	struct snap_disk *from;
	struct disk_copy_target to;
	struct disk_resume *resume;
	_Atomic uint64_t shared_bytes, offloaded_bytes;
};

int disk_map_data(struct snap_disk *d, uint64_t off, uint64_t *len, bool *is_data, struct err *err)
{
	struct snap_run run = { 0 };
	const int r = snap_disk_map(d, off, *len, &run, err);

	*len = run.len;
	*is_data = run.kind == SNAP_K_DATA;
	return r;
}

int disk_copy_target_read(const struct disk_copy_target *to, void *buf, size_t len, uint64_t off, struct err *err)
{
	return to->raw ? sf_read(to->raw, buf, len, off, err) : snap_disk_read(to->disk, buf, len, off, err);
}

int disk_copy_target_write(const struct disk_copy_target *to, const void *buf, size_t len, uint64_t off,
			   struct err *err)
{
	return to->raw ? sf_write(to->raw, buf, len, off, err) : snap_disk_write(to->disk, buf, len, off, err);
}

static int map_source(void *ctx, uint64_t off, uint64_t *len, bool *is_data, struct err *err)
{
	const struct job *j = ctx;
	const uint64_t end = snap_disk_bytes(j->from);
	struct snap_run run = { .kind = SNAP_K_HOLE, .len = *len };
	const int r = off < end ? snap_disk_map(j->from, off, min_u64(*len, end - off), &run, err) : 0;

	*len = run.len;
	*is_data = run.kind == SNAP_K_DATA;
	return r;
}

/* Each write to an image is a round trip, so the small runs of a snapshot are joined. */
static int map_coarsely(void *ctx, uint64_t off, uint64_t *len, bool *is_data, struct err *err)
{
	const uint64_t least = min_u64(*len, MIB - off % MIB);
	const int r = map_source(ctx, off, len, is_data, err);

	*is_data |= *len < least;
	*len = *len <= least ? least : round_down(off + *len, MIB) - off;
	return r;
}

static int read_source(void *ctx, void *buf, size_t len, uint64_t off, struct err *err)
{
	const struct job *j = ctx;
	const uint64_t end = snap_disk_bytes(j->from);
	const size_t inside = off < end ? min_u64(len, end - off) : 0;

	memset((char *)buf + inside, 0, len - inside);
	return inside ? snap_disk_read(j->from, buf, inside, off, err) : 0;
}

/* An NFS share reports its holes as data. */
static bool reads_as_zeroes(struct snap_disk *d, uint64_t off, size_t len)
{
	MEM_AUTO void *buf = mem_buffer(4096, len);

	return buf && !snap_disk_read(d, buf, len, off, NULL) && mem_is_zero(buf, len);
}

/* Whether @p is all zeroes, and the flat disk @to has no data there: writing it would only allocate or zero blocks. */
static bool is_needless(struct snap_disk *to, const struct snap_piece *p)
{
	struct snap_run run;

	if (!link_is_flat(disk_top(to)) || !mem_is_zero(p->buf, p->len))
		return false;
	if (snap_disk_map(to, p->off, p->len, &run, NULL) || run.len != p->len)
		return false;
	return run.kind != SNAP_K_DATA || reads_as_zeroes(to, p->off, p->len);
}

int disk_copy_target_write_many(const struct disk_copy_target *to, const struct copier_span *spans, unsigned n,
				struct err *err)
{
	/* No piece spans two blocks of VMFS, because one of them may get only zeroes. */
	struct snap_piece piece[2 * COPIER_BATCH_RUNS + WAVE_BYTES / MIB];
	unsigned count = 0;

	for (const struct copier_span *s = spans; s < spans + n; s++) {
		for (size_t at = 0, len; at < s->len; at += len) {
			len = min_u64(s->len - at, MIB - (s->off + at) % MIB);
			piece[count] = (struct snap_piece){ .buf = s->data + at, .len = len, .off = s->off + at };
			if (!to->keeps_holes || !is_needless(to->disk, &piece[count]))
				count++;
		}
	}
	if (!count)
		return 0;
	return to->raw ? sf_write_many(to->raw, piece, count, err) : snap_disk_write_many(to->disk, piece, count, err);
}

static int write_target(void *ctx, const struct copier_span *spans, unsigned n, struct err *err)
{
	return disk_copy_target_write_many(&((const struct job *)ctx)->to, spans, n, err);
}

static int zero_target(void *ctx, uint64_t off, uint64_t len, struct err *err)
{
	const struct job *j = ctx;

	if (j->to.raw)
		return j->to.raw->ops->allocate(j->to.raw, SNAP_ALLOC_PUNCH, off, len, NULL, err);
	return snap_disk_zero(j->to.disk, off, len, err);
}

static int flush_target(const struct job *j, struct err *err)
{
	return j->to.raw ? sf_flush(j->to.raw, err) : snap_disk_flush(j->to.disk, err);
}

static int compare_target(void *ctx, const void *buf, size_t len, uint64_t off, struct err *err)
{
	const struct job *j = ctx;
	MEM_AUTO void *copy = mem_buffer(4096, len);
	int r;

	if (!copy)
		return err_set(err, ERR_NOMEM, "verification");
	r = disk_copy_target_read(&j->to, copy, len, off, err);
	if (r || memcmp(buf, copy, len) == 0)
		return r;
	return err_set(err, ERR_CORRUPT, "the copy differs, between bytes %" PRIu64 " and %" PRIu64, off, off + len);
}

static int offload(void *ctx, uint64_t off, uint64_t *len, struct err *err)
{
	struct job *j = ctx;
	struct snap_run run;
	const int r = snap_disk_map(j->from, off, *len, &run, err);

	*len = 0;
	if (r || run.kind != SNAP_K_DATA)
		return r;
	*len = j->to.share ? share_run(j->from, &run, j->to.share) : 0;
	j->shared_bytes += *len;
	if (*len)
		return 0;
	*len = j->to.raw ? offload_run_raw(j->from, &run, j->to.raw) : offload_run(j->from, &run, j->to.disk);
	j->offloaded_bytes += *len;
	return 0;
}

/* The one file that has the target's bytes in their order, or NULL. */
static struct snap_file *flat_file(const struct disk_copy_target *to)
{
	if (!to->raw && disk_top(to->disk)->n == 1 && link_is_flat(disk_top(to->disk)))
		return disk_top(to->disk)->ext[0]->file;
	return to->raw;
}

static void write_back(void *ctx, uint64_t off, uint64_t len)
{
	const struct job *j = ctx;
	struct snap_file *f = flat_file(&j->to);

	if (f && f->ops->write_back)
		f->ops->write_back(f, off, len);
}

static int checkpoint(void *ctx, const struct ranges *remaining, struct err *err)
{
	const struct job *j = ctx;
	const int r = flush_target(j, err);

	j->resume->has_sum = !j->shared_bytes && !j->offloaded_bytes;
	return r ? r : disk_resume_save(j->resume, remaining, err);
}

static int verify(struct job *j, uint64_t bytes, const struct progress *progress, struct err *err)
{
	const struct copier_params params = { .ops = { .read = read_source, .write = compare_target },
					      .ctx = j,
					      .step = MIB,
					      .threads = DEVICE_THREADS,
					      .progress = progress,
					      .what = "verify",
					      .total_bytes = bytes };
	RANGES_AUTO struct ranges all = { 0 };
	const int r = ranges_add(&all, 0, bytes, err);

	return r ? r : copier_run(&params, &all, NULL, err);
}

int clone_verify(struct snap_disk *d, struct snap_disk *copy, const struct progress *progress, struct err *err)
{
	struct job j = { .from = d, .to.disk = copy };

	if (snap_disk_bytes(copy) != snap_disk_bytes(d))
		return err_set(err, ERR_CORRUPT, "the copy has %" PRIu64 " bytes, not %" PRIu64, snap_disk_bytes(copy),
			       snap_disk_bytes(d));
	return verify(&j, snap_disk_bytes(d), progress, err);
}

static const struct snap_file *first_file(const struct disk_copy_target *to)
{
	return to->raw ?: disk_top(to->disk)->ext[0]->file;
}

static bool is_on_vmfs(const struct disk_copy_target *to)
{
	const struct snap_file *f = first_file(to);

	return f && (f->served || f->ordered || f->ops->write_many);
}

/* A backup, an image of QEMU and a compressed disk have one reader's state, so more threads would only wait. */
unsigned disk_copy_readers(const struct snap_disk *d)
{
	return *disk_top(d)->path && disk_top(d)->desc.type != VMDK_T_STREAM ? READS_IN_FLIGHT : 1;
}

void disk_copy_tune(const struct snap_disk *from, const struct disk_copy_target *to, struct copier_params *params)
{
	const bool is_device = first_file(to) && first_file(to)->ops->place;

	params->step = is_device ? MIB : CACHED_BYTES;
	params->threads = is_device ? DEVICE_THREADS : CACHED_THREADS;
	params->gather = disk_copy_readers(from);
	if (is_on_vmfs(to))
		params->step = WAVE_BYTES;
}

static void suit_target(struct job *j, const struct snap_clone_params *p, struct copier_params *params)
{
	disk_copy_tune(j->from, &j->to, params);
	params->zero_unit = ZERO_BYTES;
	if (flat_file(&j->to) && is_on_vmfs(&j->to))
		params->zero_unit = MIB; /* zeroes within a VMFS block cost as much as data, and a round trip more */
	if (p->image_format) {
		params->ops.map = map_coarsely;
		params->step = IMAGE_BYTES;
		params->threads = DEVICE_THREADS;
	}
	if (!j->to.fresh)
		params->ops.zero = zero_target;
	if (p->rdm)
		params->zero_unit = 0;
}

/* The disk itself lists what its last reads lose.  That list is not saved, so neither is the progress of those reads.
 */
static int salvage(struct job *j, struct copier_params params, struct ranges *remaining, struct copier_result *counts,
		   struct err *err)
{
	int r;

	params.salvage_unit = COPIER_RETRY_BYTES;
	j->from->returns_read_errors = true;
	r = copier_run(&params, remaining, counts, err);
	j->from->returns_read_errors = false;
	if (!r && remaining->n && j->resume)
		r = checkpoint(j, remaining, err);
	if (r)
		return r;
	params.salvage_unit = 0;
	params.step = LAST_TRY_BYTES;
	params.threads = 1;
	params.gather = 0;
	params.ops.checkpoint = NULL;
	return copier_run(&params, remaining, counts, err);
}

int disk_copy_check_source(struct snap_disk *d, const struct progress *progress, struct err *err)
{
	const int r = disk_check_current(d, err);

	if (r)
		return r;
	if (!disk_top(d)->salvage)
		return snap_disk_verify(d, progress, err);
	disk_warn_of_source(d);
	return 0;
}

int disk_copy(struct snap_disk *d, const struct disk_copy_target *to, struct disk_resume *resume,
	      const struct snap_clone_params *p, struct snap_clone_result *res, struct err *err)
{
	struct job j = { .from = d, .to = *to, .resume = resume };
	struct copier_params params = {
		.ops = { .map = map_source, .read = read_source, .write_many = write_target, .write_back = write_back },
		.ctx = &j,
		.progress = p->progress,
		.what = "clone",
		.total_bytes = snap_disk_bytes(to->disk ?: d),
	};
	RANGES_AUTO struct ranges all = { 0 };
	const bool continues = resume && resume->continues;
	struct ranges *remaining = continues ? &resume->remaining : &all;
	struct copier_result counts = { 0 };
	int r = ranges_add(remaining, continues ? resume->bytes : 0, params.total_bytes, err);

	if (!r && continues)
		r = disk_resume_prove(resume, d, to, p->progress, err);
	if (r)
		return r;
	suit_target(&j, p, &params);
	if (resume) {
		params.ops.checkpoint = checkpoint;
		params.sum = &resume->sum;
	}
	if (!p->by_hand && !p->image_format && !disk_top(d)->salvage) {
		offload_begin(d);
		params.ops.offload = offload;
	}
	r = disk_top(d)->salvage ? salvage(&j, params, remaining, &counts, err)
				 : copier_run(&params, remaining, &counts, err);
	if (res)
		*res = (struct snap_clone_result){ .copied_bytes = counts.read_bytes,
						   .zero_bytes = counts.zero_bytes,
						   .shared_bytes = j.shared_bytes,
						   .offloaded_bytes = j.offloaded_bytes };
	if (!r)
		r = flush_target(&j, err);
	return r || !p->verify ? r : verify(&j, params.total_bytes, p->progress, err);
}

int disk_copy_to_image(struct snap_disk *d, const char *path, struct disk_resume *resume,
		       const struct snap_clone_params *p, struct snap_clone_result *res, struct err *err)
{
	struct disk_copy_target to = { .fresh = true };
	const bool continues = resume && resume->continues;
	uint64_t bytes = 0;
	int r = continues ? 0 : qemu_image_create(path, p->image_format, snap_disk_bytes(d), err);

	if (continues && !str_equal(snap_image_format_by_content(path), p->image_format))
		return disk_resume_disprove(resume, d, err);
	if (!r)
		r = qemu_image_open(path, p->image_format, true, &to.raw, err);
	if (!r)
		r = sf_size(to.raw, &bytes, err);
	if (!r && continues && bytes != snap_disk_bytes(d))
		r = disk_resume_disprove(resume, d, err);
	if (!r)
		r = disk_copy(d, &to, resume, p, res, err);
	sf_close(to.raw);
	return r;
}

int snap_disk_copy_into(struct snap_disk *d, struct snap_disk *empty, const struct progress *progress, struct err *err)
{
	const struct disk_copy_target to = { .disk = empty, .fresh = true };
	SNAP_SPACE_AUTO struct snap_space *space = NULL;
	int r = disk_check_range(empty, 0, snap_disk_bytes(d), err);

	if (!r)
		r = disk_copy_check_source(d, progress, err);
	if (!r && snap_disk_provisioning(empty) == SNAP_F_THIN)
		r = snap_space_claim_copies(empty->store, disk_top(empty)->path, &(struct snap_copy){ d, SNAP_F_THIN },
					    1, progress, &space, err);
	if (!r)
		r = snap_disk_renew(empty, err);
	return r ? r : disk_copy(d, &to, NULL, &(struct snap_clone_params){ .progress = progress }, NULL, err);
}
