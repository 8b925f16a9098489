/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The layout is ours, behind a magic of its own; ESX's isn't known (format/vmdk.md 9.2). */
#include "snapshot/chain/io/ctk_priv.h"

#include <string.h>

#include "common/checked.h"
#include "common/crc.h"
#include "common/le.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/mutation.h"

void ctk_set_geometry(struct ctk *c, uint64_t sectors, uint32_t block)
{
	c->sectors = sectors;
	c->block = block;
	c->nblocks = div_up(sectors, block);
	c->area = max_u64(div_up(c->nblocks, CTK_INTENTS), div_up(8192, block));
}

uint32_t ctk_smallest_block(uint64_t sectors)
{
	uint32_t block = CTK_BLOCK_MIN;

	while (div_up(sectors, block) > CTK_BLOCKS_MAX)
		block *= 2;
	return block;
}

uint64_t ctk_marks_bytes(const struct ctk *c)
{
	return round_up(c->nblocks * 4, CTK_PAGE);
}

static struct ctk_hdr header_of(const struct ctk *c)
{
	struct ctk_hdr h = { .version = le32_of(2), .block = le32_of(c->block), .named = le32_of(c->named) };

	memcpy(h.magic, ctk_magic, sizeof(h.magic));
	memcpy(h.id, c->id, sizeof(h.id));
	h.nids = le32_of(c->nids);
	h.cid[0] = le32_of(c->cid[0]);
	h.cid[1] = le32_of(c->cid[1]);
	h.sectors = le64_of(c->sectors);
	h.seq = le32_of(c->seq);
	h.stamp = c->stamp;
	if (c->named && c->has_sum)
		h.named = le32_of(CTK_NAMED_WITH_SUM);
	h.salt = le32_of(c->salt);
	return h;
}

int ctk_write_header(struct ctk *c, struct err *err)
{
	const struct ctk_hdr h = header_of(c);

	c->restamped = false;
	return sf_write(c->f, &h, sizeof(h), 0, err);
}

/* ---- intents ---- */

/* Writes the header and the intents with one request. */
int ctk_write_front(struct ctk *c, struct err *err)
{
	struct ctk_front front = { .h = header_of(c) };

	memcpy(front.intent, c->intent, sizeof(front.intent));
	return sf_write(c->f, &front, sizeof(front), 0, err);
}

static int save_intents(struct ctk *c, struct err *err)
{
	int r = ctk_write_front(c, err);

	if (!r)
		r = sf_flush(c->f, err);
	c->unsaved = r != 0;
	return r;
}

static bool is_empty_page(const uint8_t *page)
{
	return !page[0] && memcmp(page, page + 1, CTK_PAGE - 1) == 0;
}

static bool has_intent(const struct ctk *c, uint64_t block)
{
	const uint64_t a = block / c->area;

	return c->intent[a / 8] & 1u << a % 8;
}

/* For the aligned group of @span areas that contains @block. */
static void set_intents(struct ctk *c, uint64_t block, uint32_t span)
{
	const uint64_t first = round_down(block / c->area, span);

	for (uint64_t a = first; a < first + span; a++)
		c->intent[a / 8] |= (uint8_t)(1u << a % 8);
	c->unsaved = true;
}

void ctk_set_all_intents(struct ctk *c)
{
	set_intents(c, 0, CTK_INTENTS);
}

/* ---- marks ---- */

static uint32_t mark_of(const struct ctk *c, uint64_t block)
{
	return le32_at(c->mark + block * 4);
}

static void set_mark(struct ctk *c, uint64_t block, uint32_t seq)
{
	le32_put(c->mark + block * 4, seq);
	c->dirty[block / (CTK_PAGE / 4) / 8] |= (uint8_t)(1u << block / (CTK_PAGE / 4) % 8);
	c->changed = true;
}

static struct ctk_sum sum_of(const struct ctk *c)
{
	return (struct ctk_sum){ .magic = { 'L', 'n', 't', 'S', 'U', 'M', '\n', 0x1a }, .version = le32_of(1),
				 .crc = le32_of(crc32c(0, c->mark, (size_t)ctk_marks_bytes(c))),
				 .trust_version = le32_of(1), .trusted_seq = le32_of(c->trusted_seq) };
}

