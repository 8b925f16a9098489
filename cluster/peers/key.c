/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Corosync's key.  After a host has left, the coordinator creates another.  The configuration, which that host can
 * still read, has only the digest; the members fetch the key over TLS.  corosync.c switches to it when all of them have
 * it.
 */
#include "cluster/private.h"

#define KEY_FILE "authkey"
#define KEY_BYTES (4 * (DIGEST_TEXT - 1))
#define SETTLE_S 3u /* for Corosync's reload without the host, which must not meet a new key */

static json_t *known_digest; /* of the file */

static int read_key(char **key, struct err *err)
{
	char path[PATH_MAX];
	size_t len;

	return hv_read_file(local_path(path, KEY_FILE), KEY_BYTES, key, &len, err);
}

static json_t *digest_of(const char *key)
{
	char digest[DIGEST_TEXT];

	digest_text(key, strlen(key), digest);
	return json_string(digest);
}

int cluster_key_save(const char *key, struct err *err)
{
	char path[PATH_MAX];
	const int r = hv_replace_file(local_path(path, KEY_FILE), key, strlen(key), 0600, path, err);

	if (!r)
		shared_set(&known_digest, digest_of(key));
	return r;
}

int cluster_key_put(json_t *reply, struct err *err)
{
	MEM_AUTO char *key = NULL;
	const int r = read_key(&key, err);

	if (!r)
		js_str(reply, "authkey", key);
	return r;
}

void cluster_key_load(void)
{
	MEM_AUTO char *key = NULL;

	if (!read_key(&key, NULL))
		shared_set(&known_digest, digest_of(key));
}

json_t *cluster_key_digest(void)
{
	return shared_get(&known_digest);
}

/* Each host that has ever joined has taken a number. */
static uint64_t count_departures(const json_t *config)
{
	return js_number(config, "last_host_id") - json_object_size(json_object_get(config, "hosts"));
}

int cluster_key_create(json_t *config, struct err *err)
{
	char key[KEY_BYTES + 1];
	json_t *record;

	for (size_t at = 0; at < KEY_BYTES; at += DIGEST_TEXT - 1) {
		const int r = random_text(key + at, err);

		if (r)
			return r;
	}
	record = js_obj(config, "key");
	json_object_set_new(record, "digest", digest_of(key));
	js_u64(record, "departures", count_departures(config));
	return cluster_key_save(key, err);
}

bool cluster_key_is_wanted(const json_t *member, const json_t *digest)
{
	const json_t *wanted = json_object_get(config_part(member, "key"), "digest");

	return !wanted || json_equal(wanted, digest);
}

/* ---- replacing it ---- */

static bool is_compromised(const json_t *config)
{
	return count_departures(config) > js_number(json_object_get(config, "key"), "departures");
}

/* Each join and each departure changes it. */
static json_t *membership_of(const json_t *config)
{
	return json_pack("[I, I]", (json_int_t)js_number(config, "last_host_id"), (json_int_t)count_departures(config));
}

/* c->args has the membership for which Corosync has settled. */
static int replace_key(struct vm_call *c, json_t *config)
{
	json_auto_t *membership = membership_of(config);
	int r;

	if (!is_compromised(config) || !json_equal(c->args, membership))
		return err_set(c->err, ERR_STALE, "the cluster has changed");
	r = vm_capability_require_in(c->env, config, VM_CAP_GUARDS, "a new key", c->err);
	if (r)
		return r;
	return cluster_key_create(config, c->err);
}

static bool rotate(const json_t *member)
{
	json_auto_t *membership = membership_of(json_object_get(member, "config"));
	struct err err;
	struct vm_call c = { .env = cluster_state.env, .args = membership, .err = &err };

	if (!coordinator_is_local() || !vm_capability_everywhere(c.env, VM_CAP_GUARDS))
		return false;
	sleep(SETTLE_S);
	if (config_edit(&c, true, replace_key))
		return false;
	hostd_event(cluster_state.hostd, "cluster.key", NULL, "Corosync gets a new key, because a host has left");
	return true;
}

/* A host with another key has no reports from the members, so each is asked. */
static bool fetch(const json_t *member)
{
	const char *name;
	json_t *unused;

	json_object_foreach(config_part(member, "hosts"), name, unused) {
		json_auto_t *reply = NULL, *digest = NULL;

		if (is_local_host(name) || peer_ask(name, "peer.key", NULL, &reply, NULL))
			continue;
		digest = digest_of(js_string(reply, "authkey") ?: "");
		if (cluster_key_is_wanted(member, digest))
			return !cluster_key_save(js_string(reply, "authkey"), NULL);
	}
	return false;
}

static json_t *wanted(struct hostd *h)
{
	json_auto_t *config = config_current();

	(void)h;
	if (!config)
		return json_object();
	return json_pack("{s:[O?, I]}", "", json_object_get(config, "key"), (json_int_t)count_departures(config));
}

static bool reconcile(struct hostd_pass *pass)
{
	json_auto_t *member = shared_get(&cluster_state.member), *own = cluster_key_digest();
	const bool has_key = cluster_key_is_wanted(member, own) || fetch(member);

	(void)pass;
	return member && is_compromised(json_object_get(member, "config")) ? rotate(member) : has_key;
}

const struct hostd_reconciler cluster_key_reconciler = { .wanted = wanted, .reconcile = reconcile, .period_s = 600 };

static int op_key(struct vm_call *c)
{
	return cluster_key_put(c->result, c->err);
}

static const struct vm_op operations[] = {
	{ .name = "peer.key", .secret = "authkey", .run = op_key },
};
VM_REGISTER(operations)
