/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* HTTPS to an ESXi host: trust, and requests that outlast rate limits and broken connections. */
#include <ctype.h>
#include <gnutls/abstract.h>
#include <gnutls/crypto.h>
#include <gnutls/x509.h>
#include <inttypes.h>
#include <unistd.h>

#include "common/clock.h"
#include "config.h"
#include "import/daemon/daemon.h"

#define CONNECT_TIMEOUT_S 15L
#define STALL_S 120L
#define FIRST_PAUSE_MS 250u
#define MAX_PAUSE_MS 30000u
#define PATIENCE_S 300u /* without any progress */

static struct err *error_of(struct esxi *e)
{
	return e->source.c->err;
}

/* Returns the hexadecimal digits of a fingerprint as people copy it, such as "SHA256 Fingerprint=AB:CD:...". */
static char *digits_of(const char *text, char digits[PATH_MAX])
{
	size_t n = 0;

	text = strrchr(text, '=')		  ? strrchr(text, '=') + 1
	       : strncasecmp(text, "sha", 3) == 0 ? text + strcspn(text, ": ")
						  : text;
	for (; *text && n < PATH_MAX - 1; text++)
		if (!strchr(": \t\r\n-", *text))
			digits[n++] = (char)toupper((unsigned char)*text);
	digits[n] = '\0';
	return digits;
}

static char *fingerprint_of(gnutls_x509_crt_t crt, gnutls_digest_algorithm_t algorithm, char text[100])
{
	uint8_t digest[32];
	size_t n = sizeof(digest);

	*text = '\0';
	if (!gnutls_x509_crt_get_fingerprint(crt, algorithm, digest, &n))
		for (size_t i = 0; i < n; i++)
			sprintf(text + strlen(text), "%s%02X", i ? ":" : "", digest[i]);
	return text;
}

/* Also saves loading the system's authorities, which takes megabytes for each connection. */
static bool skip_authorities(CURL *curl)
{
	return !curl_easy_setopt(curl, CURLOPT_SSL_VERIFYPEER, 0L) &&
	       !curl_easy_setopt(curl, CURLOPT_SSL_VERIFYHOST, 0L) && !curl_easy_setopt(curl, CURLOPT_CAINFO, NULL) &&
	       curl_easy_setopt(curl, CURLOPT_CAPATH, NULL) != CURLE_OUT_OF_MEMORY;
}

/* Connects without sending anything.  On failure, *@crt stays empty. */
static CURLcode fetch_certificate(struct esxi *e, gnutls_x509_crt_t crt)
{
	CURL *probe = curl_easy_duphandle(e->curl);
	struct curl_certinfo *chain = NULL;
	CURLcode code;

	curl_easy_setopt(probe, CURLOPT_URL, e->url);
	curl_easy_setopt(probe, CURLOPT_CONNECT_ONLY, 1L);
	curl_easy_setopt(probe, CURLOPT_CERTINFO, 1L);
	(void)skip_authorities(probe);
	code = probe ? curl_easy_perform(probe) : CURLE_OUT_OF_MEMORY;
	if (!code)
		code = curl_easy_getinfo(probe, CURLINFO_CERTINFO, &chain);
	for (const struct curl_slist *item = !code && chain->num_of_certs ? chain->certinfo[0] : NULL; item;
	     item = item->next)
		if (strncmp(item->data, "Cert:", 5) == 0)
			(void)gnutls_x509_crt_import(
				crt,
				&(gnutls_datum_t){ (unsigned char *)item->data + 5, (unsigned)strlen(item->data + 5) },
				GNUTLS_X509_FMT_PEM);
	curl_easy_cleanup(probe);
	return code;
}

