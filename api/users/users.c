/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "api/users/users.h"

#include <crypt.h>
#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>
#include <stdio.h>
#include <string.h>

#include "common/clock.h"

#define TOKEN_BYTES 32u
#define HEX_TEXT (2 * TOKEN_BYTES + 1)
#define MIN_PASSWORD 8u
#define MAX_PASSWORD 256u
#define MAX_DESCRIPTION 256u
#define MAX_ENTRIES 1000u
#define MAX_DAYS 3650u

/* A user or an API token. */
struct account {
	json_t *json;
	const char *name, *role, *description, *hash;
	json_t *members; /* of an operator: a struct vm_members */
	json_t *folders;
	uint64_t created_time, expiry_time;
	uint64_t stamp; /* changes with the hash */
	bool power_only, metrics_only, grants_only;
};

static const struct codec_field account_fields[] = {
	CODEC_FIELD(struct account, name, 0),
	CODEC_FIELD(struct account, role, 0),
	CODEC_FIELD(struct account, description, 0),
	CODEC_FIELD(struct account, hash, CODEC_SECRET),
	CODEC_FIELD(struct account, members, CODEC_SECRET),
	CODEC_FIELD(struct account, folders, 0),
	CODEC_FIELD(struct account, created_time, 0),
	CODEC_FIELD(struct account, expiry_time, 0),
	CODEC_FIELD(struct account, stamp, CODEC_SECRET),
	CODEC_FIELD(struct account, power_only, 0),
	CODEC_FIELD(struct account, metrics_only, 0),
	CODEC_FIELD(struct account, grants_only, 0),
};
static const struct codec account_codec = CODEC(struct account, account_fields);

static const struct vm_section user_section = {
	.name = "users",
	.noun = "user",
	.listing = "user list",
	.codec = &account_codec,
	.max_entries = MAX_ENTRIES,
};
VM_REGISTER_SECTION(user_section)

static const struct vm_section token_section = {
	.name = USERS_TOKEN_SECTION,
	.noun = "token",
	.listing = "token list",
	.codec = &account_codec,
	.max_entries = MAX_ENTRIES,
};
VM_REGISTER_SECTION(token_section)

bool users_check_password(json_t *accounts, const char *name, const char *password)
{
	MEM_AUTO struct crypt_data *data = mem_zalloc(sizeof(*data));
	const json_t *account = json_object_get(accounts, name);
	const char *hash = js_string(account ?: json_object_iter_value(json_object_iter(accounts)), "hash");
	const char *given = hash && data ? crypt_rn(password, hash, data, sizeof(*data)) : NULL;

	return given && !gnutls_memcmp(given, hash, strlen(hash) + 1) && account;
}

static char *hex_of(const uint8_t *bytes, char text[HEX_TEXT])
{
	for (size_t i = 0; i < TOKEN_BYTES; i++)
		sprintf(text + 2 * i, "%02x", bytes[i]);
	return text;
}

/* A token is random, so a fast hash is enough. */
static char *digest_of(const char *secret, char text[HEX_TEXT])
{
	uint8_t digest[TOKEN_BYTES] = { 0 };

	(void)gnutls_hash_fast(GNUTLS_DIG_SHA256, secret, strlen(secret), digest);
	return hex_of(digest, text);
}

static bool has_expired(const struct account *entry)
{
	return entry->expiry_time && entry->expiry_time <= clock_wall_s();
}

/* Sets the "vms" and the "vm_uids" that an operator was given. */
static void put_vms(const struct vm_registry *registry, const struct account *entry, json_t *out)
{
	const json_t *list = vm_members_view(entry->members).vms;

	if (!list || !str_equal(entry->role, "operator"))
		return;
	json_object_set_new(out, "vms", vm_members_names(registry, list));
	json_object_set_new(out, "vm_uids", vm_members_ids(registry, list));
}

/* The power role is stored as an operator with "power_only".  The roles metrics and none are that without VMs, and with
 * a flag of their own, so that a host of 0.4.0 gives them nothing. */
static const char *role_of(const struct account *entry)
{
	if (!str_equal(entry->role, "operator") || !entry->power_only)
		return entry->role;
	if (entry->metrics_only)
		return "metrics";
	return entry->grants_only ? "none" : "power";
}

static void grant_folders(const struct vm_registry *registry, const struct account *entry, json_t *identity)
{
	VM_REGISTRY_FOREACH(registry, vm) {
		if (!vm_tree_contains(&vm_folder_tree, entry->folders, vm))
			continue;
		json_array_append_new(json_object_get(identity, "vms") ?: js_arr(identity, "vms"),
				      json_string(vm->name));
		json_array_append_new(json_object_get(identity, "vm_uids") ?: js_arr(identity, "vm_uids"),
				      json_string(vm->uid));
	}
}

