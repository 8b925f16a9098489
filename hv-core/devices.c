/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Devices of the model: controllers, disks, CD drives, network cards, serial ports. */
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/checked.h"
#include "common/mem.h"
#include "common/number.h"
#include "common/str.h"
#include "hv-core/machine.h"
#include "hv-core/util.h"
#include "snapshot/snapshot.h"

static const char *const bus_names[] = {
	[HV_BUS_SCSI] = "scsi", [HV_BUS_SATA] = "sata", [HV_BUS_IDE] = "ide", [HV_BUS_NVME] = "nvme",
	[HV_BUS_VIRTIO] = "virtio"
};
static const char *const nic_names[] = {
	[HV_NIC_VLANCE] = "vlance", [HV_NIC_E1000] = "e1000", [HV_NIC_E1000E] = "e1000e", [HV_NIC_VMXNET3] = "vmxnet3",
	[HV_NIC_VIRTIO] = "virtio"
};
static const char *const adapter_names[] = {
	[HV_ADAPTER_BUSLOGIC] = "buslogic", [HV_ADAPTER_LSILOGIC] = "lsilogic",
	[HV_ADAPTER_LSISAS1068] = "lsisas1068", [HV_ADAPTER_PVSCSI] = "pvscsi"
};
static const char *const mode_names[] = {
	[HV_MODE_PERSISTENT] = "persistent", [HV_MODE_INDEP_PERSISTENT] = "independent-persistent",
	[HV_MODE_INDEP_NONPERSISTENT] = "independent-nonpersistent"
};

/* Index of @s in @names, or -1. */
static int lookup(const char *s, const char *const *names, size_t n)
{
	size_t i;

	for (i = 0; i < n; i++)
		if (strcasecmp(s, names[i]) == 0)
			return (int)i;
	return -1;
}

const char *hv_bus_to_str(enum hv_bus bus)
{
	return bus_names[bus];
}

const char *hv_adapter_to_str(enum hv_adapter adapter)
{
	return adapter_names[adapter];
}

const char *hv_disk_mode_to_str(enum hv_disk_mode mode)
{
	return mode_names[mode];
}

int hv_adapter_parse(const char *text, enum hv_adapter *out)
{
	int i = lookup(text, adapter_names, ARRAY_LEN(adapter_names));

	if (i < 0)
		return -EINVAL;
	*out = (enum hv_adapter)i;
	return 0;
}

const char *hv_nic_model_to_str(enum hv_nic_model model)
{
	return nic_names[model];
}

int hv_nic_model_parse(const char *text, enum hv_nic_model *out)
{
	int i = lookup(text, nic_names, ARRAY_LEN(nic_names));

	if (i < 0)
		return -EINVAL;
	*out = (enum hv_nic_model)i;
	return 0;
}

static int read_adapters(const struct model *x)
{
	struct hv_machine *m = x->m;
	const char *v;
	unsigned c;
	int rc;

	for (c = 0; c < HV_MAX_CONTROLLERS; c++) {
		rc = model_bool(x, false, &m->adapter_present[c], "scsi%u.present", c);
		if (rc)
			return rc;
		if (!m->adapter_present[c])
			continue;
		m->adapter[c] = HV_ADAPTER_LSILOGIC;
		v = model_get(x, "scsi%u.virtualDev", c);
		if (v && hv_adapter_parse(v, &m->adapter[c]))
			return err_set(x->err, ERR_INVALID,
				       "scsi%u.virtualDev = \"%.60s\": expected buslogic, lsilogic, "
				       "lsisas1068 or pvscsi", c, v);
		if (m->adapter[c] == HV_ADAPTER_LSILOGIC)
			model_warn(x, "scsi%u: QEMU has no LSI 53C1030; lsilogic is emulated as a 53C895A, which needs "
				   "another guest driver (Linux: sym53c8xx)", c);
		v = model_get(x, "scsi%u.sharedBus", c);
		if (v && strcasecmp(v, "none") != 0)
			return err_set(x->err, ERR_UNSUPPORTED,
				       "scsi%u.sharedBus = \"%.60s\": VMs cannot share a SCSI bus, because virtual disks "
				       "have no SCSI reservations; connect the guests to a LUN by iSCSI, or set it to none "
				       "if no other VM uses the data", c, v);
	}
	return 0;
}