/* Every later connection must present the key of @crt. */
static bool pin_key(struct esxi *e, gnutls_x509_crt_t crt)
{
	json_auto_t *encoded = NULL;
	gnutls_datum_t der = { 0 };
	gnutls_pubkey_t key = NULL;
	char pin[PATH_MAX];
	uint8_t digest[32];

	if (!gnutls_pubkey_init(&key) && !gnutls_pubkey_import_x509(key, crt, 0) &&
	    !gnutls_pubkey_export2(key, GNUTLS_X509_FMT_DER, &der) &&
	    !gnutls_hash_fast(GNUTLS_DIG_SHA256, der.data, der.size, digest))
		encoded = base64_encode(digest, sizeof(digest));
	gnutls_free(der.data);
	gnutls_pubkey_deinit(key);
	return encoded &&
	       !curl_easy_setopt(e->curl, CURLOPT_PINNEDPUBLICKEY,
				 path_format(pin, "sha256//%s", json_string_value(encoded))) &&
	       skip_authorities(e->curl);
}

static int cannot_reach(struct esxi *e, CURLcode code)
{
	return err_set(error_of(e), ERR_PATH_LOST, "cannot reach %s: %s; check its address and the network", e->url,
		       *e->problem ? e->problem : curl_easy_strerror(code));
}

/* Without @given, only explains why the certificate is not trusted. */
static int check_certificate(struct esxi *e, const char *given)
{
	char wanted[PATH_MAX], found[PATH_MAX], text[100];
	gnutls_x509_crt_t crt = NULL;
	CURLcode code;
	int r;

	if (given && (strspn(digits_of(given, wanted), "0123456789ABCDEF") != strlen(wanted) ||
		      (strlen(wanted) != 40 && strlen(wanted) != 64)))
		return err_set(error_of(e), ERR_INVALID,
			       "a fingerprint has 64 (SHA-256) or 40 (SHA-1) hexadecimal digits");
	code = gnutls_x509_crt_init(&crt) ? CURLE_OUT_OF_MEMORY : fetch_certificate(e, crt);
	if (code)
		r = cannot_reach(e, code);
	else if (!given)
		r = err_set(error_of(e), ERR_REFUSED,
			    "the certificate of %s is not signed by a trusted authority for that name, and has "
			    "the fingerprint %s; if the host's screen shows the same, give it with --fingerprint",
			    e->url, fingerprint_of(crt, GNUTLS_DIG_SHA256, text));
	else if (strcmp(wanted,
			digits_of(fingerprint_of(crt, strlen(wanted) == 40 ? GNUTLS_DIG_SHA1 : GNUTLS_DIG_SHA256, text),
				  found)) != 0)
		r = err_set(error_of(e), ERR_REFUSED,
			    "the certificate of %s has another fingerprint, %s; check that this is the right host",
			    e->url, text);
	else
		r = pin_key(e, crt) ? 0 : err_set(error_of(e), ERR_SYSTEM, "libcurl cannot pin the key of %s", e->url);
	gnutls_x509_crt_deinit(crt);
	return r;
}

