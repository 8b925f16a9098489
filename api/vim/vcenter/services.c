/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* vCenter mode.  Clients ask for storage policies and stored specs before they do anything else; Lunette has none. */
#include "api/vim/vim.h"

static const json_t *settings(struct vim_call *v)
{
	json_t *known = json_object_get(v->cache, "API settings");

	if (known)
		return known;
	if (client_command(v->client, "api-settings", NULL, &known, NULL))
		v->failed = v->client->err;
	json_object_set_new(v->cache, "API settings", known);
	return known;
}

bool vim_is_vcenter(struct vim_call *v)
{
	return js_is(settings(v), "mode", "vcenter");
}

/* Terraform's provider compares "name" with VMware's product name.  Clients show "fullName" and "vendor". */
GETTER(vim_get_about)
{
	json_t *about = vim_get_product(v, o);

	if (vim_is_vcenter(v)) {
		js_str(about, "name", "VMware vCenter Server");
		js_str(about, "apiType", "VirtualCenter");
		js_str(about, "instanceUuid", js_string(settings(v), "instance"));
	}
	return about;
}

GETTER(vim_get_datacenter_name)
{
	return vim_escape(js_string(settings(v), "datacenter") ?: ID_DATACENTER);
}

int vim_do_rename_datacenter(struct vim_call *v)
{
	char name[PATH_MAX];

	vim_unescape(vim_arg_text(v->args, "newName") ?: "", name);
	return vim_call(v, "api.set", DATA(NULL, STR("datacenter", name)));
}

/* All managers are required members.  A call to one that is not implemented gets a fault. */
int vim_do_policy_content(struct vim_call *v)
{
	json_t *about = DATA("PbmAboutInfo", STR("name", "Lunette"), STR("version", "2.0"),
			     STR("instanceUuid", js_string(settings(v), "instance")));

	v->result = DATA("PbmServiceInstanceContent", VAL("aboutInfo", about),
			 REF("sessionManager", "PbmSessionManager", "SessionManager"),
			 REF("capabilityMetadataManager", "PbmCapabilityMetadataManager", "CapabilityMetadataManager"),
			 REF("profileManager", "PbmProfileProfileManager", "ProfileManager"),
			 REF("complianceManager", "PbmComplianceManager", "complianceManager"),
			 REF("placementSolver", "PbmPlacementSolver", "placementSolver"));
	return 0;
}

int vim_do_no_policies(struct vim_call *v)
{
	v->result = vim_array("PbmProfileId");
	return 0;
}

int vim_do_spec_exists(struct vim_call *v)
{
	v->result = json_false();
	return 0;
}

int vim_do_get_spec(struct vim_call *v)
{
	return vim_fail(v, EMPTY("NotFound"),
			"Lunette stores no customization specs; send the settings with the request");
}
