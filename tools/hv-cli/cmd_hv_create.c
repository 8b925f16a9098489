/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include <stdio.h>
#include <string.h>

#include "tools/hv-cli/hv.h"

#define MAX_DISKS 15u

enum { CDROM = HV_FIRST_OPTION, FIRMWARE, SECURE_BOOT, TPM, DISK_BUS, NIC, NIC_MODEL, REGISTER, FOLDER, POOL, HOSTNAME,
       SSH_KEY, IP, GATEWAY, DNS, USER_DATA, ADD_PROPERTY, PROPERTY, PROPERTY_FILE };

static const struct cli_opt opts[] = {
	{ 'd', "dir", "DATASTORE", "datastore or directory in which the VM's directory is created (required)" },
	{ 'i', "system-image", "FILE", "create the first disk from a raw, qcow2, VMDK, VDI or VHD image" },
	{ 'D', "disk", "SIZE[:thin]", "add an empty disk, such as 20G:thin; may be repeated" },
	{ 'm', "memory", "MB", "memory, in MB or as a size such as 4G (default: 256)" },
	{ 'c', "cpus", "N", "virtual CPUs (default: 1)" },
	{ 'a', "adapter", "MODEL", "SCSI adapter: pvscsi (default), lsisas1068, lsilogic or buslogic" },
	{ DISK_BUS, "disk-bus", "BUS", "scsi (default), virtio, sata, ide or nvme" },
	{ 'g', "guest-os", "TYPE", "guestOS of the .vmx (default: otherlinux-64)" },
	{ 'n', "network", NULL, "add a NIC on the network \"VM Network\"" },
	{ NIC, "add-nic", "NETWORK", "add a NIC on this network" },
	{ NIC_MODEL, "nic-model", "MODEL", "vmxnet3 (default), virtio, e1000, e1000e or vlance" },
	{ CDROM, "cdrom", "ISO", "add a CD drive with this image, or none for an empty drive" },
	{ FIRMWARE, "firmware", "bios|efi", "firmware (default: bios, unless the guest OS needs efi)" },
	{ SECURE_BOOT, "secure-boot", NULL, "UEFI with Secure Boot" },
	{ TPM, "tpm", NULL, "add a TPM 2.0" },
	{ HOSTNAME, "hostname", "NAME", "cloud-init: the guest's host name" },
	{ SSH_KEY, "ssh-key", "FILE", "cloud-init: public SSH keys for the default user" },
	{ IP, "ip", "ADDRESS/PREFIX", "cloud-init: the address of the first NIC, or dhcp" },
	{ GATEWAY, "gateway", "IP", "cloud-init: the default gateway" },
	{ DNS, "dns", "IP,...", "cloud-init: name servers" },
	{ USER_DATA, "user-data", "FILE", "cloud-init: user data, such as a #cloud-config file" },
	{ ADD_PROPERTY, "add-property", "KEY=TYPE", "define an OVF property: string, password, int, real, boolean or ip" },
	{ PROPERTY, "property", "KEY=VALUE", "set an OVF property; can be repeated" },
	{ PROPERTY_FILE, "property-file", "FILE", "the same for each line of FILE; use it for passwords" },
	{ REGISTER, "register", NULL, "register the VM under its name" },
	{ FOLDER, "folder", "FOLDER", "register it in this VM folder (default: the top level)" },
	{ POOL, "pool", "POOL", "register it in this resource pool (default: the top level)" },
	{ 0 },
};

static int put_disks(struct cli *c, json_t *args)
{
	const char *given[MAX_DISKS + 1];
	const size_t n = cli_values(c, 'D', given, ARRAY_LEN(given));
	json_t *disks = js_arr(args, "disks");
	char size[PATH_MAX];
	uint64_t bytes;

	if (n > MAX_DISKS)
		return hv_usage_error("more than %u disks", MAX_DISKS);
	for (size_t i = 0; i < n; i++) {
		const char *colon = strchrnul(given[i], ':');

		if (*colon && strcmp(colon, ":thin") != 0)
			return hv_usage_error("--disk %s: only thin can follow the size", given[i]);
		if (cli_parse_size(path_format(size, "%.*s", (int)(colon - given[i]), given[i]), &bytes) || !bytes || bytes % MIB)
			return hv_usage_error("--disk %s: expected a size such as 20G that is a multiple of 1 MiB", size);
		json_array_append_new(disks, json_pack("{s:I, s:b}", "bytes", (json_int_t)bytes, "thin", *colon));
	}
	return EXIT_OK;
}

static int check_values(struct cli *c, const json_t *args)
{
	const uint64_t memory = js_number(args, "memory"), cpus = js_number(args, "cpus");
	enum hv_adapter adapter;

	if (!cli_has(c, 'd'))
		return hv_usage_error("create needs --dir DATASTORE");
	if (cli_has(c, 'm') && (!memory || memory > 6u << 20 || memory % 4))
		return hv_usage_error("--memory %s: expected a multiple of 4 MB", c->value['m']);
	if (cli_has(c, 'c') && (!cpus || cpus > HV_MAX_CPUS))
		return hv_usage_error("--cpus %s: expected 1 to %u", c->value['c'], HV_MAX_CPUS);
	if (cli_has(c, 'a') && hv_adapter_parse(c->value['a'], &adapter))
		return hv_usage_error("--adapter %s: no such adapter", c->value['a']);
	return EXIT_OK;
}

/* The options that "create" lacks are those of hv set. */
static int put_hardware(struct cli *c, json_t *args)
{
	json_t *set = js_obj(args, "set");
	int r;

	if (cli_has(c, SECURE_BOOT))
		js_str(set, "firmware", "efi");
	if (cli_has(c, CDROM))          /* the USB tablet, for graphical installers */
		js_str(js_obj(set, "settings"), "usb_xhci.present", "TRUE");
	r = hv_put_options(c, vm_op_named("set"), set);
	json_object_del(set, "memory");
	json_object_del(set, "cpus");
	return r;
}

static int run(struct cli *c)
{
	json_auto_t *args = json_object(), *result = NULL;
	const struct vm_op *op = vm_op_named("create");
	int r = hv_put_options(c, op, args) ?: hv_put_operands(c, op, args);
	char vmx[PATH_MAX];

	r = r ?: check_values(c, args) ?: put_disks(c, args) ?: put_hardware(c, args);
	if (!r)
		r = hv_call(c, "create", json_incref(args), &result);
	if (r)
		return r;
	if (*js_string(args, "dir") == '/')     /* as it was given */
		path_format(vmx, "%s/%s/%s.vmx", c->value['d'], c->args[0], c->args[0]);
	else
		path_format(vmx, "%s", js_string(result, "vmx"));
	json_object_set_new(result, "vmx", js_utf8(vmx));
	js_u64(result, "schema", 1);
	if (c->json)
		json_dumpf(result, stdout, JSON_COMPACT);
	puts(c->json ? "" : vmx);
	return EXIT_OK;
}

const struct hv_command hv_create_commands[] = {
	{ .verb = { "create", "NAME", "create a VM and print the path of its .vmx", opts, 1, 1, run } },
	{ .verb.name = NULL },
};