int esxi_connect(struct esxi *e)
{
	const json_t *args = e->source.c->args;
	const char *source = js_string(args, "source");
	const char *host = import_scheme_length(source) ? source + import_scheme_length(source) : "";
	const size_t n = strcspn(host, "/@?# ");

	if (!n || (host[n] && strcmp(host + n, "/") != 0))
		return err_set(error_of(e), ERR_INVALID,
			       "the source must be esxi://HOST or vcenter://HOST, with any :PORT; "
			       "name the account with --user");
	path_format(e->url, "https://%.*s", (int)n, host);
	if (!(e->curl = curl_easy_init()))
		return err_set(error_of(e), ERR_NOMEM, "import");
	curl_easy_setopt(e->curl, CURLOPT_ERRORBUFFER, e->problem);
	curl_easy_setopt(e->curl, CURLOPT_USERAGENT, "Lunette/" PACKAGE_VERSION);
	curl_easy_setopt(e->curl, CURLOPT_NOSIGNAL, 1L);
	curl_easy_setopt(e->curl, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
	curl_easy_setopt(e->curl, CURLOPT_COOKIEFILE, "");
	curl_easy_setopt(e->curl, CURLOPT_CONNECTTIMEOUT, CONNECT_TIMEOUT_S);
	curl_easy_setopt(e->curl, CURLOPT_LOW_SPEED_LIMIT, 1L);
	curl_easy_setopt(e->curl, CURLOPT_LOW_SPEED_TIME, STALL_S);
	curl_easy_setopt(e->curl, CURLOPT_BUFFERSIZE, 512L << 10);
	return js_string(args, "fingerprint") ? check_certificate(e, js_string(args, "fingerprint")) : 0;
}

struct exchange {
	struct esxi *e;
	struct esxi_request *q;
	uint64_t position; /* of the next byte of the reply in the file */
	int r;
};

static size_t on_header(const char *line, size_t size, size_t n, void *ctx)
{
	struct exchange *x = ctx;
	char text[128];

	snprintf(text, sizeof(text), "%.*s", (int)min_u64(size * n, sizeof(text) - 1), line);
	if (strncmp(text, "HTTP/", 5) == 0 && sscanf(text, "%*s %ld", &x->q->status) == 1)
		x->position = x->q->status == 206 ? UINT64_MAX : 0;
	else if (strncasecmp(text, "Content-Range:", 14) == 0 && x->q->status == 206)
		(void)sscanf(text + 14, " bytes %" SCNu64, &x->position);
	return size * n;
}

/* A server may ignore the range, and send the whole file. */
static size_t on_data(const char *data, size_t size, size_t n, void *ctx)
{
	struct exchange *x = ctx;
	struct esxi_request *q = x->q;
	const uint64_t skipped = q->body ? 0 : min_u64(q->offset - x->position, size * n),
		       taken = min_u64(size * n - skipped, q->len);

	if (q->body ? q->status != 200 && q->status != 500 : q->status != 200 && q->status != 206)
		return size * n;
	if (x->position > q->offset)
		x->r = err_set(error_of(x->e), ERR_IO, "%s has sent another part of a file than was asked for",
			       x->e->url);
	else if (skipped && x->e->needs_ranges)
		x->r = err_set(error_of(x->e), ERR_UNSUPPORTED,
			       "%s sends only whole files; if a proxy is in between, let it pass the header Range",
			       x->e->url);
	else if (taken)
		x->r = q->sink(q->ctx, data + skipped, taken, q->offset);
	x->position += size * n;
	q->offset += taken;
	q->len -= taken;
	return x->r || skipped + taken < size * n ? 0 : size * n;
}

static int cancelled(struct esxi *e)
{
	return err_set(error_of(e), ERR_INTERRUPTED, "the import was cancelled");
}

/* libcurl also calls this while nothing arrives. */
static int on_tick(void *ctx, curl_off_t total, curl_off_t received, curl_off_t to_send, curl_off_t sent)
{
	struct exchange *x = ctx;

	(void)total, (void)received, (void)to_send, (void)sent;
	if (!x->r && x->q->sink && !x->q->body)
		x->r = x->q->sink(x->q->ctx, NULL, 0, x->q->offset);
	return x->r;
}

static struct curl_slist *headers_of(const struct esxi_request *q)
{
	struct curl_slist *headers;

	if (!q->body)
		return NULL;
	headers = curl_slist_append(NULL, q->rest_method ? "Content-Type: application/json"
							 : "Content-Type: text/xml; charset=utf-8");
	headers = curl_slist_append(headers, q->rest_header ?: "SOAPAction: \"urn:vim25/6.0\"");
	return curl_slist_append(headers, "Expect:");
}

static CURLcode perform(struct exchange *x)
{
	struct curl_slist *headers = headers_of(x->q);
	const struct esxi_request *q = x->q;
	char url[PATH_MAX], range[PATH_MAX];
	CURL *curl = x->e->curl;
	curl_off_t size = -1;
	CURLcode code;

	curl_easy_setopt(curl, CURLOPT_URL, path_format(url, "%s%s", x->e->url, q->path));
	curl_easy_setopt(curl, CURLOPT_HTTPGET, 1L);
	curl_easy_setopt(curl, CURLOPT_CUSTOMREQUEST, q->rest_method);
	if (q->body)
		curl_easy_setopt(curl, CURLOPT_POSTFIELDS, q->body);
	else if (!q->len)
		curl_easy_setopt(curl, CURLOPT_NOBODY, 1L);
	curl_easy_setopt(curl, CURLOPT_RANGE,
			 q->body || !q->len
				 ? NULL
				 : path_format(range, "%" PRIu64 "-%" PRIu64, q->offset, q->offset + q->len - 1));
	curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers);
	curl_easy_setopt(curl, CURLOPT_HEADERFUNCTION, on_header);
	curl_easy_setopt(curl, CURLOPT_HEADERDATA, x);
	curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, on_data);
	curl_easy_setopt(curl, CURLOPT_WRITEDATA, x);
	curl_easy_setopt(curl, CURLOPT_XFERINFOFUNCTION, on_tick);
	curl_easy_setopt(curl, CURLOPT_XFERINFODATA, x);
	curl_easy_setopt(curl, CURLOPT_NOPROGRESS, 0L);
	*x->e->problem = '\0';
	code = curl_easy_perform(curl);
	curl_easy_setopt(curl, CURLOPT_HTTPHEADER, NULL);
	curl_easy_setopt(curl, CURLOPT_NOPROGRESS, 1L);
	curl_easy_getinfo(curl, CURLINFO_CONTENT_LENGTH_DOWNLOAD_T, &size);
	x->q->size = (uint64_t)size;
	curl_slist_free_all(headers);
	return code;
}

