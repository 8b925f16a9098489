/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The content of every directory: "." and "..", names, and that each entry agrees with the file
 * descriptor that it names.  Leaves in fds: refs, subdirs, parent, dotdot.  A directory is read also
 * when nothing leads to it: what is in it is not lost by itself.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fsck/dir.h"

/* Names of one directory, to find equal ones: texts one after the other, and where each begins. */
struct names {
	char *text;
	size_t len, cap;
	uint32_t *at;
	size_t n, max;
};

struct dirwalk {
	struct fsck_ctx *c;
	uint64_t index;
	uint32_t addr;
	struct fsck_fdinfo *info;
	struct names names;
	uint64_t entries;               /* that name something */
	bool has_dot, has_dotdot;
};

static int names_add(struct names *t, const char *name, size_t len)
{
	if (t->len + len + 1 > t->cap) {
		size_t cap = 2 * t->cap + 65536;
		char *p = mem_realloc(t->text, cap);

		if (!p)
			return -ENOMEM;
		t->text = p;
		t->cap = cap;
	}
	if (t->n == t->max) {
		size_t max = 2 * t->max + 1024;
		uint32_t *p = mem_realloc(t->at, max * sizeof(*p));

		if (!p)
			return -ENOMEM;
		t->at = p;
		t->max = max;
	}
	memcpy(t->text + t->len, name, len);
	t->text[t->len + len] = '\0';
	t->at[t->n++] = (uint32_t)t->len;
	t->len += len + 1;
	return 0;
}

static int by_text(const void *a, const void *b, void *text)
{
	return strcmp((const char *)text + *(const uint32_t *)a,
		      (const char *)text + *(const uint32_t *)b);
}

static void check_duplicates(struct dirwalk *w)
{
	struct names *t = &w->names;

	if (t->n)
		qsort_r(t->at, t->n, sizeof(*t->at), by_text, t->text);
	for (size_t i = 1; i < t->n; i++)
		if (!strcmp(t->text + t->at[i - 1], t->text + t->at[i]))
			PROBLEM(w->c, DIR_DUPLICATE, w->addr, FSCK_NO_VOFF, w->addr,
				t->text + t->at[i]);
}

/* "." or "..": what it must name is known. */
static void check_dot(struct dirwalk *w, uint32_t fd_addr, uint32_t gen, uint32_t type)
{
	w->has_dot = true;
	if (fd_addr != w->addr || gen != w->info->generation || type != w->info->type)
		PROBLEM(w->c, DIR_DOT, w->addr, FSCK_NO_VOFF, w->addr, fd_addr, gen, type,
			w->info->generation, (unsigned)w->info->type);
}

static void check_dotdot(struct dirwalk *w, uint32_t fd_addr, uint32_t gen, uint32_t type)
{
	uint64_t i = fsck_fd_index(w->c, fd_addr);
	const struct fsck_fdinfo *up = i == UINT64_MAX ? NULL : fsck_fd_info(w->c, i);

	w->has_dotdot = true;
	w->info->dotdot = fd_addr;
	if (up && up->flags & FSCK_FD_ALIVE && (gen != up->generation || type != up->type))
		PROBLEM(w->c, DIR_DOTDOT_ENTRY, w->addr, FSCK_NO_VOFF, w->addr, fd_addr, gen, type,
			up->generation, (unsigned)up->type);
}

static void link_child(struct dirwalk *w, struct fsck_fdinfo *f)
{
	f->refs++;
	if (f->flags & FSCK_FD_DIR)
		w->info->subdirs++;
	if (!f->parent)
		f->parent = w->addr;
}

/* An entry in the root directory may be a system file's. */
static void check_system(struct dirwalk *w, const char *name, uint32_t fd_addr)
{
	for (unsigned s = 1; !w->index && s < FSCK_SYSTEM_SLOTS; s++)
		if (!strcmp(name, fsck_system_name(s)) &&
		    fd_addr == fsck_system_fd(w->c, s))
			w->c->sys_entries |= 1u << s;
}

static int check_target(struct dirwalk *w, const struct fsck_dirent *e, const char *shown)
{
	struct fsck_ctx *c = w->c;
	uint32_t fd_addr = e->fd_addr, gen = e->generation, type = e->type;
	uint64_t i = fsck_fd_index(c, fd_addr);
	struct fsck_fdinfo *f;
	int r;

	if (i == UINT64_MAX) {
		PROBLEM(c, ENTRY_ADDRESS, w->addr, FSCK_NO_VOFF, w->addr, shown, fd_addr);
		return 0;
	}
	f = fsck_fd_info(c, i);
	if (!f) {
		r = fsck_fd_found_free(c, i);
		if (r)
			return r;
		f = fsck_fd_info(c, i);
	}
	if (!f || !(f->flags & FSCK_FD_ALIVE)) {
		if (f && f->flags & FSCK_FD_DEAD && gen == f->generation)
			f->refs++;      /* tells the repair that only the link count is wrong */
		PROBLEM(c, ENTRY_DANGLING, w->addr, FSCK_NO_VOFF, w->addr, shown, fd_addr);
		return 0;
	}
	if (gen != f->generation)
		PROBLEM(c, ENTRY_GENERATION, w->addr, FSCK_NO_VOFF, w->addr, shown, fd_addr, gen,
			f->generation);
	if (type != f->type)
		PROBLEM(c, ENTRY_TYPE, w->addr, FSCK_NO_VOFF, w->addr, shown, fd_addr, type,
			(unsigned)f->type);
	link_child(w, f);
	return 0;
}

