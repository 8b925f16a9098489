/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: ci */
/*
 * Backups against a model, with power cuts and writes that fail: random programs of writes, disks that come, go, grow and
 * change their names and places, backups, removals of any of them, pruning.  After each step, and after each cut before
 * anything is mended, every backup that there is shows what its disks had, verifies and can be restored; when all is ended,
 * no file is left over.  Then removals that are cut at every change.
 *
 * LUNETTE_SEED, LUNETTE_SEEDS: the first one, how many.  A failure prints its seed.
 */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/snapshot.h"
#include "tests/lib/env.h"
#include "tests/lib/rnd.h"
#include "tests/lib/fake/snap_mem.h"

#define DISKS 2
#define LEAST ((uint64_t)1200 << 10)            /* more than one area of checksums */
#define MOST (LEAST + ((uint64_t)512 << 10))
#define MAX_BACKUPS 400

struct disk { uint64_t bytes; uint8_t *data; }; /* bytes 0: there is none */
struct backup {
	bool there, going;              /* going: by the removal that is under way */
	bool asked;                     /* to go by one that was cut: it may go later */
	struct disk d[DISKS];
};

static struct model {
	uint64_t seed, rng;
	struct snap_store *from, *to;
	struct disk d[DISKS];           /* of the machine */
	unsigned name[DISKS];           /* "d/diskN.vmdk" */
	unsigned names;
	struct backup b[MAX_BACKUPS];
	const char *doing;
	struct err err;
	bool verbose;
	bool fails;                     /* what would be a power cut is a write that fails, once */
	uint64_t removed, merged;
} m;

__attribute__((format(printf, 1, 2), noreturn))
static void fail(const char *fmt, ...)
{
	va_list ap;

	printf("seed %llu, %s: ", (unsigned long long)m.seed, m.doing);
	va_start(ap, fmt);
	vprintf(fmt, ap);
	va_end(ap);
	printf("\n");
	exit(1);
}

static void must(int r)
{
	if (r)
		fail("%d: %s", r, m.err.msg);
}

static uint64_t below(uint64_t n)
{
	return rnd(&m.rng) % n;
}

/* ---- the machine ---- */

static void disk_path(unsigned k, char path[32])
{
	snprintf(path, 32, "d/disk%u.vmdk", m.name[k]);
}

static void put_vmx(void)
{
	char text[400] = "displayName = \"m\"\n";
	struct snap_file *f;

	for (unsigned k = 0; k < DISKS; k++)
		if (m.d[k].bytes)
			sprintf(text + strlen(text), "scsi0:%u.present = \"TRUE\"\nscsi0:%u.fileName = \"disk%u.vmdk\"\n", k, k,
				m.name[k]);
	(void)m.from->ops->unlink(m.from, "d/m.vmx", NULL);
	must(m.from->ops->open(m.from, "d/m.vmx", SNAP_WRITE | SNAP_CREATE, &f, &m.err));
	must(f->ops->write(f, text, strlen(text), 0, &m.err));
	f->ops->close(f);
}

static void add_disk(unsigned k)
{
	struct snap_create_params cp = { .bytes = LEAST + below(64) * 512, .format = SNAP_F_THIN };
	char path[32];

	m.name[k] = ++m.names;
	disk_path(k, path);
	must(snap_disk_create(m.from, path, &cp, &m.err));
	must(snap_track(m.from, path, true, &m.err));
	m.d[k] = (struct disk){ cp.bytes, calloc(1, MOST) };
	put_vmx();
}

static void drop_disk(unsigned k)
{
	char path[32];

	disk_path(k, path);
	must(snap_disk_delete(m.from, path, &m.err));
	free(m.d[k].data);
	m.d[k] = (struct disk){ 0 };
	put_vmx();
}

static void grow_disk(unsigned k)
{
	uint64_t bytes = min_u64(MOST, m.d[k].bytes + (1 + below(300)) * 512);
	char path[32];

	disk_path(k, path);
	if (bytes > m.d[k].bytes)
		must(snap_disk_extend(m.from, path, bytes, false, NULL, &m.err));
	m.d[k].bytes = bytes;
}

static void rename_disk(unsigned k)
{
	char old[32], new[32];

	disk_path(k, old);
	m.name[k] = ++m.names;
	disk_path(k, new);
	must(snap_disk_rename(m.from, old, new, &m.err));
	put_vmx();
}

static void swap_disks(void)
{
	struct disk d = m.d[0];
	unsigned n = m.name[0];

	m.d[0] = m.d[1];
	m.name[0] = m.name[1];
	m.d[1] = d;
	m.name[1] = n;
	put_vmx();
}

