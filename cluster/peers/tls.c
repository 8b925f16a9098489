/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* TLS 1.3 between hosts.  Certificates are self-signed, and the configuration lists their fingerprints. */
#include <fcntl.h>
#include <gnutls/crypto.h>
#include <gnutls/x509.h>
#include <poll.h>
#include <sys/socket.h>

#include "cluster/private.h"

#define RECORD_BYTES 16384

struct direction {
	char data[4 * RECORD_BYTES];
	size_t at, end;
	bool eof, done;
};

struct tls {
	gnutls_session_t session;
	int sock, local;
	struct direction out, in;
};

static gnutls_certificate_credentials_t credentials;

void digest_text(const void *data, size_t len, char text[DIGEST_TEXT])
{
	uint8_t digest[32];
	size_t size = DIGEST_TEXT;

	if (gnutls_hash_fast(GNUTLS_DIG_SHA256, data, len, digest) ||
	    gnutls_hex_encode(&(gnutls_datum_t){ digest, sizeof(digest) }, text, &size))
		abort();
}

static int tls_error(int r, const char *what, struct err *err)
{
	return r < 0 ? err_set(err, ERR_IO, "%s: %s", what, gnutls_strerror(r)) : 0;
}

int random_text(char text[DIGEST_TEXT], struct err *err)
{
	uint8_t bytes[32] = { 0 };
	const int r = gnutls_rnd(GNUTLS_RND_KEY, bytes, sizeof(bytes));

	digest_text(bytes, sizeof(bytes), text);
	return tls_error(r, "cannot generate a key", err);
}

static int create_identity(const char *path, struct err *err)
{
	char pem[4096];
	size_t key_len = sizeof(pem) / 2, cert_len = sizeof(pem) / 2;
	gnutls_x509_privkey_t key = NULL;
	gnutls_x509_crt_t cert = NULL;
	int r = gnutls_x509_privkey_init(&key);

	if (!r)
		r = gnutls_x509_crt_init(&cert);
	if (!r)
		r = gnutls_x509_privkey_generate(key, GNUTLS_PK_ECDSA, GNUTLS_CURVE_TO_BITS(GNUTLS_ECC_CURVE_SECP256R1),
						 0);
	if (!r)
		r = gnutls_x509_crt_set_version(cert, 3);
	if (!r)
		r = gnutls_x509_crt_set_serial(cert, "\1", 1);
	if (!r)
		r = gnutls_x509_crt_set_dn(cert, "CN=Lunette host", NULL);
	if (!r)
		r = gnutls_x509_crt_set_key(cert, key);
	if (!r)
		r = gnutls_x509_crt_set_activation_time(cert, time(NULL));
	if (!r)
		r = gnutls_x509_crt_set_expiration_time(cert, (time_t)-1);
	if (!r)
		r = gnutls_x509_crt_sign2(cert, cert, key, GNUTLS_DIG_SHA256, 0);
	if (!r)
		r = gnutls_x509_privkey_export(key, GNUTLS_X509_FMT_PEM, pem, &key_len);
	if (!r)
		r = gnutls_x509_crt_export(cert, GNUTLS_X509_FMT_PEM, pem + key_len, &cert_len);
	gnutls_x509_crt_deinit(cert);
	gnutls_x509_privkey_deinit(key);
	r = tls_error(r, "cannot create a certificate", err);
	if (r)
		return r;
	return hv_replace_file(path, pem, key_len + cert_len, 0600, path, err);
}

int tls_identity(char fingerprint[DIGEST_TEXT], struct err *err)
{
	char path[PATH_MAX];
	int r = vm_make_private_dir(local_path(path, ""), err);

	if (!r && access(local_path(path, "host.pem"), F_OK))
		r = create_identity(path, err);
	if (r)
		return r;
	return tls_load(path, fingerprint, err);
}

int tls_load(const char *path, char fingerprint[DIGEST_TEXT], struct err *err)
{
	gnutls_datum_t cert;
	int r = credentials ? 0 : gnutls_certificate_allocate_credentials(&credentials);

	if (!r && gnutls_certificate_get_crt_raw(credentials, 0, 0, &cert)) {
		r = gnutls_certificate_set_x509_key_file(credentials, path, path, GNUTLS_X509_FMT_PEM);
		if (!r)
			r = gnutls_certificate_get_crt_raw(credentials, 0, 0, &cert);
	}
	if (!r)
		digest_text(cert.data, cert.size, fingerprint);
	return tls_error(r, path, err);
}

void tls_close(struct tls *t)
{
	if (!t)
		return;
	gnutls_deinit(t->session);
	fd_close(&t->sock);
	fd_close(&t->local);
	mem_free(t);
}

