/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The PropertyCollector: traversal, retrieval and paging. */
#include "api/vim/collector/collector.h"

#define MAX_STEPS 1000000u
#define MAX_TRAVERSAL_DEPTH 128u

struct walk {
	struct vim_call *v;
	const json_t *spec;
	json_t *named;	 /* TraversalSpecs by name */
	json_t *visited; /* objects that were reported, or left through a TraversalSpec */
	struct vim_selection *selection;
	unsigned steps;
};

char *vim_ref_key(const json_t *ref, char key[PATH_MAX])
{
	return path_format(key, "%.100s %.1000s", js_string(ref, "#kind"), text_of(ref));
}

json_t *vim_not_found_fault(const json_t *ref)
{
	json_t *fault = DATA("ManagedObjectNotFound", REF("obj", js_string(ref, "#kind"), text_of(ref)));

	return DATA(NULL, VAL("fault", fault), STR("localizedMessage", "the object does not exist"));
}

static int no_such_property(struct vim_call *v, const struct object *o, const char *path)
{
	return vim_fail(v, DATA("InvalidProperty", STR("name", path)), "%s has no property %s in Lunette",
			o->type->name, path);
}

static int get(struct vim_call *v, const struct object *o, const char *path, json_t **value)
{
	return vim_object_get(v, o, path, value) ? 0 : no_such_property(v, o, path);
}

static bool first_visit(struct walk *w, const struct object *o, const json_t *traversal)
{
	char key[PATH_MAX];

	path_format(key, "%p %s %s", (const void *)traversal, o->type->name, o->id);
	return !json_object_get(w->visited, key) && !json_object_set(w->visited, key, json_true());
}

/* Returns the paths as keys, or NULL if the spec does not select this type.  @o is NULL for a missing object. */
static json_t *paths_of(const json_t *spec, const char *type, const struct object *o)
{
	json_t *paths = NULL, *wanted, *path;

	EACH(wanted, vim_arg_list(spec, "propSet")) {
		if (!vim_type_is(type, vim_arg_text(wanted, "type")))
			continue;
		paths = paths ?: json_object();
		if (o && vim_arg_flag(wanted, "all"))
			vim_extend(paths, vim_object_property_names(o));
		EACH(path, vim_arg_list(wanted, "pathSet"))
			js_bool(paths, text_of(path) ?: "", true);
	}
	return paths;
}

/* Steals @ref. */
static void add_ref(json_t *refs, json_t *ref)
{
	char key[PATH_MAX];

	json_object_set_new(refs, vim_ref_key(ref, key), ref);
}

static int report(struct walk *w, const struct object *o)
{
	json_auto_t *paths = paths_of(w->spec, o->type->name, o);
	const char *path;
	json_t *unused;

	json_object_foreach(paths, path, unused) {
		w->steps++;
		if (!vim_object_has(o, path))
			return no_such_property(w->v, o, path);
	}
	if (paths)
		add_ref(w->selection->objects, vim_ref(o->type->name, o->id));
	return 0;
}

/* @via is the ObjectSpec or TraversalSpec that led to the object. */
static int visit(struct walk *w, const struct object *o, const json_t *via, unsigned depth)
{
	int r = !vim_arg_flag(via, "skip") && first_visit(w, o, NULL) ? report(w, o) : 0;
	json_t *selection, *value, *ref;
	struct object next;

	w->steps += 1 + (unsigned)json_array_size(vim_arg_list(via, "selectSet"));
	if (w->steps > MAX_STEPS || depth > MAX_TRAVERSAL_DEPTH)
		return vim_unsupported(w->v, "a query of this size");
	EACH(selection, r ? NULL : vim_arg_list(via, "selectSet")) {
		const json_t *t = vim_arg(selection, "path")
					  ? selection
					  : json_object_get(w->named, vim_arg_text(selection, "name"));

		if (!t)
			return vim_invalid(w->v, "selectSet.name");
		if (!vim_type_is(o->type->name, vim_arg_text(t, "type")) || !first_visit(w, o, t))
			continue;
		w->selection->sources |= vim_sources_of(o, vim_arg_text(t, "path") ?: "");
		r = get(w->v, o, vim_arg_text(t, "path") ?: "", &value);
		if (!r && vim_object_find(w->v, value, &next))
			r = visit(w, &next, t, depth + 1);
		EACH(ref, items(value))
			if (!r && vim_object_find(w->v, ref, &next))
				r = visit(w, &next, t, depth + 1);
	}
	return r;
}

static void find_names(json_t *named, const json_t *specs)
{
	json_t *spec;

	EACH(spec, specs) {
		if (vim_arg(spec, "path"))
			json_object_set(named, vim_arg_text(spec, "name"), spec);
		find_names(named, vim_arg_list(spec, "selectSet"));
	}
}

static int start_at(struct walk *w, const json_t *start, bool lenient)
{
	const json_t *ref = vim_arg(start, "obj");
	struct object o;

	if (vim_object_find(w->v, ref, &o))
		return visit(w, &o, start, 0);
	if (vim_arg_flag(w->spec, "reportMissingObjectsInResults") && js_string(ref, "#kind") && text_of(ref)) {
		add_ref(w->selection->missing, vim_ref(js_string(ref, "#kind"), text_of(ref)));
		return 0;
	}
	return lenient ? 0 : vim_object_need(w->v, ref, NULL, &o);
}