/* Clients see their identity, so it has a stamp in place of the hash. */
static json_t *identity_of(const struct vm_env *env, const struct vm_section *section, const struct account *entry)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(env);
	json_t *identity =
		json_pack("{s:s+, s:s, s:{s:s, s:s, s:I}}", "user", section == &token_section ? "token:" : "",
			  entry->name, "own_role", role_of(entry), "account", "section", section->name, "name",
			  entry->name, "stamp", (json_int_t)entry->stamp);

	if (entry->metrics_only)
		js_bool(identity, "metrics_only", true);
	put_vms(registry, entry, identity);
	grant_folders(registry, entry, identity);
	users_apply_grants(env, identity);
	return identity;
}

json_t *users_log_in(const struct vm_env *env, const char *name, const char *password)
{
	VM_SETTINGS_AUTO struct vm_settings users = vm_settings_read(env, &user_section);
	struct account user;

	if (!users_check_password(users.entries, name, password))
		return NULL;
	codec_view(&account_codec, json_object_get(users.entries, name), &user);
	return identity_of(env, &user_section, &user);
}

json_t *users_find_token(const struct vm_env *env, const char *token)
{
	VM_SETTINGS_AUTO struct vm_settings tokens = vm_settings_read(env, &token_section);
	CODEC_AUTO struct account entry = { 0 };
	char digest[HEX_TEXT];

	digest_of(token, digest);
	while (vm_settings_next(&tokens, &entry))
		if (str_equal(entry.hash, digest) && !has_expired(&entry))
			return identity_of(env, &token_section, &entry);
	return NULL;
}

static const struct vm_section *section_of_account(const json_t *account)
{
	return js_is(account, "section", token_section.name) ? &token_section : &user_section;
}

json_t *users_account_reference(const struct vm_env *env, const json_t *account)
{
	const struct vm_section *section = section_of_account(account);
	CODEC_AUTO struct account entry = { 0 };

	if (!vm_settings_get(env, section, js_string(account, "name"), &entry))
		return NULL;
	return json_pack("{s:s, s:s, s:I}", "section", section->name, "name", entry.name, "created_time",
			 (json_int_t)entry.created_time);
}

json_t *users_identity_of(const struct vm_env *env, const json_t *reference)
{
	const struct vm_section *section = section_of_account(reference);
	CODEC_AUTO struct account entry = { 0 };

	if (!vm_settings_get(env, section, js_string(reference, "name"), &entry) || has_expired(&entry) ||
	    entry.created_time != js_number(reference, "created_time"))
		return NULL;
	return identity_of(env, section, &entry);
}

bool users_refresh(const struct vm_env *env, json_t *identity)
{
	const json_t *account = json_object_get(identity, "account");
	const struct vm_section *section = section_of_account(account);
	CODEC_AUTO struct account entry = { 0 };

	if (!users_refresh_factor(env, identity))
		return false;
	if (!account)
		return !identity || users_apply_grants(env, identity);
	if (!vm_settings_get(env, section, js_string(account, "name"), &entry) || has_expired(&entry) ||
	    entry.stamp != js_number(account, "stamp"))
		return false;
	json_object_del(identity, "vms");
	json_object_del(identity, "vm_uids");
	json_object_update_new(identity, identity_of(env, section, &entry));
	return users_apply_grants(env, identity);
}

int users_check_limited(struct vm_call *c, const char *kind, const char *name)
{
	const struct vm_section *section = str_equal(kind, "user") ? &user_section : &token_section;
	CODEC_AUTO struct account entry = { 0 };
	const int r = vm_settings_find(c, section, name, &entry);

	if (r || (str_equal(entry.role, "operator") && !entry.metrics_only))
		return r;
	return err_set(c->err, ERR_REFUSED, "the %s \"%s\" has the role %s on the whole site; %s with --role none",
		       kind, name, role_of(&entry),
		       section == &user_section ? "first use 'hv user set'" : "create one");
}

/* ---- operations ---- */

static const struct vm_section *section_of(const struct vm_call *c)
{
	return strncmp(c->op->name, "user.", 5) == 0 ? &user_section : &token_section;
}

/* @vms NULL: the account has no list. */
static void set_members(struct account *entry, json_t *vms)
{
	json_auto_t *members = vm_members_encode((struct vm_members){ .vms = vms });

	entry->members = members;
	codec_keep(&account_codec, entry);
}

static int grant_vms(struct vm_call *c, struct account *entry)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	json_auto_t *vms = NULL;
	const int r = vm_members_parse(registry, json_object_get(c->args, "vms"), &vms, c->err);

	if (!r)
		set_members(entry, vms);
	return r;
}

