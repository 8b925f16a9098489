/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Chooses the virtual hardware of a run, and converts it to and from its record. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/log.h"
#include "hv-core/machine.h"

#define MAX_MB (16u << 20)
#define MEMORY_GROWTH 16u
#define MIN_ROOM_MB 4096u
#define SMALL_MAX_MB (512u << 10)	/* fits the 40 address bits of a named CPU model */
#define OTHER_ADDRESSES_MB (128u << 10) /* for 64-bit PCI windows and the alignment of DIMMs */
#define MIN_MAX_CPUS 8u

#define MEMBER(name, max) { #name, offsetof(struct hv_hardware, name), max }
static const struct member {
	const char *name;
	size_t offset;
	uint64_t max;
} members[] = {
	MEMBER(version, HV_HARDWARE_VERSION),
	MEMBER(vmware, 1),
	MEMBER(pvscsi_units, HV_PVSCSI_ALL_UNITS),
	MEMBER(windows_clock, 1),
	MEMBER(hyperv, 1),
	MEMBER(nested, HV_NESTED_SVM),
	MEMBER(cpus, HV_MAX_CPUS),
	MEMBER(max_cpus, HV_MAX_CPUS),
	MEMBER(numa_nodes, HV_MAX_NODES),
	MEMBER(base_mb, MAX_MB),
	MEMBER(max_mb, MAX_MB),
	MEMBER(disk_queues, HV_VHOST_QUEUES_MAX),
	MEMBER(net_queues, HV_NET_QUEUES_MAX),
	MEMBER(page_reporting, 1),
	MEMBER(floppies, (1u << HV_MAX_FLOPPIES) - 1),
	MEMBER(seed, HV_SEED_PVSCSI + HV_MAX_CONTROLLERS - 1),
};

unsigned hv_hardware_dimms(const struct hv_hardware *h)
{
	unsigned n = 0;

	while (n < HV_MAX_DIMMS && h->dimm_mb[n])
		n++;
	return n;
}

uint64_t hv_hardware_memory_mb(const struct hv_hardware *h)
{
	uint64_t mb = h->base_mb;

	for (unsigned i = 0; i < HV_MAX_DIMMS; i++)
		mb += h->dimm_mb[i];
	return mb;
}

unsigned hv_vhost_queues(const struct hv_machine *m)
{
	return (unsigned)(m->hardware.disk_queues ?: min_u64(m->cpus, HV_VHOST_QUEUES_MAX));
}

bool hv_drive_is_limited(const struct hv_machine *m, const struct hv_drive *d)
{
	return m->hardware.disk_queues && (d->iops_limit || d->bps_limit);
}

/* Each socket takes a power of two of the 255 APIC IDs. */
static uint64_t most_cpus(const struct hv_machine *m)
{
	const uint64_t usual = max_u64(max_u64(MIN_MAX_CPUS, 2ull * m->cpus), (uint64_t)sysconf(_SC_NPROCESSORS_ONLN));
	unsigned ids = 1;

	while (ids < m->cores_per_socket)
		ids *= 2;
	return max_u64(m->cpus,
		       min_u64((m->max_cpus ?: usual) / m->cores_per_socket, HV_MAX_CPUS / ids) * m->cores_per_socket);
}

static unsigned host_address_bits(void)
{
	FILE *cpuinfo = fopen("/proc/cpuinfo", "re");
	unsigned bits = 40;
	char line[256];

	if (!cpuinfo)
		return bits;
	while (fgets(line, sizeof(line), cpuinfo))
		if (sscanf(line, "address sizes : %u", &bits) == 1)
			break;
	fclose(cpuinfo);
	return bits;
}

/* Returns 0 if no memory can be added. */
static uint64_t most_memory(uint64_t mb)
{
	const uint64_t wanted = max_u64(min_u64(max_u64(MEMORY_GROWTH * mb, mb + MIN_ROOM_MB), SMALL_MAX_MB), 2 * mb);
	const unsigned bits = host_address_bits();
	const uint64_t addresses_mb = 1ull << bits >> 20;
	const uint64_t usable_mb = addresses_mb - min_u64(OTHER_ADDRESSES_MB, addresses_mb / 8 * 7);

	if (usable_mb > mb)
		return min_u64(wanted, usable_mb);
	log_warn("hv", "mem.hotadd is not applied: this host's CPU has only %u address bits", bits);
	return 0;
}

/* The guest has the driver of its boot disk's adapter from the start. */
static uint64_t seed_place(const struct hv_machine *m)
{
	const struct hv_drive *d = hv_machine_drive(m, m->layout.boot_disk);

	if (d && d->bus == HV_BUS_SCSI && m->adapter[d->ctrl] == HV_ADAPTER_PVSCSI &&
	    (m->firmware == HV_FIRMWARE_BIOS || m->layout.features & HV_LAYOUT_PVSCSI_BOOT))
		return HV_SEED_PVSCSI + d->ctrl;
	if (!m->has_cloud_init) /* guests look for an OVF environment only on CDs */
		return HV_SEED_ATA;
	return d && (d->bus == HV_BUS_VIRTIO || d->bus == HV_BUS_NVME) ? HV_SEED_VIRTIO : HV_SEED_ATA;
}

