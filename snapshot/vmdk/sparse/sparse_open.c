/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What all sparse extents do when they are opened. */
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/vmdk/sparse/sparse.h"

#define DIR_STEP 65536u

/* How much of the directory from @at on is a hole, in steps: nothing that has to be read. */
static uint64_t dir_hole(struct sparse *s, uint64_t at, uint64_t len)
{
	enum snap_range kind;
	uint64_t run;

	return s->e.file->ops->map(s->e.file, at, len, &kind, &run, NULL) || kind != SNAP_HOLE ? 0 :
	       run == len ? len : round_down(run, DIR_STEP);
}

/* Salvage: give up table @i, or with @all every table in its sector of the directory.  Returns the last one. */
static uint64_t lose_tables(struct sparse *s, uint64_t i, bool all)
{
	const uint64_t per = all ? VMDK_SECTOR / s->fmt->entry_bytes : 1, end = min_u64(round_down(i, per) + per, s->ntables);

	for (i = round_down(i, per); i < end; i++) {
		s->lost_tables[i / 8] |= (uint8_t)(1u << i % 8);
		s->table_off[i] = 0;
	}
	s->tables_end = max_u64(s->tables_end, end);
	return end - 1;
}

static int read_dir(struct sparse *s, uint64_t dir_off, uint64_t *offs, struct err *err)
{
	MEM_AUTO uint8_t *buf = mem_alloc(DIR_STEP);
	unsigned eb = s->fmt->entry_bytes;
	uint64_t tb = (uint64_t)s->per_table * eb, size;
	int r = sf_size(s->e.file, &size, err);

	if (!buf)
		return err_set(err, ERR_NOMEM, "grain directory");
	for (uint64_t i = 0; i < s->ntables && !r; i++) {
		uint64_t at = i * eb, off = 0, hole = 0;

		if (at % DIR_STEP == 0)
			hole = dir_hole(s, dir_off + at, s->ntables * eb - at);
		if (hole) {
			i += hole / eb - 1;
			continue;
		}
		if (at % DIR_STEP == 0)
			r = sf_read_padded(s->e.file, buf, (size_t)min_u64(DIR_STEP, s->ntables * eb - at),
					   dir_off + at, err);
		if (!r && at % VMDK_SECTOR == 0 && at + VMDK_SECTOR <= s->ntables * eb &&
		    sparse_is_zero(buf + at % DIR_STEP, VMDK_SECTOR)) {
			i += VMDK_SECTOR / eb - 1;
			continue;
		}
		if (!r)
			r = s->fmt->dir_get(s, buf + at % DIR_STEP, &off, err);
		if (s->salvage && (r == -EUCLEAN || (!r && off && !range_ok(off, tb, size)))) {
			i = lose_tables(s, i, r || off >= s->place_limit);
			r = 0;
			continue;
		}
		if (!r && off && !range_ok(off, tb, size))
			r = err_set(err, ERR_CORRUPT, "table at %llu, the file has %llu bytes",
				    (unsigned long long)off, (unsigned long long)size);
		if (off) {              /* memory that stays zero isn't touched */
			offs[i] = off;
			s->tables_end = max_u64(s->tables_end, i + 1);
		}
		if (r)
			err_wrap(err, "%s: grain directory at %llu, entry %llu", s->fmt->name,
				 (unsigned long long)dir_off, (unsigned long long)i);
	}
	return r;
}

int sparse_init(struct sparse *s, struct err *err)
{
	uint64_t span = (uint64_t)s->e.grain * s->per_table, size, dir_bytes;
	int r = sf_size(s->e.file, &size, err);

	if (r)
		return r;
	s->ntables = div_up(s->e.sectors, span);
	dir_bytes = s->ntables * s->fmt->entry_bytes;
	if (s->dir_off && !range_ok(s->dir_off, dir_bytes, size))
		return err_set(err, ERR_TRUNCATED, "%s: grain directory at %llu of %llu bytes, the "
			       "file has %llu", s->fmt->name, (unsigned long long)s->dir_off,
			       (unsigned long long)dir_bytes, (unsigned long long)size);
	s->table_off = mem_calloc((size_t)s->ntables, sizeof(*s->table_off));
	s->lost_tables = s->salvage ? mem_calloc((size_t)s->ntables / 8 + 1, 1) : NULL;
	if (!s->table_off || !sparse_cache_init(&s->cache, s->ntables) || (s->salvage && !s->lost_tables))
		return err_set(err, ERR_NOMEM, "grain directory");
	if (s->dir_off)
		r = read_dir(s, s->dir_off, s->table_off, err);
	if (!r && s->dir2_off && s->e.write) {
		s->table2_off = mem_calloc((size_t)s->ntables, sizeof(*s->table2_off));
		r = s->table2_off ? read_dir(s, s->dir2_off, s->table2_off, err) :
				    err_set(err, ERR_NOMEM, "grain directory");
	}
	s->file_limit = size;
	return r;
}

void sparse_fini(struct sparse *s)
{
	if (s->fmt->fini)
		s->fmt->fini(s);
	sparse_cache_fini(&s->cache);
	run_cache_drop_all(&s->compact);
	mem_free(s->table_off);
	mem_free(s->table2_off);
	mem_free(s->lost_tables);
	mem_free(s->restored);
	mem_free(s->changed);
	mem_free(s->e.path);
	mem_free(s);
}

int sparse_take_at_end(struct sparse *s, uint64_t bytes, uint64_t limit, uint64_t *place,
		       struct err *err)
{
	if (!range_ok(s->free, bytes, limit))
		return err_set(err, ERR_TOO_BIG, "%s: the file is full, %llu bytes", s->fmt->name,
			       (unsigned long long)s->free);
	*place = s->free;
	s->free += bytes;
	s->file_limit = max_u64(s->file_limit, s->free);
	return 0;
}

int sparse_find_end(struct sparse *s, uint64_t *end, struct err *err)
{
	uint64_t tb = (uint64_t)s->per_table * s->fmt->entry_bytes, at = 0;
	struct ext_run run;
	int r = 0;

	*end = s->data_lo;
	for (uint64_t i = 0; i < s->tables_end; i++)
		if (s->table_off[i])
			*end = max_u64(*end, s->table_off[i] + tb);
	for (; at < s->e.sectors && !r; at += run.n) {
		r = s->e.ops->find(&s->e, at, s->e.sectors - at, &run, err);
		if (!r && run.kind == EXT_DATA)
			*end = max_u64(*end, run.place +
				       round_up(run.n, s->e.grain) * VMDK_SECTOR);
	}
	return r;
}
