/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Removes copies.  restic removes only whole snapshots, so one with copies that stay is first saved again with these
 * alone, which transfers no data.
 */
#include <stdlib.h>

#include "backup/offsite/offsite.h"

#define IDS_PER_CALL 1000u

/* The copies in one snapshot, and what becomes of it. */
struct contents {
	struct offsite_copy **copy;
	size_t n;
	enum { STAYS, SHRINKS, GOES } fate;
	bool has_incomplete;
};

struct removal {
	struct offsite *o;
	struct offsite_copies *all;
	struct offsite_copy **sorted;
	struct contents *snapshot;
	size_t n;
	struct err damage; /* of the first snapshot that could not shrink; errnum 0: none */
};

static bool is_unwanted(const struct offsite_copy *copy)
{
	return copy->selected || copy->incomplete;
}

/* Does the repository need this snapshot for @copy? */
static bool is_needed(const struct removal *m, const struct offsite_copy *copy)
{
	const struct offsite_copy *latest = offsite_copy_latest(*m->all, copy);

	return !is_unwanted(copy) && (latest == copy || latest->examined != OFFSITE_EXAMINED);
}

static void judge(const struct removal *m, struct contents *s)
{
	bool needed = false, unwanted = false;

	for (size_t i = 0; i < s->n; i++) {
		needed |= is_needed(m, s->copy[i]);
		unwanted |= is_unwanted(s->copy[i]);
		s->has_incomplete |= s->copy[i]->incomplete;
	}
	if (needed)
		s->fate = unwanted ? SHRINKS : STAYS;
	else
		s->fate = GOES;
}

/* A snapshot can leave its wanted copies to later ones, once those are known to have them completely. */
static int examine_successors(const struct removal *m, const struct contents *s)
{
	for (size_t i = 0; i < s->n; i++)
		if (!is_unwanted(s->copy[i]) && offsite_copy_latest(*m->all, s->copy[i]) == s->copy[i])
			return 0;
	for (size_t i = 0; i < s->n; i++) {
		struct offsite_copy *latest = offsite_copy_latest(*m->all, s->copy[i]);
		const int r = is_unwanted(s->copy[i]) ? 0 : offsite_examine(m->o, m->all, latest);

		if (offsite_is_fatal(r))
			return r;
	}
	return 0;
}

static int by_snapshot(const void *x, const void *y)
{
	const struct offsite_copy *a = *(struct offsite_copy *const *)x, *b = *(struct offsite_copy *const *)y;

	return strcmp(a->snapshot.id, b->snapshot.id);
}

static int plan(struct removal *m)
{
	int r = 0;

	for (size_t i = 0; i < m->all->n; i++)
		m->sorted[i] = &m->all->copy[i];
	qsort(m->sorted, m->all->n, sizeof(*m->sorted), by_snapshot);
	for (size_t i = 0; i < m->all->n; i++) {
		if (!i || by_snapshot(&m->sorted[i - 1], &m->sorted[i]))
			m->snapshot[m->n++].copy = &m->sorted[i];
		m->snapshot[m->n - 1].n++;
	}
	for (struct contents *s = m->snapshot; s < m->snapshot + m->n && !r; s++)
		r = examine_successors(m, s);
	for (struct contents *s = m->snapshot; s < m->snapshot + m->n; s++)
		judge(m, s);
	return r;
}

static int forget(struct offsite *o, const json_t *ids)
{
	int r = 0;

	for (size_t i = 0; i < json_array_size(ids) && !r;) {
		json_t *args = json_pack("[s]", "forget");

		for (size_t k = 0; k < IDS_PER_CALL && i < json_array_size(ids); k++)
			json_array_append(args, json_array_get(ids, i++));
		r = offsite_restic(o, (struct offsite_command){ .phase = "remove", .args = args });
		if (!r && offsite_restic_said(o, "unable to remove"))
			r = err_set(o->c->err, ERR_CHILD, "the server of \"%s\" has refused to remove copies", o->name);
	}
	if (r && offsite_restic_said(o, "unable to remove"))
		err_wrap(o->c->err, "if the server is append-only, remove copies there and set no retention here");
	return r;
}

/* Adds the snapshot to @obsolete once another has its wanted copies.  A damaged one does not hold up the others. */
static int shrink(struct removal *m, const struct contents *s, json_t *obsolete)
{
	const struct offsite_snapshot original = s->copy[0]->snapshot;
	struct offsite_saving saving = { .phase = "remove", .snapshot = original, .parent = original.id };
	struct err *err = m->o->c->err;
	int r = offsite_examine(m->o, m->all, s->copy[0]);

	if (offsite_is_fatal(r))
		return r;
	for (size_t i = 0; i < s->n; i++)
		if (!is_unwanted(s->copy[i]))
			saving.entry[saving.n++].copy = s->copy[i];
	r = saving.n ? offsite_save(m->o, &saving) : 0;
	if (!r)
		json_array_append_new(obsolete, json_string(original.id));
	if (r != -ESTALE)
		return r;
	err_wrap(err, "the copies in snapshot %.*s stay until you delete copy %.*s of %s, which is damaged",
		 OFFSITE_SHORT_ID, original.id, OFFSITE_SHORT_ID, saving.culprit->copy->id, saving.culprit->copy->vm);
	if (!m->damage.errnum)
		m->damage = *err;
	return 0;
}

