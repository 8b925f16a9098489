/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "import/daemon/objects.h"

#include <stdio.h>
#include <stdlib.h>

#define PAGE 25u /* the devices of so many VMs fit into one reply */
#define MAX_DEPTH 64u

xmlNode *esxi_objects_root(const struct esxi_objects *all)
{
	return all->doc ? xmlDocGetRootElement(all->doc) : NULL;
}

void esxi_objects_free(struct esxi_objects *all)
{
	xmlHashFree(all->by_id, NULL);
	xmlFreeDoc(all->doc);
}

/* A value has its type in "xsi:type", and a reference has that of its object in "type". */
static const char *type_attribute(const xmlNode *node, bool qualified)
{
	for (const xmlAttr *a = node ? node->properties : NULL; a; a = a->next)
		if (xmlStrEqual(a->name, BAD_CAST "type") && (a->ns != NULL) == qualified && a->children)
			return (const char *)a->children->content;
	return "";
}

bool esxi_is(const xmlNode *node, const char *type)
{
	return node && (str_equal((const char *)node->name, type) || str_equal(type_attribute(node, true), type));
}

bool esxi_flag(xmlNode *node, const char *path)
{
	return str_equal(esxi_text(node, path), "true") || str_equal(esxi_text(node, path), "1");
}

xmlNode *esxi_follow(const struct esxi_objects *all, xmlNode *node, const char *path)
{
	return xmlHashLookup(all->by_id, BAD_CAST esxi_text(node, path));
}

char *esxi_name(xmlNode *object, char name[PATH_MAX])
{
	char *plain = curl_easy_unescape(NULL, esxi_text(object, "name"), 0, NULL);
	json_auto_t *valid = json_string(plain);

	curl_free(plain);
	return path_format(name, "%s", json_string_value(valid) ?: esxi_text(object, "name"));
}

/* ---- reading ---- */

/* Appends [TYPE, ID] for each object. */
static int list_references(struct esxi *e, const char *type, json_t *references)
{
	char view[PATH_MAX];
	xmlNode *reply;
	int r = esxi_call(e, &reply, "CreateContainerView", "ViewManager", js_string(e->content, "viewManager"),
			  "<container type=\"Folder\">%s</container><type>%s</type><recursive>true</recursive>",
			  js_string(e->content, "rootFolder"), type);

	if (!r)
		r = esxi_property(e, "ContainerView", path_format(view, "%s", esxi_text(reply, "returnval")), "view",
				  &reply);
	if (r)
		return r;
	ESXI_FOREACH(reply, "ManagedObjectReference", ref)
		json_array_append_new(references, json_pack("[s, s]", type_attribute(ref, false), esxi_text(ref, "")));
	return esxi_call(e, &reply, "DestroyView", "ContainerView", view, "");
}

static void put_item(FILE *out, const json_t *reference, size_t i)
{
	for (const char *p = json_string_value(json_array_get(reference, i)) ?: ""; *p; p++)
		fprintf(out, strchr("<>&\"%", *p) ? "&#%d;" : "%c", *p);
}

/* Returns a format for esxi_call() without conversions; free() it. */
static char *describe_page(const char *type, const char *paths, const json_t *references, size_t first)
{
	char *text = NULL;
	size_t len;
	FILE *out = open_memstream(&text, &len);

	if (!out)
		return NULL;
	fprintf(out, "<specSet><propSet><type>%s</type>", type);
	for (size_t n; *paths; paths += n + !!paths[n]) {
		n = strcspn(paths, " ");
		fprintf(out, "<pathSet>%.*s</pathSet>", (int)n, paths);
	}
	fputs("</propSet>", out);
	for (size_t i = first; i < min_u64(first + PAGE, json_array_size(references)); i++) {
		fputs("<objectSet><obj type=\"", out);
		put_item(out, json_array_get(references, i), 0);
		fputs("\">", out);
		put_item(out, json_array_get(references, i), 1);
		fputs("</obj></objectSet>", out);
	}
	fputs("</specSet>", out);
	fclose(out);
	return text;
}

static bool add_copy(xmlNode *object, xmlNode *value, const char *name)
{
	xmlNode *copy = xmlDocCopyNode(value, object->doc, 1);

	xmlNodeSetName(copy, BAD_CAST name);
	return xmlAddChild(object, copy);
}

