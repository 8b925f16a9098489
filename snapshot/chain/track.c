/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Change tracking of disks: on, off, questions. */
#include <stdio.h>
#include <string.h>

#include "common/checked.h"
#include "common/le.h"
#include "common/mem.h"
#include "common/number.h"
#include "snapshot/chain/io/ctk.h"
#include "snapshot/chain/live/live.h"

static int switch_on(struct snap_store *s, struct link *l, struct err *err)
{
	MEM_AUTO char *path = ctk_name(l->path);
	int r = path ? 0 : err_set(err, ERR_NOMEM, "%s", l->path);

	if (!r) {                       /* of an interrupted try, or one that is not ours */
		r = s->ops->unlink(s, path, err);
		r = r == -ENOENT ? 0 : r;
	}
	if (!r)
		r = ctk_make(s, path, &l->desc, NULL, NULL, err);
	if (!r)
		r = vmdk_desc_set(&l->desc, "version", "3", err);
	if (!r)
		r = vmdk_desc_set(&l->desc, "changeTrackPath", path_basename(path), err);
	if (!r)
		r = link_write_desc(l, err);
	if (!r)
		r = ctk_restamp(s, l->path, &l->desc, l->embedded, err);
	return r;
}

static int switch_off(struct snap_store *s, struct link *l, struct err *err)
{
	MEM_AUTO char *path = ctk_file(s, l);
	int r = ctk_close(l->ctk, true, err);

	l->ctk = NULL;
	if (!r)
		r = vmdk_desc_set(&l->desc, "changeTrackPath", NULL, err);
	if (!r)
		r = vmdk_desc_set(&l->desc, "version", "1", err);
	if (!r)
		r = link_write_desc(l, err);
	if (!r && path) {
		r = s->ops->unlink(s, path, err);
		r = r == -ENOENT ? 0 : r;
	}
	return r;
}

int track_switch(struct snap_store *s, struct link *l, bool on, struct err *err)
{
	if (on && l->desc.type == VMDK_T_RDMP)
		return err_set(err, ERR_REFUSED, "%s: a physical-mode raw device mapping does not support CBT", l->path);
	if (on && !l->ctk)
		return switch_on(s, l, err);
	return !on && (l->ctk || l->desc.version == 3) ? switch_off(s, l, err) : 0;
}

void track_inherit(struct link *parent, const struct link *child)
{
	if (child->ctk && !parent->ctk && !switch_on(parent->store, parent, NULL))
		(void)ctk_open(parent, NULL);
}

int snap_track(struct snap_store *s, const char *path, bool on, struct err *err)
{
	struct link *l;
	int r = no_children(s, path, NULL, err), c;

	if (!r)
		r = link_open(s, path, LINK_WRITE, &l, err);
	if (r)
		return r;
	r = track_switch(s, l, on, err);
	c = link_close(l, r ? NULL : err);
	return r ? r : c;
}

/* Turns a link's id into that of the chain, and back.  Under mtx. */
static void apply_salts(struct snap_disk *d, struct ctk_id *id)
{
	uint32_t sum = 0;

	for (unsigned i = 0; i < d->n; i++)
		sum += ctk_salt(d->link[i]);
	le32_put(id->uuid, le32_at(id->uuid) ^ sum);
}

int snap_change_id(struct snap_disk *d, char text[SNAP_CHANGE_ID], struct err *err)
{
	struct link *top = disk_top(d);
	struct ctk_id id;
	size_t n = 0;
	bool named;
	int r = 0;

	if (!top->ctk)
		return err_set(err, ERR_NOT_FOUND, "%s: CBT is off; enable it with 'vdisk track on'", top->path);
	if (d->write)                   /* what comes later has another number */
		live_stop(d);
	pthread_mutex_lock(d->mtx);
	if (d->write) {
		ctk_preload(top->ctk);
		r = link_flush(top, err);
	}
	if (!r && d->write)
		r = ctk_next(top->ctk, err);
	named = ctk_id(top->ctk, &id);
	apply_salts(d, &id);
	pthread_mutex_unlock(d->mtx);
	if (d->write)
		live_go(d, 0, NULL);
	if (!r && !named)
		r = err_set(err, ERR_NOT_FOUND, "%s: has no change id after an unclean shutdown; take a "
			    "snapshot to get one", top->path);
	for (unsigned i = 0; i < 16; i++)
		n += (size_t)snprintf(text + n, SNAP_CHANGE_ID - n, "%02x%s", id.uuid[i],
				      i == 15 ? "/" : i == 7 ? "-" : " ");
	snprintf(text + n, SNAP_CHANGE_ID - n, "%u", id.seq);
	return r;
}

