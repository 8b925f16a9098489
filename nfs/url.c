/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The address of a share.  The path is taken as it is written, as mount(8) and ESXi take it. */
#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "common/number.h"
#include "nfs/nfs.h"

#define SCHEME "nfs://"
#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_"

static bool has_scheme(const char *text)
{
	return !strncasecmp(text, SCHEME, strlen(SCHEME));
}

/* The length of the name or the bracketed address at @text, or 0. */
static size_t server_length(const char *text)
{
	size_t n;

	if (*text != '[')
		return *text == '-' || *text == '.' ? 0 : strspn(text, NAME_CHARACTERS);
	n = strspn(text + 1, NAME_CHARACTERS ":%");
	return n && text[n + 1] == ']' ? n + 2 : 0;
}

bool nas_is_url(const char *text)
{
	const size_t n = server_length(text);

	return has_scheme(text) || (n && !strncmp(text + n, ":/", 2) && text[n + 2] != '/');
}

/* Returns NULL, or what is wrong.  The other parsers here do the same. */
static const char *parse_server(const char **text, struct nas_url *url)
{
	const size_t n = server_length(*text);
	const size_t bracket = **text == '[';

	if (!n || n >= sizeof(url->server))
		return "it has no valid server";
	for (size_t i = bracket; i < n - bracket; i++)
		url->server[i - bracket] = (char)tolower((unsigned char)(*text)[i]);
	*text += n;
	if (**text == ':')
		++*text;
	if (isdigit((unsigned char)**text))
		return "ports are given as ?nfsport=N&mountport=N after the path";
	return **text == '/' ? NULL : "it has no path";
}

static const char *parse_path(const char **text, struct nas_url *url)
{
	size_t used = 0;

	while (**text == '/') {
		const char *name = *text + 1;
		const size_t n = strcspn(name, "/?");

		if (n && n <= 2 && strspn(name, ".") >= n)
			return "its path has \".\" or \"..\"";
		if (used + n + 1 >= sizeof(url->path))
			return "its path is too long";
		if (n)
			used += (size_t)sprintf(url->path + used, "/%.*s", (int)n, name);
		*text = name + n;
	}
	if (!used)
		strcpy(url->path, "/");
	for (const char *c = url->path; *c; c++)
		if (iscntrl((unsigned char)*c))
			return "its path has a control character";
	return NULL;
}

static bool scan_port(const char **text, const char *key, uint16_t *port)
{
	const char *at = *text + 1;
	uint64_t value;

	if (strncmp(at, key, strlen(key)) != 0)
		return false;
	at += strlen(key);
	if (!number_scan(&at, 1, UINT16_MAX, &value) || (*at && *at != '&'))
		return false;
	*port = (uint16_t)value;
	*text = at;
	return true;
}

static const char *parse_ports(const char *text, struct nas_url *url)
{
	while (*text)
		if (!scan_port(&text, "nfsport=", &url->nfs_port) && !scan_port(&text, "mountport=", &url->mount_port))
			return "only nfsport=N and mountport=N may follow the \"?\"";
	return NULL;
}

static void format(struct nas_url *url)
{
	const bool brackets = strchr(url->server, ':');
	char text[sizeof(url->text)];
	int n = sprintf(text, SCHEME "%s%s%s%s", brackets ? "[" : "", url->server, brackets ? "]" : "", url->path);

	if (url->nfs_port)
		n += sprintf(text + n, "?nfsport=%u", url->nfs_port);
	if (url->mount_port)
		sprintf(text + n, "%cmountport=%u", url->nfs_port ? '&' : '?', url->mount_port);
	strcpy(url->text, text);
}

int nas_url_parse(const char *text, struct nas_url *url, struct err *err)
{
	const char *at = has_scheme(text) ? text + strlen(SCHEME) : text;
	const char *wrong;

	*url = (struct nas_url){ 0 };
	wrong = parse_server(&at, url);
	if (!wrong)
		wrong = parse_path(&at, url);
	if (!wrong)
		wrong = parse_ports(at, url);
	if (wrong)
		return err_set(err, ERR_INVALID,
			       "\"%s\" is not an NFS share: %s; write nfs://SERVER/PATH or SERVER:/PATH", text, wrong);
	format(url);
	return 0;
}
