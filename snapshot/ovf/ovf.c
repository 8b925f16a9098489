/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reading OVF, by libxml2. */
#include <ctype.h>
#include <libxml/parser.h>
#include <libxml/tree.h>
#include <libxml/uri.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/checked.h"
#include "common/encoding.h"
#include "common/log.h"
#include "snapshot/ovf/ovf_reader.h"

/* Append to a comma-separated list; false if it is full. */
static bool list_add(char *list, size_t size, const char *word)
{
	size_t n = strlen(list), len = strlen(word);

	if (n + len + 2 > size)
		return false;
	if (n)
		list[n++] = ',';
	memcpy(list + n, word, len + 1);
	return true;
}

/* ---- settings ---- */

/* Other keys are not copied: a .vmx setting can name files and devices of the host. */
static bool read_config(xmlNode *n, struct ova_vm *vm)
{
	MEM_AUTO char *key = get_attr(n, "key"), *value = get_attr(n, "value");

	if (!key || !value)
		return false;
	if (strcasecmp(key, "firmware") == 0) {
		vm->efi = strcasecmp(value, "efi") == 0;
		return vm->efi || strcasecmp(value, "bios") == 0;
	}
	if (strcasecmp(key, "bootOptions.efiSecureBootEnabled") == 0 || strcasecmp(key, "uefi.secureBoot.enabled") == 0) {
		vm->secure_boot = dict_bool(value) == 1;
		return dict_bool(value) >= 0;
	}
	if (strcasecmp(key, SNAP_KEY_GEN_COUNTER) == 0 && dict_bool(value) >= 0) {
		vm->gen_counter = dict_bool(value) ? "TRUE" : "FALSE";
		return true;
	}
	if (strcasecmp(key, "cpuid.coresPerSocket") != 0)
		return false;
	vm->cores = to_num(mem_strdup(value), 0);
	return vm->cores != 0;
}

static bool read_boot_device(struct reader *rd, xmlNode *n)
{
	static const struct model types[] = { { "disk", "hdd" }, { "cdrom", "cdrom" }, { "net", "ethernet" } };
	MEM_AUTO char *type = get_attr(n, "type"), *id = get_attr(n, "instanceId");
	const struct item *it = ovf_find_item(rd, id, false);
	struct ova_vm *vm = rd->vm;
	char node[SNAP_VMX_NODE];

	if (it && (it->type == RES_DISK || it->type == RES_LOGICAL_DISK)) {
		snprintf(node, sizeof(node), "%s%u:%u", it->drive->bus, it->drive->ctrl, it->drive->unit);
		if (!list_add(vm->hdd_order, sizeof(vm->hdd_order), node))
			return false;
	}
	for (size_t i = 0; type && i < ARRAY_LEN(types); i++)
		if (strcasecmp(type, types[i].ovf) == 0)
			return strstr(vm->boot_order, types[i].vmx) || list_add(vm->boot_order, sizeof(vm->boot_order), types[i].vmx);
	return false;
}

static void read_settings(struct reader *rd, const xmlNode *in)
{
	for (xmlNode *n = in->children; n; n = n->next)
		if (((is(n, "Config") || is(n, "ExtraConfig")) && read_config(n, rd->vm)) ||
		    (is(n, "BootOrderSection") && read_boot_device(rd, n)))
			mark_used(n);
}

/* Warn about the unmarked children of @in that have the attribute @attr, and name them by it. */
static void report_unused(const xmlNode *in, const char *attr, const char *what)
{
	char list[600] = "", word[200];

	for (xmlNode *n = in ? in->children : NULL; n; n = n->next) {
		MEM_AUTO char *name = n->type == XML_ELEMENT_NODE && !n->_private ? get_attr(n, attr) : NULL;

		if (!name)
			continue;
		snprintf(word, sizeof(word), " %.190s", name);
		if (!list_add(list, sizeof(list), word)) {
			log_warn("ovf", "not imported: %s%s", what, list);
			strcpy(list, word);
		}
	}
	if (*list)
		log_warn("ovf", "not imported: %s%s", what, list);
}

