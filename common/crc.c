/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "common/crc.h"

#include <isa-l/crc.h>

uint32_t crc32c(uint32_t crc, const void *buf, size_t len)
{
	const unsigned char *p = buf;

	crc = ~crc;
	while (len) {
		int n = len > (1 << 30) ? 1 << 30 : (int)len;

		crc = crc32_iscsi((unsigned char *)(uintptr_t)p, n, crc);
		p += n;
		len -= (size_t)n;
	}
	return ~crc;
}

uint32_t crc_gzip(const void *buf, size_t len)
{
	return crc32_gzip_refl(0, buf, len);
}
