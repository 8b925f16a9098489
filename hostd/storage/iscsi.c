/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* iSCSI portals.  The built-in initiator needs no login; open-iscsi is for multipath and for offload adapters. */
#include <stdio.h>
#include <string.h>

#include "blockio/blockio.h"
#include "hostd/storage/storage.h"

#define URL_START "iscsi://"
#define MAX_PORTALS 32u
#define MAX_URL_PORTALS 8u
#define DEFAULT_PORT ":3260"
#define LOGIN_TIMEOUT_S 180u

struct portal {
	json_t *json;
	const char *name, *user, *password;
	json_t *announced; /* as keys: the addresses of its targets */
	json_t *accounts;  /* by target: the "user" and "password" that it has instead of those of the portal */
};

/* The known portal that is the first address of a datastore's URL, or that has announced it.  NULL: none. */
static const char *portal_of(const void *datastore, json_t *portals)
{
	const char *device = ((const struct vm_datastore *)datastore)->device, *address, *name;
	json_t *portal;
	size_t len;

	if (!device || strncmp(device, URL_START, strlen(URL_START)) != 0)
		return NULL;
	address = device + strlen(URL_START);
	len = strcspn(address, ",/");
	portal = json_object_getn(portals, address, len);
	if (portal)
		return js_string(portal, "name");
	json_object_foreach(portals, name, portal)
		if (json_object_getn(json_object_get(portal, "announced"), address, len))
			return name;
	return NULL;
}

static const struct codec_field portal_fields[] = {
	CODEC_FIELD(struct portal, name, 0),
	CODEC_FIELD(struct portal, user, 0),
	CODEC_FIELD(struct portal, password, CODEC_SECRET),
	CODEC_FIELD(struct portal, announced, 0),
	CODEC_FIELD(struct portal, accounts, CODEC_SECRET),
};
static const struct codec portal_codec = CODEC(struct portal, portal_fields);

static const struct vm_section portal_section = {
	.name = VM_PORTAL_SECTION,
	.noun = "portal",
	.listing = "storage list",
	.codec = &portal_codec,
	.outward = true,
	.scope = VM_SCOPE_STORAGE,
	.max_entries = MAX_PORTALS,
	.used_by = { &vm_datastore_section, portal_of, ERR_BUSY },
};
VM_REGISTER_SECTION(portal_section)

/* ---- accounts: any object with "user" and "password", or with neither ---- */

static const json_t *account_for(const json_t *portal, const char *iqn)
{
	return json_object_get(json_object_get(portal, "accounts"), iqn) ?: portal;
}

static json_t *copy_account(const json_t *account)
{
	return json_pack("{s:s*, s:s*}", "user", js_string(account, "user"), "password",
			 js_string(account, "password"));
}

static bool is_same_account(const json_t *a, const json_t *b)
{
	json_auto_t *first = copy_account(a), *second = copy_account(b);

	return json_equal(first, second);
}

static char *with_secret(char out[PATH_MAX], const char *start, const json_t *account, const char *rest)
{
	if (!js_string(account, "user"))
		return path_format(out, "%s%s", start, rest);
	return path_format(out, "%s%s%%%s@%s", start, js_string(account, "user"), js_string(account, "password"), rest);
}

static char *target_of(const char *url, char iqn[PATH_MAX])
{
	const char *start = (strchr(url + strlen(URL_START), '/') ?: "/") + 1;

	return path_format(iqn, "%.*s", (int)strcspn(start, "/"), start);
}

char *vm_device_with_secret(const struct vm_env *env, const char *device, char out[PATH_MAX])
{
	VM_SETTINGS_AUTO struct vm_settings portals = vm_settings_read(env, &portal_section);
	const char *name = portal_of(&(struct vm_datastore){ .device = device }, portals.entries);
	const json_t *portal = json_object_get(portals.entries, name);
	char iqn[PATH_MAX];

	if (!portal)
		return path_format(out, "%s", device);
	return with_secret(out, URL_START, account_for(portal, target_of(device, iqn)), device + strlen(URL_START));
}

/* ---- discovery ---- */