int vim_select(struct vim_call *v, const json_t *spec, bool lenient, struct vim_selection *selection)
{
	json_auto_t *named = json_object(), *visited = json_object();
	struct walk w = { v, spec, named, visited, selection, 0 };
	json_t *start;

	selection->objects = vim_keep(v, json_object());
	selection->missing = vim_keep(v, json_object());
	selection->sources = FROM_MEMBERS | FROM_SETTINGS;
	if (!vim_arg(spec, "objectSet") || !vim_arg(spec, "propSet"))
		return vim_invalid(v, "spec");
	find_names(named, vim_arg_list(spec, "objectSet"));
	EACH(start, vim_arg_list(spec, "objectSet")) {
		const int r = start_at(&w, start, lenient);

		if (r)
			return r;
	}
	if (selection->sources & FROM_OWN_VM)
		selection->sources |= FROM_ANY_VM;
	return -v->failed.errnum;
}

/* A query that fails concerns only this property. */
static json_t *read_property(struct vim_call *v, const struct object *o, const char *path)
{
	json_t *value, *fault;

	vim_object_get(v, o, path, &value);
	fault = vim_error(v, 0);
	if (!fault)
		return value ? DATA("DynamicProperty", STR("name", path), VAL("val", json_incref(value))) : json_null();
	err_clear(&v->failed);
	vim_forget(v); /* the cache has incomplete values */
	return DATA("MissingProperty", STR("path", path), VAL("fault", fault));
}

json_t *vim_read(struct vim_call *v, const json_t *spec, const json_t *ref, unsigned *sources)
{
	json_t *properties, *property;
	const char *path;
	struct object o;

	if (!vim_object_find(v, ref, &o) || v->failed.errnum)
		return NULL;
	*sources = vim_sources_of(&o, "");
	properties = vim_keep(v, paths_of(spec, o.type->name, &o));
	json_object_foreach(properties, path, property) {
		property = read_property(v, &o, path);
		json_object_set_new(properties, path, property);
		*sources |= vim_sources_of(&o, path);
		if (!vim_arg(property, "fault"))
			continue;
		*sources |= FROM_SAMPLE;
		if (!vim_object_find(v, ref, &o))
			return NULL;
	}
	return properties;
}

static json_t *content_of(json_t *ref, json_t *properties)
{
	json_t *found = vim_array("DynamicProperty"), *missing = vim_array("MissingProperty"), *property;
	const char *path;

	json_object_foreach(properties, path, property)
		if (!json_is_null(property))
			vim_add(vim_arg(property, "fault") ? missing : found, json_incref(property));
	return DATA("ObjectContent", VAL("obj", json_incref(ref)), VAL("propSet", found), VAL("missingSet", missing));
}

static json_t *content_of_missing(const json_t *spec, json_t *ref)
{
	json_auto_t *properties = paths_of(spec, js_string(ref, "#kind"), NULL);
	const char *path;
	json_t *unused;

	json_object_foreach(properties, path, unused)
		json_object_set_new(properties, path,
				    DATA("MissingProperty", STR("path", path), VAL("fault", vim_not_found_fault(ref))));
	return content_of(ref, properties);
}

static int retrieve(struct vim_call *v, const json_t *spec)
{
	struct vim_selection selection;
	const int r = vim_select(v, spec, false, &selection);
	const char *key;
	json_t *ref;

	if (r)
		return r;
	json_object_foreach(selection.objects, key, ref) {
		unsigned unused;
		json_t *properties = vim_read(v, spec, ref, &unused);

		if (properties)
			vim_add(v->result, content_of(ref, properties));
		else if (v->failed.errnum)
			return -v->failed.errnum;
	}
	json_object_foreach(selection.missing, key, ref)
		vim_add(v->result, content_of_missing(spec, ref));
	return 0;
}

int vim_do_retrieve(struct vim_call *v)
{
	json_t *spec;
	int r = json_array_size(vim_arg_list(v->args, "specSet")) > 64 ? vim_unsupported(v, "more than 64 specs") : 0;

	v->result = vim_array("ObjectContent");
	EACH(spec, vim_arg_list(v->args, "specSet")) {
		if (!r)
			r = retrieve(v, spec);
	}
	return r;
}

static int send_page(struct vim_call *v, const json_t *contents, uint64_t size)
{
	json_auto_t *rest = json_array(), *token = NULL;
	json_t *page = vim_array("ObjectContent"), *content;
	int r = 0;

	EACH(content, contents)
		json_array_append(content_index < size ? items(page) : rest, content);
	if (json_array_size(rest))
		r = vim_store_create(v, "Page", json_pack("{s:O, s:I}", "rest", rest, "size", (json_int_t)size),
				     &token);
	v->result = DATA("RetrieveResult", STR("token", text_of(token)), VAL("objects", page));
	return r;
}

int vim_do_retrieve_paged(struct vim_call *v)
{
	const int64_t size = vim_arg_number(v->args, "options.maxObjects", INT32_MAX);
	const int r = size > 0 ? vim_do_retrieve(v) : vim_invalid(v, "maxObjects");
	const json_t *all = items(vim_keep(v, v->result));

	v->result = NULL;
	return r || !json_array_size(all) ? r : send_page(v, all, (uint64_t)size);
}

int vim_do_cancel_retrieve(struct vim_call *v)
{
	if (!js_is(vim_store_find(v, vim_arg_text(v->args, "token")), "#kind", "Page"))
		return vim_invalid(v, "token");
	vim_store_replace(v, vim_arg_text(v->args, "token"), NULL);
	return 0;
}

int vim_do_continue(struct vim_call *v)
{
	const json_t *page = vim_store_find(v, vim_arg_text(v->args, "token"));
	int r = vim_do_cancel_retrieve(v);

	if (r)
		return r;
	return send_page(v, json_object_get(page, "rest"), js_number(page, "size"));
}

/* pyvmomi 8 reads properties with this method. */
int vim_do_fetch(struct vim_call *v)
{
	const int r = get(v, &v->self, vim_arg_text(v->args, "prop") ?: "", &v->result);

	json_incref(v->result);
	return r;
}
