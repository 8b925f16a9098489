/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: check */
/*
 * Verbs that are killed at every step, lose power or see a write fail there: the next verb on the disk leaves no file
 * but those of the disk, all links show what they showed, and numbers are used again.
 */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/snapshot.h"
#include "tests/lib/fake/snap_mem.h"

#define BYTES ((uint64_t)64 << 10)
#define DISK "d/w.vmdk"

static struct snap_store *s;
static struct err err;
static const char *doing;
static uint64_t cut;
static enum trouble { KILLED, POWER_CUT, FAILED_WRITE, TROUBLES } trouble;
static const char *const trouble_name[TROUBLES] = { "killed", "power cut", "a failure" };

__attribute__((format(printf, 1, 2), noreturn))
static void fail(const char *fmt, ...)
{
	va_list ap;

	printf("%s, %s at change %llu: ", doing, trouble_name[trouble], (unsigned long long)cut);
	va_start(ap, fmt);
	vprintf(fmt, ap);
	va_end(ap);
	printf("\n");
	exit(1);
}

static void must(int r)
{
	if (r)
		fail("%d: %s", r, err.msg);
}

static void plan_trouble(void)
{
	(trouble == FAILED_WRITE ? snap_mem_fail : snap_mem_cut_after)(s, cut);
}

/* ---- what there is ---- */

static void write_at(const char *path, uint8_t v, uint64_t off)
{
	struct snap_disk *d;
	uint8_t buf[4096];

	memset(buf, v, sizeof(buf));
	must(snap_disk_open(s, path, SNAP_OPEN_WRITE, &d, &err));
	must(snap_disk_write(d, buf, sizeof(buf), off, &err));
	must(snap_disk_close(d, &err));
}

/* Links 1, 2 ... of a chain have a block each. */
static void check_contents(const char *path, unsigned most)
{
	struct snap_disk *d;
	uint8_t buf[512];

	must(snap_disk_open(s, path, 0, &d, &err));
	for (unsigned i = 0; i < most; i++) {
		must(snap_disk_read(d, buf, sizeof(buf), i * 4096, &err));
		if (buf[0] != i + 1 || buf[511] != i + 1)
			fail("%s has %u in block %u", path, buf[0], i);
	}
	(void)snap_disk_close(d, NULL);
}

static bool exists(const char *path)
{
	struct snap_file *f;

	if (s->ops->open(s, path, 0, &f, NULL))
		return false;
	f->ops->close(f);
	return true;
}

struct named { char v[64][64]; size_t n; };

static void add_name(struct named *t, const char *path)
{
	const char *slash = strrchr(path, '/');

	snprintf(t->v[t->n++], sizeof(t->v[0]), "%s", slash ? slash + 1 : path);
}

/* "w.vmdk.fold.new~" is part of w.vmdk: used when that is folded or written again, and gone with it. */
static bool check_name(void *ctx, const char *name)
{
	const struct named *t = ctx;

	for (size_t i = 0; i < t->n; i++) {
		size_t n = strlen(t->v[i]);

		if (strncmp(t->v[i], name, n) == 0 && (!name[n] || strcmp(name + n, ".fold") == 0 ||
						       strcmp(name + n, ".fold.new~") == 0 || strcmp(name + n, ".new~") == 0))
			return true;
	}
	fail("%s is left", name);
}

/* Nothing but the chain on whose top @top is. */
static void check_files(const char *top, unsigned nlinks)
{
	struct named t = { .n = 0 };
	struct snap_link_info info;
	struct snap_disk *d;

	must(snap_disk_open(s, top, 0, &d, &err));
	if (nlinks && snap_disk_nlinks(d) != nlinks)
		fail("%u links, expected %u", snap_disk_nlinks(d), nlinks);
	for (unsigned i = 0; i < snap_disk_nlinks(d); i++) {
		char ctk[64];

		must(snap_disk_link(d, i, &info, &err));
		add_name(&t, info.path);
		add_name(&t, info.extent_file);
		snprintf(ctk, sizeof(ctk), "%.*s-ctk.vmdk", (int)strlen(info.path) - 5, info.path);
		add_name(&t, ctk);
	}
	(void)snap_disk_close(d, NULL);
	must(s->ops->list(s, "d", check_name, &t, &err));
}

static bool none_left(void *ctx, const char *name)
{
	(void)ctx;
	fail("%s is left when the disk is deleted", name);
}

/* ---- the verbs ---- */

static int add(const char *path, char *child)
{
	struct snap_snapshot_params p = { .format = SNAP_F_THIN };
	char *name;
	int r = snap_snapshot(s, path, &p, &name, &err);

	if (!r) {
		snprintf(child, 64, "%s", name);
		mem_free(name);
	}
	return r;
}