/* Some runs of data, and some of zeroes. */
static void write_disk(unsigned k, unsigned runs)
{
	struct disk *d = &m.d[k];
	struct snap_disk *to;
	char path[32];

	disk_path(k, path);
	must(snap_disk_open(m.from, path, SNAP_OPEN_WRITE, &to, &m.err));
	while (runs--) {
		uint64_t off = below(d->bytes / 512) * 512, len = min_u64(d->bytes - off, (1 + below(below(4) ? 300 : 2000)) * 512);

		if (below(5)) {
			rnd_fill(rnd(&m.rng), d->data + off, len);
			must(snap_disk_write(to, d->data + off, len, off, &m.err));
		} else {
			memset(d->data + off, 0, len);
			must(snap_disk_zero(to, off, len, &m.err));
		}
	}
	must(snap_disk_close(to, &m.err));
}

/* ---- backups ---- */

/* Change @n of the backups' store from now on is cut, or fails; 0: none. */
static void trouble_at(uint64_t n)
{
	if (m.fails)
		snap_mem_fail(m.to, n);
	else
		snap_mem_cut_after(m.to, n);
}

static void trouble_ends(void)
{
	if (m.fails)
		snap_mem_fail(m.to, 0);
	else
		snap_mem_cut(m.to, rnd(&m.rng));
}

static void forget(uint32_t id)
{
	for (unsigned k = 0; k < DISKS; k++)
		free(m.b[id].d[k].data);
	m.b[id] = (struct backup){ 0 };
}

/* Returns whether it was made. */
static bool back_up(bool full, uint64_t cut)
{
	struct snap_vm_params vp = { .name = "b" };
	struct snap_backup_params p = { .from = m.from, .to = m.to, .vmx = "d/m.vmx", .dir = "b", .full = full };
	struct snap_backup_result res = { 0 };
	struct snap_vm *vm;
	int r;

	must(snap_vm_open(m.from, "d/m.vmx", SNAP_OPEN_WRITE, &vm, &m.err));
	must(snap_vm_snapshot(vm, &vp, &p.uid, &m.err));
	trouble_at(cut);
	r = snap_backup(&p, &res, &m.err);
	if (cut)
		trouble_ends();
	else
		must(r);
	must(snap_vm_delete(vm, p.uid, &vp, &m.err));
	snap_vm_close(vm);
	if (res.id >= MAX_BACKUPS || (r && !cut))
		fail("backup %u", res.id);
	if (r)                          /* perhaps its last change was the cut one: then it's listed, and nobody asks for it */
		return false;
	forget(res.id);
	m.b[res.id].there = true;
	for (unsigned k = 0; k < DISKS; k++) {
		struct disk *d = &m.b[res.id].d[k];

		d->bytes = m.d[k].bytes;
		d->data = malloc(MOST);
		if (d->bytes)
			memcpy(d->data, m.d[k].data, MOST);
	}
	return true;
}

static void compare(const struct disk *d, const char *path)
{
	uint8_t *buf = malloc(MOST);
	struct snap_disk *is;

	must(snap_disk_open(m.to, path, 0, &is, &m.err));
	if (snap_disk_bytes(is) != d->bytes)
		fail("%s has %llu bytes, expected %llu", path, (unsigned long long)snap_disk_bytes(is),
		     (unsigned long long)d->bytes);
	must(snap_disk_read(is, buf, d->bytes, 0, &m.err));
	must(snap_disk_close(is, &m.err));
	for (uint64_t i = 0; i < d->bytes && memcmp(buf, d->data, d->bytes) != 0; i++)
		if (buf[i] != d->data[i])
			fail("%s differs at %llu", path, (unsigned long long)i);
	free(buf);
}

struct seen { bool there[MAX_BACKUPS]; };

static bool see(void *ctx, const struct snap_backup_info *i)
{
	((struct seen *)ctx)->there[i->id] = true;
	return true;
}

static void on_problem(void *ctx, const char *what)
{
	(void)ctx;
	fail("%s", what);
}

