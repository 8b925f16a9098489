/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reads the devices of an OVF descriptor, with their files. */
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <strings.h>

#include "common/checked.h"
#include "common/log.h"
#include "snapshot/ovf/ovf_reader.h"

enum { BUS_SCSI, BUS_IDE, BUS_SATA, BUS_NVME, BUS_VIRTIO };
static const struct bus {
	const char *name;
	unsigned ctrls, units;
} buses[] = {
	[BUS_SCSI] = { "scsi", OVA_MAX_CTRL, 65 }, [BUS_IDE] = { "ide", 2, 2 },
	[BUS_SATA] = { "sata", OVA_MAX_CTRL, 30 }, [BUS_NVME] = { "nvme", OVA_MAX_CTRL, 64 },
	[BUS_VIRTIO] = { "virtio", 1, 24 },
};

static uint64_t get_num(const xmlNode *n, const char *name, uint64_t otherwise)
{
	return to_num(get_text(n, name), otherwise);
}

/* "byte", "byte * 2^20", "byte*1024*1024", "MegaBytes": how many bytes; 0: none that is known. */
static uint64_t unit_of(const char *text)
{
	static const struct {
		const char *name;
		uint64_t bytes;
	} old[] = {
		{ "KB", 1024 },	      { "KiloBytes", 1024 }, { "MB", MIB },
		{ "MegaBytes", MIB }, { "GB", GIB },	     { "GigaBytes", GIB },
	};
	uint64_t base, power, unit = 1;
	int n = 0;

	for (size_t i = 0; text && i < ARRAY_LEN(old); i++)
		if (strcasecmp(text, old[i].name) == 0)
			return old[i].bytes;
	if (!text || strncasecmp(text, "byte", 4) != 0)
		return !text;
	text += 4 + (text[4] == 's' || text[4] == 'S');
	for (; text[strspn(text, " ")]; text += n) {
		/* sscanf() does not report an overflow, and 19 digits cannot cause one. */
		if (sscanf(text, " * %19" SCNu64 " ^ %19" SCNu64 "%n", &base, &power, &n) != 2) {
			power = 1;
			if (sscanf(text, " * %19" SCNu64 "%n", &base, &n) != 1)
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
		return err_set(err, ERR_CORRUPT,
			       "OVF: '%.200s' is not a path inside the package, for disk file '%.60s'",
			       d->file ? d->file : "", id);
	d->packed = packed && *packed && strcasecmp(packed, "identity") != 0;
	if (d->packed && strcasecmp(packed, "gzip") != 0 && strcasecmp(packed, "bzip2") != 0)
		return err_set(err, ERR_UNSUPPORTED, "OVF: %s is compressed by '%.40s'", d->file, packed);
	return 0;
}

/* The Disk element that a HostResource names; its file. */
static int find_file(const struct reader *rd, const char *host, struct ova_disk *d, struct err *err)
{
	const char *slash = host ? strrchr(host, '/') : NULL;
	xmlNode *root = rd->root, *disks = child(root, "DiskSection"), *n;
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
		if (mul_overflow(to_num(ovf_expand(rd, rd->vs, get_attr(n, "capacity")), 0), unit_of(units),
				 &d->bytes) ||
		    d->bytes > VMDK_MAX_SECTORS * VMDK_SECTOR)
			return err_set(err, ERR_CORRUPT, "OVF: disk '%.200s' has %llu bytes", slash + 1,
				       (unsigned long long)d->bytes);
		d->bytes = round_up(d->bytes, VMDK_SECTOR);
		break;
	}
	if (!n)
		return err_set(err, ERR_CORRUPT, "OVF: no disk '%.200s'", host ? host : "");
	if (parent)
		return err_set(err, ERR_UNSUPPORTED,
			       "OVF: disk '%.200s' is a delta disk (parentRef), which is "
			       "not supported",
			       slash + 1);
	if (!d->bytes)
		return err_set(err, ERR_CORRUPT,
			       "OVF: disk '%.200s' has no valid capacity; set ovf:capacity to a number", slash + 1);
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

struct item *ovf_find_item(struct reader *rd, const char *id, bool controller)
{
	for (struct item *it = rd->item; id && it < rd->item + rd->n; it++)
		if (it->id && strcmp(it->id, id) == 0 && (!controller || (it->bus && !it->drive)))
			return it;
	return NULL;
}

static int collect_items(struct reader *rd, struct err *err)
{
	for (xmlNode *n = rd->hw->children; n; n = n->next) {
		MEM_AUTO char *bound = NULL, *id = NULL;
		struct item *earlier;

		if (!is(n, "Item") && !is(n, "StorageItem") && !is(n, "EthernetPortItem"))
			continue;
		mark_used(n);
		bound = get_attr(n, "bound");
		if (!ovf_applies(rd, n) || (bound && strcasecmp(bound, "normal") != 0))
			continue;
		id = get_text(n, "InstanceID");
		earlier = xmlHasProp(n, x("configuration")) ? ovf_find_item(rd, id, false) : NULL;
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
		{ "lsilogic", "lsilogic" },
		{ "VirtualSCSI", "pvscsi" },
		{ "lsilogicsas", "lsisas1068" },
		{ "buslogic", "buslogic" },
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
	if (unit >= bus->units || (bus == &buses[BUS_SCSI] && unit == 7)) /* the adapter's own ID */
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
	const struct item *ctrl = ovf_find_item(rd, parent, true);
	uint64_t unit = to_num(field(it, "AddressOnParent"), NO_UNIT);

	it->bus = ctrl ? ctrl->bus : &buses[default_bus];
	strcpy(d->bus, it->bus->name);
	d->ctrl = ctrl ? ctrl->ctrl : 0;
	d->unit = slot_is_free(rd, it->bus, d->ctrl, unit) ? (unsigned)unit : NO_UNIT;
	it->drive = d;
	if (d->unit == NO_UNIT && unit != NO_UNIT)
		log_warn("ovf", "%s%u:%llu is taken or invalid; using a free unit", d->bus, d->ctrl,
			 (unsigned long long)unit);
	else if (it->bus == &buses[BUS_SCSI] && unit > 7 && unit != NO_UNIT &&
		 strcmp(rd->vm->scsi[d->ctrl], "pvscsi") != 0)
		log_warn("ovf", "scsi%u:%u is above unit 7; 'hv run' attaches it to an additional adapter", d->ctrl,
			 d->unit);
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
		return err_set(err, ERR_CORRUPT,
			       "OVF: the disk item '%.200s' (InstanceID %.40s) has no HostResource and no valid "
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
	return host && *host ? find_file(rd, host, it->drive, err) : read_blank_disk(it, err);
}

static void read_cd(struct reader *rd, struct item *it)
{
	MEM_AUTO char *host = field(it, "HostResource");
	struct ova_disk *d = &rd->vm->cd[rd->vm->ncds++];
	struct err why;

	attach(rd, it, d, BUS_SATA);
	d->disconnected = is_disconnected(it);
	if (host && find_file(rd, host, d, &why)) {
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
		{ "e1000", "e1000" },	 { "e1000e", "e1000e" }, { "vmxnet3", "vmxnet3" },
		{ "PCNet32", "vlance" }, { "PCNet", "vlance" },	 { "vlance", "vlance" },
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
	MEM_AUTO char *units = field(it, "AllocationUnits"), *name = field(it, "ElementName"),
		      *sub = field(it, "ResourceSubType");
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
int ovf_read_hardware(struct reader *rd, struct err *err)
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
