/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A machine between .vmx and OVF.  Source: DMTF DSP0243 (OVF 1.1), and what VMware's tools write. */
#ifndef LUNETTE_SNAPSHOT_OVA_H
#define LUNETTE_SNAPSHOT_OVA_H

#include "common/dict.h"
#include "common/mem.h"
#include "snapshot/chain/manage.h"

/* ResourceType of what a machine has (CIM). */
enum { RES_CPU = 3, RES_MEMORY = 4, RES_IDE = 5, RES_SCSI = 6, RES_NIC = 10, RES_CD = 15, RES_DVD = 16, RES_DISK = 17,
       RES_STORAGE = 20, RES_LOGICAL_DISK = 31 };

#define OVA_MAX_DISKS 64u
#define OVA_MAX_CDS 8u
#define OVA_MAX_NICS 10u
#define OVA_MAX_CTRL 4u                 /* of a bus */
#define OVA_TEXT_MAX ((size_t)4 << 20)  /* of an OVF or a manifest */

struct ova_disk {
	char bus[8];                    /* "scsi", "ide", "sata", "nvme", "virtio" */
	unsigned ctrl, unit;            /* ctrl < OVA_MAX_CTRL */
	char *file;                     /* in the package; NULL: the disk is empty */
	uint64_t bytes, file_bytes;     /* file_bytes 0: not told */
	bool packed;                    /* by gzip or bzip2 */
	uint64_t chunk;                 /* in pieces "FILE.000000000" of so many bytes; 0: it isn't */
	bool disconnected;              /* CD-ROM drives only */
};
struct ova_nic {
	char model[12];                 /* "e1000", ... */
	char *network;                  /* may be NULL */
	char mac[18];                   /* "": generated */
	bool disconnected;
};
struct ova_vm {
	char *name, *guest_os;          /* guest_os: as a .vmx has it; may be NULL */
	char *annotation;               /* may be NULL */
	uint64_t memory_mb, cpus;
	uint64_t cores;                 /* per socket; 0: default */
	bool efi, secure_boot;
	const char *gen_counter;        /* "TRUE", "FALSE", or NULL for the default of the guest */
	char boot_order[64], hdd_order[128];    /* as in a .vmx; "": default */
	char scsi[OVA_MAX_CTRL][16];    /* what each controller is: "lsilogic", ... */
	struct ova_disk disk[OVA_MAX_DISKS];
	size_t ndisks;
	struct ova_disk cd[OVA_MAX_CDS];
	size_t ncds;
	struct ova_nic nic[OVA_MAX_NICS];
	size_t nnics;
	bool is_draft;                  /* its OVF is only measured, so omissions are not logged */
	struct dict *properties;        /* as .vmx settings; may be NULL */
	struct dict *options;           /* for snap_ovf_option_at(); may be NULL */
};
struct snap_ovf_choice;
void ova_vm_fini(struct ova_vm *vm);
/* XML text of it; mem_free(*text). */
int ova_ovf_make(const struct ova_vm *vm, char **text, size_t *len, struct err *err);
/* What is read is checked; file names are plain. */
int ova_ovf_parse(const char *text, size_t len, struct ova_vm *vm, struct err *err);
/* The same for a chosen VM and deployment option.  Both log a warning for what they leave out. */
int ova_ovf_parse_choice(const char *text, size_t len, const struct snap_ovf_choice *choice, struct ova_vm *vm,
			 struct err *err);
int ova_copy_options(const struct ova_vm *vm, struct dict *d, struct err *err);
/* Sets the .vmx key that names the network of NIC @index. */
int ova_set_network(const struct ova_vm *vm, size_t index, struct dict *d, struct err *err);
/* From a configuration: all but the disks' files and lengths. */
int ova_from_vmx(const struct dict *d, const char *stem, struct ova_vm *vm, struct err *err);
/* Logs a warning for each part of a configuration that an OVF lacks. */
void ova_report_omissions(const struct dict *vmx);
/* A new configuration; disk @i is in "NAME.vmdk", "NAME_1.vmdk"... */
int ova_to_vmx(const struct ova_vm *vm, struct dict **d, struct err *err);
/* A name for files: without what a path or a descriptor can't say, and not long.  mem_free(). */
char *ova_file_stem(const char *name);
char *ova_disk_name(const struct ova_vm *vm, size_t i);
char *ova_cd_name(const struct ova_vm *vm, size_t i);
/* "ubuntu-64" to "ubuntu64Guest" and back: .vmx files have the one, OVFs the other; mem_free(). */
char *ova_guest_to_api(const char *vmx);
char *ova_guest_to_vmx(const char *api);
/* "my%20web.vmdk" to "my web.vmdk"; mem_free(), NULL: it can't be. */
char *ova_unescape(const char *name);
/* Can a file in a package be called so? */
bool ova_plain_name(const char *name);

#endif
