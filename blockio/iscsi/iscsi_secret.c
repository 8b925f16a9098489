/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * CHAP secrets that are not part of a URL.  A secret taken from the command line moves to the
 * environment, which child processes inherit and other users cannot read.
 */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "blockio/iscsi/iscsi.h"
#include "common/crc.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/secret.h"
#include "common/str.h"

#define SCHEME "iscsi://"
#define DEFAULT_DIR "/etc/lunette"
#define VARIABLE_BYTES 32
#define SECRET_BYTES 512

/* @login: "USER@PORTALS[/TARGET/LUN]".  All LUNs of a target share one variable. */
static void variable_name(const char *login, char name[VARIABLE_BYTES])
{
	size_t len = strcspn(login, "/");

	if (login[len])
		len += 1 + strcspn(login + len + 1, "/");
	snprintf(name, VARIABLE_BYTES, "LUNETTE_CHAP_%08X", crc32c(0, login, len));
}

const char *iscsi_hidden_secret(const char *login)
{
	char name[VARIABLE_BYTES];

	variable_name(login, name);
	return getenv(name);
}

/* Returns whether @login had a secret. */
static bool take_secret(char *login, size_t len, char name[VARIABLE_BYTES], char secret[SECRET_BYTES])
{
	char *at = memrchr(login, '@', len);
	char *percent = at ? memchr(login, '%', (size_t)(at - login)) : NULL;
	size_t rest;

	if (!percent)
		return false;
	/* A secret that is truncated here is still too long for the URL parser. */
	snprintf(secret, SECRET_BYTES, "%.*s", (int)(at - percent - 1), percent + 1);
	rest = strlen(at);
	memmove(percent, at, rest);
	memset(percent + rest, 0, (size_t)(at - percent));
	variable_name(login, name);
	return true;
}

char *bio_url_take_secret(char *url)
{
	char name[VARIABLE_BYTES], secret[SECRET_BYTES], *variable = NULL;

	if (iscsi_is_url(url) && take_secret(url + strlen(SCHEME), strlen(url) - strlen(SCHEME), name, secret))
		variable = str_fmt("%s=%s", name, secret);
	explicit_bzero(secret, sizeof(secret));
	return variable;
}

static void hide(char *login, size_t len)
{
	char name[VARIABLE_BYTES], secret[SECRET_BYTES];

	if (take_secret(login, len, name, secret) && setenv(name, secret, 1))
		log_error("blockio", "cannot store the CHAP secret: %s", strerror(errno));
	explicit_bzero(secret, sizeof(secret));
}

void bio_hide_portal_secret(char *portals)
{
	hide(portals, strlen(portals));
}

void bio_hide_secrets(int argc, char **argv)
{
	for (int i = 1; i < argc; i++) {
		/* In a list of mount options, a comma ends the URL. */
		const bool list = strstr(argv[i], "device=" SCHEME) && strncmp(argv[i], "--device=", 9) != 0;

		for (char *p = strstr(argv[i], SCHEME); p; p = strstr(p, SCHEME)) {
			p += strlen(SCHEME);
			hide(p, strcspn(p, list ? "," : ""));
		}
	}
}

char *bio_url_with_secret(const char *url)
{
	const char *at = iscsi_is_url(url) ? strrchr(url, '@') : NULL;
	const char *secret = at ? iscsi_hidden_secret(url + strlen(SCHEME)) : NULL;

	return secret ? str_fmt("%.*s%%%s%s", (int)(at - url), url, secret, at) : mem_strdup(url);
}

static int read_secret(const char *dir, struct iscsi_target *t, struct err *err)
{
	MEM_AUTO char *path = str_fmt("%s/chap.%s", dir, t->user);
	FILE *file = path ? fopen(path, "re") : NULL;
	struct stat st;
	int r;

	if (!file)
		return err_sys(err, errno, "cannot read the CHAP secret %s/chap.%s", dir, t->user);
	if (fstat(fileno(file), &st) || st.st_mode & S_IRWXO)
		r = err_set(err, ERR_INVALID, "all users have access; run chmod 600");
	else
		r = secret_read_line(file, t->password, sizeof(t->password), err);
	fclose(file);
	if (!r && !*t->password)
		r = err_set(err, ERR_INVALID, "its first line must have 1 to %zu bytes", sizeof(t->password) - 1);
	if (r)
		err_wrap(err, "cannot use the CHAP secret %s", path);
	return r;
}

int iscsi_load_secret(struct iscsi_target *t, struct err *err)
{
	const char *dir = getenv("LUNETTE_SECRETS_DIR");
	const char *credentials = getenv("CREDENTIALS_DIRECTORY");
	int r;

	if (!t->user[0] || t->password[0])
		return 0;
	if (dir && dir[0])
		return read_secret(dir, t, err);
	r = credentials ? read_secret(credentials, t, err) : -ENOENT;
	if (r == -ENOENT)
		r = read_secret(DEFAULT_DIR, t, err);
	if (r != -ENOENT)
		return r;
	log_warn("blockio", "logging in without CHAP: put the secret into " DEFAULT_DIR "/chap.%s", t->user);
	return 0;
}
