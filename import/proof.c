/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* An import continues a file only if it still has the checksum of what the earlier attempt wrote. */
#include <fcntl.h>
#include <inttypes.h>
#include <unistd.h>

#include "common/copy/copier.h"
#include "import/private.h"

#define SECTOR IMPORT_SUM_SECTOR

/* A part of a sector counts as that sector, filled with zeroes, until more of it arrives. */
static void add_part(struct import_sum *s, const char *data, size_t len, uint64_t offset)
{
	if (s->sector_offset != round_down(offset, SECTOR)) {
		s->sector_offset = round_down(offset, SECTOR);
		memset(s->sector, 0, SECTOR);
	}
	s->total -= copier_sum(s->sector, SECTOR, s->sector_offset);
	memcpy(s->sector + offset % SECTOR, data, len);
	s->total += copier_sum(s->sector, SECTOR, s->sector_offset);
}

void import_sum_add(struct import_sum *s, const char *data, size_t len, uint64_t offset)
{
	const size_t head = min_u64(len, round_up(offset, SECTOR) - offset);
	const size_t tail = head + round_down(len - head, SECTOR);

	if (head)
		add_part(s, data, head, offset);
	if (tail > head)
		s->total += copier_sum(data + head, tail - head, offset + head);
	if (tail < len)
		add_part(s, data + tail, len - tail, offset + tail);
}

char *import_sum_text(const struct import_sum *s, char text[PATH_MAX])
{
	return path_format(text, "%016" PRIx64, s->total);
}

int import_sum_file(struct vm_call *c, int fd, uint64_t bytes, struct import_sum *s)
{
	MEM_AUTO char *buffer = mem_alloc(MIB);

	if (!buffer)
		return err_set(c->err, ERR_NOMEM, "import");
	for (uint64_t at = 0; at < bytes;) {
		const off_t data = lseek(fd, (off_t)at, SEEK_DATA);
		ssize_t n;

		if (data < 0 ? errno == ENXIO : (uint64_t)data >= bytes)
			break;
		if (data >= 0)
			at = (uint64_t)data;
		n = pread(fd, buffer, min_u64(bytes - at, MIB), (off_t)at);
		if (n <= 0)
			return err_sys(c->err, n ? errno : EIO, "cannot read back the copy");
		import_sum_add(s, buffer, (size_t)n, at);
		at += (uint64_t)n;
		if (!progress_report(c->progress, "checking", at, bytes, "bytes"))
			return err_set(c->err, ERR_INTERRUPTED, "the import was cancelled");
	}
	return 0;
}
