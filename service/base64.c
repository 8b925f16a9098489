/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include <gnutls/gnutls.h>
#include <string.h>

#include "service/service.h"

static json_t *convert(int (*codec)(const gnutls_datum_t *, gnutls_datum_t *), const void *data, size_t len)
{
	gnutls_datum_t out;
	json_t *text;

	if (codec(&(gnutls_datum_t){ (void *)data, (unsigned)len }, &out) < 0)
		return NULL;
	text = json_stringn_nocheck((char *)out.data, out.size);
	gnutls_free(out.data);
	return text;
}

json_t *base64_encode(const void *data, size_t len)
{
	return convert(gnutls_base64_encode2, data, len);
}

json_t *base64_decode(const char *text)
{
	return convert(gnutls_base64_decode2, text, strlen(text));
}