static void restore(uint32_t id)
{
	const struct snap_backup_restore_params p = { .to = m.to, .to_dir = "r", .format = SNAP_F_THIN, .found = on_problem };
	uint64_t problems;
	char *vmx;
	struct snap_vm *vm;

	must(snap_backup_restore(m.to, "b", id, &p, &vmx, &problems, &m.err));
	must(snap_vm_open(m.to, vmx, 0, &vm, &m.err));
	for (size_t i = 0; i < snap_vm_ndisks(vm); i++) {
		const struct snap_vm_disk *d = snap_vm_disk(vm, i);

		compare(&m.b[id].d[d->node[6] - '0'], d->path);
		must(snap_disk_delete(m.to, d->path, &m.err));
	}
	snap_vm_close(vm);
	must(m.to->ops->unlink(m.to, vmx, &m.err));
	mem_free(vmx);
}

/* @cut: there may be one that nobody knows of, since what cut it came last. */
static void check(bool cut)
{
	struct seen s = { 0 };
	uint64_t problems;
	uint32_t any = 0;

	if (snap_backup_list(m.to, "b", see, on_problem, &s, &m.err) && cut)
		return;                 /* not even its lock */
	for (uint32_t id = 1; id < MAX_BACKUPS; id++) {
		struct backup *b = &m.b[id];

		if (b->there && !s.there[id] && !b->asked)
			fail("backup %u is gone", id);
		if (!b->there || !s.there[id]) {
			if (s.there[id] && !cut)
				fail("backup %u is there", id);
			forget(id);
			continue;
		}
		any = !any || !below(3) ? id : any;
		for (unsigned k = 0; k < DISKS; k++) {
			char path[40];

			snprintf(path, sizeof(path), "b/B%04u-scsi0-%u.vmdk", id, k);
			if (b->d[k].bytes)
				compare(&b->d[k], path);
		}
	}
	if (!any)
		return;
	must(snap_backup_verify(m.to, "b", 0, NULL, on_problem, NULL, &problems, &m.err));
	restore(any);
}

/* ---- removals ---- */

static void on_gone(void *ctx, const struct snap_backup_gone *g)
{
	(void)ctx;
	m.removed++;
	m.merged += g->into != 0;
	if (!m.b[g->id].there)
		fail("removed %u", g->id);
	m.b[g->id].going = true;
}

static bool remove_some(const struct snap_backup_remove_params *how, uint64_t cut)
{
	struct snap_backup_remove_params p = *how;
	uint64_t damaged;
	int r;

	p.dry_run = true;               /* what is told then is what goes */
	p.gone = on_gone;
	must(snap_backup_remove(m.to, "b", &p, &damaged, &m.err));
	p.dry_run = false;
	p.gone = NULL;
	trouble_at(cut);
	r = snap_backup_remove(m.to, "b", &p, &damaged, &m.err);
	if (damaged)
		fail("%llu damaged ranges", (unsigned long long)damaged);
	if (cut)
		trouble_ends();
	else
		must(r);
	for (uint32_t id = 1; id < MAX_BACKUPS; id++) {
		struct backup *b = &m.b[id];

		if (b->going && !r && !cut)
			forget(id);
		b->asked = b->asked || b->going;
		b->going = false;
	}
	return r != 0;
}

static void remove_any(uint64_t cut)
{
	struct snap_backup_remove_params p = { .n = 0 };
	uint32_t id[MAX_BACKUPS];

	for (uint32_t i = 1; i < MAX_BACKUPS; i++)
		if (m.b[i].there && !below(3))
			id[p.n++] = i;
	p.id = id;
	if (p.n)
		remove_some(&p, cut);
}

static void prune(uint64_t cut)
{
	const struct snap_backup_remove_params p = { .keep = { .last = 1 + (uint32_t)below(5) } };
	uint32_t n = 0;

	for (uint32_t i = 1; i < MAX_BACKUPS; i++)
		n += m.b[i].there;
	if (!n)
		return;
	n = 0;
	remove_some(&p, cut);
	for (uint32_t i = 1; i < MAX_BACKUPS; i++)
		n += m.b[i].there;
	if (!cut && n > p.keep.last)
		fail("%u are left of %u", n, p.keep.last);
}

struct counter { uint32_t files; };

static bool count_spare(void *ctx, const char *name)
{
	const uint32_t id = *name == 'B' ? (uint32_t)atoi(name + 1) : 0;

	if (id && (!m.b[id].there || strstr(name, ".merge") || strstr(name, "~")))
		fail("%s is left over", name);
	((struct counter *)ctx)->files++;
	return true;
}

static void clean(void)
{
	struct counter c = { 0 };
	uint64_t problems;

	must(snap_backup_clean(m.to, "b", NULL, on_problem, NULL, &problems, &m.err));
	must(m.to->ops->list(m.to, "b", count_spare, &c, &m.err));
}

/* ---- programs ---- */

