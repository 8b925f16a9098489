/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include <isa-l/igzip_lib.h>
#include <string.h>

#include "common/mem.h"
#include "snapshot/vmdk/sparse/kdmv.h"

int kdmv_pack(const void *grain, size_t bytes, void *out, size_t *len, struct err *err)
{
	struct isal_zstream *z = mem_zalloc(sizeof(*z));
	void *level = mem_alloc(ISAL_DEF_LVL1_DEFAULT);
	int r = 0;

	if (!z || !level) {
		r = err_set(err, ERR_NOMEM, "packing");
	} else {
		isal_deflate_stateless_init(z);
		z->level = 1;
		z->level_buf = level;
		z->level_buf_size = ISAL_DEF_LVL1_DEFAULT;
		z->gzip_flag = IGZIP_ZLIB;
		z->end_of_stream = 1;
		z->next_in = (uint8_t *)(uintptr_t)grain;
		z->avail_in = (uint32_t)bytes;
		z->next_out = out;
		z->avail_out = (uint32_t)*len;
		if (isal_deflate_stateless(z) != COMP_OK)
			r = -ENOSPC;
		*len = z->total_out;
	}
	mem_free(level);
	mem_free(z);
	return r;
}

int kdmv_unpack(const void *packed, size_t len, void *grain, size_t bytes, struct err *err)
{
	struct inflate_state *z = mem_alloc(sizeof(*z));
	int r;

	if (!z)
		return err_set(err, ERR_NOMEM, "unpacking");
	isal_inflate_init(z);
	z->crc_flag = ISAL_ZLIB;
	z->next_in = (uint8_t *)(uintptr_t)packed;
	z->avail_in = (uint32_t)len;
	z->next_out = grain;
	z->avail_out = (uint32_t)bytes;
	r = isal_inflate(z);
	if (r != ISAL_DECOMP_OK || z->block_state != ISAL_BLOCK_FINISH)
		r = err_set(err, ERR_CORRUPT, "compressed grain: inflate says %d in state %d after %u of %zu bytes", r, (int)z->block_state, z->total_out, bytes);
	else
		memset((uint8_t *)grain + z->total_out, 0, bytes - z->total_out);
	mem_free(z);
	return r;
}
