/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* hv check: what keeps a VM from starting on this host, and what its guest finds different from ESXi. */
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "vmops/files/disk_check.h"
#include "vmops/files/multi_writer.h"
#include "vmops/hv_disks.h"
#include "vmops/private.h"

#define VMXNET3_SAFE_MTU 3000
#define REMEDY(...) path_format((char[PATH_MAX]){ 0 }, __VA_ARGS__)
#define WORD(text) vm_shell_word((char[PATH_MAX]){ 0 }, text)

struct check {
	struct vm_call *c;
	struct hv_machine *m;
	const struct dict *config;
	const struct vm_host_settings *host;
	bool has_disks; /* false before an import */
	bool arriving;	/* it comes from ESXi, and has not run here */
	const char *vm; /* as a command names it */
};

static void check_settings(const struct check *k)
{
	json_auto_t *seed = json_object();
	struct err err;
	json_t *warning;
	size_t i;

	json_array_foreach(k->m->warnings, i, warning)
		vm_finding(k->c, VM_VERDICT_WARNING, "settings",
			   REMEDY("if the guest depends on this, change the setting with 'hv set %s KEY=VALUE'", k->vm),
			   "%s", json_string_value(warning));
	if (k->m->has_cloud_init && cloud_init_files(k->config, k->m, seed, &err))
		vm_finding(k->c, VM_VERDICT_WARNING, "cloud-init",
			   "correct the key; until then the guest gets no cloud-init data", "%s", err.msg);
	if (vm_check_size(k->m, &err))
		vm_finding(k->c, vm_is_clustered(k->c->env) ? VM_VERDICT_WARNING : VM_VERDICT_ERROR, "memory",
			   "unless you lower it, start the VM on a larger host", "%s", err.msg);
	if (k->m->is_incomplete)
		vm_finding(k->c, VM_VERDICT_ERROR, "state", "wait, or delete the VM", "its import has not finished");
	if (k->m->is_template)
		vm_finding(k->c, VM_VERDICT_OK, "state", NULL, "a template; create VMs from it with 'hv clone %s NAME'",
			   k->vm);
	if (k->m->suspended && !str_ends_nocase(dict_get(k->config, KEY_CHECKPOINT), VMSTATE_SUFFIX))
		vm_finding(k->c, VM_VERDICT_ERROR, "state",
			   REMEDY("resume and shut down the VM on ESXi, or discard its memory with 'hv stop --hard %s'",
				  k->vm),
			   "VMware has suspended the VM");
}

static void check_cpu(const struct check *k)
{
	const unsigned needed = k->m->profile->cpu_level;
	enum hv_accel accel = HV_ACCEL_AUTO;
	char why[ERR_MSG_MAX] = "";
	struct hv_cpu_support cpu;
	const char *model;
	struct err err;

	(void)hv_engine_qemu()->probe(NULL, &accel, why, sizeof(why), NULL);
	if (*why)
		vm_finding(k->c, VM_VERDICT_WARNING, "CPU", "see 'hv host check'",
			   "the VM is emulated, which is slow: %s", why);
	model = dict_get(k->config, "lunette.cpuModel") ?: k->host->cpu_model;
	if (!model)
		model = accel == HV_ACCEL_KVM ? "host" : "max";
	if (hv_cpu_examine(accel, NULL, model, &cpu, &err))
		vm_finding(k->c, VM_VERDICT_ERROR, "CPU", "install the package qemu-system-x86", "%s", err.msg);
	else if (!cpu.level)
		vm_finding(
			k->c, strchr(model, '=') ? VM_VERDICT_WARNING : VM_VERDICT_ERROR, "CPU",
			REMEDY("choose one from 'qemu-system-x86_64 -cpu help' with 'hv set %s lunette.cpuModel=MODEL'",
			       k->vm),
			"QEMU has no CPU model \"%s\"", model);
	else if (cpu.level < needed)
		vm_finding(k->c, VM_VERDICT_ERROR, "CPU",
			   REMEDY("on a host that has a newer model, choose it for the cluster, "
				  "or with 'hv set %s lunette.cpuModel=MODEL'",
				  k->vm),
			   "%s needs x86-64-v%u, but the model %s has only v%u here", k->m->guest_os, needed, model,
			   cpu.level);
	else if (*cpu.missing)
		vm_finding(k->c, VM_VERDICT_WARNING, "CPU",
			   REMEDY("choose an older model with 'hv set %s lunette.cpuModel=MODEL'", k->vm),
			   "this host lacks features of the model %s: %s", model, cpu.missing);
	else
		vm_finding(k->c, VM_VERDICT_OK, "CPU", NULL, "model %s, x86-64-v%u", model, cpu.level);
}

