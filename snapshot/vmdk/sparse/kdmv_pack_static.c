/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* kdmv_pack.c for the static programs, which have no ISA-L. */
#include <string.h>
#include <zlib.h>

#include "snapshot/vmdk/sparse/kdmv.h"

int kdmv_pack(const void *grain, size_t bytes, void *out, size_t *len, struct err *err)
{
	uLongf packed = *len;
	const int r = compress2(out, &packed, grain, bytes, Z_BEST_SPEED);

	if (r == Z_MEM_ERROR)
		return err_set(err, ERR_NOMEM, "packing");
	*len = packed;
	return r == Z_OK ? 0 : -ENOSPC;
}

int kdmv_unpack(const void *packed, size_t len, void *grain, size_t bytes, struct err *err)
{
	uLongf unpacked = bytes;
	const int r = uncompress(grain, &unpacked, packed, len);

	if (r == Z_MEM_ERROR)
		return err_set(err, ERR_NOMEM, "unpacking");
	if (r != Z_OK)
		return err_set(err, ERR_CORRUPT, "compressed grain: %s", zError(r));
	memset((uint8_t *)grain + unpacked, 0, bytes - unpacked);
	return 0;
}
