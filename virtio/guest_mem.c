/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "virtio/guest_mem.h"

#include <errno.h>

#include "common/checked.h"

static bool overlaps(uint64_t a, uint64_t a_len, uint64_t b, uint64_t b_len)
{
	return a < b + b_len && b < a + a_len;  /* neither end wraps: gmem_add() */
}

int gmem_add(struct gmem *m, uint64_t gpa, uint64_t bytes, uint64_t user, void *host)
{
	uint64_t end;

	if (!bytes || !host || add_overflow(gpa, bytes, &end) || add_overflow(user, bytes, &end))
		return -EINVAL;
	for (unsigned i = 0; i < m->n; i++)
		if (overlaps(gpa, bytes, m->region[i].gpa, m->region[i].bytes) ||
		    overlaps(user, bytes, m->region[i].user, m->region[i].bytes))
			return -EINVAL;
	if (m->n == GMEM_REGIONS_MAX)
		return -ENOSPC;
	m->region[m->n++] = (struct gmem_region){ gpa, bytes, user, host };
	return 0;
}

int gmem_remove(struct gmem *m, uint64_t gpa, uint64_t bytes, struct gmem_region *r)
{
	for (unsigned i = 0; i < m->n; i++) {
		if (m->region[i].gpa != gpa || m->region[i].bytes != bytes)
			continue;
		*r = m->region[i];
		m->region[i] = m->region[--m->n];
		return 0;
	}
	return -ENOENT;
}

void *gmem_at(const struct gmem *m, uint64_t gpa, uint64_t len)
{
	for (unsigned i = 0; i < m->n; i++) {
		const struct gmem_region *r = &m->region[i];

		if (gpa >= r->gpa && range_ok(gpa - r->gpa, len, r->bytes))
			return r->host + (gpa - r->gpa);
	}
	return NULL;
}

void *gmem_at_user(const struct gmem *m, uint64_t user, uint64_t len, uint64_t *gpa)
{
	for (unsigned i = 0; i < m->n; i++) {
		const struct gmem_region *r = &m->region[i];

		if (user >= r->user && range_ok(user - r->user, len, r->bytes)) {
			*gpa = r->gpa + (user - r->user);
			return r->host + (user - r->user);
		}
	}
	return NULL;
}

static const struct gmem_region *region_of(const struct gmem *m, uint64_t gpa)
{
	for (unsigned i = 0; i < m->n; i++)
		if (gpa >= m->region[i].gpa && gpa - m->region[i].gpa < m->region[i].bytes)
			return &m->region[i];
	return NULL;
}

int gmem_iov(const struct gmem *m, uint64_t gpa, uint64_t len, struct iovec *iov, int *n, int max)
{
	uint64_t end;

	if (add_overflow(gpa, len, &end))
		return -EFAULT;
	while (len) {
		const struct gmem_region *r = region_of(m, gpa);
		uint64_t part;
		uint8_t *p;

		if (!r)
			return -EFAULT;
		part = min_u64(len, r->bytes - (gpa - r->gpa));
		p = r->host + (gpa - r->gpa);
		if (*n == max)
			return -E2BIG;
		iov[(*n)++] = (struct iovec){ p, (size_t)part };
		gpa += part;
		len -= part;
	}
	return 0;
}

void gmem_dirty(const struct gmem *m, uint64_t gpa, uint64_t len)
{
	uint64_t page, last;

	if (!m->log || !len)
		return;
	last = (gpa + len - 1) / GMEM_LOG_PAGE;
	for (page = gpa / GMEM_LOG_PAGE; page <= last && page / 8 < m->log_bytes; page++)
		__atomic_fetch_or(&m->log[page / 8], (uint8_t)(1u << page % 8), __ATOMIC_SEQ_CST);
}

void gmem_dirty_host(const struct gmem *m, const void *p, uint64_t len)
{
	uintptr_t at = (uintptr_t)p;

	for (unsigned i = 0; m->log && i < m->n; i++) {
		const struct gmem_region *r = &m->region[i];
		uintptr_t host = (uintptr_t)r->host;

		if (at >= host && at - host < r->bytes) {
			gmem_dirty(m, r->gpa + (at - host), len);
			return;
		}
	}
}
