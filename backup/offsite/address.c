/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The URL of a repository, and the credentials that go with it. */
#include <fnmatch.h>

#include "backup/offsite/offsite.h"

#define MAX_URL 1000u

static const struct offsite_address schemes[] = {
	{ .kind = OFFSITE_REST, .scheme = "rest:https://", .tls = true },
	{ .kind = OFFSITE_REST, .scheme = "rest:http://" },
	{ .kind = OFFSITE_S3, .scheme = "s3:https://", .tls = true },
	{ .kind = OFFSITE_S3, .scheme = "s3:http://" },
	{ .kind = OFFSITE_SFTP, .scheme = "sftp://" },
};

static bool matches(const char *pattern, const char *text)
{
	return !fnmatch(pattern, text, FNM_EXTMATCH);
}

static bool split_url(const char *url, struct offsite_address *a)
{
	int n = 0;

	*a = (struct offsite_address){ 0 };
	for (size_t i = 0; i < ARRAY_LEN(schemes); i++)
		if (strncmp(url, schemes[i].scheme, strlen(schemes[i].scheme)) == 0)
			*a = schemes[i];
	if (!a->scheme || strlen(url) > MAX_URL || matches("*[[:cntrl:] ?#]*", url))
		return false;
	a->rest = url + strlen(a->scheme);
	if (*a->rest == '[')
		(void)sscanf(a->rest, "[%255[0-9a-fA-F:.]]%n", a->host, &n);
	else
		(void)sscanf(a->rest, "%255[a-zA-Z0-9._-]%n", a->host, &n);
	if (!n || *a->host == '-')
		return false;
	a->path = a->rest + n;
	if (sscanf(a->path, ":%5[0-9]%n", a->port, &n) == 1)
		a->path += n;
	return matches(a->kind == OFFSITE_REST ? "?(/*)" : "/?*", a->path);
}

/* Without its own credentials for S3, restic would ask the metadata service of a cloud for some. */
static const char *credential_problem(const struct offsite_repository *repository, const struct offsite_address *a)
{
	const char *user = repository->user ?: "";
	const char *secret = repository->secret ?: "";
	const char *host_key = repository->host_key;

	if (repository->ca && !a->tls)
		return "a CA certificate applies only to an https URL";
	if (repository->region && a->kind != OFFSITE_S3)
		return "a region applies only to S3";
	if (host_key && a->kind != OFFSITE_SFTP)
		return "a host key applies only to SFTP";
	if (a->kind == OFFSITE_S3 && (!*user || !*secret))
		return "S3 needs the access key ID as the user, and the secret access key as the secret";
	if (a->kind == OFFSITE_REST && !*user != !*secret)
		return "a login to a REST server needs both a user and a secret";
	if (a->kind != OFFSITE_SFTP)
		return strchr(secret, '\n') ? "the secret must be one line" : NULL;
	if (strlen(user) > NAME_MAX || !matches("[a-zA-Z0-9_]*([a-zA-Z0-9._@-])", user))
		return "SFTP needs a user, whose name has only letters, digits and the signs . _ @ -";
	if (!strstr(secret, "PRIVATE KEY-----"))
		return "SFTP needs a private SSH key without a passphrase as the secret";
	if (!host_key || !strstr(host_key, " AAAA"))
		return "SFTP needs the server's public host key, such as its ssh_host_ed25519_key.pub";
	return NULL;
}

int offsite_address_parse(const struct offsite_repository *repository, struct offsite_address *address, struct err *err)
{
	const char *problem;

	if (!split_url(repository->url ?: "", address))
		return err_set(err, ERR_INVALID,
			       "the repository's URL must be rest:https://HOST/PATH, s3:https://HOST/BUCKET or "
			       "sftp://HOST/PATH; give the user and the secret separately");
	problem = credential_problem(repository, address);
	return problem ? err_set(err, ERR_INVALID, "cannot use the repository: %s", problem) : 0;
}
