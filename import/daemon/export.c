/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reads a disk of a running VM through ExportSnapshot, which leases streamOptimized images of a snapshot's disks. */
#include <stdio.h>

#include "common/clock.h"
#include "import/daemon/daemon.h"

#define LEASE "HttpNfcLease"
#define BUFFER_BYTES (2u << 20)
#define POLL_MS 250
#define READY_TIMEOUT_S 300u
#define RENEW_S 30u   /* a lease lasts 5 minutes */
#define STALL_S 3600L /* nothing arrives while the host reads zeroes */
#define TRIES 3u      /* that get no further than an earlier one */

struct download {
	struct esxi *e;
	const struct import_export *x;
	char lease[PATH_MAX], url[PATH_MAX];
	CURL *curl; /* the client's own handle renews the lease meanwhile */
	CURLM *multi;
	char *buffer;
	size_t filled, taken;
	uint64_t position; /* in the disk */
	uint64_t renew_ns;
	bool ended;
	CURLcode result;
};

static int await_lease(struct download *d, struct err *err)
{
	for (unsigned waited_ms = 0; waited_ms < READY_TIMEOUT_S * 1000; waited_ms += POLL_MS) {
		xmlNode *value;
		int r = esxi_property(d->e, LEASE, d->lease, "state", &value);

		if (r || strcmp(esxi_text(value, ""), "ready") == 0)
			return r;
		if (strcmp(esxi_text(value, ""), "initializing") != 0) {
			(void)esxi_property(d->e, LEASE, d->lease, "error", &value);
			return err_set(err, ERR_UNSUPPORTED, "%s",
				       value ? esxi_text(value, "localizedMessage") : "it grants no lease");
		}
		r = esxi_pause(d->e, POLL_MS);
		if (r)
			return r;
	}
	return err_set(err, ERR_UNSUPPORTED, "its lease is not ready after %u seconds", READY_TIMEOUT_S);
}

/* "/8/VirtualLsiLogicController0:1" is scsi0:1. */
static char *node_of(const char *key, char node[PATH_MAX])
{
	const char *device = path_basename(key), *bus = "scsi";

	if (strstr(device, "AHCI") || strstr(device, "SATA"))
		bus = "sata";
	else if (strstr(device, "IDE"))
		bus = "ide";
	else if (strstr(device, "NVME"))
		bus = "nvme";
	return path_format(node, "%s%s", bus, device + strcspn(device, "0123456789"));
}

/* The form of the keys is not specified, so they must name exactly the snapshot's disks. */
static int find_url(struct download *d, struct err *err)
{
	json_auto_t *offered = json_object();
	char node[PATH_MAX];
	xmlNode *info;
	const int r = esxi_property(d->e, LEASE, d->lease, "info", &info);

	if (r)
		return r;
	for (xmlNode *device = esxi_find(info, "deviceUrl"); device; device = esxi_next(device)) {
		const char *host = strstr(esxi_text(device, "url"), "://");

		if (!host || strcmp(esxi_text(device, "disk"), "true") != 0)
			continue;
		node_of(esxi_text(device, "key"), node);
		js_bool(offered, node, !json_object_get(offered, node));
		if (strcmp(node, d->x->node) == 0) /* the session goes to no other host */
			path_format(d->url, "%s%s", d->e->url, strchrnul(host + 3, '/'));
	}
	if (!json_equal(offered, d->x->nodes))
		return err_set(err, ERR_UNSUPPORTED, "the disks that it offers cannot be matched to those of the VM");
	return 0;
}

static int take_lease(struct download *d, struct err *err)
{
	char snapshot[PATH_MAX];
	xmlNode *reply;
	int r = esxi_find_snapshot(d->e, d->x->vm, snapshot);

	if (!r)
		r = esxi_call(d->e, &reply, "ExportSnapshot", "VirtualMachineSnapshot", snapshot, "");
	if (r)
		return r;
	path_format(d->lease, "%s", esxi_text(reply, "returnval"));
	r = await_lease(d, err);
	return r ? r : find_url(d, err);
}

/* If the lease is lost, the download says so. */
static int renew_lease(struct download *d)
{
	char percent[24];
	xmlNode *reply;
	int r;

	if (clock_boot_ns() < d->renew_ns)
		return 0;
	d->renew_ns = clock_boot_ns() + RENEW_S * NS_PER_S;
	snprintf(percent, sizeof(percent), "%u", (unsigned)(d->position * 99 / d->x->bytes));
	r = esxi_call(d->e, &reply, LEASE "Progress", LEASE, d->lease, "<percent>%s</percent>", percent);
	return r == -EOPNOTSUPP ? 0 : r;
}

static size_t on_data(const char *data, size_t size, size_t n, void *download)
{
	struct download *d = download;

	if (size * n > BUFFER_BYTES - d->filled)
		return CURL_WRITEFUNC_PAUSE;
	memcpy(d->buffer + d->filled, data, size * n);
	d->filled += size * n;
	return size * n;
}

