/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* SHA-256 by GnuTLS, which uses more of the CPU's extensions than Nettle does. */
#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>

#include "snapshot/backup/backup.h"

void sha256_add(struct sha256 *h, const void *data, size_t len)
{
	gnutls_hash_hd_t state = h->state;

	if (!h->error && !state)
		h->error = gnutls_hash_init(&state, GNUTLS_DIG_SHA256);
	if (h->error)
		return;
	h->state = state;
	h->error = gnutls_hash(state, data, len);
}

int sha256_digest(struct sha256 *h, uint8_t sum[32], struct err *err)
{
	if (h->state)
		gnutls_hash_deinit(h->state, sum);
	h->state = NULL;
	return h->error ? err_set(err, ERR_IO, "SHA-256: %s", gnutls_strerror(h->error)) : 0;
}
