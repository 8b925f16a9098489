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
#include "snapshot/ovf/ova.h"

#define MAX_ITEMS 1024u
#define NO_UNIT UINT32_MAX

/* A hardware item of the selected deployment option. */
struct item {
	xmlNode *node;
	xmlNode *base;                  /* the earlier item that this one refines, or NULL */
	uint64_t type;
	char *id;
	const struct bus *bus;          /* of a controller or drive */
	unsigned ctrl;                  /* a controller's number */
	struct ova_disk *drive;
};

struct reader {
	xmlNode *root, *vs, *hw;
	struct ova_vm *vm;
	struct item item[MAX_ITEMS];
	size_t n;
};

enum { BUS_SCSI, BUS_IDE, BUS_SATA, BUS_NVME, BUS_VIRTIO };
static const struct bus { const char *name; unsigned ctrls, units; } buses[] = {
	[BUS_SCSI] = { "scsi", OVA_MAX_CTRL, 65 }, [BUS_IDE] = { "ide", 2, 2 }, [BUS_SATA] = { "sata", OVA_MAX_CTRL, 30 },
	[BUS_NVME] = { "nvme", OVA_MAX_CTRL, 64 }, [BUS_VIRTIO] = { "virtio", 1, 24 },
};

/* Settings, disks and files that stay unmarked are reported at the end. */
static void mark_used(xmlNode *n)
{
	n->_private = n;
}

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

static const xmlChar *x(const char *s)
{
	return (const xmlChar *)s;
}

static bool is(const xmlNode *n, const char *name)
{
	return n->type == XML_ELEMENT_NODE && strcmp((const char *)n->name, name) == 0;
}

static xmlNode *child(const xmlNode *n, const char *name)
{
	for (xmlNode *c = n ? n->children : NULL; c; c = c->next)
		if (is(c, name))
			return c;
	return NULL;
}

/* mem_free(); NULL: there is none. */
static char *taken(xmlChar *s)
{
	char *copy = s ? mem_strdup((const char *)s) : NULL;

	xmlFree(s);
	return copy;
}

/* What is named so, without the space around it; NULL: nothing.  Takes @text. */
static char *trimmed(char *text)
{
	char *from = text ? text + strspn(text, " \t\r\n") : NULL, *name = NULL;
	size_t n = from ? strlen(from) : 0;

	while (n && strchr(" \t\r\n", from[n - 1]))
		n--;
	if (n)
		name = str_fmt("%.*s", (int)n, from);
	mem_free(text);
	return name;
}

static char *get_attr(xmlNode *n, const char *name)
{
	return trimmed(taken(xmlGetProp(n, x(name))));
}

static char *get_text(const xmlNode *n, const char *name)
{
	xmlNode *c = child(n, name);

	return c ? trimmed(taken(xmlNodeGetContent(c))) : NULL;
}

static uint64_t to_num(char *text, uint64_t otherwise)
{
	char *end_of = text;
	uint64_t v = text && *text >= '0' && *text <= '9' ? strtoull(text, &end_of, 10) : otherwise;

	v = text && *end_of ? otherwise : v;
	mem_free(text);
	return v;
}

static uint64_t get_num(const xmlNode *n, const char *name, uint64_t otherwise)
{
	return to_num(get_text(n, name), otherwise);
}

/* "byte", "byte * 2^20", "byte*1024*1024", "MegaBytes": how many bytes; 0: none that is known. */
static uint64_t unit_of(const char *text)
{
	static const struct { const char *name; uint64_t bytes; } old[] = {
		{ "KB", 1024 }, { "KiloBytes", 1024 }, { "MB", MIB }, { "MegaBytes", MIB }, { "GB", GIB }, { "GigaBytes", GIB },
	};
	unsigned base, power;
	uint64_t unit = 1;
	int n = 0;

	for (size_t i = 0; text && i < ARRAY_LEN(old); i++)
		if (strcasecmp(text, old[i].name) == 0)
			return old[i].bytes;
	if (!text || strncasecmp(text, "byte", 4) != 0)
		return !text;
	text += 4 + (text[4] == 's' || text[4] == 'S');
	for (; text[strspn(text, " ")]; text += n) {
		if (sscanf(text, " * %u ^ %u%n", &base, &power, &n) != 2) {
			power = 1;
			if (sscanf(text, " * %u%n", &base, &n) != 1)
				return 0;
		}
		if (power > 40)
			return 0;
		while (power-- > 0)
			if (mul_overflow(unit, base, &unit))
				return 0;
	}
	return unit;
}

