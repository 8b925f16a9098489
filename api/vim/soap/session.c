/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The SessionManager, and the objects that belong to a session. */
#include <pthread.h>

#include "api/vim/vim.h"
#include "common/clock.h"

#define MAX_OBJECTS 1024u
#define MAX_PAGES 16u

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static json_t *stores; /* by session key, then by ID */

const char *vim_session_key(const struct vim_call *v)
{
	return js_string(v->client->identity, "key") ?: "";
}

int vim_session_resume(struct vim_call *v)
{
	char token[64];
	const int r = client_resume(v->client, request_cookie(v->request, SOAP_COOKIE, token));

	return r ? r : vim_check_role(v);
}

/* Returns NULL without a session. */
static json_t *lock_store(const struct vim_call *v)
{
	const char *key = vim_session_key(v);

	pthread_mutex_lock(&mutex);
	if (!*key)
		return NULL;
	stores = stores ?: json_object();
	return json_object_get(stores, key) ?: js_obj(stores, key);
}

/* Pages are large, and clients often abandon them. */
static void drop_old_page(json_t *store)
{
	const char *id, *oldest = NULL;
	unsigned pages = 0;
	json_t *data;

	json_object_foreach(store, id, data)
		if (js_is(data, "#kind", "Page") && !pages++)
			oldest = id;
	if (pages > MAX_PAGES)
		json_object_del(store, oldest);
}

/* Steals @data. */
int vim_store_create(struct vim_call *v, const char *kind, json_t *data, json_t **ref)
{
	static unsigned last;
	json_t *store = lock_store(v);
	char id[64];
	int r;

	snprintf(id, sizeof(id), "session[%.8s]%u", vim_session_key(v), ++last);
	js_str(data, "#kind", kind);
	r = json_object_set_new(json_object_size(store) < MAX_OBJECTS ? store : NULL, id, data);
	drop_old_page(store);
	pthread_mutex_unlock(&mutex);
	*ref = vim_ref(kind, id);
	return r ? err_set(&v->client->err, ERR_BUSY,
			   "a session has at most %u views, collectors and filters; destroy some", MAX_OBJECTS)
		 : 0;
}

/* Steals @data.  NULL destroys the object, and a collector's filters.  A destroyed object stays so. */
void vim_store_replace(struct vim_call *v, const char *id, json_t *data)
{
	json_t *store = lock_store(v), *other;
	const char *key;
	void *next;

	json_object_foreach_safe(data ? NULL : store, next, key, other)
		if (strcmp(key, id) == 0 || js_is(other, "collector", id))
			json_object_del(store, key);
	if (json_object_get(store, id) || strncmp(id, "session[", 8) != 0)
		json_object_set(store, id, data);
	pthread_mutex_unlock(&mutex);
	if (!data)
		vim_updates_end(vim_session_key(v), id);
	vim_updates_notify(vim_session_key(v));
	json_decref(data);
}

json_t *vim_store_find(struct vim_call *v, const char *id)
{
	json_t *data = json_incref(json_object_get(lock_store(v), id));

	pthread_mutex_unlock(&mutex);
	return vim_keep(v, data);
}

json_t *vim_store_all(struct vim_call *v)
{
	json_t *all = json_copy(lock_store(v));

	pthread_mutex_unlock(&mutex);
	return vim_keep(v, all);
}

int vim_do_destroy(struct vim_call *v)
{
	vim_store_replace(v, v->self.id, NULL);
	return 0;
}

/* Only members of version 4.0, because libvirt warns about newer ones. */
GETTER(vim_get_session)
{
	const json_t *identity = v->client->identity;

	return DATA("UserSession", STR("key", vim_session_key(v)),
		    STR("userName fullName", js_string(identity, "user")),
		    TIME("loginTime", js_number(identity, "login_time")), TIME("lastActiveTime", clock_wall_s()),
		    STR("locale messageLocale", "en"));
}

GETTER(vim_get_sessions)
{
	json_t *list = vim_array("UserSession"), *s;
	json_auto_t *reply = NULL;

	(void)client_command(v->client, "sessions", NULL, &reply, NULL);
	EACH(s, json_object_get(reply, "sessions"))
		vim_add(list, DATA("UserSession", STR("key", js_string(s, "key")),
				   STR("userName fullName", js_string(s, "user")),
				   TIME("loginTime", js_number(s, "login_time")),
				   TIME("lastActiveTime", js_number(s, "used_time")), STR("locale messageLocale", "en"),
				   BOOL("extensionSession", false), STR("ipAddress", js_string(s, "address"))));
	return list;
}

static void drop_ended_sessions(struct vim_call *v)
{
	const char *key;
	json_t *store;
	void *next;

	pthread_mutex_lock(&mutex);
	json_object_foreach_safe(stores, next, key, store) {
		if (!json_object_size(store)) {
			json_object_del(stores, key);
		} else if (!client_session_exists(v->client, key)) {
			vim_updates_end(key, NULL);
			json_object_del(stores, key);
		}
	}
	pthread_mutex_unlock(&mutex);
}

int vim_do_login(struct vim_call *v)
{
	int r;

	if (v->method->operation)
		r = client_redeem(v->client, vim_arg_text(v->args, "cloneTicket"), false);
	else
		r = client_login(v->client, vim_arg_text(v->args, "userName"), vim_arg_text(v->args, "password"),
				 false);
	if (r)
		return vim_fail(v, EMPTY("InvalidLogin"), "%s", v->client->err.msg);
	r = vim_check_role(v);
	if (r) {
		(void)client_command(v->client, "logout", NULL, NULL, NULL);
		return r;
	}
	drop_ended_sessions(v);
	reply_cookie(v->request, SOAP_COOKIE, js_string(v->client->identity, "token"));
	v->result = vim_get_session(v, NULL);
	return 0;
}

int vim_do_logout(struct vim_call *v)
{
	json_object_clear(lock_store(v));
	pthread_mutex_unlock(&mutex);
	vim_updates_end(vim_session_key(v), NULL);
	return client_command(v->client, "logout", NULL, NULL, NULL);
}

int vim_do_session_is_active(struct vim_call *v)
{
	v->result = json_boolean(client_session_exists(v->client, vim_arg_text(v->args, "sessionID")));
	return 0;
}

int vim_do_terminate(struct vim_call *v)
{
	json_t *key;
	int r = 0;

	EACH(key, vim_arg_list(v->args, "sessionId")) {
		if (!r)
			r = client_command(v->client, "terminate", DATA(NULL, STR("key", text_of(key))), NULL, NULL);
		if (!r)
			vim_updates_end(text_of(key), NULL);
	}
	return r;
}

int vim_do_clone_ticket(struct vim_call *v)
{
	json_auto_t *reply = NULL;
	const int r = client_command(v->client, "ticket", NULL, &reply, NULL);

	v->result = json_incref(vim_arg(reply, "ticket"));
	return r;
}