int esxi_pause(struct esxi *e, unsigned ms)
{
	for (unsigned waited = 0; waited < ms;
	     waited += FIRST_PAUSE_MS, usleep((unsigned)min_u64(ms, FIRST_PAUSE_MS) * 1000))
		if (!progress_report(e->source.c->progress, "waiting for the source", 0, 0, ""))
			return cancelled(e);
	return 0;
}

int esxi_request(struct esxi *e, struct esxi_request *q)
{
	const uint64_t wanted = q->len;
	uint64_t progress_ns = clock_boot_ns();

	for (unsigned pause = FIRST_PAUSE_MS;; pause = (unsigned)min_u64(2 * pause, MAX_PAUSE_MS)) {
		struct exchange x = { e, q, 0, 0 };
		const uint64_t before = q->offset;
		CURLcode code;
		bool busy;

		q->status = 0;
		code = perform(&x);
		busy = q->status == 503 || q->status == 429 || q->status == 502 || q->status == 504;
		e->reached |= q->status != 0;
		if (x.r || (!q->body && wanted && !q->len) || (!code && !busy))
			return x.r;
		if (q->body && !q->len)
			return err_set(error_of(e), ERR_TOO_BIG, "an answer of %s is too long", e->url);
		if (code == CURLE_PEER_FAILED_VERIFICATION && !e->reached)
			return check_certificate(e, NULL);
		if (q->body) {
			q->offset = 0;
			q->len = wanted;
		} else if (q->offset != before) {
			progress_ns = clock_boot_ns();
			pause = FIRST_PAUSE_MS;
		}
		if (!e->reached || code == CURLE_SSL_PINNEDPUBKEYNOTMATCH ||
		    (q->once && !busy && code != CURLE_COULDNT_CONNECT) ||
		    clock_boot_ns() - progress_ns > PATIENCE_S * NS_PER_S)
			return code ? cannot_reach(e, code)
				    : err_set(error_of(e), ERR_PATH_LOST,
					      "%s has answered with HTTP status %ld for %u seconds; try again later",
					      e->url, q->status, PATIENCE_S);
		if (esxi_pause(e, pause))
			return -EINTR;
	}
}
