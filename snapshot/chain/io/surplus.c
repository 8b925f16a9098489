/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A flat file can be longer than its descriptor says, as after an old descriptor was put back. */
#include <inttypes.h>

#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/chain/io/disk.h"

/* The extent of a LUN may be a part of it on purpose. */
uint64_t link_surplus_bytes(const struct link *l)
{
	const struct vmdk_extent *x = l->n && l->desc.next ? &l->desc.ext[l->n - 1] : NULL;
	uint64_t end;

	if (!x || (x->type != VMDK_X_VMFS && x->type != VMDK_X_FLAT))
		return 0;
	end = (x->offset + x->sectors) * VMDK_SECTOR;
	return round_down(max_u64(l->ext[l->n - 1]->file_bytes, end) - end, VMDK_SECTOR);
}

int link_describe_surplus(const struct link *l, struct err *err)
{
	const uint64_t bytes = l->desc.sectors * VMDK_SECTOR;

	return err_set(err, ERR_REFUSED,
		       "%s is longer than its descriptor says: the disk has %" PRIu64 " bytes, and its files %" PRIu64,
		       l->ext[l->n - 1]->path, bytes, bytes + link_surplus_bytes(l));
}

static int is_zero_range(struct snap_file *f, uint64_t off, uint64_t end, bool *zero, struct err *err)
{
	MEM_AUTO uint8_t *buffer = mem_buffer(4096, MIB);
	int r = 0;

	if (!buffer)
		return err_set(err, ERR_NOMEM, "read buffer");
	while (off < end && *zero && !r) {
		const size_t len = (size_t)min_u64(end - off, MIB);

		r = sf_read(f, buffer, len, off, err);
		*zero = !r && mem_is_zero(buffer, len);
		off += len;
	}
	return r;
}

int link_check_surplus(const struct link *l, uint64_t limit, struct err *err)
{
	const uint64_t len = min_u64(link_surplus_bytes(l), limit);
	bool zero = true;
	int r = 0;

	for (uint64_t done = 0, run = 0; done < len && zero && !r; done += run) {
		const struct vmdk_extent *x = &l->desc.ext[l->n - 1];
		const uint64_t off = (x->offset + x->sectors) * VMDK_SECTOR + done;
		struct snap_file *f = l->ext[l->n - 1]->file;
		enum snap_range kind;

		r = f->ops->map(f, off, len - done, &kind, &run, err);
		if (!r && kind == SNAP_DATA)
			r = is_zero_range(f, off, off + run, &zero, err);
	}
	return r || zero ? r : link_describe_surplus(l, err);
}
