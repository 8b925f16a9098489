/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Checksums of backups. */
#include <stdio.h>
#include <strings.h>

#include "common/checked.h"
#include "common/log.h"
#include "snapshot/backup/backup.h"

#define STEP ((size_t)1 << 20)
#define UNITS ((uint64_t)1 << 16)       /* checksums of a disk, at most */

void sha256_to_hex(const uint8_t sum[32], char hex[SHA256_TEXT])
{
	for (size_t i = 0; i < 32; i++) {
		hex[2 * i] = "0123456789abcdef"[sum[i] >> 4];
		hex[2 * i + 1] = "0123456789abcdef"[sum[i] & 15];
	}
	hex[SHA256_TEXT - 1] = '\0';
}

static int digit_value(char digit)
{
	return (digit & 15) + (digit > '9' ? 9 : 0);
}

void sha256_from_hex(const char hex[SHA256_TEXT], uint8_t sum[32])
{
	for (size_t i = 0; i < 32; i++)
		sum[i] = (uint8_t)(digit_value(hex[2 * i]) << 4 | digit_value(hex[2 * i + 1]));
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
		sha256_to_hex(sum, hex);
	return r;
}

void sha256_drop(struct sha256 *h)
{
	if (h->state)
		(void)sha256_end(h, NULL, NULL);
}

int backup_check_zeroes(struct snap_disk *d, uint64_t off, uint64_t len, bool *zero, struct err *err)
{
	MEM_AUTO uint8_t *buf = mem_buffer(4096, STEP);
	int r = buf ? 0 : err_set(err, ERR_NOMEM, "checksum");

	for (uint64_t at = 0, n; at < len && !r && *zero; at += n) {
		n = min_u64(len - at, STEP);
		r = snap_disk_read(d, buf, (size_t)n, off + at, err);
		*zero = r || mem_is_zero(buf, (size_t)n);
	}
	return r;
}

static void drop_cache(struct snap_file *f)
{
	if (f && f->ops->drop_cache)
		f->ops->drop_cache(f);
}

void backup_drop_cache(const struct snap_disk *d)
{
	for (unsigned i = 0; i < d->n; i++)
		for (size_t k = 0; k < d->link[i]->n; k++)
			drop_cache(d->link[i]->ext[k]->file);
}

void backup_drop_cache_of(struct snap_store *s, const char *path)
{
	struct snap_file *f;

	if (sf_open(s, path, 0, &f, NULL))
		return;
	drop_cache(f);
	sf_close(f);
}

int backup_refuse_unsteady(const char *path, struct err *err)
{
	return err_set(err, ERR_IO, "two reads of %s have returned different data; check the memory and storage of its server",
		       path);
}

void backup_warn_of_wrong_read(const char *path)
{
	struct err why;

	(void)backup_refuse_unsteady(path, &why);
	log_warn("vmdk", "%s", why.msg);
}

int backup_read_file(struct snap_store *s, const char *path, const char *sum, char **data, size_t *len, struct err *err)
{
	char found[SHA256_TEXT];

	*data = NULL;
	for (unsigned try = 0; try < BACKUP_READ_TRIES; try++) {
		int r;

		mem_free(*data);
		*data = NULL;
		r = ss_read_file(s, path, NVRAM_MAX, data, len, err);
		if (!r)
			r = sha256_of(*data, *len, found, err);
		if (r || strcasecmp(found, sum) == 0)
			return r;
		backup_drop_cache_of(s, path);
	}
	return err_set(err, ERR_CORRUPT, "%s has a checksum mismatch", path);
}

uint64_t backup_unit(uint64_t disk_bytes)
{
	uint64_t unit = STEP;

	while (div_up(disk_bytes, unit) > UNITS)
		unit *= 2;
	return unit;
}
