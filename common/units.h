/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_UNITS_H
#define LUNETTE_UNITS_H

#include <stdint.h>

/* Parses a size such as "512", "4G", "20 GB" or "1.5TiB".  All units are powers of 1024, and a bare number counts in
 * @unit bytes.  A fraction is rounded up to the next smaller unit, at most to 1 MiB.  Returns 0 or -EINVAL. */
int units_parse_size(const char *text, uint64_t unit, uint64_t *bytes);

#endif
