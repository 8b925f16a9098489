/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The header Idempotency-Key: which task each recent key of a user has started. */
#include <pthread.h>
#include <string.h>

#include "api/broker/broker.h"

#define MAX_KEY_BYTES 128u
#define KEPT_KEYS 256u /* of each user */

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t settled = PTHREAD_COND_INITIALIZER;
static json_t *by_user; /* then by key, oldest first: the "request", and once its task has begun, the "result" */

static json_t *keys_of(const struct channel *c)
{
	const char *user = js_string(c->identity, "user") ?: "";

	if (!by_user)
		by_user = json_object();
	return json_object_get(by_user, user) ?: js_obj(by_user, user);
}

/* A digest, because arguments can be large or secret. */
static json_t *describe_request(const struct channel *c)
{
	char *text = json_dumps(c->args, JSON_COMPACT | JSON_SORT_KEYS);
	json_t *digest = json_sprintf("%llx", (unsigned long long)vm_path_hash(text ?: ""));

	free(text);
	return digest;
}

int request_key_claim(struct channel *c, const char *key)
{
	json_auto_t *request = describe_request(c);
	json_t *keys, *known;
	int r = 0;

	if (!*key || strlen(key) > MAX_KEY_BYTES)
		return err_set(&c->err, ERR_INVALID, "an Idempotency-Key has 1 to %u bytes", MAX_KEY_BYTES);
	pthread_mutex_lock(&mutex);
	keys = keys_of(c);
	while ((known = json_object_get(keys, key)) != NULL && !json_object_get(known, "result"))
		pthread_cond_wait(&settled, &mutex);
	if (!known)
		json_object_set(js_obj(keys, key), "request", request);
	else if (json_equal(json_object_get(known, "request"), request))
		json_object_update_new(c->result, json_deep_copy(json_object_get(known, "result")));
	else
		r = err_set(&c->err, ERR_INVALID, "another request has used this Idempotency-Key; choose a new one");
	if (json_object_size(keys) > KEPT_KEYS)
		json_object_del(keys, json_object_iter_key(json_object_iter(keys)));
	pthread_mutex_unlock(&mutex);
	return r;
}

void request_key_settle(struct channel *c, const char *key, const json_t *result)
{
	pthread_mutex_lock(&mutex);
	if (result)
		json_object_set_new(json_object_get(keys_of(c), key), "result", json_deep_copy(result));
	else
		json_object_del(keys_of(c), key);
	pthread_cond_broadcast(&settled);
	pthread_mutex_unlock(&mutex);
}
