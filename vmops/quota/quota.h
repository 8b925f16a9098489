/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Quotas of resource pools.  Each VM in a pool has a charge in the site's settings.  An operation raises the charge
 * under the site's lock before it lets the VM grow, and settles it afterwards, so a charge is never too low and two
 * hosts cannot both take the last of a quota.  Starting a VM does not change its charge.  Included by vmops.h.
 */
#ifndef LUNETTE_VMOPS_QUOTA_H
#define LUNETTE_VMOPS_QUOTA_H

#include "vmops/registry/pools.h"

struct dict;

enum vm_amount { VM_AMOUNT_CPUS, VM_AMOUNT_MEMORY, VM_AMOUNT_DISK, VM_AMOUNT_SNAPSHOTS, VM_AMOUNTS };
enum vm_use { VM_USE_DATASTORES, VM_USE_NETWORKS, VM_USES };

/* The members of charges and quotas. */
extern const char *const vm_amount_names[VM_AMOUNTS], *const vm_use_names[VM_USES];

/* In the datastores of a charge: a directory that is on none. */
#define VM_NO_DATASTORE "none"

struct vm_charge {
	uint64_t amount[VM_AMOUNTS]; /* memory and disks in bytes */
	json_t *uses[VM_USES];	     /* the IDs of datastores and the names of networks; may be NULL */
};

#define VM_UNLIMITED UINT64_MAX

/* A view of the member "quota" of a pool. */
struct vm_quota {
	uint64_t limit[VM_AMOUNTS];
	json_t *allowed[VM_USES]; /* NULL: all */
	json_t *templates;	  /* the IDs of VMs outside the pool that its owners may clone; may be NULL */
};

/* ---- registry/charges.c: the stored charges.  Nothing here reads a VM's files. ---- */

extern const struct vm_section vm_charge_section;

struct vm_quota vm_quota_view(const json_t *stored);
/* Calls @visit for @pool, which may be NULL, and for each pool above it, until one returns true.  Returns that. */
bool vm_quota_walk(const json_t *owner, const char *pool,
		   bool (*visit)(const char *path, const struct vm_quota *quota, void *ctx), void *ctx);
/* Do all pools from @pool upwards allow the datastore or network? */
bool vm_quota_allows(const json_t *owner, const char *pool, enum vm_use use, const char *item);
/* The highest pool from @pool upwards that has a limit or a list, or NULL. */
char *vm_quota_highest(const json_t *owner, const char *pool, char path[PATH_MAX]);

/* @stored may be NULL. */
struct vm_charge vm_charge_decode(const json_t *stored);
json_t *vm_charge_encode(const struct vm_charge *charge);
void vm_charge_add_use(struct vm_charge *charge, enum vm_use use, const char *item);
/* Gives @charge the larger of each amount, and the uses of both. */
void vm_charge_cover(struct vm_charge *charge, const struct vm_charge *other);
bool vm_charge_covers(const struct vm_charge *charge, const struct vm_charge *other);
void vm_charge_free(struct vm_charge *charge);
#define VM_CHARGE_AUTO __attribute__((cleanup(vm_charge_free)))

/* The stored charge of a VM, or NULL. */
json_t *vm_ledger_find(const struct vm_registry *registry, const char *uid);
/* Was the stored charge written before its VM was registered? */
bool vm_ledger_is_claim(const json_t *stored);
/* Returns, by path, the sum of the charges in and below each pool that has any. */
json_t *vm_ledger_totals(const struct vm_registry *registry);
/* In an editor: replaces a VM's charge, or with NULL removes it.  A VM that is not registered yet counts in @pool. */
void vm_ledger_store(struct vm_registry *registry, const char *uid, const char *pool, const struct vm_charge *charge);
/* Refuses a change that takes a pool beyond its quota, or further beyond it. */
int vm_ledger_check(struct vm_call *c, const struct vm_registry *before, const struct vm_registry *after);

/* ---- measure.c ---- */

/* Does a snapshot exist only for a backup or a clone?  Such a one is not counted. */
bool vm_snapshot_is_temporary(const char *name, const char *description);
/* Reads what the VM @vmx uses.  @config NULL: its present configuration. */
int vm_charge_measure(struct vm_call *c, const char *vmx, const struct dict *config, struct vm_charge *charge);
void vm_charge_add_place(const struct vm_env *env, struct vm_charge *charge, const char *path);

/* ---- claims.c.  Each does nothing for a VM outside the pools. ---- */

/* Is c->vmx in or below a pool with a quota? */
bool vm_quota_applies(const struct vm_call *c);
/* Under the change lock of c->vmx, before it gets @more, or the configuration @config. */
int vm_quota_claim(struct vm_call *c, const struct vm_charge *more);
int vm_quota_claim_config(struct vm_call *c, const struct dict *config);
/* The same before a disk of it, or a new one at @path, gets the size @bytes. */
int vm_quota_claim_disk(struct vm_call *c, const char *path, uint64_t bytes);
/* For an operation on the disk @path: sets c->vmx to the VM that has its directory, and takes the change lock. */
int vm_quota_enter_directory(struct vm_call *c, const char *path, char vmx[PATH_MAX]);
/* Before the files of @vmx are registered as @uid in @pool, or take the place of that VM's. */
int vm_quota_claim_files(struct vm_call *c, const char *uid, const char *pool, const char *vmx);
/* Refuses early a new VM of this size in the argument "pool".  It claims nothing. */
int vm_quota_check_new(struct vm_call *c, const struct vm_charge *charge);
/* Stores what the VM at @vmx uses now.  A failure leaves the charge as it is, until the next operation. */
void vm_quota_settle(struct vm_call *c, const char *vmx);
/* Withdraws the claim of a VM that was not registered. */
void vm_quota_withdraw(struct vm_call *c, const char *uid);
/* Adds the charges of those of @uids that have none to @charges, an object by ID.  Asks the VMs' hosts. */
int vm_quota_measure_missing(struct vm_call *c, const json_t *uids, json_t *charges);
/* The same for all VMs in and below @pool. */
int vm_quota_measure_pool(struct vm_call *c, const char *pool, json_t *charges);
/* In an editor: stores those that are still missing. */
void vm_quota_store_missing(struct vm_registry *registry, json_t *charges);

#endif
