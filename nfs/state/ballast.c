/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Files that any host deletes when a full share refuses a heartbeat or a lock.  Without locks, nothing can be deleted.
 */
#include <stdio.h>
#include <sys/random.h>

#include "common/log.h"
#include "common/mem.h"
#include "nfs/state/state.h"

#define FILES 8u
#define FILE_BYTES (512u << 10)
#define WRITE_BYTES (32u << 10)

static const char *name_of(unsigned i, char name[16])
{
	snprintf(name, 16, "ballast%u", i);
	return name;
}

bool nas_ballast_drop(struct nas_state *s)
{
	char name[16];

	for (unsigned i = 0; s->exists && i < FILES; i++) {
		if (!nas_state_remove(s, NAS_REMOVE, &s->top, name_of(i, name))) {
			log_warn("nfs",
				 "the share is full, so a part of the reserve for locks was released; free some space");
			return true;
		}
	}
	return false;
}

int nas_state_call(struct nas_state *s, struct nas_call *call)
{
	while (nas_call(s->connection, call) == -ENOSPC && nas_ballast_drop(s))
		;
	return call->result;
}

/* The data is random, because servers compress and deduplicate. */
static int fill(struct nas_state *s, const struct nas_handle *file)
{
	MEM_AUTO void *buf = mem_zalloc(WRITE_BYTES);
	struct nas_call write = { .procedure = NAS_WRITE, .handle = file, .buf = buf, .len = WRITE_BYTES };
	int r = buf ? 0 : -ENOMEM;

	for (; !r && write.off < FILE_BYTES; write.off += write.count)
		r = getrandom(buf, WRITE_BYTES, 0) < 0 ? -errno : nas_call(s->connection, &write);
	return r;
}

int nas_ballast_restore(struct nas_state *s)
{
	struct nas_handle file;
	struct nas_attr attr;
	char name[16];
	int r = 0;

	for (unsigned i = 0; !r && i < FILES; i++) {
		attr.size = 0;
		r = nas_lookup(s->connection, &s->top, name_of(i, name), &file, &attr);
		if (r == -ENOENT)
			r = nas_state_make(s, NAS_CREATE, &s->top, name, &file);
		if (!r && attr.size < FILE_BYTES)
			r = fill(s, &file);
	}
	return r;
}
