/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Configurations as OVF has them, and back. */
#include "snapshot/ovf/ova.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/checked.h"
#include "common/number.h"

#define STEM_MAX 80u

void ova_vm_fini(struct ova_vm *vm)
{
	mem_free(vm->name);
	mem_free(vm->guest_os);
	mem_free(vm->annotation);
	dict_free(vm->properties);
	dict_free(vm->options);
	vm->properties = vm->options = NULL;
	for (size_t i = 0; i < vm->nnics; i++)
		mem_free(vm->nic[i].network);
	for (size_t i = 0; i < vm->ndisks; i++)
		mem_free(vm->disk[i].file);
	for (size_t i = 0; i < vm->ncds; i++)
		mem_free(vm->cd[i].file);
	vm->ncds = vm->ndisks = vm->nnics = 0;
	vm->name = vm->guest_os = vm->annotation = NULL;
}

static uint64_t num(const struct dict *d, const char *key, uint64_t otherwise)
{
	uint64_t value = otherwise;

	(void)number_parse(dict_get(d, key), 0, UINT64_MAX, &value);
	return value;
}

bool ova_plain_name(const char *name)
{
	return name && *name && *name != '.' && *name != '/' && !strstr(name, "/.") && !strstr(name, "//") && strlen(name) < 1024;
}

/* A copy of what is told; false: there is no memory for it. */
static bool keep(char **to, const char *text)
{
	*to = text && *text ? mem_strdup(text) : NULL;
	return *to || !text || !*text;
}

int ova_from_vmx(const struct dict *d, const char *stem, struct ova_vm *vm, struct err *err)
{
	const char *name = dict_get(d, "displayName"), *v;
	char key[64];
	bool kept;

	*vm = (struct ova_vm){ .memory_mb = num(d, "memSize", 32),
			       .cpus = num(d, "numvcpus", 1) };
	vm->name = mem_strdup(name && *name ? name : stem);
	kept = vm->name && keep(&vm->guest_os, dict_get(d, "guestOS")) && keep(&vm->annotation, dict_get(d, "annotation"));
	v = dict_get(d, "firmware");
	vm->efi = v && strcasecmp(v, "efi") == 0;
	vm->secure_boot = dict_bool(dict_get(d, "uefi.secureBoot.enabled")) == 1;
	if (dict_bool(dict_get(d, SNAP_KEY_GEN_COUNTER)) == 0)
		vm->gen_counter = "FALSE";
	else if (dict_bool(dict_get(d, SNAP_KEY_GEN_COUNTER)) == 1 || snap_vmx_has_genid(d))
		vm->gen_counter = "TRUE";
	vm->cores = num(d, "cpuid.coresPerSocket", 0);
	for (unsigned i = 0; i < OVA_MAX_CTRL; i++) {
		snprintf(key, sizeof(key), "scsi%u.virtualDev", i);
		v = dict_get(d, key);
		snprintf(vm->scsi[i], sizeof(vm->scsi[i]), "%.15s", v && *v ? v : "lsilogic");
	}
	for (unsigned i = 0; i < OVA_MAX_NICS; i++) {
		struct ova_nic *nic = &vm->nic[vm->nnics];

		snprintf(key, sizeof(key), "ethernet%u.present", i);
		if (dict_bool(dict_get(d, key)) != 1)
			continue;
		snprintf(key, sizeof(key), "ethernet%u.virtualDev", i);
		v = dict_get(d, key);
		snprintf(nic->model, sizeof(nic->model), "%.11s", v ? v : "e1000");
		snprintf(key, sizeof(key), "ethernet%u.networkName", i);
		kept = keep(&nic->network, dict_get(d, key)) && kept;
		snprintf(key, sizeof(key), "ethernet%u.startConnected", i);
		nic->disconnected = dict_bool(dict_get(d, key)) == 0;
		snprintf(key, sizeof(key), "ethernet%u.addressType", i);
		v = dict_get(d, key);
		snprintf(key, sizeof(key), "ethernet%u.address", i);
		if (v && strcasecmp(v, "static") == 0 && dict_get(d, key))
			snprintf(nic->mac, sizeof(nic->mac), "%.17s", dict_get(d, key));
		vm->nnics++;
	}
	vm->properties = snap_properties_copy(d);
	return kept && vm->properties ? 0 : err_set(err, ERR_NOMEM, "OVA");
}

/* Short enough on VMFS (127 bytes), and in the headers of an archive (100), with what is put behind it. */
char *ova_file_stem(const char *name)
{
	char *s = mem_strdup(*name ? name : "machine");
	size_t n = s ? strlen(s) : 0;

	if (n > STEM_MAX) {
		for (n = STEM_MAX; n && ((unsigned char)s[n] & 0xc0) == 0x80;)  /* within a character of UTF-8 */
			n--;
		s[n] = '\0';
	}
	for (char *c = s; c && *c; c++)
		if (strchr("/\"", *c) || (unsigned char)*c < 0x20 || (c == s && *c == '.'))
			*c = '_';
	return s;
}

char *ova_disk_name(const struct ova_vm *vm, size_t i)
{
	MEM_AUTO char *stem = ova_file_stem(vm->name);

	if (!stem)
		return NULL;
	return i ? str_fmt("%s_%zu.vmdk", stem, i) : str_fmt("%s.vmdk", stem);
}

char *ova_cd_name(const struct ova_vm *vm, size_t i)
{
	MEM_AUTO char *stem = ova_file_stem(vm->name);

	return stem ? str_fmt("%s-cd%zu.iso", stem, i) : NULL;
}

