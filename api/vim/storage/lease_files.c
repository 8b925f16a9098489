/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The files of a lease.  Disks travel as streamOptimized images, and are converted on the way without a copy. */
#include <gnutls/crypto.h>
#include <pthread.h>
#include <sys/socket.h>
#include <unistd.h>

#include "api/vim/vim.h"

#define BUFFER_BYTES (1u << 20)

struct transfer {
	struct request *q;
	const json_t *file;
	gnutls_hash_hd_t sha1;
	uint64_t bytes; /* sent or received */
	int fd;
	char *buffer;
	size_t filled;
	uint64_t offset; /* of the buffer in the disk */
	int status;
};

static struct err *error_of(struct transfer *t)
{
	return &t->q->client->err;
}

static ssize_t receive(void *ctx, void *buf, size_t len, struct err *err)
{
	struct transfer *t = ctx;
	const ssize_t n = request_read(t->q, buf, len);

	(void)err;
	if (n > 0) {
		t->bytes += (size_t)n;
		(void)gnutls_hash(t->sha1, buf, (size_t)n);
	}
	return n;
}

static int check_size(void *ctx, uint64_t bytes, struct err *err)
{
	const uint64_t capacity = js_number(((struct transfer *)ctx)->file, "capacity");

	return bytes <= capacity
		       ? 0
		       : err_set(err, ERR_INVALID,
				 "the disk has %llu bytes, but the OVF descriptor says %llu; correct its capacity",
				 (unsigned long long)bytes, (unsigned long long)capacity);
}

static int flush(struct transfer *t)
{
	const size_t n = t->filled;

	t->filled = 0;
	return lseek(t->fd, (off_t)t->offset, SEEK_SET) >= 0 && write_all(t->fd, t->buffer, n)
		       ? 0
		       : err_sys(error_of(t), errno, "cannot write to the datastore");
}

/* Grains are small, so adjacent ones are written together. */
static int store(void *ctx, const void *buf, size_t len, uint64_t offset, struct err *err)
{
	struct transfer *t = ctx;
	int r = 0;

	(void)err;
	for (size_t n; !r && len; buf = (const char *)buf + n, offset += n, len -= n) {
		if (t->filled && (offset != t->offset + t->filled || !(offset % BUFFER_BYTES)))
			r = flush(t);
		if (!t->filled)
			t->offset = offset;
		n = min_u64(len, BUFFER_BYTES - offset % BUFFER_BYTES);
		memcpy(t->buffer + t->filled, buf, n);
		t->filled += n;
	}
	return r;
}

static int receive_disk(struct transfer *t)
{
	struct client *c = t->q->client;
	json_auto_t *info = NULL;
	ssize_t n = 0;
	int r = client_call(c, "disk.info", DATA(NULL, STR("path", js_string(t->file, "path"))), &info);

	if (!r)
		r = client_command(c, "upload",
				   DATA(NULL, STR("path", vim_arg_text(info, "extents.path")), BOOL("in_place", true)),
				   NULL, &t->fd);
	if (!r)
		r = snap_stream_unpack(&(struct snap_stream_params){ receive, check_size, store, t }, &c->err);
	if (!r)
		r = flush(t);
	while (!r && (n = receive(t, t->buffer, BUFFER_BYTES, NULL)) > 0)
		;
	if (!r)
		r = (int)n;
	if (!r && fsync(t->fd))
		r = err_sys(&c->err, errno, "cannot write to the datastore");
	return r;
}

static int receive_image(struct transfer *t)
{
	int r = client_command(t->q->client, "upload", DATA(NULL, STR("path", js_string(t->file, "path"))), NULL,
			       &t->fd);
	ssize_t n = 0;

	while (!r && (n = receive(t, t->buffer, BUFFER_BYTES, NULL)) > 0)
		r = write_all(t->fd, t->buffer, (size_t)n)
			    ? 0
			    : err_sys(error_of(t), errno, "cannot write to the datastore");
	if (!r)
		r = (int)n;
	if (!r)
		r = client_command(t->q->client, "upload-commit", NULL, NULL, NULL);
	return r;
}

static void *ask_for_disk(void *arg)
{
	struct transfer *t = arg;

	t->q->client->send_fd = t->fd;
	t->status = client_command(t->q->client, "export-disk", DATA(NULL, STR("path", js_string(t->file, "path"))),
				   NULL, NULL);
	(void)shutdown(t->fd, SHUT_RDWR);
	return NULL;
}

