/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Machines: their files (.vmx), the model made of them, and engines
 * that run the model.  Nothing here knows what filesystem the files lie on.
 *
 * Threads: no function keeps global state; one object must not be used from two threads at once.
 */
#ifndef LUNETTE_HV_CORE_H
#define LUNETTE_HV_CORE_H

#include <jansson.h>
#include <limits.h>
#include <sched.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/dict.h"
#include "common/err.h"
#include "common/progress.h"
#include "hv-core/blkio_preload.h"
#include "hv-core/setting_table.h"
#include "hv-core/util.h"
#include "virtio/virtio.h"

struct snap_store;                      /* snapshot/snapshot.h */

/* ---- Dictionary files (.vmx, .vmsd): common/dict.h ------------------------------------------- */

int hv_dict_read(const char *path, struct dict **out, struct err *err);
/* Only that key changes, whoever replaces the file at the same time (a disk that gets another name, say).  A temporary file
 * beside it, flushed, takes its place and mode.  On return the change is on stable storage. */
int hv_dict_set(const char *path, const char *key, const char *value, struct err *err);

/* ---- The model of a machine ---------------------------------------------------------------- */

#define HV_MAX_CONTROLLERS 4u
#define HV_MAX_DRIVES 128u
#define HV_MAX_NICS 10u
#define HV_MAX_SERIALS 4u
#define HV_MAX_FLOPPIES 2u
#define HV_MAX_CPUS 255u
#define HV_PCI_SLOTS 32u
#define HV_FIRST_SLOT 3u
#define HV_FIRST_PORT 16u       /* with HV_LAYOUT_PORTS, the slots from here on are PCI Express ports */
#define HV_NET_QUEUES_MAX 8u
#define HV_MAX_DIMMS 16u
#define HV_MAX_NODES 4u
#define HV_NODE_MAX 24          /* "scsi0:0" and similar names, with the NUL */

enum hv_bus { HV_BUS_SCSI, HV_BUS_SATA, HV_BUS_IDE, HV_BUS_NVME, HV_BUS_VIRTIO };
enum hv_adapter { HV_ADAPTER_BUSLOGIC, HV_ADAPTER_LSILOGIC, HV_ADAPTER_LSISAS1068,
		  HV_ADAPTER_PVSCSI };
enum hv_drive_kind { HV_DRIVE_DISK, HV_DRIVE_CDROM };
enum hv_disk_mode { HV_MODE_PERSISTENT, HV_MODE_INDEP_PERSISTENT, HV_MODE_INDEP_NONPERSISTENT };
enum hv_nic_model { HV_NIC_VLANCE, HV_NIC_E1000, HV_NIC_E1000E, HV_NIC_VMXNET3, HV_NIC_VIRTIO };
enum hv_firmware { HV_FIRMWARE_BIOS, HV_FIRMWARE_EFI };
enum hv_serial_kind { HV_SERIAL_NONE, HV_SERIAL_STDIO, HV_SERIAL_FILE, HV_SERIAL_SOCKET,
		      HV_SERIAL_TCP_SERVER, HV_SERIAL_TCP_CLIENT, HV_SERIAL_FD, HV_SERIAL_DISCONNECTED };

const char *hv_bus_to_str(enum hv_bus bus);                     /* "scsi" */
const char *hv_adapter_to_str(enum hv_adapter adapter);         /* "pvscsi" */
int hv_adapter_parse(const char *text, enum hv_adapter *out);   /* 0, -EINVAL */
const char *hv_disk_mode_to_str(enum hv_disk_mode mode);
const char *hv_nic_model_to_str(enum hv_nic_model model);
int hv_nic_model_parse(const char *text, enum hv_nic_model *out);       /* 0, -EINVAL */

bool hv_parse_mac(const char *text, uint8_t mac[6]);

/* A set of MAC addresses is an object whose keys are those, in lower case, or HV_ANY_MAC. */
#define HV_ANY_MAC "any"
#define HV_MAC_TEXT 18
#define HV_MACS_SYNTAX "any, none or a list of MAC addresses"
/* Of a NIC.  The supervisors of 0.4.0 store a key of this form while the VM runs. */
#define HV_KEY_ALLOWED_MACS ".allowGuestMACs"
char *hv_format_mac(const uint8_t mac[6], char text[HV_MAC_TEXT]);
/* Adds the addresses of @text (may be NULL) to @set.  Returns false unless it has HV_MACS_SYNTAX. */
bool hv_macs_add(json_t *set, const char *text);
bool hv_macs_have(const json_t *set, const char *mac);
/* Returns the set as a sorted list, or NULL if it is empty. */
json_t *hv_macs_text(const json_t *set);

