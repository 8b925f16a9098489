/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * An area can be too large to keep in memory, or to read for each request.  The reading that is compared with its
 * checksum therefore leaves a short sum of each chunk, which every later read of that chunk must match.
 */
#include <inttypes.h>
#include <string.h>

#include "common/copy/copier.h"
#include "snapshot/backup/areas/areas.h"

#define MIN_CHUNK 16384u
#define CHUNKS_PER_UNIT 128u /* at most 64 MiB of sums for a full disk */

int area_reader_open(struct area_reader *reader, const struct repo *repo, const json_t *listing, struct snap_disk *disk,
		     struct err *err)
{
	const int r = area_list_open(&reader->list, repo, listing, snap_disk_bytes(disk), err);

	if (r)
		return r;
	reader->disk = disk;
	reader->verified = mem_calloc(reader->list.count + 1, sizeof(struct area_chunks *));
	return reader->verified ? 0 : err_set(err, ERR_NOMEM, "checksums");
}

void area_reader_close(struct area_reader *reader)
{
	for (uint64_t i = 0; reader->verified && i < reader->list.count; i++)
		mem_free(reader->verified[i]);
	mem_free(reader->verified);
	area_list_close(&reader->list);
	*reader = (struct area_reader){ 0 };
}

static int mismatch(const struct area_reader *reader, uint64_t off, struct err *err)
{
	return err_set(err, ERR_CORRUPT, "%s has a checksum mismatch from byte %" PRIu64,
		       backup_data_file(reader->disk), off);
}

static struct area_chunks *create_chunks(const struct area *area, uint64_t disk_bytes)
{
	const uint64_t bytes = max_u64(MIN_CHUNK, backup_unit(disk_bytes) / CHUNKS_PER_UNIT);
	const uint64_t first = area->off / bytes;
	const size_t n = (size_t)(div_up(area_end(area), bytes) - first);
	struct area_chunks *chunks = mem_alloc(sizeof(*chunks) + n * sizeof(*chunks->sum));

	if (chunks)
		*chunks = (struct area_chunks){ .bytes = bytes, .first = first, .n = n };
	return chunks;
}

int area_reader_verify(struct area_reader *reader, const struct area *area, struct err *err)
{
	struct area_chunks *chunks;
	bool intact;
	int r;

	if (reader->verified[reader->list.index])
		return 0;
	chunks = create_chunks(area, reader->list.disk_bytes);
	if (!chunks)
		return err_set(err, ERR_NOMEM, "checksums");
	r = area_verify(area, reader->disk, chunks, &intact, err);
	if (!r && intact) {
		reader->verified[reader->list.index] = chunks;
		return 0;
	}
	mem_free(chunks);
	return r ? r : mismatch(reader, area->off, err);
}

/* The range consists of whole chunks, as far as they are in the area. */
static int read_chunks(struct area_reader *reader, uint8_t *buf, size_t len, uint64_t off, struct err *err)
{
	const struct area_chunks *chunks = reader->verified[reader->list.index];
	uint64_t expected = 0;

	for (uint64_t i = off / chunks->bytes; i < div_up(off + len, chunks->bytes); i++)
		expected += chunks->sum[i - chunks->first];
	for (unsigned try = 0; try < BACKUP_READ_TRIES; try++) {
		const int r = snap_disk_read(reader->disk, buf, len, off, err);

		if (r || copier_sum(buf, len, off) == expected)
			return r;
		if (!try)
			backup_warn_of_wrong_read(backup_data_file(reader->disk));
		backup_drop_cache(reader->disk);
	}
	return mismatch(reader, off, err);
}

int area_reader_read(struct area_reader *reader, const struct area *area, uint8_t *buf, size_t len, uint64_t off,
		     struct err *err)
{
	MEM_AUTO uint8_t *wider = NULL;
	int r = area_reader_verify(reader, area, err);
	const struct area_chunks *chunks = reader->verified[reader->list.index];
	uint64_t start, end;

	if (r || !chunks)
		return r;
	start = max_u64(round_down(off, chunks->bytes), area->off);
	end = min_u64(round_up(off + len, chunks->bytes), area_end(area));
	if (end - start == len)
		return read_chunks(reader, buf, len, off, err);
	wider = mem_buffer(AREA_BLOCK, (size_t)(end - start));
	if (!wider)
		return err_set(err, ERR_NOMEM, "read buffer");
	r = read_chunks(reader, wider, (size_t)(end - start), start, err);
	if (!r)
		memcpy(buf, wider + (off - start), len);
	return r;
}

int area_reader_map(struct area_reader *reader, const struct area *area, uint64_t off, uint64_t *len, bool *is_data,
		    struct err *err)
{
	const int r = area_reader_verify(reader, area, err);
	const struct area_chunks *chunks = reader->verified[reader->list.index];
	uint64_t i;

	if (r || !chunks)
		return r;
	i = off / chunks->bytes - chunks->first;
	*is_data = chunks->sum[i] != 0;
	while (i < chunks->n && (chunks->sum[i] != 0) == *is_data)
		i++;
	*len = min_u64(*len, (chunks->first + i) * chunks->bytes - off);
	return 0;
}
