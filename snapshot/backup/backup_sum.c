/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Checksums of backups. */
#include <stdio.h>

#include "common/checked.h"
#include "snapshot/backup/backup.h"

#define STEP ((size_t)1 << 20)
#define UNITS ((uint64_t)1 << 16)       /* checksums of a disk, at most */

static void to_hex(const uint8_t sum[32], char hex[SHA256_TEXT])
{
	for (size_t i = 0; i < 32; i++)
		snprintf(hex + 2 * i, 3, "%02x", sum[i]);
}

int sha256_of(const void *data, size_t len, char hex[SHA256_TEXT], struct err *err)
{
	SHA256_AUTO struct sha256 h = { 0 };

	sha256_add(&h, data, len);
	return sha256_end(&h, hex, err);
}

void sha256_add_zeroes(struct sha256 *h, uint64_t len)
{
	static const uint8_t zeroes[4096];

	for (uint64_t at = 0; at < len; at += sizeof(zeroes))
		sha256_add(h, zeroes, (size_t)min_u64(len - at, sizeof(zeroes)));
}

int sha256_end(struct sha256 *h, char *hex, struct err *err)
{
	uint8_t sum[32];
	int r;

	sha256_add(h, "", 0);
	r = sha256_digest(h, sum, err);
	if (!r && hex)
		to_hex(sum, hex);
	return r;
}

void sha256_drop(struct sha256 *h)
{
	if (h->state)
		(void)sha256_end(h, NULL, NULL);
}

int sha256_range(struct snap_disk *d, uint64_t off, uint64_t len, range_told *told, void *ctx,
		 char hex[SHA256_TEXT], struct err *err)
{
	MEM_AUTO uint8_t *buf = mem_buffer(4096, STEP);
	SHA256_AUTO struct sha256 h = { 0 };
	int r = buf ? 0 : err_set(err, ERR_NOMEM, "checksum");

	*hex = '\0';
	for (uint64_t at = 0, n; at < len && !r; at += n) {
		n = min_u64(len - at, STEP);
		r = snap_disk_read(d, buf, (size_t)n, off + at, err);
		if (!r)
			sha256_add(&h, buf, (size_t)n);
		if (!r && told)
			r = told(ctx, buf, (size_t)n, off + at, err);
	}
	return r ? r : sha256_end(&h, hex, err);
}

int told_zeroes(void *ctx, const uint8_t *data, size_t len, uint64_t off, struct err *err)
{
	(void)off;
	(void)err;
	*(bool *)ctx = *(bool *)ctx && is_zero(data, len);
	return 0;
}

/* Parts that are still to come; the first one may have begun. */
struct parts {
	struct area *v;
	size_t n;
	struct sha256 h;
	bool zero_between;
};

static int add_to_part(struct parts *p, const uint8_t *data, uint64_t off, uint64_t n, struct err *err)
{
	struct area *a = p->v;

	sha256_add(&p->h, data, (size_t)n);
	if (off + n < a->off + a->len)
		return 0;
	p->v++;
	p->n--;
	return sha256_end(&p->h, a->sum, err);
}

static int told_parts(void *ctx, const uint8_t *data, size_t len, uint64_t off, struct err *err)
{
	const uint64_t end = off + len;
	struct parts *p = ctx;
	int r = 0;

	for (uint64_t n; off < end && !r; off += n, data += n) {
		const struct area *a = p->n ? p->v : NULL;

		if (a && off >= a->off) {
			n = min_u64(end, a->off + a->len) - off;
			r = add_to_part(p, data, off, n, err);
		} else {
			n = (a ? min_u64(end, a->off) : end) - off;
			p->zero_between = p->zero_between && is_zero(data, n);
		}
	}
	return r;
}

int sha256_parts(struct snap_disk *d, uint64_t off, uint64_t len, struct area *part, size_t n, bool *zero_between,
		 char hex[SHA256_TEXT], struct err *err)
{
	struct parts p = { .v = part, .n = n, .zero_between = true };
	int r = sha256_range(d, off, len, told_parts, &p, hex, err);

	sha256_drop(&p.h);
	*zero_between = p.zero_between;
	return r;
}

uint64_t backup_unit(uint64_t disk_bytes)
{
	uint64_t unit = STEP;

	while (div_up(disk_bytes, unit) > UNITS)
		unit *= 2;
	return unit;
}