static bool parse_id(const char *text, struct ctk_id *id)
{
	uint64_t seq;
	unsigned v;
	int n;

	for (unsigned i = 0; i < 16; i++) {
		if (sscanf(text, "%2x%n", &v, &n) != 1 || n != 2)
			return false;
		id->uuid[i] = (uint8_t)v;
		text += 2;
		if (*text != (i == 15 ? '/' : i == 7 ? '-' : ' '))
			return false;
		text++;
	}
	if (!number_parse(text, 0, UINT32_MAX, &seq))
		return false;
	id->seq = (uint32_t)seq;
	return true;
}

/* The links from @from to the top have what came after the id; the lowest one also what came before. */
static int find_since(struct snap_disk *d, const struct ctk_id *id, unsigned *from, struct err *err)
{
	for (unsigned i = d->n; i-- > 0;) {
		struct ctk_id now;

		/* CBT was enabled above a snapshot, so no older ID is valid. */
		if (!d->link[i]->ctk && disk_top(d)->ctk)
			break;
		if (!d->link[i]->ctk)
			return err_set(err, ERR_NOT_FOUND, "%s: CBT is off; enable it with 'vdisk track on'",
				       d->link[i]->path);
		ctk_id(d->link[i]->ctk, &now);
		if (ctk_knows(d->link[i]->ctk, id->uuid)) {
			*from = i;
			return id->seq <= now.seq ? 0 :
			       err_set(err, ERR_STALE, "change id %u is newer than %s, which is at %u; take a full backup", id->seq,
				       d->link[i]->path, now.seq);
		}
	}
	return err_set(err, ERR_STALE, "the change id does not belong to %s, or CBT was reset, or the disk was "
		       "modified outside CBT; take a full backup", disk_top(d)->path);
}

static int in_use(struct snap_disk *d, uint64_t off, uint64_t *len, bool *changed, struct err *err)
{
	struct snap_run run;
	int r = snap_disk_map(d, off, *len, &run, err);

	if (!r) {
		*len = run.len;
		*changed = run.kind == SNAP_K_DATA;
	}
	return r;
}

int track_changed(struct snap_disk *d, const char *text, uint64_t off, uint64_t *len, bool *changed, bool *trusted,
		  struct err *err)
{
	uint64_t sector = off / VMDK_SECTOR, n;
	struct ctk_id id;
	unsigned from = 0;
	int r = 0;

	*trusted = true;
	if (off % VMDK_SECTOR || !*len || !range_ok(off, *len, snap_disk_bytes(d)))
		return err_set(err, ERR_RANGE, "changes at %llu", (unsigned long long)off);
	if (strcmp(text, "*") == 0)
		return in_use(d, off, len, changed, err);
	if (!parse_id(text, &id))
		return err_set(err, ERR_INVALID, "'%.60s' is not a valid change id", text);
	n = div_up(*len, VMDK_SECTOR);
	*changed = false;
	pthread_rwlock_rdlock(&d->swap);
	pthread_mutex_lock(d->mtx);
	apply_salts(d, &id);
	r = find_since(d, &id, &from, err);
	if (!r)
		r = ctk_trusts(d->link[from]->ctk, id.seq, trusted, err);
	for (unsigned i = d->n; i-- > from && !r && !*changed;) {
		uint64_t m = n;

		r = ctk_changed(d->link[i]->ctk, sector, i == from ? id.seq : 0, &m, changed, err);
		n = min_u64(n, m);
	}
	pthread_mutex_unlock(d->mtx);
	pthread_rwlock_unlock(&d->swap);
	*len = min_u64(*len, n * VMDK_SECTOR);
	return r;
}

int snap_changed(struct snap_disk *d, const char *text, uint64_t off, uint64_t *len, bool *changed,
		 struct err *err)
{
	bool trusted;
	const int r = track_changed(d, text, off, len, changed, &trusted, err);

	if (r || trusted)
		return r;
	return err_set(err, ERR_STALE, "cannot list the changes of %s: a CBT reset by an earlier release may hide some; "
		       "take a full backup", disk_top(d)->path);
}
