/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Which blocks of a disk have changed while a link was its top: one file per link.  Before the first change
 * in a wide area the file says durably that the area may change ("intent"); the marks themselves are kept
 * in memory and written at the end, which takes the intents back.  After a crash all of an area with an
 * intent counts as changed: more than what did, never less.
 */
#ifndef LUNETTE_SNAPSHOT_CTK_H
#define LUNETTE_SNAPSHOT_CTK_H

#include "snapshot/chain/io/disk.h"

/*
 * Numbers grow from a link to its child.  What it holds gets a random id whenever it has changed and somebody may ask for
 * it; a link knows those that it had, and of children that were folded into it.  So an id of a branch, or of what came
 * after a copy was made that has been put back, isn't taken for one of its own.  Who has one that is too old starts anew.
 */
#define CTK_IDS 252
struct ctk;
struct ctk_id { uint8_t uuid[16]; uint32_t seq; };

/* The file that the descriptor names, into l->ctk; none: NULL.  A file that isn't ours is left out of
 * it, when the link is written: tracking is off then. */
int ctk_open(struct link *l, struct err *err);
/* @flushed: contents are on disk.  NULL is allowed. */
int ctk_close(struct ctk *c, bool flushed, struct err *err);
/* Reads the marks now, so that the first write need not.  An error recurs then.  NULL is allowed. */
void ctk_preload(struct ctk *c);
/* Has ctk_mark() nothing to do there? */
bool ctk_is_marked(const struct ctk *c, uint64_t sector, uint64_t n);
/* Does I/O only for a new intent.  Each is four times as wide as the last, so there are at most nine until ctk_next(). */
int ctk_mark(struct ctk *c, uint64_t sector, uint64_t n, struct err *err);
/* The disk had @was sectors and will have @sectors: what comes to it has changed. */
int ctk_grow(struct ctk *c, uint64_t was, uint64_t sectors, struct err *err);
/* A new file at @path for the disk that @d describes, which continues the tracking of @parent.  Without one,
 * its salt invalidates every earlier change ID of the chain, also after a merge.  @stamp may be NULL.  sf_order(). */
struct ctk_stamp;
int ctk_make(struct snap_store *s, const char *path, const struct vmdk_desc *d, const struct ctk *parent,
	     const struct ctk_stamp *stamp, struct err *err);
/* The disk is about to get this content id.  Who gives it another one (QEMU does when it writes) doesn't track
 * changes; then all counts as changed, and no id from before is known.  Durable on return. */
int ctk_renew(struct ctk *c, uint32_t cid, struct err *err);
/* The id of what it holds, and the number of the last changes.  false: it has none (yet): it's being written to, or was
 * when a crash came. */
bool ctk_id(const struct ctk *c, struct ctk_id *id);
bool ctk_knows(const struct ctk *c, const uint8_t uuid[16]);
/* *trusted is false if a reset by an earlier release may hide changes since the ID with the number @seq. */
int ctk_trusts(struct ctk *c, uint32_t seq, bool *trusted, struct err *err);
/* What changes from now on has another number.  Contents are on disk.  NULL is allowed. */
int ctk_next(struct ctk *c, struct err *err);
/* Has a block at @sector changed after @since?  *n: sectors for which that holds, at most as given. */
int ctk_changed(struct ctk *c, uint64_t sector, uint32_t since, uint64_t *n, bool *changed,
		struct err *err);
/* All that @child has marked, in @parent as well; on disk as intents, until ctk_next(). */
int ctk_merge(struct ctk *parent, struct ctk *child, struct err *err);
/* And @parent knows the ids and the content id of @child: it has its contents. */
int ctk_fold(struct ctk *parent, struct ctk *child, struct err *err);
/* For a disk that moves: @to, of the copy, gets the IDs and marks of @from (NULL: it has none), and @salt.  Only in memory,
 * until ctk_next().  Can be repeated. */
int ctk_carry(struct ctk *to, struct ctk *from, uint32_t salt, struct err *err);
/* The capacity in the tracking file @path; 0: there is none of ours. */
uint64_t ctk_capacity(struct snap_store *s, const char *path);

/*
 * Writes that bypass tracking.  The file records a stamp of the extents when their writer closes them.  Each stamp that
 * does not match changes the link's salt, and the salts of a whole chain are part of its change ids.
 */
struct ctk_stamp {
	uint32_t content;               /* sizes and modification times: the same in a copy that preserves them */
	uint32_t identity;              /* also inodes and change times */
	uint64_t mtime_s;               /* the latest */
	bool racy;                      /* another write within this second would not change it */
};
/* Of the disk at @path.  @seal: as for stamp() of files.  -EOPNOTSUPP: the store has no times. */
int ctk_stamp_take(struct snap_store *s, const char *path, const struct vmdk_desc *d, bool embedded, bool seal,
		   struct ctk_stamp *out);
void ctk_stamp_wait(void);              /* until the next second */
/* Identifies the tracking file @f; a copy has another value. */
uint32_t ctk_stamp_home(struct snap_file *f, uint64_t *mtime_s);
/* @l's extents have just been closed: ctk_close() is to record their stamp. */
void ctk_seal(struct link *l);
/* Record the stamp of a disk whose tracking file nobody has open, and whose contents the caller vouches for. */
int ctk_restamp(struct snap_store *s, const char *path, const struct vmdk_desc *d, bool embedded, struct err *err);
/* Also of a link without tracking, which must not change at all.  Under mtx. */
uint32_t ctk_salt(struct link *l);

/* The file that the link names for it; NULL: none, or none that may be its own. */
char *ctk_file(struct snap_store *s, const struct link *l);
/* "web.vmdk" to "web-ctk.vmdk"; NULL: out of memory. */
char *ctk_name(const char *desc_path);

#endif
