/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tags, which only vCenter's REST API has. */
#include "import/daemon/site.h"

#define API "/rest/com/vmware/cis/"
#define MAX_REPLY_BYTES (8u << 20)

struct session {
	struct site_export *x;
	json_t *header; /* authenticates a request */
	char *buffer;
	json_t *categories; /* their names by ID */
};

/* *@value is the member "value" of the reply.  -ENOENT: status 404. */
static int call(const struct session *s, const char *method, const char *path, json_t **value)
{
	struct esxi *e = s->x->e;
	char url[PATH_MAX];
	struct esxi_request q = { .path = path_format(url, API "%s", path),
				  .body = str_equal(method, "POST") ? "{}" : "",
				  .rest_method = method,
				  .rest_header = json_string_value(s->header),
				  .len = MAX_REPLY_BYTES,
				  .sink = esxi_gather,
				  .ctx = s->buffer };
	const int r = esxi_request(e, &q);
	json_auto_t *reply = r || q.status != 200 ? NULL : json_loadb(s->buffer, q.offset, 0, NULL);

	*value = json_incref(json_object_get(reply, "value"));
	if (r || *value)
		return r;
	return err_set(e->source.c->err, q.status == 404 ? ERR_NOT_FOUND : ERR_REFUSED,
		       "cannot read the tags: %s answers %s with HTTP status %ld; check the account's permissions, and "
		       "try again",
		       e->url, url, q.status);
}

static int call_for(const struct session *s, const char *method, const char *prefix, const json_t *id,
		    const char *suffix, json_t **value)
{
	char *encoded = curl_easy_escape(NULL, json_string_value(id) ?: "", 0), path[PATH_MAX];

	path_format(path, "tagging/%s/id:%s%s", prefix, encoded ?: "", suffix);
	curl_free(encoded);
	return call(s, method, path, value);
}

static int log_in(struct session *s)
{
	const struct esxi *e = s->x->e;
	json_auto_t *login = json_sprintf("%s:%s", esxi_user(e), js_string(e->source.c->args, "password") ?: "");
	json_auto_t *encoded = base64_encode(json_string_value(login), json_string_length(login)), *id = NULL;
	const char *text;
	int r;

	s->header = json_sprintf("Authorization: Basic %s", json_string_value(encoded) ?: "");
	r = call(s, "POST", "session", &id);
	text = json_string_value(id) ?: "";
	json_decref(s->header);
	s->header = json_sprintf("vmware-api-session-id: %.*s", (int)strcspn(text, "\r\n"), text);
	return r;
}

static void put_description(json_t *entry, const json_t *label)
{
	if (json_string_length(json_object_get(label, "description")))
		js_str(entry, "description", js_string(label, "description"));
}

static int add_category(struct session *s, const json_t *id)
{
	json_auto_t *category = NULL;
	const int r = call_for(s, "GET", "category", id, "", &category);
	json_t *section = site_section(s->x, "categories"), *entry;
	char plain[PATH_MAX], name[PATH_MAX];

	if (r)
		return r;
	for (char *p = path_format(plain, "%s", js_string(category, "name") ?: ""); (p = strchr(p, '/')) != NULL;)
		*p = '_';
	entry = js_obj(section, site_free_name(section, plain, name));
	if (!js_is(category, "name", name))
		site_differs(s->x, "categories", js_string(category, "name") ?: "", "is called %s here", name);
	js_str(entry, "cardinality", js_is(category, "cardinality", "SINGLE") ? "single" : "multiple");
	put_description(entry, category);
	if (json_array_size(json_object_get(category, "associable_types")))
		json_object_set(entry, "types", json_object_get(category, "associable_types"));
	json_object_set_new(s->categories, json_string_value(id), json_string(name));
	return 0;
}

static void attach(struct site_export *x, const char *tag, const json_t *objects)
{
	size_t i, others = 0;
	json_t *object;

	json_array_foreach(objects, i, object) {
		json_t *vm = json_object_get(site_section(x, "vms"), js_string(x->names, js_string(object, "id")));

		if (!js_is(object, "type", "VirtualMachine"))
			others++;
		else if (vm)
			json_array_append_new(json_object_get(vm, "tags") ?: js_arr(vm, "tags"), json_string(tag));
	}
	if (others)
		site_differs(x, "tags", tag, "only VMs have tags; it was also on other objects (%zu)", others);
}

static int add_tag(struct session *s, const json_t *id)
{
	json_auto_t *tag = NULL, *objects = NULL;
	int r = call_for(s, "GET", "tag", id, "", &tag);
	const char *category = js_string(s->categories, js_string(tag, "category_id"));
	char name[PATH_MAX];

	if (!r)
		r = call_for(s, "POST", "tag-association", id, "?~action=list-attached-objects", &objects);
	if (r)
		return r;
	if (!category) {
		site_differs(s->x, "tags", js_string(tag, "name") ?: "", "the account cannot read its category");
		return 0;
	}
	path_format(name, "%s/%s", category, js_string(tag, "name") ?: "");
	put_description(js_obj(site_section(s->x, "tags"), name), tag);
	attach(s->x, name, objects);
	return 0;
}

static int add_each(struct session *s, const char *list, int (*add)(struct session *s, const json_t *id))
{
	json_auto_t *ids = NULL;
	int r = call(s, "GET", list, &ids);

	for (size_t i = 0; !r && i < json_array_size(ids); i++)
		r = add(s, json_array_get(ids, i));
	return r;
}

static int add_all(struct session *s)
{
	struct err *err = s->x->e->source.c->err, kept;
	json_auto_t *unused = NULL;
	int r = add_each(s, "tagging/category", add_category);

	if (!r)
		r = add_each(s, "tagging/tag", add_tag);
	kept = *err;
	s->x->e->reached = false; /* one attempt */
	(void)call(s, "DELETE", "session", &unused);
	*err = kept;
	return r;
}

int site_add_tags(struct site_export *x)
{
	MEM_AUTO char *buffer = mem_alloc(MAX_REPLY_BYTES);
	json_auto_t *categories = json_object();
	struct session s = { .x = x, .buffer = buffer, .categories = categories };
	int r;

	if (!x->e->datacenters)
		return 0; /* an ESXi host has none */
	if (!buffer)
		return err_set(x->e->source.c->err, ERR_NOMEM, "the tags");
	r = log_in(&s);
	if (r == -ENOENT) {
		site_differs(x, "tags", "*", "were not read, because this vCenter has no API at /rest");
		r = 0;
	} else if (!r) {
		r = add_all(&s);
	}
	json_decref(s.header);
	return r;
}