static void check_machine_type(const struct check *k)
{
	const char *type = k->m->layout.machine_type;
	const unsigned newest = *type ? hv_qemu_machine_version() : 0;

	if (newest && hv_machine_type_version(type) > newest)
		vm_finding(k->c, VM_VERDICT_ERROR, "QEMU", HV_MACHINE_TYPE_REMEDY,
			   "this host lacks the machine type %s", type);
}

static void check_sockets(const struct check *k)
{
	const unsigned sockets = k->m->cpus / (k->m->assigned_cores ?: k->m->cores_per_socket);

	if (sockets > 2 && hv_is_windows_desktop(k->m->guest_os))
		vm_finding(k->c, VM_VERDICT_WARNING, "CPU",
			   REMEDY("raise the cores per socket with 'hv set %s --cores %u'", k->vm, k->m->cpus),
			   "the VM has %u sockets, but Windows Pro uses only two", sockets);
}

static void check_affinity(const struct check *k)
{
	struct hv_affinity here;
	struct err why;

	if (hv_affinity_resolve(k->m, &here, &why))
		vm_finding(k->c, VM_VERDICT_WARNING, "affinity",
			   REMEDY("correct it, or remove it with 'hv set %s sched.cpu.affinity= numa.nodeAffinity='",
				  k->vm),
			   "the VM runs without it: %s", why.msg);
	else if (k->arriving && CPU_COUNT(&k->m->affinity.cpus))
		vm_finding(k->c, VM_VERDICT_WARNING, "affinity", "compare sched.cpu.affinity with 'lscpu -e'",
			   "Linux may number the host's CPUs differently from ESXi");
}

static void check_firmware(const struct check *k)
{
	const unsigned needs = k->m->profile->flags;
	const struct hv_machine *m = k->m;
	char path[PATH_MAX];
	struct err err;

	if (hv_firmware_check(m, &err))
		vm_finding(k->c, VM_VERDICT_ERROR, "firmware", "install what is missing", "%s", err.msg);
	if ((needs & HV_PROFILE_SECURE_BOOT && !m->secure_boot) || (needs & HV_PROFILE_TPM && !m->tpm))
		vm_finding(
			k->c, VM_VERDICT_WARNING, "firmware",
			REMEDY("before you install the guest, use 'hv set %s --firmware efi --secure-boot on --tpm on'",
			       k->vm),
			"%s expects UEFI with Secure Boot and a TPM", m->guest_os);
	if (m->tpm && m->from_esxi && access(vm_file(path, m->vmx_path, 0, HV_TPM_SUFFIX), F_OK))
		vm_finding(k->c, VM_VERDICT_WARNING, "TPM",
			   "suspend BitLocker or other TPM-bound encryption on ESXi, and keep the recovery key at hand",
			   "the guest gets a new TPM, without the keys in VMware's");
}

static void check_certificates(const struct check *k)
{
	json_auto_t *missing = json_array();
	char names[PATH_MAX] = "";
	struct err err;
	const int r = hv_secure_boot_missing(k->m->vmx_path, missing, &err);
	json_t *name;
	size_t i;

	json_array_foreach(missing, i, name)
		strcat(strcat(names, i ? ", " : ""), json_string_value(name));
	if (r && r != -ENOENT)
		vm_finding(k->c, VM_VERDICT_WARNING, "Secure Boot", "suspend BitLocker before you replace the file",
			   "cannot check the certificates: %s", err.msg);
	else if (*names)
		vm_finding(k->c, VM_VERDICT_WARNING, "Secure Boot",
			   REMEDY("suspend BitLocker, power the VM off, and run 'hv secure-boot update %s'", k->vm),
			   "newer boot loaders are rejected, because these certificates are missing: %s", names);
}

static void note_filters(void *filtered, const struct snap_extent_info *extent)
{
	*(bool *)filtered |= extent->filtered;
}

static void check_filters(const struct check *k, const struct hv_drive *d)
{
	bool filtered = false;

	if (d->kind == HV_DRIVE_DISK && !snap_disk_read_extents(k->c->store, d->path, note_filters, &filtered, NULL) &&
	    filtered)
		vm_finding(k->c, VM_VERDICT_ERROR, d->node,
			   REMEDY("remove the filters on ESXi, or attach a copy with 'vdisk clone %s COPY.vmdk' "
				  "and 'hv set %s %s.fileName=COPY.vmdk'",
				  WORD(d->path), k->vm, d->node),
			   "has VMware I/O filters, so it cannot be written");
}