static bool is_address(const char *text)
{
	static const char allowed[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-:[]";

	return *text && *text != '-' && !text[strspn(text, allowed)];
}

/* @ctx is the portal.  Its "targets" receive their "luns" and "addresses", a working address first. */
static void found(void *ctx, const char *iqn, const char *address, int lun)
{
	json_t *targets = json_object_get(ctx, "targets"), *target;
	const char *name = js_string(ctx, "name");
	char with_port[PATH_MAX];

	if (!is_address(address))
		return;
	if (!json_object_get(targets, iqn))
		json_object_set_new(targets, iqn, json_pack("{s:{}, s:[]}", "addresses", "luns"));
	target = json_object_get(targets, iqn);
	if (strcmp(address, path_format(with_port, "%s" DEFAULT_PORT, name)) == 0)
		address = name;
	json_object_set(json_object_get(ctx, "announced"), address, json_true());
	if (json_object_size(json_object_get(target, "addresses")) < MAX_URL_PORTALS)
		json_object_set(json_object_get(target, "addresses"), address, json_true());
	if (lun >= 0)
		json_array_append_new(json_object_get(target, "luns"), json_integer(lun));
}

static void discover(json_t *portal, void *unused)
{
	char text[PATH_MAX];
	struct err err;

	(void)unused;
	js_obj(portal, "targets");
	js_obj(portal, "announced");
	if (bio_iscsi_discover(with_secret(text, "", portal, js_string(portal, "name")), found, portal, &err))
		js_str(portal, "error", err.msg);
}

static bool has_luns(const json_t *discovered, const char *iqn)
{
	return json_array_size(json_object_get(json_object_get(json_object_get(discovered, "targets"), iqn), "luns"));
}

static void add_attempt(json_t *attempts, const char *portal, const json_t *account)
{
	json_t *attempt;
	size_t i;

	json_array_foreach(attempts, i, attempt)
		if (is_same_account(attempt, account))
			return;
	attempt = copy_account(account);
	js_str(attempt, "name", portal);
	json_array_append_new(attempts, attempt);
}

/* Shows each target as its own account sees it. */
static void discover_with_accounts(json_t *portal, void *unused)
{
	json_t *targets = js_obj(portal, "targets"), *announced = js_obj(portal, "announced"), *attempt, *item;
	json_auto_t *attempts = json_array();
	const char *iqn;
	size_t i;

	add_attempt(attempts, js_string(portal, "name"), portal);
	json_object_foreach(json_object_get(portal, "accounts"), iqn, item)
		add_attempt(attempts, js_string(portal, "name"), item);
	vm_for_each_parallel(attempts, MAX_PORTALS, discover, unused);
	json_array_foreach(attempts, i, attempt) {
		json_object_update(announced, json_object_get(attempt, "announced"));
		json_object_foreach(json_object_get(attempt, "targets"), iqn, item)
			if (is_same_account(attempt, account_for(portal, iqn)))
				json_object_set(targets, iqn, item);
	}
	if (!json_object_size(targets))
		json_object_set(portal, "error", json_object_get(json_array_get(attempts, 0), "error"));
}

static json_t *describe_lun(const char *portal, const char *iqn, json_t *addresses, json_int_t lun)
{
	char hosts[PATH_MAX] = "";
	const char *address;
	json_t *unused;

	json_object_foreach(addresses, address, unused)
		snprintf(hosts + strlen(hosts), sizeof(hosts) - strlen(hosts), "%s%s", *hosts ? "," : "", address);
	return json_pack("{s:o, s:o, s:s, s:s}", "name", json_sprintf("%s/%lld", iqn, lun), "device",
			 json_sprintf(URL_START "%s/%s/%lld", hosts, iqn, lun), "target", iqn, "portal", portal);
}

static void append_luns(json_t *list, const json_t *portal)
{
	const char *name = js_string(portal, "name"), *iqn;
	json_t *target, *lun;
	size_t i;

	json_object_foreach(json_object_get(portal, "targets"), iqn, target) {
		json_t *addresses = json_object_get(target, "addresses");

		json_array_foreach(json_object_get(target, "luns"), i, lun)
			json_array_append_new(list, describe_lun(name, iqn, addresses, json_integer_value(lun)));
	}
}

json_t *vm_iscsi_luns(struct vm_call *c)
{
	VM_SETTINGS_AUTO struct vm_settings known = vm_settings_read(c->env, &portal_section);
	json_auto_t *portals = json_array();
	json_t *luns = json_array(), *shown = js_arr(c->result, "portals"), *portal;
	const char *name;
	size_t i;

	json_object_foreach(known.entries, name, portal)
		json_array_append_new(portals, json_deep_copy(portal));
	vm_for_each_parallel(portals, MAX_PORTALS, discover_with_accounts, NULL);
	json_array_foreach(portals, i, portal) {
		append_luns(luns, portal);
		json_array_append_new(shown, json_pack("{s:s, s:s*, s:s*}", "name", js_string(portal, "name"), "user",
						       js_string(portal, "user"), "error", js_string(portal, "error")));
		if (js_string(portal, "error"))
			vm_warn(c, "portal %s: %s", js_string(portal, "name"), js_string(portal, "error"));
	}
	return luns;
}

/* ---- operations ---- */

static bool replaces_login(const struct vm_call *c, const struct portal *known)
{
	return known->user && js_string(c->args, "user") &&
	       (!js_is(c->args, "user", known->user) || !js_is(c->args, "password", known->password));
}

/* The secret has changed on the array if the new account works in place of the old, and the old one nowhere. */
static bool is_superseded(const struct portal *known, const json_t *discovered)
{
	json_auto_t *old = json_deep_copy(known->json), *luns = json_array();
	bool takes_over = false;
	json_t *unused;
	const char *iqn;

	json_object_foreach(json_object_get(discovered, "targets"), iqn, unused)
		takes_over |= has_luns(discovered, iqn) && !json_object_get(known->accounts, iqn);
	if (!takes_over)
		return false;
	discover(old, NULL);
	append_luns(luns, old);
	return !json_array_size(luns);
}

/* Returns the accounts, by target, with which this host's datastores at the portal @name log in now. */
static json_t *accounts_in_use(const struct vm_env *env, const char *name)
{
	VM_SETTINGS_AUTO struct vm_settings portals = vm_settings_read(env, &portal_section);
	VM_SETTINGS_AUTO struct vm_settings datastores = vm_settings_read(env, &vm_datastore_section);
	json_auto_t *with_new = json_pack("{s:{s:s}}", name, "name", name);
	CODEC_AUTO struct vm_datastore datastore = { 0 };
	json_t *accounts = json_object();
	char iqn[PATH_MAX];

	json_object_update(with_new, portals.entries);
	while (vm_settings_next(&datastores, &datastore)) {
		const json_t *portal = json_object_get(portals.entries, portal_of(&datastore, portals.entries));

		if (portal && str_equal(portal_of(&datastore, with_new), name)) {
			target_of(datastore.device, iqn);
			json_object_set_new(accounts, iqn, copy_account(account_for(portal, iqn)));
		}
	}
	return accounts;
}

struct portal_change {
	json_t *discovered;
	json_t *in_use;
	bool supersedes; /* the given account becomes that of the portal */
};

/* A datastore may use an address or a target that is down at the moment. */
static int edit_portal(struct vm_call *c, void *record, void *ctx)
{
	const struct portal_change *change = ctx;
	struct portal *portal = record;
	json_auto_t *accounts = json_copy(change->in_use);
	const char *iqn;
	json_t *item;
	void *next;

	json_object_update(accounts, portal->accounts);
	json_object_foreach(json_object_get(change->discovered, "targets"), iqn, item)
		if (js_string(c->args, "user") && has_luns(change->discovered, iqn))
			json_object_set_new(accounts, iqn, copy_account(c->args));
	if (!portal->user || change->supersedes)
		codec_update(&portal_codec, portal, c->args);
	json_object_foreach_safe(accounts, next, iqn, item)
		if (is_same_account(item, portal->json))
			json_object_del(accounts, iqn);
	json_object_update(json_object_get(change->discovered, "announced"), portal->announced);
	portal->announced = json_object_get(change->discovered, "announced");
	portal->accounts = json_object_size(accounts) ? accounts : NULL;
	codec_keep(&portal_codec, portal);
	return 0;
}

static int store_portal(struct vm_call *c, const struct portal *known, json_t *discovered)
{
	const char *name = js_string(c->args, "name");
	json_auto_t *in_use = accounts_in_use(c->env, name);
	struct portal_change edit = { discovered, in_use,
				      replaces_login(c, known) && is_superseded(known, discovered) };
	const struct vm_settings_change change = { .section = &portal_section,
						   .name = name,
						   .mode = VM_SETTINGS_ADD_OR_CHANGE,
						   .edit = edit_portal,
						   .ctx = &edit };

	return vm_settings_change(c, &change);
}

/* Without an account of its own, the call uses the stored ones. */
static int op_discover(struct vm_call *c)
{
	json_auto_t *portal = json_deep_copy(c->args);
	const char *name = js_string(c->args, "name");
	CODEC_AUTO struct portal known = { 0 };
	int r;

	vm_settings_get(c->env, &portal_section, name, &known);
	if (!js_string(c->args, "user"))
		json_object_update_missing(portal, known.json);
	if (!is_address(name))
		return err_set(c->err, ERR_INVALID, "the portal must be written HOST or HOST:PORT");
	if (!js_string(c->args, "user") != !js_string(c->args, "password"))
		return err_set(c->err, ERR_INVALID, "CHAP needs both a user name and a secret");
	discover_with_accounts(portal, NULL);
	if (js_string(portal, "error"))
		return err_set(c->err, ERR_GONE, "cannot discover the targets of %s: %s", name,
			       js_string(portal, "error"));
	append_luns(js_arr(c->result, "luns"), portal);
	if (!json_array_size(json_object_get(c->result, "luns")) && replaces_login(c, &known))
		return err_set(c->err, ERR_ACCESS,
			       "%s offers no LUN with this login, so the stored one is kept; "
			       "check the user name and the secret",
			       name);
	r = store_portal(c, &known, portal);
	if (!r)
		vm_probe_luns(c, json_object_get(c->result, "luns"));
	if (!json_array_size(json_object_get(c->result, "luns")))
		vm_warn(c, "the portal offers this host no LUN; check the array's access list and the CHAP secret");
	return r;
}

static int op_forget(struct vm_call *c)
{
	return vm_settings_remove(c, &portal_section, js_string(c->args, "name"));
}

static int op_login(struct vm_call *c)
{
	CODEC_AUTO struct portal portal = { 0 };
	json_auto_t *reply = NULL;
	const char *name = js_string(c->args, "name"), *iqn = js_string(c->args, "target");
	const bool known = vm_settings_get(c->env, &portal_section, name, &portal);
	const json_t *account = account_for(portal.json, iqn);
	const char *user = js_string(account, "user");
	const struct proc_limits limits = { .input = js_string(account, "password"), .timeout_s = LOGIN_TIMEOUT_S };
	const char *const login[] = {
		"san", "login",		  iqn,		"--boot", "--discover", name, user ? "--user" : NULL,
		user,  "--password-file", "/dev/stdin", NULL
	};
	json_t *warning;
	size_t i;
	int r;

	if (!known || *iqn == '-')
		return err_set(c->err, ERR_NOT_FOUND,
			       "the portal or the target is not known; discover the portal first");
	r = vm_run_vmfs(c, login, &limits, &reply);
	json_array_foreach(json_object_get(reply, "warnings"), i, warning)
		vm_warn(c, "%s", json_string_value(warning));
	if (r)
		err_wrap(c->err, "cannot log in with open-iscsi (the built-in initiator needs no login)");
	json_object_set(c->result, "sessions", json_object_get(reply, "sessions"));
	return r;
}

#define PORTAL { "name", VM_ARG_TEXT, VM_ARG_MAIN, "HOST[:PORT]", NULL }

static const struct vm_op operations[] = {
	{ .name = "storage.discover",
	  .summary = "list the LUNs of an iSCSI portal, and remember the portal",
	  .args = VM_ARGS(PORTAL, { "user", VM_ARG_TEXT, 0, "NAME", "CHAP user name" },
			  VM_ARG("password", VM_ARG_TEXT, VM_ARG_SECRET), VM_HOST_OPTION),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .host = VM_HOST_NAMED,
	  .output = "luns: NAME=name SIZE=bytes CONTENTS=contents DEVICE=device ERROR=error",
	  .run = op_discover },
	{ .name = "storage.forget",
	  .summary = "forget an iSCSI portal",
	  .args = VM_ARGS(PORTAL, VM_HOST_OPTION),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .host = VM_HOST_NAMED,
	  .run = op_forget },
	{ .name = "storage.login",
	  .summary = "log in to a target with open-iscsi, now and at every boot",
	  .args = VM_ARGS(PORTAL, { "target", VM_ARG_TEXT, VM_ARG_MAIN, "IQN", NULL }, VM_HOST_OPTION),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .host = VM_HOST_NAMED,
	  .output = "sessions: TARGET=target PORTAL=portal",
	  .run = op_login },
};
VM_REGISTER(operations)
