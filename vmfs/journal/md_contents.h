/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Copies of small files that are not resident, such as a .vmx.  A file whose lock has no writer cannot change without a
 * new token, on any host.  A copy is therefore tied to one token, and no write has to invalidate it.
 */
#ifndef LUNETTE_MD_CONTENTS_H
#define LUNETTE_MD_CONTENTS_H

#include "vmfs/journal/md.h"

#define MD_CONTENTS_MAX (32u << 10)

struct md_version {
	uint64_t guard; /* 0: unknown */
	uint64_t epoch, token;
};

/* The version of a file whose lock was seen without a writer in @epoch.  Unknown if this host holds the lock. */
struct md_version md_contents_version(struct md *md, uint64_t guard, uint64_t epoch);
/* Returns false if there is no copy of that version. */
bool md_contents_read(struct md *md, const struct md_version *v, void *buf, size_t len, uint64_t off);
/* Keeps the first @len bytes of the file.  They must have been read and validated after @v was obtained. */
void md_contents_keep(struct md *md, const struct md_version *v, const void *data, size_t len);

#endif
