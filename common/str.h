/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Strings in fresh memory; parts of paths. */
#ifndef LUNETTE_STR_H
#define LUNETTE_STR_H

#include <stdarg.h>
#include <stdbool.h>

/* printf; NULL when out of memory.  mem_free(). */
char *str_fmt(const char *fmt, ...) __attribute__((format(printf, 1, 2)));
char *str_vfmt(const char *fmt, va_list ap) __attribute__((format(printf, 1, 0)));

/* Is @end what @s ends with, in whatever case? */
bool str_ends_nocase(const char *s, const char *end);

/* The directory that @path is in: "." where it names none, "/" of what is in the root.  NULL when out of
 * memory.  mem_free(). */
char *path_dirname(const char *path);
/* The last component, a part of @path. */
const char *path_basename(const char *path);
/* What of @path lies below @dir, which isn't "/": it begins with a slash.  NULL: it doesn't lie there. */
const char *path_below(const char *path, const char *dir);
/* Whether @path is an entry of @dir itself.  Only the names are compared. */
bool path_is_in(const char *path, const char *dir);
/* How a file in @dir names @path.  Both begin in one place and have no "." and "..".  NULL when out of memory.
 * mem_free(). */
char *path_relative(const char *dir, const char *path);

/* False if either is NULL. */
bool str_equal(const char *a, const char *b);

#endif
