/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_MIX_H
#define LUNETTE_MIX_H

#include <stdint.h>

/* The finalizer of SplitMix64.  Stored checksums depend on it. */
static inline uint64_t mix_u64(uint64_t x)
{
	x = (x ^ (x >> 30)) * 0xbf58476d1ce4e5b9u;
	x = (x ^ (x >> 27)) * 0x94d049bb133111ebu;
	return x ^ (x >> 31);
}

#endif