/* A disk or a CD drive.  Strings belong to the machine. */
struct hv_drive {
	enum hv_drive_kind kind;
	enum hv_bus bus;
	unsigned ctrl, unit;
	enum hv_disk_mode mode;
	bool multi_writer;      /* other VMs may write to the disk too */
	char *file;             /* as the .vmx has it; NULL: empty CD drive */
	char *path;             /* resolved against the .vmx's directory; NULL as above, or: not connected */
	/* from the descriptor, by hv_machine_open_disks() */
	char *extent_path;      /* all of it lies in this file as it is; NULL: it has to be served */
	uint32_t sector_bytes;  /* of a disk: 4096, or else 512 */
	uint64_t capacity_bytes;
	bool read_only;
	char uuid[33];          /* ddb.uuid as hex digits; empty: none */
	int vhost_fd;           /* a connected socket at which it is served (vhost-user), not the machine's; 0: there is none */
	int blkio_fd;           /* likewise, for QEMU's libblkio driver; not for a virtio disk */
	int nbd_fd;             /* likewise, over NBD; 0 as well: it's opened as a file */
	char node[HV_NODE_MAX]; /* "scsi0:0" */
	uint64_t iops_limit, bps_limit; /* 0: none */
	unsigned shares;                /* of the I/O budget; 0: normal */
	unsigned pci_rank;      /* sorts by the place of its controller on ESXi; 0: unknown */
	bool unclean;                   /* snap_disk_is_unclean() */
};

struct hv_nic {
	unsigned index;
	enum hv_nic_model model;
	uint8_t mac[6];         /* all zero: not given */
	bool connected;
	char *network;          /* networkName; may be empty */
	char *allowed_macs;     /* from which it may send besides the VM's own; may be NULL */
	unsigned slot_name;     /* on ESXi: 192 for ens192; 0: unknown */
	unsigned pci_rank;      /* sorts by its place on ESXi; 0: unknown */
	/* One for each queue.  Set and owned by the caller; 0: QEMU's user network, no vhost-net. */
	int tap_fd[HV_NET_QUEUES_MAX], vhost_fd[HV_NET_QUEUES_MAX];
	int nat_fd[2];          /* likewise: a datagram socket pair from the NIC to the user network; 0: none */
};

struct hv_serial {
	enum hv_serial_kind kind;
	char *target;           /* path, or HOST:PORT; NULL for NONE and STDIO */
	bool telnet;            /* TCP only */
	int fd;                 /* FD only: a connected socket, owned by the caller */
};

/* From the sched.cpu.* (MHz) and sched.mem.* (MB) keys.  0: not set. */
struct hv_allocation {
	uint64_t shares, reservation, limit;
};

/* CPUs and NUMA nodes of the host.  An empty set: any. */
struct hv_affinity {
	cpu_set_t cpus, nodes;
};

/* A VNC server on TCP. */
struct hv_vnc {
	unsigned port;          /* 0: none */
	char address[48], password[9], keymap[8];
};

/* What a guest operating system needs. */
struct hv_profile {
	const char *pattern;    /* of guestOS */
	unsigned flags;
	unsigned cpu_level;     /* 2 for x86-64-v2 */
};
enum {
	HV_PROFILE_WINDOWS = 1u << 0,           /* the clock is in local time, and catches up on lost ticks */
	HV_PROFILE_HYPERV = 1u << 1,            /* Hyper-V enlightenments, and no HPET */
	HV_PROFILE_EFI = 1u << 2,
	HV_PROFILE_SECURE_BOOT = 1u << 3,
	HV_PROFILE_TPM = 1u << 4,
	HV_PROFILE_GENID = 1u << 5,             /* the guest uses a generation ID */
};
/* Never NULL. */
const struct hv_profile *hv_profile_find(const char *guest_os);
/* Such a guest uses two CPU sockets at most. */
bool hv_is_windows_desktop(const char *guest_os);

/* Chosen at a VM's first start, and kept from then on. */
enum {
	HV_LAYOUT_PORTS = 1u << 0,              /* q35 with PCI Express ports, whose numbers name the NICs */
	HV_LAYOUT_DISK_IDS = 1u << 1,           /* SCSI disks have VMware's vendor and product */
	HV_LAYOUT_PVSCSI_BOOT = 1u << 2,        /* pvscsi adapters have a UEFI driver */
	HV_LAYOUT_MPTSAS_BOOT = 1u << 3,        /* lsisas1068 adapters have one */
};

#define HV_KEY_PCI_ORDER "lunette.pciOrder"
enum hv_pci_order {
	HV_ORDER_UNSET,                         /* devices stay in their slots */
	HV_ORDER_KEEP,                          /* the same, by the user's choice */
	HV_ORDER_ESXI,                          /* each power-on sorts them */
	HV_ORDER_ARRIVING,                      /* the same, for the first start of a VM from ESXi */
};

#define HV_MACHINE_TYPE_MAX 48

/* Choices that must stay the same for a VM to resume or migrate.  Empty members are chosen at the start. */
struct hv_layout {
	char machine_type[HV_MACHINE_TYPE_MAX]; /* "pc-i440fx-7.2" */
	char boot_disk[HV_NODE_MAX];
	char slot[HV_PCI_SLOTS][HV_NODE_MAX];   /* the device in each PCI slot */
	unsigned features;
	enum hv_pci_order order;
	unsigned port_name[HV_PCI_SLOTS];       /* the physical slot number of a port; 0: its index */
};

