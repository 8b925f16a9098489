/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A disk in use moves: links that don't change are copied, the top is copied while requests write to both
 * sides.  The source is what counts until who names the disk has been told; then its top's descriptor goes, so
 * that nobody takes it for the disk any more, then all else.
 *
 * A linked clone leaves its parent behind: its lowest own link becomes a base disk that also has the parent's data.
 */
#include "snapshot/chain/live/job.h"

#include <stdio.h>
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/chain/copy/layer.h"
#include "snapshot/chain/io/ctk.h"

/*
 * ---- the marker of what is incomplete ----
 *
 * Who moves a disk somewhere holds "BASE.vmdk.move" there, which has the new disk's name in SCSI and the names of its
 * links.  One that nobody holds is of a move that was interrupted.
 */

#define MARKER_MAX (SNAP_MAX_LINKS * 256u)

char *move_marker(const char *base)
{
	return str_fmt("%s.move", base);
}

static int drop_marker(struct snap_job *j, struct err *err)
{
	MEM_AUTO char *name = NULL;
	int r;

	if (!j->marker)
		return 0;
	name = move_marker(j->made[0]);
	r = name ? j->to_store->ops->unlink(j->to_store, name, err) : err_set(err, ERR_NOMEM, "move");
	if (r && r != -ENOENT)
		return r;
	sf_close(j->marker);
	j->marker = NULL;
	return ss_sync_dir_of(j->to_store, j->made[0], err);
}

static int take_marker(struct snap_job *j, const char *name, struct err *err)
{
	int r = sf_open(j->to_store, name, SNAP_WRITE, &j->marker, err);

	if (r == -ENOENT)
		r = sf_open(j->to_store, name, SNAP_WRITE | SNAP_CREATE, &j->marker, err);
	return r == -EBUSY || r == -EEXIST ? err_set(err, ERR_BUSY, "%s: a disk of that name is being moved there",
						     j->made[0]) : r;
}

/* Nothing is made before it is durable. */
static int write_marker(struct snap_job *j, struct err *err)
{
	char text[MARKER_MAX];
	size_t len = (size_t)snprintf(text, sizeof(text), "%s\n", j->uuid);
	int r;

	for (unsigned i = 0; i < j->nmade; i++) {
		int n = snprintf(text + len, sizeof(text) - len, "%s\n", path_basename(j->made[i]));

		if (n < 0 || (size_t)n >= sizeof(text) - len)
			return err_set(err, ERR_NAME_TOO_LONG, "%s", j->made[i]);
		len += (size_t)n;
	}
	r = sf_write(j->marker, text, len, 0, err);
	if (!r)
		r = sf_flush(j->marker, err);
	return r ? r : ss_sync_dir_of(j->to_store, j->made[0], err);
}

/* Is the disk that's there the one that the marker tells of?  Another one may have been made since. */
static bool is_left(struct snap_store *s, const char *base, const char *uuid)
{
	struct vmdk_desc d;
	const char *has;
	bool embedded, is;

	if (desc_load(s, base, &d, &embedded, NULL))
		return false;
	has = vmdk_desc_get(&d, "ddb.uuid");
	is = has && strcmp(has, uuid) == 0;
	vmdk_desc_fini(&d);
	return is;
}

/* What a move has left that was interrupted, perhaps of the same disk when it had other links: the top first. */
static int remove_left(struct snap_store *s, const char *base, struct snap_file *marker, struct err *err)
{
	char text[MARKER_MAX + 1];
	uint64_t size;
	size_t len, first;
	int r = sf_size(marker, &size, err);

	len = size <= MARKER_MAX ? (size_t)size : 0;
	if (!r)
		r = sf_read(marker, text, len, 0, err);
	text[len] = '\0';
	/* not whole: so nothing had been made */
	if (!r && len && strlen(text) == len && text[len - 1] == '\n') {
		first = strcspn(text, "\n") + 1;
		text[first - 1] = '\0';
		while (!r && len > first && is_left(s, base, text)) {
			MEM_AUTO char *path = NULL;

			text[--len] = '\0';
			while (len > first && text[len - 1] != '\n')
				len--;
			if (!text[len] || strchr(text + len, '/'))
				return err_set(err, ERR_CORRUPT, "%s.move: '%.60s' is not a valid disk name", base, text + len);
			path = snap_resolve(s, base, text + len);
			r = path ? remove_begun(s, path, err) : err_set(err, ERR_NOMEM, "move");
		}
	}
	return r ? r : sf_truncate(marker, 0, err);
}

