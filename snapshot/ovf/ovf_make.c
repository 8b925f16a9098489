/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Writing OVF, by libxml2. */
#include <libxml/xmlstring.h>
#include <libxml/xmlwriter.h>
#include <math.h>
#include <stdio.h>
#include <string.h>

#include "common/checked.h"
#include "common/log.h"
#include "snapshot/ovf/ova.h"

#define NS_OVF "http://schemas.dmtf.org/ovf/envelope/1"
#define NS_RASD "http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_ResourceAllocationSettingData"
#define NS_VSSD "http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_VirtualSystemSettingData"
#define NS_VMW "http://www.vmware.com/schema/ovf"
#define FORMAT_STREAM "http://www.vmware.com/interfaces/specifications/vmdk.html#streamOptimized"

static const xmlChar *x(const char *s)
{
	return (const xmlChar *)s;
}

struct out {
	bool quiet;
	xmlTextWriterPtr w;
	bool failed;
	unsigned next;                  /* InstanceID */
	uint64_t cores;
};

static void start(struct out *o, const char *name)
{
	o->failed = o->failed || xmlTextWriterStartElement(o->w, x(name)) < 0;
}

static void end(struct out *o)
{
	o->failed = o->failed || xmlTextWriterEndElement(o->w) < 0;
}

/* What XML can say of it: no control characters, U+FFFE or U+FFFF, and UTF-8 only.  NULL: out of memory. */
static char *sayable(const char *text)
{
	json_auto_t *utf8 = json_string(text);  /* unlike libxml2's check, it refuses surrogates and overlong forms */
	char *copy = mem_strdup(text), *to = copy;

	for (const char *c = copy; c && *c; c++) {
		if (strncmp(c, "\xef\xbf\xbe", 3) == 0 || strncmp(c, "\xef\xbf\xbf", 3) == 0) {
			*to++ = '?';
			c += 2;
		} else if ((unsigned char)*c >= 0x20 || strchr("\t\n\r", *c)) {
			*to++ = (unsigned char)*c >= 0x80 && !utf8 ? '?' : *c;
		}
	}
	if (copy)
		*to = '\0';
	return copy;
}

static void attr(struct out *o, const char *name, const char *value)
{
	MEM_AUTO char *text = sayable(value);

	o->failed = o->failed || !text || xmlTextWriterWriteAttribute(o->w, x(name), x(text)) < 0;
}

static void element(struct out *o, const char *name, const char *value)
{
	MEM_AUTO char *text = sayable(value);

	o->failed = o->failed || !text || xmlTextWriterWriteElement(o->w, x(name), x(text)) < 0;
}

static void number(struct out *o, bool is_attr, const char *name, uint64_t v)
{
	char text[24];

	snprintf(text, sizeof(text), "%llu", (unsigned long long)v);
	(is_attr ? attr : element)(o, name, text);
}

static const char *network_of(const struct ova_nic *nic)
{
	return nic->network ? nic->network : "VM Network";
}

/* Elements of an Item are in the order of their names; NULL and UINT64_MAX: left out. */
static unsigned item(struct out *o, const char *address, const struct ova_nic *nic, const char *name,
		     const char *host, uint64_t on_parent, unsigned parent, const char *subtype, unsigned type,
		     const char *units, uint64_t quantity)
{
	unsigned id = o->next++;

	start(o, "Item");
	if (address)
		element(o, "rasd:Address", address);
	if (on_parent != UINT64_MAX)
		number(o, false, "rasd:AddressOnParent", on_parent);
	if (units)
		element(o, "rasd:AllocationUnits", units);
	if (nic) {
		element(o, "rasd:AutomaticAllocation", nic->disconnected ? "false" : "true");
		element(o, "rasd:Connection", network_of(nic));
	}
	element(o, "rasd:ElementName", name);
	if (host)
		element(o, "rasd:HostResource", host);
	number(o, false, "rasd:InstanceID", id);
	if (parent)
		number(o, false, "rasd:Parent", parent);
	if (subtype)
		element(o, "rasd:ResourceSubType", subtype);
	number(o, false, "rasd:ResourceType", type);
	if (quantity != UINT64_MAX)
		number(o, false, "rasd:VirtualQuantity", quantity);
	if (type == RES_CPU && o->cores) {
		start(o, "vmw:CoresPerSocket");
		attr(o, "ovf:required", "false");
		o->failed = o->failed || xmlTextWriterWriteFormatString(o->w, "%llu", (unsigned long long)o->cores) < 0;
		end(o);
	}
	end(o);
	return id;
}

