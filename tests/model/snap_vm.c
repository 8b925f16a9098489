/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: check */
/*
 * Snapshots of machines against a model, with power cuts: random programs of writes, snapshots, reverts and
 * deletions; after each cut the machine's files must say what was before or after, every disk must show it, and
 * no file may be left that nothing names.  Then disks that are renamed and deleted, cut at every change.
 *
 * LUNETTE_SEED, LUNETTE_SEEDS: the first one, how many.  A failure prints its seed.
 */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "common/dict.h"
#include "common/mem.h"
#include "snapshot/snapshot.h"
#include "tests/lib/env.h"
#include "tests/lib/rnd.h"
#include "tests/lib/fake/snap_mem.h"

#define DISKS 2
#define BYTES ((uint64_t)8 << 10)
#define MAX_SNAPS 64

static const char vmx_text[] =
	".encoding = \"UTF-8\"\nconfig.version = \"8\"\ndisplayName = \"m\"\n"
	"scsi0:0.present = \"TRUE\"\nscsi0:0.fileName = \"m.vmdk\"\n"
	"scsi0:1.present = \"TRUE\"\nscsi0:1.fileName = \"m_1.vmdk\"\n"
	"scsi0:2.present = \"TRUE\"\nscsi0:2.fileName = \"other.vmdk\"\n"
	"scsi0:2.mode = \"independent-persistent\"\n"
	"ide0:0.present = \"TRUE\"\nide0:0.fileName = \"cd.iso\"\nide0:0.deviceType = \"cdrom-image\"\n";

/* New links lie in another directory than the disks that they are made of. */
static const char elsewhere[] = "workingDir = \"/w/\"\nsnapshot.redoNotWithParent = \"TRUE\"\n";

struct state { uint8_t v[DISKS]; };
static struct model {
	uint64_t seed, rng;
	struct snap_store *s;
	struct state now;
	struct { uint32_t uid; struct state st; } snap[MAX_SNAPS];
	size_t n;
	const char *doing;
	struct err err;
	bool verbose, elsewhere, edits;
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

static void put_file(const char *path, const char *text)
{
	struct snap_file *f;

	must(m.s->ops->open(m.s, path, SNAP_WRITE | SNAP_CREATE, &f, &m.err));
	must(f->ops->write(f, text, strlen(text), 0, &m.err));
	must(f->ops->flush(f, &m.err));
	f->ops->close(f);
	must(m.s->ops->sync(m.s, "/d", &m.err));
}

static void write_disk(const char *path, uint8_t v)
{
	uint8_t buf[4096];
	struct snap_disk *d;

	memset(buf, v, sizeof(buf));
	must(snap_disk_open(m.s, path, SNAP_OPEN_WRITE, &d, &m.err));
	must(snap_disk_write(d, buf, sizeof(buf), v % 2 ? 0 : 4096, &m.err));
	must(snap_disk_write(d, buf, 512, 0, &m.err));
	must(snap_disk_close(d, &m.err));
}

/* The number that was written last. */
static int read_disk(const char *path, uint8_t *v)
{
	struct snap_disk *d;
	int r = snap_disk_open(m.s, path, 0, &d, &m.err);
	uint8_t buf[512];

	if (r)
		return r;
	r = snap_disk_read(d, buf, sizeof(buf), 0, &m.err);
	*v = buf[0];
	for (size_t i = 0; i < sizeof(buf) && !r; i++)
		if (buf[i] != *v)
			fail("%s: garbage", path);
	(void)snap_disk_close(d, NULL);
	return r;
}

static struct snap_vm *open_vm(unsigned flags)
{
	struct snap_vm *vm;

