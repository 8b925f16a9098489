/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The state file of vmfs recover.  doc/format/disks.md has its format. */
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/crc.h"
#include "common/mem.h"
#include "common/process.h"
#include "fsck/rescue/output.h"

#define NEW_STATE OUTPUT_STATE ".new"
#define HEADER "files version=1 stamp="
#define TRAILER "\ncrc="
#define LINE_BYTES 48u
#define SPARE_BYTES 16384u /* for more ranges */

enum { FINISHED = 1, TAGGED = 2 };

void output_load(struct output *o)
{
	FD_AUTO int fd = openat(o->dir, OUTPUT_STATE, O_RDONLY | O_CLOEXEC);
	const off_t size = fd < 0 ? 0 : lseek(fd, 0, SEEK_END);
	char *text = size > 0 ? mem_zalloc((size_t)size + 1) : NULL;

	if (text && pread(fd, text, (size_t)size, 0) == size && ranges_decode(text, &o->remaining, &o->source))
		o->resumed = text;
	else
		mem_free(text);
}

int output_load_files(struct output *o, size_t capacity, struct err *err)
{
	char *at = o->resumed ? strstr(o->resumed, HEADER) : NULL;
	const char *trailer = at ? strstr(at, TRAILER) : NULL;

	o->files = mem_calloc(capacity, sizeof(*o->files));
	if (!o->files)
		return err_set(err, ERR_NOMEM, "list of files");
	if (!trailer ||
	    strtoul(trailer + strlen(TRAILER), NULL, 16) != crc32c(0, o->resumed, (size_t)(trailer - o->resumed)))
		return 0;
	o->has_sums = true;
	o->stamp = (uint32_t)strtoul(at + strlen(HEADER), &at, 16);
	for (struct output_file *file = o->files; at < trailer && file < o->files + capacity; file++) {
		const unsigned long flags = strtoul(at, &at, 16);

		file->finished = flags & FINISHED;
		file->tagged = flags & TAGGED;
		file->sum = strtoull(at, &at, 16);
	}
	return 0;
}

static char *encode(const struct output *o, size_t *len)
{
	MEM_AUTO char *ranges = ranges_encode(&o->remaining, o->source);
	char *text = ranges ? mem_zalloc(strlen(ranges) + (o->count + 2) * LINE_BYTES + SPARE_BYTES) : NULL;
	char *at;

	if (!text)
		return NULL;
	at = stpcpy(text, ranges);
	at += snprintf(at, LINE_BYTES, HEADER "%08x", o->stamp);
	for (const struct output_file *file = o->files; file < o->files + o->count; file++)
		at += snprintf(at, LINE_BYTES, "\n%d %016" PRIx64,
			       (file->finished ? FINISHED : 0) | (file->tagged ? TAGGED : 0), file->sum);
	at += snprintf(at, LINE_BYTES, TRAILER "%08x\n", crc32c(0, text, (size_t)(at - text)));
	*len = (size_t)(at - text);
	return text;
}

/* It is overwritten in place, to use the space that it has.  Returns false with errno set. */
static bool write_new_state(const struct output *o, const char *text, size_t len, bool flush)
{
	FD_AUTO int fd = openat(o->dir, NEW_STATE, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);

	return fd >= 0 && !fd_pwrite_all(fd, text, len, 0) && !ftruncate(fd, (off_t)len) && !(flush && fsync(fd));
}

int output_save(struct output *o, struct err *err)
{
	size_t len = 0;
	MEM_AUTO char *text = encode(o, &len);
	const int rc = output_flush(o, err);

	if (rc)
		return rc;
	if (o->lost_writes)
		return err_set(err, ERR_IO, "cannot save the state of %s after a write error", o->name);
	if (!text)
		return err_set(err, ERR_NOMEM, "state of the recovery");
	if (!write_new_state(o, text, len, true) || renameat(o->dir, NEW_STATE, o->dir, OUTPUT_STATE))
		return output_failed(o, OUTPUT_STATE, err);
	/* This reserves the space for the state that is saved when the output is full. */
	(void)write_new_state(o, text, len + SPARE_BYTES, false);
	return 0;
}

int output_complete(struct output *o, struct err *err)
{
	if (syncfs(o->dir))
		return output_failed(o, "the files", err);
	(void)unlinkat(o->dir, NEW_STATE, 0);
	return unlinkat(o->dir, OUTPUT_STATE, 0) ? output_failed(o, OUTPUT_STATE, err) : 0;
}
