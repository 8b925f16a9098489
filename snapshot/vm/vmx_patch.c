/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The first line with a key counts.  The new line is therefore appended without effect, in the unused rest of the
 * file's block, and one byte commits the change by turning the old line into a comment.
 */
#include "snapshot/vm/vmx_patch.h"

#include <string.h>

#include "common/dict.h"
#include "common/mem.h"
#include "common/str.h"

/* Finds the start of the only line that differs.  Its key must be the same, and must not occur again.
 * The first line is excluded, because it may have a byte order mark. */
static bool find_changed_line(const char *old, const char *text, size_t *line)
{
	MEM_AUTO char *key = NULL;
	const char *rest;
	size_t at, key_len;

	*line = 0;
	for (at = 0; old[at] && old[at] == text[at]; at++)
		if (old[at] == '\n')
			*line = at + 1;
	key_len = strcspn(old + *line, " =\n");
	rest = strchrnul(old + at, '\n');
	if (!*line || !old[at] || *line + key_len >= at || strcmp(rest, strchrnul(text + at, '\n')) != 0)
		return false;
	key = str_fmt("%.*s", (int)key_len, old + *line);
	return key && !strcasestr(rest, key);
}

static int write_durably(struct snap_file *f, const char *text, size_t off, struct err *err)
{
	const int r = sf_write(f, text, strlen(text), off, err);

	return r ? r : sf_flush(f, err);
}

static int patch_file(struct snap_file *f, const char *text, struct err *err)
{
	MEM_AUTO char *old = NULL, *added = NULL;
	size_t len, line;
	uint64_t size;
	int r;

	if (sf_size(f, &size, NULL) || size > DICT_MAX_BYTES || sf_read_text(f, size, &old, &len, NULL))
		return -ENOSPC;
	if (strcspn(old, "\r") != len || !find_changed_line(old, text, &line))
		return -ENOSPC;
	added = str_fmt("\n%.*s\n\n", (int)strcspn(text + line, "\n"), text + line);
	if (!added)
		return -ENOSPC;
	r = write_durably(f, added, len, err);
	if (r) {
		(void)sf_truncate(f, len, NULL);
		return r;
	}
	r = write_durably(f, "#", line, err);
	/* Another size makes the kernel drop what it has cached between the two writes. */
	return r ? r : sf_truncate(f, len + strlen(added) - 1, err);
}

int snap_vmx_patch(struct snap_store *s, const char *path, const char *text, struct err *err)
{
	struct snap_file *f;
	int r;

	if (sf_open(s, path, SNAP_WRITE, &f, NULL))
		return -ENOSPC;
	r = patch_file(f, text, err);
	sf_close(f);
	/* The daemon's store reports only changes of names to the kernel. */
	return r ? r : s->ops->rename(s, path, path, err);
}