/* Hardware may be told for several sizes of a machine: the one that is the default, or else the first.  mem_free(). */
static char *default_size(const xmlNode *root)
{
	const xmlNode *options = child(root, "DeploymentOptionSection");
	char *id = NULL;

	for (xmlNode *n = options ? options->children : NULL; n; n = n->next) {
		MEM_AUTO char *is_default = is(n, "Configuration") ? get_attr(n, "default") : NULL;

		if (!is(n, "Configuration") || (id && dict_bool(is_default) != 1))
			continue;
		mem_free(id);
		id = get_attr(n, "id");
		if (dict_bool(is_default) == 1)
			break;
	}
	return id;
}

/* Is @n for every size, or has it @size among those that it is for? */
static bool counts(xmlNode *n, const char *size)
{
	MEM_AUTO char *sizes = get_attr(n, "configuration");
	char *rest = sizes, *one;

	while ((one = strsep(&rest, " \t\n")) != NULL)
		if (size && strcmp(one, size) == 0)
			return true;
	return !sizes;
}

static char *property_default(xmlNode *property, const xmlNode *root)
{
	MEM_AUTO char *size = default_size(root);

	for (xmlNode *n = property->children; n; n = n->next)
		if (is(n, "Value") && counts(n, size))
			return get_attr(n, "value");
	return get_attr(property, "value");
}

/* The Property of a ProductSection that @ref names, as "${key}" or "${class.key.instance}". */
static xmlNode *find_property(xmlNode *section, const char *ref)
{
	MEM_AUTO char *class = get_attr(section, "class"), *instance = get_attr(section, "instance");

	for (xmlNode *n = section->children; n; n = n->next) {
		MEM_AUTO char *key = is(n, "Property") ? get_attr(n, "key") : NULL;
		char brief[256], full[512];

		if (!key)
			continue;
		snprintf(brief, sizeof(brief), "${%.200s}", key);
		snprintf(full, sizeof(full), "${%.200s%s%.200s%s%.100s}", class ? class : "", class ? "." : "", key,
			 instance ? "." : "", instance ? instance : "");
		if (strcmp(ref, brief) == 0 || strcmp(ref, full) == 0)
			return n;
	}
	return NULL;
}

/* Replace "${property}" by its default, looking outwards from @scope.  Takes @text. */
static char *expand(const xmlNode *scope, const xmlNode *root, char *text)
{
	for (; scope != root->parent; scope = scope->parent) {
		for (xmlNode *n = scope->children; n && text && *text == '$'; n = n->next) {
			xmlNode *property = is(n, "ProductSection") ? find_property(n, text) : NULL;

			if (property) {
				mem_free(text);
				text = property_default(property, root);
			}
		}
	}
	return text;
}

/* A property whose key is no valid name in a .vmx stays unmarked. */
static void read_properties(const struct reader *rd, xmlNode *section)
{
	MEM_AUTO char *class = get_attr(section, "class"), *instance = get_attr(section, "instance");

	for (xmlNode *n = section->children; n; n = n->next) {
		MEM_AUTO char *key = is(n, "Property") ? get_attr(n, "key") : NULL, *name = NULL, *value = NULL;

		if (!key)
			continue;
		if (!rd->vm->properties)
			rd->vm->properties = dict_new();
		name = str_fmt(SNAP_OVF_PROPERTY "%s%s%s%s%s", class ?: "", class ? "." : "", key, instance ? "." : "",
			       instance ?: "");
		value = expand(rd->vs->parent, rd->root, property_default(n, rd->root));
		if (name && rd->vm->properties && !dict_set(rd->vm->properties, name, value ?: "", NULL))
			mark_used(n);
	}
}

