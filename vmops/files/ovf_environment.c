/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Builds the document from which an appliance reads its OVF properties: DMTF DSP0243, "OVF Environment". */
#include <libxml/tree.h>
#include <string.h>
#include <strings.h>

#include "config.h"
#include "vmops/private.h"

#define NAMESPACE "http://schemas.dmtf.org/ovf/environment/1"
#define VMWARE_NAMESPACE "http://www.vmware.com/schema/ovfenv"
#define FIRST_NIC_UNIT 7u
#define XML(text) ((const xmlChar *)(text))

static void add_platform(xmlNode *root)
{
	xmlNode *platform = xmlNewChild(root, NULL, XML("PlatformSection"), NULL);

	xmlNewTextChild(platform, NULL, XML("Kind"), XML("Lunette"));
	xmlNewTextChild(platform, NULL, XML("Version"), XML(PACKAGE_VERSION));
	xmlNewTextChild(platform, NULL, XML("Vendor"), XML("Lunette"));
	xmlNewTextChild(platform, NULL, XML("Locale"), XML("en"));
}

/* Returns whether there is any. */
static bool add_properties(xmlNode *root, xmlNs *prefix, json_t *settings)
{
	xmlNode *section = xmlNewChild(root, NULL, XML("PropertySection"), NULL);
	const size_t skipped = strlen(SNAP_OVF_PROPERTY);
	const char *key;
	json_t *value;

	json_object_foreach(settings, key, value) {
		xmlNode *property;

		if (strncasecmp(key, SNAP_OVF_PROPERTY, skipped) != 0)
			continue;
		property = xmlNewChild(section, NULL, XML("Property"), NULL);
		xmlSetNsProp(property, prefix, XML("key"), XML(key + skipped));
		xmlSetNsProp(property, prefix, XML("value"), XML(json_string_value(value)));
	}
	return section && section->children;
}

json_t *vm_ovf_adapters(const struct hv_machine *m)
{
	json_t *adapters = json_array();
	char mac[HV_MAC_TEXT];

	for (const struct hv_nic *nic = m->nics; nic < m->nics + m->n_nics; nic++)
		json_array_append_new(adapters, json_pack("{s:s, s:o, s:o}", "mac", hv_format_mac(nic->mac, mac),
							  "network", js_utf8(nic->network ?: ""), "unitNumber",
							  json_sprintf("%u", FIRST_NIC_UNIT + nic->index)));
	return adapters;
}

/* VMware's extension, from which an appliance learns the network of each NIC. */
static void add_adapters(xmlNode *root, const json_t *adapters)
{
	xmlNs *prefix = xmlNewNs(root, XML(VMWARE_NAMESPACE), XML("ve"));
	xmlNode *section = xmlNewChild(root, prefix, XML("EthernetAdapterSection"), NULL);

	for (size_t i = 0; i < json_array_size(adapters); i++) {
		xmlNode *adapter = xmlNewChild(section, prefix, XML("Adapter"), NULL);
		const char *name;
		json_t *value;

		json_object_foreach(json_array_get(adapters, i), name, value)
			xmlSetNsProp(adapter, prefix, XML(name), XML(json_string_value(value)));
	}
}

/* Many appliances read it with grep, so it has VMware's prefix "oe", and a line for each property. */
json_t *vm_ovf_environment(json_t *settings, const json_t *adapters)
{
	xmlDoc *doc = xmlNewDoc(XML("1.0"));
	xmlNode *root = doc ? xmlNewDocNode(doc, NULL, XML("Environment"), NULL) : NULL;
	xmlChar *text = NULL;
	json_t *result;
	xmlNs *prefix;
	int len;

	if (root) {
		xmlDocSetRootElement(doc, root);
		xmlSetNs(root, xmlNewNs(root, XML(NAMESPACE), NULL));
		prefix = xmlNewNs(root, XML(NAMESPACE), XML("oe"));
		xmlSetNsProp(root, prefix, XML("id"), XML(""));
		add_platform(root);
		if (add_properties(root, prefix, settings)) {
			add_adapters(root, adapters);
			xmlDocDumpFormatMemoryEnc(doc, &text, &len, "UTF-8", 1);
		}
	}
	result = json_string_nocheck((const char *)text);
	xmlFree(text);
	xmlFreeDoc(doc);
	return result;
}

json_t *vm_ovf_environment_of(const struct dict *config, const struct hv_machine *m)
{
	json_auto_t *settings = json_object(), *adapters = vm_ovf_adapters(m);
	const char *key;

	if (dict_get(config, SNAP_OVF_ENVIRONMENT))
		return json_string_nocheck(dict_get(config, SNAP_OVF_ENVIRONMENT));
	for (size_t i = 0; (key = dict_name(config, i)) != NULL; i++)
		if (snap_properties_own(key))
			settings_set(settings, "", key, dict_get(config, key));
	return vm_ovf_environment(settings, adapters);
}