static unsigned controller(struct out *o, const struct ova_vm *vm, const struct ova_disk *d)
{
	bool scsi = strcmp(d->bus, "scsi") == 0, sata = strcmp(d->bus, "sata") == 0, nvme = strcmp(d->bus, "nvme") == 0;
	bool virtio = strcmp(d->bus, "virtio") == 0;
	const char *sub = !scsi ? sata ? "vmware.sata.ahci" : nvme ? "vmware.nvme.controller" : virtio ? "virtio" : NULL :
			  strcmp(vm->scsi[d->ctrl], "pvscsi") == 0 ? "VirtualSCSI" :
			  strcmp(vm->scsi[d->ctrl], "lsisas1068") == 0 ? "lsilogicsas" : vm->scsi[d->ctrl];
	char address[12], name[48];

	snprintf(address, sizeof(address), "%u", d->ctrl);
	snprintf(name, sizeof(name), "%s controller %u", d->bus, d->ctrl);
	return item(o, address, NULL, name, NULL, UINT64_MAX, 0, sub,
		    scsi ? RES_SCSI : sata || nvme || virtio ? RES_STORAGE : RES_IDE, NULL, UINT64_MAX);
}

static void config(struct out *o, const char *element, const char *key, const char *value)
{
	start(o, element);
	attr(o, "ovf:required", "false");
	attr(o, "vmw:key", key);
	attr(o, "vmw:value", value);
	end(o);
}

static void hardware(struct out *o, const struct ova_vm *vm)
{
	unsigned id[OVA_MAX_DISKS];     /* of each disk's controller */

	start(o, "VirtualHardwareSection");
	if (vm->properties && dict_get(vm->properties, SNAP_OVF_TRANSPORT))
		attr(o, "ovf:transport", dict_get(vm->properties, SNAP_OVF_TRANSPORT));
	element(o, "Info", "Virtual hardware");
	start(o, "System");
	element(o, "vssd:ElementName", "Virtual Hardware Family");
	element(o, "vssd:InstanceID", "0");
	element(o, "vssd:VirtualSystemIdentifier", vm->name);
	element(o, "vssd:VirtualSystemType", "vmx-13");
	end(o);
	o->next = 1;
	item(o, NULL, NULL, "CPUs", NULL, UINT64_MAX, 0, NULL, RES_CPU, "hertz * 10^6", vm->cpus);
	item(o, NULL, NULL, "Memory", NULL, UINT64_MAX, 0, NULL, RES_MEMORY, "byte * 2^20", vm->memory_mb);
	for (size_t i = 0; i < vm->ndisks; i++) {
		const struct ova_disk *d = &vm->disk[i];
		char host[48], name[48];
		size_t first = 0;

		while (strcmp(d->bus, vm->disk[first].bus) != 0 || d->ctrl != vm->disk[first].ctrl)
			first++;
		id[i] = first < i ? id[first] : controller(o, vm, d);
		snprintf(host, sizeof(host), "ovf:/disk/vmdisk%zu", i + 1);
		snprintf(name, sizeof(name), "Hard disk %zu", i + 1);
		item(o, NULL, NULL, name, host, d->unit, id[i], NULL, RES_DISK, NULL, UINT64_MAX);
	}
	for (size_t i = 0; i < vm->nnics; i++) {
		const struct ova_nic *nic = &vm->nic[i];
		char name[48];

		snprintf(name, sizeof(name), "Network adapter %zu", i + 1);
		item(o, *nic->mac ? nic->mac : NULL, nic, name, NULL, i, 0,
		     strcasecmp(nic->model, "vlance") == 0 ? "PCNet32" : nic->model, RES_NIC, NULL, UINT64_MAX);
	}
	if (vm->efi)
		config(o, "vmw:Config", "firmware", "efi");
	if (vm->secure_boot)
		config(o, "vmw:Config", "bootOptions.efiSecureBootEnabled", "true");
	if (vm->gen_counter)
		config(o, "vmw:ExtraConfig", SNAP_KEY_GEN_COUNTER, vm->gen_counter);
	end(o);
}

