/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Sends notifications: webhooks and SMTP through libcurl, and other mail through the system's sendmail. */
#include <curl/curl.h>
#include <netdb.h>
#include <unistd.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>

#include "config.h"
#include "monitor/daemon/daemon.h"
#include "monitor/notify.h"

#define MAIL_TIMEOUT_S 60L
#define CONNECT_TIMEOUT_S 10L
#define HTTP_TIMEOUT_S 20L

static size_t discard(const char *data, size_t size, size_t n, void *ctx)
{
	(void)data, (void)ctx;
	return size * n;
}

/* libcurl with GnuTLS takes certificates only from a file. */
static CURLcode perform(CURL *curl, const struct monitor_target *target, long timeout_s, long *status)
{
	const char *ca = target->ca;
	FD_AUTO int ca_fd = ca ? memfd_create("ca", MFD_CLOEXEC) : -1;
	char path[PATH_MAX];
	CURLcode code;

	if (ca && dprintf(ca_fd, "%s", ca) < 0)
		return CURLE_OUT_OF_MEMORY;
	if (ca) {
		curl_easy_setopt(curl, CURLOPT_CAINFO, path_format(path, "/proc/self/fd/%d", ca_fd));
		curl_easy_setopt(curl, CURLOPT_CAPATH, NULL);
	}
	curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
	curl_easy_setopt(curl, CURLOPT_CONNECTTIMEOUT, CONNECT_TIMEOUT_S);
	curl_easy_setopt(curl, CURLOPT_TIMEOUT, timeout_s);
	curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, discard);
	code = curl_easy_perform(curl);
	curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, status);
	return code;
}

/* Errors do not quote the URL, which is a secret.  A redirection is not followed. */
static int post(const struct monitor_target *target, const json_t *request, struct err *err)
{
	struct curl_slist *headers = curl_slist_append(NULL, "Content-Type: application/json");
	char *body = json_dumps(request, JSON_COMPACT);
	CURLcode code = CURLE_OUT_OF_MEMORY;
	CURL *curl = curl_easy_init();
	long status = 0;

	if (curl && body && headers) {
		curl_easy_setopt(curl, CURLOPT_URL, target->address);
		curl_easy_setopt(curl, CURLOPT_POSTFIELDS, body);
		curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers);
		curl_easy_setopt(curl, CURLOPT_USERAGENT, "Lunette/" PACKAGE_VERSION);
		code = perform(curl, target, HTTP_TIMEOUT_S, &status);
	}
	curl_easy_cleanup(curl);
	curl_slist_free_all(headers);
	free(body);
	if (code)
		return err_set(err, ERR_GONE, "cannot reach the webhook: %s; check its URL and the network",
			       curl_easy_strerror(code));
	if (status / 100 != 2)
		return err_set(err, ERR_GONE, "the webhook has answered with HTTP status %ld; check its URL and format",
			       status);
	return 0;
}

static const char *smtp_remedy(CURLcode code, long status)
{
	switch (code) {
	case CURLE_LOGIN_DENIED:
		return "check the user and the password";
	case CURLE_PEER_FAILED_VERIFICATION:
	case CURLE_SSL_CACERT_BADFILE:
		return "check the server's name, or give its CA certificate";
	case CURLE_USE_SSL_FAILED:
		return "use a port with TLS, or turn TLS off for this target";
	default:
		return status >= 400 ? "check the sender, the recipient and the login"
				     : "check the server and the network";
	}
}

/* libcurl greets with the path of the URL, or else with the host's name without its domain. */
static char *smtp_url(const char *server, char url[PATH_MAX])
{
	const struct addrinfo hints = { .ai_flags = AI_CANONNAME };
	const char *path = strchrnul(strstr(server, "//") + 2, '/');
	struct addrinfo *found = NULL;
	char host[HOST_NAME_MAX + 1] = "";

	if (*path && path[1])
		return path_format(url, "%s", server);
	(void)gethostname(host, sizeof(host));
	if (!strchr(host, '.') && getaddrinfo(host, NULL, &hints, &found) != 0)
		found = NULL;
	path_format(url, "%.*s/%s", (int)(path - server), server,
		    found && found->ai_canonname ? found->ai_canonname : host);
	if (found)
		freeaddrinfo(found);
	return url;
}

static int send_smtp(const struct monitor_target *target, char *mail, struct err *err)
{
	struct curl_slist *recipients = curl_slist_append(NULL, target->address);
	const bool plain = target->tls == CODEC_OFF;
	char url[PATH_MAX];
	FILE *input = fmemopen(mail, strlen(mail), "r");
	char detail[CURL_ERROR_SIZE] = "";
	CURLcode code = CURLE_OUT_OF_MEMORY;
	CURL *curl = curl_easy_init();
	long status = 0;

	if (curl && recipients && input) {
		curl_easy_setopt(curl, CURLOPT_URL, smtp_url(target->smtp, url));
		curl_easy_setopt(curl, CURLOPT_USE_SSL, (long)(plain ? CURLUSESSL_NONE : CURLUSESSL_ALL));
		curl_easy_setopt(curl, CURLOPT_USERNAME, target->user);
		curl_easy_setopt(curl, CURLOPT_PASSWORD, target->password);
		curl_easy_setopt(curl, CURLOPT_MAIL_FROM, target->from);
		curl_easy_setopt(curl, CURLOPT_MAIL_RCPT, recipients);
		curl_easy_setopt(curl, CURLOPT_UPLOAD, 1L);
		curl_easy_setopt(curl, CURLOPT_READDATA, input);
		curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, detail);
		code = perform(curl, target, MAIL_TIMEOUT_S, &status);
	}
	curl_easy_cleanup(curl);
	curl_slist_free_all(recipients);
	if (input)
		fclose(input);
	if (!code)
		return 0;
	return err_set(err, ERR_GONE, "cannot send mail through %s: %s; %s", target->smtp,
		       *detail ? detail : curl_easy_strerror(code), smtp_remedy(code, status));
}

static int run_sendmail(const struct monitor_target *target, const char *mail, struct err *err)
{
	MEM_AUTO char *program = monitor_find_sendmail();
	const char *const argv[] = { program, "-i", "--", target->address, NULL };

	if (!program)
		return err_set(err, ERR_GONE, "cannot send mail: " MONITOR_NO_SENDMAIL);
	return proc_capture(argv, &(struct proc_limits){ .input = mail, .timeout_s = MAIL_TIMEOUT_S }, NULL, err);
}

static int send_mail(const struct monitor_target *target, const json_t *notices, struct err *err)
{
	char *mail = monitor_format_mail(target, notices);
	int r;

	if (!mail)
		return err_set(err, ERR_NOMEM, "mail");
	r = target->smtp ? send_smtp(target, mail, err) : run_sendmail(target, mail, err);
	free(mail);
	return r;
}

int monitor_send(const struct monitor_target *target, const json_t *notices, struct err *err)
{
	size_t n = json_array_size(notices);
	int r;

	if (monitor_format_of(target) == MONITOR_MAIL) {
		r = send_mail(target, notices, err);
	} else {
		json_auto_t *request = monitor_format_request(target, notices, &n);

		r = post(target, request, err);
	}
	return r ? r : (int)n;
}