	must(snap_vm_open(m.s, "/d/m.vmx", flags, &vm, &m.err));
	return vm;
}

/* ---- what there must be ---- */

struct names { char v[256][96]; size_t n; };

static void add_name(struct names *t, const char *name)
{
	const char *slash = strrchr(name, '/');

	name = slash ? slash + 1 : name;
	for (size_t i = 0; i < t->n; i++)
		if (strcmp(t->v[i], name) == 0)
			return;
	if (t->n == ARRAY_LEN(t->v))
		fail("too many names");
	snprintf(t->v[t->n++], 96, "%s", name);
}

static void add_links(struct names *t, const char *path)
{
	struct snap_link_info info;
	struct snap_disk *d;

	must(snap_disk_open(m.s, path, 0, &d, &m.err));
	for (unsigned i = 0; i < snap_disk_nlinks(d); i++) {
		char ctk[96];

		must(snap_disk_link(d, i, &info, &m.err));
		add_name(t, info.path);
		add_name(t, info.extent_file);
		snprintf(ctk, sizeof(ctk), "%.*s-ctk.vmdk", (int)strlen(info.path) - 5, info.path);
		if (info.tracked)
			add_name(t, ctk);
	}
	(void)snap_disk_close(d, NULL);
}

static bool check_name(void *ctx, const char *name)
{
	const struct names *t = ctx;
	size_t n = strlen(name);

	for (size_t i = 0; i < t->n; i++)
		if (strcmp(t->v[i], name) == 0)
			return true;
	/* Of a file that was being replaced: the next time it is replaced as well. */
	if (n > 5 && strcmp(name + n - 5, ".new~") == 0)
		return true;
	fail("%s is left", name);
}

/* Its place in struct state.  The name of its files tells, because the nodes change. */
static size_t number_of(const char *path)
{
	return strstr(path, "m_1") != NULL;
}

static bool has_state(struct snap_vm *vm, const struct state *st)
{
	if (number_of(snap_vm_disk(vm, 0)->path) == number_of(snap_vm_disk(vm, 1)->path))
		fail("a disk is attached twice");
	for (size_t i = 0; i < DISKS; i++) {
		uint8_t v;

		must(read_disk(snap_vm_disk(vm, i)->path, &v));
		if (v != st->v[number_of(snap_vm_disk(vm, i)->path)])
			return false;
	}
	return true;
}

static void check_snapshots(struct snap_vm *vm, struct names *t)
{
	struct snap_vm_info info;

	for (size_t i = 0; i < snap_vm_count(vm); i++) {
		size_t at = 0;

		snap_vm_info(vm, i, &info);
		while (at < m.n && m.snap[at].uid != info.uid)
			at++;
		if (at == m.n || info.ndisks != DISKS)
			fail("snapshot %u with %zu disks", info.uid, info.ndisks);
		add_name(t, info.state_file);
		for (size_t k = 0; k < DISKS; k++) {
			const char *node;
			char *path;
			uint8_t v;

			must(snap_vm_info_disk(vm, i, k, &node, &path, &m.err));
			must(read_disk(path, &v));
			if (v != m.snap[at].st.v[number_of(path)])
				fail("%s of snapshot %u has %u, expected %u", path, info.uid, v,
				     m.snap[at].st.v[number_of(path)]);
			add_links(t, path);
			mem_free(path);
		}
	}
}

/* All is as the model says. */
static void check(void)
{
	struct snap_vm *vm = open_vm(0);
	static struct names t;

	t.n = 0;
	add_name(&t, "m.vmx");
	add_name(&t, "m.vmsd");
	if (snap_vm_ndisks(vm) != DISKS)
		fail("%zu disks", snap_vm_ndisks(vm));
	if (!has_state(vm, &m.now))
		fail("the disks aren't what they were");
	for (size_t i = 0; i < DISKS; i++)
		add_links(&t, snap_vm_disk(vm, i)->path);
	if (snap_vm_count(vm) != m.n)
		fail("%zu snapshots, expected %zu", snap_vm_count(vm), m.n);
	check_snapshots(vm, &t);
	if (!snap_vm_needs_consolidation(vm)) {
		must(m.s->ops->list(m.s, "/d", check_name, &t, &m.err));
		must(m.s->ops->list(m.s, "/w", check_name, &t, &m.err));
	}
	snap_vm_close(vm);
}

/* ---- what is done ---- */

static void do_write(struct snap_vm *vm)
{
	for (size_t i = 0; i < DISKS; i++) {
		const char *path = snap_vm_disk(vm, i)->path;

		m.now.v[number_of(path)] = (uint8_t)(1 + below(255));
		write_disk(path, m.now.v[number_of(path)]);
	}
}

/* Moves or swaps the disks as an editor of the .vmx would, also while an operation is pending. */
static void change_nodes(void)
{
	static const char *const nodes[] = { "scsi0:0", "scsi0:1", "sata0:3" };
	const size_t first = below(3), second = (first + 1 + below(2)) % 3;
	struct snap_vm *vm = open_vm(0);
	struct dict *vmx;
	char key[32];

	must(snap_vmx_read(m.s, "/d/m.vmx", &vmx, &m.err));
	for (size_t i = 0; i < ARRAY_LEN(nodes); i++) {
		const bool present = i == first || i == second;

		snprintf(key, sizeof(key), "%s.present", nodes[i]);
		must(dict_set(vmx, key, present ? "TRUE" : "FALSE", &m.err));
		snprintf(key, sizeof(key), "%s.fileName", nodes[i]);
		must(dict_set(vmx, key, present ? snap_vm_disk(vm, i == second)->file : "", &m.err));
	}
	must(snap_vmx_write(m.s, "/d/m.vmx", vmx, &m.err));
	dict_free(vmx);
	snap_vm_close(vm);
}

/* An imported snapshot has no configuration. */
static void remove_state_file(uint32_t uid)
{
	char path[64];

	snprintf(path, sizeof(path), "/d/m-Snapshot%u.vmsn", uid);
	(void)m.s->ops->unlink(m.s, path, NULL);
	must(m.s->ops->sync(m.s, "/d", &m.err));
}

static int do_snapshot(struct snap_vm *vm)
{
	struct snap_vm_params p = { .name = "a \"name\"", .description = "two\nlines",
				    .format = below(2) ? SNAP_F_COWD : SNAP_F_SESPARSE };
	uint32_t uid;
	int r;

	m.doing = "snapshot";
	r = snap_vm_snapshot(vm, &p, &uid, &m.err);
	for (size_t i = 0; i < DISKS && !r; i++)
		if (strncmp(snap_vm_disk(vm, i)->path, m.elsewhere ? "/w/" : "/d/", 3) != 0)
			fail("%s isn't where new links are to be", snap_vm_disk(vm, i)->path);
	if (!r) {
		m.snap[m.n].uid = uid;
		m.snap[m.n++].st = m.now;
	}
	return r;
}

static void forget(size_t at)
{
	memmove(&m.snap[at], &m.snap[at + 1], (m.n - at - 1) * sizeof(m.snap[0]));
	m.n--;
}

/* After a power cut: before or after? */
static void settle(const struct state *reverted, uint32_t deleted)
{
	struct snap_vm *vm = open_vm(SNAP_OPEN_WRITE);
	struct snap_vm_info info;
	bool there = false;

	if (reverted && !has_state(vm, &m.now))
		m.now = *reverted;
	for (size_t i = 0; i < snap_vm_count(vm); i++) {
		snap_vm_info(vm, i, &info);
		there = there || info.uid == deleted;
		if (strcmp(m.doing, "snapshot") == 0 && i == m.n) {
			m.snap[m.n].uid = info.uid;
			m.snap[m.n++].st = m.now;
		}
	}
	for (size_t i = 0; i < m.n && deleted && !there; i++)
		if (m.snap[i].uid == deleted)
			forget(i);
	snap_vm_close(vm);
}

static void one_step(bool crash)
{
	static const struct snap_vm_params plain;
	struct snap_vm *vm = open_vm(SNAP_OPEN_WRITE);
	size_t at = m.n ? below(m.n) : 0;
	struct state st = m.snap[at].st;
	uint32_t uid = m.n ? m.snap[at].uid : 0, deleted = 0;
	unsigned what = (unsigned)below(10);
	const bool power = below(3);            /* else one write fails */
	bool reverted = false;
	int r;

	if (what < 3) {
		m.doing = "write";
		do_write(vm);
		snap_vm_close(vm);
		return;
	}
	if (m.edits && !below(4))
		remove_state_file(uid);
	if (crash)
		(power ? snap_mem_cut_after : snap_mem_fail)(m.s, 1 + below(below(2) ? 15 : 90));
	if (what < 6 && m.n < 8) {
		r = do_snapshot(vm);
	} else if (m.n && what < 8) {
		m.doing = "revert";
		r = snap_vm_revert(vm, uid, &plain, &m.err);
		reverted = true;
		if (!r)
			m.now = st;
	} else if (m.n) {
		m.doing = "delete";
		r = snap_vm_delete(vm, uid, &plain, &m.err);
		deleted = uid;
		if (!r)
			forget(at);
	} else {
		r = 0;
	}
	if (m.verbose)
		printf("%s %u: %d %s\n", m.doing, uid, r, r ? m.err.msg : "");
	snap_vm_close(vm);
	if (!r && crash)
		snap_mem_mend(m.s);
	if (r && (!crash || r != -EIO))
		must(r);
	if (r && power)
		snap_mem_cut(m.s, rnd(&m.rng));
	if (m.edits && below(2))
		change_nodes();
	if (r)
		settle(reverted ? &st : NULL, deleted);
	check();
}

static void make_disk(const char *path, bool track)
{
	struct snap_create_params cp = { .bytes = BYTES, .format = SNAP_F_THIN };

	must(snap_disk_create(m.s, path, &cp, &m.err));
	if (track)
		must(snap_track(m.s, path, true, &m.err));
}

static void start(uint64_t seed)
{
	memset(&m, 0, sizeof(m));
	m.seed = m.rng = seed;
	m.doing = "start";
	must(snap_mem_store(&m.s, &m.err));
}

static void run(uint64_t seed, bool verbose)
{
	char text[1024];

	start(seed);
	m.verbose = verbose;
	m.edits = seed % 5 < 3;
	m.elsewhere = seed % 3 == 0;
	make_disk("/d/m.vmdk", below(2));
	make_disk("/d/m_1.vmdk", false);
	snprintf(text, sizeof(text), "%s%s", vmx_text, m.elsewhere ? elsewhere : "");
	put_file("/d/m.vmx", text);
	for (unsigned i = 0; i < 25; i++)
		one_step(seed % 4 != 0);
	snap_store_close(m.s);
}

/* ---- renaming and deleting ---- */

static bool none_left(void *ctx, const char *name)
{
	(void)ctx;
	fail("%s is left", name);
}

/* false: it was through before change @n. */
static bool rename_cut(uint64_t n)
{
	struct snap_disk *d;
	uint8_t a = 0, b = 0;
	bool old, new, cut;

	start(n);
	m.doing = "rename";
	make_disk("/d/a.vmdk", true);
	write_disk("/d/a.vmdk", 77);
	snap_mem_cut_after(m.s, n);
	cut = snap_disk_rename(m.s, "/d/a.vmdk", "/d/b.vmdk", &m.err) != 0;
	snap_mem_cut(m.s, n * 7);
	old = !read_disk("/d/a.vmdk", &a);
	new = !read_disk("/d/b.vmdk", &b);
	if ((!old && !new) || (old && a != 77) || (new && b != 77) || (!cut && (old || !new)))
		fail("cut at %llu: old %d %u, new %d %u", (unsigned long long)n, old, a, new, b);
	/* Writing to the old one decides. */
	old = !snap_disk_open(m.s, "/d/a.vmdk", SNAP_OPEN_WRITE, &d, &m.err);
	if (old)
		must(snap_disk_close(d, &m.err));
	new = !read_disk("/d/b.vmdk", &b);
	if (old == new)
		fail("cut at %llu: after recovery old %d, new %d", (unsigned long long)n, old, new);
	m.doing = "delete after rename";
	must(snap_disk_delete(m.s, old ? "/d/a.vmdk" : "/d/b.vmdk", &m.err));
	snap_store_close(m.s);
	return cut;
}

static bool delete_cut(uint64_t n)
{
	uint8_t v;
	bool cut, there;
	int r;

	start(n);
	m.doing = "delete";
	make_disk("/d/a.vmdk", true);
	write_disk("/d/a.vmdk", 5);
	snap_mem_cut_after(m.s, n);
	cut = snap_disk_delete(m.s, "/d/a.vmdk", &m.err) != 0;
	snap_mem_cut(m.s, n * 7);
	there = !read_disk("/d/a.vmdk", &v);
	if (there && v != 5)
		fail("cut at %llu: %u", (unsigned long long)n, v);
	r = snap_disk_delete(m.s, "/d/a.vmdk", &m.err);
	if (r && r != -ENOENT)
		must(r);
	must(m.s->ops->list(m.s, "/d", none_left, NULL, &m.err));
	make_disk("/d/a.vmdk", true);
	snap_store_close(m.s);
	return cut;
}

/* A copy is there when it's whole; after a power cut it is made again, or gone on with. */
static bool clone_cut(uint64_t n, bool resume)
{
	struct snap_clone_params p = { .format = n % 2 ? SNAP_F_THIN : SNAP_F_MONO_SPARSE, .resume = resume };
	struct snap_disk *d;
	uint8_t v = 0;
	bool cut;
	int r;

	start(n);
	m.doing = "clone";
	make_disk("/d/a.vmdk", false);
	write_disk("/d/a.vmdk", 9);
	must(snap_disk_open(m.s, "/d/a.vmdk", 0, &d, &m.err));
	snap_mem_cut_after(m.s, n);
	cut = snap_disk_clone(d, m.s, "/d/b.vmdk", &p, NULL, &m.err) != 0;
	(void)snap_disk_close(d, NULL);
	snap_mem_cut(m.s, n * 7);
	if (!read_disk("/d/b.vmdk", &v) && v != 9)
		fail("cut at %llu: half a copy", (unsigned long long)n);
	if (cut) {
		must(snap_disk_open(m.s, "/d/a.vmdk", 0, &d, &m.err));
		r = snap_disk_clone(d, m.s, "/d/b.vmdk", &p, NULL, &m.err);
		(void)snap_disk_close(d, NULL);
		if (r && r != -EEXIST)          /* its mark was gone already: it was whole */
			must(r);
	}
	must(read_disk("/d/b.vmdk", &v));
	if (v != 9)
		fail("cut at %llu: %u", (unsigned long long)n, v);
	must(snap_disk_delete(m.s, "/d/a.vmdk", &m.err));
	must(snap_disk_delete(m.s, "/d/b.vmdk", &m.err));
	must(m.s->ops->list(m.s, "/d", none_left, NULL, &m.err));
	snap_store_close(m.s);
	return cut;
}

/* An interrupted copy or new disk can be removed by its name, and its name be taken. */
static bool create_cut(uint64_t n)
{
	struct snap_create_params p = { .bytes = 1 << 20, .format = n % 2 ? SNAP_F_EAGERZEROEDTHICK : SNAP_F_2GB_SPARSE };
	bool cut;
	int r;

	start(n);
	m.doing = "create";
	snap_mem_cut_after(m.s, n);
	cut = snap_disk_create(m.s, "/d/a.vmdk", &p, &m.err) != 0;
	snap_mem_cut(m.s, n * 7);
	if (n % 3) {
		r = snap_disk_delete(m.s, "/d/a.vmdk", &m.err);
		if (r && r != -ENOENT)
			must(r);
		must(m.s->ops->list(m.s, "/d", none_left, NULL, &m.err));
	}
	r = snap_disk_create(m.s, "/d/a.vmdk", &p, &m.err);
	if (r && r != -EEXIST)
		must(r);
	must(snap_disk_delete(m.s, "/d/a.vmdk", &m.err));
	must(m.s->ops->list(m.s, "/d", none_left, NULL, &m.err));
	snap_store_close(m.s);
	return cut;
}

/* Zeroes over a disk whose changes are tracked: what is known as unchanged is. */
static bool zero_cut(uint64_t n)
{
	char id[SNAP_CHANGE_ID];
	struct snap_disk *d;
	uint64_t len = 512;
	uint8_t v = 0;
	bool cut, changed = false;
	int r;

	start(n);
	m.doing = "zero";
	make_disk("/d/a.vmdk", false);
	write_disk("/d/a.vmdk", 3);
	must(snap_track(m.s, "/d/a.vmdk", true, &m.err));
	must(snap_disk_open(m.s, "/d/a.vmdk", 0, &d, &m.err));
	must(snap_change_id(d, id, &m.err));
	must(snap_disk_close(d, &m.err));
	snap_mem_cut_after(m.s, n);
	cut = snap_disk_fill(m.s, "/d/a.vmdk", SNAP_WRITE_ZEROES, NULL, &m.err) != 0;
	snap_mem_cut(m.s, n * 7);
	must(read_disk("/d/a.vmdk", &v));
	must(snap_disk_open(m.s, "/d/a.vmdk", 0, &d, &m.err));
	r = snap_changed(d, id, 0, &len, &changed, &m.err);
	(void)snap_disk_close(d, NULL);
	if (!r && !changed && v != 3)
		fail("cut at %llu: a change isn't told", (unsigned long long)n);
	snap_store_close(m.s);
	return cut;
}

/* What is listed after a power cut can be deleted, also if it goes by itself before that. */
static bool delete_all_cut(uint64_t n, bool delete)
{
	const struct snap_vm_params p = { .name = "one" };
	struct snap_vm *vm;
	struct snap_vm_info info;
	uint32_t uid;
	bool cut;

	start(n);
	m.doing = "delete all";
	make_disk("/d/m.vmdk", false);
	make_disk("/d/m_1.vmdk", false);
	put_file("/d/m.vmx", vmx_text);
	vm = open_vm(SNAP_OPEN_WRITE);
	must(snap_vm_snapshot(vm, &p, &uid, &m.err));
	snap_mem_cut_after(m.s, n);
	cut = (delete ? snap_vm_delete(vm, uid, &p, &m.err) : snap_vm_snapshot(vm, &p, &uid, &m.err)) != 0;
	snap_vm_close(vm);
	snap_mem_cut(m.s, n * 7);
	vm = open_vm(SNAP_OPEN_WRITE | SNAP_VM_LATER);
	while (snap_vm_count(vm)) {
		snap_vm_info(vm, 0, &info);
		must(snap_vm_delete(vm, info.uid, &p, &m.err));
	}
	snap_vm_close(vm);
	snap_store_close(m.s);
	return cut;
}

int main(void)
{
	uint64_t seed = env_number("LUNETTE_SEED", 1), n = env_number("LUNETTE_SEEDS", 60);
	uint64_t r = 1, d = 1, c = 1, a = 1, z = 1;

	for (uint64_t i = 0; i < n; i++)
		run(seed + i, n == 1);
	while (rename_cut(r))
		r++;
	while (delete_cut(d))
		d++;
	for (int i = 0; i < 2; i++)
		for (c = 1; clone_cut(c, i) || clone_cut(c + 1, i); c++)
			;
	for (a = 1; create_cut(a) || create_cut(a + 1); a++)
		;
	while (zero_cut(z) || zero_cut(z + 1))
		z++;
	if (a < 8 || z < 8)
		fail("a new disk of %llu changes", (unsigned long long)a);
	for (int i = 0; i < 2; i++)
		for (a = 1; delete_all_cut(a, i); a++)
			;
	if (r < 8 || d < 4 || c < 8 || a < 8)
		fail("a rename of %llu changes, a removal of %llu", (unsigned long long)r,
		     (unsigned long long)d);
	printf("%llu seeds, a rename cut %llu times, a removal %llu\n", (unsigned long long)n,
	       (unsigned long long)r, (unsigned long long)d);
	return 0;
}