int move_check(struct snap_store *s, const struct link *base, struct err *err)
{
	MEM_AUTO char *name = move_marker(base->path), *text = NULL;
	const char *uuid = vmdk_desc_get(&base->desc, "ddb.uuid");
	size_t len;

	if (!name)
		return err_set(err, ERR_NOMEM, "%s", base->path);
	/* One that is held is of who is making the disk, and knows. */
	if (!uuid || ss_read_file(s, name, MARKER_MAX, &text, &len, NULL))
		return 0;
	len = strcspn(text, "\n");
	return strlen(uuid) != len || strncmp(text, uuid, len) != 0 ? 0 :
	       err_set(err, ERR_REFUSED, "%s is an incomplete copy from an interrupted move; vdisk delete removes it",
		       base->path);
}

int move_delete(struct snap_store *s, const char *base, struct err *err)
{
	MEM_AUTO char *name = move_marker(base);
	struct snap_file *f;
	int r = name ? sf_open(s, name, SNAP_WRITE, &f, err) : err_set(err, ERR_NOMEM, "%s", base);

	if (r == -EBUSY)
		return err_set(err, ERR_BUSY, "%s is being moved there", base);
	if (r)
		return r == -ENOENT ? 0 : r;
	r = remove_left(s, base, f, err);
	if (!r)
		r = s->ops->unlink(s, name, err);
	sf_close(f);
	if (!r)
		r = ss_sync_dir_of(s, base, err);
	return r ? r : !ss_exists(s, base);
}

/* Names that are free, and a marker that says that what gets them is incomplete. */
static int make_room(struct snap_job *j, struct err *err)
{
	MEM_AUTO char *name = move_marker(j->made[0]);
	int r = name ? take_marker(j, name, err) : err_set(err, ERR_NOMEM, "move");

	if (!r)
		r = remove_left(j->to_store, j->made[0], j->marker, err);
	for (unsigned i = 0; i < j->nmade && !r; i++)
		r = name_is_free(j->to_store, j->made[i], err);
	return r ? r : write_marker(j, err);
}

/* ---- making the links ---- */

static enum snap_format format_of(const struct link *l)
{
	switch (l->desc.type) {
	case VMDK_T_MONO_SPARSE: return SNAP_F_MONO_SPARSE;
	case VMDK_T_MONO_FLAT: return SNAP_F_MONO_FLAT;
	case VMDK_T_2GB_SPARSE: return SNAP_F_2GB_SPARSE;
	case VMDK_T_2GB_FLAT: return SNAP_F_2GB_FLAT;
	case VMDK_T_VMFS_SPARSE: return SNAP_F_COWD;
	case VMDK_T_SESPARSE: return SNAP_F_SESPARSE;
	default: break;
	}
	if (l->desc.thin)
		return SNAP_F_THIN;
	return provision_of(l) == SNAP_F_EAGERZEROEDTHICK ? SNAP_F_EAGERZEROEDTHICK : SNAP_F_ZEROEDTHICK;
}

/* The disk stays the same for its machine: its own name in SCSI goes with it. */
static int choose_uuid(struct snap_job *j, struct err *err)
{
	const char *uuid = NULL;
	uint8_t random[16];
	int r = 0;

	for (unsigned i = j->first + 1; !uuid && i-- > 0;)
		uuid = vmdk_desc_get(&j->d->link[i]->desc, "ddb.uuid");
	if (uuid && strlen(uuid) < sizeof(j->uuid) && !strchr(uuid, '\n')) {
		strcpy(j->uuid, uuid);
	} else {
		r = snap_random(random, sizeof(random), err);
		vmdk_uuid_text(random, j->uuid);
	}
	return r;
}

