/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: check */
/*
 * What a SCSI unit answers, with any bytes in it and cut anywhere.  Inputs start with a byte that names
 * the decoder and one that says how much of a good answer there is; then come changes of it.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "blockio/scsi/scsi_cmd.h"
#include "common/checked.h"
#include "common/mem.h"
#include "tests/fuzz/fuzz.h"

const uint64_t fuzz_default_runs = 300000;

enum kind { INQUIRY, CAPACITY, WWID, LIMITS, PROVISIONING, KEYS, RESERVATION, CAPS, FULL, COPYING, SENSE, KINDS };
#define BYTES 128

static void good(enum kind kind, uint8_t *d)
{
	memset(d, 0, BYTES);
	switch (kind) {
	case INQUIRY: memcpy(d + 2, "\x06\x02\x5b", 3); break;
	case CAPACITY:
		sc_put64(d, 0xfffff);
		sc_put32(d + 8, 512);
		d[13] = 3;
		d[14] = 0xc0;
		break;
	case WWID:
		d[1] = 0x83;
		sc_put16(d + 2, 60);
		memcpy(d + 4, "\x02\x01\x00\x10LUNETTE disk 000", 20);
		memcpy(d + 24, "\x01\x02\x00\x08\x01\x02\x03\x04\x05\x06\x07\x08", 12);
		memcpy(d + 36, "\x01\x03\x00\x10\x60\x01\x40\x50", 8);
		break;
	case LIMITS:
		d[1] = 0xb0;
		sc_put16(d + 2, 60);
		d[5] = 1;
		break;
	case PROVISIONING:
		d[1] = 0xb2;
		sc_put16(d + 2, 4);
		d[5] = 0xe0;
		break;
	case KEYS: sc_put32(d + 4, 40); break;
	case RESERVATION:
		sc_put32(d + 4, 16);
		d[21] = 7;
		break;
	case CAPS:
		sc_put16(d, 8);
		memcpy(d + 2, "\x01\x80\x80", 3);
		break;
	case FULL:
		sc_put32(d + 4, 2 * 56);
		for (int i = 0; i < 2; i++) {
			uint8_t *x = d + 8 + 56 * i;

			x[12] = 1;
			x[13] = 7;
			sc_put32(x + 20, 32);
			x[24] = 0x05;
			sc_put16(x + 26, 28);
			memcpy(x + 28, "iqn.2026-01.org.lunette:host", 28);
		}
		break;
	case COPYING:
		sc_put32(d, 42);
		memcpy(d + 8, "\x00\x02\x00\x01\x00\x00\x04\x00\x10", 9);
		memcpy(d + 43, "\x02\x02\xe4", 3);
		break;
	case SENSE: memcpy(d, "\x70\x00\x05\x00\x00\x00\x00\x0a", 8); break;
	default: break;
	}
}

static int wrong(enum kind kind, const char *what)
{
	printf("decoder %d: %s\n", (int)kind, what);
	return 1;
}

static bool is_text(const char *s, size_t size)
{
	for (size_t i = 0; i < size; i++) {
		if (!s[i])
			return true;
		if (s[i] < 0x20 || s[i] > 0x7e)
			return false;
	}
	return false;                           /* not ended */
}

static int keys(const uint8_t *d, size_t n)
{
	uint64_t k[4] = { 0 };
	int r = sc_pr_keys_parse(d, n, NULL, k, 3);

	if (r < 0 ? r != -EUCLEAN : r > 65536)
		return wrong(KEYS, "number of keys");
	return k[3] ? wrong(KEYS, "more than asked for") : 0;
}

static int full(const uint8_t *d, size_t n)
{
	struct sc_pr_holder h[3];
	int r = sc_pr_full_parse(d, n, h, 2);

	for (int i = 0; i < r && i < 2; i++)
		if (!is_text(h[i].initiator, sizeof(h[i].initiator)))
			return wrong(FULL, "initiator");
	return r > (int)(n / 24) ? wrong(FULL, "more than there is room for") : 0;
}

static int sense(const uint8_t *d, size_t n)
{
	struct sc_sense s;
	enum sc_verdict v;

	if (sc_sense_parse(d, n, &s))
		return 0;
	v = sc_judge(n ? d[n - 1] : 0, &s);
	if (sc_errno(v) > 0 || !sc_verdict_to_str(v)[0] || !strcmp(sc_verdict_to_str(v), "unknown"))
		return wrong(SENSE, "verdict");
	/* only good news are no error */
	v = sc_judge(SC_CHECK_CONDITION, &s);
	return v == SC_OK && (s.key != 1 || s.deferred) ? wrong(SENSE, "an error that is none") : 0;
}

static int decode(enum kind kind, const uint8_t *d, size_t n)
{
	struct sc_inquiry inq;
	struct sc_capacity cap;
	struct sc_limits lim;
	struct sc_provisioning prov;
	struct sc_pr_reservation rv;
	struct sc_pr_caps caps;
	struct sc_copy_limits copy;
	char wwid[160];
	int r;

	switch (kind) {
	case INQUIRY:
		if (!sc_inquiry_parse(d, n, &inq) &&
		    (!is_text(inq.vendor, 9) || !is_text(inq.product, 17) || !is_text(inq.revision, 5)))
			return wrong(kind, "text");
		break;
	case CAPACITY:
		if (!sc_capacity_parse(d, n, &cap) &&
		    (!cap.blocks || cap.blocks > UINT64_MAX / cap.block_size ||
		     cap.block_size % 512 || cap.physical_size < cap.block_size))
			return wrong(kind, "size");
		break;
	case WWID:
		r = sc_wwid_parse(d, n, wwid, sizeof(wwid));
		if (!r && !is_text(wwid, sizeof(wwid)))
			return wrong(kind, "text");
		break;
	case LIMITS:
		if (sc_limits_parse(d, n, &lim) && (lim.caw_blocks || lim.same_blocks))
			return wrong(kind, "limits of what was not understood");
		break;
	case PROVISIONING:
		if (sc_provisioning_parse(d, n, &prov) && (prov.unmap || prov.same_unmap))
			return wrong(kind, "provisioning of what was not understood");
		break;
	case KEYS: return keys(d, n);
	case RESERVATION:
		if (sc_pr_reservation_parse(d, n, &rv) && rv.held)
			return wrong(kind, "held, though not understood");
		break;
	case CAPS: sc_pr_caps_parse(d, n, &caps); break;
	case FULL: return full(d, n);
	case COPYING:
		if (sc_copy_limits_parse(d, n, &copy) ? copy.block_to_block : !copy.granularity)
			return wrong(kind, "limits of copies");
		break;
	case SENSE: return sense(d, n);
	default: break;
	}
	return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	enum kind kind;
	uint8_t *exact, buf[BYTES];
	size_t n;
	int r;

	if (size < 2)
		return 0;
	kind = (enum kind)(data[0] % KINDS);
	n = data[1] & 0x80 ? BYTES : data[1];   /* whole, or cut */
	good(kind, buf);
	for (size_t i = 2; i + 1 < size; i += 2)        /* place, value */
		buf[data[i] % BYTES] = data[i + 1];
	exact = mem_zalloc(n ? n : 1);          /* its end is the end */
	if (!exact)
		return 0;
	memcpy(exact, buf, n);
	r = decode(kind, exact, n);
	mem_free(exact);
	return r;
}