static void check_ownership(const struct check *k, const struct hv_drive *d)
{
	struct err err;

	if (d->kind != HV_DRIVE_DISK || d->read_only)
		return;
	if (disk_check_not_original(k->m, d, &err))
		vm_finding(k->c, VM_VERDICT_ERROR, d->node, "name the copy in the VM's own directory", "%s", err.msg);
	else if (disk_check_is_top(k->c->store, d->path, &err))
		vm_finding(k->c, VM_VERDICT_ERROR, d->node, "attach the newest delta disk or a clone instead", "%s",
			   err.msg);
}

static void check_drive(const struct check *k, const struct hv_drive *d)
{
	const char *reason = hv_drive_relocation_reason(k->m, d);
	const bool disk = d->kind == HV_DRIVE_DISK;

	if (!disk && k->has_disks && d->path &&
	    (vm_datastore_require(k->c->env, d->path, NULL) || access(d->path, R_OK)))
		vm_finding(k->c, VM_VERDICT_ERROR, d->node,
			   REMEDY("restore it, or eject it with 'hv set %s --device %s --cdrom none'", k->vm, d->node),
			   "cannot read the CD image %s", d->path);
	if (d->unclean)
		vm_finding(k->c, VM_VERDICT_ERROR, d->node,
			   REMEDY("power it off there; after a crash, try it with 'hv start %s --overlay DIRECTORY', "
				  "or discard the journal with 'vdisk check --repair --allow-unclean %s'",
				  k->vm, WORD(d->path)),
			   "its seSparse journal is pending, because the VM is or was running on ESXi");
	if (d->mode == HV_MODE_INDEP_NONPERSISTENT)
		vm_finding(
			k->c, VM_VERDICT_ERROR, d->node,
			REMEDY("use 'hv set %s %s.mode=persistent', and discard changes with a snapshot or an overlay",
			       k->vm, d->node),
			"the mode independent-nonpersistent is not supported");
	if (disk && k->has_disks && !vm_datastore_require(k->c->env, d->path, NULL) && hv_disks_is_physical(k->m, d))
		vm_finding(k->c, VM_VERDICT_WARNING, d->node,
			   "if the guest needs these, connect it to the LUN by iSCSI itself",
			   HV_DISKS_PHYSICAL_WARNING);
	if (reason)
		vm_finding(k->c, disk ? VM_VERDICT_WARNING : VM_VERDICT_OK, d->node,
			   "before the move, add the drivers ahci and ata_piix to the guest's initramfs; "
			   "in Windows, enable storahci",
			   "is attached to SATA or IDE%s: %s",
			   strcmp(k->m->layout.boot_disk, d->node) == 0 ? ", so the guest boots only with that driver"
									: "",
			   reason);
	if (disk && k->arriving && k->m->disk_uuids && d->bus == HV_BUS_SCSI && !reason)
		vm_finding(k->c, VM_VERDICT_WARNING, d->node,
			   "before the move, use UUID= in /etc/fstab, "
			   "and delete /etc/lvm/devices/system.devices; run 'vgimportdevices -a' afterwards",
			   "keeps its vendor, model and serial number, but QEMU cannot present its WWID 3%s", d->uuid);
	if (disk && k->arriving && d->bus == HV_BUS_NVME)
		vm_finding(k->c, VM_VERDICT_WARNING, d->node,
			   REMEDY("use UUID= in /etc/fstab; to migrate or suspend the VM, "
				  "move the disk with 'hv set %s --disk-bus scsi'",
				  k->vm),
			   "gets a controller of its own and new IDs, and QEMU cannot save its state");
}

void vm_load_running_hardware(const struct vm_env *env, struct hv_machine *m)
{
	json_auto_t *status = vm_supervisor_status(env, m->vmx_path);
	const json_t *options = json_object_get(status, "options");

	if (options)
		(void)hv_hardware_restore(m, json_object_get(options, "hardware"), NULL);
}

static void check_hidden_drives(const struct check *k)
{
	struct hv_machine running = *k->m;

	vm_load_running_hardware(k->c->env, &running);
	for (const struct hv_drive *d = running.drives; d < running.drives + running.n_drives; d++)
		if (hv_drive_is_hidden(&running, d))
			vm_finding(k->c, VM_VERDICT_WARNING, d->node, "power the VM off and on",
				   "is not visible to the guest, because an earlier release has started the VM");
}

