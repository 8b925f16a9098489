/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_CRC_H
#define LUNETTE_CRC_H

#include <stddef.h>
#include <stdint.h>

/* CRC-32C (Castagnoli), start with @crc 0; chain by passing the last result. */
uint32_t crc32c(uint32_t crc, const void *buf, size_t len);
/* The CRC-32 of gzip and GPT. */
uint32_t crc_gzip(const void *buf, size_t len);

#endif
