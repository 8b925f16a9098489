/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: check */
/*
 * vmfs-model: random operations on volumes in memory, against a shadow.
 *
 * Everything follows from the seed.  A failure prints it with the command line that repeats it, and
 * the shortest list of operations that was found to fail.
 */
#include <getopt.h>
#include <stdatomic.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "tests/lib/env.h"
#include "tests/lib/log_out.h"
#include "tests/model/model.h"
#include "vmfs/mkfs/format.h"

struct config {
	uint64_t seed, size;
	unsigned version, sector, ops, threads, hosts;
	size_t cache;
	const char *save;               /* file for the image at the end */
	bool tiny, verbose, thread, paranoid, no_crash;
};

#define VERSION_ODD 6

/* What the seed says, where the command line says nothing. */
static void fill_config(struct config *c)
{
	static const uint64_t sizes[] = { 2 * TIB, 64 * TIB, 300 * MIB, 5 * GIB, 20 * TIB };
	static const size_t caches[] = { 256 << 10, 1 << 20, 16 << 20 };

	/* an odd number of bits: all sizes meet all versions in time */
	if (!c->version)
		c->version = __builtin_parityll(c->seed) ? VERSION_ODD : 5;
	/* VMFS-5 knows sectors of 512 bytes only */
	if (!c->sector)
		c->sector = c->version == 6 && c->seed % 3 == 1 ? 4096 : 512;
	c->tiny = !c->size && c->seed % 4 == 3;
	if (!c->size)
		c->size = c->tiny ? VMFS_FORMAT_MIN_BYTES : sizes[c->seed % ARRAY_LEN(sizes)];
	else
		c->tiny = c->size < GIB;
	if (!c->cache)
		c->cache = caches[c->seed % ARRAY_LEN(caches)];
	c->thread = c->seed % 2;
}

static void replay_line(const struct config *c)
{
	printf("replay: vmfs-model --seed %llu --ops %u --size %llu --cache %zu --threads %u "
	       "--version %u --sector %u --hosts %u --verbose\n", (unsigned long long)c->seed, c->ops,
	       (unsigned long long)c->size, c->cache, c->threads, c->version,
	       c->sector, c->hosts);
}

static int start(struct model *m, const struct config *c)
{
	const struct vmfs_format_params fp = { .version = c->version, .label = "model",
					       .time_us = 1700000000000000 };
	struct err err;

	*m = (struct model){
		.open = { .flags = VMFS_OPEN_RDWR | (c->thread ? 0 : VMFS_OPEN_NO_COMMIT_THREAD),
			  .cache_bytes = c->cache, .commit_interval_ms = 5 },
		.enospc_ok = c->size < 10 * GIB, .verbose = c->verbose,
	};
	shadow_init(&m->shadow, c->version);
	if (bio_mem_open(c->size, c->sector, &m->mem, &err))
		return model_fail(m, "device: %s", err.msg);
	if (vmfs_format(m->mem, &fp, NULL, &err))
		return model_fail(m, "format: %s", err.msg);
	if (c->hosts) {
		m->hosts = c->hosts;
		m->open.flags = (m->open.flags | VMFS_OPEN_SHARED) & ~(unsigned)VMFS_OPEN_NO_COMMIT_THREAD;
		m->open.poll_ms = 1;
		m->open.beat_ms = 200;
		m->open.lease_ms = 3000;
	}
	return model_open(m);
}

static int join_others(struct model *m)
{
	for (unsigned i = 1; i < m->hosts; i++) {
		model_as(m, i);
		if (model_open(m))
			return -1;
	}
	return 0;
}

static void stop(struct model *m)
{
	if (m->fs)
		vmfs_abandon(m->fs);
	for (unsigned i = 0; i < m->hosts; i++)
		if (i != m->at && m->host[i].fs)
			vmfs_abandon(m->host[i].fs);
	bio_close(m->mem);
	shadow_fini(&m->shadow);
}

/* What is in use, but what belongs to system files, which grow when they need to. */
struct usage { uint64_t blocks, sub_blocks, pointer_blocks, files; };