static int entry(struct fsck_dir_reader *d, const struct fsck_dirent *e)
{
	struct dirwalk *w = d->user;
	uint64_t fds = w->c->res[VMFS_RES_FD].count;
	char shown[140];
	int r;

	w->entries += e->fd_addr != 0;
	if (w->entries > fds + 2 || e->num > FSCK_DIR_MAX_ENTRIES(w->c)) {
		PROBLEM(w->c, DIR_ENDLESS, w->addr, FSCK_NO_VOFF, w->addr, ULL(e->num), ULL(fds));
		return -EOVERFLOW;
	}
	if (!e->fd_addr)
		return 0;               /* an empty entry */
	fsck_printable(e->name, e->len, shown);
	if (!e->len || e->len > VMFS_NAME_MAX || e->len == e->room || memchr(e->name, '/', e->len)) {
		PROBLEM(w->c, ENTRY_NAME, w->addr, FSCK_NO_VOFF, w->addr, ULL(e->num), shown,
			e->fd_addr);
	} else if (e->len == 1 && e->name[0] == '.' && !w->has_dot) {
		check_dot(w, e->fd_addr, e->generation, e->type);
		return 0;
	} else if (e->len == 2 && e->name[0] == '.' && e->name[1] == '.' && !w->has_dotdot) {
		check_dotdot(w, e->fd_addr, e->generation, e->type);
		return 0;
	}
	r = names_add(&w->names, e->name, e->len);
	if (r)
		return r;
	check_system(w, shown, e->fd_addr);
	return check_target(w, e, shown);
}

static int read_dir(struct dirwalk *w, const uint8_t *fdbuf)
{
	struct fsck_dir_reader d = {
		.c = w->c, .fd_addr = w->addr, .voff = fsck_res_voff(w->c, &w->c->res[VMFS_RES_FD], w->index),
		.report = true, .entry = entry, .user = w,
	};
	int r = fsck_dir_read(&d, fdbuf);

	if (r == -EIO || r == -EOVERFLOW)
		return 0;               /* reported */
	if (r)
		return r;
	if (!w->has_dot || !w->has_dotdot)
		PROBLEM(w->c, DIR_NO_DOTS, w->addr, d.voff, w->addr,
			w->has_dot ? ".." : w->has_dotdot ? "." : ". and ..");
	return 0;
}

static int walk_dir(struct fsck_ctx *c, uint64_t index)
{
	const struct vmfs_geom *g = &c->g;
	struct dirwalk w = {
		.c = c, .index = index, .addr = fsck_fd_addr(c, index),
		.info = fsck_fd_info(c, index),
	};
	MEM_AUTO uint8_t *copy = mem_alloc(g->fd_bytes);
	const uint8_t *buf = fsck_res_get(c, &c->res[VMFS_RES_FD], index);
	struct vmfs_fd fd;
	int r;

	if (!copy)
		return -ENOMEM;
	if (!buf)
		return 0;
	memcpy(copy, buf, g->fd_bytes); /* looking at other descriptors moves the window */
	fsck_fd_load(g, copy, &fd);
	if (w.info->flags & FSCK_FD_BAD_MAP && fd.zla != VMFS_ZLA_RESIDENT &&
	    fd.zla != VMFS_ZLA_FB && fd.zla != VMFS_ZLA_SB) {
		PROBLEM(c, DIR_SKIPPED, w.addr, fsck_res_voff(c, &c->res[VMFS_RES_FD], index),
			w.addr);
		return 0;
	}
	r = read_dir(&w, copy);
	if (!r)
		check_duplicates(&w);
	mem_free(w.names.text);
	mem_free(w.names.at);
	return r;
}

static void check_system_entries(struct fsck_ctx *c)
{
	for (unsigned s = 1; s < FSCK_SYSTEM_SLOTS; s++)
		if (c->rules->entries & ~c->sys_entries & 1u << s &&
		    (vmfs_fd_addr_encode(0, s) != VMFS_FD_SDD || c->desc.sdd_fd_addr))
			PROBLEM(c, SYSTEM_ENTRY, VMFS_FD_ROOT, FSCK_NO_VOFF, fsck_system_name(s));
}

int fsck_pass_dir(struct fsck_ctx *c, struct err *err)
{
	struct fsck_res *res = &c->res[VMFS_RES_FD];
	int r = fsck_ahead_start(c->vol, &c->upcoming, &c->ahead);

	for (uint64_t i = 0; !r && i < res->count; i++) {
		const struct fsck_fdinfo *f = fsck_fd_info(c, i);

		if (!f || !(f->flags & FSCK_FD_DIR) || bitmap_get(&res->free, i))
			continue;
		r = walk_dir(c, i);
		if (!r)
			r = fsck_tick(c, "directories", i, res->count, err);
	}
	for (size_t i = 0; !r && i < c->nlate; i++)
		r = walk_dir(c, c->late_dirs[i]);
	if (!r)
		check_system_entries(c);
	return r;
}
