/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * An NFS 3 share as a datastore, behind the file API of vmfs/vmfs.h.  doc/format/nfs.md describes its locks and its
 * fencing.  Names begin with nas_, because libnfs has taken nfs_.
 */
#ifndef LUNETTE_NFS_H
#define LUNETTE_NFS_H

#include <stdint.h>

#include "common/err.h"

struct vmfs_fs;

/* ---- url.c, which needs no library ---- */

struct nas_url {
	char server[256]; /* an IPv6 address has no brackets */
	char path[1024];
	uint16_t nfs_port, mount_port; /* 0: ask the port mapper */
	char text[1344];	       /* nfs://SERVER/PATH in its normal form, with the ports */
};
/* Whether @text begins with "nfs://", or has the form SERVER:/PATH. */
bool nas_is_url(const char *text);
int nas_url_parse(const char *text, struct nas_url *url, struct err *err);

/* ---- these need NAS_LIBS, and a process that ignores SIGPIPE ---- */

enum nas_access {
	NAS_READ_ONLY,
	NAS_AS_POSSIBLE, /* read-only if the share is not adopted, or cannot be written safely */
	NAS_WRITABLE,	 /* read-only only if it is not adopted */
	NAS_ADOPT,	 /* the user says that no ESXi host runs its VMs */
};
struct nas_params {
	enum nas_access access;
	const char *alias; /* the ID that ESXi has for the share, or NULL; it must outlast the filesystem */
	unsigned beat_ms, lease_ms, lock_timeout_ms; /* as in struct vmfs_open_params */
};
/* vmfs_fs_info.why_read_only has the reason for a fallback.  vmfs_close() ends it. */
int nas_open(const struct nas_url *url, const struct nas_params *params, struct vmfs_fs **fs, struct err *err);

/* @failure: the cause and the remedy, or NULL if the server has passed the check. */
typedef void nas_verdict_fn(void *ctx, const char *name, const char *claim, const char *failure);
/* Runs the checks that a writable mount needs, in a temporary directory on the share.  -EPERM: one has failed. */
int nas_qualify(const struct nas_url *url, nas_verdict_fn *verdict, void *ctx, struct err *err);

#endif
