/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Secrets in text files, as editors and shells write them. */
#ifndef LUNETTE_SECRET_H
#define LUNETTE_SECRET_H

#include <stddef.h>
#include <stdio.h>

#include "common/err.h"

/* Removes a byte order mark, and the carriage returns of line ends, in place. */
char *secret_plain_text(char *text);
/* Reads the first line of @file without its end.  It may be empty.  One that does not fit, or UTF-16, is an error. */
int secret_read_line(FILE *file, char *secret, size_t size, struct err *err);

#endif
