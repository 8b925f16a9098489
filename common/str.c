/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "common/str.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "common/mem.h"

char *str_vfmt(const char *fmt, va_list ap)
{
	va_list again;
	char *s;
	int n;

	va_copy(again, ap);
	n = vsnprintf(NULL, 0, fmt, ap);
	s = n < 0 ? NULL : mem_alloc((size_t)n + 1);
	if (s)
		(void)vsnprintf(s, (size_t)n + 1, fmt, again);
	va_end(again);
	return s;
}

char *str_fmt(const char *fmt, ...)
{
	va_list ap;
	char *s;

	va_start(ap, fmt);
	s = str_vfmt(fmt, ap);
	va_end(ap);
	return s;
}

bool str_ends_nocase(const char *s, const char *end)
{
	size_t n = strlen(s), k = strlen(end);

	return n >= k && strcasecmp(s + n - k, end) == 0;
}

char *path_dirname(const char *path)
{
	const char *slash = strrchr(path, '/');

	if (!slash)
		return mem_strdup(".");
	return slash == path ? mem_strdup("/") : str_fmt("%.*s", (int)(slash - path), path);
}

const char *path_basename(const char *path)
{
	const char *slash = strrchr(path, '/');

	return slash ? slash + 1 : path;
}

const char *path_below(const char *path, const char *dir)
{
	size_t n = strlen(dir);

	if (!n || strcmp(dir, "/") == 0)
		return NULL;
	return strncmp(path, dir, n) == 0 && path[n] == '/' ? path + n : NULL;
}

char *path_relative(const char *dir, const char *path)
{
	size_t same = 0, ups = 0, i = 0;
	char *out;

	/* components that both have */
	for (; dir[i] && dir[i] == path[i]; i++)
		if (dir[i] == '/')
			same = i + 1;
	if (!dir[i] && path[i] == '/')
		same = i + 1;
	for (const char *p = strlen(dir) > same ? dir + same : ""; *p; p++)
		ups += p[0] != '/' && (p[1] == '/' || !p[1]);
	out = mem_alloc(3 * ups + strlen(path + same) + 1);
	if (!out)
		return NULL;
	for (i = 0; i < ups; i++)
		memcpy(out + 3 * i, "../", 3);
	strcpy(out + 3 * ups, path + same);
	return out;
}

bool str_equal(const char *a, const char *b)
{
	return a && b && strcmp(a, b) == 0;
}

bool path_is_in(const char *path, const char *dir)
{
	const char *rest = path_below(path, dir);

	return rest && rest + 1 == path_basename(path);
}