/* Hard disk or CD drive, from deviceType; *@host: a drive of the host or a client, not an image. */
static int drive_kind(const struct model *x, const char *id, enum hv_drive_kind *kind, bool *host)
{
	const char *v = model_get(x, "%s.deviceType", id);

	*kind = HV_DRIVE_DISK;
	*host = false;
	if (!v || strcasecmp(v, "scsi-hardDisk") == 0 || strcasecmp(v, "ata-hardDisk") == 0 ||
	    strcasecmp(v, "disk") == 0)
		return 0;
	if (strcasecmp(v, "cdrom-image") == 0 || strcasecmp(v, "atapi-cdrom") == 0 ||
	    strcasecmp(v, "cdrom-raw") == 0) {
		*kind = HV_DRIVE_CDROM;
		*host = strcasecmp(v, "cdrom-image") != 0;
		return 0;
	}
	return err_set(x->err, ERR_UNSUPPORTED,
		       "%s.deviceType = \"%.60s\": only virtual disks and CD drives are supported; remove the device", id, v);
}

static int drive_mode(const struct model *x, const char *id, enum hv_disk_mode *mode)
{
	const char *v = model_get(x, "%s.mode", id);
	int i = v ? lookup(v, mode_names, ARRAY_LEN(mode_names)) : HV_MODE_PERSISTENT;

	if (i < 0)
		return err_set(x->err, ERR_UNSUPPORTED,
			       "%s.mode = \"%.60s\": expected persistent or independent-persistent", id, v);
	*mode = (enum hv_disk_mode)i;
	return 0;
}

static int drive_file(const struct model *x, const char *id, bool host, struct hv_drive *drive)
{
	const char *v = model_get(x, "%s.fileName", id), *sharing;
	bool client, connected = true;
	int rc;

	if (drive->kind == HV_DRIVE_CDROM) {
		rc = model_bool(x, false, &client, "%s.clientDevice", id);
		if (!rc)
			rc = model_bool(x, true, &connected, "%s.startConnected", id);
		if (rc)
			return rc;
		if (host && connected && !client)
			model_warn(x, "%s: host CD drives are not supported; the drive is empty", id);
		if (host || client || !v || !*v || strcasecmp(v, "emptyBackingString") == 0)
			return 0;
	} else {
		if (!v || !str_ends_nocase(v, ".vmdk"))
			return err_set(x->err, ERR_INVALID,
				       "%s.fileName is %.200s, expected the name of a .vmdk", id,
				       v ? v : "missing");
		sharing = model_get(x, "%s.sharing", id);
		if (sharing && *sharing && list_position("none,multi-writer", sharing) < 0)
			return err_set(x->err, ERR_UNSUPPORTED, "%s.sharing = \"%.60s\": expected none or multi-writer",
				       id, sharing);
		drive->multi_writer = sharing && strcasecmp(sharing, "multi-writer") == 0 &&
				      drive->mode != HV_MODE_INDEP_NONPERSISTENT;
	}
	drive->file = mem_strdup(v);
	if (connected)
		drive->path = *v == '/' && x->m->store ? snap_resolve(x->m->store, x->m->vmx_path, v) : hv_resolve(x->m->dir, v);
	if (!drive->file || (connected && !drive->path))
		return err_set(x->err, ERR_NOMEM, "machine");
	return 0;
}

