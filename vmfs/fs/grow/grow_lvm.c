/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Extending the LVM.  Order of writes (each step flushed before the next):
 *   1. device metadata: locked by us, totalBytes as the devices have them;
 *   2. new PE entries behind the last one, and new extents whole: nothing counts them yet;
 *   3. device metadata: number of entries;
 *   4. volume entries of all extents but the head: a reader believes the head;
 *   5. the volume entry of the head: one sector, and the volume is longer;
 *   6. unlocked.
 * A cut anywhere leaves a volume of the old size (up to 4) or of the new one that opens, and a lock
 * whose owner has no heartbeat, which the next run takes over.
 */
#include <stdio.h>
#include <string.h>

#include "common/checked.h"
#include "vmfs/fs/grow/grow_priv.h"
#include "vmfs/lvm/discover.h"
#include "vmfs/ondisk/disk_id.h"

#define MAX_UNITS ((uint64_t)1 << 18)   /* 64 TiB */

struct growth {
	struct vmfs_fs *fs;
	const struct vmfs_grow_params *p;
	struct lvm_edit e[LVM_MAX_DEVS];
	int n, nold;                    /* extents, and those that are there already */
	bool differs[LVM_MAX_DEVS];
	struct vuuid owner, held_by[LVM_MAX_DEVS];
	uint64_t now_us;
	bool only_looks;                /* no partition is expanded */
};

/* ---- what is there ---- */

static bool expands_partition(const struct growth *g, int i)
{
	const struct vmfs_member *m = vmfs_volume_member(g->fs->vol, i);

	if (!m->partition || g->only_looks)
		return false;
	return g->p->partition || (i == vmfs_volume_ndevs(g->fs->vol) - 1 && bio_gpt_was_filled(m->dev));
}

/* The extent as it is now: the device may have become longer. */
static int refresh(const struct growth *g, int i, struct vmfs_member *now, struct err *err)
{
	const struct vmfs_member *m = vmfs_volume_member(g->fs->vol, i);
	const struct vmfs_place place = {
		.at_offset = !m->partition, .offset = m->off, .partition = m->partition,
	};
	int rc = bio_refresh(m->dev, err);

	if (!rc && expands_partition(g, i))
		rc = bio_partition_grow(m->dev, m->off, VMFS_PARTITION_GUID, err);
	if (!rc)
		rc = vmfs_member_find(m->dev, &place, now, 1, err);
	if (rc < 0)
		return rc;
	if (rc != 1 || now->off != m->off || now->direct)
		return err_set(err, ERR_CORRUPT, "%s: the extent is not where it was",
			       bio_info(m->dev)->name);
	return vmfs_member_read(now, err);
}

/* Is the host that holds the LVM's lock gone? */
static int owner_is_gone(struct growth *g, const struct vuuid *owner, struct err *err)
{
	struct lkm_host *hosts = NULL;
	struct lkm_region rg;
	struct lkm_io io;
	bool there = false;
	int n;

	vmfs_volume_lkm_region(g->fs->vol, &g->fs->g, &rg);
	vmfs_volume_lkm_io(g->fs->vol, &io);
	n = lkm_scan(&io, &rg, &hosts, err);
	for (int i = 0; i < n; i++)
		there |= hosts[i].kind == LKM_HOST_CORRUPT || vuuid_equal(&hosts[i].hb.owner, owner);
	mem_free(hosts);
	return n < 0 ? n : !there;
}

static int check_lock(struct growth *g, int i, const struct lvm_dev *d, struct err *err)
{
	char text[VUUID_TEXT_LEN + 1];
	int gone = 1;

	g->held_by[i] = d->locked_by;
	if (!vuuid_is_zero(&d->locked_by) && !vuuid_equal(&d->locked_by, &g->owner))
		gone = owner_is_gone(g, &d->locked_by, err);
	if (gone)
		return gone < 0 ? gone : 0;
	vuuid_format(&d->locked_by, text);
	return err_set(err, ERR_LOCK_HELD, "%s: LVM metadata is locked by host %s",
		       bio_info(g->e[i].m.dev)->name, text);
}

static int load_old(struct growth *g, struct err *err)
{
	struct vmfs_volume *vol = g->fs->vol;
	int rc = 0;

	for (int i = 0; !rc && i < vmfs_volume_ndevs(vol); i++) {
		const struct vmfs_member *m = vmfs_volume_member(vol, i);
		struct vmfs_member now;

		if (m->direct)
			return err_set(err, ERR_UNSUPPORTED, "%s: a volume without an LVM can't grow",
				       bio_info(m->dev)->name);
		rc = refresh(g, i, &now, err);
		if (rc)
			break;
		/* how long the extent is, is what the head says: m */
		now.vol.logical_size = m->vol.logical_size;
		now.vol.num_pes = m->vol.num_pes;
		now.vol.last_pe = m->vol.last_pe;
		now.vol.num_devs = m->vol.num_devs;
		rc = lvm_edit_load(&g->e[i], &now, err);
		g->n = g->nold = i + 1;
		if (!rc)
			rc = check_lock(g, i, &now.lvm, err);
	}
	return rc;
}

