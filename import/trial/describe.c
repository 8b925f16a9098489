/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What is known of a VM without a boot: the findings of hv check, and the devices that differ from ESXi's. */
#include "import/trial/trial.h"

static void add_change(struct trial_vm *vm, const char *device, const char *before, const char *after)
{
	json_array_append_new(vm->hardware,
			      json_pack("{s:s, s:s, s:s}", "device", device, "before", before, "after", after));
}

static const char *bus_of(const struct hv_machine *m, const struct hv_drive *d)
{
	return d->bus == HV_BUS_SCSI ? hv_adapter_to_str(m->adapter[d->ctrl]) : hv_bus_to_str(d->bus);
}

static void compare_storage(struct trial_vm *vm, const struct hv_machine *m)
{
	char node[PATH_MAX], id[HV_NODE_MAX];

	for (unsigned i = 0; i < HV_MAX_CONTROLLERS; i++)
		if (m->adapter_present[i] && m->adapter[i] == HV_ADAPTER_LSILOGIC)
			add_change(vm, path_format(node, "scsi%u", i), "LSI 53C1030 (mptspi)",
				   "LSI 53C895A (sym53c8xx)");
	for (const struct hv_drive *d = m->drives; d < m->drives + m->n_drives; d++) {
		if (hv_drive_relocation_reason(m, d))
			add_change(vm, d->node, bus_of(m, d), hv_drive_pci_device(m, d, id) ? "SATA" : "IDE");
		else if (d->bus == HV_BUS_NVME)
			add_change(vm, d->node, "VMware's NVMe controller", "QEMU's, with new IDs");
	}
}

static void compare_nics(struct trial_vm *vm, const struct hv_machine *m)
{
	char node[PATH_MAX], name[PATH_MAX];

	for (const struct hv_nic *n = m->nics; n < m->nics + m->n_nics; n++) {
		path_format(node, "ethernet%u", n->index);
		if (m->profile->flags & HV_PROFILE_WINDOWS)
			add_change(vm, node, hv_nic_model_to_str(n->model), "a new adapter with the same MAC address");
		else if (hv_layout_rename_reason(m, n))
			add_change(vm, node, path_format(name, "ens%u", n->slot_name), "another name");
	}
}

static void compare_firmware(struct trial_vm *vm, const struct hv_machine *m)
{
	if (m->firmware == HV_FIRMWARE_EFI)
		add_change(vm, "firmware", "VMware's UEFI", "OVMF, without VMware's variables");
	if (m->tpm)
		add_change(vm, "TPM", "VMware's, with its keys", "a new one");
}

static bool has_error(const struct trial_vm *vm, const char *node)
{
	json_t *check;
	size_t i;

	json_array_foreach(json_object_get(vm->c.result, "checks"), i, check)
		if (js_is(check, "topic", node) && js_is(check, "status", "error"))
			return true;
	return false;
}

static void warn_of_media(struct trial_vm *vm, const struct hv_machine *m)
{
	for (const struct hv_drive *d = m->drives; d < m->drives + m->n_drives; d++)
		if (d->kind == HV_DRIVE_CDROM && d->path && !has_error(vm, d->node))
			vm_finding(&vm->c, VM_VERDICT_WARNING, d->node, "check the screenshot, or eject the image",
				   "has the CD image %s, from which the guest may boot instead of its disk",
				   path_basename(d->path));
}

/* The storage that the VM is tried on is not where it will run. */
static void drop_storage_findings(json_t *checks)
{
	for (size_t i = json_array_size(checks); i-- > 0;)
		if (js_is(json_array_get(checks, i), "topic", "locking"))
			json_array_remove(checks, i);
}

int trial_describe(struct trial_vm *vm, bool has_disks)
{
	MACHINE_AUTO struct hv_machine *m = NULL;
	int r;

	js_arr(vm->c.result, "checks");
	r = vm_check_config(&vm->c, vm->config, has_disks);
	if (r)
		return r;
	drop_storage_findings(json_object_get(vm->c.result, "checks"));
	r = hv_machine_from_dict(vm->config, vm->vmx, vm->c.store, &m, &vm->err);
	if (!r && hv_machine_multi_writer(m))
		r = err_set(&vm->err, ERR_UNSUPPORTED,
			    "%s is a multi-writer disk, which a trial cannot share; try another VM",
			    hv_machine_multi_writer(m)->node);
	if (r == -EOPNOTSUPP)
		vm->refusal = vm->err;
	if (r)
		return r == -EOPNOTSUPP ? 0 : r;
	warn_of_media(vm, m);
	vm->cpus = m->cpus;
	vm->memory_mb = m->memory_mb;
	hv_machine_find_boot_disk(m);
	hv_layout_choose(m);
	json_decref(vm->hardware);
	vm->hardware = json_array();
	compare_firmware(vm, m);
	compare_storage(vm, m);
	compare_nics(vm, m);
	return 0;
}
