/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* OVF descriptors as configurations, for callers that transfer the files themselves. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/str.h"
#include "snapshot/ovf/ova.h"

static char *key_of(char key[64], const struct ova_disk *k, const char *name)
{
	snprintf(key, 64, "%s%u:%u.ovf.%s", k->bus, k->ctrl, k->unit, name);
	return key;
}

static int put_number(struct dict *d, const char *key, uint64_t value, struct err *err)
{
	char text[24];

	snprintf(text, sizeof(text), "%llu", (unsigned long long)value);
	return dict_set(d, key, text, err);
}

static int put_drive(struct dict *d, const struct ova_disk *k, struct err *err)
{
	char key[64];
	int r;

	if (k->packed || k->chunk)
		return err_set(err, ERR_UNSUPPORTED, "%s is compressed or split; import the package with 'hv import'",
			       k->file);
	r = put_number(d, key_of(key, k, "bytes"), k->bytes, err);
	if (!r)
		r = put_number(d, key_of(key, k, "fileBytes"), k->file_bytes, err);
	if (!r && k->file)
		r = dict_set(d, key_of(key, k, "file"), k->file, err);
	return r;
}

int snap_ovf_read(const char *text, const struct snap_ovf_choice *choice, struct dict **config, struct err *err)
{
	MEM_AUTO struct ova_vm *vm = mem_zalloc(sizeof(*vm));
	int r = vm ? ova_ovf_parse_choice(text, strlen(text), choice, vm, err) : err_set(err, ERR_NOMEM, "OVF");

	*config = NULL;
	if (r)
		return r;
	r = ova_to_vmx(vm, config, err);
	if (!r)
		r = ova_copy_options(vm, *config, err);
	for (size_t i = 0; i < vm->ndisks + vm->ncds && !r; i++)
		r = put_drive(*config, i < vm->ndisks ? &vm->disk[i] : &vm->cd[i - vm->ndisks], err);
	ova_vm_fini(vm);
	return r;
}

static int take_disk(const struct dict *config, const struct snap_vmx_drive *drive, struct ova_vm *vm, struct err *err)
{
	struct ova_disk *k = &vm->disk[vm->ndisks];
	const char *file;
	char key[64];

	if (vm->ndisks == OVA_MAX_DISKS || drive->ctrl >= OVA_MAX_CTRL)
		return err_set(err, ERR_UNSUPPORTED, "cannot export %s: an OVF has at most %u disks on %u controllers",
			       drive->node, OVA_MAX_DISKS, OVA_MAX_CTRL);
	*k = (struct ova_disk){ .ctrl = drive->ctrl, .unit = drive->unit };
	snprintf(k->bus, sizeof(k->bus), "%s", drive->bus);
	k->bytes = strtoull(dict_get(config, key_of(key, k, "bytes")) ?: "0", NULL, 10);
	k->file_bytes = strtoull(dict_get(config, key_of(key, k, "fileBytes")) ?: "0", NULL, 10);
	vm->ndisks++;
	/* A client may ask for the descriptor before it has exported the files. */
	file = dict_get(config, key_of(key, k, "file"));
	k->file = file ? mem_strdup(file) : str_fmt("disk-%zu.vmdk", vm->ndisks - 1);
	return k->file ? 0 : err_set(err, ERR_NOMEM, "OVF");
}

int snap_ovf_write(const struct dict *config, char **text, struct err *err)
{
	MEM_AUTO struct ova_vm *vm = mem_zalloc(sizeof(*vm));
	struct snap_vmx_drive drive;
	size_t len;
	int r;

	if (!vm)
		return err_set(err, ERR_NOMEM, "OVF");
	ova_report_omissions(config);
	r = ova_from_vmx(config, "vm", vm, err);
	for (size_t pos = 0; !r && snap_vmx_next_drive(config, &pos, &drive);)
		if (drive.present && drive.disk)
			r = take_disk(config, &drive, vm, err);
	if (!r)
		r = ova_ovf_make(vm, text, &len, err);
	ova_vm_fini(vm);
	return r;
}