/* ---- what it becomes ---- */

uint64_t grow_extent_off(const struct vmfs_grow_params *p, struct bio_dev *dev)
{
	struct bio_identity disk;

	bio_identify(dev, p->root, &disk);
	return p->bare || disk.partition ? 0 : 2048 * (uint64_t)bio_info(dev)->sector_size;
}

/* @found: what new extent @k holds, or NULL.  Not even force overwrites the volume itself. */
static int check_distinct(struct vmfs_volume *vol, const struct vmfs_grow_params *p, int k,
			  const struct vmfs_member *found, struct err *err)
{
	const char *name = bio_info(p->extents[k])->name;
	struct bio_identity disk, other;

	bio_identify(p->extents[k], p->root, &disk);
	for (int i = 0; i < k; i++) {
		bio_identify(p->extents[i], p->root, &other);
		if (disk_overlaps(&disk, &other))
			return err_set(err, ERR_INVALID, "%s and %s are the same disk; name each extent once",
				       bio_info(p->extents[i])->name, name);
	}
	for (int i = 0; i < vmfs_volume_ndevs(vol); i++) {
		const struct vmfs_member *m = vmfs_volume_member(vol, i);
		const bool has_its_header = found && vuuid_equal(&m->lvm.dev_id, &found->lvm.dev_id);

		bio_identify(m->dev, p->root, &other);
		if (!other.partition)
			other.partition = m->partition;
		if (disk_overlaps(&disk, &other) ||
		    (has_its_header && (!p->force || disk_compare(&disk, &other) != DISK_DIFFERENT)))
			return err_set(err, ERR_REFUSED, "%s is an extent of the volume already", name);
	}
	return 0;
}

/* Is there a volume already?  One that is left from a growth that was not finished may be overwritten. */
static int check_new(struct vmfs_fs *fs, const struct vmfs_grow_params *p, int k, struct err *err)
{
	struct vmfs_volume *vol = fs->vol;
	const struct bio_info *in = bio_info(p->extents[k]);
	struct vmfs_member m[1];
	bool has_volume;

	if (in->read_only)
		return err_set(err, ERR_READ_ONLY, "%s is open read-only", in->name);
	if (in->sector_size != vmfs_volume_sector(vol))
		return err_set(err, ERR_UNSUPPORTED, "%s has sectors of %u bytes, the volume %u", in->name,
			       in->sector_size, vmfs_volume_sector(vol));
	if (in->size_bytes < 2 * grow_extent_off(p, p->extents[k]))
		return err_set(err, ERR_INVALID, "%s: %llu bytes are too few for an extent", in->name,
			       (unsigned long long)in->size_bytes);
	has_volume = vmfs_member_find(p->extents[k], NULL, m, 1, NULL) > 0 && !vmfs_member_read(m, NULL);
	if (has_volume && !p->force && (m->direct || !vuuid_equal(&m->vol.uuid, &vmfs_volume_lvm_vol(vol, 0)->uuid)))
		return err_set(err, ERR_REFUSED, "%s holds a VMFS volume", in->name);
	return check_distinct(vol, p, k, has_volume ? m : NULL, err);
}

bool grow_has_extent(struct vmfs_volume *vol, const struct vmfs_grow_params *p, int k)
{
	struct vmfs_sighting found = {};

	if (vmfs_member_find(p->extents[k], NULL, &found.m, 1, NULL) < 1 || vmfs_member_read(&found.m, NULL))
		return false;
	bio_identify(p->extents[k], p->root, &found.id);
	return vmfs_has_extent(vol, &found, p->root);
}

int grow_check(struct vmfs_fs *fs, const struct vmfs_grow_params *p, struct err *err)
{
	int rc = 0;

	for (int i = 1; i < vmfs_volume_ndevs(fs->vol); i++)
		if (vmfs_volume_lvm_vol(fs->vol, i - 1)->last_pe >= vmfs_volume_lvm_vol(fs->vol, i)->first_pe)
			return err_set(err, ERR_UNSUPPORTED, "cannot expand the datastore: %s holds several "
				       "separate parts of it; expand it on ESXi",
				       bio_info(vmfs_volume_dev(fs->vol, i - 1))->name);
	for (int k = 0; k < p->nextents && !rc; k++)
		rc = check_new(fs, p, k, err);
	return rc;
}

