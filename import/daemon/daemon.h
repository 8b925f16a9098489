/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The client of an ESXi host or a vCenter. */
#ifndef LUNETTE_IMPORT_DAEMON_H
#define LUNETTE_IMPORT_DAEMON_H

#include <curl/curl.h>
#include <libxml/tree.h>

#include "import/private.h"

struct esxi {
	struct import_source source;
	CURL *curl;
	char url[PATH_MAX]; /* https://HOST:PORT */
	char problem[CURL_ERROR_SIZE];
	bool reached;	   /* it has answered, so later failures may pass */
	bool needs_ranges; /* a reply with the whole file is an error */
	xmlDoc *reply;
	json_t *content;   /* the IDs of the service's objects */
	json_t *volumes;   /* the names of the datastores by the last part of their URLs */
	json_t *encodings; /* by datastore, once it is known: whether URLs have its name encoded twice */
	/* Of a vCenter: the path of each datastore's datacenter, unless its name is ambiguous.  Otherwise NULL. */
	json_t *datacenters;
};

/* https.c */
struct esxi_request {
	const char *path;     /* below the URL; encoded */
	const char *body;     /* of a SOAP request */
	bool once;	      /* it must not be repeated after it may have arrived */
	uint64_t offset, len; /* the part of a file that is still to come; len 0: only its size */
	import_sink *sink;
	void *ctx;
	const char *rest_method, *rest_header; /* with these, @body is JSON */
	/* Results. */
	long status;
	uint64_t size;
};
/* Sets up the connection to the call's source, and checks its certificate. */
int esxi_connect(struct esxi *e);
/* Repeats the request while the host is busy or unreachable.  Any other status is a success. */
int esxi_request(struct esxi *e, struct esxi_request *q);
/* Waits, unless the call is cancelled. */
int esxi_pause(struct esxi *e, unsigned ms);

/* soap.c */
/* The first element below @node along a path such as "info/state", or NULL.  esxi_next() finds its next namesake. */
xmlNode *esxi_find(xmlNode *node, const char *path);
xmlNode *esxi_next(xmlNode *node);
/* "" if there is none. */
const char *esxi_text(xmlNode *node, const char *path);
/* Calls a method.  In @format, each %s is replaced with escaped text.  -EOPNOTSUPP: the host has answered with a fault.
 * *@reply is valid until the next call. */
int esxi_call(struct esxi *e, xmlNode **reply, const char *method, const char *type, const char *id, const char *format,
	      ...);
/* *@value is NULL if the property is unset. */
int esxi_property(struct esxi *e, const char *type, const char *id, const char *path, xmlNode **value);
int esxi_await_task(struct esxi *e, const char *task);
const char *esxi_user(const struct esxi *e);
int esxi_log_in(struct esxi *e);
/* A sink that fills the buffer @ctx. */
import_sink esxi_gather;

/* esxi.c */
/* A source without an inventory, for reads at random. */
int esxi_open_for_files(struct vm_call *c, struct import_source **s);
/* The ID of the source's own snapshot, or "". */
int esxi_find_snapshot(struct esxi *e, const json_t *vm, char id[PATH_MAX]);

/* site.c */
int esxi_export_site(struct vm_call *c);

/* export.c */
int esxi_export(struct import_source *s, const struct import_export *x);

#endif
