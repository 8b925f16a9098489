/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The PropertyCollector: traversal, retrieval and paging. */
#include "api/vim/vim.h"

#define MAX_STEPS 1000000u
#define MAX_TRAVERSAL_DEPTH 128u

struct walk {
	struct vim_call *v;
	const json_t *spec;
	json_t *named;	 /* TraversalSpecs by name */
	json_t *visited; /* objects that were reported, or left through a TraversalSpec */
	json_t *contents;
	unsigned steps;
};

static int get(struct vim_call *v, const struct object *o, const char *path, json_t **value)
{
	if (vim_object_get(v, o, path, value))
		return 0;
	return vim_fail(v, DATA("InvalidProperty", STR("name", path)), "%s has no property %s in Lunette",
			o->type->name, path);
}

static bool first_visit(struct walk *w, const struct object *o, const json_t *traversal)
{
	char key[PATH_MAX];

	path_format(key, "%p %s %s", (const void *)traversal, o->type->name, o->id);
	return !json_object_get(w->visited, key) && !json_object_set(w->visited, key, json_true());
}

static int report(struct walk *w, const struct object *o)
{
	json_auto_t *paths = NULL, *set = vim_array("DynamicProperty");
	json_t *spec, *value;
	const char *path;
	int r;

	EACH(spec, vim_arg_list(w->spec, "propSet")) {
		if (!vim_type_is(o->type->name, vim_arg_text(spec, "type")))
			continue;
		paths = vim_extend(paths ?: json_object(),
				   vim_arg_flag(spec, "all") ? vim_object_property_names(o) : NULL);
		EACH(value, vim_arg_list(spec, "pathSet"))
			js_bool(paths, text_of(value) ?: "", true);
	}
	json_object_foreach(paths, path, spec) {
		w->steps++;
		r = get(w->v, o, path, &value);
		if (r)
			return r;
		if (value)
			vim_add(set, DATA("DynamicProperty", STR("name", path), VAL("val", json_incref(value))));
	}
	if (paths)
		vim_add(w->contents,
			DATA("ObjectContent", REF("obj", o->type->name, o->id), VAL("propSet", json_incref(set))));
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

int vim_collect(struct vim_call *v, const json_t *spec, bool lenient, json_t *contents)
{
	json_auto_t *named = json_object(), *visited = json_object();
	struct walk w = { v, spec, named, visited, contents, 0 };
	struct object o;
	json_t *start;
	int r = vim_arg(spec, "objectSet") && vim_arg(spec, "propSet") ? 0 : vim_invalid(v, "spec");

	find_names(named, vim_arg_list(spec, "objectSet"));
	EACH(start, vim_arg_list(spec, "objectSet"))
		if (!r && (!lenient || vim_object_find(v, vim_arg(start, "obj"), &o))) {
			r = vim_object_need(v, vim_arg(start, "obj"), NULL, &o);
			if (!r)
				r = visit(&w, &o, start, 0);
		}
	return r;
}

int vim_do_retrieve(struct vim_call *v)
{
	json_t *spec;
	int r = json_array_size(vim_arg_list(v->args, "specSet")) > 64 ? vim_unsupported(v, "more than 64 specs") : 0;

	v->result = vim_array("ObjectContent");
	EACH(spec, vim_arg_list(v->args, "specSet")) {
		if (!r)
			r = vim_collect(v, spec, false, v->result);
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
