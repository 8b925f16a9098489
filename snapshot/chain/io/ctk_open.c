/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Creates, opens and closes CBT files, and checks that one still describes its disk. */
#include <string.h>

#include "common/checked.h"
#include "common/log.h"
#include "common/mem.h"
#include "snapshot/chain/io/ctk_priv.h"

char *ctk_file(struct snap_store *s, const struct link *l)
{
	const char *name = vmdk_desc_get(&l->desc, "changeTrackPath");

	return name && vmdk_path_stays_inside(name) ? snap_resolve(s, l->path, name) : NULL;
}

char *ctk_name(const char *desc_path)
{
	size_t n = strlen(desc_path);

	if (n > 5 && strcmp(desc_path + n - 5, ".vmdk") == 0)
		n -= 5;
	return str_fmt("%.*s-ctk.vmdk", (int)n, desc_path);
}

static int check_header(const struct ctk_hdr *h, const struct link *l, struct err *err)
{
	uint32_t block = le32_get(h->block);

	if (memcmp(h->magic, ctk_magic, sizeof(h->magic)) != 0 || le32_get(h->version) != 2)
		return err_set(err, ERR_BAD_MAGIC, "change tracking: the file is not in Lunette's format");
	if (!le32_get(h->nids) || le32_get(h->nids) > CTK_IDS)
		return err_set(err, ERR_CORRUPT, "change tracking: %u ids", le32_get(h->nids));
	if (le32_get(h->seq) > CTK_SEQ_MAX)
		return err_set(err, ERR_CORRUPT, "change tracking: sequence number %u", le32_get(h->seq));
	if (!is_pow2(block) || block < CTK_BLOCK_MIN || le64_get(h->sectors) < l->desc.sectors ||
	    le64_get(h->sectors) > VMDK_MAX_SECTORS || div_up(le64_get(h->sectors), block) > CTK_BLOCKS_MAX)
		return err_set(err, ERR_CORRUPT,
			       "change tracking: for %llu sectors in blocks of %u, the "
			       "disk has %llu",
			       (unsigned long long)le64_get(h->sectors), block, (unsigned long long)l->desc.sectors);
	return 0;
}

/* Somebody has written to the disk who doesn't track changes: all may have changed, and no id is known. */
static int start_anew(struct ctk *c, const char *path, struct err *err)
{
	int r = snap_random(c->id[0], sizeof(c->id[0]), err);

	if (r)
		return r;
	log_warn("snapshot",
		 "%s: the disk has been written to by a program that doesn't track changes: all of it "
		 "counts as changed",
		 path);
	c->nids = 1;
	c->named = c->write;
	c->seq++;
	memset(c->intent, 0xff, sizeof(c->intent));
	if (!c->write)
		return 0;
	r = sf_write(c->f, c->intent, sizeof(c->intent), CTK_PAGE, err);
	if (!r)
		r = sf_flush(c->f, err);
	if (!r)
		r = ctk_write_header(c, err);
	return r ? r : sf_flush(c->f, err);
}

static struct ctk_hdr_stamp stamp_of(struct snap_file *f, const struct ctk_stamp *now)
{
	uint64_t mtime_s;

	return (struct ctk_hdr_stamp){ le32_of(1), le32_of(now->content), le32_of(now->identity),
				       le32_of(ctk_stamp_home(f, &mtime_s)) };
}

static bool stamp_matches(const struct ctk *c, const struct ctk_stamp *now)
{
	uint64_t mtime_s;
	const bool is_copy = ctk_stamp_home(c->f, &mtime_s) != le32_get(c->stamp.home);

	/* Earlier releases wrote no stamp, but wrote this file after the extents. */
	if (le32_get(c->stamp.version) != 1)
		return now->mtime_s <= mtime_s + 1;
	return now->content == le32_get(c->stamp.content) && (is_copy || now->identity == le32_get(c->stamp.identity));
}

static int check_stamp(struct link *l, struct ctk *c, struct err *err)
{
	struct ctk_stamp now;

	if (!c->f->ops->stamp ||
	    (!ctk_stamp_take(l->store, l->path, &l->desc, l->embedded, false, &now) && stamp_matches(c, &now)))
		return 0;
	if (!c->named) {
		/* After a crash its writer's changes look like anybody's.  Ids stay valid, and all has changed. */
		c->seq++;
		ctk_set_all_intents(c);
		return 0;
	}
	if (now.racy && !c->write) {
		ctk_stamp_wait();
		(void)ctk_stamp_take(l->store, l->path, &l->desc, l->embedded, false, &now);
	}
	c->salt += (now.content ^ now.identity) | 1;
	if (!c->write)
		return 0;
	log_warn("snapshot", "%s was modified outside changed block tracking, so earlier change IDs are invalid",
		 l->path);
	c->stamp = stamp_of(c->f, &now);
	return ctk_write_header(c, err) ?: sf_flush(c->f, err);
}

void ctk_seal(struct link *l)
{
	struct ctk *c = l->ctk;
	struct ctk_hdr_stamp stamp;
	struct ctk_stamp now;

	if (!c || !c->write || ctk_stamp_take(l->store, l->path, &l->desc, l->embedded, true, &now))
		return;
	stamp = stamp_of(c->f, &now);
	c->restamped = memcmp(&stamp, &c->stamp, sizeof(stamp)) != 0;
	c->stamp = stamp;
}

