/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A view lets a series of lookups read each lock once.  What a lock showed stays usable until this host's next barrier
 * (md.h): all that was read since is then older than that reading, so the series has seen one consistent state.
 */
#include "common/crc.h"
#include "common/parallel.h"
#include "common/tls.h"
#include "vmfs/fs/cluster/coh.h"
#include "vmfs/fs/fs_priv.h"

#define LIFETIME_NS 100000000u
#define HINTS 4096u
#define MAX_AHEAD 8u

static THREAD_LOCAL struct vmfs_view *current;
static THREAD_LOCAL unsigned depth;

void vmfs_view_begin(struct vmfs_view *view, struct vmfs_fs *fs)
{
	*view = (struct vmfs_view){ .fs = fs };
	vmfs_view_resume(view, fs);
}

void vmfs_view_resume(struct vmfs_view *view, struct vmfs_fs *fs)
{
	view->fs = fs;
	if (!depth++)
		current = view;
}

void vmfs_view_end(void)
{
	if (depth && !--depth)
		current = NULL;
}

/* This thread's view of @fs, emptied if it is out of date; or NULL. */
static struct vmfs_view *view_of(struct vmfs_fs *fs)
{
	struct vmfs_view *v = current;
	uint64_t barriers, now;

	if (!v || v->fs != fs)
		return NULL;
	barriers = md_barriers(fs->md);
	now = clock_boot_ns();
	if (barriers != v->barriers || now - v->begun_ns > LIFETIME_NS) {
		v->barriers = barriers;
		v->begun_ns = now;
		v->n = 0;
		v->expired = *v->recent != 0;
	}
	return v;
}

static unsigned index_of(const struct vmfs_view *v, uint64_t voff)
{
	unsigned i = 0;

	while (i < v->n && v->lock[i].voff != voff)
		i++;
	return i;
}

bool coh_view_find(struct vmfs_fs *fs, uint64_t voff, struct vmfs_lock_seen *seen)
{
	const struct vmfs_view *v = view_of(fs);
	const unsigned i = v ? index_of(v, voff) : 0;

	if (!v || i == v->n)
		return false;
	*seen = v->lock[i];
	return true;
}

void coh_view_add(struct vmfs_fs *fs, const struct vmfs_lock_seen *seen)
{
	struct vmfs_view *v = view_of(fs);
	const unsigned i = v ? index_of(v, seen->voff) : 0;

	if (!v || i == ARRAY_LEN(v->lock))
		return;
	v->lock[i] = *seen;
	v->n += i == v->n;
}

void coh_view_clear(void)
{
	if (current)
		current->n = 0;
}

/* ---- several locks in one round trip ---- */

/* The hash of a directory and a name, and below it the object's ID.  A wrong hint costs one read. */
static _Atomic uint64_t hints[HINTS];

struct ahead {
	struct vmfs_fs *fs;
	size_t n;
	struct {
		struct vmfs_lock_seen seen;
		uint64_t token;
		bool no_writer;
	} lock[MAX_AHEAD];
};

void coh_view_hint(uint32_t dir, const char *name, uint32_t id)
{
	const uint32_t hash = crc32c(dir, name, strlen(name));

	hints[hash % HINTS] = (uint64_t)hash << 32 | id;
}

/* Consumes one component of *path.  Returns the object that it last named in @dir, or 0. */
static uint32_t follow_hint(uint32_t dir, const char **path)
{
	const char *name = *path + strspn(*path, "/");
	const size_t len = strcspn(name, "/");
	const uint32_t hash = crc32c(dir, name, len);
	const uint64_t hint = hints[hash % HINTS];

	*path = name + len;
	return len && hint >> 32 == hash ? (uint32_t)hint : 0;
}

static bool must_read(struct vmfs_fs *fs, uint64_t voff)
{
	struct vmfs_lock_seen seen;

	if (coh_view_find(fs, voff, &seen) || coh_sweep_find(fs, voff, &seen))
		return false;
	return !md_lock_exists(fs->md, voff);
}

static int read_ahead(void *ctx, size_t i, struct err *err)
{
	alignas(4096) uint8_t sector[4096];
	struct ahead *a = ctx;
	struct vmfs_lock_seen *seen = &a->lock[i].seen;
	struct lock_rec rec;
	int rc;

	seen->fetches = md_guard_fetches(a->fs->md, seen->voff);
	rc = vmfs_volume_read(a->fs->vol, sector, vmfs_volume_sector(a->fs->vol), seen->voff, err);
	if (!rc)
		rc = lock_decode(sector, LOCK_BYTES, LOCK_TYPE_FD, seen->voff, &rec, err);
	if (rc)
		return rc;
	lkm_lock_seen(a->fs->host, seen->voff, sector);
	a->lock[i].token = rec.token;
	a->lock[i].no_writer = !lock_has_writer(&rec);
	return 0;
}

static void fill_view(struct ahead *a)
{
	struct md *md = a->fs->md;
	const uint64_t barriers = md_barriers(md);

	if (a->n < 2 || parallel_for(a->n, a->n, read_ahead, a, NULL))
		return;
	/* The reads have no order, so those after a changed lock may be older than the change. */
	for (size_t i = 0; i < a->n && a->lock[i].no_writer && md_barriers(md) == barriers; i++) {
		struct vmfs_lock_seen *seen = &a->lock[i].seen;

		seen->epoch = md_guard_seen(md, seen->voff, a->lock[i].token);
		coh_view_add(a->fs, seen);
	}
}

void coh_view_prepare(struct vmfs_fs *fs, uint32_t dir, const char *path)
{
	struct ahead a = { .fs = fs };
	TURN_AUTO use = { 0 };
	uint64_t voff;

	if (!atomic_load(&fs->crowd) || !view_of(fs) || turn_enter(&use, fs, NULL) || !lkm_lease_ok(fs->host))
		return;
	for (uint32_t id = dir; id && a.n < MAX_AHEAD; id = follow_hint(id, &path))
		if (!fd_voff_of(fs, id, &voff, NULL) && must_read(fs, voff))
			a.lock[a.n++].seen.voff = voff;
	fill_view(&a);
}

static void note_recent(struct vmfs_view *v, uint64_t voff)
{
	size_t i = 0;

	while (i < ARRAY_LEN(v->recent) - 1 && v->recent[i] != voff)
		i++;
	memmove(v->recent + 1, v->recent, i * sizeof(*v->recent));
	*v->recent = voff;
}

void coh_view_use(struct vmfs_fs *fs, uint64_t voff)
{
	struct vmfs_view *v = view_of(fs);
	struct ahead a = { .fs = fs };

	if (!v)
		return;
	note_recent(v, voff);
	if (!v->expired || !must_read(fs, voff) || !lkm_lease_ok(fs->host))
		return;
	v->expired = false;
	for (size_t i = 0; i < ARRAY_LEN(v->recent) && v->recent[i] && a.n < MAX_AHEAD; i++)
		if (must_read(fs, v->recent[i]))
			a.lock[a.n++].seen.voff = v->recent[i];
	fill_view(&a);
}