static int make_base(struct snap_job *j, const struct progress *progress, struct err *err)
{
	const struct link *l = j->d->link[0];
	const struct snap_create_params cp = { .bytes = j->d->link[j->first]->desc.sectors * VMDK_SECTOR,
					       .format = format_of(l),
					       .adapter = vmdk_desc_get(&l->desc, "ddb.adapterType"),
					       .progress = progress, .claimed = true,
					       .uuid = j->uuid, .sector_size = disk_desc_get(j->d, SNAP_KEY_SECTOR_SIZE) };
	int r = snap_disk_create(j->to_store, j->made[0], &cp, err);

	j->nours = !r;
	return r || !disk_top(j->d)->ctk ? r : snap_track(j->to_store, j->made[0], true, err);
}

static int make_link(struct snap_job *j, unsigned i, const struct progress *progress, struct err *err)
{
	const struct link *l = j->d->link[j->first + i];
	struct snap_snapshot_params p = { 0 };
	struct link *pl;
	int r;

	if (i == 0)
		return make_base(j, progress, err);
	r = link_open(j->to_store, j->made[i - 1], 0, &pl, err);
	if (r)
		return r;
	p.format = format_of(l);
	r = snap_make_child(j->to_store, j->made[i - 1], pl, j->made[i], l->desc.sectors, &p, err);
	(void)link_close(pl, NULL);
	j->nours += !r;
	return r;
}

/* Saved memory knows a disk by its content ID. */
static int keep_content_id(struct snap_disk *to, const struct link *from, struct err *err)
{
	const int r = vmdk_desc_copy_content_id(&disk_top(to)->desc, &from->desc, err);

	snap_disk_keep_id(to);
	return r ? r : link_write_desc(disk_top(to), err);
}

/* Opens the new link @i, and a view of what goes into it.  Copying is no change of the disk, so it sets no marks. */
static int open_pair(struct snap_job *j, unsigned i, struct snap_disk **from, struct snap_disk **to, struct err *err)
{
	int r = i ? disk_view(j->d, j->first + i, 1, false, from, err) : disk_view(j->d, 0, j->first + 1, false, from, err);

	if (!r)
		r = snap_disk_open(j->to_store, j->made[i], SNAP_OPEN_WRITE, to, err);
	if (r)
		return r;
	(*from)->uncached = i + 1 == j->nmade;
	(*to)->quiet = true;
	return keep_content_id(*to, j->d->link[j->first + i], err);
}

/* The change IDs stay valid, because the new chain has the same IDs, marks and sum of salts. */
static int carry_tracking(struct snap_job *j, const struct snap_disk *from, struct snap_disk *to, struct err *err)
{
	struct ctk *ctk = disk_top(to)->ctk;
	uint32_t salt = 0;
	int r;

	if (!ctk)
		return 0;
	pthread_mutex_lock(j->d->mtx);
	for (unsigned i = 0; i < from->n; i++)
		salt += ctk_salt(from->link[i]);
	r = ctk_carry(ctk, disk_top(from)->ctk, salt, err);
	pthread_mutex_unlock(j->d->mtx);
	return r ? r : ctk_next(ctk, err);
}

/* Fills the new link @i, which is not the top. */
static int copy_frozen(struct snap_job *j, unsigned i, const struct progress *progress, struct err *err)
{
	struct layer_copy copy = { .mode = i ? LAYER_OVERLAY : LAYER_DATA_ONLY, .data_bytes = &j->copied,
				   .progress = progress, .what = "copy" };
	int r = open_pair(j, i, &copy.from, &copy.to, err), e;

	if (!r)
		r = layer_copy_all(&copy, err);
	if (!r)
		r = carry_tracking(j, copy.from, copy.to, err);
	e = snap_disk_close(copy.to, r ? NULL : err);
	(void)snap_disk_close(copy.from, NULL);
	r = r ? r : e;
	return r ? r : fold_spoil_copy(j->to_store, j->made[i], &j->d->link[j->first + i]->desc, err);
}