/* The File element with @id. */
static int read_file(xmlNode *root, const char *id, struct ova_disk *d, struct err *err)
{
	xmlNode *files = child(root, "References"), *n = files ? files->children : NULL;
	MEM_AUTO char *packed = NULL;

	for (; n; n = n->next) {
		MEM_AUTO char *its = is(n, "File") ? get_attr(n, "id") : NULL;

		if (its && strcmp(its, id) == 0)
			break;
	}
	if (n) {
		d->file = get_attr(n, "href");
		d->file_bytes = to_num(get_attr(n, "size"), 0);
		d->chunk = to_num(get_attr(n, "chunkSize"), 0);
		packed = get_attr(n, "compression");
		mark_used(n);
	}
	while (d->file && strncmp(d->file, "./", 2) == 0)
		memmove(d->file, d->file + 2, strlen(d->file) - 1);
	if (!ova_plain_name(d->file))
		return err_set(err, ERR_CORRUPT, "OVF: '%.200s' is not a path inside the package, for disk file '%.60s'",
			       d->file ? d->file : "", id);
	d->packed = packed && *packed && strcasecmp(packed, "identity") != 0;
	if (d->packed && strcasecmp(packed, "gzip") != 0 && strcasecmp(packed, "bzip2") != 0)
		return err_set(err, ERR_UNSUPPORTED, "OVF: %s is compressed by '%.40s'", d->file, packed);
	return 0;
}

/* The Disk element that a HostResource names; its file. */
static int find_file(xmlNode *root, const xmlNode *vs, const char *host, struct ova_disk *d, struct err *err)
{
	const char *slash = host ? strrchr(host, '/') : NULL;
	xmlNode *disks = child(root, "DiskSection"), *n;
	MEM_AUTO char *ref = NULL, *parent = NULL;

	if (slash && strstr(host, "/file/"))
		return read_file(root, slash + 1, d, err);
	for (n = slash && disks ? disks->children : NULL; n; n = n->next) {
		MEM_AUTO char *id = is(n, "Disk") ? get_attr(n, "diskId") : NULL;
		MEM_AUTO char *units = id ? get_attr(n, "capacityAllocationUnits") : NULL;

		if (!id || strcmp(id, slash + 1) != 0)
			continue;
		mark_used(n);
		ref = get_attr(n, "fileRef");
		parent = get_attr(n, "parentRef");
		if (mul_overflow(to_num(expand(vs, root, get_attr(n, "capacity")), 0), unit_of(units), &d->bytes) ||
		    d->bytes > VMDK_MAX_SECTORS * VMDK_SECTOR)
			return err_set(err, ERR_CORRUPT, "OVF: disk '%.200s' has %llu bytes", slash + 1,
				       (unsigned long long)d->bytes);
		d->bytes = round_up(d->bytes, VMDK_SECTOR);
		break;
	}
	if (!n)
		return err_set(err, ERR_CORRUPT, "OVF: no disk '%.200s'", host ? host : "");
	if (parent)
		return err_set(err, ERR_UNSUPPORTED, "OVF: disk '%.200s' is a delta disk (parentRef), which is "
			       "not supported", slash + 1);
	if (!d->bytes)
		return err_set(err, ERR_CORRUPT, "OVF: disk '%.200s' has no valid capacity; set ovf:capacity to a number", slash + 1);
	return ref ? read_file(root, ref, d, err) : 0;
}

/* ---- hardware ---- */

static char *field(const struct item *it, const char *name)
{
	return get_text(child(it->node, name) ? it->node : it->base, name);
}

static bool is_disconnected(const struct item *it)
{
	MEM_AUTO char *connected = field(it, "AutomaticAllocation");

	return dict_bool(connected) == 0;
}

static struct item *find_item(struct reader *rd, const char *id, bool controller)
{
	for (struct item *it = rd->item; id && it < rd->item + rd->n; it++)
		if (it->id && strcmp(it->id, id) == 0 && (!controller || (it->bus && !it->drive)))
			return it;
	return NULL;
}

static int collect_items(struct reader *rd, struct err *err)
{
	MEM_AUTO char *size = default_size(rd->root);

	for (xmlNode *n = rd->hw->children; n; n = n->next) {
		MEM_AUTO char *bound = NULL, *id = NULL;
		struct item *earlier;

		if (!is(n, "Item") && !is(n, "StorageItem") && !is(n, "EthernetPortItem"))
			continue;
		mark_used(n);
		bound = get_attr(n, "bound");
		if (!counts(n, size) || (bound && strcasecmp(bound, "normal") != 0))
			continue;
		id = get_text(n, "InstanceID");
		earlier = xmlHasProp(n, x("configuration")) ? find_item(rd, id, false) : NULL;
		if (earlier && get_num(n, "ResourceType", earlier->type) == earlier->type) {
			earlier->base = earlier->node;
			earlier->node = n;
			continue;
		}
		if (rd->n == MAX_ITEMS)
			return err_set(err, ERR_UNSUPPORTED, "OVF: more than %u hardware items", MAX_ITEMS);
		rd->item[rd->n++] = (struct item){ .node = n, .type = get_num(n, "ResourceType", 0), .id = id };
		id = NULL;
	}
	return 0;
}