enum { HV_NESTED_AS_MODEL, HV_NESTED_OFF, HV_NESTED_VMX, HV_NESTED_SVM };
enum { HV_SEED_NONE, HV_SEED_ATA, HV_SEED_VIRTIO, HV_SEED_PVSCSI /* plus the controller's number */ };

/* The virtual hardware of one run, which is chosen at power-on and travels with the VM's memory.  The version is 0
 * for a VM that a release without this record has started.  doc/format/vm-state.md describes them. */
struct hv_hardware {
	uint64_t version;
	uint64_t windows_clock, hyperv, nested;
	uint64_t cpus, max_cpus;
	uint64_t base_mb, max_mb, dimm_mb[HV_MAX_DIMMS];
	uint64_t disk_queues, net_queues;
	uint64_t page_reporting, seed;
	uint64_t floppies;                      /* a bit for each drive */
	uint64_t vmware;                        /* CPUID and SMBIOS name VMware, so that its Tools start */
	uint64_t pvscsi_units;                  /* 16, or 64 if an earlier release has started the VM; 0: as 16 */
	uint64_t numa_nodes;                    /* 0: the guest sees none */
};
#define HV_HARDWARE_VERSION 4u
/* QEMU fails PVSCSI_CMD_CONFIG, so a driver scans only this many of the adapter's units. */
#define HV_PVSCSI_UNITS 16u
#define HV_PVSCSI_ALL_UNITS 64u

struct hv_machine {
	char *name;                             /* displayName, else the file's */
	char *vmx_path, *dir;
	struct snap_store *store;               /* where its files are; the caller's; NULL: as for hv_machine_load() */
	char *guest_os;                         /* may be empty */
	uint64_t memory_mb;
	unsigned cpus, cores_per_socket;
	unsigned assigned_cores;                /* what a power-on sets cores_per_socket to and saves; 0: nothing */
	enum hv_firmware firmware;
	bool has_uuid, disk_uuids, clean_shutdown, suspended, vga;
	uint8_t uuid[16];
	bool adapter_present[HV_MAX_CONTROLLERS];       /* SCSI */
	enum hv_adapter adapter[HV_MAX_CONTROLLERS];
	unsigned adapter_pci_rank[HV_MAX_CONTROLLERS];
	struct hv_drive *drives;                /* by bus, controller, unit */
	size_t n_drives;
	struct hv_nic nics[HV_MAX_NICS];
	size_t n_nics;
	struct hv_serial serials[HV_MAX_SERIALS];       /* by port; kind NONE: absent */
	char *floppies[HV_MAX_FLOPPIES];        /* the images of connected drives, or NULL */
	uint64_t boot_delay_ms, boot_retry_ms;  /* 0: none */
	unsigned hw_version;
	bool is_template, secure_boot, tpm, usb, has_genid;
	bool wants_genid;                       /* from the next power-on */
	uint64_t genid[2];
	int64_t rtc_offset_s;
	bool has_rtc_offset;
	const struct hv_profile *profile;
	bool from_esxi;                         /* VMware has assigned PCI slots */
	bool cpu_hot_add, memory_hot_add, nested, has_cloud_init, has_ovf_image;
	unsigned max_cpus;                      /* for hot add; 0: automatic */
	bool tools;                             /* VMware Tools are answered */
	bool syncs_clock;                       /* the guest's clock is set every minute */
	char single_host[65];                   /* SNAP_KEY_SINGLE_HOST; empty: not set */
	bool is_incomplete;                     /* its disks are still being imported */
	bool keeps_clock;                       /* the guest's clock is not set after a pause */
	char *boot_order, *hdd_order;           /* comma-separated; may be empty */
	struct hv_vnc vnc;
	struct hv_allocation cpu, memory;
	struct hv_affinity affinity;
	unsigned numa_min_cpus;                 /* a VM with fewer gets no NUMA nodes */
	uint64_t balloon_mb;                    /* memory that the balloon leaves to the guest; 0: all */
	struct hv_layout layout;
	char last_boot_disk[HV_NODE_MAX];       /* of the previous run */
	struct hv_hardware hardware;
	json_t *warnings;                       /* strings: settings that are not applied as written */
	json_t *rejected;                       /* by key: why its value is not applied */
	json_t *efi_loaders;                    /* strings, by hv_machine_find_boot_disk() */
};

/* Read @vmx_path and make the model; the disks' descriptors aren't opened.  @s, of this machine's files, finds what is called as
 * on ESX, "/vmfs/volumes/NAME/...", wherever that volume is mounted, and lives as long as the model; NULL: there is nothing to be
 * found but what is called so here, too. */
int hv_machine_load(const char *vmx_path, struct snap_store *s, struct hv_machine **out, struct err *err);
/* The same from a dictionary in memory; @vmx_path is used for names only. */
int hv_machine_from_dict(const struct dict *d, const char *vmx_path, struct snap_store *s, struct hv_machine **out,
			 struct err *err);
