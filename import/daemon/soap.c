/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The few calls of the vSphere API that an import needs. */
#include <libxml/parser.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/clock.h"
#include "import/daemon/daemon.h"

#define MAX_REPLY_BYTES (8u << 20)
#define TASK_POLL_MS 100u
#define TASK_TIMEOUT_S (24u * 3600)

static xmlNode *first_named(xmlNode *node, const char *name, size_t n)
{
	while (node &&
	       (node->type != XML_ELEMENT_NODE || strncmp((const char *)node->name, name, n) != 0 || node->name[n]))
		node = node->next;
	return node;
}

xmlNode *esxi_find(xmlNode *node, const char *path)
{
	for (size_t n; node && *path; path += n + !!path[n])
		node = first_named(node->children, path, n = strcspn(path, "/"));
	return node;
}

xmlNode *esxi_next(xmlNode *node)
{
	return first_named(node->next, (const char *)node->name, strlen((const char *)node->name));
}

const char *esxi_text(xmlNode *node, const char *path)
{
	node = esxi_find(node, path);
	return node && node->children && node->children->type == XML_TEXT_NODE ? (const char *)node->children->content
									       : "";
}

static void put_text(FILE *out, const char *text)
{
	for (; *text; text++)
		fprintf(out, strchr("<>&\"\r", *text) ? "&#%d;" : "%c", *text);
}

static char *encode(const char *method, const char *type, const char *id, const char *format, va_list ap)
{
	char *text = NULL;
	size_t len;
	FILE *out = open_memstream(&text, &len);

	if (!out)
		return NULL;
	fprintf(out,
		"<?xml version=\"1.0\" encoding=\"UTF-8\"?><s:Envelope "
		"xmlns:s=\"http://schemas.xmlsoap.org/soap/envelope/\" "
		"xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\">"
		"<s:Body><%s xmlns=\"urn:vim25\"><_this type=\"%s\">",
		method, type);
	put_text(out, id ?: "");
	fputs("</_this>", out);
	for (; *format; format++)
		if (*format == '%' && *++format == 's')
			put_text(out, va_arg(ap, const char *) ?: "");
		else
			fputc(*format, out);
	fprintf(out, "</%s></s:Body></s:Envelope>", method);
	fclose(out);
	return text;
}

int esxi_gather(void *buffer, const void *data, size_t len, uint64_t offset)
{
	memcpy((char *)buffer + offset, data, len);
	return 0;
}

static int post(struct esxi *e, const char *method, const char *body, xmlNode **reply)
{
	MEM_AUTO char *buffer = mem_alloc(MAX_REPLY_BYTES);
	struct esxi_request q = { .path = "/sdk",
				  .body = body,
				  .once = str_ends_nocase(method, "_Task"),
				  .len = MAX_REPLY_BYTES,
				  .sink = esxi_gather,
				  .ctx = buffer };
	struct err *err = e->source.c->err;
	const int r = buffer && body ? esxi_request(e, &q) : err_set(err, ERR_NOMEM, "import");

	if (r)
		return r;
	xmlFreeDoc(e->reply);
	e->reply = memmem(buffer, q.offset, "<!DOCTYPE", 9)
			   ? NULL
			   : xmlReadMemory(buffer, (int)q.offset, NULL, "UTF-8",
					   XML_PARSE_NONET | XML_PARSE_NOERROR | XML_PARSE_NOWARNING |
						   XML_PARSE_NOCDATA | XML_PARSE_IGNORE_ENC);
	*reply = xmlFirstElementChild(esxi_find((xmlNode *)e->reply, "Envelope/Body"));
	if (!*reply)
		return err_set(err, ERR_INVALID,
			       "%s does not answer like an ESXi host (HTTP status %ld); check its address", e->url,
			       q.status);
	if (strcmp((const char *)(*reply)->name, "Fault") != 0)
		return 0;
	return err_set(err, esxi_find(*reply, "detail/NotAuthenticatedFault") ? ERR_ACCESS : ERR_UNSUPPORTED, "%s: %s",
		       method,
		       *esxi_text(*reply, "faultstring") || !xmlFirstElementChild(esxi_find(*reply, "detail"))
			       ? esxi_text(*reply, "faultstring")
			       : (const char *)xmlFirstElementChild(esxi_find(*reply, "detail"))->name);
}

