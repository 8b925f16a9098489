/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* vmtools: the messages of VMware Tools.  doc/format/vmware-tools.md describes them. */
#ifndef LUNETTE_VMTOOLS_H
#define LUNETTE_VMTOOLS_H

#include "common/json.h"
#include "vmtools/link.h"

#define VMTOOLS_MAX_TEXT 255u
#define VMTOOLS_MAX_PARSED (2 * VMTOOLS_MAX_PAYLOAD + 1024) /* bytes of JSON */

/* ---- parse.c: runs without privileges, in lunette-tools-parser ---- */

/* The member "kind" of a parsed request, and its other members. */
enum vmtools_request {
	VMTOOLS_UNKNOWN,
	VMTOOLS_INVALID,
	VMTOOLS_NOTICE, /* needs only an acknowledgement */
	VMTOOLS_GET,	/* "key" */
	VMTOOLS_SET,	/* "key", "value" */
	VMTOOLS_INFO,	/* "info": members of the status's guest_info */
	VMTOOLS_FREEZE_BUSY,
	VMTOOLS_FREEZE_READY,
	VMTOOLS_FREEZE_ERROR, /* "text" */
	VMTOOLS_FREEZE_END,
	VMTOOLS_FREEZE_SCRIPT_ERROR, /* "text" */
	VMTOOLS_FREEZE_MANIFEST,
	VMTOOLS_SCRIPT_FAILED, /* of a power operation */
	VMTOOLS_DEPLOY_END,    /* "code": 0 for success */
};

/*
 * Parses the payload of a request or a result.  A result has "ok", and "text" if that is printable.  The
 * reply to a file command has "status", and "value": the handle, or the number of bytes written.
 */
json_t *vmtools_parse(enum vmtools_frame_type type, const void *data, size_t len);
/* Answers each packet on the socket with its parsed form, until the socket is closed. */
void vmtools_serve_parser(int sock);

/* ---- parse_network.c ---- */

/* Returns "addresses" and "gateways" from the XDR form of NicInfoV3; NULL if it is not valid. */
json_t *vmtools_parse_network(const uint8_t *data, size_t len);

/* ---- deploy.c: commands that run a script in the guest.  Each returns a string of any bytes, or NULL. ---- */

#define VMTOOLS_FILE_CHUNK 4096u

/* A customization package that runs @script, of at most 32 KiB, with /bin/sh. */
json_t *vmtools_package(const char *script, uint16_t timeout_s);
/* @path is absolute, and must not exist. */
json_t *vmtools_file_create(const char *path);
/* @len is at most VMTOOLS_FILE_CHUNK. */
json_t *vmtools_file_write(uint32_t handle, uint64_t offset, const void *data, size_t len);
json_t *vmtools_file_close(uint32_t handle);

#endif
