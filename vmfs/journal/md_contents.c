/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmfs/journal/md_contents.h"

#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "vmfs/journal/md_private.h"

#define BUDGET_BYTES (8u << 20)

struct md_contents {
	struct md_version version;
	size_t len;
	uint8_t data[];
};

/* NULL if this host holds the lock.  mtx held. */
static struct md_guard *unlocked_guard(struct md *md, uint64_t guard)
{
	return md->guarded && !md_lock_find(md, guard) ? md_guard_get(md, guard) : NULL;
}

static bool is_current(const struct md_guard *g, const struct md_version *v)
{
	return g && g->epoch == v->epoch && g->token == v->token;
}

struct md_version md_contents_version(struct md *md, uint64_t guard, uint64_t epoch)
{
	struct md_version v = { 0 };
	const struct md_guard *g;

	pthread_mutex_lock(&md->mtx);
	g = unlocked_guard(md, guard);
	if (g && g->epoch == epoch)
		v = (struct md_version){ guard, epoch, g->token };
	pthread_mutex_unlock(&md->mtx);
	return v;
}

bool md_contents_read(struct md *md, const struct md_version *v, void *buf, size_t len, uint64_t off)
{
	const struct md_contents *c;
	const struct md_guard *g;
	bool found;

	if (!v->guard)
		return false;
	pthread_mutex_lock(&md->mtx);
	g = unlocked_guard(md, v->guard);
	c = is_current(g, v) ? g->contents : NULL;
	found = c && is_current(g, &c->version) && range_ok(off, len, c->len);
	if (found)
		memcpy(buf, c->data + off, len);
	pthread_mutex_unlock(&md->mtx);
	return found;
}

void md_contents_drop(struct md *md, struct md_guard *g)
{
	if (g->contents)
		md->contents_bytes -= g->contents->len;
	mem_free(g->contents);
	g->contents = NULL;
}

static void replace(struct md *md, struct md_guard *g, const struct md_version *v, const void *data, size_t len)
{
	md_contents_drop(md, g);
	for (unsigned b = 0; b < MD_GUARD_BUCKETS && md->contents_bytes + len > BUDGET_BYTES; b++)
		for (struct md_guard *o = md->guard_bucket[(md_hash(g->voff) + b) % MD_GUARD_BUCKETS]; o; o = o->next)
			md_contents_drop(md, o);
	g->contents = mem_alloc(sizeof(*g->contents) + len);
	if (!g->contents)
		return;
	g->contents->version = *v;
	g->contents->len = len;
	memcpy(g->contents->data, data, len);
	md->contents_bytes += len;
}

void md_contents_keep(struct md *md, const struct md_version *v, const void *data, size_t len)
{
	struct md_guard *g;

	if (!v->guard)
		return;
	pthread_mutex_lock(&md->mtx);
	g = unlocked_guard(md, v->guard);
	if (is_current(g, v))
		replace(md, g, v, data, len);
	pthread_mutex_unlock(&md->mtx);
}
