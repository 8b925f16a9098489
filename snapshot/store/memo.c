/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "snapshot/store/memo.h"

#include <string.h>

#include "common/checked.h"
#include "common/crc.h"
#include "common/mem.h"
#include "common/str.h"
#include "common/tls.h"

static THREAD_LOCAL struct memo *current;

struct memo *memo_use(struct memo *memo)
{
	struct memo *former = current;

	current = memo;
	return former;
}

void memo_free(struct memo *memo)
{
	if (current == memo)
		current = NULL;
	for (size_t i = 0; i < ARRAY_LEN(memo->bucket); i++) {
		while (memo->bucket[i]) {
			struct memo_file *file = memo->bucket[i];

			memo->bucket[i] = file->next;
			mem_free(file->parent);
			mem_free(file);
		}
	}
}

struct memo_file *memo_file(const char *path)
{
	const size_t len = strlen(path);
	struct memo_file **link;

	if (!current)
		return NULL;
	link = &current->bucket[crc32c(0, path, len) % ARRAY_LEN(current->bucket)];
	while (*link && strcmp((*link)->path, path) != 0)
		link = &(*link)->next;
	if (*link)
		return *link;
	*link = mem_zalloc(sizeof(**link) + len + 1);
	if (*link)
		memcpy((*link)->path, path, len + 1);
	return *link;
}

static bool is_namesake(const char *path, const char *link)
{
	return path && strcmp(path_basename(path), path_basename(link)) == 0;
}

void memo_forget(struct memo *memo, const char *link)
{
	for (size_t i = 0; i < ARRAY_LEN(memo->bucket); i++) {
		for (struct memo_file *file = memo->bucket[i]; file; file = file->next) {
			if (!is_namesake(file->path, link) && !is_namesake(file->parent, link))
				continue;
			mem_free(file->parent);
			file->parent = NULL;
			file->parent_known = false;
		}
	}
}