static void report_sections(const xmlNode *in)
{
	static const char *const handled[] = {
		"Info", "Name", "Strings", "References", "DiskSection", "NetworkSection", "DeploymentOptionSection", "VirtualSystem",
		"VirtualSystemCollection", "OperatingSystemSection", "AnnotationSection", "ProductSection",
	};

	for (xmlNode *n = in->children; n; n = n->next) {
		bool skip = n->type != XML_ELEMENT_NODE || n->_private;

		for (size_t i = 0; i < ARRAY_LEN(handled); i++)
			skip = skip || is(n, handled[i]);
		if (is(n, "ProductSection"))
			report_unused(n, "key", "OVF properties");
		else if (!skip)
			log_warn("ovf", "not imported: section %.80s", (const char *)n->name);
	}
}

static void report_omissions(const struct reader *rd)
{
	report_unused(child(rd->root, "DiskSection"), "diskId", "disks that the VM does not use:");
	report_unused(child(rd->root, "References"), "href", "files");
	report_unused(rd->hw, "key", "settings");
	for (size_t i = 0; i < rd->n; i++)
		report_unused(rd->item[i].node, "key", "device settings");
	for (const xmlNode *in = rd->vs; in != rd->root->parent; in = in->parent)
		report_sections(in);
}

/* ---- virtual systems ---- */

/* VirtualBox has that in its own part of an OVF only. */
static bool is_vbox_efi(const xmlNode *vs)
{
	xmlNode *firmware = child(child(child(vs, "Machine"), "Hardware"), "Firmware");
	MEM_AUTO char *type = firmware ? get_attr(firmware, "type") : NULL;

	return type && strncasecmp(type, "EFI", 3) == 0;
}

static int read_system(struct reader *rd, struct err *err)
{
	xmlNode *vs = rd->vs, *os = child(vs, "OperatingSystemSection");
	xmlNode *note = child(child(vs, "AnnotationSection"), "Annotation");
	struct ova_vm *vm = rd->vm;
	MEM_AUTO char *type = NULL;
	int r;

	rd->hw = child(vs, "VirtualHardwareSection");
	if (!rd->hw)
		return err_set(err, ERR_CORRUPT, "OVF: no VirtualHardwareSection");
	mark_used(rd->hw);
	vm->name = get_text(vs, "Name");
	if (!vm->name)
		vm->name = get_attr(vs, "id");
	if (!vm->name)
		vm->name = mem_strdup("machine");
	if (!vm->name)
		return err_set(err, ERR_NOMEM, "OVF");
	vm->annotation = note ? taken(xmlNodeGetContent(note)) : NULL;
	type = os ? get_attr(os, "osType") : NULL;
	vm->guest_os = type ? ova_guest_to_vmx(type) : NULL;
	vm->efi = is_vbox_efi(vs);
	r = ovf_read_hardware(rd, err);
	if (!r && (!vm->cpus || vm->cpus > 255 || !vm->memory_mb || vm->memory_mb > (uint64_t)1 << 24))
		r = err_set(err, ERR_CORRUPT, "OVF: %llu CPUs, %llu MB of memory",
			    (unsigned long long)vm->cpus, (unsigned long long)vm->memory_mb);
	if (r)
		return r;
	read_settings(rd, rd->hw);
	read_settings(rd, vs);
	r = ovf_read_properties(rd, err);
	if (r)
		return r;
	if (vm->cores && vm->cpus % vm->cores) {
		log_warn("ovf", "not imported: CoresPerSocket %llu, which does not divide the CPU count", (unsigned long long)vm->cores);
		vm->cores = 0;
	}
	report_omissions(rd);
	return 0;
}

struct choice {
	const char *wanted;             /* NULL: any */
	xmlNode *found;
	unsigned matches;
	char ids[400];
};