static int get_usage(struct model *m, struct usage *u)
{
	struct vmfs_statfs st;
	struct err err;

	if (vmfs_statfs(m->fs, &st, &err))
		return model_fail(m, "statfs: %s", err.msg);
	*u = (struct usage){ st.blocks - st.blocks_free, st.sub_blocks - st.sub_blocks_free,
			     st.pointer_blocks - st.pointer_blocks_free, st.files - st.files_free };
	for (uint32_t slot = 1; slot <= 8; slot++) {
		struct vmfs_inode *inode;
		struct vmfs_attr a;

		if (vmfs_iget(m->fs, slot << 22 | 4, 0, &inode, NULL))
			continue;
		if (!vmfs_getattr(inode, &a, NULL) && a.type == VMFS_T_SYSTEM)
			u->blocks -= a.allocated_bytes / st.block_bytes;
		vmfs_iput(inode, 1);
	}
	return 0;
}

/* Everything deleted: nothing must be missing. */
static int nothing_left(struct model *m, const struct usage *fresh)
{
	struct usage u;

	model_release_held(m);
	if (model_purge(m) || model_close(m) || model_open(m) || get_usage(m, &u))
		return -1;
	if (memcmp(&u, fresh, sizeof(u)))
		return model_fail(m,
				  "after deleting all: blocks %llu sub-blocks %llu pointer blocks "
				  "%llu files %llu in use, fresh: %llu %llu %llu %llu",
				  (unsigned long long)u.blocks, (unsigned long long)u.sub_blocks,
				  (unsigned long long)u.pointer_blocks, (unsigned long long)u.files,
				  (unsigned long long)fresh->blocks,
				  (unsigned long long)fresh->sub_blocks,
				  (unsigned long long)fresh->pointer_blocks,
				  (unsigned long long)fresh->files);
	return model_close(m);
}

/* The closed volume as an image file with holes. */
static int save_image(struct model *m, const char *path)
{
	const struct bio_open_params op = {
		.flags = BIO_OPEN_RDWR | BIO_OPEN_CREATE | BIO_OPEN_BUFFERED,
		.create_bytes = bio_info(m->mem)->size_bytes,
	};
	static uint8_t buf[MIB], zeroes[MIB];
	struct bio_dev *f;
	struct err err = { 0 };
	int rc = 0;

	if (model_close(m))
		return -1;
	if (bio_open(path, &op, &f, &err))
		return model_fail(m, "%s", err.msg);
	for (uint64_t off = 0; !rc && off < op.create_bytes; off += MIB) {
		size_t n = (size_t)min_u64(MIB, op.create_bytes - off);

		rc = bio_pread(m->mem, buf, n, off, &err);
		if (!rc && memcmp(buf, zeroes, n))
			rc = bio_pwrite(f, buf, n, off, 0, &err);
	}
	bio_close(f);
	return rc ? model_fail(m, "%s: %s", path, err.msg) : model_open(m);
}

/* Returns 0, or the number of operations done (at least 1) when something was wrong. */
static size_t run(const struct config *c, const struct mop *ops, size_t n, char *why)
{
	struct usage fresh;
	struct model m;
	size_t i = 0;
	int rc = start(&m, c);

	if (!rc && get_usage(&m, &fresh))
		rc = model_fail(&m, "statfs");
	if (!rc)
		rc = join_others(&m);
	for (; !rc && i < n; i++) {
		if (c->hosts)
			model_as(&m, (unsigned)(ops[i].r[5] / 7 % c->hosts));
		if (ops[i].kind != OP_CRASH || !c->no_crash)
			rc = model_do(&m, &ops[i]);
		if (!rc && c->paranoid)
			rc = model_compare(&m);
		if (rc && c->verbose)
			printf("operation %zu (%s): %s\n", i, mop_name(ops[i].kind), m.why);
	}
	for (unsigned k = 0; !rc && k < (c->hosts ? c->hosts : 1); k++) {
		if (c->hosts)
			model_as(&m, k);
		rc = model_compare(&m);
	}
	if (!rc && c->save)
		rc = save_image(&m, c->save);
	if (!rc)
		rc = nothing_left(&m, &fresh);
	memcpy(why, m.why, CMP_WHY);
	stop(&m);
	return rc ? (i ? i : 1) : 0;
}

/* Leave out as much as possible of what fails. */
static size_t shrink(const struct config *c, struct mop *ops, size_t n, char *why)
{
	struct mop *try = malloc(n * sizeof(*try));
	struct config quiet = *c;

	quiet.verbose = false;
	for (size_t chunk = n / 2; try && chunk; chunk /= 2) {
		for (size_t at = 0; at + chunk <= n;) {
			size_t k;

			memcpy(try, ops, at * sizeof(*ops));
			memcpy(try + at, ops + at + chunk, (n - at - chunk) * sizeof(*ops));
			k = run(&quiet, try, n - chunk, why);
			if (k) {
				n = k < n - chunk ? k : n - chunk;
				memcpy(ops, try, n * sizeof(*ops));
			} else {
				at += chunk;
			}
		}
	}
	free(try);
	return n;
}

