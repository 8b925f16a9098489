/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "common/secret.h"

#include <errno.h>
#include <string.h>

#define BYTE_ORDER_MARK "\xef\xbb\xbf"
#define MAX_LINE 2048u

char *secret_plain_text(char *text)
{
	const char *from = text;
	char *to = text;

	if (strncmp(from, BYTE_ORDER_MARK, strlen(BYTE_ORDER_MARK)) == 0)
		from += strlen(BYTE_ORDER_MARK);
	for (; *from; from++)
		if (from[0] != '\r' || (from[1] && from[1] != '\n'))
			*to++ = *from;
	*to = '\0';
	return text;
}

int secret_read_line(FILE *file, char *secret, size_t size, struct err *err)
{
	char line[MAX_LINE + 1] = "";
	bool is_text;
	size_t len = 0;
	int byte, r = 0;

	while (len < MAX_LINE && (byte = getc(file)) != EOF && byte != '\n')
		line[len++] = (char)byte;
	is_text = strlen(line) == len;
	len = strcspn(secret_plain_text(line), "\r");
	if (ferror(file))
		r = err_sys(err, errno, "cannot read it");
	else if (!is_text)
		r = err_set(err, ERR_INVALID, "it is not UTF-8 text; save it in that encoding");
	else if (len >= size)
		r = err_set(err, ERR_INVALID, "its first line must have 1 to %zu bytes", size - 1);
	else
		snprintf(secret, size, "%.*s", (int)len, line);
	explicit_bzero(line, sizeof(line));
	return r;
}
