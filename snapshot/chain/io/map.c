/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Which link of a chain has what: worked out once for each 2 MiB, from then on one lookup, however many
 * links there are.
 */
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/chain/io/disk.h"

#define PLACE_BITS 54
#define PLACE_MASK (((uint64_t)1 << PLACE_BITS) - 1)
_Static_assert(SNAP_MAX_LINKS <= 256, "links have 8 bits");

static uint64_t pack(enum ext_kind kind, unsigned link, uint64_t place)
{
	return (uint64_t)kind << 62 | (uint64_t)link << PLACE_BITS | place / VMDK_SECTOR;
}

static unsigned per_region(const struct map *m)
{
	return MAP_REGION / m->unit;
}

static size_t region_bytes(const struct map *m)
{
	return sizeof(struct map_region) + per_region(m) * sizeof(uint64_t);
}

static void forget_all(struct map *m)
{
	for (uint64_t i = 0; m->chunk && i < m->nchunks; i++) {
		for (unsigned k = 0; m->chunk[i] && k < MAP_CHUNK; k++)
			mem_free(m->chunk[i]->r[k]);
		mem_free(m->chunk[i]);
	}
	mem_free(m->chunk);
	m->chunk = NULL;
	m->bytes = 0;
}

void map_fini(struct snap_disk *d)
{
	forget_all(&d->map);
	memset(&d->map, 0, sizeof(d->map));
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
	m->sectors = d->sectors;
	m->nchunks = div_up(d->sectors, (uint64_t)MAP_REGION * MAP_CHUNK);
}

/* What link @i and those below it have in [from, from+n) of a region. */
static int fill(struct snap_disk *d, struct map_region *rg, unsigned i, uint64_t from, uint64_t n,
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
		for (uint64_t k = 0; k < run.n; k += m->unit)
			rg->e[(from + k) % MAP_REGION / m->unit] =
				pack(run.kind, i, run.kind == EXT_DATA ? run.place + k * VMDK_SECTOR :
						  run.place);
	}
	return 0;
}

static void make_room(struct map *m)
{
	uint64_t rounds = m->nchunks * MAP_CHUNK * 2;

	while (m->bytes > MAP_BYTES_MAX && rounds--) {
		struct map_chunk *c;
		struct map_region **rg;

		m->hand = (m->hand + 1) % (m->nchunks * MAP_CHUNK);
		c = m->chunk[m->hand / MAP_CHUNK];
		if (!c) {
			m->hand |= MAP_CHUNK - 1;
			continue;
		}
		rg = &c->r[m->hand % MAP_CHUNK];
		if (!*rg)
			continue;
		if ((*rg)->used) {
			(*rg)->used = false;
			continue;
		}
		mem_free(*rg);
		*rg = NULL;
		m->bytes -= region_bytes(m);
	}
}

static struct map_region *loaded(const struct map *m, uint64_t sector)
{
	uint64_t i = sector / MAP_REGION;

	return m->chunk && m->chunk[i / MAP_CHUNK] ? m->chunk[i / MAP_CHUNK]->r[i % MAP_CHUNK] : NULL;
}

static int load(struct snap_disk *d, uint64_t sector, struct map_region **out, struct err *err)
{
	struct map *m = &d->map;
	uint64_t i = sector / MAP_REGION, from = i * MAP_REGION;
	struct map_chunk **c;
	int r;

	*out = loaded(m, sector);
	if (*out)
		return 0;
	if (d->sequential && m->bytes > MAP_BYTES_SEQUENTIAL)
		forget_all(m);
	make_room(m);
	if (!m->chunk)
		m->chunk = mem_calloc((size_t)m->nchunks, sizeof(struct map_chunk *));
	c = m->chunk ? &m->chunk[i / MAP_CHUNK] : NULL;
	if (c && !*c)
		*c = mem_zalloc(sizeof(**c));
	*out = c && *c ? mem_zalloc(region_bytes(m)) : NULL;
	if (!*out)
		return err_set(err, ERR_NOMEM, "map of a disk");
	r = fill(d, *out, d->n - 1, from, min_u64(MAP_REGION, d->sectors - from), err);
	if (r) {
		mem_free(*out);
		return r;
	}
	(*c)->r[i % MAP_CHUNK] = *out;
	m->bytes += region_bytes(m);
	return 0;
}

/* The one link's own tables are the map.  Of a view they are also changed by others. */
static bool is_direct(const struct snap_disk *d)
{
	return d->n == 1 && (d->view || link_is_flat(d->link[0]));
}

/* @sector is in @rg. */
static void look_up(const struct map *m, struct map_region *rg, uint64_t sector, uint64_t max, struct hit *hit)
{
	uint64_t k = sector % MAP_REGION / m->unit, in = sector % m->unit, e = rg->e[k], step;

	rg->used = true;
	*hit = (struct hit){ .kind = (enum ext_kind)(e >> 62), .link = e >> PLACE_BITS & 255,
			     .n = m->unit - in, .place = (e & PLACE_MASK) * VMDK_SECTOR };
	step = hit->kind == EXT_DATA ? m->unit : 0;
	if (hit->kind == EXT_DATA)
		hit->place += in * VMDK_SECTOR;
	while (hit->n < max && ++k < per_region(m) && rg->e[k] == e + step) {
		e += step;
		hit->n += m->unit;
	}
	hit->n = min_u64(hit->n, max);
}

bool map_peek(struct snap_disk *d, uint64_t sector, uint64_t max, struct hit *hit)
{
	struct map_region *rg;

	if (is_direct(d))
		return map_find(d, sector, max, hit, NULL) == 0;
	rg = loaded(&d->map, sector);
	if (rg)
		look_up(&d->map, rg, sector, max, hit);
	return rg;
}

int map_find(struct snap_disk *d, uint64_t sector, uint64_t max, struct hit *hit, struct err *err)
{
	struct map_region *rg;
	struct ext_run run;
	int r;

	if (is_direct(d)) {
		r = link_find(d->link[0], sector, max, &run, err);
		*hit = (struct hit){ run.kind, 0, run.n, run.place };
		return r;
	}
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
		struct map_region *rg = loaded(m, sector);

		now = min_u64(end - sector, MAP_REGION - sector % MAP_REGION);
		if (rg && fill(d, rg, d->n - 1, sector, now, NULL)) {
			mem_free(rg);   /* it is worked out anew when it is needed */
			m->chunk[sector / MAP_REGION / MAP_CHUNK]->r[sector / MAP_REGION % MAP_CHUNK] = NULL;
			m->bytes -= region_bytes(m);
		}
	}
}
