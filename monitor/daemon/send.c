/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Sends notifications: mail through the system's sendmail, and webhooks through libcurl. */
#include <curl/curl.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "config.h"
#include "monitor/daemon/daemon.h"

#define MAIL_TIMEOUT_S 60u
#define CONNECT_TIMEOUT_S 10L
#define HTTP_TIMEOUT_S 20L
#define BODY_LINE_BYTES 57u /* 76 characters of Base64 */
#define WORD_BYTES 39u

static size_t discard(const char *data, size_t size, size_t n, void *ctx)
{
	(void)data, (void)ctx;
	return size * n;
}

/* Errors do not quote the URL, which is a secret.  A redirection is not followed. */
static int post(const char *url, const json_t *notice, struct err *err)
{
	struct curl_slist *headers = curl_slist_append(NULL, "Content-Type: application/json");
	char *body = json_dumps(notice, JSON_COMPACT);
	CURLcode code = CURLE_OUT_OF_MEMORY;
	CURL *curl = curl_easy_init();
	long status = 0;

	if (curl && body && headers) {
		curl_easy_setopt(curl, CURLOPT_URL, url);
		curl_easy_setopt(curl, CURLOPT_POSTFIELDS, body);
		curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers);
		curl_easy_setopt(curl, CURLOPT_USERAGENT, "Lunette/" PACKAGE_VERSION);
		curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
		curl_easy_setopt(curl, CURLOPT_CONNECTTIMEOUT, CONNECT_TIMEOUT_S);
		curl_easy_setopt(curl, CURLOPT_TIMEOUT, HTTP_TIMEOUT_S);
		curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, discard);
		code = curl_easy_perform(curl);
		curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
	}
	curl_easy_cleanup(curl);
	curl_slist_free_all(headers);
	free(body);
	if (code)
		return err_set(err, ERR_GONE, "cannot reach the webhook: %s; check its URL and the network",
			       curl_easy_strerror(code));
	return status / 100 == 2
		       ? 1
		       : err_set(err, ERR_GONE, "the webhook has answered with HTTP status %ld; check its URL", status);
}

/* Prints @text as lines of Base64 between @before and @after.  No line ends inside a character. */
static void print_encoded(FILE *out, const char *text, size_t line_bytes, const char *before, const char *after)
{
	for (size_t n; *text; text += n) {
		json_auto_t *encoded = NULL;

		for (n = strnlen(text, line_bytes); *before && (text[n] & 0xc0) == 0x80;)
			n--;
		encoded = base64_encode(text, n);
		fprintf(out, "%s%s%s\n", before, json_string_value(encoded), after);
	}
}

static const char *heading_of(const json_t *notice)
{
	return js_is(notice, "event", "raised") ? js_string(notice, "severity") : js_string(notice, "event");
}

static char *body_of(const json_t *notices)
{
	char *body = NULL, when[64];
	json_t *notice, *host;
	size_t i, k, size;
	FILE *out = open_memstream(&body, &size);
	struct tm tm;

	json_array_foreach(out ? notices : NULL, i, notice) {
		const time_t time = (time_t)js_number(notice, "time");

		strftime(when, sizeof(when), "%F %T %Z", localtime_r(&time, &tm));
		fprintf(out, "%s: %s: %s\r\n%s\r\nAlarm %llu, raised %s", heading_of(notice), js_string(notice, "type"),
			js_string(notice, "subject"), js_string(notice, "message"),
			(unsigned long long)js_number(notice, "id"), when);
		json_array_foreach(json_object_get(notice, "hosts"), k, host)
			fprintf(out, "%s%s", k ? ", " : " on ", json_string_value(host));
		fputs("\r\n\r\n", out);
	}
	if (out)
		fclose(out);
	return body;
}

/* Names are users' text, so they appear only in Base64.  sendmail adds the sender. */
static char *mail_of(const char *address, const json_t *notices)
{
	const json_t *first = json_array_get(notices, 0);
	char *body = body_of(notices), *mail = NULL, subject[PATH_MAX];
	size_t size;
	FILE *out = body ? open_memstream(&mail, &size) : NULL;

	path_format(subject, "[Lunette %s] %s: %s: %s%s", js_string(first, "sender"), heading_of(first),
		    js_string(first, "type"), js_string(first, "subject"),
		    json_array_size(notices) > 1 ? ", and more" : "");
	for (char *p = subject; *p; p++)
		if ((unsigned char)*p < ' ')
			*p = ' ';
	if (out) {
		fprintf(out,
			"To: %s\nAuto-Submitted: auto-generated\nMIME-Version: 1.0\n"
			"Content-Type: text/plain; charset=UTF-8\n"
			"Content-Transfer-Encoding: base64\nSubject:",
			address);
		print_encoded(out, subject, WORD_BYTES, " =?UTF-8?B?", "?=");
		fputc('\n', out);
		print_encoded(out, body, BODY_LINE_BYTES, "", "");
		fclose(out);
	}
	free(body);
	return mail;
}

static int send_mail(const char *address, const json_t *notices, struct err *err)
{
	MEM_AUTO char *program = proc_which("sendmail");
	const char *const argv[] = { program ?: "/usr/sbin/sendmail", "-i", "--", address, NULL };
	char *mail = mail_of(address, notices);
	int r = mail ? proc_capture(argv, &(struct proc_limits){ .input = mail, .timeout_s = MAIL_TIMEOUT_S }, NULL,
				    err)
		     : err_set(err, ERR_NOMEM, "mail");

	free(mail);
	if (r == -ENOENT)
		r = err_set(err, ERR_GONE,
			    "cannot send mail: the host has no sendmail; "
			    "install a mail transfer agent such as msmtp-mta or postfix");
	if (r)
		return r;
	return (int)json_array_size(notices);
}

int monitor_send(const char *address, const json_t *notices, struct err *err)
{
	return strstr(address, "://") ? post(address, json_array_get(notices, 0), err)
				      : send_mail(address, notices, err);
}
