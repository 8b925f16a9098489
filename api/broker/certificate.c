/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Describes and checks a host's certificate, and creates a self-signed one. */
#include <arpa/inet.h>
#include <gnutls/crypto.h>
#include <gnutls/x509.h>
#include <ifaddrs.h>
#include <netdb.h>
#include <string.h>
#include <unistd.h>

#include "api/broker/broker.h"

#define DAY_S 86400
#define VALID_DAYS 3650
#define RENEW_DAYS 400
#define SERIAL_BYTES 16u

static int add_name(gnutls_x509_crt_t crt, const char *name)
{
	const bool v6 = strchr(name, ':');
	struct in6_addr ip;

	if (inet_pton(v6 ? AF_INET6 : AF_INET, name, &ip) == 1)
		return gnutls_x509_crt_set_subject_alt_name(crt, GNUTLS_SAN_IPADDRESS, &ip, v6 ? 16 : 4,
							    GNUTLS_FSAN_APPEND);
	return gnutls_x509_crt_set_subject_alt_name(crt, GNUTLS_SAN_DNSNAME, name, (unsigned)strlen(name),
						    GNUTLS_FSAN_APPEND);
}

/* The host's name comes first.  IPv6 addresses can be temporary, so they are no reason for a renewal. */
static json_t *host_names(const char *address, bool with_ipv6)
{
	const bool any = strcmp(address, "0.0.0.0") == 0 || strcmp(address, "::") == 0;
	char text[NI_MAXHOST] = "localhost";
	struct ifaddrs *all = NULL;
	json_t *names;

	(void)gethostname(text, sizeof(text));
	names = json_pack("[o, s, s, s, s*]", js_utf8(text), "localhost", "127.0.0.1", "::1", any ? NULL : address);
	if (!any || getifaddrs(&all))
		return names;
	for (const struct ifaddrs *a = all; a; a = a->ifa_next)
		if (a->ifa_addr &&
		    (a->ifa_addr->sa_family == AF_INET || (with_ipv6 && a->ifa_addr->sa_family == AF_INET6)) &&
		    !getnameinfo(a->ifa_addr, sizeof(struct sockaddr_in6), text, sizeof(text), NULL, 0,
				 NI_NUMERICHOST) &&
		    !strchr(text, '%'))
			json_array_append_new(names, json_string(text));
	freeifaddrs(all);
	return names;
}

static int generate(gnutls_x509_crt_t crt, gnutls_x509_privkey_t key, const char *address)
{
	json_auto_t *names = host_names(address, true);
	const char *host = json_string_value(json_array_get(names, 0)) ?: "localhost";
	unsigned char serial[SERIAL_BYTES] = { 1 };
	int r = gnutls_x509_privkey_generate(key, GNUTLS_PK_ECDSA, GNUTLS_CURVE_TO_BITS(GNUTLS_ECC_CURVE_SECP256R1), 0);

	if (!r)
		r = gnutls_rnd(GNUTLS_RND_NONCE, serial + 1, sizeof(serial) - 1);
	if (!r)
		r = gnutls_x509_crt_set_version(crt, 3);
	if (!r)
		r = gnutls_x509_crt_set_serial(crt, serial, sizeof(serial));
	if (!r)
		r = gnutls_x509_crt_set_key(crt, key);
	if (!r)
		r = gnutls_x509_crt_set_activation_time(crt, time(NULL) - DAY_S);
	if (!r)
		r = gnutls_x509_crt_set_expiration_time(crt, time(NULL) + VALID_DAYS * DAY_S);
	if (!r)
		r = gnutls_x509_crt_set_dn_by_oid(crt, GNUTLS_OID_X520_COMMON_NAME, 0, host, (unsigned)strlen(host));
	if (!r)
		r = gnutls_x509_crt_set_key_purpose_oid(crt, GNUTLS_KP_TLS_WWW_SERVER, 0);
	for (size_t i = 0; i < json_array_size(names) && !r; i++)
		r = add_name(crt, json_string_value(json_array_get(names, i)));
	if (r)
		return r;
	return gnutls_x509_crt_sign2(crt, crt, key, GNUTLS_DIG_SHA256, 0);
}

/* An administrator may have replaced the file with a certificate of their own. */
static bool is_generated(gnutls_x509_crt_t crt)
{
	unsigned char serial[SERIAL_BYTES];
	size_t size = sizeof(serial);

	return gnutls_x509_crt_check_issuer(crt, crt) && !gnutls_x509_crt_get_serial(crt, serial, &size) &&
	       size == sizeof(serial) && serial[0] == 1 && gnutls_x509_crt_check_hostname(crt, "localhost");
}

static bool is_outdated(const char *path, const char *address)
{
	json_auto_t *names = host_names(address, false);
	gnutls_x509_crt_t crt = NULL;
	gnutls_datum_t pem = { 0 };
	bool outdated = false;

	if (!gnutls_load_file(path, &pem) && !gnutls_x509_crt_init(&crt) &&
	    !gnutls_x509_crt_import(crt, &pem, GNUTLS_X509_FMT_PEM) && is_generated(crt)) {
		outdated = gnutls_x509_crt_get_expiration_time(crt) < time(NULL) + RENEW_DAYS * DAY_S;
		for (size_t i = 0; i < json_array_size(names); i++)
			outdated |= !gnutls_x509_crt_check_hostname(crt, json_string_value(json_array_get(names, i)));
	}
	gnutls_x509_crt_deinit(crt);
	gnutls_free(pem.data);
	return outdated;
}

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static json_t *loaded;

