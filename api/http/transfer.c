/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Streams datastore files and VM consoles. */
#include <ctype.h>
#include <inttypes.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>

#include "api/http/http.h"
#include "common/clock.h"

#define FILE_BUFFER (1u << 20)

static int file_command(struct request *q, const char *command, json_t **result, int *fd)
{
	const char *datastore = js_string(q->query, "dsName");

	if (!datastore)
		return err_set(&q->client->err, ERR_INVALID, "name the datastore: /folder/PATH?dsName=DATASTORE");
	return client_command(q->client, command,
			      json_pack("{s:o, s:I}", "path",
					json_sprintf("[%s] %s", datastore, q->path + strlen("/folder/")), "bytes",
					(json_int_t)(q->chunked ? 0 : q->left)),
			      result, fd);
}

static int open_download(struct request *q, json_t **file, int *fd)
{
	if (path_below(q->path, "/folder"))
		return file_command(q, "download", file, fd);
	return client_command(q->client, "download-result",
			      json_pack("{s:s, s:O}", "operation", path_basename(q->path), "arguments", q->query), file,
			      fd);
}

/* The name is a user's or a guest's text, so all of it but letters and digits is percent-encoded. */
static void offer_name(struct request *q, const char *name)
{
	char encoded[3 * NAME_MAX + 1] = "", *p = encoded;

	for (size_t i = 0; name[i] && i < NAME_MAX; i++)
		p += sprintf(p, isalnum((unsigned char)name[i]) || strchr("-._", name[i]) ? "%c" : "%%%02X",
			     (unsigned char)name[i]);
	reply_header(q, "Content-Disposition: attachment; filename*=UTF-8''%s", encoded);
}

/* After a read error the reply is shorter than its Content-Length, which clients report. */
int serve_download(struct request *q)
{
	MEM_AUTO char *buffer = mem_alloc(FILE_BUFFER);
	json_auto_t *file = NULL;
	FD_AUTO int fd = -1;
	int r = buffer ? open_download(q, &file, &fd) : err_set(&q->client->err, ERR_NOMEM, "download");
	uint64_t size = js_number(file, "bytes"), offset, length;
	const int status = request_range(q, size, &offset, &length);

	if (r)
		return r;
	if (status == 416) {
		reply_header(q, "Content-Range: bytes */%" PRIu64, size);
		return reply(q, status, "text/plain", "", 0);
	}
	if (status == 206)
		reply_header(q, "Content-Range: bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64, offset, offset + length - 1,
			     size);
	reply_header(q, "Accept-Ranges: bytes");
	offer_name(q, js_string(file, "name") ?: path_basename(q->path));
	reply(q, status, "application/octet-stream", NULL, length);
	while (length && strcmp(q->method, "HEAD") != 0) {
		const ssize_t n = pread(fd, buffer, min_u64(length, FILE_BUFFER), (off_t)offset);

		if (n <= 0 || !write_all(q->fd, buffer, (size_t)n))
			break;
		offset += (size_t)n;
		length -= (size_t)n;
	}
	return 0;
}

/* Creates missing directories, as ESXi does. */
static int open_upload(struct request *q, int *fd)
{
	const char *path = q->path + strlen("/folder/");
	const int r = file_command(q, "upload", NULL, fd);
	json_t *parent;

	if (r != -ENOENT || !strchr(path, '/'))
		return r;
	parent = json_sprintf("[%s] %.*s", js_string(q->query, "dsName"), (int)(path_basename(path) - path), path);
	(void)client_call(q->client, "file.mkdir", json_pack("{s:o, s:b}", "path", parent, "parents", true), NULL);
	return file_command(q, "upload", NULL, fd);
}

int serve_upload(struct request *q)
{
	MEM_AUTO char *buffer = mem_alloc(FILE_BUFFER);
	json_auto_t *result = NULL;
	FD_AUTO int fd = -1;
	ssize_t n;
	int r;

	if (js_string(q->headers, "content-range") || (!q->chunked && !js_string(q->headers, "content-length")))
		return err_set(&q->client->err, ERR_INVALID, "upload the whole file, with Content-Length");
	r = buffer ? open_upload(q, &fd) : err_set(&q->client->err, ERR_NOMEM, "upload");
	if (r)
		return r;
	while ((n = request_read(q, buffer, FILE_BUFFER)) > 0)
		if (!write_all(fd, buffer, (size_t)n))
			return err_sys(&q->client->err, errno, "cannot write to the datastore");
	fd_close(&fd);
	r = (int)n;
	if (!r)
		r = file_command(q, "upload-commit", &result, NULL);
	if (r)
		return r;
	return reply_json(q, js_flag(result, "created") ? 201 : 200, result);
}

/* Only a file: deleting a directory with its contents takes an operation. */
int serve_delete(struct request *q)
{
	int r = file_command(q, "download", NULL, NULL);

	if (!r)
		r = client_call(
			q->client, "file.delete",
			json_pack("{s:o}", "path",
				  json_sprintf("[%s] %s", js_string(q->query, "dsName"), q->path + strlen("/folder/"))),
			NULL);
	if (!r)
		r = reply(q, 204, "text/plain", "", 0);
	return r;
}

static bool relay(const struct pollfd *from, int to)
{
	char buffer[HTTP_BUFFER];
	const ssize_t n = from->revents ? read(from->fd, buffer, sizeof(buffer)) : 0;

	return !from->revents || (n > 0 && write_all(to, buffer, (size_t)n));
}

/* The console closes when its session ends. */
void serve_console(struct request *q)
{
	json_t *args = json_pack("{s:s*, s:b}", "vm", js_string(q->query, "vm"), "serial",
				 strcmp(q->path, "/api/serial") == 0);
	FD_AUTO int vm = -1;

	if (client_command(q->client, "console", args, NULL, &vm))
		return;
	while (client_session_exists(q->client, js_string(q->client->identity, "key"))) {
		struct pollfd p[] = { { .fd = q->fd, .events = POLLIN }, { .fd = vm, .events = POLLIN } };

		for (const uint64_t until = clock_boot_ns() + NS_PER_S; clock_boot_ns() < until;)
			if (poll(p, ARRAY_LEN(p), 1000) < 0 || !relay(&p[0], vm) || !relay(&p[1], q->fd))
				return;
	}
}