static void check_fencing(const struct check *k)
{
	const char *const *dirs = k->c->env->control_dirs;
	struct err err;

	if (vm_fencing_require(dirs, k->m, NULL, &err))
		vm_finding(k->c, VM_VERDICT_ERROR, "locking", "see \"Storage without fencing\" in hv(1)", "%s",
			   err.msg);
	else if (*k->m->single_host && vm_fencing_check(dirs, k->m, &err))
		vm_finding(k->c, VM_VERDICT_WARNING, "locking", "keep all other hosts away from this storage",
			   "the VM has no HA or migration: %s", err.msg);
}

static void check_sharing(const struct check *k, const struct hv_drive *d)
{
	struct err err;

	if (d->multi_writer && multi_writer_check_disk(k->c->env, k->m, d, &err))
		vm_finding(k->c, VM_VERDICT_ERROR, "disks", "do that, or remove the disk from the VM", "%s", err.msg);
}

/* Opening them all finds damage, but fails while the VM runs. */
static void check_drives(const struct check *k)
{
	struct hv_machine *m = k->m;
	struct err err;
	int r = 0;

	for (size_t i = 0; i < m->n_drives && !r; i++)
		r = m->drives[i].kind == HV_DRIVE_DISK ? vm_datastore_require(k->c->env, m->drives[i].path, &err) : 0;
	if (!r && k->has_disks)
		r = hv_machine_open_disks(m, &err);
	if (r && r != -EBUSY)
		vm_finding(k->c, VM_VERDICT_ERROR, "disks",
			   "mount the datastore, or examine the disk with 'vdisk check DISK'", "%s", err.msg);
	else if (k->has_disks)
		check_fencing(k);
	if (!r && !m->suspended)
		hv_machine_find_boot_disk(m);
	for (size_t i = 0; i < m->n_drives && !r && k->has_disks; i++) {
		check_filters(k, &m->drives[i]);
		check_ownership(k, &m->drives[i]);
		check_sharing(k, &m->drives[i]);
	}
	hv_layout_choose(m);
	for (size_t i = 0; i < m->n_drives; i++)
		check_drive(k, &m->drives[i]);
}

/* Without LRO, Linux's driver announces no scatter-gather, and QEMU then uses only one buffer for a frame. */
static void check_jumbo_frames(const struct check *k, const char *topic, const struct vm_link *bridge)
{
	if (bridge && bridge->mtu > VMXNET3_SAFE_MTU)
		vm_finding(
			k->c, VM_VERDICT_WARNING, topic,
			REMEDY("if the guest uses jumbo frames, change the NIC with 'hv set %s %s.virtualDev=virtio'",
			       k->vm, topic),
			"%s has an MTU of %u, but QEMU's vmxnet3 drops jumbo frames if a Linux guest forwards packets "
			"or has a VLAN interface",
			bridge->name, bridge->mtu);
}

static void check_bridge(const struct check *k, const char *topic, const struct hv_nic *n, struct vm_network network)
{
	VM_LINKS_AUTO struct vm_links links;
	struct vm_connection connection;
	struct err err;

	if (vm_links_read(&links, &err) || vm_network_check(&links, &network, &err)) {
		vm_finding(k->c, VM_VERDICT_ERROR, topic, "correct the bridge", "%s", err.msg);
		return;
	}
	connection = vm_network_examine(&links, &network);
	if (connection.reach == VM_REACH_DOWN)
		vm_finding(k->c, VM_VERDICT_WARNING, topic, "repair the network, or use another host", "%s",
			   connection.problem);
	if (n->model == HV_NIC_VMXNET3)
		check_jumbo_frames(k, topic, vm_links_find(&links, network.bridge));
}

static const char *renaming_remedy(const struct check *k, char text[PATH_MAX])
{
	static const char by_mac[] = "match the NIC by its MAC address in the guest";

	if (k->m->layout.features & HV_LAYOUT_PORTS)
		return by_mac;
	if (hv_layout_needs_ide(k->m))
		return path_format(text, "%s, or move the disks with 'hv set %s --disk-bus sata lunette.machineType='",
				   by_mac, k->vm);
	return path_format(text, "if the guest still needs that name, use 'hv set %s lunette.machineType='", k->vm);
}

