/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Which link of a chain has what: worked out once for each 2 MiB, from then on one lookup, however many
 * links there are.
 */
#include "common/checked.h"
#include "snapshot/chain/io/disk.h"

#define MAX_REGIONS 65536u              /* of one disk, because a snapshot frees them while I/O is paused */
#define PLACE_BITS 54
#define PLACE_MASK (((uint64_t)1 << PLACE_BITS) - 1)
_Static_assert(SNAP_MAX_LINKS <= 256, "links have 8 bits");

static uint64_t pack(enum ext_kind kind, unsigned link, uint64_t place)
{
	return (uint64_t)kind << 62 | (uint64_t)link << PLACE_BITS | place / VMDK_SECTOR;
}

void map_fini(struct snap_disk *d)
{
	run_cache_drop_all(&d->map.regions);
}

void map_init(struct snap_disk *d)
{
	struct map *m = &d->map;
	uint64_t unit = MAP_REGION;

	map_fini(d);
	if (d->broken)
		return;
	for (unsigned i = 0; i < d->n; i++) {
		uint64_t end = d->link[i]->start[d->link[i]->n];

		unit = min_u64(unit, link_unit(d->link[i]));
		if (end < d->sectors)           /* what is behind it is somebody else's */
			unit = min_u64(unit, end & -end);
	}
	m->unit = (uint32_t)unit;
}

/* What link @i and those below it have in [from, from+n) of a region. */
static int fill(struct snap_disk *d, struct run_builder *rg, unsigned i, uint64_t from, uint64_t n,
		struct err *err)
{
	struct map *m = &d->map;
	struct ext_run run;

	for (uint64_t end = from + n; from < end; from += run.n) {
		int r = link_find(d->link[i], from, end - from, &run, err);

		atomic_fetch_add_explicit(&d->lookups, 1, memory_order_relaxed);
		if (r)
			return r;
		if (run.kind == EXT_ABSENT && i > 0) {
			r = fill(d, rg, i - 1, from, run.n, err);
			if (r)
				return r;
			continue;
		}
		run_builder_add(rg, (struct run_span){ .first = pack(run.kind, i, run.place),
						       .step = run.kind == EXT_DATA ? m->unit : 0,
						       .n = (uint32_t)div_up(run.n, m->unit) });
	}
	return 0;
}

static struct run_list *loaded(struct map *m, uint64_t sector)
{
	return run_cache_get(&m->regions, sector / MAP_REGION);
}

/* run_list_release(@out), also after a failure. */
static int load(struct snap_disk *d, uint64_t sector, struct run_list **out, struct err *err)
{
	struct map *m = &d->map;
	const uint64_t from = round_down(sector, MAP_REGION);
	struct run_builder builder = { .stride = m->unit };
	int r;

	*out = loaded(m, sector);
	if (*out)
		return 0;
	if (m->regions.count >= MAX_REGIONS || (d->sequential && m->regions.bytes > MAP_BYTES_SEQUENTIAL))
		run_cache_drop_all(&m->regions);
	r = fill(d, &builder, d->n - 1, from, min_u64(MAP_REGION, d->sectors - from), err);
	*out = run_builder_end(&builder);
	if (r)
		return r;
	run_cache_set(&m->regions, sector / MAP_REGION, *out);
	return *out ? 0 : err_set(err, ERR_NOMEM, "map of a disk");
}

/* The one link's own tables are the map.  Of a view they are also changed by others. */
static bool is_direct(const struct snap_disk *d)
{
	return d->n == 1 && (d->view || link_is_flat(d->link[0]));
}

/* @sector is in @rg. */
static void look_up(const struct map *m, const struct run_list *rg, uint64_t sector, uint64_t max, struct hit *hit)
{
	const struct run_span span = run_list_at(rg, (uint32_t)(sector % MAP_REGION / m->unit));
	const uint64_t in = sector % m->unit, e = span.first;

	*hit = (struct hit){ .kind = (enum ext_kind)(e >> 62), .link = e >> PLACE_BITS & 255,
			     .n = m->unit - in, .place = (e & PLACE_MASK) * VMDK_SECTOR };
	if (hit->kind == EXT_DATA)
		hit->place += in * VMDK_SECTOR;
	if (span.step == (hit->kind == EXT_DATA ? m->unit : 0))
		hit->n += (uint64_t)(span.n - 1) * m->unit;
	hit->n = min_u64(hit->n, max);
}

bool map_peek(struct snap_disk *d, uint64_t sector, uint64_t max, struct hit *hit)
{
	RUN_LIST_AUTO struct run_list *rg = NULL;

	if (is_direct(d))
		return map_find(d, sector, max, hit, NULL) == 0;
	rg = loaded(&d->map, sector);
	if (rg)
		look_up(&d->map, rg, sector, max, hit);
	return rg;
}

int map_find(struct snap_disk *d, uint64_t sector, uint64_t max, struct hit *hit, struct err *err)
{
	RUN_LIST_AUTO struct run_list *rg = NULL;
	struct ext_run run;
	int r;

	if (is_direct(d)) {
		r = link_find(d->link[0], sector, max, &run, err);
		*hit = (struct hit){ run.kind, 0, run.n, run.place };
		return r;
	}
	if (d->uncached)
		return map_walk(d, sector, max, hit, err);
	r = load(d, sector, &rg, err);
	if (!r)
		look_up(&d->map, rg, sector, max, hit);
	return r;
}

int map_walk(struct snap_disk *d, uint64_t sector, uint64_t max, struct hit *hit, struct err *err)
{
	struct ext_run run = { .n = max };
	unsigned i = d->n;
	int r;

	if (map_peek(d, sector, max, hit))
		return 0;
	do {
		r = link_find(d->link[--i], sector, run.n, &run, err);
	} while (!r && run.kind == EXT_ABSENT && i > 0);
	*hit = (struct hit){ run.kind, i, run.n, run.place };
	return r;
}

/* [sector, sector+n) is in one region.  After a failure that is dropped, and built again when it is needed. */
static void update_region(struct snap_disk *d, uint64_t sector, uint64_t n)
{
	struct map *m = &d->map;
	RUN_LIST_AUTO struct run_list *old = loaded(m, sector), *new = NULL;
	struct run_builder builder = { .stride = m->unit };
	int r;

	if (!old)
		return;
	run_builder_copy(&builder, old, (uint32_t)(sector % MAP_REGION / m->unit));
	r = fill(d, &builder, d->n - 1, sector, n, NULL);
	run_builder_copy(&builder, old, UINT32_MAX);
	new = run_builder_end(&builder);
	run_cache_set(&m->regions, sector / MAP_REGION, r ? NULL : new);
}

void map_update(struct snap_disk *d, uint64_t sector, uint64_t n)
{
	struct map *m = &d->map;

	if (d->watch)
		d->watch->changed(d->watch->ctx, sector * VMDK_SECTOR, n * VMDK_SECTOR);
	if (is_direct(d))
		return;
	n += sector % m->unit;
	sector -= sector % m->unit;
	n = min_u64(round_up(n, m->unit), d->sectors - sector);
	for (uint64_t end = sector + n, now; sector < end; sector += now) {
		now = min_u64(end - sector, MAP_REGION - sector % MAP_REGION);
		update_region(d, sector, now);
	}
}
