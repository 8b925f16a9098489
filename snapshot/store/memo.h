/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * What one operation has learned about the descriptors of a VM.  Each disk is compared with all others, so without this
 * every descriptor would be read once for each disk.  A memo serves planning only: the checks before a disk is merged
 * or removed read the files again.
 */
#ifndef LUNETTE_SNAPSHOT_MEMO_H
#define LUNETTE_SNAPSHOT_MEMO_H

struct memo_file {
	struct memo_file *next;
	bool one_name;	 /* it is neither a symbolic nor a hard link; false: it may be */
	bool is_virtual; /* it is no physical-mode RDM; false: it may be */
	bool parent_known;
	char *parent; /* NULL: a base disk */
	char path[];
};

struct memo {
	struct memo_file *bucket[256];
};

/* Makes @memo that of this thread; NULL: none.  Returns the former one. */
struct memo *memo_use(struct memo *memo);
/* Also ends its use. */
void memo_free(struct memo *memo);
#define MEMO_AUTO __attribute__((cleanup(memo_free)))
/* The entry for @path in this thread's memo, or NULL. */
struct memo_file *memo_file(const char *path);
/* @link was merged or removed.  Forgets its parent and that of its children. */
void memo_forget(struct memo *memo, const char *link);

#endif