struct model { const char *ovf, *vmx; };

/* The first supported model in the item's list of subtypes; models[0] is the fallback. */
static const char *pick_model(const struct item *it, const struct model *models, size_t n)
{
	MEM_AUTO char *list = field(it, "ResourceSubType");

	for (const char *at = list; at && *at;) {
		size_t len = strcspn(at, " ,\t\r\n");

		for (size_t i = 0; i < n; i++)
			if (strlen(models[i].ovf) == len && strncasecmp(at, models[i].ovf, len) == 0)
				return models[i].vmx;
		at += len ? len : 1;
	}
	if (list)
		log_warn("ovf", "adapter type '%.60s' is not supported; using %s", list, models[0].vmx);
	return models[0].vmx;
}

static void read_controllers(struct reader *rd)
{
	static const struct model models[] = {
		{ "lsilogic", "lsilogic" }, { "VirtualSCSI", "pvscsi" }, { "lsilogicsas", "lsisas1068" }, { "buslogic", "buslogic" },
	};
	unsigned count[ARRAY_LEN(buses)] = { 0 };

	for (struct item *it = rd->item; it < rd->item + rd->n; it++) {
		MEM_AUTO char *sub = field(it, "ResourceSubType");
		unsigned b = it->type == RES_SCSI ? BUS_SCSI : it->type == RES_IDE ? BUS_IDE : BUS_SATA;

		if (b == BUS_SATA && it->type != RES_STORAGE)
			continue;
		if (b == BUS_SATA && sub) {
			if (strcasestr(sub, "nvme"))
				b = BUS_NVME;
			else if (strcasecmp(sub, "virtio") == 0)
				b = BUS_VIRTIO;
			else if (!strcasestr(sub, "ahci") && !strcasestr(sub, "sata"))
				log_warn("ovf", "adapter type '%.60s' is not supported; using SATA", sub);
		}
		it->bus = &buses[b];
		it->ctrl = (unsigned)(to_num(field(it, "Address"), count[b]++) % it->bus->ctrls);
		if (b != BUS_SCSI)
			continue;
		strcpy(rd->vm->scsi[it->ctrl], pick_model(it, models, ARRAY_LEN(models)));
		if (strcmp(rd->vm->scsi[it->ctrl], "buslogic") == 0)
			log_warn("ovf", "scsi%u is a BusLogic adapter; 'hv run' substitutes another model", it->ctrl);
	}
}

static bool slot_is_free(const struct reader *rd, const struct bus *bus, unsigned ctrl, uint64_t unit)
{
	if (unit >= bus->units || (bus == &buses[BUS_SCSI] && unit == 7))       /* the adapter's own ID */
		return false;
	for (const struct item *it = rd->item; it < rd->item + rd->n; it++)
		if (it->drive && it->bus == bus && it->drive->ctrl == ctrl && it->drive->unit == unit)
			return false;
	return true;
}

/* Give the drive the address that it asks for, or leave it to assign_slot(). */
static void attach(struct reader *rd, struct item *it, struct ova_disk *d, unsigned default_bus)
{
	MEM_AUTO char *parent = field(it, "Parent");
	const struct item *ctrl = find_item(rd, parent, true);
	uint64_t unit = to_num(field(it, "AddressOnParent"), NO_UNIT);

	it->bus = ctrl ? ctrl->bus : &buses[default_bus];
	strcpy(d->bus, it->bus->name);
	d->ctrl = ctrl ? ctrl->ctrl : 0;
	d->unit = slot_is_free(rd, it->bus, d->ctrl, unit) ? (unsigned)unit : NO_UNIT;
	it->drive = d;
	if (d->unit == NO_UNIT && unit != NO_UNIT)
		log_warn("ovf", "%s%u:%llu is taken or invalid; using a free unit", d->bus, d->ctrl, (unsigned long long)unit);
	else if (it->bus == &buses[BUS_SCSI] && unit > 7 && unit != NO_UNIT && strcmp(rd->vm->scsi[d->ctrl], "pvscsi") != 0)
		log_warn("ovf", "scsi%u:%u is above unit 7; 'hv run' attaches it to an additional adapter", d->ctrl, d->unit);
}