static bool one_seed(struct config c, bool do_shrink)
{
	struct mop *ops = malloc((c.ops + 1) * sizeof(*ops));
	uint64_t rng = c.seed;
	char why[CMP_WHY];
	size_t n;

	for (unsigned i = 0; i < c.ops; i++)
		mop_random(&rng, true, &ops[i]);
	n = run(&c, ops, c.ops, why);
	if (n) {
		printf("seed %llu: FAILED after %zu operations: %s\n", (unsigned long long)c.seed,
		       n,
		       why);
		replay_line(&c);
		if (do_shrink) {
			n = shrink(&c, ops, n, why);
			printf("shortest found, %zu operations:\n", n);
			c.verbose = true;
			run(&c, ops, n, why);
			printf("%s\n", why);
		}
	}
	free(ops);
	return !n;
}

/* ---- threads: each its own directory, beside readers of shared files ---- */

struct worker {
	pthread_t thread;
	struct model m;
	const struct config *c;
	unsigned index;
	int rc;
};
static atomic_bool readers_stop;

static void *work(void *arg)
{
	struct worker *w = arg;
	uint64_t rng = w->c->seed * 1000 + w->index;

	for (unsigned i = 0; i < w->c->ops && !w->rc; i++) {
		struct mop op;

		mop_random(&rng, false, &op);
		w->rc = model_do(&w->m, &op);
		if (w->rc)
			printf("thread %u operation %u (%s): %s\n", w->index, i, mop_name(op.kind),
			       w->m.why);
	}
	return NULL;
}

#define SHARED_BYTES (3 * MIB + 77)

static void *read_shared(void *arg)
{
	struct worker *w = arg;
	uint64_t rng = w->index;
	uint8_t *got = malloc(65536), *want = malloc(SHARED_BYTES);
	struct vmfs_inode *inode;
	struct vmfs_dirlist *list;

	rnd_fill(42, want, SHARED_BYTES);
	while (!atomic_load(&readers_stop) && !w->rc) {
		uint64_t off = rnd(&rng) % SHARED_BYTES;
		size_t len = (size_t)min_u64(65536, SHARED_BYTES - off);

		if (vmfs_path_lookup(w->m.fs, "/shared", false, &inode, NULL)) {
			w->rc = model_fail(&w->m, "lookup of the shared file");
			break;
		}
		if (vmfs_read(inode, got, len, off, NULL) != (ssize_t)len ||
		    memcmp(got, want + off, len))
			w->rc = model_fail(&w->m, "shared file at %llu", (unsigned long long)off);
		vmfs_iput(inode, 1);
		/* and what the others change, without looking at it */
		if (!w->rc && !vmfs_readdir(w->m.base, &list, NULL))
			vmfs_dirlist_free(list);
	}
	free(got);
	free(want);
	return NULL;
}

static int make_shared(struct model *m)
{
	uint8_t *buf = malloc(SHARED_BYTES);
	struct vmfs_inode *inode;
	struct err err;
	int rc = vmfs_create(m->base, "shared", 0644, NULL, &inode, &err);

	rnd_fill(42, buf, SHARED_BYTES);
	if (!rc && vmfs_write(inode, buf, SHARED_BYTES, 0, &err) != (ssize_t)SHARED_BYTES)
		rc = -1;
	free(buf);
	if (rc)
		return model_fail(m, "shared file: %s", err.msg);
	vmfs_iput(inode, 1);
	return 0;
}

static int start_worker(struct worker *w, const struct model *m)
{
	char name[32];

	snprintf(name, sizeof(name), "t%u", w->index);
	shadow_init(&w->m.shadow, w->c->version);
	w->m.fs = m->fs;
	w->m.verbose = false;
	if (vmfs_mkdir(m->base, name, 0755, NULL, &w->m.base, NULL))
		return -1;
	return 0;
}