static void networks(struct out *o, const struct ova_vm *vm)
{
	start(o, "NetworkSection");
	element(o, "Info", "Networks");
	for (size_t i = 0; i < vm->nnics; i++) {
		size_t k = 0;

		while (strcmp(network_of(&vm->nic[k]), network_of(&vm->nic[i])) != 0)
			k++;
		if (k < i)                      /* is there already */
			continue;
		start(o, "Network");
		attr(o, "ovf:name", network_of(&vm->nic[i]));
		element(o, "Description", "A network that the machine's cards are connected to");
		end(o);
	}
	end(o);
}

static void sections(struct out *o, const struct ova_vm *vm)
{
	char id[32];

	start(o, "References");
	for (size_t i = 0; i < vm->ndisks; i++) {
		snprintf(id, sizeof(id), "file%zu", i + 1);
		start(o, "File");
		attr(o, "ovf:href", vm->disk[i].file);
		attr(o, "ovf:id", id);
		number(o, true, "ovf:size", vm->disk[i].file_bytes);
		end(o);
	}
	end(o);
	start(o, "DiskSection");
	element(o, "Info", "Virtual disks");
	for (size_t i = 0; i < vm->ndisks; i++) {
		start(o, "Disk");
		number(o, true, "ovf:capacity", vm->disk[i].bytes);
		attr(o, "ovf:capacityAllocationUnits", "byte");
		snprintf(id, sizeof(id), "vmdisk%zu", i + 1);
		attr(o, "ovf:diskId", id);
		snprintf(id, sizeof(id), "file%zu", i + 1);
		attr(o, "ovf:fileRef", id);
		attr(o, "ovf:format", FORMAT_STREAM);
		end(o);
	}
	end(o);
	if (vm->nnics)
		networks(o, vm);
}

static void qualifiers(struct out *o, const struct snap_property_type *type)
{
	const bool is_number = type->kind == SNAP_PROPERTY_INT || type->kind == SNAP_PROPERTY_REAL;
	const char *what = is_number ? "Value" : "Len";
	char min[48] = "", max[48] = "";
	MEM_AUTO char *text = NULL;

	if (isfinite(type->min))
		snprintf(min, sizeof(min), "Min%s(%.15g)", what, type->min);
	if (isfinite(type->max))
		snprintf(max, sizeof(max), "Max%s(%.15g)", what, type->max);
	if (type->choices)
		text = str_fmt("ValueMap{%.*s}", (int)strlen(type->choices) - 2, type->choices + 1);
	else
		text = str_fmt("%s%s%s", min, *min && *max ? "," : "", max);
	if (!text)
		o->failed = true;
	else if (type->kind == SNAP_PROPERTY_IP)
		attr(o, "vmw:qualifiers", "Ip");
	else if (*text)
		attr(o, is_number ? "vmw:qualifiers" : "ovf:qualifiers", text);
}

static void property(struct out *o, const struct snap_property *p)
{
	static const char *const types[] = {
		[SNAP_PROPERTY_STRING] = "string", [SNAP_PROPERTY_PASSWORD] = "string", [SNAP_PROPERTY_INT] = "sint64",
		[SNAP_PROPERTY_REAL] = "real64", [SNAP_PROPERTY_BOOLEAN] = "boolean", [SNAP_PROPERTY_IP] = "string",
	};
	struct snap_property_type type;

	(void)snap_property_type_parse(p->type, &type);
	start(o, "Property");
	attr(o, "ovf:key", p->id);
	attr(o, "ovf:type", types[type.kind]);
	qualifiers(o, &type);
	attr(o, "ovf:userConfigurable", p->configurable ? "true" : "false");
	if (type.kind == SNAP_PROPERTY_PASSWORD)
		attr(o, "ovf:password", "true");
	if (*p->value && !snap_property_is_secret(p))
		attr(o, "ovf:value", p->value);
	else if (*p->value && !o->quiet)
		log_warn("ovf", "not exported: the password in the OVF property %s", p->id);
	if (*p->label)
		element(o, "Label", p->label);
	if (*p->description)
		element(o, "Description", p->description);
	end(o);
}