int ctk_restamp(struct snap_store *s, const char *path, const struct vmdk_desc *d, bool embedded, struct err *err)
{
	const char *name = vmdk_desc_get(d, "changeTrackPath");
	MEM_AUTO char *file = name && vmdk_path_stays_inside(name) ? snap_resolve(s, path, name) : NULL;
	struct ctk_stamp now;
	struct snap_file *f;
	struct ctk_hdr h;
	int r;

	if (!file || ctk_stamp_take(s, path, d, embedded, true, &now))
		return 0;
	r = sf_open(s, file, SNAP_WRITE, &f, err);
	if (r)
		return r;
	r = sf_read(f, &h, sizeof(h), 0, err);
	h.stamp = stamp_of(f, &now);
	if (!r) /* if a crash loses it, the next backup is a full one at worst */
		r = sf_write(f, &h, sizeof(h), 0, err);
	sf_close(f);
	return r;
}

uint32_t ctk_salt(struct link *l)
{
	struct ctk_stamp now;

	if (l->ctk)
		return l->ctk->salt;
	if (!l->has_salt && !ctk_stamp_take(l->store, l->path, &l->desc, l->embedded, false, &now))
		l->salt = now.content;
	l->has_salt = true;
	return l->salt;
}

uint64_t ctk_capacity(struct snap_store *s, const char *path)
{
	struct snap_file *f;
	struct ctk_hdr h;
	int r = sf_open(s, path, 0, &f, NULL);

	if (r)
		return 0;
	r = sf_read(f, &h, sizeof(h), 0, NULL);
	sf_close(f);
	return r || memcmp(h.magic, ctk_magic, sizeof(h.magic)) != 0 || le64_get(h.sectors) > VMDK_MAX_SECTORS
		       ? 0
		       : le64_get(h.sectors);
}

static int open_file(struct link *l, const char *path, struct ctk *c, struct err *err)
{
	uint32_t cid = l->desc.cid;
	struct ctk_front front;
	struct ctk_hdr h;
	int r = sf_open(l->store, path, l->write ? SNAP_WRITE : 0, &c->f, err);

	if (r)
		return r;
	r = sf_read(c->f, &front, sizeof(front), 0, err);
	if (r)
		return r;
	h = front.h;
	memcpy(c->intent, front.intent, sizeof(c->intent));
	c->span = 1;
	r = check_header(&h, l, err);
	if (r)
		return r;
	ctk_set_geometry(c, le64_get(h.sectors), le32_get(h.block));
	memcpy(c->id, h.id, sizeof(h.id));
	c->nids = le32_get(h.nids);
	c->seq = le32_get(h.seq);
	c->named = le32_get(h.named);
	c->has_sum = le32_get(h.named) == CTK_NAMED_WITH_SUM;
	c->write = l->write;
	c->cid[0] = c->cid[1] = cid;
	c->stamp = h.stamp;
	c->salt = le32_get(h.salt);
	r = cid == le32_get(h.cid[0]) || cid == le32_get(h.cid[1]) ? 0 : start_anew(c, path, err);
	return r ? r : check_stamp(l, c, err);
}

/* Tracking ends with the next change of the descriptor. */
static int drop(struct link *l, struct err *err)
{
	int r;

	if (!l->write)
		return 0;
	r = vmdk_desc_set(&l->desc, "changeTrackPath", NULL, err);
	return r ? r : vmdk_desc_set(&l->desc, "version", "1", err);
}

int ctk_open(struct link *l, struct err *err)
{
	const char *name = vmdk_desc_get(&l->desc, "changeTrackPath");
	MEM_AUTO char *path = NULL;
	struct ctk *c;
	int r;

	if (l->desc.version != 3 || !name)
		return 0;
	if (!vmdk_path_stays_inside(name))
		return drop(l, err);
	path = snap_resolve(l->store, l->path, name);
	c = path ? mem_zalloc(sizeof(*c)) : NULL;
	if (!c)
		return err_set(err, ERR_NOMEM, "change tracking");
	r = open_file(l, path, c, err);
	if (!r) {
		l->ctk = c;
		return 0;
	}
	(void)ctk_close(c, false, NULL);
	if (r == -EBUSY || r == -ENOMEM)
		return r;
	if (r != -EIO || !l->write)
		return drop(l, err);
	/* The file may become readable again, and must not count then. */
	r = drop(l, err);
	return r ? r : link_write_desc(l, err);
}

int ctk_close(struct ctk *c, bool flushed, struct err *err)
{
	int r = 0;

	if (!c)
		return 0;
	if (c->write && flushed)
		r = ctk_write_marks(c, err);
	if (!r && c->restamped && flushed)
		r = ctk_write_header(c, err) ?: sf_flush(c->f, err);
	sf_close(c->f);
	ctk_log_free(c->log);
	mem_free(c->mark);
	mem_free(c->dirty);
	mem_free(c);
	return r;
}

int ctk_make(struct snap_store *s, const char *path, const struct vmdk_desc *d, const struct ctk *parent,
	     const struct ctk_stamp *stamp, struct err *err)
{
	struct ctk c = { .nids = 1, .named = true, .seq = parent ? parent->seq : 0, .cid = { d->cid, d->cid } };
	int r;

	ctk_set_geometry(&c, d->sectors, ctk_smallest_block(d->sectors));
	r = snap_random(c.id[0], sizeof(c.id[0]), err);
	if (!r && !parent)
		r = snap_random(&c.salt, sizeof(c.salt), err);
	if (!r)
		r = sf_open(s, path, SNAP_WRITE | SNAP_CREATE, &c.f, err);
	if (r)
		return r;
	if (stamp)
		c.stamp = stamp_of(c.f, stamp);
	r = sf_truncate(c.f, CTK_TABLE_OFF + ctk_marks_bytes(&c), err);
	if (!r)
		r = ctk_write_front(&c, err);
	if (!r)
		r = sf_order(c.f, err);
	sf_close(c.f);
	if (r)
		(void)s->ops->unlink(s, path, NULL);
	return r;
}