static int read_drive(const struct model *x, const struct snap_vmx_drive *at)
{
	const enum hv_bus bus = (enum hv_bus)lookup(at->bus, bus_names, ARRAY_LEN(bus_names));
	const unsigned ctrl = at->ctrl, unit = at->unit;
	struct hv_machine *m = x->m;
	struct hv_drive *drive, *grown;
	const char *id = at->node;
	bool present, host;
	int rc = model_bool(x, false, &present, "%s.present", id);

	if (rc || !present || hv_machine_drive(m, id))
		return rc;
	rc = model_bool(x, bus == HV_BUS_IDE || bus == HV_BUS_VIRTIO, &present, "%s%u.present", at->bus, ctrl);
	if (!rc && !present)
		model_warn(x, "%s is not attached: %s%u.present is not TRUE", id, at->bus, ctrl);
	if (rc || !present)
		return rc;
	if (bus == HV_BUS_SCSI && unit == 7) {
		model_warn(x, "%s is not attached: unit 7 is the adapter itself", id);
		return 0;
	}
	if (bus == HV_BUS_IDE ? ctrl > 1 || unit > 1 : ctrl >= HV_MAX_CONTROLLERS || unit > 255)
		return err_set(x->err, ERR_RANGE, "%s: the bus has no such controller or unit; renumber the device", id);
	if (m->n_drives == HV_MAX_DRIVES)
		return err_set(x->err, ERR_RANGE, "%s: more than %u drives", id, HV_MAX_DRIVES);
	grown = mem_realloc(m->drives, (m->n_drives + 1) * sizeof(*grown));
	if (!grown)
		return err_set(x->err, ERR_NOMEM, "machine");
	m->drives = grown;
	drive = &grown[m->n_drives++];
	*drive = (struct hv_drive){ .bus = bus, .ctrl = ctrl, .unit = unit };
	(void)snprintf(drive->node, sizeof(drive->node), "%s%u:%u", at->bus, ctrl, unit);
	rc = drive_kind(x, id, &drive->kind, &host);
	if (!rc)
		rc = drive_mode(x, id, &drive->mode);
	if (!rc)
		rc = drive_file(x, id, host, drive);
	return rc;
}

static int compare_drives(const void *left, const void *right)
{
	const struct hv_drive *a = left, *b = right;

	return (int)a->bus - (int)b->bus ?: (int)a->ctrl - (int)b->ctrl ?: (int)a->unit - (int)b->unit;
}

static int read_drives(const struct model *x)
{
	struct snap_vmx_drive at;
	const char *key;
	int rc = 0;

	for (size_t i = 0; !rc && (key = dict_name(x->d, i)) != NULL; i++)
		if (snap_vmx_parse_key(key, "present", &at))
			rc = read_drive(x, &at);
	if (x->m->n_drives)
		qsort(x->m->drives, x->m->n_drives, sizeof(*x->m->drives), compare_drives);
	return rc;
}

bool hv_parse_mac(const char *s, uint8_t mac[6])
{
	unsigned b[6], i;
	int end = -1;

	if (sscanf(s, "%2x:%2x:%2x:%2x:%2x:%2x%n", &b[0], &b[1], &b[2], &b[3], &b[4], &b[5],
		   &end) != 6 || end != 17 || s[17])
		return false;
	for (i = 0; i < 6; i++)
		mac[i] = (uint8_t)b[i];
	return true;
}

static char *read_allowed_macs(const struct model *x, unsigned n)
{
	json_auto_t *set = json_object();
	const char *text;
	char key[KEY_MAX];

	snprintf(key, sizeof(key), "ethernet%u" HV_KEY_ALLOWED_MACS, n);
	text = dict_get(x->d, key);
	if (hv_macs_add(set, text))
		return text ? mem_strdup(text) : NULL;
	model_reject(x, key, "expected " HV_MACS_SYNTAX);
	return NULL;
}

static int read_nic(const struct model *x, unsigned n)
{
	struct hv_nic nic = { .index = n, .model = HV_NIC_E1000 };
	const char *v, *type;
	uint64_t slot;
	bool present;
	int rc;

	rc = model_bool(x, false, &present, "ethernet%u.present", n);
	if (rc || !present)
		return rc;
	v = model_get(x, "ethernet%u.virtualDev", n);
	if (v && hv_nic_model_parse(v, &nic.model)) {
		/* vmxnet and flexible adapters start as a PCnet card */
		nic.model = list_position("vmxnet,flexible", v) >= 0 ? HV_NIC_VLANCE : HV_NIC_E1000;
		model_warn(x, "ethernet%u.virtualDev = \"%s\" is not supported; using %s", n, v, nic_names[nic.model]);
	}
	type = model_get(x, "ethernet%u.addressType", n);
	v = model_get(x, type && strcasecmp(type, "static") == 0 ? "ethernet%u.address" :
		      "ethernet%u.generatedAddress", n);
	if (!v)
		v = model_get(x, "ethernet%u.address", n);
	if (v && *v && !hv_parse_mac(v, nic.mac))
		return err_set(x->err, ERR_INVALID, "ethernet%u: \"%.60s\" is not a MAC address", n, v);
	rc = model_bool(x, true, &nic.connected, "ethernet%u.startConnected", n);
	if (rc)
		return rc;
	/* The top three of 13 bits are the function of the port, which adds to its number. */
	if (number_parse(model_get(x, "ethernet%u.pciSlotNumber", n) ?: "", 1, 8191, &slot))
		nic.slot_name = (unsigned)((slot & 1023) + (slot >> 10));
	/* A port of a distributed switch has no network name. */
	v = model_get(x, "ethernet%u.networkName", n);
	if (!(v && *v) && model_get(x, "ethernet%u.opaqueNetwork.id", n))
		model_warn(x, "ethernet%u was on an NSX network; choose its network here with ethernet%u.networkName", n, n);
	nic.network = mem_strdup(v && *v ? v : model_get(x, "ethernet%u.dvs.portgroupId", n) ?: "VM Network");
	nic.allowed_macs = read_allowed_macs(x, n);
	x->m->nics[x->m->n_nics++] = nic;
	return nic.network ? 0 : err_set(x->err, ERR_NOMEM, "machine");
}

