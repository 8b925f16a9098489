/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Descriptors of virtual disks: text to lines and facts, and back.  No I/O.  What isn't understood stays
 * where it was.  Source: format/vmdk.md 2.
 */
#ifndef LUNETTE_SNAPSHOT_DESC_H
#define LUNETTE_SNAPSHOT_DESC_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/err.h"
#include "snapshot/store/store.h"

#define VMDK_DESC_MAX ((size_t)1 << 20)         /* bytes of a descriptor */
#define VMDK_MAX_SECTORS ((uint64_t)62 << 31)   /* 62 TiB */
#define VMDK_NO_PARENT 0xffffffffu
#define VMDK_NEVER_WRITTEN 0xfffffffeu          /* an ordinary CID: that of a fresh disk */

enum vmdk_type {
	VMDK_T_VMFS, VMDK_T_VMFS_SPARSE, VMDK_T_SESPARSE, VMDK_T_RDM, VMDK_T_RDMP, VMDK_T_RAW,
	VMDK_T_MONO_SPARSE, VMDK_T_MONO_FLAT, VMDK_T_2GB_SPARSE, VMDK_T_2GB_FLAT, VMDK_T_STREAM,
	VMDK_T_FULL_DEVICE, VMDK_T_PARTITIONED, VMDK_T_CUSTOM,
};
enum vmdk_ext_type {
	VMDK_X_FLAT, VMDK_X_SPARSE, VMDK_X_ZERO, VMDK_X_VMFS, VMDK_X_VMFS_SPARSE, VMDK_X_SESPARSE,
	VMDK_X_RDM, VMDK_X_RAW,
	VMDK_X_BACKUP,                  /* Lunette's own: store/backup_link.h */
};
enum vmdk_access { VMDK_RW, VMDK_RDONLY, VMDK_NOACCESS };

const char *vmdk_type_to_str(enum vmdk_type t);         /* "vmfsSparse", as it is written */
const char *vmdk_ext_type_to_str(enum vmdk_ext_type t);

struct vmdk_extent {
	enum vmdk_access access;
	enum vmdk_ext_type type;
	uint64_t sectors;
	uint64_t offset;                /* sectors of the file; FLAT */
	char *file;                     /* NULL: ZERO */
};

struct vmdk_line {
	char *text;                     /* as it was; NULL: made from what follows */
	char *key, *value;              /* an assignment; NULL: something else */
	bool is_extent;
};

struct vmdk_desc {
	/* What the text says; vmdk_desc_set() changes it. */
	unsigned version;               /* 1; 3: change tracking */
	uint32_t cid, parent_cid;
	bool has_parent;                /* parentFileNameHint applies, even if parentCID is unset */
	bool filtered;                  /* has I/O filters or sidecars, or a version that implies such features */
	enum vmdk_type type;
	bool thin;
	struct vmdk_extent *ext;
	size_t next;
	uint64_t sectors;               /* of all extents */
	/* The text. */
	struct vmdk_line *line;
	size_t nline, cap;
};

/* -EUCLEAN: malformed; -EOPNOTSUPP: well-formed, and beyond us.  NULs at the end (of an embedded
 * descriptor) are no part of it.  vmdk_desc_fini() after 0. */
int vmdk_desc_parse(const char *text, size_t len, struct vmdk_desc *d, struct err *err);
void vmdk_desc_fini(struct vmdk_desc *d);
/* A copy of all of it. */
int vmdk_desc_copy(const struct vmdk_desc *from, struct vmdk_desc *to, struct err *err);

/* Keys compare without case.  NULL: not there. */
const char *vmdk_desc_get(const struct vmdk_desc *d, const char *key);
/* Change in place or add where it belongs; "ddb." keys to the disk data base.  NULL value: remove. */
int vmdk_desc_set(struct vmdk_desc *d, const char *key, const char *value, struct err *err);
int vmdk_desc_set_hex(struct vmdk_desc *d, const char *key, uint32_t v, struct err *err);
int vmdk_desc_set_num(struct vmdk_desc *d, const char *key, uint64_t v, struct err *err);
/* Put these instead of the extents that are there; strings are copied. */
int vmdk_desc_set_extents(struct vmdk_desc *d, const struct vmdk_extent *ext, size_t n,
			  struct err *err);
/* New content ids from 16 random bytes: CID and ddb.longContentID. */
int vmdk_desc_set_content_id(struct vmdk_desc *d, const uint8_t random[16], struct err *err);
/* A disk's name in SCSI, from random bytes; returns @text. */
const char *vmdk_uuid_text(const uint8_t random[16], char text[64]);
/* ddb.uuid of 16 random bytes. */
int vmdk_desc_set_uuid(struct vmdk_desc *d, const uint8_t random[16], struct err *err);
/* The content ids of @from. */
int vmdk_desc_copy_content_id(struct vmdk_desc *d, const struct vmdk_desc *from, struct err *err);
/* Adapter and the geometry that goes with it, for the capacity that it has. */
int vmdk_desc_set_adapter(struct vmdk_desc *d, const char *adapter, struct err *err);
/* The whole as text, mem_free() it. */
int vmdk_desc_text(const struct vmdk_desc *d, char **text, size_t *len, struct err *err);

struct vmdk_desc_new {
	enum vmdk_type type;
	const struct vmdk_extent *ext;
	size_t next;
	bool thin;
	const char *adapter;            /* NULL: lsilogic; not of children */
	const char *uuid;               /* likewise, as vmdk_uuid_text() has it; NULL: a new one */
	const struct vmdk_desc *parent; /* a child: of this one, which lies at */
	const char *parent_hint;
	const uint8_t *random;          /* 32 bytes: ids */
	bool never_written;             /* no content yet: CID fffffffe */
};
int vmdk_desc_make(const struct vmdk_desc_new *n, struct vmdk_desc *d, struct err *err);

/* True if relative @path can't leave its directory: no "..", not empty, not absolute. */
bool vmdk_path_stays_inside(const char *path);

#endif
