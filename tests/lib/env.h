/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What programs that test are told by their environment. */
#ifndef LUNETTE_TESTS_ENV_H
#define LUNETTE_TESTS_ENV_H

#include <stdint.h>
#include <stdlib.h>

/* The number that variable @name holds (0x...: hexadecimal); @otherwise if it's unset or empty. */
static inline uint64_t env_number(const char *name, uint64_t otherwise)
{
	const char *v = getenv(name);

	return v && *v ? strtoull(v, NULL, 0) : otherwise;
}

/* The amount of work for the tier that is running. */
static inline uint64_t by_tier(uint64_t standard, uint64_t full)
{
	return getenv("LUNETTE_SLOW") ? full : standard;
}

#endif