static int begin_download(struct download *d, struct err *err)
{
	struct curl_slist *cookies = NULL;

	d->curl = curl_easy_duphandle(d->e->curl);
	d->multi = curl_multi_init();
	d->buffer = mem_alloc(BUFFER_BYTES);
	if (!d->curl || !d->multi || !d->buffer)
		return err_set(err, ERR_NOMEM, "import");
	curl_easy_getinfo(d->e->curl, CURLINFO_COOKIELIST, &cookies);
	for (const struct curl_slist *cookie = cookies; cookie; cookie = cookie->next)
		curl_easy_setopt(d->curl, CURLOPT_COOKIELIST, cookie->data);
	curl_slist_free_all(cookies);
	curl_easy_setopt(d->curl, CURLOPT_URL, d->url);
	curl_easy_setopt(d->curl, CURLOPT_POSTFIELDS, NULL);
	curl_easy_setopt(d->curl, CURLOPT_HTTPGET, 1L);
	curl_easy_setopt(d->curl, CURLOPT_FAILONERROR, 1L);
	curl_easy_setopt(d->curl, CURLOPT_LOW_SPEED_TIME, STALL_S);
	curl_easy_setopt(d->curl, CURLOPT_TCP_KEEPALIVE, 1L);
	curl_easy_setopt(d->curl, CURLOPT_HEADERFUNCTION, NULL);
	curl_easy_setopt(d->curl, CURLOPT_HEADERDATA, NULL);
	curl_easy_setopt(d->curl, CURLOPT_WRITEFUNCTION, on_data);
	curl_easy_setopt(d->curl, CURLOPT_WRITEDATA, d);
	return curl_multi_add_handle(d->multi, d->curl) ? err_set(err, ERR_NOMEM, "import") : 0;
}

static int explain_failure(struct download *d, struct err *err)
{
	long status = 0;

	curl_easy_getinfo(d->curl, CURLINFO_RESPONSE_CODE, &status);
	if (d->result == CURLE_HTTP_RETURNED_ERROR && status != 401 && status != 503)
		return err_set(err, ERR_UNSUPPORTED, "HTTP status %ld", status);
	return err_set(err, ERR_PATH_LOST, "the export of %s was interrupted: %s; check the network", d->x->node,
		       curl_easy_strerror(d->result));
}

static int refill(struct download *d, struct err *err)
{
	const CURLMsg *end;
	int unused, r;

	d->filled = d->taken = 0;
	curl_easy_pause(d->curl, CURLPAUSE_CONT);
	if (curl_multi_perform(d->multi, &unused))
		return err_set(err, ERR_SYSTEM, "libcurl cannot continue the export");
	end = curl_multi_info_read(d->multi, &unused);
	d->ended = end != NULL;
	if (end)
		d->result = end->data.result;
	if (!end && !d->filled)
		curl_multi_poll(d->multi, NULL, 0, POLL_MS, NULL);
	r = d->x->sink(d->x->ctx, NULL, 0, d->position);
	return r ? r : renew_lease(d);
}

static ssize_t read_image(void *download, void *buf, size_t len, struct err *err)
{
	struct download *d = download;

	while (d->taken == d->filled && !d->ended) {
		const int r = refill(d, err);

		if (r)
			return r;
	}
	if (d->taken == d->filled && d->result) /* an error after the end of the image does not matter */
		return explain_failure(d, err);
	len = min_u64(len, d->filled - d->taken);
	memcpy(buf, d->buffer + d->taken, len);
	d->taken += len;
	return (ssize_t)len;
}

static int check_size(void *download, uint64_t bytes, struct err *err)
{
	const struct download *d = download;

	return bytes == d->x->bytes ? 0 : err_set(err, ERR_UNSUPPORTED, "it sends a disk of another size");
}

static int write_grain(void *download, const void *data, size_t len, uint64_t offset, struct err *err)
{
	struct download *d = download;

	(void)err;
	d->position = offset + len;
	return d->x->sink(d->x->ctx, data, len, offset);
}

static int download_once(struct download *d, struct err *err)
{
	const struct snap_stream_params stream = { read_image, check_size, write_grain, d };
	int r = take_lease(d, err);
	struct err cause;
	xmlNode *reply;

	if (!r)
		r = renew_lease(d);
	if (!r)
		r = begin_download(d, err);
	if (!r)
		r = snap_stream_unpack(&stream, err);
	curl_multi_remove_handle(d->multi, d->curl);
	curl_easy_cleanup(d->curl);
	curl_multi_cleanup(d->multi);
	mem_free(d->buffer);
	cause = *err;
	if (*d->lease)
		(void)esxi_call(d->e, &reply, r ? LEASE "Abort" : LEASE "Complete", LEASE, d->lease, "");
	*err = cause;
	return r;
}

/* The image has no ranges, so an interrupted one begins again. */
int esxi_export(struct import_source *s, const struct import_export *x)
{
	uint64_t furthest = 0;

	/* The download would come from an ESXi host, whose certificate the user has not seen. */
	if (((struct esxi *)s)->datacenters)
		return err_set(s->c->err, ERR_UNSUPPORTED,
			       "the file of %s is locked; to copy it while the VM runs, name its host with esxi://HOST",
			       x->node);
	for (unsigned tries = 1;; tries++) {
		struct download d = { .e = (struct esxi *)s, .x = x };
		const int r = download_once(&d, s->c->err);

		if (r == -EOPNOTSUPP)
			err_wrap(s->c->err, "the file of %s is locked, and the source does not export its snapshot",
				 x->node);
		if (d.position > furthest)
			tries = 0;
		furthest = max_u64(furthest, d.position);
		if ((r != -ENOLINK && r != -EUCLEAN) || !*d.lease || tries == TRIES)
			return r;
		if (esxi_pause(d.e, tries * RENEW_S * 1000))
			return -EINTR;
	}
}