static int write_sum(struct ctk *c, struct err *err)
{
	struct ctk_sum sum = sum_of(c);
	int r;

	sum.log_crc = le32_of(ctk_log_save(c->log, c->seq));
	r = sf_write(c->f, &sum, sizeof(sum), CTK_TABLE_OFF + ctk_marks_bytes(c), err);
	c->has_sum = !r;
	return r;
}

/* While an intent is set, the marks may be half written. */
static bool fails_sum(const struct ctk *c, const struct ctk_sum *found)
{
	const struct ctk_sum want = sum_of(c);

	if (!is_empty_page(c->intent))
		return false;
	if (memcmp(found, &want, offsetof(struct ctk_sum, crc)) != 0)
		return c->has_sum;
	return le32_get(found->crc) != le32_get(want.crc);
}

/* Earlier releases marked every block of a delta disk at a reset, and merged those marks with numbers that were too low. */
static bool may_hide_reset(const struct ctk *c)
{
	for (uint64_t b = 0; b < c->nblocks; b++)
		if (!mark_of(c, b))
			return false;
	return c->nids > 1;
}

static void distrust_ids(struct ctk *c)
{
	c->trusted_seq = c->seq + 1;
	if (!c->write)
		return;
	c->seq++;
	c->named = false;
	c->changed = true;
}

static void open_log(struct ctk *c, uint32_t crc)
{
	ctk_log_free(c->log);
	c->log = ctk_log_create(c->f, CTK_TABLE_OFF + ctk_marks_bytes(c) + CTK_PAGE, c->sectors);
	if (c->log)
		ctk_log_load(c->log, crc, mem_is_zero(c->mark, (size_t)ctk_marks_bytes(c)) ? 0 : c->seq);
}

/* If the marks are damaged, cut off or unreadable, all blocks count as changed. */
static int read_marks(struct ctk *c, struct err *err)
{
	struct ctk_sum sum;
	int r = sf_read(c->f, c->mark, (size_t)ctk_marks_bytes(c), CTK_TABLE_OFF, err);

	if (!r)
		r = sf_read_padded(c->f, &sum, sizeof(sum), CTK_TABLE_OFF + ctk_marks_bytes(c), err);
	if (r && r != -EUCLEAN && r != -EIO)
		return r;
	if (r || fails_sum(c, &sum)) {
		log_warn("snapshot", "a change tracking file is damaged, so the whole disk counts as changed");
		memset(c->mark, 0, (size_t)ctk_marks_bytes(c));
		ctk_set_all_intents(c);
	} else if (le32_get(sum.trust_version) == 1) {
		c->trusted_seq = (uint32_t)min_u64(le32_get(sum.trusted_seq), c->seq);
	} else if (may_hide_reset(c)) {
		distrust_ids(c);
	}
	if (r || (!is_empty_page(c->intent) && le32_get(sum.crc) != le32_get(sum_of(c).crc)))
		sum.log_crc = le32_of(0);       /* the log is of other marks */
	open_log(c, le32_get(sum.log_crc));
	return 0;
}

/* Marks in memory; areas with an intent count as changed. */
static int load(struct ctk *c, struct err *err)
{
	int r;

	if (c->mark)
		return 0;
	c->mark = mem_alloc((size_t)ctk_marks_bytes(c));
	c->dirty = mem_calloc((size_t)(ctk_marks_bytes(c) / CTK_PAGE / 8 + 1), 1);
	r = c->mark && c->dirty ? read_marks(c, err) : err_set(err, ERR_NOMEM, "change tracking");
	if (r) {
		mem_free(c->mark);
		mem_free(c->dirty);
		c->mark = c->dirty = NULL;
		return r;
	}
	for (uint64_t a = 0; a < CTK_INTENTS; a++) {
		if (!(c->intent[a / 8] & 1u << a % 8))
			continue;
		for (uint64_t b = a * c->area; b < min_u64((a + 1) * c->area, c->nblocks); b++)
			set_mark(c, b, c->seq);
		ctk_log_mark(c->log, a * c->area * c->block, (a + 1) * c->area * c->block);
	}
	return 0;
}