/* Finds the lowest link in the top's directory.  If that is named as a snapshot of its parent, its VM may need both. */
static int find_first(const struct snap_disk *d, unsigned *first, struct err *err)
{
	unsigned i = d->n - 1;

	while (i && live_one_dir(d, i - 1, 2))
		i--;
	*first = i;
	if (!i || !is_numbered(d->link[i]->path, d->link[i - 1]->path))
		return 0;
	return err_set(err, ERR_UNSUPPORTED, "%s: cannot move a chain that spans several directories; clone it",
		       disk_top(d)->path);
}

int snap_move_check(struct snap_store *s, const char *path, bool served, struct err *err)
{
	struct snap_disk *d;
	unsigned first;
	int r = snap_disk_open(s, path, SNAP_OPEN_DESCRIPTORS, &d, err);

	if (r)
		return r;
	r = find_first(d, &first, err);
	(void)snap_disk_close(d, NULL);
	return r || served ? r : link_check_unused(s, path, err);
}

static int make_names(struct snap_job *j, const char *dir, struct err *err)
{
	struct snap_disk *d = j->d;
	int r = find_first(d, &j->first, err);

	if (r)
		return r;
	r = j->first ? 0 : link_check_surplus(d->link[0], UINT64_MAX, err);
	if (r) {
		err_wrap(err, "a move would lose the data behind the disk; extend the disk first");
		return r;
	}
	j->made = mem_calloc(d->n, sizeof(*j->made));
	for (unsigned i = 0; j->made && j->first + i < d->n; i++) {
		const char *base = path_basename(d->link[j->first + i]->path);

		j->made[i] = str_fmt("%s%s%s", dir, strcmp(dir, "/") ? "/" : "", base);
		if (!j->made[i])
			return err_set(err, ERR_NOMEM, "move");
		j->nmade++;
		for (unsigned k = 0; k < i; k++)
			if (strcmp(j->made[k], j->made[i]) == 0)
				return err_set(err, ERR_UNSUPPORTED, "cannot move the chain: two of its disks "
					       "are named %s", base);
	}
	return j->made ? 0 : err_set(err, ERR_NOMEM, "move");
}

static int prepare(struct snap_job *j, const struct progress *progress, struct err *err)
{
	struct snap_disk *d = j->d;
	int r = live_settle(d, err);    /* requests don't change the descriptors any more that are read here */

	if (!r)
		r = snap_disk_verify(d, progress, err);
	if (!r)
		r = choose_uuid(j, err);
	if (!r)
		r = make_room(j, err);
	for (unsigned i = 0; i < j->nmade && !r; i++) {
		r = make_link(j, i, progress, err);
		if (!r && i + 1 < j->nmade)
			r = copy_frozen(j, i, progress, err);
	}
	return r ? r : open_pair(j, j->nmade - 1, &j->from, &j->to, err);
}

int snap_move_begin(struct snap_disk *d, struct snap_store *to, const char *dir,
		    const struct progress *progress, struct snap_job **out, struct err *err)
{
	struct snap_job *j;
	int r = job_new(d, &j, err);

	if (r)
		return r;
	j->to_store = to;
	r = make_names(j, dir, err);
	j->fresh = j->nmade == 1;
	if (!r)
		r = job_attach(j, err);
	if (r) {
		job_free(j);
		return r;
	}
	r = prepare(j, progress, err);
	if (r) {
		snap_job_abort(j);
		return r;
	}
	live_stop(d);
	j->mirror = true;
	live_go(d, 0, NULL);
	*out = j;
	return 0;
}

/* ---- the end ---- */

struct old { char *path; struct vmdk_desc desc; bool embedded; };

static void forget(struct old *old, unsigned n)
{
	for (unsigned i = 0; i < n; i++) {
		mem_free(old[i].path);
		vmdk_desc_fini(&old[i].desc);
	}
	mem_free(old);
}

static struct old *remember(const struct snap_disk *d, struct err *err)
{
	struct old *old = mem_calloc(d->n, sizeof(*old));

	for (unsigned i = 0; old && i < d->n; i++) {
		old[i].path = mem_strdup(d->link[i]->path);
		old[i].embedded = d->link[i]->embedded;
		if (!old[i].path || vmdk_desc_copy(&d->link[i]->desc, &old[i].desc, err)) {
			forget(old, i + 1);
			return NULL;
		}
	}
	return old;
}

