/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What changing disks in use shares. */
#ifndef LUNETTE_SNAPSHOT_LIVE_H
#define LUNETTE_SNAPSHOT_LIVE_H

#include "snapshot/chain/manage.h"

/* ---- take.c: the marker of a snapshot that is being made ---- */
int take_mark(struct snap_store *s, const char *path, const char *child, struct err *err);
int take_unmark(struct snap_store *s, const char *path, struct err *err);
/* Has the child anything that its parent hasn't? */
bool take_was_written(struct snap_store *s, const char *child);

/* ---- live.c; swap is held for writing, unless said otherwise ---- */
/* From now on no request is under way, until live_go(). */
void live_stop(struct snap_disk *d);
void live_go(struct snap_disk *d, uint64_t since_ns, uint64_t *paused_ns);
uint64_t live_now_ns(void);
/* Make sure that the top has a content id and a number of changes of its own, which stay.  Without swap. */
int live_settle(struct snap_disk *d, struct err *err);
/* Change link @i's extents to have @sectors; it is flat, and its descriptor is written. */
int live_grow_flat(struct snap_disk *d, unsigned i, uint64_t sectors, struct err *err);
/* Do links [first, first+n) lie in one directory? */
bool live_one_dir(const struct snap_disk *d, unsigned first, unsigned n);
int live_tell(const struct snap_fold_moved *moved, const char *path, struct err *err);

/* ---- reopen.c; swap is held for writing ---- */
/* Close link @i, of which all that counts is durable, and open it again.  On failure one below the top is open to be read if
 * that can be; else the disk is cut off. */
int live_reopen(struct snap_disk *d, unsigned i, bool write, struct err *err);
/* The same for a link below the top, without swap: requests continue while its files are closed and opened. */
int live_reopen_running(struct snap_disk *d, unsigned i, bool write, struct err *err);
/* If a fold that wasn't ended has given the top's content id to its parent, on disk, the top gets another one: it's still what
 * counts. */
void live_part_top(struct snap_disk *d);

/* ---- snap.c ---- */
/* A child of @pl at @path, of @sectors. */
int snap_make_child(struct snap_store *s, const char *parent, struct link *pl, const char *path,
		    uint64_t sectors, const struct snap_snapshot_params *p, struct err *err);

/* ---- grow.c ---- */
/* Before live_grow_flat(), while requests go on: zeroes the space that an eager-zeroed @l will gain.  Its descriptor must
 * not change meanwhile. */
int manage_grow_ahead(struct link *l, uint64_t bytes, struct err *err);
/* The last extent of @l, which is flat, longer, in file and description, which isn't written. */
int manage_grow_flat(struct link *l, uint64_t bytes, bool eager, const struct progress *progress,
		     struct err *err);

/* ---- track.c ---- */
int track_switch(struct snap_store *s, struct link *l, bool on, struct err *err);
/* Before @child is merged: if only it has CBT, tries to switch it on in @parent, which is open for writing. */
void track_inherit(struct link *parent, const struct link *child);
/* As snap_changed(), but accepts an ID that ctk_trusts() doubts, and sets *trusted. */
int track_changed(struct snap_disk *d, const char *id, uint64_t off, uint64_t *len, bool *changed, bool *trusted,
		  struct err *err);

#endif
