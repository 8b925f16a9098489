/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The settings of the vSphere API, and the command that replaces a host's certificate. */
#include <string.h>

#include "api/users/users.h"

#define ENTRY "vSphere"
#define MAX_NAME 80u

struct api_listener api_listener;

struct vsphere_settings {
	json_t *json;
	const char *mode, *datacenter;
};

static const struct codec_field fields[] = {
	CODEC_FIELD(struct vsphere_settings, mode, 0),
	CODEC_FIELD(struct vsphere_settings, datacenter, 0),
};
static const struct codec codec = CODEC(struct vsphere_settings, fields);

static const struct vm_section api_section = {
	.name = "API settings",
	.noun = "API setting",
	.listing = "api status",
	.codec = &codec,
};
VM_REGISTER_SECTION(api_section)

void api_settings_describe(const struct vm_env *env, json_t *out)
{
	CODEC_AUTO struct vsphere_settings settings = { 0 };
	char site[VM_SITE_ID_TEXT], uuid[VM_UID_TEXT];

	vm_settings_get(env, &api_section, ENTRY, &settings);
	js_str(out, "mode", settings.mode ?: "esxi");
	js_str(out, "datacenter", settings.datacenter ?: "ha-datacenter");
	js_str(out, "instance", vm_uid_derive(vm_site_id(env, site), uuid));
}

static int op_status(struct vm_call *c)
{
	api_settings_describe(c->env, c->result);
	json_object_set_new(c->result, "url", json_string(api_listener.url));
	return 0;
}

static int take_arguments(struct vm_call *c, void *record, void *unused)
{
	(void)unused;
	codec_update(&codec, record, c->args);
	return 0;
}

static int op_set(struct vm_call *c)
{
	const struct vm_settings_change change = {
		.section = &api_section, .name = ENTRY, .mode = VM_SETTINGS_ADD_OR_CHANGE, .edit = take_arguments
	};
	const char *name = js_string(c->args, "datacenter");
	char checked[PATH_MAX];

	if (!json_object_size(c->args))
		return err_set(c->err, ERR_INVALID, "no setting was given; see 'hv api set --help'");
	if (name && (!*name || strchr(name, '/') || vm_tree_parse(&vm_folder_tree, name, checked, NULL)))
		return err_set(c->err, ERR_INVALID, "the datacenter's name must have 1 to %u bytes, and no slash",
			       MAX_NAME);
	return vm_settings_change(c, &change);
}

static const char *without_bom(const char *text)
{
	return strncmp(text, "\xef\xbb\xbf", 3) == 0 ? text + 3 : text;
}

static int op_set_certificate(struct vm_call *c)
{
	const char *certificate = js_string(c->args, "certificate"), *key = js_string(c->args, "key");
	MEM_AUTO char *pem = str_fmt("%s\n%s\n", without_bom(certificate ?: ""), without_bom(key ?: ""));

	if (js_flag(c->args, "self_signed") ? certificate || key : !certificate)
		return err_set(c->err, ERR_INVALID,
			       "give either --certificate, with --key unless it includes that, or --self-signed");
	if (!api_listener.url)
		return err_set(c->err, ERR_GONE, "this host serves no HTTPS; see --listen in lunette-hostd(8)");
	if (!pem)
		return err_set(c->err, ERR_NOMEM, "certificate");
	return api_listener.replace_certificate(c, certificate ? pem : NULL);
}

static const struct vm_op operations[] = {
	{ .name = "api.status",
	  .summary = "show the address and the settings of the vSphere API",
	  .flags = VM_OP_API,
	  .output = "URL=url Mode=mode Datacenter=datacenter",
	  .run = op_status },
	{ .name = "api.set",
	  .summary = "change how the vSphere API presents itself, on all hosts",
	  .args = VM_ARGS(
		  { "mode", VM_ARG_CHOICE, 0, "esxi|vcenter", "the kind of server that clients find (default: esxi)" },
		  { "datacenter", VM_ARG_TEXT, 0, "NAME", "the datacenter's name (default: ha-datacenter)" }),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_set },
	{ .name = "host.certificate.set",
	  .summary = "replace the HTTPS certificate of a host",
	  .args = VM_ARGS({ "certificate", VM_ARG_CONTENT, VM_ARG_SECRET, "FILE",
			    "the certificate and its chain, in PEM form" },
			  { "key", VM_ARG_CONTENT, VM_ARG_SECRET, "FILE", "its private key, without a password" },
			  { "self_signed", VM_ARG_FLAG, 0, NULL, "create a self-signed certificate instead" },
			  VM_HOST_OPTION),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .host = VM_HOST_NAMED,
	  .output = "Issued to=issued_to SHA-256=sha256",
	  .run = op_set_certificate },
};
VM_REGISTER(operations)
