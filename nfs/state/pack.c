/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Bytes as a file name, in the URL form of base64.  A sector is mostly zeroes, so it is packed first: a mask of its
 * eight-byte words that are not zero, and for each of those a mask of its bytes that are not zero, and these bytes.
 */
#include <nettle/base64.h>
#include <string.h>

#include "nfs/state/state.h"

#define WORD 8u
#define WORDS (NAS_SECTOR / WORD)
#define PACKED_BYTES (2 * WORD + WORDS + NAS_SECTOR)

static_assert(BASE64_ENCODE_RAW_LENGTH(PACKED_BYTES) < NAS_PACKED_TEXT, "the longest sector fits");
static_assert(BASE64_ENCODE_RAW_LENGTH(NAS_HANDLE_BYTES) < VMFS_KEY_BYTES, "the longest handle fits");

static size_t encode(const void *bytes, size_t len, char *text)
{
	struct base64_encode_ctx ctx;
	size_t n;

	base64url_encode_init(&ctx);
	n = base64_encode_update(&ctx, text, len, bytes);
	n += base64_encode_final(&ctx, text + n);
	text[n] = '\0';
	return n;
}

static bool decode(const char *text, uint8_t bytes[NAS_PACKED_TEXT], size_t *len)
{
	struct base64_decode_ctx ctx;

	*len = NAS_PACKED_TEXT;
	base64url_decode_init(&ctx);
	return strlen(text) < NAS_PACKED_TEXT && base64_decode_update(&ctx, len, bytes, strlen(text), text) &&
	       base64_decode_final(&ctx);
}

static uint8_t *pack_word(const uint8_t *word, uint8_t *out)
{
	uint8_t *mask = out++;

	*mask = 0;
	for (unsigned i = 0; i < WORD; i++) {
		if (word[i]) {
			*mask |= (uint8_t)(1u << i);
			*out++ = word[i];
		}
	}
	return out;
}

size_t nas_pack(uint64_t id, const uint8_t *image, char text[NAS_PACKED_TEXT])
{
	uint8_t packed[PACKED_BYTES], *end = packed + 2 * WORD;
	uint64_t words = 0;

	le64_put(packed, id);
	if (!image)
		return encode(packed, WORD, text);
	for (unsigned i = 0; i < WORDS; i++) {
		if (le64_at(image + i * WORD)) {
			words |= 1ull << i;
			end = pack_word(image + i * WORD, end);
		}
	}
	le64_put(packed + WORD, words);
	return encode(packed, (size_t)(end - packed), text);
}

int nas_unpack(const char *text, uint8_t *image)
{
	uint8_t packed[NAS_PACKED_TEXT] = { 0 };
	size_t len, at = 2 * WORD;
	uint64_t words;

	if (!decode(text, packed, &len))
		return -1;
	if (len == WORD)
		return 0;
	words = le64_at(packed + WORD);
	memset(image, 0, NAS_SECTOR);
	for (unsigned i = 0; i < WORDS; i++) {
		const unsigned mask = words >> i & 1 ? packed[at++] : 0;

		for (unsigned k = 0; k < WORD; k++)
			if (mask >> k & 1)
				image[i * WORD + k] = packed[at++];
	}
	return at == len ? 1 : -1;
}

void nas_handle_to_text(const struct nas_handle *h, char text[VMFS_KEY_BYTES])
{
	encode(h->data, h->len, text);
}

bool nas_handle_from_text(const char *text, struct nas_handle *h)
{
	uint8_t bytes[NAS_PACKED_TEXT];
	size_t len;

	if (!decode(text, bytes, &len) || !len || len > sizeof(h->data))
		return false;
	h->len = (uint32_t)len;
	memcpy(h->data, bytes, len);
	return true;
}