/* Open every disk with all that is below it, look, and close it.  -EUCLEAN, -EOPNOTSUPP, errno of open. */
int hv_machine_open_disks(struct hv_machine *m, struct err *err);
/* Of those, capacity_bytes only, as the descriptor says: also while the disks are in use. */
int hv_machine_measure_disks(struct hv_machine *m, struct err *err);
/* The first multi-writer disk, or NULL. */
const struct hv_drive *hv_machine_multi_writer(const struct hv_machine *m);
/* Fails if an earlier drive of @m has the same disk. */
int hv_drive_check_distinct(const struct hv_machine *m, const struct hv_drive *d, struct err *err);
/* A CD drive whose image can't be opened is an empty one; a warning says so. */
void hv_machine_check_media(struct hv_machine *m);
void hv_machine_free(struct hv_machine *m);
/* Sets layout.boot_disk: the first disk of bios.hddOrder, else the first one with a boot loader, else the first. */
void hv_machine_find_boot_disk(struct hv_machine *m);
/* Does the .vmx key leave the devices and files of a VM as they are?  A migration then works with any value. */
bool hv_key_is_passive(const char *key);
/* Is the value of @key known to be no secret? */
bool hv_key_is_public(const char *key);
/* Lets VNC listen on TCP although it has no password. */
#define HV_KEY_VNC_OPEN "RemoteDisplay.vnc.noPassword"

struct hv_change {
	const struct dict *former; /* the configuration before it */
	const struct hv_machine *before, *after;
	bool disk_follows; /* the same command goes on to add a disk */
};
/* Refuses a new @value of @key that the model accepts, but the host would not apply.  It may run QEMU. */
int hv_change_check(const struct hv_change *change, const char *key, const char *value, struct err *err);
void hv_machine_log_warnings(const struct hv_machine *m);
/* Returns the drive called @node, or NULL. */
struct hv_drive *hv_machine_drive(const struct hv_machine *m, const char *node);
/* Adds the .vmx keys that store @layout to the object @settings. */
void hv_layout_save(const struct hv_layout *layout, json_t *settings);
/* If a change has put the boot disk on its adapter, or has brought UEFI, adds the adapter's boot ROM to the layout.
 * Another boot disk gets its ROM from hv_layout_choose(). */
void hv_layout_follow_adapter(const struct hv_machine *before, struct hv_machine *after, json_t *settings);
/* Completes the layout for a power-on.  A VM that has none yet gets the one that is closest to ESXi's. */
void hv_layout_choose(struct hv_machine *m);
/* The first slot from @first on that has the device @id, or is free if @id is empty.  0: there is none. */
unsigned hv_layout_find(const struct hv_layout *l, const char *id, unsigned first);
/* Writes the layout of @m with its devices in ESXi's order.  Returns whether that order is another. */
bool hv_layout_sort(const struct hv_machine *m, struct hv_layout *sorted);
/* Do its disks keep the VM from the chipset that has PCI Express? */
bool hv_layout_needs_ide(const struct hv_machine *m);
/* Says why NIC @n does not get the name that it had on ESXi.  NULL: it does, or that name is unknown. */
const char *hv_layout_rename_reason(const struct hv_machine *m, const struct hv_nic *n);
/* An option ROM with the UEFI driver of a SCSI adapter. */
struct hv_boot_rom {
	enum hv_adapter adapter;
	unsigned feature;
	const char *name;                       /* of the file NAME.rom, and of the feature NAME-boot */
};
#define HV_BOOT_ROMS 2u
extern const struct hv_boot_rom hv_boot_roms[HV_BOOT_ROMS];
/* Returns NULL if it is not installed; mem_free() it. */
char *hv_boot_rom_path(const struct hv_boot_rom *rom);
/* Returns @vmx_path with its extension replaced by @suffix; mem_free() it. */
char *hv_sibling_path(const char *vmx_path, const char *suffix);
/* Suffixes of the files that hold UEFI variables and TPM state. */
#define HV_EFI_VARS_SUFFIX ".efivars"
#define HV_SECURE_VARS_SUFFIX ".secure.efivars"
#define HV_TPM_SUFFIX ".tpm"

/* ---- Making machines ------------------------------------------------------------------------ */

struct hv_new_disk {
	uint64_t bytes;         /* multiple of 1 MiB, at least 1 MiB; 0: as large as the image */
	bool thin;              /* else space is reserved (zeroed on first write) */
	const char *image;      /* raw content to copy in; NULL: empty */
	const char *image_format;       /* as for snap_image_open(); NULL: raw */
	struct snap_store *image_store; /* NULL: the files of this host */
};

struct hv_create {
	const char *name;       /* also the directory's and the files' name */
	const char *parent_dir; /* the machine's directory is made in it; must not exist yet */
	const char *guest_os;   /* NULL: "otherlinux-64" */
	uint64_t memory_mb;     /* 0: 256; a multiple of 4 */
	unsigned cpus;          /* 0: 1 */
	enum hv_adapter adapter;
	bool network;           /* one vmxnet3 */
	const struct hv_new_disk *disks;
	size_t n_disks;
	const struct progress *progress;
};