static void check_nic(const struct check *k, const struct hv_nic *n)
{
	const json_t *network = json_object_get(k->host->networks, n->network);
	const char *reason = hv_layout_rename_reason(k->m, n);
	char topic[HV_NODE_MAX], remedy[PATH_MAX];

	snprintf(topic, sizeof(topic), "ethernet%u", n->index);
	if (!network && strncmp(n->network, "dvportgroup-", strlen("dvportgroup-")) == 0)
		vm_finding(
			k->c, VM_VERDICT_ERROR, topic,
			"apply the site file of its vCenter, which has the name and VLAN, or set the NIC's networkName",
			"this host has no network \"%s\", which is the key of a distributed port group", n->network);
	else if (!network)
		vm_finding(k->c, VM_VERDICT_ERROR, topic,
			   REMEDY("define it with 'hv network add %s --bridge BRIDGE', or choose another network",
				  WORD(n->network)),
			   "this host has no network \"%s\"", n->network);
	else if (js_string(network, "bridge"))
		check_bridge(k, topic, n, vm_network_of(network));
	if (k->arriving && k->m->profile->flags & HV_PROFILE_WINDOWS)
		vm_finding(k->c, VM_VERDICT_WARNING, topic,
			   "note its static address before the move, and enter it again afterwards",
			   "Windows finds a new adapter with the same MAC address");
	else if (reason)
		vm_finding(k->c, VM_VERDICT_WARNING, topic, renaming_remedy(k, remedy),
			   "is not called ens%u in Linux: %s", n->slot_name, reason);
	else if (n->slot_name && k->m->layout.features & HV_LAYOUT_PORTS)
		vm_finding(k->c, VM_VERDICT_OK, topic, NULL, "keeps its MAC address and the name ens%u", n->slot_name);
}

static void check_order(const struct check *k)
{
	struct hv_layout sorted;

	if (k->m->from_esxi && k->m->layout.order == HV_ORDER_UNSET && hv_layout_sort(k->m, &sorted))
		vm_finding(k->c, VM_VERDICT_WARNING, "device order",
			   REMEDY("power the VM off; if the guest mixes up NICs or disks, "
				  "use 'hv set %s lunette.pciOrder=esxi', "
				  "otherwise 'hv set %s lunette.pciOrder=keep'",
				  k->vm, k->vm),
			   "NICs or storage controllers keep the order of the first start here, which is not ESXi's");
}

int vm_check_config(struct vm_call *c, const struct dict *config, bool has_disks)
{
	MACHINE_AUTO struct hv_machine *m = NULL;
	CODEC_AUTO struct vm_host_settings host = { 0 };
	char vm[PATH_MAX] = "VM";
	struct check k;
	int r = vm_host_settings_read(c->env, &host, c->err);

	js_str(c->result, "vmx", c->vmx);
	if (r)
		return r;
	if (has_disks)
		vm_shell_target(vm, c);
	if (hv_machine_from_dict(config, c->vmx, c->store, &m, c->err)) {
		vm_finding(c, VM_VERDICT_ERROR, "settings",
			   REMEDY("correct the setting with 'hv set %s KEY=VALUE', or on ESXi", vm), "%s", c->err->msg);
		return 0;
	}
	k = (struct check){ c, m, config, &host, has_disks, m->from_esxi && !*m->layout.machine_type, vm };
	check_settings(&k);
	check_cpu(&k);
	check_machine_type(&k);
	check_sockets(&k);
	check_affinity(&k);
	check_drives(&k);
	if (has_disks)
		check_hidden_drives(&k);
	/* An error would refuse the import, after which the adapter can still be changed. */
	vm_check_boot_adapter(c, m, k.arriving && has_disks ? VM_VERDICT_ERROR : VM_VERDICT_WARNING);
	check_order(&k);
	check_firmware(&k);
	if (has_disks && m->secure_boot)
		check_certificates(&k);
	for (size_t i = 0; i < m->n_nics; i++)
		check_nic(&k, &m->nics[i]);
	vm_check_tools(c, m, vm);
	return 0;
}

static int op_check(struct vm_call *c)
{
	DICT_AUTO struct dict *config = NULL;
	const int r = hv_dict_read(c->vmx, &config, c->err);

	return r ? r : vm_check_config(c, config, true);
}

static const struct vm_op operations[] = {
	{ .name = "check",
	  .summary = "report what keeps a VM from starting, and what differs from ESXi",
	  .args = VM_ARGS(VM_TARGET),
	  .flags = VM_OP_STANDALONE | VM_OP_API | VM_OP_CONFINED | VM_OP_UNHURRIED,
	  .run = op_check },
};
VM_REGISTER(operations)