/* telnet://HOST:PORT or tcp://HOST:PORT */
static int serial_uri(const struct model *x, unsigned n, const char *uri, struct hv_serial *s)
{
	const char *host = NULL, *colon, *end;
	uint64_t port;

	if (strncasecmp(uri, "telnet://", 9) == 0) {
		host = uri + 9;
		s->telnet = true;
	} else if (strncasecmp(uri, "tcp://", 6) == 0) {
		host = uri + 6;
	}
	colon = host ? strrchr(host, ':') : NULL;
	if (!colon || !number_parse(colon + 1, 1, 65535, &port))
		return err_set(x->err, ERR_UNSUPPORTED,
			       "serial%u.fileName = \"%.100s\": expected telnet://HOST:PORT or "
			       "tcp://HOST:PORT", n, uri);
	for (end = host; end < colon; end++)
		if (strchr(" ,\"\\/@", *end))
			return err_set(x->err, ERR_INVALID, "serial%u.fileName = \"%.100s\"", n, uri);
	if (s->kind == HV_SERIAL_TCP_SERVER && colon == host) {
		model_warn(x, "serial%u has no login, so it listens on 127.0.0.1 only; put an address into "
			   "serial%u.fileName to change that", n, n);
		s->target = str_fmt("127.0.0.1%s", host);
	} else {
		s->target = mem_strdup(host);
	}
	return s->target ? 0 : err_set(x->err, ERR_NOMEM, "machine");
}

/* Returns the plain name of an absolute @file that is in the VM's directory, else @file. */
static const char *in_own_directory(const struct hv_machine *m, const char *file)
{
	MEM_AUTO char *local = m->store ? snap_resolve(m->store, m->vmx_path, file) : NULL;
	MEM_AUTO char *dir = path_dirname(local ? local : file);
	char a[PATH_MAX], b[PATH_MAX];

	return dir && realpath(dir, a) && realpath(m->dir, b) && strcmp(a, b) == 0 ? path_basename(file) : file;
}

static bool leads_outside(const char *dir, const char *file)
{
	MEM_AUTO char *path = hv_resolve(dir, file), *parent = path ? path_dirname(path) : NULL;
	char home[PATH_MAX], real[PATH_MAX];

	return parent && realpath(dir, home) && realpath(parent, real) && strcmp(real, home) != 0 && !path_below(real, home);
}

/* A port that writes a file may do so only below the machine's directory. */
static int serial_file(const struct model *x, unsigned n, const char *file, struct hv_serial *s)
{
	if (*file == '/')
		file = in_own_directory(x->m, file);
	if (!hv_path_stays_inside(file) || str_ends_nocase(file, ".vmx") ||
	    str_ends_nocase(file, ".vmdk"))
		return err_set(x->err, ERR_NOT_PERMITTED,
			       "serial%u.fileName = \"%.200s\": expected a file of its own in the "
			       "VM's directory", n, file);
	if (leads_outside(x->m->dir, file))
		return err_set(x->err, ERR_NOT_PERMITTED, "serial%u.fileName = \"%.200s\": a symbolic link leads out of the "
			       "VM's directory", n, file);
	s->kind = HV_SERIAL_FILE;
	s->target = hv_resolve(x->m->dir, file);
	return s->target ? 0 : err_set(x->err, ERR_NOMEM, "machine");
}

