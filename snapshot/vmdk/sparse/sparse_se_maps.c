/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "snapshot/vmdk/sparse/sparse_se_maps.h"

#include <stdlib.h>

#include "common/checked.h"
#include "common/le.h"
#include "common/mem.h"

#define WINDOW 16384u                   /* slots */

struct se_window {
	uint8_t back[WINDOW * 8], bits[WINDOW / 8];
};

static uint64_t back_entry(uint64_t table, unsigned index)
{
	return 1ull << 60 | (uint64_t)index << 48 | table;
}

int se_maps_note(struct se_maps *m, uint64_t slot, uint64_t table, unsigned index, struct err *err)
{
	if (m->n == m->cap) {
		size_t cap = m->cap ? m->cap * 2 : 256;
		struct se_use *p = mem_realloc(m->new, cap * sizeof(*p));

		if (!p)
			return err_set(err, ERR_NOMEM, "seSparse: slots in use");
		m->new = p;
		m->cap = cap;
	}
	m->new[m->n++] = (struct se_use){ slot, back_entry(table, index) };
	return 0;
}

static int by_slot(const void *a, const void *b)
{
	const struct se_use *x = a, *y = b;

	return x->slot < y->slot ? -1 : x->slot > y->slot;
}

static int read_window(struct se_maps *m, struct snap_file *f, uint64_t first, struct err *err)
{
	int r;

	if (m->window && m->window_first == first)
		return 0;
	if (!m->window)
		m->window = mem_buffer(4096, sizeof(*m->window));
	if (!m->window)
		return err_set(err, ERR_NOMEM, "seSparse: slots in use");
	m->window_first = first;
	r = sf_read_padded(f, m->window->bits, sizeof(m->window->bits), m->bitmap_off + first / 8, err);
	return r ? r : sf_read_padded(f, m->window->back, sizeof(m->window->back), m->back_off + first * 8, err);
}

/* The sectors of @map that have its bytes @from to @to; it lies at @off of the file. */
static struct snap_piece changed_sectors(const uint8_t *map, uint64_t from, uint64_t to, uint64_t off)
{
	from = round_down(from, VMDK_SECTOR);
	return (struct snap_piece){ map + from, (size_t)(round_up(to + 1, VMDK_SECTOR) - from), off + from };
}

/* Writes the notes from *@i on that are in one window, with the @n pieces at @p, and advances *@i. */
static int write_window(struct se_maps *m, struct snap_file *f, size_t *i, struct snap_piece *p, unsigned n,
			struct err *err)
{
	const uint64_t first = round_down(m->new[*i].slot, WINDOW), lo = m->new[*i].slot - first;
	const int r = read_window(m, f, first, err);
	uint64_t hi = lo;

	if (r)
		return r;
	for (; *i < m->n && m->new[*i].slot - first < WINDOW; ++*i) {
		hi = m->new[*i].slot - first;
		m->window->bits[hi / 8] |= (uint8_t)(1u << hi % 8);
		le64_put(m->window->back + hi * 8, m->new[*i].entry);
	}
	p[n++] = changed_sectors(m->window->bits, lo / 8, hi / 8, m->bitmap_off + first / 8);
	p[n++] = changed_sectors(m->window->back, lo * 8, hi * 8, m->back_off + first * 8);
	return sf_write_many(f, p, n, err);
}

int se_maps_write(struct se_maps *m, struct snap_file *f, struct err *err)
{
	struct snap_piece p[2];

	return se_maps_write_with(m, f, p, 0, err);
}

int se_maps_write_with(struct se_maps *m, struct snap_file *f, struct snap_piece *p, unsigned n, struct err *err)
{
	int r = 0;

	if (!m->n)
		return sf_write_many(f, p, n, err);
	qsort(m->new, m->n, sizeof(*m->new), by_slot);
	for (size_t i = 0; i < m->n && !r; p += n, n = 0)
		r = write_window(m, f, &i, p, n, err);
	if (r)
		se_maps_forget(m);
	else
		m->n = 0;
	return r;
}

void se_maps_forget(struct se_maps *m)
{
	mem_free(m->window);
	m->window = NULL;
}

int se_maps_agree(struct se_maps *m, struct snap_file *f, uint64_t slot, uint64_t table, unsigned index, bool *yes,
		  struct err *err)
{
	uint8_t bits, back[8];
	int r = se_maps_write(m, f, err);

	if (!r)
		r = sf_read(f, &bits, 1, m->bitmap_off + slot / 8, err);
	if (!r)
		r = sf_read(f, back, sizeof(back), m->back_off + slot * 8, err);
	/* The first release wrote the bare table number. */
	*yes = !r && bits & 1u << slot % 8 && (le64_at(back) == back_entry(table, index) || le64_at(back) == table);
	return r;
}

void se_maps_fini(struct se_maps *m)
{
	mem_free(m->new);
	mem_free(m->window);
}