static bool lists_vms(const struct account *entry)
{
	return str_equal(role_of(entry), "operator") || str_equal(role_of(entry), "power");
}

static int set_role(struct vm_call *c, struct account *entry)
{
	json_t *folders = json_object_get(c->args, "folders");
	const bool has_vms = json_object_get(c->args, "vms") || folders;
	int r = 0;

	entry->metrics_only = js_is(c->args, "role", "metrics");
	if (js_string(c->args, "role"))
		entry->grants_only = js_is(c->args, "role", "none");
	if (js_is(c->args, "role", "power") || entry->metrics_only || entry->grants_only) {
		entry->role = "operator";
		entry->power_only = true;
	} else if (js_string(c->args, "role")) {
		entry->role = js_string(c->args, "role");
		entry->power_only = false;
	} else if (!entry->role) {
		entry->role = has_vms ? "operator" : "read-only";
	}
	if (has_vms && !lists_vms(entry))
		return err_set(c->err, ERR_INVALID, "only the operator and power roles are limited to some VMs");
	entry->folders = folders ?: entry->folders;
	if (json_object_get(c->args, "vms"))
		r = grant_vms(c, entry);
	if (!lists_vms(entry)) {
		entry->folders = NULL;
		set_members(entry, NULL);
	} else if (!json_array_size(vm_members_view(entry->members).vms) && !json_array_size(entry->folders)) {
		vm_warn(c, "the account has no VM yet");
	}
	return r;
}

static int edit_account(struct vm_call *c, void *record, void *hash)
{
	struct account *entry = record;

	if (!entry->name) {
		entry->name = js_string(c->args, "name");
		entry->created_time = clock_wall_s();
	}
	if (hash) {
		entry->hash = hash;
		entry->stamp = clock_wall_us();
	}
	entry->description = js_string(c->args, "description") ?: entry->description;
	if (js_number(c->args, "days"))
		entry->expiry_time = clock_wall_s() + js_number(c->args, "days") * 86400;
	return set_role(c, entry);
}

/* @hash NULL: it stays. */
static int store(struct vm_call *c, const char *hash)
{
	const struct vm_settings_change change = {
		.section = section_of(c),
		.name = js_string(c->args, "name"),
		.mode = c->op == vm_op_named("user.set") ? VM_SETTINGS_CHANGE : VM_SETTINGS_ADD,
		.edit = edit_account,
		.ctx = (void *)hash,
	};
	int r = vm_settings_check_name(c, change.section, change.name);

	/* A recovery without secrets leaves the grants of accounts that it lacks. */
	if (!r && !vm_settings_get(c->env, change.section, change.name, NULL))
		r = users_remove_grants(c, change.section->noun, change.name);
	else if (!r && change.mode == VM_SETTINGS_CHANGE && js_is(c->args, "role", "read-only") &&
		 users_has_grants(c->env, change.section->noun, change.name))
		r = err_set(c->err, ERR_REFUSED,
			    "the role read-only shows all VMs, but \"%s\" has grants; first use 'hv grant remove'",
			    change.name);
	return r ? r : vm_settings_change(c, &change);
}

static int op_store_user(struct vm_call *c)
{
	MEM_AUTO struct crypt_data *data = mem_zalloc(sizeof(*data));
	const char *password = js_string(c->args, "password"), *hash;
	char salt[CRYPT_GENSALT_OUTPUT_SIZE];

	if (json_object_size(c->args) == 1)
		return err_set(c->err, ERR_INVALID, "no setting was given; see 'hv user set --help'");
	if (strlen(js_string(c->args, "description") ?: "") > MAX_DESCRIPTION)
		return err_set(c->err, ERR_RANGE, "a description can have at most %u bytes", MAX_DESCRIPTION);
	if (!password)
		return store(c, NULL);
	if (strlen(password) < MIN_PASSWORD || strlen(password) > MAX_PASSWORD)
		return err_set(c->err, ERR_RANGE, "a password must have %u to %u bytes", MIN_PASSWORD, MAX_PASSWORD);
	hash = data && crypt_gensalt_rn(NULL, 0, NULL, 0, salt, sizeof(salt))
		       ? crypt_rn(password, salt, data, sizeof(*data))
		       : NULL;
	if (!hash)
		return err_sys(c->err, errno, "cannot hash the password");
	return store(c, hash);
}