static json_t *fingerprint(gnutls_x509_crt_t crt, gnutls_digest_algorithm_t algorithm)
{
	uint8_t digest[32];
	char text[3 * sizeof(digest) + 1] = "";
	size_t size = sizeof(digest);

	if (gnutls_x509_crt_get_fingerprint(crt, algorithm, digest, &size))
		size = 0;
	for (size_t i = 0; i < size; i++)
		sprintf(text + strlen(text), "%s%02X", i ? ":" : "", digest[i]);
	return json_string(text);
}

static json_t *describe(gnutls_x509_crt_t crt)
{
	char subject[512] = "", issuer[512] = "";

	(void)gnutls_x509_crt_get_dn(crt, subject, &(size_t){ sizeof(subject) });
	(void)gnutls_x509_crt_get_issuer_dn(crt, issuer, &(size_t){ sizeof(issuer) });
	return json_pack("{s:o, s:o, s:o, s:o, s:I, s:I}", "issued_to", js_utf8(subject), "issuer", js_utf8(issuer),
			 "sha1", fingerprint(crt, GNUTLS_DIG_SHA1), "sha256", fingerprint(crt, GNUTLS_DIG_SHA256),
			 "valid_from", (json_int_t)gnutls_x509_crt_get_activation_time(crt), "expires",
			 (json_int_t)gnutls_x509_crt_get_expiration_time(crt));
}

/* Returns NULL if the file has no certificate. */
static json_t *describe_file(const char *path)
{
	gnutls_x509_crt_t crt = NULL;
	gnutls_datum_t pem = { 0 };
	json_t *description = NULL;

	if (!gnutls_load_file(path, &pem) && !gnutls_x509_crt_init(&crt) &&
	    !gnutls_x509_crt_import(crt, &pem, GNUTLS_X509_FMT_PEM))
		description = describe(crt);
	gnutls_x509_crt_deinit(crt);
	gnutls_free(pem.data);
	return description;
}

void certificate_note_loaded(const char *certificate)
{
	json_t *description = describe_file(certificate);

	if (!description)
		return;
	pthread_mutex_lock(&mutex);
	json_decref(loaded);
	loaded = description;
	pthread_mutex_unlock(&mutex);
}

int certificate_check_new(struct vm_call *c, const char *path)
{
	if (json_object_update_new(c->result, describe_file(path)))
		return err_set(c->err, ERR_INVALID,
			       "this is not a certificate in PEM form, which begins with BEGIN CERTIFICATE");
	if (js_number(c->result, "expires") < (uint64_t)time(NULL))
		return err_set(c->err, ERR_INVALID, "the certificate has expired; renew it");
	if (js_number(c->result, "valid_from") > (uint64_t)time(NULL))
		return err_set(c->err, ERR_INVALID, "the certificate is not valid yet; check the host's clock");
	if (certificate_check(path, path, NULL))
		return err_set(
			c->err, ERR_INVALID,
			"the private key is missing, has a password, or does not belong to the first certificate");
	return 0;
}

static int op_certificate(struct vm_call *c)
{
	pthread_mutex_lock(&mutex);
	json_object_update_new(c->result, json_deep_copy(loaded));
	pthread_mutex_unlock(&mutex);
	return 0;
}

static const struct vm_op operations[] = {
	{ .name = "host.certificate",
	  .args = VM_ARGS(VM_HOST_OPTION),
	  .host = VM_HOST_NAMED,
	  .flags = VM_OP_API,
	  .run = op_certificate },
};
VM_REGISTER(operations)

int certificate_check(const char *certificate, const char *key, struct err *err)
{
	gnutls_certificate_credentials_t credentials;
	int r = gnutls_certificate_allocate_credentials(&credentials);

	if (!r) {
		r = gnutls_certificate_set_x509_key_file(credentials, certificate, key, GNUTLS_X509_FMT_PEM);
		gnutls_certificate_free_credentials(credentials);
	}
	return r < 0 ? err_set(err, ERR_INVALID, "cannot use %s with its key: %s", certificate, gnutls_strerror(r)) : 0;
}

int certificate_create(const char *path, const char *address, struct err *err)
{
	gnutls_x509_privkey_t key = NULL;
	gnutls_x509_crt_t crt = NULL;
	char pem[32768] = "";
	size_t crt_size = sizeof(pem) / 2, key_size = sizeof(pem) / 2;
	int r;

	if (!access(path, F_OK) && !is_outdated(path, address))
		return 0;
	r = gnutls_x509_privkey_init(&key);
	if (!r)
		r = gnutls_x509_crt_init(&crt);
	if (!r)
		r = generate(crt, key, address);
	if (!r)
		r = gnutls_x509_crt_export(crt, GNUTLS_X509_FMT_PEM, pem, &crt_size);
	if (!r)
		r = gnutls_x509_privkey_export(key, GNUTLS_X509_FMT_PEM, pem + strlen(pem), &key_size);
	gnutls_x509_crt_deinit(crt);
	gnutls_x509_privkey_deinit(key);
	if (r)
		return err_set(err, ERR_SYSTEM, "cannot create a certificate: %s; give one with --certificate",
			       gnutls_strerror(r));
	return hv_replace_file(path, pem, strlen(pem), 0600, path, err);
}