/* Virtual systems may be in collections, as vCloud packs single ones, too. */
static void find_system(const xmlNode *in, struct choice *c)
{
	for (xmlNode *n = in->children; n; n = n->next) {
		MEM_AUTO char *id = NULL, *name = NULL;

		if (is(n, "VirtualSystemCollection"))
			find_system(n, c);
		if (!is(n, "VirtualSystem"))
			continue;
		id = get_attr(n, "id");
		name = get_text(n, "Name");
		(void)list_add(c->ids, sizeof(c->ids), id ? id : name ? name : "?");
		if (!c->wanted || (id && strcmp(id, c->wanted) == 0) || (name && strcmp(name, c->wanted) == 0)) {
			c->found = n;
			c->matches++;
		}
	}
}

static int read_envelope(xmlNode *root, const struct snap_ovf_choice *choice, struct ova_vm *vm, struct err *err)
{
	MEM_AUTO struct reader *rd = mem_zalloc(sizeof(*rd));
	MEM_AUTO char *version = get_attr(root, "version");
	struct choice c = { .wanted = choice->system };
	int r;

	if (!rd)
		return err_set(err, ERR_NOMEM, "OVF");
	find_system(root, &c);
	if (!*c.ids && (child(root, "Content") || (version && strcmp(version, "0.9") == 0)))
		return err_set(err, ERR_UNSUPPORTED, "OVF 0.9 is not supported; convert the package to OVF 1.0 or later, or its "
			       "disks with 'vdisk convert'");
	if (c.matches != 1)
		return err_set(err, ERR_UNSUPPORTED, "OVF: %u virtual systems%s, expected one%s%s", c.matches, c.wanted ? " match" : "",
			       *c.ids ? "; choose with --system: " : "", c.ids);
	rd->root = root;
	rd->vs = c.found;
	rd->vm = vm;
	r = ovf_read_options(rd, choice->option, err);
	if (!r)
		r = read_system(rd, err);
	for (size_t i = 0; i < rd->n; i++)
		mem_free(rd->item[i].id);
	return r;
}

/* Tolerate what editors do: blank lines before the XML declaration, and UTF-16 that still declares UTF-8. */
static xmlDocPtr parse_xml(const char *text, size_t len)
{
	for (; len && isspace((unsigned char)*text); len--)
		text++;
	return xmlReadMemory(text, (int)len, "machine.ovf", NULL, XML_PARSE_NONET | XML_PARSE_NOERROR | XML_PARSE_NOWARNING |
			     (text_is_utf16(text, len) ? XML_PARSE_IGNORE_ENC : 0));
}

int ova_ovf_parse(const char *text, size_t len, struct ova_vm *vm, struct err *err)
{
	return ova_ovf_parse_choice(text, len, &(struct snap_ovf_choice){ 0 }, vm, err);
}

int ova_ovf_parse_choice(const char *text, size_t len, const struct snap_ovf_choice *choice, struct ova_vm *vm,
			 struct err *err)
{
	xmlDocPtr doc = parse_xml(text, len);
	const xmlError *why = xmlGetLastError();
	xmlNode *root = doc ? xmlDocGetRootElement(doc) : NULL;
	int r;

	*vm = (struct ova_vm){ .scsi = { "lsilogic", "lsilogic", "lsilogic", "lsilogic" } };
	if (doc && doc->intSubset)      /* entities may grow without end, and name files */
		r = err_set(err, ERR_CORRUPT, "OVF: a document type declaration is not allowed");
	else if (!doc && why && why->message)
		r = err_set(err, ERR_CORRUPT, "OVF: not well-formed, line %d: %.*s", why->line, (int)strcspn(why->message, "\n"),
			    why->message);
	else if (!root || !is(root, "Envelope"))
		r = err_set(err, ERR_CORRUPT, "OVF: not well-formed, or no Envelope");
	else
		r = read_envelope(root, choice, vm, err);
	xmlFreeDoc(doc);
	if (r)
		ova_vm_fini(vm);
	return r;
}

char *ova_unescape(const char *name)
{
	char *plain = xmlURIUnescapeString(name, 0, NULL);

	return taken((xmlChar *)plain);
}
