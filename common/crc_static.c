/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* crc.c for the static programs, which have no ISA-L. */
#include <pthread.h>
#include <zlib.h>

#include "common/crc.h"

#define CASTAGNOLI_REFLECTED 0x82f63b78u

static uint32_t table[256];

static void fill_table(void)
{
	for (uint32_t byte = 0; byte < 256; byte++) {
		uint32_t crc = byte;

		for (int bit = 0; bit < 8; bit++)
			crc = crc >> 1 ^ (crc & 1 ? CASTAGNOLI_REFLECTED : 0);
		table[byte] = crc;
	}
}

uint32_t crc32c(uint32_t crc, const void *buf, size_t len)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	const uint8_t *bytes = buf;

	pthread_once(&once, fill_table);
	crc = ~crc;
	for (size_t i = 0; i < len; i++)
		crc = crc >> 8 ^ table[(crc ^ bytes[i]) & 0xff];
	return ~crc;
}

uint32_t crc_gzip(const void *buf, size_t len)
{
	return (uint32_t)crc32_z(0, buf, len);
}