static bool next_of_product(const struct dict *config, const struct snap_property *like, size_t *pos, struct snap_property *p)
{
	while (snap_property_next(config, pos, p))
		if (str_equal(p->class_id, like->class_id) && str_equal(p->instance_id, like->instance_id))
			return true;
	return false;
}

static void product(struct out *o, const struct dict *config, const struct snap_property *first)
{
	SNAP_PROPERTY_AUTO struct snap_property p = { 0 };
	MEM_AUTO char *category = NULL;

	start(o, "ProductSection");
	if (*first->class_id)
		attr(o, "ovf:class", first->class_id);
	if (*first->instance_id)
		attr(o, "ovf:instance", first->instance_id);
	element(o, "Info", "Properties");
	for (size_t pos = 0; next_of_product(config, first, &pos, &p);) {
		if (!str_equal(p.category, category ?: "")) {
			element(o, "Category", p.category);
			mem_free(category);
			category = mem_strdup(p.category);
		}
		property(o, &p);
	}
	end(o);
}

/* Each pair of a class and an instance has one section. */
static void products(struct out *o, const struct dict *config)
{
	SNAP_PROPERTY_AUTO struct snap_property p = { 0 }, first = { 0 };

	for (size_t pos = 0; snap_property_next(config, &pos, &p);) {
		size_t first_pos = 0;

		if (next_of_product(config, &p, &first_pos, &first) && first_pos == pos)
			product(o, config, &p);
	}
}

static void envelope(struct out *o, const struct ova_vm *vm)
{
	MEM_AUTO char *guest = vm->guest_os ? ova_guest_to_api(vm->guest_os) : NULL;

	start(o, "Envelope");
	attr(o, "xmlns", NS_OVF);
	attr(o, "xmlns:ovf", NS_OVF);
	attr(o, "xmlns:rasd", NS_RASD);
	attr(o, "xmlns:vssd", NS_VSSD);
	attr(o, "xmlns:vmw", NS_VMW);
	sections(o, vm);
	start(o, "VirtualSystem");
	attr(o, "ovf:id", vm->name);
	element(o, "Info", "A virtual machine");
	element(o, "Name", vm->name);
	start(o, "OperatingSystemSection");
	attr(o, "ovf:id", "1");         /* "Other" of CIM; the next one is what counts */
	if (guest)
		attr(o, "vmw:osType", guest);
	element(o, "Info", "The guest's operating system");
	end(o);
	hardware(o, vm);
	products(o, vm->properties);
	if (vm->annotation) {
		start(o, "AnnotationSection");
		element(o, "Info", "Notes");
		element(o, "Annotation", vm->annotation);
		end(o);
	}
	end(o);
	end(o);
}

int ova_ovf_make(const struct ova_vm *vm, char **text, size_t *len, struct err *err)
{
	xmlBufferPtr buf = xmlBufferCreate();
	struct out o = { .w = buf ? xmlNewTextWriterMemory(buf, 0) : NULL, .cores = vm->cores, .quiet = vm->is_draft };

	*text = NULL;
	if (o.w) {
		xmlTextWriterSetIndent(o.w, 1);
		o.failed = xmlTextWriterStartDocument(o.w, NULL, "UTF-8", NULL) < 0;
		envelope(&o, vm);
		o.failed = xmlTextWriterEndDocument(o.w) < 0 || o.failed;
		xmlFreeTextWriter(o.w);
		if (!o.failed)
			*text = mem_strdup((const char *)xmlBufferContent(buf));
	}
	if (buf)
		xmlBufferFree(buf);
	if (!*text)
		return err_set(err, ERR_INVALID, "OVF of %s", vm->name);
	*len = strlen(*text);
	return 0;
}
