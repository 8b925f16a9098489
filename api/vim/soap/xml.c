/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Converts between SOAP messages and values. */
#include <ctype.h>
#include <libxml/parser.h>
#include <stdlib.h>
#include <string.h>

#include "api/vim/soap/value.h"

#define MAX_ELEMENTS 20000u
#define MAX_ATTRIBUTES 64u
#define XSI "http://www.w3.org/2001/XMLSchema-instance"

/* ---- decoding ---- */

static void set_text(json_t *out, const char *key, xmlChar *text)
{
	json_object_set_new(out, key, json_string((const char *)text));
	xmlFree(text);
}

/* Returns NULL if a limit is exceeded. */
static json_t *decode(xmlNode *node, unsigned depth, unsigned *count)
{
	json_auto_t *out = json_object();
	const char *colon;

	if (depth > HTTP_MAX_DEPTH || ++*count > MAX_ELEMENTS)
		return NULL;
	set_text(out, "#type", xmlGetNsProp(node, (const xmlChar *)"type", (const xmlChar *)XSI));
	set_text(out, "#kind", xmlGetNoNsProp(node, (const xmlChar *)"type"));
	if ((colon = strchr(js_string(out, "#type") ?: "", ':')))
		json_object_set_new(out, "#type", json_string(colon + 1));
	if (!xmlFirstElementChild(node))
		set_text(out, "#text", xmlNodeGetContent(node));
	for (xmlNode *child = xmlFirstElementChild(node); child; child = xmlNextElementSibling(child)) {
		const char *name = (const char *)child->name;

		if (json_array_append_new(json_object_get(out, name) ?: js_arr(out, name),
					  decode(child, depth + 1, count)))
			return NULL;
	}
	return json_incref(out);
}

static void refuse_dtd(void *ctx, const xmlChar *name, const xmlChar *external_id, const xmlChar *system_id)
{
	xmlParserCtxt *parser = ctx;

	(void)name, (void)external_id, (void)system_id;
	parser->wellFormed = 0;
	xmlStopParser(parser);
}

/* The parser's time is quadratic in the attributes of a tag.  Counts from each "<" to the ">" outside quotes. */
static bool has_oversized_tag(const char *text, size_t size)
{
	unsigned attributes = 0;
	bool in_tag = false;
	char quote = 0;

	for (const char *p = text; p < text + size && attributes <= MAX_ATTRIBUTES; p++) {
		if (*p == '<' || (*p == '>' && !quote)) {
			in_tag = *p == '<';
			attributes = 0;
			quote = 0;
		} else if (quote && *p == quote) {
			quote = 0;
		} else if (in_tag && !quote && (*p == '"' || *p == '\'')) {
			quote = *p;
			attributes++;
		}
	}
	return attributes > MAX_ATTRIBUTES;
}

static xmlNode *find_child(xmlNode *parent, const char *name)
{
	xmlNode *child = xmlFirstElementChild(parent);

	while (child && strcmp((const char *)child->name, name) != 0)
		child = xmlNextElementSibling(child);
	return child;
}

json_t *vim_soap_decode(const char *text, size_t size, struct err *err)
{
	xmlParserCtxt *parser = has_oversized_tag(text, size) ? NULL : xmlNewParserCtxt();
	json_t *request = NULL;
	unsigned count = 0;
	xmlDoc *doc = NULL;
	xmlNode *method;

	if (parser) {
		parser->sax->internalSubset = refuse_dtd;
		doc = xmlCtxtReadMemory(parser, text, (int)size, NULL, "UTF-8",
					XML_PARSE_NONET | XML_PARSE_NOERROR | XML_PARSE_NOWARNING |
						XML_PARSE_IGNORE_ENC);
	}
	method = xmlFirstElementChild(find_child(find_child((xmlNode *)doc, "Envelope"), "Body"));
	if (method && (request = decode(method, 1, &count)))
		js_str(request, "#name", (const char *)method->name);
	else
		err_set(err, ERR_INVALID,
			"expected a SOAP envelope in UTF-8 without a DTD, of at most %u elements in %u levels",
			MAX_ELEMENTS, HTTP_MAX_DEPTH);
	xmlFreeDoc(doc);
	xmlFreeParserCtxt(parser);
	return request;
}

/* ---- encoding ---- */

/* Characters that XML cannot hold become question marks. */
static void put_text(FILE *out, const char *text)
{
	for (const unsigned char *p = (const unsigned char *)text; p && *p; p++) {
		if (*p == 0xef && p[1] == 0xbf && p[2] >= 0xbe) {
			fputc_unlocked('?', out);
			p += 2;
		} else if (strchr("<>&\"\r\n\t", *p)) {
			fprintf(out, "&#%d;", *p);
		} else {
			fputc_unlocked(*p < ' ' ? '?' : *p, out);
		}
	}
}

static void put_attribute(FILE *out, const char *name, const char *value)
{
	if (!value)
		return;
	fprintf(out, " %s=\"", name);
	put_text(out, value);
	fputc_unlocked('"', out);
}

static const char *type_of(const json_t *value)
{
	if (json_is_object(value))
		return js_string(value, "#type");
	return json_is_string(value) ? "xsd:string" : json_is_integer(value) ? "xsd:int" : "xsd:boolean";
}

/* With @any, the schema leaves the type open, so scalars and arrays state theirs. */
static void put_element(FILE *out, const char *name, json_t *value, bool any)
{
	const char *type = type_of(value), *key;
	json_t *member;

	if (items(value)) {
		if (any)
			fprintf(out, "<%s xsi:type=\"ArrayOf%c%s\">", name, toupper(*type), type + 1);
		EACH(member, items(value))
			put_element(out, any ? type : name, member, any);
		if (any)
			fprintf(out, "</%s>", name);
		return;
	}
	fprintf(out, "<%s", name);
	put_attribute(out, "xmlns", js_string(value, "#xmlns"));
	put_attribute(out, "type", js_string(value, "#kind"));
	put_attribute(out, "xsi:type", any || (json_is_object(value) && !text_of(value)) ? type : NULL);
	fputc_unlocked('>', out);
	if (json_is_integer(value))
		fprintf(out, "%lld", json_integer_value(value));
	put_text(out, json_is_true(value) ? "true" : json_is_false(value) ? "false" : text_of(value));
	json_object_foreach(value, key, member)
		if (*key != '#')
			put_element(out, key + (*key == *PLAIN), member,
				    vim_has_word("val value result", key) || js_flag(value, "#any"));
	fprintf(out, "</%s>", name);
}

char *vim_soap_encode(const char *name, json_t *value, size_t *size)
{
	char *text = NULL;
	FILE *out = open_memstream(&text, size);

	if (!out)
		return NULL;
	fputs("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n"
	      "<soapenv:Envelope xmlns:soapenv=\"http://schemas.xmlsoap.org/soap/envelope/\" "
	      "xmlns:xsd=\"http://www.w3.org/2001/XMLSchema\" xmlns:xsi=\"" XSI "\"><soapenv:Body>",
	      out);
	put_element(out, name, value, false);
	fputs("</soapenv:Body></soapenv:Envelope>", out);
	fclose(out);
	return text;
}