void ctk_preload(struct ctk *c)
{
	if (c)
		(void)load(c, NULL);
}

int ctk_trusts(struct ctk *c, uint32_t seq, bool *trusted, struct err *err)
{
	const int r = load(c, err);

	*trusted = seq >= c->trusted_seq;
	return r;
}

/* @id, if it's new, becomes the last one. */
static void add_id(struct ctk *c, const uint8_t id[16])
{
	if (ctk_knows(c, id))
		return;
	c->nids = (unsigned)min_u64(c->nids + 1, CTK_IDS);
	memmove(c->id[1], c->id[0], (c->nids - 1) * sizeof(c->id[0]));
	memcpy(c->id[0], id, sizeof(c->id[0]));
}

static int name_it(struct ctk *c, struct err *err)
{
	uint8_t id[16];
	int r = c->named ? 0 : snap_random(id, sizeof(id), err);

	if (!r && !c->named)
		add_id(c, id);
	c->named = c->named || !r;
	return r;
}

/* One request covers the dirty pages among the CTK_WRITE_PAGES from @first on. */
static int write_pages(struct ctk *c, uint64_t first, struct err *err)
{
	uint64_t end = min_u64(first + CTK_WRITE_PAGES, ctk_marks_bytes(c) / CTK_PAGE);

	while (first < end && !(c->dirty[first / 8] & 1u << first % 8))
		first++;
	while (first < end && !(c->dirty[(end - 1) / 8] & 1u << (end - 1) % 8))
		end--;
	return sf_write(c->f, c->mark + first * CTK_PAGE, (size_t)(end - first) * CTK_PAGE,
			CTK_TABLE_OFF + first * CTK_PAGE, err);
}

/* Marks to the file, then no intents; what the disk holds has an id. */
int ctk_write_marks(struct ctk *c, struct err *err)
{
	int r = c->changed || c->named ? 0 : load(c, err);

	if (!r && !c->changed && c->named)
		return 0;
	if (!r)
		r = name_it(c, err);
	if (r)
		return r;
	for (uint64_t p = 0; p < ctk_marks_bytes(c) / CTK_PAGE && !r; p += CTK_WRITE_PAGES)
		r = write_pages(c, p, err);
	if (!r && c->changed)
		r = write_sum(c, err);
	if (r == -ENOSPC || r == -EDQUOT || r == -EIO)  /* the intents cover the marks, and have their space */
		return save_intents(c, err);
	if (!r)
		r = ctk_write_header(c, err);
	if (!r)
		r = sf_flush(c->f, err);
	if (r || !c->changed)
		return r;
	memset(c->intent, 0, sizeof(c->intent));
	c->span = 1;
	memset(c->dirty, 0, (size_t)(ctk_marks_bytes(c) / CTK_PAGE / 8 + 1));
	r = sf_write(c->f, c->intent, sizeof(c->intent), CTK_PAGE, err);
	if (!r)
		r = sf_flush(c->f, err);
	c->changed = r != 0;
	return r;
}

bool ctk_is_marked(const struct ctk *c, uint64_t sector, uint64_t n)
{
	uint64_t end = div_up(sector + n, c->block);

	if (!c->mark || !c->advanced || c->unsaved)
		return false;
	for (uint64_t b = sector / c->block; b < end; b++)
		if (!has_intent(c, b) || mark_of(c, b) != c->seq)
			return false;
	return ctk_log_is_marked(c->log, sector, sector + n);
}

int ctk_mark(struct ctk *c, uint64_t sector, uint64_t n, struct err *err)
{
	uint64_t b = sector / c->block, end = div_up(sector + n, c->block);
	const uint32_t span = c->span;
	int r = load(c, err);

	if (r)
		return r;
	if (!c->advanced) {
		c->seq++;
		c->advanced = true;
		c->named = false;
		c->unsaved = true;
	}
	for (; b < end; b++) {
		if (!has_intent(c, b)) {
			set_intents(c, b, span);
			c->span = (uint32_t)min_u64(span * CTK_SPAN_GROWTH, CTK_INTENTS);
			c->changed = true;
		}
		if (mark_of(c, b) != c->seq)
			set_mark(c, b, c->seq);
	}
	c->changed |= ctk_log_mark(c->log, sector, sector + n);
	return c->unsaved ? save_intents(c, err) : 0;
}