static void load_new(struct growth *g, int k)
{
	const struct vmfs_member *head = &g->e[0].m;
	struct bio_dev *dev = g->p->extents[k];
	struct vmfs_member m = { .dev = dev, .off = grow_extent_off(g->p, dev) };
	struct bio_identity disk;

	m.partition = m.off ? 1 : 0;
	m.len = bio_info(dev)->size_bytes - m.off;
	if (m.partition)                /* up to disk sectors - 2048 */
		m.len -= 2047 * (uint64_t)bio_info(dev)->sector_size;
	m.lvm = head->lvm;
	m.lvm.total_bytes = m.len;
	m.lvm.num_volumes = 1;
	m.lvm.data_off = LVM_DATA_OFF;
	m.lvm.init_time_us = m.lvm.mod_time_us = g->now_us;
	m.lvm.num_pe_maps = 0;
	m.lvm.ext_off = 0;
	m.lvm.locked_by = g->owner;
	vuuid_generate((uint32_t)(g->now_us / 1000000), &m.lvm.dev_id);
	m.lvm.generation = LVM_FIRST_GENERATION;
	bio_identify(dev, g->p->root, &disk);
	disk_id_of_extent(&disk, (unsigned)g->n, &m.lvm.disk_id);
	m.vol = head->vol;
	m.vol.volume_id = 0;
	m.vol.state = 1;
	lvm_edit_new(&g->e[g->n++], &m);
}

static int resize(struct growth *g, int i, uint64_t first, uint64_t units, struct err *err)
{
	struct lvm_edit *e = &g->e[i];

	if (units > e->m.vol.num_pes || e->is_new || e->npe != e->m.lvm.num_pes)
		e->m.lvm.total_bytes = e->m.len;
	if (units > e->m.vol.num_pes && !e->is_new)
		e->m.lvm.generation++;
	return lvm_edit_resize(e, first, units, err);
}

/* A volume made shorter than a unit (an option of the formatter). */
static bool is_short(const struct growth *g)
{
	return g->e[0].m.vol.logical_size % LVM_PE_BYTES;
}

/* Only the last of the extents can become longer: each is one piece of the volume. */
static int plan(struct growth *g, struct err *err)
{
	const struct lvm_vol before = g->e[0].m.vol;
	uint64_t next = 0, entries = 0, bytes, generation = before.generation;
	int rc = 0;

	for (int i = 0; !rc && i < g->n; i++) {
		struct lvm_edit *e = &g->e[i];
		uint64_t have = e->is_new ? 0 : e->m.vol.num_pes, units = have;

		if (i >= g->nold - 1)
			units = max_u64(lvm_edit_room(e, MAX_UNITS - next), have);
		if (i >= g->nold && !units)
			return err_set(err, ERR_INVALID, "%s: %llu bytes are too few for an extent, or "
				       "the volume is as long as volumes can be",
				       bio_info(e->m.dev)->name, (unsigned long long)e->m.len);
		if (is_short(g) && i == 0 && !lvm_edit_room(e, 1)) {
			if (g->n > g->nold)
				return err_set(err, ERR_UNSUPPORTED, "the volume is shorter than an extent of 256 MiB: expand its device first");
			return 0;
		}
		rc = resize(g, i, next, units, err);
		next += units;
		entries += e->npe;
	}
	bytes = next * LVM_PE_BYTES;
	if (bytes != before.logical_size)
		generation = max_u64(generation + 1, entries + (uint64_t)g->n);
	for (int i = 0; !rc && i < g->n; i++) {
		struct lvm_vol *v = &g->e[i].m.vol;

		v->logical_size = bytes;
		v->num_devs = (uint32_t)g->n;
		v->generation = generation;
		g->e[i].m.lvm.locked_by = (struct vuuid){ 0 };
		g->e[i].m.lvm.locked_when_us = 0;
		rc = lvm_edit_differs(&g->e[i], err);
		g->differs[i] = rc > 0;
		rc = rc < 0 ? rc : 0;
	}
	return rc;
}

/* ---- writing ---- */

static int flush_all(struct growth *g, struct err *err)
{
	int rc = 0;

	for (int i = 0; !rc && i < g->n; i++)
		rc = bio_flush(g->e[i].m.dev, err);
	return rc;
}

static void set_lock(struct growth *g, bool locked)
{
	for (int i = 0; i < g->n; i++) {
		struct lvm_dev *d = &g->e[i].m.lvm;

		d->locked_by = locked ? g->owner : (struct vuuid){ 0 };
		d->locked_when_us = locked ? g->now_us : 0;
		if (g->differs[i])
			d->mod_time_us = g->e[i].m.vol.mod_time_us = g->now_us;
	}
}

