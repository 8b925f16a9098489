/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reading directories: their blocks, and the entries of those that are a plain array (vmfs.md 8.1).
 * Those found by hash are in dir_hashed.c. */
#include <string.h>

#include "fsck/dir.h"

void fsck_printable(const char *name, size_t len, char out[140])
{
	size_t i;

	for (i = 0; i < len && i < 128 && name[i]; i++)
		out[i] = (unsigned char)name[i] < ' ' || name[i] == 0x7f ? '?' : name[i];
	out[i] = '\0';
}

struct collect {
	struct fsck_content *t;
	uint64_t max;
};

static int add_block(struct fsck_map *m, const struct vmfs_addr *a, struct fsck_res *r,
		     uint64_t index, uint64_t pos, unsigned level)
{
	struct collect *l = m->user;
	struct fsck_content *t = l->t;

	(void)a;
	if (level)
		return 0;
	if (pos != t->n || t->n == l->max)
		return -ENODATA;        /* a hole, or more than can be */
	if (t->n == t->cap) {
		size_t cap = 2 * t->cap + 64;
		uint64_t *p = mem_realloc(t->voff, cap * sizeof(*p));

		if (!p)
			return -ENOMEM;
		t->voff = p;
		t->cap = cap;
	}
	t->voff[t->n] = fsck_res_voff(m->c, r, index);
	if (r->kind == VMFS_RES_LFB)
		t->voff[t->n] += (pos & ((1u << fsck_lfb_shift(m->c)) - 1)) * m->c->g.bs;
	t->n++;
	return 0;
}

int fsck_content_load(struct fsck_ctx *c, struct fsck_content *t, const struct vmfs_fd *fd,
		      const uint8_t *fdbuf)
{
	uint64_t entries = FSCK_DIR_MAX_ENTRIES(c);
	struct collect l = { .t = t };
	struct fsck_map m = { .c = c, .visit = add_block, .user = &l };
	int r;

	*t = (struct fsck_content){ .c = c, .block_bytes = fd->block_size };
	if (!fd->block_size)
		return 0;
	l.max = div_up(entries * VMFS_DIRENT6_BYTES, fd->block_size) + 64;
	r = fsck_map_walk(&m, fd, fdbuf);
	return r == -ENODATA ? 0 : r;
}

void fsck_content_fini(struct fsck_content *t)
{
	mem_free(t->voff);
	t->voff = NULL;
}

int fsck_content_read(const struct fsck_content *t, uint64_t off, uint8_t *buf, size_t len)
{
	while (len) {
		uint64_t in = off % t->block_bytes;
		size_t n = (size_t)min_u64(len, t->block_bytes - in);
		const uint8_t *ready;
		int r = 0;

		if (off / t->block_bytes >= t->n)
			return -ERANGE;
		ready = fsck_ahead_get(t->c->ahead, t->voff[off / t->block_bytes] + in, n);
		if (ready)
			memcpy(buf, ready, n);
		else
			r = fsck_read(t->c, t->voff[off / t->block_bytes] + in, buf, n, "directory");
		if (r)
			return r;
		off += n;
		buf += n;
		len -= n;
	}
	return 0;
}

/* ---- an array of entries ---- */

struct stream {
	struct fsck_dir_reader *d;
	uint64_t num;                   /* entries so far */
	uint8_t carry[VMFS_DIRENT5_BYTES];
	size_t have;                    /* bytes in carry */
};

/* An entry may lie across two blocks. */
static int feed(struct stream *s, const uint8_t *p, size_t len)
{
	struct vmfs_dirent5_disk e;
	int r;

	while (len) {
		size_t n = sizeof(s->carry) - s->have;
		struct fsck_dirent out;

		n = n < len ? n : len;
		memcpy(s->carry + s->have, p, n);
		s->have += n;
		p += n;
		len -= n;
		if (s->have < sizeof(s->carry))
			return 0;
		s->have = 0;
		memcpy(&e, s->carry, sizeof(e));
		out = (struct fsck_dirent){
			.type = le32_get(e.type), .fd_addr = le32_get(e.fd_addr),
			.generation = le32_get(e.generation), .num = s->num++, .name = e.name,
			.len = strnlen(e.name, sizeof(e.name)), .room = sizeof(e.name),
		};
		r = s->d->entry(s->d, &out);
		if (r)
			return r;
	}
	return 0;
}

static int read_blocks(struct stream *s, const struct fsck_content *t, uint64_t length)
{
	MEM_AUTO uint8_t *buf = mem_buffer(4096, FSCK_READ_BYTES);
	int r = buf ? 0 : -ENOMEM;

	for (uint64_t off = 0; !r && off < length; off += FSCK_READ_BYTES) {
		size_t n = (size_t)min_u64(length - off, FSCK_READ_BYTES);
		uint64_t have = t->n * t->block_bytes;

		/* whole blocks of 4096 where there are */
		r = fsck_content_read(t, off, buf, (size_t)min_u64(round_up(n, 4096), have - off));
		if (!r)
			r = feed(s, buf, n);
	}
	return r;
}

void fsck_dir_length(struct fsck_dir_reader *d, uint64_t length, uint32_t unit)
{
	if (d->report && length % unit)
		PROBLEM(d->c, DIR_LENGTH, d->fd_addr, d->voff, d->fd_addr, ULL(length), unit);
}

int fsck_dir_read_array(struct fsck_dir_reader *d, const struct vmfs_fd *fd, const uint8_t *fdbuf)
{
	const struct vmfs_geom *g = &d->c->g;
	struct stream s = { .d = d };
	struct fsck_content t;
	uint64_t have;
	int r;

	fsck_dir_length(d, fd->length, VMFS_DIRENT5_BYTES);
	if (fd->zla == VMFS_ZLA_RESIDENT)
		return feed(&s, fdbuf + g->fd_data_off,
			    (size_t)min_u64(fd->length, g->fd_data_bytes));
	r = fsck_content_load(d->c, &t, fd, fdbuf);
	have = min_u64(fd->length, t.n * t.block_bytes);
	if (!r)
		r = read_blocks(&s, &t, have);
	if (!r && d->report && have < fd->length)
		fsck_dir_hole(d, have, fd->length);
	fsck_content_fini(&t);
	return r;
}

void fsck_dir_hole(struct fsck_dir_reader *d, uint64_t off, uint64_t length)
{
	PROBLEM(d->c, DIR_HOLE, d->fd_addr, d->voff, d->fd_addr, ULL(off), ULL(length));
}

int fsck_dir_read(struct fsck_dir_reader *d, const uint8_t *fdbuf)
{
	struct vmfs_fd fd;

	fsck_fd_load(&d->c->g, fdbuf, &fd);
	return d->c->rules->dir_read(d, &fd, fdbuf);
}