/* The answer holds up to *end, at most that of the block. */
static bool has_changed(struct ctk *c, uint32_t since, uint64_t sector, uint64_t *end)
{
	*end = (sector | (c->block - 1)) + 1;
	return mark_of(c, sector >> __builtin_ctz(c->block)) > since && ctk_log_changed(c->log, since, sector, end);
}

int ctk_changed(struct ctk *c, uint64_t sector, uint32_t since, uint64_t *n, bool *changed,
		struct err *err)
{
	uint64_t next, end = sector + *n;
	int r = load(c, err);

	if (r)
		return r;
	if (sector >= c->sectors) {             /* grown since: all of it counts */
		*changed = true;
		return 0;
	}
	*changed = has_changed(c, since, sector, &next);
	while (next < end && next < c->sectors) {
		uint64_t after;

		if (has_changed(c, since, next, &after) != *changed)
			break;
		next = after;
	}
	*n = min_u64(end, next) - sector;
	return 0;
}

bool ctk_id(const struct ctk *c, struct ctk_id *id)
{
	memcpy(id->uuid, c->id[0], sizeof(id->uuid));
	id->seq = c->seq;
	return c->named;
}

bool ctk_knows(const struct ctk *c, const uint8_t uuid[16])
{
	for (unsigned i = 0; i < c->nids; i++)
		if (memcmp(c->id[i], uuid, 16) == 0)
			return true;
	return false;
}

int ctk_next(struct ctk *c, struct err *err)
{
	int r = c && c->write ? ctk_write_marks(c, err) : 0;

	if (c)
		c->advanced = false;
	return r;
}

/* Replaces the marks in memory with those for @sectors, in larger blocks if there would be too many. */
static int resize_marks(struct ctk *c, uint64_t sectors, struct err *err)
{
	const uint32_t block = (uint32_t)max_u64(c->block, ctk_smallest_block(sectors)), ratio = block / c->block;
	const size_t pages = (size_t)div_up(div_up(sectors, block) * 4, CTK_PAGE);
	uint8_t *mark = mem_calloc(pages, CTK_PAGE), *dirty = mem_alloc(pages / 8 + 1);

	if (!mark || !dirty) {
		mem_free(mark);
		mem_free(dirty);
		return err_set(err, ERR_NOMEM, "change tracking");
	}
	for (uint64_t b = 0; b < c->nblocks; b++)
		if (mark_of(c, b) > le32_at(mark + b / ratio * 4))
			le32_put(mark + b / ratio * 4, mark_of(c, b));
	memset(dirty, 0xff, pages / 8 + 1);
	mem_free(c->mark);
	mem_free(c->dirty);
	c->mark = mark;
	c->dirty = dirty;
	ctk_set_geometry(c, sectors, block);
	open_log(c, 0);
	return 0;
}

/* While all intents are set, the marks in the file do not count, so their layout can change in place. */
int ctk_grow(struct ctk *c, uint64_t was, uint64_t sectors, struct err *err)
{
	int r = load(c, err);

	if (r)
		return r;
	ctk_set_all_intents(c);
	r = ctk_mark(c, 0, 0, err);
	if (!r)
		r = resize_marks(c, max_u64(sectors, c->sectors), err);
	if (!r)
		r = ctk_mark(c, was, c->sectors - was, err);
	c->changed = true;
	return r ? r : ctk_next(c, err);
}

/* Returns whether the parent's log lacked any change in the child's block @b. */
static bool merge_log(struct ctk *parent, struct ctk *child, uint64_t b)
{
	bool added = false;

	for (uint64_t at = b * child->block, end; at < (b + 1) * child->block; at = end)
		if (has_changed(child, 0, at, &end))
			added |= ctk_log_mark(parent->log, at, end);
	return added;
}

