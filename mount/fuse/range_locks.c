/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The table of a file's fcntl(2) locks.  Adjacent locks are not merged, so a lock of one byte stays recognizable. */
#include <fcntl.h>

#include "common/mem.h"
#include "mount/fuse/locks.h"

static bool overlap(const struct mnt_range *a, const struct mnt_range *b)
{
	return a->first <= b->last && b->first <= a->last;
}

static void push(struct mnt_range **list, struct mnt_range *lock)
{
	lock->next = *list;
	*list = lock;
}

const struct mnt_range *mnt_range_conflict(const struct mnt_range *list, const struct mnt_range *want)
{
	for (; list && want->type != F_UNLCK; list = list->next)
		if (list->owner != want->owner && overlap(list, want) &&
		    (list->type == F_WRLCK || want->type == F_WRLCK))
			return list;
	return NULL;
}

/* An owner's locks are disjoint, so at most one extends beyond both ends of @hole. */
static int split_around(struct mnt_range *list, const struct mnt_range *hole)
{
	struct mnt_range *tail;

	while (list && !(list->owner == hole->owner && list->first < hole->first && list->last > hole->last))
		list = list->next;
	if (!list)
		return 0;
	tail = mem_alloc(sizeof(*tail));
	if (!tail)
		return -ENOLCK;
	*tail = *list;
	tail->first = hole->last + 1;
	list->last = hole->first - 1;
	list->next = tail;
	return 0;
}

int mnt_range_set(struct mnt_range **list, const struct mnt_range *want, struct mnt_range **ended)
{
	struct mnt_range *added = want->type == F_UNLCK ? NULL : mem_alloc(sizeof(*added));

	if ((!added && want->type != F_UNLCK) || split_around(*list, want)) {
		mem_free(added);
		return -ENOLCK;
	}
	for (struct mnt_range **at = list; *at;) {
		struct mnt_range *lock = *at;

		if (lock->owner != want->owner || !overlap(lock, want)) {
			at = &lock->next;
		} else if (lock->first < want->first) {
			lock->last = want->first - 1;
		} else if (lock->last > want->last) {
			lock->first = want->last + 1;
		} else {
			*at = lock->next;
			push(ended, lock);
		}
	}
	if (added) {
		*added = *want;
		push(list, added);
	}
	return 0;
}

void mnt_range_drop(struct mnt_range **list, const struct handle *h)
{
	while (*list) {
		struct mnt_range *lock = *list;

		if (lock->handle == h) {
			*list = lock->next;
			mem_free(lock);
		} else {
			list = &lock->next;
		}
	}
}

bool mnt_range_has_byte(const struct mnt_range *list, const struct handle *h, int64_t byte)
{
	while (list && !(list->handle == h && list->first == byte && list->last == byte))
		list = list->next;
	return list != NULL;
}
