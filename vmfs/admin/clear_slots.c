/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A heartbeat slot is 512 bytes; a power cut may destroy the physical sector of the device that it is in, with its
 * neighbours.  What it said is elsewhere as well: the host's journal names the slot, the generation, the owner and its
 * own place, and so do, but for the last, the locks that the host took.
 */
#include "vmfs/admin/clear_slots.h"

#include "vmfs/ondisk/fmt_journal.h"
#include "vmfs/fs/cluster/recover.h"

/* Lives of a slot that may have left no trace in any lock, times 2. */
#define GEN_SKIP ((uint64_t)1 << 20)
#define GEN_MAX ((uint64_t)1 << 36)     /* of what is believed; keys of reservations have 37 bits for it */
#define LOCK_IMPL 3

struct trace {
	struct lkm_host *host;
	uint64_t gen;                   /* the highest in a lock; 0: in none */
	unsigned held;                  /* locks that it has; or had when it died, and nobody took since */
	unsigned journals;              /* that no lock is younger than */
	struct jnl_hdr journal;
	uint32_t journal_addr;
};

struct search {
	struct vmfs_fs *fs;
	const struct progress *progress;
	struct trace *v;
	int n;
};

static struct trace *trace_of(const struct search *s, uint64_t slot_voff)
{
	for (int i = 0; i < s->n; i++)
		if (s->v[i].host->hb.addr == slot_voff)
			return &s->v[i];
	return NULL;
}

static int report(const struct search *s, const char *what, uint64_t done, uint64_t all, struct err *err)
{
	return progress_report(s->progress, what, done, all, "clusters") ? 0 :
	       err_set(err, ERR_INTERRUPTED, "interrupted");
}

/* ---- locks ---- */

static int read_lock(struct vmfs_fs *fs, uint8_t *buf, uint64_t voff, uint32_t type, clear_lock_fn fn, void *ctx,
		     struct err *err)
{
	int rc = vmfs_volume_read(fs->vol, buf, vmfs_volume_sector(fs->vol), voff, err);

	return rc ? rc : fn(ctx, buf, voff, type, err);
}

static int each_lock_of(struct vmfs_fs *fs, struct res *r, clear_lock_fn fn, void *ctx, struct err *err)
{
	MEM_AUTO uint8_t *buf = mem_aligned(4096, 4096);
	int rc = buf ? 0 : err_set(err, ERR_NOMEM, "lock");

	for (uint64_t c = 0; !rc && c < r->h.num_clusters; c++) {
		uint64_t voff;

		rc = res_cluster_voff(fs, r, c, &voff, err);
		if (!rc)
			rc = read_lock(fs, buf, voff, vmfs_res_lock_type(r->kind), fn, ctx, err);
		for (uint32_t i = 0; !rc && r->kind == VMFS_RES_FD &&
				     i < vmfs_res_cluster_total(&r->h, c); i++) {
			rc = res_voff(fs, r, c, i, &voff, err);
			if (!rc)
				rc = read_lock(fs, buf, voff, LOCK_TYPE_FD, fn, ctx, err);
		}
	}
	return rc;
}

int clear_each_lock(struct vmfs_fs *fs, clear_lock_fn fn, void *ctx, struct err *err)
{
	int rc = 0;

	for (int k = 0; !rc && k < VMFS_RES_KINDS; k++)
		if (fs->res[k].present && fs->res[k].h.r_per_c)
			rc = each_lock_of(fs, &fs->res[k], fn, ctx, err);
	return rc;
}

static void note_holder(const struct search *s, uint64_t hb_addr, uint64_t hb_gen, bool held)
{
	struct trace *t = trace_of(s, hb_addr);

	if (!t || hb_gen > GEN_MAX)
		return;
	t->gen = max_u64(t->gen, hb_gen);
	t->held += held;
}

static int note_lock(void *ctx, const uint8_t *buf, uint64_t voff, uint32_t type, struct err *err)
{
	struct lock_rec lock;

	(void)err;
	if (lock_decode(buf, LOCK_BYTES, type, voff, &lock, NULL))
		return 0;
	/* who had a free one last is still named */
	note_holder(ctx, lock.hb_addr, lock.hb_gen, lock.mode == LOCK_EXCLUSIVE);
	for (uint32_t i = 0; lock.mode != LOCK_FREE && i < lock.num_holders && i < LOCK_MAX_HOLDERS; i++)
		note_holder(ctx, lock.holders[i].hb_addr, lock.holders[i].hb_gen, true);
	return 0;
}

/* ---- journals ---- */

static bool has_block(struct vmfs_inode *inode, uint64_t voff)
{
	struct vmfs_fd fd;
	uint64_t end, count;

	inode_fd(inode, &fd);
	if (bmap_levels(fd.zla) < 0 || fd.zla == VMFS_ZLA_SB || !fd.block_size)
		return false;
	end = bmap_capacity(&inode->fs->g, fd.zla, fd.block_size) / fd.block_size;
	for (uint64_t n = 0; n < end; n += count) {
		struct vmfs_addr a;
		uint64_t raw, at;

		if (bmap_run(inode, &fd, n, end - n, &raw, &at, &a, &count, NULL) || !count)
			return false;
		if (raw && voff >= at && voff - at < count * fd.block_size)
			return true;
	}
	return false;
}

/* A file's content may look like anything, a journal too.  (On VMFS-6 journals have blocks of their own.) */
static bool is_in_file(struct vmfs_fs *fs, uint64_t voff)
{
	const struct res *r = &fs->res[VMFS_RES_FD];
	bool found = false;

	for (uint64_t c = 0; !found && fs->g.journal_type != VMFS_ADDR_JB && c < r->h.num_clusters; c++)
		for (uint32_t i = 0; !found && i < vmfs_res_cluster_total(&r->h, c); i++) {
			struct vmfs_inode *inode;

			if (vmfs_iget(fs, vmfs_fd_addr_encode((uint32_t)c, i), 0, &inode, NULL))
				continue;       /* free */
			found = has_block(inode, voff);
			vmfs_iput(inode, 1);
		}
	return found;
}

