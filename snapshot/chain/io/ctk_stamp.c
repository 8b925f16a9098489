/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Sums of the sizes and times of a disk's extents, which show writes that have bypassed CBT. */
#include <time.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/crc.h"
#include "common/le.h"
#include "common/mem.h"
#include "snapshot/chain/io/ctk.h"

#define NS 1000000000u

static uint32_t add(uint32_t sum, uint64_t value)
{
	const le64 v = le64_of(value);

	return crc32c(sum, &v, sizeof(v));
}

static int stamp_file(struct snap_store *s, const char *path, bool seal, struct snap_stamp *st)
{
	struct snap_file *f;
	int r = sf_open(s, path, SNAP_LOOK, &f, NULL);

	if (r)
		return r;
	r = f->ops->stamp ? f->ops->stamp(f, seal, st, NULL) : -EOPNOTSUPP;
	sf_close(f);
	return r;
}

int ctk_stamp_take(struct snap_store *s, const char *path, const struct vmdk_desc *d, bool embedded, bool seal,
		   struct ctk_stamp *out)
{
	*out = (struct ctk_stamp){ 0 };
	for (size_t i = 0; i < d->next; i++) {
		MEM_AUTO char *file = NULL;
		struct snap_stamp st;
		int r;

		if (!d->ext[i].file || d->ext[i].type == VMDK_X_RDM)
			continue;
		file = embedded ? mem_strdup(path) : snap_resolve(s, path, d->ext[i].file);
		r = file ? stamp_file(s, file, seal, &st) : -ENOMEM;
		if (r)
			return r;
		out->content = add(add(out->content, st.size), st.mtime_ns / NS);
		out->identity = add(add(add(out->identity, st.id), st.mtime_ns), st.ctime_ns);
		out->mtime_s = max_u64(out->mtime_s, st.mtime_ns / NS);
		out->racy = out->racy || st.ctime_ns == (uint64_t)clock_wall_s() * NS;
	}
	return 0;
}

void ctk_stamp_wait(void)
{
	const struct timespec rest = { .tv_nsec = (long)(999999 - clock_wall_us() % 1000000) * 1000 + 999 };

	nanosleep(&rest, NULL);
}

uint32_t ctk_stamp_home(struct snap_file *f, uint64_t *mtime_s)
{
	struct snap_stamp st = { 0 };

	if (f->ops->stamp)
		(void)f->ops->stamp(f, false, &st, NULL);
	*mtime_s = st.mtime_ns / NS;
	return add(0, st.id);
}