/* Make the directory, disks and .vmx.  Overwrites nothing; on failure removes what it made.  On
 * return everything is on stable storage; *@vmx_path (may be NULL) is the caller's to mem_free(). */
int hv_create(const struct hv_create *req, char **vmx_path, struct err *err);
/* Checks that @name can be used for a VM's directory and files. */
int hv_check_name(const char *name, struct err *err);
/* Generates a value for uuid.bios, and a MAC address from its last bytes. */
int hv_new_identity(char uuid[48], char mac[18], struct err *err);

/* ---- One machine runs once ------------------------------------------------------------------ */

struct hv_lock;

/* Take NAME.vmx.lck.  -EBUSY: the machine runs.  The lock is inherited by the engine's process and
 * ends with the last process that holds it. */
int hv_lock_take(const char *vmx_path, struct hv_lock **out, struct err *err);
/* hv_lock_take() is for an operation on a VM that is off, and this is for a run. */
int hv_lock_take_for_run(const char *vmx_path, struct hv_lock **out, struct err *err);
/* For a lock that is held: can its holder be a run?  This also works while another host holds it. */
bool hv_lock_is_for_run(const char *vmx_path);
void hv_lock_release(struct hv_lock *lock);
/* Closes the lock file without removing it, because another host may own it now. */
void hv_lock_abandon(struct hv_lock *lock);
/* Identifies this holder.  Empty if the lock file could not be written. */
const char *hv_lock_token(const struct hv_lock *lock);
/* Takes a lock that the holder with @token has abandoned.  This succeeds at most once for a token, on any host.
 * ERR_STALE: another process has had the lock since.  -EBUSY: not decided yet. */
int hv_lock_inherit(const char *vmx_path, const char *token, struct hv_lock **out, struct err *err);
/* Takes the lock again after its datastore was remounted.  -ESTALE: another process took it in the meantime. */
int hv_lock_renew(struct hv_lock *lock, struct err *err);

enum hv_power { HV_POWER_OFF, HV_POWER_ON, HV_POWER_SUSPENDED };
const char *hv_power_to_str(enum hv_power power);
/* Is it running (on this host, or its lock file is held by another)? */
int hv_power_state(const struct hv_machine *m, enum hv_power *out, struct err *err);

/* ---- Engines ---------------------------------------------------------------------------------- */

enum hv_accel { HV_ACCEL_AUTO, HV_ACCEL_KVM, HV_ACCEL_TCG };
enum hv_disk_bus { HV_DISK_BUS_VMX, HV_DISK_BUS_VIRTIO };
enum hv_net { HV_NET_USER, HV_NET_NONE };
const char *hv_accel_to_str(enum hv_accel accel);
#define HV_VHOST_QUEUES_MAX 4u
/* Virtqueues of a disk of @m that is served over vhost-user. */
unsigned hv_vhost_queues(const struct hv_machine *m);

enum {
	HV_HARDWARE_MANAGED = 1u << 0,          /* the VM has a supervisor */
	HV_HARDWARE_VMPORT = 1u << 1,           /* this host can serve VMware Tools */
	HV_HARDWARE_NUMA = 1u << 2,             /* every host can continue a VM with NUMA nodes */
};
/* Sets m->hardware for a power-on.  The layout has been chosen. */
void hv_hardware_choose(struct hv_machine *m, enum hv_accel accel, unsigned flags);
/* Raises the version of the record to what the devices need, so that only a release that lacks them refuses it. */
void hv_hardware_set_version(struct hv_machine *m);
/* Adds the .vmx key for the cores per socket to @settings, if the power-on has assigned them. */
void hv_hardware_save_cores(const struct hv_machine *m, json_t *settings);
/* Gives the VM what it keeps from this power-on, and adds the .vmx keys for that to @settings.  m->hardware is set. */
int hv_power_on_prepare(struct hv_machine *m, json_t *settings, struct err *err);
/* NULL if there is no record. */
json_t *hv_hardware_to_json(const struct hv_hardware *h);
/* Sets m->hardware for a VM that resumes or migrates.  @record may be NULL. */
int hv_hardware_restore(struct hv_machine *m, const json_t *record, struct err *err);
unsigned hv_hardware_dimms(const struct hv_hardware *h);
uint64_t hv_hardware_memory_mb(const struct hv_hardware *h);
/* Does @d have an I/O limit in this run?  Its requests must then pass through QEMU. */
bool hv_drive_is_limited(const struct hv_machine *m, const struct hv_drive *d);

/* The affinity of @m on this host.  It is empty, with an error, if the host lacks one of its CPUs or nodes. */
int hv_affinity_resolve(const struct hv_machine *m, struct hv_affinity *here, struct err *err);
/* The number of CPUs that a host needs for it. */
unsigned hv_affinity_host_cpus(const struct hv_machine *m);
/* Pins or releases the threads of QEMU.  A failure is only a warning. */
void hv_affinity_apply(const struct hv_machine *m, pid_t pid);