static int op_create_token(struct vm_call *c)
{
	uint8_t bytes[TOKEN_BYTES];
	char text[HEX_TEXT];

	if (js_number(c->args, "days") > MAX_DAYS)
		return err_set(c->err, ERR_RANGE, "a token can expire after at most %u days", MAX_DAYS);
	if (gnutls_rnd(GNUTLS_RND_KEY, bytes, sizeof(bytes)))
		return err_set(c->err, ERR_SYSTEM, "cannot get random bytes for the token");
	json_object_set_new(c->result, "token", json_sprintf(USERS_TOKEN_START "%s", hex_of(bytes, text)));
	return store(c, digest_of(js_string(c->result, "token") ?: "", text));
}

static int op_remove(struct vm_call *c)
{
	const char *name = js_string(c->args, "name");
	int r = users_remove_grants(c, section_of(c)->noun, name);

	if (!r)
		r = vm_settings_remove(c, section_of(c), name);
	if (r || section_of(c) != &user_section || !vm_settings_get(c->env, &users_factor_section, name, NULL))
		return r;
	return vm_settings_remove(c, &users_factor_section, name);
}

static int op_list(struct vm_call *c)
{
	VM_SETTINGS_AUTO struct vm_settings all = vm_settings_read(c->env, section_of(c));
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(c->env);
	json_t *list = js_arr(c->result, all.section == &user_section ? "users" : "tokens");
	CODEC_AUTO struct account entry = { 0 };

	while (vm_settings_next(&all, &entry)) {
		json_t *shown = codec_encode_public(&account_codec, &entry);

		json_object_del(shown, "power_only");
		json_object_del(shown, "metrics_only");
		json_object_del(shown, "grants_only");
		js_str(shown, "role", role_of(&entry));
		put_vms(registry, &entry, shown);
		if (all.section == &user_section)
			js_bool(shown, "totp", vm_settings_get(c->env, &users_factor_section, entry.name, NULL));
		json_array_append_new(list, shown);
	}
	if (all.section == &user_section)
		json_object_set_new(c->result, "system_totp", users_system_names(c->env));
	return 0;
}

#define NAME { "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL }
#define ROLES "admin|operator|power|read-only|none"
#define ROLE(choices) { "role", VM_ARG_CHOICE, 0, choices, "the role (default: read-only; with --vms, operator)" }
#define VMS { "vms", VM_ARG_NAMES, 0, "VM,...", "the VMs that the operator or power role controls" }
#define FOLDERS { "folders", VM_ARG_NAMES, 0, "FOLDER,...", "it also controls the VMs in or below these folders" }
#define DESCRIPTION { "description", VM_ARG_TEXT, 0, "TEXT", "who or what uses the account" }
#define CHANGE (VM_OP_CHANGES | VM_OP_API)

static const struct vm_op operations[] = {
	{ .name = "user.add",
	  .summary = "create an account for the console and the APIs",
	  .args = VM_ARGS(NAME, ROLE(ROLES), VMS, FOLDERS, DESCRIPTION,
			  VM_ARG("password", VM_ARG_TEXT, VM_ARG_REQUIRED | VM_ARG_SECRET)),
	  .flags = CHANGE,
	  .run = op_store_user },
	{ .name = "user.set",
	  .summary = "change the role, the VMs or the password of an account",
	  .args = VM_ARGS(NAME, ROLE(ROLES), VMS, FOLDERS, DESCRIPTION, VM_ARG("password", VM_ARG_TEXT, VM_ARG_SECRET)),
	  .flags = CHANGE,
	  .run = op_store_user },
	{ .name = "user.remove",
	  .summary = "remove an account, and end its sessions",
	  .args = VM_ARGS(NAME),
	  .flags = CHANGE,
	  .run = op_remove },
	{ .name = "user.list",
	  .summary = "list the accounts, without those of PAM or --users",
	  .flags = VM_OP_API | VM_OP_ADMIN,
	  .output = "users: NAME=name ROLE=role VMS=vms FOLDERS=folders TOTP=totp DESCRIPTION=description",
	  .run = op_list },
	{ .name = "token.create",
	  .summary = "create an API token, and print it this once",
	  .args = VM_ARGS(NAME, ROLE(ROLES "|metrics"), VMS, FOLDERS,
			  { "days", VM_ARG_NUMBER, 0, "N", "let it expire after N days (default: never)" }),
	  .flags = CHANGE,
	  .secret = "token",
	  .output = "=token",
	  .run = op_create_token },
	{ .name = "token.revoke",
	  .summary = "revoke an API token",
	  .args = VM_ARGS(NAME),
	  .flags = CHANGE,
	  .run = op_remove },
	{ .name = "token.list",
	  .summary = "list the API tokens",
	  .flags = VM_OP_API | VM_OP_ADMIN,
	  .output = "tokens: NAME=name ROLE=role CREATED (UTC)=created_time "
		    "EXPIRES (UTC)=expiry_time VMS=vms FOLDERS=folders",
	  .run = op_list },
};
VM_REGISTER(operations)
