/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Boots a VM without a network, and judges by what its guest shows.  Included by vmops.h. */
#ifndef LUNETTE_VMOPS_BOOT_TEST_H
#define LUNETTE_VMOPS_BOOT_TEST_H

#include <stdint.h>

#include "common/err.h"

struct vm_call;

#define VM_BOOT_TIMEOUT_S 300u

enum vm_boot_verdict { VM_BOOT_UNKNOWN, VM_BOOT_SUCCEEDED, VM_BOOT_FAILED };

enum vm_boot_sign {
	/* These decide nothing. */
	VM_SIGN_NONE,
	VM_SIGN_POWER_OFF,
	VM_SIGN_PASSPHRASE,
	/* Of success. */
	VM_SIGN_SERVICE, /* VMware Tools or the agent */
	VM_SIGN_LOGIN,
	VM_SIGN_WRITES,
	/* Of failure. */
	VM_SIGN_NO_START,
	VM_SIGN_CRASH,
	VM_SIGN_NO_BOOT_DEVICE,
	VM_SIGN_SIGNATURE,
	VM_SIGN_LOADER,
	VM_SIGN_NO_ROOT,
	VM_SIGN_PANIC,
	VM_SIGN_EMERGENCY,
	VM_SIGN_RESETS,
};

/* What counts as a success. */
enum vm_boot_proof {
	VM_PROOF_SYSTEM, /* any sign of the operating system */
	VM_PROOF_SERVICE,
	VM_PROOF_WRITES, /* also a guest that writes to a disk on a datastore, and keeps running */
};

struct vm_boot_params {
	unsigned timeout_s; /* 0: VM_BOOT_TIMEOUT_S */
	enum vm_boot_proof proof;
	const char *screenshot; /* a file for the last screen, or NULL */
	bool anywhere;		/* on any host of the cluster.  Otherwise the VM also ends with this process. */
	/* Only for vm_boot_test_overlay(). */
	const char *dir;			/* it is replaced, and then removed; NULL: in the state directory */
	int (*change)(struct vm_call *overlay); /* runs before the boot; may be NULL */
};

struct vm_boot_result {
	enum vm_boot_verdict verdict;
	enum vm_boot_sign sign;
	char evidence[ERR_MSG_MAX]; /* may quote the guest */
	uint64_t seconds, read_bytes, written_bytes;
};

/* Starts @vmx, and leaves it running.  An error means that the host could not try it, and says nothing of the guest. */
int vm_boot_test(struct vm_call *c, const char *vmx, const struct vm_boot_params *params,
		 struct vm_boot_result *result);
/* Boots a throw-away overlay of c->vmx, and deletes it.  Takes no lock of c->vmx, and writes nothing there. */
int vm_boot_test_overlay(struct vm_call *c, const struct vm_boot_params *params, struct vm_boot_result *result);
/* Stops and deletes what an interrupted vm_boot_test_overlay() has left in @dir. */
int vm_boot_test_discard(const struct vm_call *c, const char *dir, struct err *err);
/* The same for the tests without a directory of their own, unless they are still in progress. */
int vm_boot_test_discard_abandoned(const struct vm_call *c);

/* ---- ops/boot/signs.c ---- */

/* Looks for a sign in the text of a console, and describes it in @evidence.  One of failure comes first. */
enum vm_boot_sign vm_boot_find_sign(const char *console, char evidence[ERR_MSG_MAX]);

#endif
