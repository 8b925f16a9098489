/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Property filters.  A waiting call evaluates them when the inventory changes, and reports the differences. */
#include <pthread.h>
#include <unistd.h>

#include "api/vim/vim.h"
#include "common/deadline.h"

#define BATCH_US 250000
#define FIGURES_S 5u /* usage, free space and progress change without a new generation */

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;
static _Atomic unsigned generation;

void vim_updates_notify(void)
{
	pthread_mutex_lock(&mutex);
	generation++;
	pthread_cond_broadcast(&changed);
	pthread_mutex_unlock(&mutex);
}

static void *follow_inventory(void *unused)
{
	json_t *seen = NULL;

	for (;; sleep(1)) {
		struct client *client = client_open("");

		while (client && !client_command(client, "wait-change", seen, &seen, NULL)) {
			vim_updates_notify();
			usleep(BATCH_US);
		}
		seen = NULL;
		client_close(client);
	}
	return unused;
}

static void wait_for_change(unsigned seen, uint64_t deadline_ns)
{
	static bool following;

	pthread_mutex_lock(&mutex);
	if (!following)
		following = !thread_start(follow_inventory, NULL, NULL);
	while (generation == seen && clock_boot_ns() < deadline_ns)
		clock_cond_wait(&changed, &mutex, deadline_ns);
	pthread_mutex_unlock(&mutex);
}

json_t *vim_find_collector(struct vim_call *v, const char *id)
{
	json_t *stored = vim_store_find(v, id);

	if (!stored && strcmp(id, "ha-property-collector") == 0)
		return vim_keep(v, json_object());
	return stored;
}

GETTER(vim_get_filters)
{
	json_t *list = vim_array(MOREF), *all = vim_store_all(v), *data;
	const char *id;

	json_object_foreach(all, id, data)
		if (js_is(data, "collector", o->id))
			vim_add(list, vim_ref("PropertyFilter", id));
	return list;
}

int vim_do_create_collector(struct vim_call *v)
{
	return vim_store_create(v, "PropertyCollector", json_object(), &v->result);
}

int vim_do_create_filter(struct vim_call *v)
{
	json_t *spec = vim_arg(v->args, "spec");
	int r = vim_collect(v, spec, false, NULL);

	if (r)
		return r;
	return vim_store_create(v, "PropertyFilter", json_pack("{s:s, s:O}", "collector", v->self.id, "spec", spec),
				&v->result);
}

static uint64_t increment(struct vim_call *v, const char *counter)
{
	json_t *collector = json_copy(vim_find_collector(v, v->self.id)) ?: json_object();
	const uint64_t n = js_number(collector, counter) + 1;

	js_u64(collector, counter, n);
	vim_store_replace(v, v->self.id, collector);
	return n;
}

int vim_do_cancel_wait(struct vim_call *v)
{
	increment(v, "cancels");
	vim_updates_notify();
	return 0;
}

static json_t *values_of(const json_t *content)
{
	json_t *values = json_object(), *property;

	EACH(property, items(vim_arg(content, "propSet")))
		json_object_set(values, vim_arg_text(property, "name"), vim_arg(property, "val"));
	return values;
}

/* Compares two ObjectContents, of which one may be NULL.  Returns NULL if they are the same. */
static json_t *object_update(const json_t *old, const json_t *new)
{
	json_auto_t *before = values_of(old), *after = values_of(new), *changes = vim_array("PropertyChange");
	json_auto_t *both = vim_extend(json_copy(before), json_incref(after));
	const char *name;
	json_t *unused;

	json_object_foreach(both, name, unused)
		if (new && !json_equal(json_object_get(before, name), json_object_get(after, name)))
			vim_add(changes, DATA("PropertyChange", STR("name", name), STR("op", "assign"),
					      VAL("val", json_incref(json_object_get(after, name)))));
	if (old && new && !json_array_size(items(changes)))
		return NULL;
	return DATA("ObjectUpdate",
		    STR("kind", !old  ? "enter"
				: new ? "modify"
				      : "leave"),
		    VAL("obj", json_incref(vim_arg(new ?: old, "obj"))), VAL("changeSet", json_incref(changes)));
}