/* An object that was read before, as another type, gets the further properties. */
static int add_object(struct esxi *e, struct esxi_objects *all, xmlNode *content)
{
	const char *id = esxi_text(content, "obj"), *type = type_attribute(esxi_find(content, "obj"), false);
	xmlNode *object = esxi_follow(all, content, "obj");
	bool complete = true;

	if (esxi_find(content, "missingSet"))
		return err_set(e->source.c->err, ERR_REFUSED,
			       "%s does not show %s of the %s %s; check the permissions of the account, and try again",
			       e->url, esxi_text(content, "missingSet/path"), type, id);
	if (!object) {
		object = xmlNewChild(esxi_objects_root(all), NULL, BAD_CAST type, NULL);
		complete = object && add_copy(object, esxi_find(content, "obj"), "obj") &&
			   !xmlHashAddEntry(all->by_id, BAD_CAST id, object);
	}
	ESXI_FOREACH(content, "propSet", p)
		if (complete && esxi_find(p, "val"))
			complete = add_copy(object, esxi_find(p, "val"), esxi_text(p, "name"));
	return complete ? 0 : err_set(e->source.c->err, ERR_NOMEM, "the inventory of %s", e->url);
}

static int read_page(struct esxi *e, struct esxi_objects *all, char *spec)
{
	xmlNode *reply = NULL;
	int r = spec ? esxi_call(e, &reply, "RetrieveProperties", "PropertyCollector",
				 js_string(e->content, "propertyCollector"), spec)
		     : err_set(e->source.c->err, ERR_NOMEM, "the inventory of %s", e->url);

	free(spec);
	ESXI_FOREACH(r ? NULL : reply, "returnval", content)
		if (!r)
			r = add_object(e, all, content);
	return r;
}

int esxi_objects_read(struct esxi *e, struct esxi_objects *all, const char *type, const char *paths)
{
	json_auto_t *references = json_array();
	struct vm_call *c = e->source.c;
	int r;

	if (!all->doc) {
		all->by_id = xmlHashCreate(0);
		all->doc = xmlNewDoc(BAD_CAST "1.0");
		xmlDocSetRootElement(all->doc, xmlNewNode(NULL, BAD_CAST "objects"));
	}
	r = list_references(e, type, references);
	for (size_t i = 0; !r && i < json_array_size(references); i += PAGE) {
		if (!progress_report(c->progress, "reading the inventory", i, json_array_size(references), ""))
			return err_set(c->err, ERR_INTERRUPTED, "cancelled");
		r = read_page(e, all, describe_page(type, paths, references, i));
	}
	return r;
}

/* ---- datacenters ---- */

static char *inventory_path(const struct esxi_objects *all, xmlNode *object, char path[PATH_MAX])
{
	char below[PATH_MAX];

	*path = '\0';
	for (unsigned depth = 0; esxi_find(object, "parent") && depth < MAX_DEPTH; depth++) {
		path_format(below, "%s", path);
		path_format(path, "%s%s%s", esxi_text(object, "name"), *below ? "/" : "", below);
		object = esxi_follow(all, object, "parent");
	}
	return path;
}

int esxi_read_datacenters(struct esxi *e)
{
	ESXI_OBJECTS_AUTO struct esxi_objects all = { 0 };
	json_auto_t *urls = json_object();
	char name[PATH_MAX], path[PATH_MAX];
	int r = esxi_objects_read(e, &all, "Folder", "name parent");

	if (!r)
		r = esxi_objects_read(e, &all, "Datacenter", "name parent datastore");
	if (!r)
		r = esxi_objects_read(e, &all, "Datastore", "name summary.url");
	e->datacenters = json_object();
	ESXI_FOREACH(esxi_objects_root(&all), "Datacenter", datacenter) {
		ESXI_FOREACH(datacenter, "datastore/ManagedObjectReference", ref) {
			xmlNode *datastore = esxi_follow(&all, ref, "");
			const char *url = esxi_text(datastore, "summary.url");

			if (!json_object_get(urls, esxi_name(datastore, name))) {
				js_str(urls, name, url);
				js_str(e->datacenters, name, inventory_path(&all, datacenter, path));
			} else if (!js_is(urls, name, url)) {
				json_object_del(e->datacenters, name);
			}
		}
	}
	return r;
}
