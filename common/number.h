/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The parser for all integers that users, clients and settings give.  The whole text must be the number: blanks, a
 * plus sign, a suffix and a value outside @min to @max are errors.  A leading zero does not mean octal.
 *
 * Each function returns false if @text is NULL or not valid, and then leaves *@value as it was.
 */
#ifndef LUNETTE_NUMBER_H
#define LUNETTE_NUMBER_H

#include <stdint.h>

bool number_parse(const char *text, uint64_t min, uint64_t max, uint64_t *value);
bool number_parse_signed(const char *text, int64_t min, int64_t max, int64_t *value);
/* For addresses on a disk, which are printed in hexadecimal: also accepts the prefix "0x". */
bool number_parse_address(const char *text, uint64_t *value);
/* For file modes. */
bool number_parse_octal(const char *text, uint64_t max, uint64_t *value);
/* A duration such as "2" or "0.25", as nanoseconds. */
bool number_parse_seconds(const char *text, uint64_t *ns);

/* For a number within a longer text: reads the decimal digits at *@text, and advances it past them. */
bool number_scan(const char **text, uint64_t min, uint64_t max, uint64_t *value);

/* For text that has been validated before, or where a wrong one is as good as none: returns the number or @otherwise.
 */
int64_t number_or(const char *text, int64_t otherwise);

#endif