/* A session ends during a long copy. */
int esxi_call(struct esxi *e, xmlNode **reply, const char *method, const char *type, const char *id, const char *format,
	      ...)
{
	va_list ap;
	char *body;
	int r;

	va_start(ap, format);
	body = encode(method, type, id, format, ap);
	va_end(ap);
	r = post(e, method, body, reply);
	if (r == -EACCES && strncmp(method, "Log", 3) != 0) {
		r = esxi_log_in(e);
		if (!r)
			r = post(e, method, body, reply);
	}
	if (body)
		explicit_bzero(body, strlen(body));
	free(body);
	return r;
}

/* Without a session, ESXi reports each property as missing instead of failing. */
int esxi_property(struct esxi *e, const char *type, const char *id, const char *path, xmlNode **value)
{
	xmlNode *reply = NULL;
	int r = 0;

	for (int round = 0; !r && round < 2 && (!round || esxi_find(reply, "returnval/missingSet")); round++) {
		r = round ? esxi_log_in(e) : 0;
		if (!r)
			r = esxi_call(e, &reply, "RetrieveProperties", "PropertyCollector",
				      js_string(e->content, "propertyCollector"),
				      "<specSet><propSet><type>%s</type><pathSet>%s</pathSet></propSet>"
				      "<objectSet><obj type=\"%s\">%s</obj></objectSet></specSet>",
				      type, path, type, id);
	}
	*value = r ? NULL : esxi_find(reply, "returnval/propSet/val");
	return r;
}

int esxi_await_task(struct esxi *e, const char *task)
{
	const uint64_t deadline = clock_boot_ns() + TASK_TIMEOUT_S * NS_PER_S;
	char id[PATH_MAX];
	xmlNode *info;
	int r;

	path_format(id, "%s", task);
	for (unsigned round = 1;
	     !(r = esxi_property(e, "Task", id, "info", &info)) && info && clock_boot_ns() < deadline; round++) {
		if (strcmp(esxi_text(info, "state"), "success") == 0)
			return 0;
		if (strcmp(esxi_text(info, "state"), "error") == 0)
			return err_set(e->source.c->err, ERR_UNSUPPORTED, "%s",
				       esxi_text(info, "error/localizedMessage"));
		if (esxi_pause(e, TASK_POLL_MS * (unsigned)min_u64(round, 20)))
			return -EINTR;
	}
	if (r)
		return r;
	return err_set(e->source.c->err, ERR_UNKNOWN_OUTCOME, "the task %s of %s has not ended; see that host", id,
		       e->url);
}

const char *esxi_user(const struct esxi *e)
{
	const json_t *args = e->source.c->args;
	const bool is_vcenter = import_scheme_length(js_string(args, "source")) == strlen(IMPORT_VCENTER_SCHEME);

	return js_string(args, "user") ?: is_vcenter ? "administrator@vsphere.local" : "root";
}

int esxi_log_in(struct esxi *e)
{
	const json_t *args = e->source.c->args;
	xmlNode *reply;
	const int r =
		esxi_call(e, &reply, "Login", "SessionManager", js_string(e->content, "sessionManager"),
			  "<userName>%s</userName><password>%s</password>", esxi_user(e), js_string(args, "password"));
	struct err cause = *e->source.c->err;

	/* Not ERR_ACCESS: to a client of the API, that is about its own session. */
	return r == -EOPNOTSUPP || r == -EACCES
		       ? err_set(e->source.c->err, ERR_REFUSED, "cannot log in to %s as %s: %s", e->url, esxi_user(e),
				 cause.msg)
		       : r;
}
