/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Where blocks of a disk are, as a queue remembers it: without a lock or an allocation.
 *
 * Blocks that have a generation together (one of FILE_GENS counters, chosen by their number) are a part of the disk.  What
 * is found is remembered with the generation from before it was looked for.  Whoever changes where a block is adds to
 * the counter afterwards: what was found before that is then not believed.
 *
 * Of each part one run of neighbours is remembered, which is all of it where the disk was written in order; what
 * lies elsewhere, by single blocks.
 */
#include "mount/vdisk/vdisk_file_priv.h"

#include "common/checked.h"
#include "common/mem.h"

void file_moved(struct file_disk *f, uint64_t off, uint64_t len)
{
	uint64_t first, n;

	file_gens(f, off, len, &first, &n);
	for (uint64_t i = 0; i < n; i++)
		atomic_fetch_add_explicit(&f->gen[(first + i) % FILE_GENS], 1, memory_order_release);
}

static uint64_t places_for(uint64_t things, uint64_t max)
{
	uint64_t n = 1;

	while (n < things && n < max)
		n *= 2;
	return n;
}

int file_places_alloc(struct file_queue *fq)
{
	struct file_disk *f = fq->f;
	uint64_t bytes = max_u64(atomic_load(&f->d.bytes), 1);

	fq->nruns = places_for(div_up(bytes, (uint64_t)1 << f->gen_shift), FILE_RUNS_MAX);
	fq->run = mem_calloc((size_t)fq->nruns, sizeof(fq->run[0]));
	if (!fq->run)
		return -ENOMEM;
	if (f->gen_shift == f->block_shift)
		return 0;
	fq->nplaces = places_for(div_up(bytes, f->file_block), FILE_PLACES_MAX);
	fq->place = mem_calloc((size_t)fq->nplaces, sizeof(fq->place[0]));
	return fq->place ? 0 : -ENOMEM;
}

void file_places_free(struct file_queue *fq)
{
	mem_free(fq->run);
	mem_free(fq->place);
}

/* How many blocks from @block on @p tells the place of: *off. */
static uint64_t known(const struct place *p, uint32_t gen, uint64_t block, bool write, unsigned shift, uint64_t *off)
{
	uint64_t i = block - p->block;

	if (i >= p->n || p->gen != gen || (write && !(p->off & (PLACE_WRITE | PLACE_HOLE))))
		return 0;
	*off = p->off + (p->off & PLACE_HOLE ? 0 : i << shift);
	return p->n - i;
}

/* Ask for the run that a part begins with, or for writing, too, of the one that @block is in. */
static void ask_run(struct file_queue *fq, struct place *run, uint64_t part, uint32_t gen, uint64_t block, bool write)
{
	unsigned shift = fq->f->gen_shift - fq->f->block_shift;
	bool same = run->n && run->gen == gen && run->block >> shift == part;
	struct place now = { .block = same ? run->block : part << shift, .gen = gen };
	int n;

	if (same && block - run->block >= run->n)
		return;                 /* single blocks */
	n = file_ask(fq->f, now.block, (unsigned)(((part + 1) << shift) - now.block), write, &now.off);
	if (n > 0 && (!same || (uint32_t)n >= run->n)) {
		now.n = (uint32_t)n;
		*run = now;
	}
}

/* As file_find(), when nothing is known; what is found is remembered for single blocks. */
static int ask_blocks(struct file_queue *fq, uint32_t gen, uint64_t block, uint64_t n, bool write, uint64_t *off)
{
	struct place *all = fq->place ? fq->place : fq->run;
	uint64_t mask = (fq->place ? fq->nplaces : fq->nruns) - 1;
	int rc = file_ask(fq->f, block, (unsigned)n, write, off);

	for (int i = 0; i < rc; i++) {
		uint64_t b = block + (unsigned)i;

		all[b & mask] = (struct place){
			.block = b, .gen = gen, .n = 1,
			.off = *off + (*off & PLACE_HOLE ? 0 : (uint64_t)i << fq->f->block_shift) };
	}
	return rc ? rc : 1;
}

int file_find(struct file_queue *fq, uint64_t block, uint64_t n, bool write, uint64_t *off)
{
	struct file_disk *f = fq->f;
	unsigned shift = f->gen_shift - f->block_shift;
	uint64_t part = block >> shift, found;
	uint32_t gen = atomic_load_explicit(&f->gen[part % FILE_GENS], memory_order_acquire);
	struct place *run = &fq->run[part & (fq->nruns - 1)];

	found = known(run, gen, block, write, f->block_shift, off);
	if (!found && fq->place) {
		found = known(&fq->place[block & (fq->nplaces - 1)], gen, block, write, f->block_shift, off);
		if (!found) {
			ask_run(fq, run, part, gen, block, write);
			found = known(run, gen, block, write, f->block_shift, off);
		}
	}
	if (found)
		return (int)min_u64(found, n);
	return ask_blocks(fq, gen, block, min_u64(n, ((part + 1) << shift) - block), write, off);
}
