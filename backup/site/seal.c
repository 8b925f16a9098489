/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Password-based encryption with GnuTLS: a PKCS #12 file (RFC 7292) with one encrypted secret bag, in Base64. */
#include <gnutls/pkcs12.h>
#include <stdlib.h>

#include "backup/site/site.h"

struct container {
	gnutls_pkcs12_t file;
	gnutls_pkcs12_bag_t bag;
};

static int container_init(struct container *c)
{
	const int status = gnutls_pkcs12_init(&c->file);

	return status < 0 ? status : gnutls_pkcs12_bag_init(&c->bag);
}

static void container_free(struct container *c)
{
	gnutls_pkcs12_bag_deinit(c->bag);
	gnutls_pkcs12_deinit(c->file);
}
#define CONTAINER_AUTO __attribute__((cleanup(container_free)))

/* "echo" in cmd.exe adds one. */
void backup_warn_of_spaces(struct vm_call *c, const char *password)
{
	if (*password && (strchr(" \t", *password) || strchr(" \t", password[strlen(password) - 1])))
		vm_warn(c, "the password begins or ends with a space, which is part of it; "
			   "restic's --password-file drops that");
}

int backup_seal(const json_t *content, const char *password, json_t **sealed, struct err *err)
{
	CONTAINER_AUTO struct container c = { 0 };
	char *text = json_dumps(content, JSON_COMPACT);
	const gnutls_datum_t plain = { (unsigned char *)text, text ? (unsigned)strlen(text) : 0 };
	gnutls_datum_t der = { 0 };
	int status = text ? container_init(&c) : GNUTLS_E_MEMORY_ERROR;

	if (status >= 0)
		status = gnutls_pkcs12_bag_set_data(c.bag, GNUTLS_BAG_SECRET, &plain);
	if (status >= 0)
		status = gnutls_pkcs12_bag_encrypt(c.bag, password, GNUTLS_PKCS_PBES2_AES_256);
	if (status >= 0)
		status = gnutls_pkcs12_set_bag(c.file, c.bag);
	if (status >= 0)
		status = gnutls_pkcs12_generate_mac2(c.file, GNUTLS_MAC_SHA256, password);
	if (status >= 0)
		status = gnutls_pkcs12_export2(c.file, GNUTLS_X509_FMT_DER, &der);
	free(text);
	if (status < 0)
		return err_set(err, ERR_INVALID, "cannot encrypt with this password (%s); choose another",
			       gnutls_strerror(status));
	*sealed = base64_encode(der.data, der.size);
	gnutls_free(der.data);
	return *sealed ? 0 : err_set(err, ERR_NOMEM, "encrypted configuration");
}

int backup_unseal(const json_t *sealed, const char *password, json_t **content, struct err *err)
{
	CONTAINER_AUTO struct container c = { 0 };
	json_auto_t *bytes = base64_decode(json_string_value(sealed) ?: "");
	const gnutls_datum_t der = { (unsigned char *)(uintptr_t)json_string_value(bytes),
				     (unsigned)json_string_length(bytes) };
	gnutls_datum_t plain = { 0 };
	int status = bytes ? container_init(&c) : GNUTLS_E_BASE64_DECODING_ERROR;

	if (status >= 0)
		status = gnutls_pkcs12_import(c.file, &der, GNUTLS_X509_FMT_DER, 0);
	if (status >= 0 && gnutls_pkcs12_verify_mac(c.file, password) < 0)
		return err_set(err, ERR_ACCESS,
			       "cannot decrypt the saved configuration: the password is wrong; "
			       "give the one that the target or its off-site copy had at that time");
	if (status >= 0)
		status = gnutls_pkcs12_get_bag(c.file, 0, c.bag);
	if (status >= 0)
		status = gnutls_pkcs12_bag_decrypt(c.bag, password);
	if (status >= 0)
		status = gnutls_pkcs12_bag_get_data(c.bag, 0, &plain);
	*content = status >= 0 ? json_loadb((const char *)plain.data, plain.size, 0, NULL) : NULL;
	return *content ? 0 : err_set(err, ERR_CORRUPT, "the saved configuration is damaged; choose an earlier one");
}
