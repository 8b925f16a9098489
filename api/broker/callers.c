/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The rights of a client whose batch or schedule acts after its request.  Such a caller is stored without them: it has
 * the "user", and an "account" of Lunette's own, or else the "login" and what was last found out about it.
 */
#include "api/broker/rights.h"

json_t *caller_of(struct channel *c)
{
	const json_t *account = json_object_get(c->identity, "account");
	json_t *caller = json_pack("{s:s}", "user", js_string(c->identity, "user"));

	if (account) {
		json_object_set_new(caller, "account", users_account_reference(hostd_env(c->h), account));
		return caller;
	}
	js_str(caller, "login", users_login_name(c->identity));
	js_bool(caller, "system", js_string(c->identity, "own_role"));
	js_str(caller, "role", js_string(c->identity, "own_role") ?: js_string(c->identity, "role"));
	json_object_set_new(caller, "groups", json_deep_copy(json_object_get(c->identity, "groups")));
	return caller;
}

static int refuse(const json_t *caller, struct err *err)
{
	return err_set(err, ERR_NOT_PERMITTED, "the account %s is gone, has expired, or has no role on this host",
		       js_string(caller, "user"));
}

static int renew(struct hostd *h, json_t *caller, struct err *err)
{
	json_auto_t *groups = users_granted_groups(hostd_env(h));
	const struct users_system_query query = { .user = js_string(caller, "login"),
						  .groups = groups,
						  .verify = true };
	CODEC_AUTO struct users_system_account account = { 0 };
	int r;

	if (!js_flag(caller, "system"))
		return 0;
	r = users_system_ask(&query, &account, err);
	if (r)
		return r;
	if (account.unanswered)
		return err_set(err, ERR_PATH_LOST, "cannot check the account %s: the directory does not answer",
			       query.user);
	if (!account.role)
		return refuse(caller, err);
	js_str(caller, "role", account.role);
	json_object_set_new(caller, "groups", json_deep_copy(account.groups) ?: json_array());
	return 0;
}

static json_t *identity_of(const struct vm_env *env, const json_t *caller)
{
	const char *user = js_string(caller, "user");
	json_auto_t *identity = NULL;

	if (!js_string(caller, "login"))
		return users_identity_of(env, json_object_get(caller, "account"));
	if (!js_flag(caller, "system"))
		return json_pack("{s:s, s:o}", "user", user, "role", accounts_file_role(js_string(caller, "login")));
	identity = json_pack("{s:s, s:s, s:O*}", "user", user, "own_role", js_string(caller, "role"), "groups",
			     json_object_get(caller, "groups"));
	return users_apply_grants(env, identity) ? json_incref(identity) : NULL;
}

static int identify(struct hostd *h, const json_t *caller, json_t **identity, struct err *err)
{
	*identity = identity_of(hostd_env(h), caller);
	return *identity ? 0 : refuse(caller, err);
}

static bool shows(const json_t *identity, const struct vm_registry *registry, const struct vm_registration *vm)
{
	return !js_is(identity, "role", "operator") || rights_on_vm(identity, registry, vm);
}

static int admit(struct hostd *h, json_t *identity, const struct vm_actor *actor, const char *operation, json_t *args,
		 struct err *err)
{
	struct channel c = { .h = h, .identity = identity };
	json_auto_t *given = json_deep_copy(args);
	const int r = policy_apply(&c, operation, args);

	json_decref(c.datastores);
	if (!r)
		return 0;
	if (actor)
		vm_audit(hostd_env(h), actor, operation, given, c.err.msg);
	*err = c.err;
	return r;
}

const struct batch_broker api_batch_broker = { renew, identify, shows, admit };