/* "key=value", unless @r. */
__attribute__((format(printf, 4, 5)))
static int set(struct dict *d, int r, struct err *err, const char *fmt, ...)
{
	char key[256], *value;
	va_list ap;

	if (r)
		return r;
	va_start(ap, fmt);
	vsnprintf(key, sizeof(key), fmt, ap);
	va_end(ap);
	value = strchr(key, '=');
	if (!value)
		return err_set(err, ERR_INVALID, "%s", key);
	*value++ = '\0';
	return dict_set(d, key, value, err);
}

static int set_drive(const struct ova_vm *vm, const struct ova_disk *k, const char *type, const char *file, struct dict *d,
		     struct err *err)
{
	int r = 0;

	if (!file)
		return err_set(err, ERR_NOMEM, "OVA");
	if (strcmp(k->bus, "ide") != 0)
		r = set(d, r, err, "%s%u.present=TRUE", k->bus, k->ctrl);
	if (strcmp(k->bus, "scsi") == 0)
		r = set(d, r, err, "scsi%u.virtualDev=%s", k->ctrl, vm->scsi[k->ctrl]);
	r = set(d, r, err, "%s%u:%u.present=TRUE", k->bus, k->ctrl, k->unit);
	if (type)
		r = set(d, r, err, "%s%u:%u.deviceType=%s", k->bus, k->ctrl, k->unit, type);
	return set(d, r, err, "%s%u:%u.fileName=%s", k->bus, k->ctrl, k->unit, file);
}

static int set_disks(const struct ova_vm *vm, struct dict *d, struct err *err)
{
	int r = 0;

	for (size_t i = 0; i < vm->ndisks && !r; i++) {
		const struct ova_disk *k = &vm->disk[i];
		const char *type = strcmp(k->bus, "scsi") == 0 ? "scsi-hardDisk" : strcmp(k->bus, "ide") == 0 ? "ata-hardDisk" : NULL;
		MEM_AUTO char *name = ova_disk_name(vm, i);

		r = set_drive(vm, k, type, name, d, err);
	}
	for (size_t i = 0; i < vm->ncds && !r; i++) {
		const struct ova_disk *k = &vm->cd[i];
		MEM_AUTO char *name = ova_cd_name(vm, i);

		r = set_drive(vm, k, "cdrom-image", k->file ? name : "emptyBackingString", d, err);
		if (k->disconnected || !k->file)
			r = set(d, r, err, "%s%u:%u.startConnected=FALSE", k->bus, k->ctrl, k->unit);
	}
	return r;
}

int ova_set_network(const struct ova_vm *vm, size_t index, struct dict *d, struct err *err)
{
	char key[64];

	snprintf(key, sizeof(key), "ethernet%zu.networkName", index);
	return dict_set(d, key, vm->nic[index].network ?: "VM Network", err);
}

int ova_to_vmx(const struct ova_vm *vm, struct dict **out, struct err *err)
{
	struct dict *d = dict_new();
	int r = d ? dict_set(d, ".encoding", "UTF-8", err) : err_set(err, ERR_NOMEM, "OVA");

	r = set(d, r, err, "config.version=8");
	r = set(d, r, err, "virtualHW.version=13");
	if (!r)
		r = dict_set(d, "displayName", vm->name, err);
	if (!r && vm->annotation)
		r = dict_set(d, "annotation", vm->annotation, err);
	if (!r)
		r = dict_set(d, "guestOS", vm->guest_os ? vm->guest_os : "other-64", err);
	if (!r && vm->efi)
		r = dict_set(d, "firmware", "efi", err);
	r = set(d, r, err, "memSize=%llu", (unsigned long long)round_up(vm->memory_mb, 4));
	r = set(d, r, err, "numvcpus=%llu", (unsigned long long)vm->cpus);
	if (vm->cores)
		r = set(d, r, err, "cpuid.coresPerSocket=%llu", (unsigned long long)vm->cores);
	if (vm->secure_boot)
		r = set(d, r, err, "uefi.secureBoot.enabled=TRUE");
	if (vm->gen_counter)
		r = set(d, r, err, SNAP_KEY_GEN_COUNTER "=%s", vm->gen_counter);
	if (*vm->boot_order)
		r = set(d, r, err, "bios.bootOrder=%s", vm->boot_order);
	if (*vm->hdd_order)
		r = set(d, r, err, "bios.hddOrder=%s", vm->hdd_order);
	for (size_t i = 0; !r && vm->properties && dict_name(vm->properties, i); i++)
		r = dict_set(d, dict_name(vm->properties, i), dict_get(vm->properties, dict_name(vm->properties, i)), err);
	r = set(d, r, err, "uuid.action=create");
	r = set(d, r, err, "pciBridge0.present=TRUE");
	r = set(d, r, err, "floppy0.present=FALSE");
	if (!r)
		r = set_disks(vm, d, err);
	for (size_t i = 0; i < vm->nnics; i++) {
		r = set(d, r, err, "ethernet%zu.present=TRUE", i);
		r = set(d, r, err, "ethernet%zu.virtualDev=%s", i, vm->nic[i].model);
		if (!r)
			r = ova_set_network(vm, i, d, err);
		r = set(d, r, err, "ethernet%zu.addressType=%s", i, *vm->nic[i].mac ? "static" : "generated");
		if (*vm->nic[i].mac)
			r = set(d, r, err, "ethernet%zu.address=%s", i, vm->nic[i].mac);
		if (vm->nic[i].disconnected)
			r = set(d, r, err, "ethernet%zu.startConnected=FALSE", i);
	}
	if (r) {
		dict_free(d);
		return r;
	}
	*out = d;
	return 0;
}