/* The broker packs the disk into a socket.  After an error the last chunk is missing, which clients report. */
static int send_disk(struct transfer *t)
{
	bool sent = true;
	pthread_t thread;
	char head[32];
	int pair[2];
	ssize_t n;
	int r;

	if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair))
		return err_sys(error_of(t), errno, "cannot export the disk");
	t->fd = pair[1];
	if ((errno = pthread_create(&thread, NULL, ask_for_disk, t))) {
		close(pair[0]);
		return err_sys(error_of(t), errno, "cannot export the disk");
	}
	for (; sent && (n = recv(pair[0], t->buffer, BUFFER_BYTES, 0)) > 0; t->bytes += (size_t)n) {
		if (!t->bytes)
			reply(t->q, 200, "application/x-vnd.vmware-streamVmdk", NULL, HTTP_CHUNKED);
		(void)gnutls_hash(t->sha1, t->buffer, (size_t)n);
		sent = write_all(t->q->fd, head, (size_t)sprintf(head, "%zx\r\n", (size_t)n)) &&
		       write_all(t->q->fd, t->buffer, (size_t)n) && write_all(t->q->fd, "\r\n", 2);
	}
	close(pair[0]);
	pthread_join(thread, NULL);
	r = t->status;
	if (!r && (!sent || n))
		r = err_set(error_of(t), ERR_INTERRUPTED, "the download was interrupted");
	return r;
}

/* A second upload would mix with the first. */
static bool claim(const char *id, const char *name)
{
	static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
	json_auto_t *lease = NULL;
	bool free;

	pthread_mutex_lock(&mutex);
	lease = vim_grant_read(id);
	free = !js_flag(json_object_get(json_object_get(lease, "files"), name), "claimed") &&
	       vim_grant_change(id, "ready", json_pack("{s:{s:{s:b}}}", "files", name, "claimed", true));
	pthread_mutex_unlock(&mutex);
	return free;
}

static int transfer_file(struct transfer *t, const char *id, const char *name, bool import)
{
	uint8_t digest[20];
	char text[41];
	int r;

	if (!t->buffer || gnutls_hash_init(&t->sha1, GNUTLS_DIG_SHA1))
		return err_set(error_of(t), ERR_NOMEM, "transfer");
	r = !import ? send_disk(t) : js_flag(t->file, "disk") ? receive_disk(t) : receive_image(t);
	gnutls_hash_deinit(t->sha1, digest);
	for (size_t i = 0; i < sizeof(digest); i++)
		sprintf(text + 2 * i, "%02x", digest[i]);
	if (!r && !vim_grant_change(
			  id, "ready",
			  json_pack("{s:{s:{s:s, s:I}}}", "files", name, "sha1", text, "bytes", (json_int_t)t->bytes)))
		r = err_set(error_of(t), ERR_INTERRUPTED, "the lease has ended");
	fd_close(&t->fd);
	if (r && import)
		vim_lease_fail(t->q->client, id);
	if (import || !t->bytes) {
		if (r)
			return r;
		return reply(t->q, js_flag(t->file, "disk") ? 200 : 201, "text/plain", "", 0);
	}
	(void)write_all(t->q->fd, "0\r\n\r\n", r ? 0 : 5);
	return 0;
}

int vim_serve_lease_file(struct request *q)
{
	MEM_AUTO char *buffer = mem_alloc(BUFFER_BYTES);
	const char *name = path_basename(q->path);
	json_auto_t *lease = NULL;
	struct transfer t = { q, .fd = -1, .buffer = buffer };
	char id[33] = "";
	bool import;
	int r;

	(void)sscanf(q->path, "/nfc/%32[^/]", id);
	r = vim_grant_enter(q, id, "lease", &lease);
	if (r)
		return r;
	import = js_flag(lease, "import");
	if (!(t.file = json_object_get(json_object_get(lease, "files"), name)))
		r = err_set(&q->client->err, ERR_NOT_FOUND, "the lease has no such file");
	else if (!vim_has_word(import ? "POST PUT" : "GET", q->method))
		r = err_set(&q->client->err, ERR_INVALID, "this URL is for %s", import ? "POST or PUT" : "GET");
	else if (import && !claim(id, name))
		r = err_set(&q->client->err, ERR_EXISTS, "%s was already uploaded; abort the lease and import again",
			    name);
	if (!r)
		r = transfer_file(&t, id, name, import);
	vim_grant_leave(id);
	return r;
}