/* Whole snapshots go first, so that an append-only server does not collect smaller ones. */
static int remove_from(struct removal *m, bool with_incomplete)
{
	json_auto_t *whole = json_array(), *obsolete = json_array();
	int r;

	for (const struct contents *s = m->snapshot; s < m->snapshot + m->n; s++)
		if (s->fate == GOES && s->has_incomplete == with_incomplete)
			json_array_append_new(whole, json_string(s->copy[0]->snapshot.id));
	r = forget(m->o, whole);
	for (const struct contents *s = m->snapshot; s < m->snapshot + m->n && !r; s++)
		if (s->fate == SHRINKS && s->has_incomplete == with_incomplete)
			r = shrink(m, s, obsolete);
	return r ? r : forget(m->o, obsolete);
}

static int reclaim(struct offsite *o, uint64_t removed, uint64_t repack_bytes)
{
	json_t *args = json_pack("[s, s, o]", "prune", "--max-unused=20%",
				 json_sprintf("--max-repack-size=%" PRIu64, repack_bytes));
	const int r = offsite_restic(o, (struct offsite_command){ .phase = "reclaim space", .args = args });

	if (r)
		err_wrap(o->c->err,
			 "%" PRIu64 " copies were removed, but their space stays in use until the next removal",
			 removed);
	return r;
}

/* Incomplete copies go first, because only the copies after them tell what they are. */
int offsite_remove_selected(struct offsite *o, struct offsite_copies *all, uint64_t repack_bytes)
{
	MEM_AUTO struct offsite_copy **sorted = mem_calloc(all->n + 1, sizeof(*sorted));
	MEM_AUTO struct contents *snapshots = mem_calloc(all->n + 1, sizeof(*snapshots));
	struct removal m = { .o = o, .all = all, .sorted = sorted, .snapshot = snapshots };
	json_auto_t *ids = json_object();
	int r;

	for (size_t i = 0; i < all->n; i++)
		if (all->copy[i].selected)
			js_bool(ids, all->copy[i].id, true);
	if (!json_object_size(ids))
		return 0;
	r = sorted && snapshots ? plan(&m) : err_set(o->c->err, ERR_NOMEM, "the list of copies");
	if (!r)
		r = remove_from(&m, true);
	if (!r && !m.damage.errnum)
		r = remove_from(&m, false);
	if (r)
		return r;
	if (m.damage.errnum) {
		*o->c->err = m.damage;
		return -m.damage.errnum;
	}
	js_u64(o->c->result, "removed", json_object_size(ids));
	return reclaim(o, json_object_size(ids), repack_bytes);
}

static int work_delete(struct vm_call *c)
{
	OFFSITE_AUTO struct offsite o = { 0 };
	OFFSITE_COPIES_AUTO struct offsite_copies all = { 0 };
	int r = offsite_open(c, &o);

	js_u64(c->result, "removed", 0);
	if (!r)
		r = offsite_copies_load(&o, &all);
	if (!r)
		r = offsite_copies_select(&o, &all, json_object_get(c->args, "ids"));
	if (!r)
		r = offsite_remove_selected(&o, &all, GIB);
	return r;
}

static int op_delete(struct vm_call *c)
{
	CODEC_AUTO struct offsite_repository repository = { 0 };
	int r = offsite_repository_find(c, js_string(c->args, "name"), &repository);

	if (!r)
		r = backup_refuse_in_rehearsal(c);
	if (r)
		return r;
	return offsite_work(c, "worker.offsite-delete", &repository, NULL,
			    json_pack("{s:O}", "ids", json_object_get(c->args, "ids")));
}

static const struct vm_op operations[] = {
	{ .name = "backup.offsite.delete",
	  .summary = "delete copies from an off-site repository",
	  .args = VM_ARGS(OFFSITE_NAME_ARG, { "ids", VM_ARG_NAMES, VM_ARG_MAIN, "ID...", NULL }),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .output = "Removed=removed",
	  .run = op_delete },
	{ .name = "worker.offsite-delete",
	  .args = VM_ARGS(BACKUP_JOB_ARG, VM_ARG("ids", VM_ARG_NAMES, VM_ARG_REQUIRED)),
	  .flags = VM_OP_CHANGES | VM_OP_UNRECORDED,
	  .run = work_delete },
};
VM_REGISTER(operations)