static int write_new(struct growth *g, int i, struct err *err)
{
	const struct lvm_edit *e = &g->e[i];
	char name[LVM_SD_ENTRY_BYTES];
	struct bio_identity disk;
	int rc = lvm_edit_clear(e, err);

	bio_identify(e->m.dev, g->p->root, &disk);
	disk_id_name_extent(&disk, (unsigned)i, e->m.partition, name);
	if (!rc)
		rc = lvm_edit_write_tables(e, err);
	if (!rc)
		rc = lvm_edit_write_vol(e, err);
	if (!rc)
		rc = lvm_edit_write_name(&g->e[0], (uint32_t)i, name, err);
	if (!rc)
		rc = bio_flush(e->m.dev, err);
	if (!rc && e->m.partition)
		rc = bio_gpt_create(e->m.dev, VMFS_PARTITION_GUID, NULL, NULL, err);
	return rc ? rc : lvm_edit_write_dev(e, err);
}

/* Steps 1 to 3 */
static int write_devices(struct growth *g, struct err *err)
{
	int rc = 0;

	for (int i = 0; !rc && i < g->nold; i++)
		rc = lvm_edit_lock(&g->e[i], &g->held_by[i], err);
	for (int i = 0; !rc && i < g->nold; i++)
		rc = lvm_edit_write_tables(&g->e[i], err);
	for (int i = g->nold; !rc && i < g->n; i++)
		rc = write_new(g, i, err);
	if (!rc)
		rc = flush_all(g, err);
	for (int i = 0; !rc && i < g->nold; i++)
		rc = lvm_edit_write_dev(&g->e[i], err);
	return rc ? rc : flush_all(g, err);
}

/* Steps 4 to 6 */
static int write_volume(struct growth *g, struct err *err)
{
	int rc = 0;

	for (int i = g->nold - 1; !rc && i > 0; i--)
		rc = lvm_edit_write_vol(&g->e[i], err);
	if (!rc)
		rc = flush_all(g, err);
	if (!rc)
		rc = lvm_edit_write_vol(&g->e[0], err);
	if (!rc)
		rc = flush_all(g, err);
	set_lock(g, false);
	for (int i = 0; !rc && i < g->n; i++)
		rc = lvm_edit_write_dev(&g->e[i], err);
	return rc ? rc : flush_all(g, err);
}

int grow_lvm(struct vmfs_fs *fs, const struct vmfs_grow_params *params, bool *changed,
	     struct err *err)
{
	struct growth *g = mem_zalloc(sizeof(*g));
	int rc;

	*changed = false;
	if (!g)
		return err_set(err, ERR_NOMEM, "extents");
	g->fs = fs;
	g->p = params;
	g->now_us = clock_wall_us();
	lkm_owner(fs->host, &g->owner);
	rc = load_old(g, err);
	if (!rc && g->nold + params->nextents > (int)LVM_MAX_DEVS)
		rc = err_set(err, ERR_INVALID, "%d extents, a volume has at most %u",
			     g->nold + params->nextents, LVM_MAX_DEVS);
	for (int k = 0; !rc && k < params->nextents; k++)
		load_new(g, k);
	if (!rc)
		rc = plan(g, err);
	for (int i = 0; !rc && i < g->n; i++)
		*changed |= g->differs[i];
	if (!rc && *changed) {
		set_lock(g, true);
		rc = write_devices(g, err);
		if (!rc)
			rc = write_volume(g, err);
	}
	for (int i = 0; i < g->n; i++)
		lvm_edit_free(&g->e[i]);
	mem_free(g);
	if (rc)
		err_wrap(err, "LVM");
	return rc;
}

int grow_break_lock(struct vmfs_fs *fs, unsigned *broken, struct err *err)
{
	const struct vmfs_grow_params none = { .partition = false };
	struct growth *g = mem_zalloc(sizeof(*g));
	int rc;

	*broken = 0;
	if (!g)
		return err_set(err, ERR_NOMEM, "extents");
	g->fs = fs;
	g->p = &none;
	g->only_looks = true;
	rc = load_old(g, err);
	set_lock(g, false);
	for (int i = 0; !rc && i < g->n; i++) {
		if (vuuid_is_zero(&g->held_by[i]))
			continue;
		rc = lvm_edit_lock(&g->e[i], &g->held_by[i], err);
		*broken += !rc;
	}
	for (int i = 0; i < g->n; i++)
		lvm_edit_free(&g->e[i]);
	mem_free(g);
	return rc;
}