static int assign_slot(const struct reader *rd, const struct item *it, struct err *err)
{
	for (unsigned i = 0; i < it->bus->ctrls * it->bus->units; i++) {
		unsigned ctrl = (it->drive->ctrl + i / it->bus->units) % it->bus->ctrls, unit = i % it->bus->units;

		if (slot_is_free(rd, it->bus, ctrl, unit)) {
			it->drive->ctrl = ctrl;
			it->drive->unit = unit;
			return 0;
		}
	}
	return err_set(err, ERR_CORRUPT, "OVF: too many drives on the %s bus", it->bus->name);
}

/* Without a HostResource, an item asks for a blank disk of its VirtualQuantity. */
static int read_blank_disk(const struct item *it, struct err *err)
{
	MEM_AUTO char *units = field(it, "AllocationUnits"), *other = field(it, "VirtualQuantityUnits");
	MEM_AUTO char *name = field(it, "ElementName");
	const char *unit = units && *units ? units : other;
	uint64_t bytes;

	if (mul_overflow(to_num(field(it, "VirtualQuantity"), 0), unit ? unit_of(unit) : 0, &bytes) || !bytes ||
	    bytes > VMDK_MAX_SECTORS * VMDK_SECTOR)
		return err_set(err, ERR_CORRUPT, "OVF: the disk item '%.200s' (InstanceID %.40s) has no HostResource and no valid "
			       "size; give it a VirtualQuantity and AllocationUnits of up to 62 TiB, or remove it",
			       name ? name : "", it->id ? it->id : "none");
	it->drive->bytes = round_up(bytes, VMDK_SECTOR);
	return 0;
}

static int read_disk(struct reader *rd, struct item *it, struct err *err)
{
	MEM_AUTO char *host = field(it, "HostResource");

	if (rd->vm->ndisks == OVA_MAX_DISKS)
		return err_set(err, ERR_UNSUPPORTED, "OVF: more than %u disks", OVA_MAX_DISKS);
	attach(rd, it, &rd->vm->disk[rd->vm->ndisks++], BUS_SCSI);
	return host && *host ? find_file(rd->root, rd->vs, host, it->drive, err) : read_blank_disk(it, err);
}

static void read_cd(struct reader *rd, struct item *it)
{
	MEM_AUTO char *host = field(it, "HostResource");
	struct ova_disk *d = &rd->vm->cd[rd->vm->ncds++];
	struct err why;

	attach(rd, it, d, BUS_SATA);
	d->disconnected = is_disconnected(it);
	if (host && find_file(rd->root, rd->vs, host, d, &why)) {
		log_warn("ovf", "leaving a CD-ROM drive empty: %s", why.msg);
		mem_free(d->file);
		d->file = NULL;
	}
}

/* Normalize a unicast address written with colons, hyphens or no separators. */
static bool parse_mac(const char *text, char mac[18])
{
	for (unsigned i = 0; i < 6; i++) {
		if (!isxdigit((unsigned char)text[0]) || !isxdigit((unsigned char)text[1]))
			return false;
		mac[3 * i] = (char)tolower((unsigned char)*text++);
		mac[3 * i + 1] = (char)tolower((unsigned char)*text++);
		mac[3 * i + 2] = i < 5 ? ':' : '\0';
		text += *text == ':' || *text == '-';
	}
	return !*text && !(strtoul(mac, NULL, 16) & 1) && strcmp(mac, "00:00:00:00:00:00") != 0;
}

static void read_nic(const struct item *it, struct ova_nic *nic)
{
	static const struct model models[] = {
		{ "e1000", "e1000" }, { "e1000e", "e1000e" }, { "vmxnet3", "vmxnet3" }, { "PCNet32", "vlance" },
		{ "PCNet", "vlance" }, { "vlance", "vlance" },
	};
	MEM_AUTO char *mac = field(it, "Address");

	strcpy(nic->model, pick_model(it, models, ARRAY_LEN(models)));
	nic->network = field(it, "Connection");
	nic->disconnected = is_disconnected(it) || !nic->network || !*nic->network;
	if (nic->disconnected && !is_disconnected(it))
		log_warn("ovf", "a NIC names no network, so it is disconnected; choose one, and connect it");
	if (mac && !parse_mac(mac, nic->mac)) {
		log_warn("ovf", "MAC address '%.40s' is invalid; generating one", mac);
		nic->mac[0] = '\0';
	}
}