static void start(uint64_t seed)
{
	m = (struct model){ .seed = seed, .rng = seed, .doing = "start", .removed = m.removed, .merged = m.merged };
	must(snap_mem_store(&m.from, &m.err));
	must(snap_mem_store(&m.to, &m.err));
	for (unsigned k = 0; k < DISKS; k++) {
		add_disk(k);
		write_disk(k, 3);
	}
}

static void finish(void)
{
	for (uint32_t i = 0; i < MAX_BACKUPS; i++)
		forget(i);
	for (unsigned k = 0; k < DISKS; k++)
		free(m.d[k].data);
	snap_store_close(m.from);
	snap_store_close(m.to);
}

static void change_disks(void)
{
	unsigned k = (unsigned)below(DISKS);

	if (!m.d[k].bytes)
		add_disk(k);
	else if (below(4) == 0 && m.d[!k].bytes)
		drop_disk(k);
	else if (below(3) == 0)
		grow_disk(k);
	else if (below(2))
		rename_disk(k);
	else
		swap_disks();
}

static void step(void)
{
	uint64_t cut = below(3) ? 0 : 1 + below(below(2) ? 40 : 400);
	unsigned what = (unsigned)below(20);

	for (unsigned k = 0; k < DISKS; k++)
		if (m.d[k].bytes && below(3))
			write_disk(k, 1 + (unsigned)below(3));
	m.fails = below(3) == 0;
	m.doing = what < 11 ? "backup" : what < 13 ? "disks" : what < 16 ? "remove" : what < 18 ? "prune" : "clean";
	if (m.verbose)
		printf("%s, %s %llu\n", m.doing, m.fails ? "failure" : "cut", (unsigned long long)cut);
	if (what < 11)
		back_up(below(8) == 0, cut);
	else if (what < 13)
		change_disks();
	else if (what < 16)
		remove_any(cut);
	else if (what < 18)
		prune(cut);
	else
		clean();
}

static void run(uint64_t seed, bool verbose)
{
	start(seed);
	m.verbose = verbose;
	back_up(false, 0);
	for (unsigned i = 0; i < 30; i++) {
		step();
		check(true);
	}
	m.doing = "end";
	clean();
	check(false);
	finish();
}

/* Four backups, of which those in the bits of @which go, cut at change @n.  Backup @most has more than the others. */
static bool remove_cut(unsigned which, uint32_t most, uint64_t n)
{
	struct snap_backup_remove_params p = { .n = 0 };
	uint32_t id[4];
	bool cut;

	start(which);
	m.doing = "removal that is cut";
	for (uint32_t i = 0; i < 4; i++) {
		/* the second disk begins anew in the third one */
		if (i == 2) {
			drop_disk(1);
			add_disk(1);
		}
		write_disk(0, i + 1 == most ? 9 : 1);
		write_disk(1, 2);
		back_up(false, 0);
		if (which & 1u << i)
			id[p.n++] = i + 1;
	}
	p.id = id;
	m.rng = n;
	cut = remove_some(&p, n);
	check(true);
	if (below(2))                   /* one on top of what isn't done */
		back_up(false, 0);
	clean();
	check(false);
	finish();
	return cut;
}

int main(void)
{
	/* the first; one in the middle, with more and with less than the next one; several; what nobody needs */
	static const struct { unsigned which; uint32_t most; } some[] = {
		{ 1, 1 }, { 2, 2 }, { 2, 3 }, { 3, 2 }, { 5, 4 }, { 6, 3 }, { 6, 4 }, { 7, 1 }, { 8, 1 }, { 13, 3 },
	};
	uint64_t seed = env_number("LUNETTE_SEED", 1), n = env_number("LUNETTE_SEEDS", by_tier(4, 16)), cuts = 0;

	for (uint64_t i = 0; i < n; i++)
		run(seed + i, n == 1);
	if (n > 10 && m.merged < n)
		fail("%llu of %llu were merged", (unsigned long long)m.merged, (unsigned long long)m.removed);
	printf("%llu seeds, %llu removed, %llu of them merged\n", (unsigned long long)n, (unsigned long long)m.removed,
	       (unsigned long long)m.merged);
	for (size_t i = 0; i < ARRAY_LEN(some) && n > 1; i += by_tier(4, 1)) {
		uint64_t c = 1;

		while (remove_cut(some[i].which, some[i].most, c))
			c++;
		if (c < 4)
			fail("a removal of %llu changes", (unsigned long long)c);
		cuts += c;
	}
	printf("removals cut %llu times\n", (unsigned long long)cuts);
	return 0;
}
