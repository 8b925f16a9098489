/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* sha256.c for the static programs, which have no GnuTLS. */
#include <nettle/nettle-meta.h>

#include "common/mem.h"
#include "snapshot/backup/backup.h"

void sha256_add(struct sha256 *h, const void *data, size_t len)
{
	if (!h->error && !h->state) {
		h->state = mem_alloc(nettle_sha256.context_size);
		h->error = !h->state;
		if (h->state)
			nettle_sha256.init(h->state);
	}
	if (!h->error)
		nettle_sha256.update(h->state, len, data);
}

int sha256_digest(struct sha256 *h, uint8_t sum[32], struct err *err)
{
	if (h->error)
		return err_set(err, ERR_NOMEM, "SHA-256");
	nettle_sha256.digest(h->state, nettle_sha256.digest_size, sum);
	mem_free(h->state);
	h->state = NULL;
	return 0;
}