static void merge_block(struct ctk *parent, struct ctk *child, uint64_t b)
{
	const bool added = merge_log(parent, child, b);
	const uint64_t end = min_u64(div_up((b + 1) * child->block, parent->block), parent->nblocks);
	const uint32_t seq = (uint32_t)max_u64(min_u64(mark_of(child, b), child->seq), parent->merge_seq);

	parent->seq = (uint32_t)max_u64(parent->seq, seq);
	for (uint64_t p = b * child->block / parent->block; p < end; p++) {
		if (mark_of(parent, p) >= seq && !added)
			continue;
		set_mark(parent, p, (uint32_t)max_u64(seq, mark_of(parent, p)));
		set_intents(parent, p, 1);
		parent->named = false;
	}
}

int ctk_merge(struct ctk *parent, struct ctk *child, struct err *err)
{
	int r = load(parent, err);

	if (!r)
		r = load(child, err);
	if (r)
		return r;
	/* The child's changes are newer than every ID of the parent, even if its own numbers are lower. */
	if (!parent->merge_seq)
		parent->merge_seq = parent->seq + 1;
	for (uint64_t b = 0; b < child->nblocks; b++)
		if (mark_of(child, b))
			merge_block(parent, child, b);
	parent->seq = (uint32_t)max_u64(parent->seq, child->seq);
	return parent->unsaved ? save_intents(parent, err) : 0;
}

/* Returns false if @cid is the current one already. */
static bool set_cid(struct ctk *c, uint32_t cid)
{
	if (c->cid[0] == cid)
		return false;
	c->cid[1] = c->cid[0];
	c->cid[0] = cid;
	return true;
}

int ctk_fold(struct ctk *parent, struct ctk *child, struct err *err)
{
	int r = MUTATED(D4_MERGE_DROPS_MARKS) ? 0 : ctk_merge(parent, child, err);

	if (r)
		return r;
	for (unsigned i = child->nids; i-- > 0;)
		add_id(parent, child->id[i]);
	parent->salt += child->salt;
	parent->merge_seq = 0;
	parent->trusted_seq = (uint32_t)max_u64(parent->trusted_seq, child->trusted_seq);
	parent->seq = (uint32_t)max_u64(parent->seq, parent->trusted_seq);
	parent->named = false;
	parent->advanced = false;
	set_cid(parent, child->cid[0]);
	return save_intents(parent, err);
}

/* The change log stays behind, so the marks alone answer for the earlier IDs. */
static int carry_marks(struct ctk *to, struct ctk *from, struct err *err)
{
	int r = load(from, err);

	/* An extension leaves larger blocks than a new file has, never smaller ones. */
	if (!r && (to->sectors != from->sectors || to->block != from->block)) {
		to->block = from->block;
		to->nblocks = 0;
		r = resize_marks(to, from->sectors, err);
	}
	if (r)
		return r;
	for (uint64_t b = 0; b < to->nblocks; b++)
		if (mark_of(to, b) != mark_of(from, b))
			set_mark(to, b, mark_of(from, b));
	memcpy(to->id, from->id, sizeof(to->id));
	to->nids = from->nids;
	to->trusted_seq = from->trusted_seq;
	to->seq = (uint32_t)max_u64(from->seq, from->trusted_seq);
	to->named = from->named && to->seq == from->seq;
	ctk_log_load(to->log, 0, to->seq);
	return 0;
}

int ctk_carry(struct ctk *to, struct ctk *from, uint32_t salt, struct err *err)
{
	int r = load(to, err);

	if (!r && from)
		r = carry_marks(to, from, err);
	if (r)
		return r;
	to->salt = from || salt ? salt : 1;     /* no ID of a parent may pass a link that had no marks */
	to->changed = true;
	ctk_set_all_intents(to);        /* in case the marks find no space */
	return 0;
}

int ctk_renew(struct ctk *c, uint32_t cid, struct err *err)
{
	int r;

	if (!set_cid(c, cid))
		return 0;
	r = ctk_write_header(c, err);
	return r ? r : sf_flush(c->f, err);
}