/* Updates the filter's "seen".  *@budget becomes negative if updates were held back. */
static int compare(struct vim_call *v, json_t *filter, json_t *updates, int64_t *budget)
{
	json_auto_t *contents = vim_array("ObjectContent"), *now = json_object(), *both = NULL;
	json_t *seen = json_copy(json_object_get(filter, "seen")) ?: json_object(), *content;
	const int r = vim_collect(v, json_object_get(filter, "spec"), true, contents);
	char name[PATH_MAX];
	const char *key;

	EACH(content, items(contents))
		json_object_set(now,
				path_format(name, "%s %s", js_string(vim_arg(content, "obj"), "#kind"),
					    vim_arg_text(content, "obj")),
				content);
	both = vim_extend(json_copy(seen), json_incref(now));
	json_object_foreach(both, key, content) {
		json_auto_t *update = object_update(json_object_get(seen, key), json_object_get(now, key));

		if (!update || --*budget < 0)
			continue;
		vim_add(updates, json_incref(update));
		if (json_object_set(seen, key, json_object_get(now, key)))
			json_object_del(seen, key);
	}
	json_object_set_new(filter, "seen", seen);
	return r ?: -v->failed.errnum;
}

/* Sets the result if anything has changed. */
static int check_filters(struct vim_call *v, bool from_start, int64_t budget)
{
	json_auto_t *set = vim_array("PropertyFilterUpdate"), *advanced = json_object();
	json_t *all = vim_store_all(v), *filter;
	const char *id;
	int r;

	json_object_foreach(all, id, filter) {
		json_auto_t *updates = vim_array("ObjectUpdate");

		if (!js_is(filter, "collector", v->self.id))
			continue;
		json_object_set(advanced, id, filter = vim_keep(v, json_copy(filter)));
		if (from_start)
			json_object_del(filter, "seen");
		r = compare(v, filter, updates, &budget);
		if (r)
			return r;
		if (json_array_size(items(updates)))
			vim_add(set, DATA("PropertyFilterUpdate", REF("filter", "PropertyFilter", id),
					  VAL("objectSet", json_incref(updates))));
	}
	json_object_foreach(advanced, id, filter)
		vim_store_replace(v, id, json_incref(filter));
	if (json_array_size(items(set)))
		v->result = DATA("UpdateSet", LONG("version", increment(v, "version")),
				 VAL("filterSet", json_incref(set)), VAL("truncated", budget < 0 ? json_true() : NULL));
	return 0;
}

int vim_do_wait(struct vim_call *v)
{
	const int64_t wait_s = v->method->operation ? 0 : vim_arg_number(v->args, "options.maxWaitSeconds", INT32_MAX);
	const int64_t budget = vim_arg_number(v->args, "options.maxObjectUpdates", INT32_MAX);
	const uint64_t deadline_ns = clock_boot_ns() + min_u64((uint64_t)wait_s, INT32_MAX) * NS_PER_S;
	const uint64_t cancels = js_number(v->self.data, "cancels");
	const bool from_start = !*(vim_arg_text(v->args, "version") ?: "");
	char token[64];

	if (wait_s < 0 || budget <= 0)
		return vim_invalid(v, "options");
	if (!from_start && (uint64_t)vim_arg_number(v->args, "version", 0) != js_number(v->self.data, "version"))
		return vim_fail(v, EMPTY("InvalidCollectorVersion"),
				"the version is not the latest; start again without one");
	for (;;) {
		const unsigned seen = generation;
		int r = check_filters(v, from_start, budget);

		if (r || v->result || clock_boot_ns() >= deadline_ns)
			return r;
		json_object_clear(v->cache);
		wait_for_change(seen, min_u64(deadline_ns, clock_boot_ns() + FIGURES_S * NS_PER_S));
		v->self.data = vim_find_collector(v, v->self.id);
		if (!v->self.data || js_number(v->self.data, "cancels") != cancels || request_is_abandoned(v->request))
			return err_set(&v->client->err, ERR_INTERRUPTED, "the wait was cancelled");
		r = client_resume(v->client, request_cookie(v->request, SOAP_COOKIE, token));
		if (r)
			return r;
	}
}