static int read_serial(const struct model *x, unsigned n)
{
	const char *type = model_get(x, "serial%u.fileType", n);
	const char *file = model_get(x, "serial%u.fileName", n), *end;
	struct hv_serial *s = &x->m->serials[n];
	bool present;
	int rc;

	rc = model_bool(x, false, &present, "serial%u.present", n);
	if (rc || !present)
		return rc;
	if (type && file && strcasecmp(type, "file") == 0)
		return serial_file(x, n, file, s);
	if (!type || !file || strcasecmp(type, "network") != 0)
		return err_set(x->err, ERR_UNSUPPORTED, "serial%u: type %s is not supported", n, type ? type : "(none)");
	if (*(model_get(x, "serial%u.vspc", n) ?: ""))
		return err_set(x->err, ERR_UNSUPPORTED, "serial%u.vspc: port concentrators are not supported", n);
	end = model_get(x, "serial%u.network.endPoint", n);
	s->kind = end && strcasecmp(end, "client") == 0 ? HV_SERIAL_TCP_CLIENT : HV_SERIAL_TCP_SERVER;
	return serial_uri(x, n, file, s);
}

/* A port that cannot be used does not keep the VM from starting. */
static int read_serial_or_warn(const struct model *x, unsigned n)
{
	struct err why;
	int rc = read_serial(&(struct model){ x->d, x->m, &why }, n);

	if (rc == -ENOMEM)
		return err_set(x->err, ERR_NOMEM, "machine");
	if (rc) {
		x->m->serials[n] = (struct hv_serial){ .kind = HV_SERIAL_NONE };
		model_warn(x, "%s; the port is left out", why.msg);
	} else if (x->m->serials[n].kind && dict_bool(model_get(x, "serial%u.startConnected", n)) == 0) {
		x->m->serials[n].kind = n ? HV_SERIAL_DISCONNECTED : HV_SERIAL_NONE;
	}
	return 0;
}

/* Most VMs from ESXi have a drive without an image, which is left out. */
static int read_floppy(const struct model *x, unsigned n)
{
	const char *file = model_get(x, "floppy%u.fileName", n);

	if (dict_bool(model_get(x, "floppy%u.present", n)) != 1 || dict_bool(model_get(x, "floppy%u.startConnected", n)) == 0)
		return 0;
	if (strcasecmp(model_get(x, "floppy%u.fileType", n) ?: "", "file") != 0 || !file || !*file) {
		model_warn(x, "floppy%u is left out: it has no image file", n);
		return 0;
	}
	x->m->floppies[n] = x->m->store ? snap_resolve(x->m->store, x->m->vmx_path, file) : hv_resolve(x->m->dir, file);
	return x->m->floppies[n] ? 0 : err_set(x->err, ERR_NOMEM, "machine");
}

/* A passed-through device is essential to its guest. */
static int check_others(const struct model *x)
{
	const char *key;

	for (size_t i = 0; (key = dict_name(x->d, i)) != NULL; i++) {
		const char *digits = key + strcspn(key, "0123456789");
		uint64_t n = *digits ? UINT64_MAX : 0;

		(void)number_scan(&digits, 0, UINT64_MAX, &n);
		if (!str_ends_nocase(key, ".present") || dict_bool(dict_get(x->d, key)) != 1)
			continue;
		if (strncasecmp(key, "pciPassthru", 11) == 0)
			return err_set(x->err, ERR_UNSUPPORTED, "%s: PCI passthrough is not supported; set it to FALSE", key);
		if ((strncasecmp(key, "serial", 6) == 0 && n >= HV_MAX_SERIALS) ||
		    (strncasecmp(key, "ethernet", 8) == 0 && n >= HV_MAX_NICS))
			model_warn(x, "%s is not applied: a VM has at most %u serial ports and %u NICs", key, HV_MAX_SERIALS,
				   HV_MAX_NICS);
	}
	return 0;
}

int model_devices(const struct model *x)
{
	unsigned n;
	int rc;

	rc = read_adapters(x);
	if (!rc)
		rc = read_drives(x);
	for (n = 0; n < HV_MAX_NICS && !rc; n++)
		rc = read_nic(x, n);
	for (n = 0; n < HV_MAX_SERIALS && !rc; n++)
		rc = read_serial_or_warn(x, n);
	for (n = 0; n < HV_MAX_FLOPPIES && !rc; n++)
		rc = read_floppy(x, n);
	return rc ? rc : check_others(x);
}