/* The NUMA nodes that @m should get at a power-on on this host; 0: none. */
unsigned hv_numa_choose(const struct hv_machine *m);
/* The part of h->base_mb in a @node of the guest. */
uint64_t hv_numa_node_mb(const struct hv_hardware *h, unsigned node);
/* The host's nodes and CPUs for a @node of the guest.  False: it is not bound on this host. */
bool hv_numa_place(const struct hv_machine *m, unsigned node, struct hv_affinity *place);

/* QEMU's CPU models on this host.  A model is a name, which may be followed by ",+FEATURE" and ",-FEATURE". */
#define HV_CPU_MODEL_MAX 256
struct hv_cpu_support {
	unsigned level;                 /* of x86-64; 0: QEMU does not know the model or a feature */
	char missing[400];              /* the features that the host lacks */
};
int hv_cpu_examine(enum hv_accel accel, const char *program, const char *model, struct hv_cpu_support *out,
		   struct err *err);
/* Returns the model for a power-on, which is @model with the features of KVM that QEMU omits; mem_free() it. */
char *hv_cpu_complete(enum hv_accel accel, const char *model);
/* Finds the model with the most features that this host supports in full, and that can migrate, and adds the host's
 * mitigation features.  With @within, it has no feature that this model lacks. */
int hv_cpu_newest(enum hv_accel accel, const char *within, char model[HV_CPU_MODEL_MAX], struct err *err);

/* What a QEMU needs to carry the messages of VMware Tools.  All zero: it does not. */
struct hv_vmport {
	int fds[2];                     /* the library, and its end of the link */
	char *link_variable;            /* for its environment */
};
#define HV_VMPORT_KVM_REMEDY \
	"run \"echo options kvm enable_vmware_backdoor=1 >/etc/modprobe.d/lunette.conf\" and reboot the host"
/* Fails if @accel is KVM, and that lacks the parameter. */
int hv_vmport_check_kvm(enum hv_accel accel, struct err *err);
/* *@link receives the other end of the link. */
int hv_vmport_open(struct hv_vmport *v, int *link, struct err *err);
void hv_vmport_close(struct hv_vmport *v);
/* After QEMU has started: fails if the library could not attach itself. */
int hv_vmport_check_link(int link, struct err *err);
/* The same for the installed QEMU, without a VM. */
int hv_vmport_probe(struct err *err);

/* Can the installed QEMU be run as that of a VM is, confined and as the user @uid? */
int hv_confinement_probe(uid_t uid, struct err *err);

/* Can the QEMU @program (NULL: the installed one) use a drive's blkio_fd?  A running one can only if it has started with one. */
int hv_blkio_probe(const char *program, struct err *err);
/* The same in two steps, between which the caller can do other work.  If the first succeeds, one of the others must
 * follow.  Cancelling a probe that is zeroed or has ended does nothing. */
struct hv_blkio_probe {
	pid_t pid;
	int server;
};
int hv_blkio_probe_begin(const char *program, struct hv_blkio_probe *probe, struct err *err);
int hv_blkio_probe_end(struct hv_blkio_probe *probe, struct err *err);
void hv_blkio_probe_cancel(struct hv_blkio_probe *probe);

/* Options for a VM that has a supervisor.  It starts paused, and has fixed PCI addresses, a balloon, a guest agent
 * channel and a VNC server that accepts connections by add_client. */
struct hv_managed {
	uid_t uid;                      /* QEMU and swtpm are confined and run as this user; 0: not confined */
	int agent_fd;                   /* QEMU's end of the guest agent channel */
	struct hv_vmport vmport;
	int seed_fd;                    /* the cloud-init image, if the hardware has one */
	int cgroup_fd[2];               /* cgroup.procs of the cgroups that QEMU and swtpm enter; 0: none */
	bool incoming;                  /* wait for migrate-incoming */
	const char *cpu_model;          /* NULL: host under KVM, max under TCG */
	unsigned machine_version;       /* for a VM that has no machine type yet; 0: QEMU's newest */
	/* Receives each QMP event, on the QMP thread.  Must not call hv_instance_call(). */
	void (*event)(void *ctx, const char *name, const json_t *data);
	void *ctx;
};