static void start(unsigned links, char *top)
{
	struct snap_create_params cp = { .bytes = BYTES, .format = SNAP_F_THIN };

	must(snap_mem_store(&s, &err));
	must(snap_disk_create(s, DISK, &cp, &err));
	must(snap_track(s, DISK, true, &err));
	snprintf(top, 64, DISK);
	for (unsigned i = 0; i < links; i++) {
		if (i)
			must(add(top, top));
		write_at(top, (uint8_t)(i + 1), i * 4096);
	}
	plan_trouble();
}

/* Is there more to cut? */
static bool stop(int r)
{
	if (r && r != -EIO)
		must(r);
	if (r && trouble == POWER_CUT)
		snap_mem_cut(s, cut * 7 + 1);
	else if (r)
		snap_mem_kill(s, false);
	else
		snap_mem_mend(s);
	return r != 0;
}

static void end(const char *top)
{
	char *base;

	must(snap_consolidate(s, top, &base, NULL, &err));
	if (strcmp(base, DISK) != 0)
		fail("consolidated to %s", base);
	mem_free(base);
	check_files(DISK, 1);
	must(snap_disk_delete(s, DISK, &err));
	must(s->ops->list(s, "d", none_left, NULL, &err));
	snap_store_close(s);
}

/* A new link; the next is made on what there is, with the number that it would have had. */
static bool create(void)
{
	char top[64], child[64], again[64];
	bool more, whole;

	start(2, top);
	more = stop(add(top, child));
	whole = exists("d/w-000002.vmdk");
	must(add(whole ? "d/w-000002.vmdk" : top, again));
	if (strcmp(again, whole ? "d/w-000003.vmdk" : "d/w-000002.vmdk") != 0)
		fail("the next link is %s", again);
	check_files(again, whole ? 4 : 3);
	check_contents(again, 2);
	end(again);
	return more;
}

/* A disk is deleted after a link of it was being made. */
static bool create_and_delete(void)
{
	char top[64], child[64];
	bool more;

	start(1, top);
	more = stop(add(top, child));
	if (exists("d/w-000001.vmdk"))
		must(snap_disk_delete(s, "d/w-000001.vmdk", &err));
	must(snap_disk_delete(s, DISK, &err));
	must(s->ops->list(s, "d", none_left, NULL, &err));
	snap_store_close(s);
	return more;
}

/* Fold the second of four links; the next verb is about the top. */
static bool fold(void)
{
	char top[64], next[64];
	bool more;

	start(4, top);
	more = stop(snap_fold(s, "d/w-000001.vmdk", "d/w-000002.vmdk", NULL, NULL, &err));
	check_contents(top, 4);
	must(add(top, next));
	check_contents(next, 4);
	check_files(next, 0);
	end(next);
	return more;
}

/* All into the base; it is asked for again, or the base is gone on with. */
static bool consolidate(void)
{
	char top[64], next[64], *base = NULL;
	bool more;

	start(3, top);
	more = stop(snap_consolidate(s, top, &base, NULL, &err));
	mem_free(base);
	if (exists(top)) {
		check_contents(top, 3);
		must(snap_consolidate(s, top, &base, NULL, &err));
		mem_free(base);
	}
	check_contents(DISK, 3);
	must(add(DISK, next));
	if (strcmp(next, "d/w-000001.vmdk") != 0)
		fail("the next link is %s", next);
	check_files(next, 2);
	end(next);
	return more;
}

/* The top goes; the next verb is about its parent. */
static bool drop(void)
{
	char top[64], next[64];
	bool more;

	start(3, top);
	more = stop(snap_disk_delete(s, top, &err));
	if (exists(top))
		must(snap_disk_delete(s, top, &err));
	must(add("d/w-000001.vmdk", next));
	if (strcmp(next, "d/w-000002.vmdk") != 0)
		fail("the next link is %s", next);
	check_files(next, 3);
	check_contents(next, 2);
	end(next);
	return more;
}

/* What a copy that can be gone on with has, stays. */
static bool keep(void)
{
	struct snap_clone_params p = { .format = SNAP_F_THIN, .resume = true };
	char top[64], next[64];
	struct snap_disk *d;
	bool more, begun;
	int r;

	start(1, top);
	must(snap_disk_open(s, DISK, 0, &d, &err));
	r = snap_disk_clone(d, s, "d/w-000007.vmdk", &p, NULL, &err);
	(void)snap_disk_close(d, NULL);
	more = stop(r);
	begun = exists("d/w-000007-flat.vmdk");
	must(add(DISK, next));
	if (begun && !exists("d/w-000007-flat.vmdk"))
		fail("a copy is gone");
	must(snap_disk_open(s, DISK, 0, &d, &err));
	if (!exists("d/w-000007.vmdk"))
		must(snap_disk_clone(d, s, "d/w-000007.vmdk", &p, NULL, &err));
	(void)snap_disk_close(d, NULL);
	check_contents("d/w-000007.vmdk", 1);
	must(snap_disk_delete(s, "d/w-000007.vmdk", &err));
	end(next);
	return more;
}