/* Any item but a disk or controller. */
static void read_item(struct reader *rd, struct item *it)
{
	MEM_AUTO char *units = field(it, "AllocationUnits"), *name = field(it, "ElementName"), *sub = field(it, "ResourceSubType");
	uint64_t n = to_num(field(it, "VirtualQuantity"), 0);
	struct ova_vm *vm = rd->vm;

	if (it->type == RES_CPU) {
		vm->cpus = n;
		vm->cores = to_num(field(it, "CoresPerSocket"), 0);
	} else if (it->type == RES_MEMORY) {
		vm->memory_mb = mul_overflow(n, units ? unit_of(units) : MIB, &n) ? 0 : n / MIB;
	} else if (it->type == RES_NIC && vm->nnics < OVA_MAX_NICS) {
		read_nic(it, &vm->nic[vm->nnics++]);
	} else if ((it->type == RES_CD || it->type == RES_DVD) && vm->ncds < OVA_MAX_CDS) {
		read_cd(rd, it);
	} else {
		log_warn("ovf", "not imported: device '%.80s' (ResourceType %llu%s%.60s)", name ? name : "",
			 (unsigned long long)it->type, sub ? ", " : "", sub ? sub : "");
	}
	if (to_num(field(it, "Reservation"), 0) || to_num(field(it, "Limit"), 0) || to_num(field(it, "Weight"), 0))
		log_warn("ovf", "not imported: reservation, limit and shares of '%.80s'", name ? name : "");
}

/* Disks come first, so that they keep their addresses in a conflict. */
static int read_hardware(struct reader *rd, struct err *err)
{
	int r = collect_items(rd, err);
	const struct item *end = rd->item + rd->n;

	if (!r)
		read_controllers(rd);
	for (struct item *it = rd->item; it < end && !r; it++)
		if (it->type == RES_DISK || it->type == RES_LOGICAL_DISK)
			r = read_disk(rd, it, err);
	for (struct item *it = rd->item; it < end && !r; it++)
		if (!it->bus)
			read_item(rd, it);
	for (struct item *it = rd->item; it < end && !r; it++)
		if (it->drive && it->drive->unit == NO_UNIT)
			r = assign_slot(rd, it, err);
	return r;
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
	if (strcasecmp(key, "cpuid.coresPerSocket") != 0)
		return false;
	vm->cores = to_num(mem_strdup(value), 0);
	return vm->cores != 0;
}

static bool read_boot_device(struct reader *rd, xmlNode *n)
{
	static const struct model types[] = { { "disk", "hdd" }, { "cdrom", "cdrom" }, { "net", "ethernet" } };
	MEM_AUTO char *type = get_attr(n, "type"), *id = get_attr(n, "instanceId");
	const struct item *it = find_item(rd, id, false);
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
	r = read_hardware(rd, err);
	if (!r && (!vm->cpus || vm->cpus > 255 || !vm->memory_mb || vm->memory_mb > (uint64_t)1 << 24))
		r = err_set(err, ERR_CORRUPT, "OVF: %llu CPUs, %llu MB of memory",
			    (unsigned long long)vm->cpus, (unsigned long long)vm->memory_mb);
	if (r)
		return r;
	read_settings(rd, rd->hw);
	read_settings(rd, vs);
	for (xmlNode *n = vs->children; n; n = n->next)
		if (is(n, "ProductSection"))
			read_properties(rd, n);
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

static int read_envelope(xmlNode *root, const char *system, struct ova_vm *vm, struct err *err)
{
	MEM_AUTO struct reader *rd = mem_zalloc(sizeof(*rd));
	MEM_AUTO char *version = get_attr(root, "version");
	struct choice c = { .wanted = system };
	int r;

	if (!rd)
		return err_set(err, ERR_NOMEM, "OVF");
	find_system(root, &c);
	if (!*c.ids && (child(root, "Content") || (version && strcmp(version, "0.9") == 0)))
		return err_set(err, ERR_UNSUPPORTED, "OVF 0.9 is not supported; convert the package to OVF 1.0 or later, or its "
			       "disks with 'vdisk convert'");
	if (c.matches != 1)
		return err_set(err, ERR_UNSUPPORTED, "OVF: %u virtual systems%s, expected one%s%s", c.matches, system ? " match" : "",
			       *c.ids ? "; choose with --system: " : "", c.ids);
	rd->root = root;
	rd->vs = c.found;
	rd->vm = vm;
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
	return ova_ovf_parse_system(text, len, NULL, vm, err);
}

int ova_ovf_parse_system(const char *text, size_t len, const char *system, struct ova_vm *vm, struct err *err)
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
		r = read_envelope(root, system, vm, err);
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