/* @addr: as in a slot; 0 for a spare. */
static int note_journal(const struct search *s, uint32_t addr, uint64_t voff, uint8_t *buf, struct err *err)
{
	struct vmfs_fs *fs = s->fs;
	struct jnl_hdr h;
	struct trace *t;
	int rc = vmfs_volume_read(fs->vol, buf, vmfs_volume_sector(fs->vol), voff, err);

	if (rc || jnl_classify(buf) != JNL_OURS || jnl_hdr_decode(buf, NULL, voff, fs->g.journal_bytes, &h, NULL))
		return rc;
	t = trace_of(s, h.id.slot_voff);
	if (!t || !vuuid_equal(&h.id.volume, &fs->desc.volume_uuid) || !(h.id.gen & 1) || h.id.gen > GEN_MAX ||
	    vuuid_is_zero(&h.owner) || h.id.gen < t->gen || (addr && is_in_file(fs, voff)))
		return 0;
	t->journals++;
	t->journal = h;
	t->journal_addr = addr;
	return 0;
}

static int find_journals(const struct search *s, struct err *err)
{
	const struct res *r = recover_journal_res(s->fs);
	const uint32_t unit = vmfs_volume_sector(s->fs->vol);
	MEM_AUTO uint8_t *buf = mem_aligned(4096, 4096);
	int rc = buf ? 0 : err_set(err, ERR_NOMEM, "journal");

	for (uint64_t c = 0; !rc && c < r->h.num_clusters; c++) {
		rc = report(s, "looking for journals", c, r->h.num_clusters, err);
		for (uint32_t i = 0; !rc && i < vmfs_res_cluster_total(&r->h, c); i++) {
			struct res_place p;
			struct vmfs_addr a;

			res_address(r, c, i, &a);
			if (!res_find(s->fs, &a, &p, NULL))     /* else not in one piece: no journal */
				rc = note_journal(s, (uint32_t)vmfs_addr_encode(&s->fs->g, &a), p.voff, buf, err);
		}
	}
	for (unsigned i = 0; !rc && jnl_spare_voff(i, unit); i++)
		rc = note_journal(s, 0, jnl_spare_voff(i, unit), buf, err);
	return rc;
}

/* ---- the slot ---- */

static int rebuild(const struct trace *t, const struct vmfs_clear_params *p, const struct lkm_region *rg,
		   const struct vuuid *any, struct err *err)
{
	struct lkm_host *h = t->host;
	const bool found = t->journals == 1;
	struct err why = { 0 };
	struct hb was;

	hb_decode(h->image, HB_BYTES, h->hb.addr, &was, &why);
	if (t->journals > 1 && !p->accept_lost_journals)
		return err_set(err, ERR_REFUSED, "%s; slot %u: %u journals claim to belong to its host, expected one "
						 "(--accept-lost-journals discards them; the last changes to names "
						 "and sizes of files may be lost or incomplete)", why.msg, h->slot, t->journals);
	if (!found && t->held && !p->accept_lost_journals)
		return err_set(err, ERR_REFUSED, "%s; slot %u: its host had %u locks, but its journal isn't found: "
						 "the last changes to names and sizes of files may be lost or "
						 "incomplete (--accept-lost-journals continues without it)", why.msg, h->slot, t->held);
	h->hb = (struct hb){
		.in_use = true, .addr = h->hb.addr, .fs_major = rg->fs_major, .fs_minor = rg->fs_minor,
		.lock_impl = LOCK_IMPL,
		.gen = found ? t->journal.id.gen : (t->gen + GEN_SKIP) | 1,
		.owner = found ? t->journal.owner : *any,
		.journal_addr = found ? t->journal_addr : 0, .journal_voff = found ? t->journal.voff : 0,
	};
	if (found)
		log_warn("volume", "%s; slot %u is rebuilt from its host's journal at volume offset %#llx: nothing is lost", why.msg, h->slot, (unsigned long long)t->journal.voff);
	else
		log_warn("volume", "%s; slot %u is rebuilt: %s", why.msg, h->slot, t->held || t->journals ?
			 "its host's journal isn't found, its last changes may be lost" :
			 "no host had a lock or a journal by it, nothing is lost");
	return 0;
}

int clear_rebuild_slots(struct vmfs_volume *vol, const struct vmfs_clear_params *p, const struct lkm_region *rg,
			struct lkm_host *hosts, int n, struct err *err)
{
	const struct vmfs_open_params read_only = { 0 };
	struct search s = { .progress = p->progress };
	int rc = 0, rc2;

	s.v = mem_calloc((size_t)n + 1, sizeof(*s.v));
	if (!s.v)
		return err_set(err, ERR_NOMEM, "heartbeat slots");
	for (int i = 0; i < n; i++)
		if (hosts[i].kind == LKM_HOST_CORRUPT)
			s.v[s.n++].host = &hosts[i];
	if (s.n)
		rc = vmfs_open_volume(vol, &read_only, &s.fs, err);
	if (s.n && !rc) {
		rc = clear_each_lock(s.fs, note_lock, &s, err);
		if (!rc)
			rc = find_journals(&s, err);
		for (int i = 0; !rc && i < s.n; i++)
			rc = rebuild(&s.v[i], p, rg, &s.fs->desc.volume_uuid, err);
		rc2 = fs_close_keep(s.fs, rc ? NULL : err);
		rc = rc ? rc : rc2;
	}
	mem_free(s.v);
	return rc;
}