/* A file of raw bytes becomes a disk: it's one of both, and can be read, whenever that is interrupted. */
static bool adopt(void)
{
	uint8_t buf[512] = { 1 };
	struct snap_file *f;
	uint64_t size = 0;
	char next[64];
	bool more;
	int r;

	must(snap_mem_store(&s, &err));
	must(s->ops->open(s, DISK, SNAP_WRITE | SNAP_CREATE, &f, &err));
	for (uint64_t i = 0; i < BYTES; i += sizeof(buf))
		must(f->ops->write(f, buf, sizeof(buf), i, &err));
	buf[511] = 1;
	must(f->ops->write(f, buf, sizeof(buf), 0, &err));
	must(f->ops->flush(f, &err));
	f->ops->close(f);
	must(s->ops->sync(s, "d", &err));
	plan_trouble();
	more = stop(snap_disk_adopt(s, DISK, NULL, &err));
	if (!s->ops->open(s, DISK, 0, &f, NULL)) {
		must(f->ops->size(f, &size, &err));
		f->ops->close(f);
	}
	if (size != BYTES)
		check_contents(DISK, 1);
	r = snap_disk_adopt(s, DISK, NULL, &err);
	if (r && (r != -EEXIST || size == BYTES))
		must(r);
	check_files(DISK, 1);
	must(add(DISK, next));
	check_contents(next, 1);
	end(next);
	return more;
}

static char named[64];                  /* what a machine's configuration has */

static int on_moved(void *ctx, const char *path, struct err *e)
{
	(void)ctx;
	(void)e;
	snprintf(named, sizeof(named), "%s", path);
	return 0;
}

static int move_it(const char *top)
{
	const struct snap_fold_moved moved = { on_moved, NULL };
	struct snap_disk *d;
	struct snap_job *j;
	int r = snap_disk_open(s, top, SNAP_OPEN_WRITE, &d, &err);

	if (r)
		return r;
	r = snap_move_begin(d, s, "e", NULL, &j, &err);
	if (!r) {
		while ((r = snap_job_step(j, &err)) > 0)
			;
		if (r)
			snap_job_abort(j);
		else
			r = snap_job_end(j, &moved, NULL, &err);
	}
	(void)snap_disk_close(d, NULL);
	return r;
}

static void delete_if_there(const char *path)
{
	int r = snap_disk_delete(s, path, &err);

	if (r && r != -ENOENT)
		must(r);
}

/* A disk in use moves.  Half a copy isn't taken for a disk, and goes when it's deleted by its base's name. */
static bool move(void)
{
	struct snap_disk *d;
	char top[64];
	bool more, old;
	int r;

	start(2, top);
	snprintf(named, sizeof(named), "%s", top);
	more = stop(move_it(top));
	old = strcmp(named, top) == 0;
	must(snap_disk_take(s, named, &err));
	check_contents(named, 2);
	if (old && exists("e/w.vmdk")) {
		r = snap_disk_open(s, "e/w.vmdk", 0, &d, &err);
		if (!r)
			must(snap_disk_close(d, &err));
		if (exists("e/w.vmdk.move") ? r != -EPERM : r)
			fail("half a copy: %d, %s", r, err.msg);
		if (!r) {                       /* it had become whole, and nobody has been told */
			check_contents("e/w-000001.vmdk", 2);
			must(snap_disk_delete(s, "e/w-000001.vmdk", &err));
		}
	}
	if (!old)
		delete_if_there("d/w-000001.vmdk");
	delete_if_there(old ? "e/w.vmdk" : "d/w.vmdk");
	/* of a mark that was being written: the next move replaces it */
	(void)s->ops->unlink(s, "e/w.vmdk.move.new~", NULL);
	must(s->ops->list(s, old ? "e" : "d", none_left, NULL, &err));
	snap_store_close(s);
	return more;
}

int main(void)
{
	static const struct { const char *name; bool (*run)(void); } verbs[] = {
		{ "snapshot create", create }, { "snapshot create, disk delete", create_and_delete },
		{ "fold", fold }, { "consolidate", consolidate }, { "delete", drop }, { "clone --resume", keep },
		{ "adopt", adopt }, { "move", move },
	};

	for (size_t i = 0; i < ARRAY_LEN(verbs); i++) {
		doing = verbs[i].name;
		for (trouble = 0; trouble < TROUBLES; trouble++) {
			for (cut = 1; verbs[i].run(); cut++)
				;
			if (cut < 4)
				fail("only so many changes");
		}
		printf("%s: %llu changes\n", doing, (unsigned long long)cut - 1);
	}
	return 0;
}
