/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: check */
/*
 * Request decoding of the HTTPS server: SOAP, property queries, chunks, JSON, ranges and cookies.  The input is used
 * as it is, and as a list of edits to valid requests.
 */
#include <stdlib.h>

#include "api/vim/vim.h"
#include "tests/fuzz/fuzz.h"

#define REQUIRE(condition) ((condition) ? (void)0 : (fputs("failed: " #condition "\n", stderr), abort()))

const uint64_t fuzz_default_runs = 5000;

/* Each target returns whether it accepted the text. */
static bool soap(const char *text, size_t size)
{
	struct client client = { 0 };
	struct vim_call v = { .client = &client,
			      .method = vim_method_find("RetrieveProperties", "PropertyCollector"),
			      .cache = json_object() };
	json_auto_t *echo = DATA(NULL, VAL("text", js_utf8(text))), *back = NULL;
	bool accepted;
	char *reply;

	client.identity = vim_keep(&v, json_pack("{s:s}", "key", "fuzz"));
	v.args = vim_soap_decode(text, size, NULL);
	accepted = v.args && !vim_do_retrieve(&v) && json_array_size(items(v.result));
	json_object_set(echo, "returnval", v.result);
	reply = vim_soap_encode("reply", echo, &size);
	back = vim_soap_decode(reply, size, NULL);
	REQUIRE(vim_arg_text(back, "text"));
	free(reply);
	vim_release(&v);
	return accepted;
}

static bool chunks(const char *text, size_t size)
{
	struct client client = { 0 };
	struct request q = { .client = &client, .chunked = true, .in = fmemopen((void *)text, size, "r") };
	json_auto_t *body = NULL;
	const int r = request_json(&q, &body);

	fclose(q.in);
	REQUIRE(r ? client.err.msg[0] != 0 : json_is_object(body));
	return !r;
}

static bool headers(const char *text, size_t size)
{
	json_auto_t *values = DATA(NULL, VAL("range cookie", js_utf8(text)));
	const struct request q = { .headers = values };
	uint64_t offset, length;
	const int status = request_range(&q, size, &offset, &length);
	char token[64];

	REQUIRE(offset <= size && length <= size - offset);
	return request_cookie(&q, SOAP_COOKIE, token) || status == 206;
}

static const struct {
	bool (*run)(const char *text, size_t size);
	const char *valid;
} targets[] = {
	{ soap,
	  "<Envelope><Body><RetrieveProperties><specSet><propSet><type>ManagedEntity</type><pathSet>name</pathSet>"
	  "</propSet><objectSet><obj type='Folder'>ha-folder-vm</obj><skip>true</skip><selectSet><name>up</name>"
	  "<type>ManagedEntity</type><path>parent</path><selectSet><name>up</name></selectSet></selectSet>"
	  "</objectSet></specSet></RetrieveProperties></Body></Envelope>" },
	{ chunks, "6\r\n{\"vm\":\r\na;x\r\n[1,{},\"\"]}\r\n0\r\n\r\n" },
	{ headers, "bytes=2-100" },
	{ headers, "a=b; " SOAP_COOKIE "=\"0123abcd\"" },
};

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	MEM_AUTO char *raw = memcpy(mem_zalloc(size + 1), data, size);

	client_init(-1); /* queries to the broker fail */
	for (size_t i = 0; i < ARRAY_LEN(targets); i++) {
		MEM_AUTO char *text = mem_strdup(targets[i].valid);
		const size_t n = strlen(text);

		REQUIRE(size > 2 || targets[i].run(text, n));
		targets[i].run(raw, size);
		for (size_t k = 0; k + 3 <= size && k < 9; k += 3) {
			text[(data[k] << 8 | data[k + 1]) % n] =
				data[k + 2] & 0x80 ? text[data[k + 2] % n] : raw[k + 2];
			targets[i].run(text, n);
		}
	}
	return 0;
}
