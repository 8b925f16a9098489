/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Keeps the TOTP secrets.  The broker checks the codes. */
#include "api/users/users.h"
#include "common/clock.h"

#define SYSTEM_PREFIX "system:" /* no account of Lunette's own has a colon in its name */

static const struct codec_field factor_fields[] = {
	CODEC_FIELD(struct users_factor, secret, CODEC_SECRET),
	CODEC_FIELD(struct users_factor, stamp, 0),
};
static const struct codec factor_codec = CODEC(struct users_factor, factor_fields);

static enum vm_capability needs(const void *record)
{
	(void)record;
	return VM_CAP_TOTP;
}

const struct vm_section users_factor_section = {
	.name = "second factors",
	.noun = "second factor",
	.listing = "user list",
	.codec = &factor_codec,
	.needs = needs,
};
VM_REGISTER_SECTION(users_factor_section)

char *users_factor_name(const json_t *identity, char name[PATH_MAX])
{
	return path_format(name, "%s%s", json_object_get(identity, "account") ? "" : SYSTEM_PREFIX,
			   js_string(identity, "user") ?: "");
}

bool users_refresh_factor(const struct vm_env *env, json_t *identity)
{
	CODEC_AUTO struct users_factor factor = { 0 };
	char name[PATH_MAX];

	if (vm_settings_get(env, &users_factor_section, users_factor_name(identity, name), &factor))
		return factor.stamp == js_number(identity, "totp");
	json_object_del(identity, "totp");
	return true;
}

static int op_enable(struct vm_call *c)
{
	const struct users_factor factor = { .secret = js_string(c->args, "secret"), .stamp = clock_wall_us() };
	const struct vm_settings_change change = {
		.section = &users_factor_section,
		.name = js_string(c->args, "name"),
		.mode = VM_SETTINGS_ADD,
		.record = &factor,
	};

	js_u64(c->result, "totp", factor.stamp);
	return vm_settings_change(c, &change);
}

static int op_disable(struct vm_call *c)
{
	const char *given = js_string(c->args, "name");
	char name[PATH_MAX];

	if (vm_settings_get(c->env, &users_factor_section, given, NULL))
		return vm_settings_remove(c, &users_factor_section, given);
	if (vm_settings_get(c->env, &users_factor_section, path_format(name, SYSTEM_PREFIX "%.256s", given), NULL))
		return vm_settings_remove(c, &users_factor_section, name);
	return err_set(c->err, ERR_NOT_FOUND, "\"%s\" has no second factor", given);
}

static const struct vm_op operations[] = {
	{ .name = "user.enable-totp",
	  .args = VM_ARGS(VM_ARG("name", VM_ARG_TEXT, VM_ARG_REQUIRED),
			  VM_ARG("secret", VM_ARG_TEXT, VM_ARG_REQUIRED | VM_ARG_SECRET)),
	  .flags = VM_OP_CHANGES,
	  .run = op_enable },
	{ .name = "user.disable-totp",
	  .summary = "let an account log in without a one-time code again",
	  .args = VM_ARGS({ "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL }),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_disable },
};
VM_REGISTER(operations)