struct hv_run_opts {
	struct snap_store *store;       /* as for hv_machine_load() */
	enum hv_accel accel;
	enum hv_disk_bus disk_bus;      /* VIRTIO: every hard disk, whatever the .vmx says */
	enum hv_net net;
	struct hv_serial serial0;       /* kind NONE: as the .vmx says */
	bool serial0_none;              /* no serial port 0 at all */
	const char *program;            /* NULL: the engine's default */
	int stop_fd;                    /* readable: read it and stop the machine; again: stop it at
					   once (a signalfd does).  -1: none */
	unsigned stop_grace_s;          /* how long a guest may take to power down; 0: 90 */
	/* Nothing of the machine has been opened yet, and nobody else runs it: what a run that was killed has left can go. */
	void (*clean)(void *ctx, const char *vmx_path);
	/* Before the start: serve those of the disks that can be, and set their `vhost_fd` (only with VIRTIO), `blkio_fd` or
	 * `nbd_fd`, which stays open until detach().  NULL, also the others: all are opened as files. */
	int (*attach)(void *ctx, struct hv_machine *m, enum hv_accel accel, struct err *err);
	/* After attach(), also a failed one: the machine has ended. */
	void (*detach)(void *ctx);
	void *disks_ctx;
	/* Sets the `nat_fd` of a NIC, which hv_run() closes.  NULL: it reaches all that the host reaches. */
	int (*connect)(void *ctx, struct hv_nic *nic, struct err *err);
	void *network_ctx;
	const struct hv_managed *managed;       /* NULL: a foreground VM */
};

enum hv_end { HV_END_POWERED_OFF, HV_END_KILLED, HV_END_PANICKED, HV_END_FAILED };

/* The guest's real-time clock minus UTC. */
#define HV_KEY_CLOCK_OFFSET "rtc.diffFromUTC"
struct hv_clock_offset {
	bool known;                     /* the guest has set its clock on this QEMU */
	int64_t seconds;
};
/* Stores a known @offset in the .vmx, unless that has nearly the same.  *@written (may be NULL) says whether it did. */
int hv_clock_save(const char *vmx_path, struct hv_clock_offset offset, bool *written, struct err *err);

struct hv_exit {
	enum hv_end end;
	struct hv_clock_offset clock;
	char detail[1024];              /* what the engine said, for people; may be empty */
};

struct hv_instance;                     /* a running machine; the engine's own */

struct hv_engine_ops {
	const char *name;
	/* Can it run here?  *@accel is in: wanted, out: chosen; @why (may be NULL): a sentence. */
	int (*probe)(const struct hv_run_opts *opts, enum hv_accel *accel, char *why, size_t len,
		     struct err *err);
	/* Start @m (disks opened).  @lock stays the caller's; the process inherits it. */
	int (*start)(const struct hv_machine *m, const struct hv_run_opts *opts,
		     const struct hv_lock *lock, struct hv_instance **out, struct err *err);
	/* Ask the guest to power down (@now: end it at once). */
	int (*stop)(struct hv_instance *i, bool now, struct err *err);
	/* Block until the machine has ended.  0 and *@out, or an error of waiting itself. */
	int (*wait)(struct hv_instance *i, struct hv_exit *out, struct err *err);
	/* Ends the machine if it still runs. */
	void (*free)(struct hv_instance *i);
};

const struct hv_engine_ops *hv_engine_qemu(void);

/* The VM's UUID as its guest shows it. */
void hv_format_smbios_uuid(const struct hv_machine *m, char text[37]);
/* The event that the engine adds to QEMU's. */
#define HV_EVENT_TPM_ENDED "TPM_ENDED"
/* On another thread.  The guest waits until the receiver has returned from hv_instance_save_firmware(). */
#define HV_EVENT_FIRMWARE_CHANGED "FIRMWARE_CHANGED"
/* Says why @d cannot stay on its bus.  NULL: it can. */
const char *hv_drive_relocation_reason(const struct hv_machine *m, const struct hv_drive *d);
/* Is @d on a unit that the guest does not scan?  That happens only in a run that an earlier release has started. */
bool hv_drive_is_hidden(const struct hv_machine *m, const struct hv_drive *d);
/* Writes the layout's ID for the PCI device that @d is attached to.  False: it is on the chipset's IDE controller. */
bool hv_drive_pci_device(const struct hv_machine *m, const struct hv_drive *d, char id[HV_NODE_MAX]);
/* Checks that the programs and files for the VM's firmware and TPM are installed. */
int hv_firmware_check(const struct hv_machine *m, struct err *err);

/* Adds to the array @names the current Secure Boot certificates that the VM's variable store lacks.  -ENOENT: it has no
 * store yet. */
int hv_secure_boot_missing(const char *vmx_path, json_t *names, struct err *err);
/* The same, and enrolls them, atomically and durably.  The caller holds the VM's lock. */
int hv_secure_boot_update(const char *vmx_path, json_t *names, struct err *err);

/* ---- A running instance of the QEMU engine; callable from any thread ---- */

/* Runs a QMP command.  Steals @args (may be NULL).  @result may be NULL. */
int hv_instance_call(struct hv_instance *i, const char *command, json_t *args, json_t **result, struct err *err);
/* Sends a QMP command without waiting: QEMU does not answer "stop" while disk requests are stalled. */
void hv_instance_send(struct hv_instance *i, const char *command);
/* Gives QEMU a copy of @fd under @name. */
int hv_instance_pass_fd(struct hv_instance *i, const char *name, int fd, struct err *err);
/* Gives QEMU a copy of @fd, which it opens as /dev/fdset/@set.  @fd -1 only empties the set. */
int hv_instance_pass_file(struct hv_instance *i, int set, int fd, struct err *err);
void hv_instance_kill(struct hv_instance *i);
struct hv_clock_offset hv_instance_clock(const struct hv_instance *i);
pid_t hv_instance_pid(const struct hv_instance *i);
/* The only directory that a confined QEMU can write to, as a descriptor with the same number there.  Negative: none. */
int hv_instance_tmpfs(const struct hv_instance *i);
/* Writes changed UEFI variables and TPM state to their files.  The engine does this by itself only for a foreground
 * VM; a supervisor calls it while it holds the VM's lock. */