/* From here on the new disk is what counts; swap is held.  @top_gone: the removal of the old top has begun. */
static int commit(struct snap_job *j, const char *top, const struct snap_fold_moved *moved, bool *top_gone,
		  struct err *err)
{
	struct snap_disk *d = j->d;
	int r = snap_disk_flush(j->to, err);

	if (!r)
		r = carry_tracking(j, j->from, j->to, err);
	if (!r)
		r = drop_marker(j, err);
	if (!r)
		r = live_tell(moved, j->made[j->nmade - 1], err);
	if (r)
		return r;
	r = remove_begin(d->store, top, err);
	*top_gone = !r;
	if (r && !live_tell(moved, top, NULL))
		return r;
	/* there is no way back; should the old one stay or come again, nobody names it */
	(void)ss_sync_dir_of(d->store, top, NULL);
	return 0;
}

static void take_over(struct snap_job *j)
{
	struct snap_disk *d = j->d, *to = j->to;

	(void)snap_disk_close(j->from, NULL);
	for (unsigned i = d->n; i-- > 0;)
		(void)link_close(d->link[i], NULL);     /* nobody needs them any more */
	memcpy(d->link, to->link, sizeof(d->link));
	d->n = to->n;
	to->n = 0;
	(void)snap_disk_close(to, NULL);
	d->store = j->to_store;
	d->job = NULL;
	map_init(d);
	atomic_store(&d->committed, atomic_load(&d->changes));
	j->ended = true;
	j->from = j->to = NULL;
}

int move_end(struct snap_job *j, const struct snap_fold_moved *moved, uint64_t *paused_ns, struct err *err)
{
	struct snap_disk *d = j->d;
	struct snap_store *from = d->store;
	const unsigned n = d->n, first = j->first;
	struct old *old = remember(d, err);
	bool top_gone = false;
	uint64_t t;
	int r = old ? snap_disk_flush(j->to, err) : -ENOMEM;

	/* Only the marks that change from now on are written during the pause. */
	if (!r) {
		ctk_seal(disk_top(j->to));
		r = carry_tracking(j, j->from, j->to, err);
	}
	t = live_now_ns();
	live_stop(d);
	if (!r)
		r = job_failure(j, err);        /* of requests since it was asked last */
	if (!r)
		r = commit(j, old[n - 1].path, moved, &top_gone, err);
	if (!r)
		take_over(j);
	live_go(d, t, paused_ns);
	if (!r)
		r = names_recover(from, old[n - 1].path, err);
	if (!r)
		r = ss_sync_dir_of(from, old[n - 1].path, err);
	if (!r)
		r = clones_find(from, old[first].path, err);
	/* Another disk may already have taken the name of a top that is gone. */
	for (unsigned i = top_gone ? n - 1 : n; i-- > first && !r;) {
		r = no_children(from, old[i].path, NULL, err);
		if (r == -EPERM) {              /* others live on it: it stays, and so does what is below */
			r = 0;
			break;
		}
		if (!r)
			r = remove_link(from, old[i].path, &old[i].desc, old[i].embedded, err);
		if (r == -EBUSY) {              /* likewise, in another directory */
			r = 0;
			break;
		}
	}
	if (!r && first && !ss_exists(from, old[first].path))
		(void)clones_forget(from, old[first - 1].path, old[first].path, NULL);
	if (old)
		forget(old, n);
	return r;
}

void move_abort(struct snap_job *j)
{
	int r = 0;

	(void)snap_disk_close(j->from, NULL);
	(void)snap_disk_close(j->to, NULL);
	if (j->marker)                  /* also a link that is there, though making it has failed */
		r = remove_left(j->to_store, j->made[0], j->marker, NULL);
	/* what was there before isn't ours */
	for (unsigned i = j->nours; i-- > 0 && !r;)
		r = remove_begun(j->to_store, j->made[i], NULL);
	if (!r)
		(void)drop_marker(j, NULL);
	sf_close(j->marker);
	j->marker = NULL;
}