static bool has_high_pvscsi_units(const struct hv_machine *m)
{
	for (const struct hv_drive *d = m->drives; d < m->drives + m->n_drives; d++)
		if (d->bus == HV_BUS_SCSI && m->adapter[d->ctrl] == HV_ADAPTER_PVSCSI && d->unit >= HV_PVSCSI_UNITS)
			return true;
	return false;
}

static uint64_t choose_nesting(const struct hv_machine *m, enum hv_accel accel)
{
	if (accel == HV_ACCEL_KVM)
		return !m->nested			       ? HV_NESTED_OFF
		       : access("/sys/module/kvm_intel", F_OK) ? HV_NESTED_SVM
							       : HV_NESTED_VMX;
	if (m->nested)
		log_warn("hv", "vhv.enable is not applied: it needs KVM");
	return HV_NESTED_AS_MODEL;
}

/* The Tools for Windows accept Hyper-V's signature, and a new SMBIOS vendor could void an activation. */
static bool poses_as_vmware(const struct hv_machine *m, unsigned flags)
{
	return m->tools && flags & HV_HARDWARE_VMPORT && !(m->profile->flags & HV_PROFILE_WINDOWS);
}

void hv_hardware_choose(struct hv_machine *m, enum hv_accel accel, unsigned flags)
{
	struct hv_hardware *h = &m->hardware;

	*h = (struct hv_hardware){ .version = 1, .pvscsi_units = HV_PVSCSI_UNITS };
	m->cores_per_socket = m->assigned_cores ?: m->cores_per_socket;
	h->windows_clock = !!(m->profile->flags & HV_PROFILE_WINDOWS);
	h->hyperv = m->profile->flags & HV_PROFILE_HYPERV && accel == HV_ACCEL_KVM;
	h->nested = choose_nesting(m, accel);
	h->cpus = m->cpus;
	h->base_mb = m->memory_mb;
	for (unsigned i = 0; i < HV_MAX_FLOPPIES; i++)
		h->floppies |= (uint64_t)(m->floppies[i] != NULL) << i;
	if (!(flags & HV_HARDWARE_MANAGED))
		return;
	h->max_cpus = m->cpu_hot_add ? most_cpus(m) : 0;
	h->max_mb = m->memory_hot_add ? most_memory(m->memory_mb) : 0;
	h->disk_queues = min_u64(m->cpus, HV_VHOST_QUEUES_MAX);
	h->net_queues = min_u64(m->cpus, HV_NET_QUEUES_MAX);
	h->page_reporting = m->memory.reservation < m->memory_mb;
	h->seed = m->has_cloud_init || m->has_ovf_image ? seed_place(m) : HV_SEED_NONE;
	h->vmware = poses_as_vmware(m, flags);
	h->numa_nodes = flags & HV_HARDWARE_NUMA ? hv_numa_choose(m) : 0;
	hv_hardware_set_version(m);
}

void hv_hardware_set_version(struct hv_machine *m)
{
	struct hv_hardware *h = &m->hardware;

	if (h->numa_nodes)
		h->version = 4;
	else if (h->pvscsi_units == HV_PVSCSI_UNITS && has_high_pvscsi_units(m))
		h->version = 3;
	else if (h->vmware)
		h->version = 2;
}

/* In the .vmx rather than the record, so that the guest keeps its topology after a power-off. */
void hv_hardware_save_cores(const struct hv_machine *m, json_t *settings)
{
	if (m->assigned_cores == m->cores_per_socket)
		json_object_set_new(settings, "cpuid.coresPerSocket", json_sprintf("%u", m->cores_per_socket));
}

json_t *hv_hardware_to_json(const struct hv_hardware *h)
{
	json_t *record = h->version ? json_pack("{s:[]}", "dimm_mb") : NULL;
	uint64_t value;

	for (const struct member *k = members; record && k < members + ARRAY_LEN(members); k++) {
		memcpy(&value, (const char *)h + k->offset, sizeof(value));
		json_object_set_new(record, k->name, json_integer((json_int_t)value));
	}
	for (unsigned i = 0; i < hv_hardware_dimms(h); i++)
		json_array_append_new(json_object_get(record, "dimm_mb"), json_integer((json_int_t)h->dimm_mb[i]));
	return record;
}

int hv_hardware_restore(struct hv_machine *m, const json_t *record, struct err *err)
{
	const json_t *dimms = json_object_get(record, "dimm_mb");
	bool valid = json_array_size(dimms) <= HV_MAX_DIMMS;
	struct hv_hardware *h = &m->hardware;

	for (const struct member *k = members; k < members + ARRAY_LEN(members); k++) {
		const uint64_t value = (uint64_t)json_integer_value(json_object_get(record, k->name));

		valid &= value <= k->max;
		memcpy((char *)h + k->offset, &value, sizeof(value));
	}
	for (unsigned i = 0; i < HV_MAX_DIMMS; i++) {
		h->dimm_mb[i] = (uint64_t)json_integer_value(json_array_get(dimms, i));
		valid &= h->dimm_mb[i] <= MAX_MB;
	}
	valid &= hv_numa_is_valid(h);
	if (h->pvscsi_units != HV_PVSCSI_UNITS)
		h->pvscsi_units = HV_PVSCSI_ALL_UNITS;
	/* The release that started the VM has ignored them. */
	if (!h->version)
		m->layout.features = 0;
	return valid ? 0
		     : err_set(err, ERR_UNSUPPORTED,
			       "the VM's virtual hardware is that of a later release; update this host");
}
