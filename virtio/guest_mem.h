/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A guest's memory: a table of regions, each a piece of guest-physical addresses and where it is mapped
 * here.  Nothing that a guest says about an address is used before it was looked up.
 *
 * The table is changed by one thread while nobody else uses it; looking up is free for all.
 */
#ifndef LUNETTE_HV_GUEST_MEM_H
#define LUNETTE_HV_GUEST_MEM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>

#define GMEM_REGIONS_MAX 64u
#define GMEM_LOG_PAGE 4096u

struct gmem_region {
	uint64_t gpa, bytes;
	uint64_t user;                  /* the address that the other process knows it by */
	uint8_t *host;                  /* not owned */
};

struct gmem {
	unsigned n;
	struct gmem_region region[GMEM_REGIONS_MAX];
	uint8_t *log;                   /* one bit per page that was written; NULL: nobody asks */
	uint64_t log_bytes;
};

/* 0; -EINVAL: empty, wraps around, or overlaps another; -ENOSPC: the table is full. */
int gmem_add(struct gmem *m, uint64_t gpa, uint64_t bytes, uint64_t user, void *host);
/* Take out exactly this region; it is given back in *r.  -ENOENT. */
int gmem_remove(struct gmem *m, uint64_t gpa, uint64_t bytes, struct gmem_region *r);
/* [gpa, gpa+len) if it lies in one region, or NULL. */
void *gmem_at(const struct gmem *m, uint64_t gpa, uint64_t len);
/* Likewise, by the other process's address; *gpa: the guest's. */
void *gmem_at_user(const struct gmem *m, uint64_t user, uint64_t len, uint64_t *gpa);
/* [gpa, gpa+len) appended to @iov[*n], of @max.  -EFAULT: not all of it is memory; -E2BIG. */
int gmem_iov(const struct gmem *m, uint64_t gpa, uint64_t len, struct iovec *iov, int *n, int max);

/* It was written to: by guest address, or by where it is mapped. */
void gmem_dirty(const struct gmem *m, uint64_t gpa, uint64_t len);
void gmem_dirty_host(const struct gmem *m, const void *p, uint64_t len);

#endif