int hv_instance_save_firmware(struct hv_instance *i, const char *vmx_path, struct err *err);

/* The caller serializes the following functions. */
const struct hv_layout *hv_instance_layout(const struct hv_instance *i);
int hv_instance_add_disk(struct hv_instance *i, const struct hv_machine *m, const struct hv_drive *d, struct err *err);
int hv_instance_add_adapter(struct hv_instance *i, const struct hv_machine *m, unsigned ctrl, struct err *err);
int hv_instance_add_nic(struct hv_instance *i, const struct hv_machine *m, const struct hv_nic *n, struct err *err);
/* These also succeed for a device that has gone already.  @err must not be NULL. */
int hv_instance_remove_disk(struct hv_instance *i, const struct hv_machine *m, const struct hv_drive *d, struct err *err);
int hv_instance_remove_nic(struct hv_instance *i, const struct hv_machine *m, const struct hv_nic *n, struct err *err);
int hv_instance_set_link(struct hv_instance *i, const struct hv_nic *n, struct err *err);
/* For the drives on an adapter that aborts QEMU if its state is saved during a request: the number of requests that
 * they have completed, and the time since the last one.  *@node receives the name of the drive that had it. */
int hv_instance_fragile_io(struct hv_instance *i, const struct hv_machine *m, uint64_t *requests, uint64_t *idle_ns,
			   const char **node, struct err *err);
/* Applies the I/O limits of @d. */
int hv_instance_limit_disk(struct hv_instance *i, const struct hv_drive *d, struct err *err);
/* Shows the guest, which must be paused, the new size of a disk that is served over NBD, or has a blkio_fd. */
int hv_instance_resize_disk(struct hv_instance *i, const struct hv_drive *d, uint64_t bytes, struct err *err);
/* Refuses a change to the CPUs or memory of @m that its running hardware cannot follow. */
int hv_hardware_check_growth(const struct hv_machine *m, struct err *err);
/* Adds the CPUs and memory that m->hardware lacks, and records each addition there. */
int hv_instance_grow(struct hv_instance *i, struct hv_machine *m, struct err *err);
/* Inserts d->path, or ejects the medium if that is NULL. */
int hv_instance_change_cd(struct hv_instance *i, const struct hv_drive *d, struct err *err);

/* Load @vmx_path, lock, run to the end on @eng, keep `cleanShutdown` in the .vmx up to date.
 * @on_start (may be NULL) is called with what was chosen once the machine runs. */
int hv_run(const char *vmx_path, const struct hv_engine_ops *eng, const struct hv_run_opts *opts,
	   void (*on_start)(void *ctx, const struct hv_machine *m, const char *accel,
			    const char *why), void *ctx, struct hv_exit *out, struct err *err);

/* The first of QEMU's usual names that is installed, or else the most usual one. */
const char *hv_qemu_program(void);

/* The version of a machine type as one number.  0: none is known, as for the types of RHEL. */
#define HV_MACHINE_VERSION(major, minor) ((major) * 100 + (minor))
#define HV_MACHINE_MAJOR(version) ((version) / 100)
#define HV_MACHINE_MINOR(version) ((version) % 100)
#define HV_MACHINE_TYPE_REMEDY "upgrade QEMU, or power the VM off and remove its setting lunette.machineType"
/* Of a text that begins with one, such as "7.2". */
unsigned hv_machine_version_scan(const char *text);
/* Of a type such as "pc-q35-7.2". */
unsigned hv_machine_type_version(const char *type);
/* The newest that this host's QEMU has.  QEMU is asked again only after its file has changed. */
unsigned hv_qemu_machine_version(void);
/* False also if QEMU cannot be asked. */
bool hv_qemu_lacks_machine_type(const char *type);
/* Whether the next start takes the VM's recorded type.  Otherwise it chooses one. */
bool hv_machine_keeps_type(const struct hv_machine *m);
/* Whether the VM gets the chipset Q35 instead of i440FX. */
bool qemu_is_q35(const struct hv_machine *m);
struct hv_efi_files {
	char code[PATH_MAX], template[PATH_MAX];        /* the firmware, and its initial variable store */
};
/* Follows QEMU's firmware descriptors below @root, which is "" for this host. */
int hv_efi_find_files(const char *root, bool secure_boot, struct hv_efi_files *files, struct err *err);

/* Does KVM run guest code here, and not only emulate a part of it?  Runs a protected-mode guest of
 * a few bytes.  0; -ENODEV, -EACCES or -EOPNOTSUPP with the reason. */
int hv_kvm_probe(struct err *err);

#endif