static bool threaded(struct config c)
{
	const unsigned readers = 2, n = c.threads;
	struct worker *w = calloc(n + readers, sizeof(*w));
	struct model m;
	int rc;

	c.size = c.size < TIB ? 2 * TIB : c.size;
	c.tiny = false;
	rc = start(&m, &c);
	if (!rc)
		rc = make_shared(&m);
	atomic_store(&readers_stop, false);
	for (unsigned i = 0; !rc && i < n + readers; i++) {
		w[i].c = &c;
		w[i].index = i;
		rc = start_worker(&w[i], &m);
	}
	for (unsigned i = 0; !rc && i < n + readers; i++)
		rc = pthread_create(&w[i].thread, NULL, i < n ? work : read_shared, &w[i]);
	for (unsigned i = 0; !rc && i < n + readers; i++) {
		atomic_store(&readers_stop, i >= n);
		pthread_join(w[i].thread, NULL);
	}
	for (unsigned i = 0; !rc && i < n + readers; i++) {
		rc = w[i].rc ? -1 : model_compare(&w[i].m);
		if (rc)
			printf("thread %u: %s\n", i, w[i].m.why);
		model_release_held(&w[i].m);
		vmfs_iput(w[i].m.base, 1);
		shadow_fini(&w[i].m.shadow);
	}
	if (!rc && model_close(&m)) {
		printf("%s\n", m.why);
		rc = -1;
	}
	if (rc) {
		printf("seed %llu, %u threads: FAILED %s\n", (unsigned long long)c.seed, n, m.why);
		replay_line(&c);
	} else {
		stop(&m);
	}
	free(w);
	return !rc;
}

int main(int argc, char **argv)
{
	static const struct option opts[] = {
		{ "seed", 1, NULL, 's' }, { "ops", 1, NULL, 'o' }, { "size", 1, NULL, 'z' },
		{ "cache", 1, NULL, 'c' }, { "threads", 1, NULL, 't' }, { "seeds", 1, NULL, 'n' },
		{ "verbose", 0, NULL, 'v' }, { "no-shrink", 0, NULL, 'k' },
		{ "paranoid", 0, NULL, 'p' }, { "save", 1, NULL, 'S' },
		{ "no-crash", 0, NULL, 'C' }, { "version", 1, NULL, 'V' },
		{ "sector", 1, NULL, 'b' }, { "hosts", 1, NULL, 'H' }, { NULL, 0, NULL, 0 },
	};
	struct config c = { .ops = (unsigned)env_number("LUNETTE_OPS", 800) };
	uint64_t first = 0, seeds = env_number("LUNETTE_SEEDS", 8);
	bool do_shrink = true, ok = true, given = false;
	int o;

	while ((o = getopt_long(argc, argv, "", opts, NULL)) != -1) {
		switch (o) {
		case 's': first = strtoull(optarg, NULL, 0); given = true; break;
		case 'n': seeds = strtoull(optarg, NULL, 0); break;
		case 'o': c.ops = (unsigned)strtoul(optarg, NULL, 0); break;
		case 'z': c.size = strtoull(optarg, NULL, 0); break;
		case 'c': c.cache = strtoull(optarg, NULL, 0); break;
		case 't': c.threads = (unsigned)strtoul(optarg, NULL, 0); break;
		case 'V': c.version = (unsigned)strtoul(optarg, NULL, 0); break;
		case 'b': c.sector = (unsigned)strtoul(optarg, NULL, 0); break;
		case 'H': c.hosts = (unsigned)strtoul(optarg, NULL, 0); break;
		case 'v': c.verbose = true; break;
		case 'C': c.no_crash = true; break;
		case 'S': c.save = optarg; break;
		case 'p': c.paranoid = true; break;
		case 'k': do_shrink = false; break;
		default: return 2;
		}
	}
	if (c.verbose)
		log_init(log_out, NULL, LOG_LVL_INFO);
	if (given && !getenv("LUNETTE_SEEDS") && seeds == 8)
		seeds = 1;
	for (uint64_t s = first; s < first + seeds && ok; s++) {
		struct config one = c;

		one.seed = s;
		fill_config(&one);
		if (c.threads) {
			ok = threaded(one);
			continue;
		}
		ok = one_seed(one, do_shrink);
		if (ok && !given && s % 2) {
			one.hosts = 2 + s / 2 % 2;
			one.ops = c.ops / 4;
			ok = one_seed(one, false);
			one.hosts = 0;
		}
		if (ok && !given && s % 4 == 0) {
			one.threads = 3;
			one.ops = c.ops / 2;
			ok = threaded(one);
		}
	}
	return !ok;
}