static int handshake(struct tls *t, bool server, unsigned timeout_ms, char fingerprint[DIGEST_TEXT])
{
	const gnutls_datum_t *peer;
	int r = gnutls_init(&t->session, (server ? GNUTLS_SERVER : GNUTLS_CLIENT | GNUTLS_FORCE_CLIENT_CERT) |
						 GNUTLS_NO_SIGNAL | GNUTLS_NO_TICKETS);

	if (!r)
		r = gnutls_priority_set_direct(t->session, "NORMAL:-VERS-ALL:+VERS-TLS1.3", NULL);
	if (!r)
		r = gnutls_credentials_set(t->session, GNUTLS_CRD_CERTIFICATE, credentials);
	if (r)
		return r;
	if (server)
		gnutls_certificate_server_set_request(t->session, GNUTLS_CERT_REQUIRE);
	gnutls_transport_set_int(t->session, t->sock);
	gnutls_handshake_set_timeout(t->session, timeout_ms);
	while ((r = gnutls_handshake(t->session)) == GNUTLS_E_INTERRUPTED)
		;
	peer = r ? NULL : gnutls_certificate_get_peers(t->session, &(unsigned){ 0 });
	if (!peer)
		return r ?: GNUTLS_E_NO_CERTIFICATE_FOUND;
	digest_text(peer->data, peer->size, fingerprint);
	gnutls_record_set_timeout(t->session, timeout_ms);
	return 0;
}

int tls_open(int sock, bool server, unsigned timeout_ms, struct tls **out, char fingerprint[DIGEST_TEXT],
	     struct err *err)
{
	struct tls *t = mem_zalloc(sizeof(*t));
	int r;

	if (!t) {
		close(sock);
		return err_set(err, ERR_NOMEM, "TLS connection");
	}
	t->sock = sock;
	r = tls_error(handshake(t, server, timeout_ms, fingerprint), "TLS handshake", err);
	if (r)
		tls_close(t);
	else
		*out = t;
	return r;
}

void tls_send(struct tls *t, const json_t *message)
{
	const size_t len = json_dumpb(message, t->out.data, RECORD_BYTES, JSON_COMPACT);

	if (!len || len > RECORD_BYTES || gnutls_record_send(t->session, t->out.data, len) < 0)
		shutdown(t->sock, SHUT_RDWR);
}

json_t *tls_receive(struct tls *t)
{
	const ssize_t n = gnutls_record_recv(t->session, t->in.data, RECORD_BYTES);

	return n > 0 ? json_loadb(t->in.data, (size_t)n, 0, NULL) : NULL;
}

/* ---- the relay.  The end of one direction is passed on by itself, because that cancels an operation. ---- */

enum step { FAILED, WAITS, PROGRESSED };

static enum step wait_for(struct pollfd *p, int fd, short events)
{
	*p = (struct pollfd){ .fd = fd, .events = events };
	return WAITS;
}

static enum step step_out(struct tls *t, struct pollfd *p)
{
	struct direction *d = &t->out;
	ssize_t n;

	if (d->done)
		return wait_for(p, -1, 0);
	if (d->at == d->end && !d->eof) {
		n = recv(t->local, d->data, sizeof(d->data), MSG_DONTWAIT);
		if (n < 0 && errno == EAGAIN)
			return wait_for(p, t->local, POLLIN);
		d->eof = n <= 0;
		d->at = 0;
		d->end = d->eof ? 0 : (size_t)n;
	}
	n = d->eof ? gnutls_bye(t->session, GNUTLS_SHUT_WR)
		   : gnutls_record_send(t->session, d->data + d->at, d->end - d->at);
	if (n < 0)
		return gnutls_error_is_fatal((int)n) ? FAILED : wait_for(p, t->sock, POLLOUT);
	d->at += (size_t)n;
	d->done = d->eof;
	return PROGRESSED;
}

static enum step step_in(struct tls *t, struct pollfd *p)
{
	struct direction *d = &t->in;
	ssize_t n;

	if (d->done)
		return wait_for(p, -1, 0);
	if (d->at == d->end) {
		n = gnutls_record_recv(t->session, d->data, sizeof(d->data));
		if (n < 0)
			return gnutls_error_is_fatal((int)n) ? FAILED : wait_for(p, t->sock, POLLIN);
		d->at = 0;
		d->end = (size_t)n;
	}
	n = d->end ? send(t->local, d->data + d->at, d->end - d->at, MSG_DONTWAIT | MSG_NOSIGNAL) : 0;
	if (n < 0 && errno == EAGAIN)
		return wait_for(p, t->local, POLLOUT);
	d->done = n <= 0;
	if (d->done)
		shutdown(t->local, SHUT_WR);
	else
		d->at += (size_t)n;
	return PROGRESSED;
}

static void *relay(void *arg)
{
	struct tls *t = arg;
	struct pollfd p[2];

	while (!t->out.done || !t->in.done) {
		const enum step in = step_in(t, &p[0]), out = step_out(t, &p[1]);

		if (in == FAILED || out == FAILED)
			break;
		if (in == WAITS && out == WAITS)
			(void)poll(p, 2, -1);
	}
	tls_close(t);
	return NULL;
}

int tls_relay(struct tls *t, int fd, struct err *err)
{
	int r;

	t->local = fd;
	gnutls_record_set_timeout(t->session, 0);
	r = fd < 0 || fcntl(t->sock, F_SETFL, O_NONBLOCK) ? err_sys(err, errno, "TLS relay")
							  : thread_start(relay, t, err);
	if (r)
		tls_close(t);
	return r;
}
