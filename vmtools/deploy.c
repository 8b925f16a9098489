/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Encodes a customization package, and the commands that copy it into the guest.  The layouts are from open-vm-tools'
 * deployPkgFormat.h and hgfsProto.h (version 1), and from [MS-CAB].
 */
#include <string.h>

#include "common/le.h"
#include "common/mem.h"
#include "common/str.h"
#include "vmtools/vmtools.h"

#define SCRIPT_NAME "customize.sh"
/* The Tools put the directory that they have unpacked into in place of this one. */
#define UNPACKED "/tmp/.vmware/linux/deploy/"
#define CABINET_BLOCK 32768u
enum { SKIP_REBOOT = 1, IGNORE_CLOUD_INIT = 2 };
enum { FILE_OPEN = 0, FILE_WRITE = 2, FILE_CLOSE = 3 };
enum { WRITE_ONLY = 1, CREATE_NEW = 3, OWNER_READ_WRITE = 6 };

/* With one folder, one file and one uncompressed block.  The block's data follows. */
struct cabinet {
	char signature[4];
	le32 reserved1, bytes, reserved2, file_offset, reserved3;
	uint8_t minor, major;
	le16 folders, files, flags, set, index;
	struct {
		le32 block_offset;
		le16 blocks, compression;
	} folder;
	struct {
		le32 bytes, offset;
		le16 folder, date, time, attributes;
		char name[sizeof(SCRIPT_NAME)];
	} file;
	struct {
		le32 checksum; /* 0: none */
		le16 stored_bytes, bytes;
	} block;
};
static_assert(offsetof(struct cabinet, file) == 44, "cabinet header");

struct package {
	char signature[16];
	uint8_t major, minor, payload_type, flags;
	le16 timeout_s, padding;
	le64 bytes, payload_offset, payload_bytes;
	char seed[8], command[456];
	struct cabinet payload;
};
static_assert(offsetof(struct package, payload) == 512, "package header");

struct file_command {
	char name[2];
	le32 id, operation;
};

static json_t *join(const void *head, size_t head_len, const void *tail, size_t tail_len)
{
	MEM_AUTO char *bytes = mem_alloc(head_len + tail_len);

	if (!bytes)
		return NULL;
	memcpy(bytes, head, head_len);
	memcpy(bytes + head_len, tail, tail_len);
	return json_stringn_nocheck(bytes, head_len + tail_len);
}

static struct cabinet cabinet_for(uint16_t len)
{
	return (struct cabinet){
		.signature = { 'M', 'S', 'C', 'F' },
		.bytes = le32_of((uint32_t)sizeof(struct cabinet) + len),
		.file_offset = le32_of(offsetof(struct cabinet, file)),
		.minor = 3,
		.major = 1,
		.folders = le16_of(1),
		.files = le16_of(1),
		.folder = { .block_offset = le32_of(offsetof(struct cabinet, block)), .blocks = le16_of(1) },
		.file = { .bytes = le32_of(len), .name = SCRIPT_NAME },
		.block = { .stored_bytes = le16_of(len), .bytes = le16_of(len) },
	};
}

json_t *vmtools_package(const char *script, uint16_t timeout_s)
{
	const size_t len = strlen(script);
	struct package p = {
		.major = 1,
		.flags = SKIP_REBOOT | IGNORE_CLOUD_INIT,
		.timeout_s = le16_of(timeout_s),
		.bytes = le64_of(sizeof(p) + len),
		.payload_offset = le64_of(offsetof(struct package, payload)),
		.payload_bytes = le64_of(sizeof(p.payload) + len),
		.command = "/bin/sh " UNPACKED SCRIPT_NAME,
		.payload = cabinet_for((uint16_t)len),
	};

	memcpy(p.signature, "VMWAREDEPLOYPKG_", sizeof(p.signature));
	return len > CABINET_BLOCK ? NULL : join(&p, sizeof(p), script, len);
}

static struct file_command file_command(uint32_t operation)
{
	return (struct file_command){ .name = { 'f', ' ' }, .operation = le32_of(operation) };
}

/* A name begins with the share "root", and has a NUL between its components. */
json_t *vmtools_file_create(const char *path)
{
	MEM_AUTO char *name = str_fmt("root%s", path);
	const size_t len = name ? strlen(name) : 0;
	const struct {
		struct file_command command;
		le32 mode, flags;
		uint8_t permissions;
		le32 name_bytes;
	} head = { file_command(FILE_OPEN), le32_of(WRITE_ONLY), le32_of(CREATE_NEW), OWNER_READ_WRITE,
		   le32_of((uint32_t)len) };

	if (!name)
		return NULL;
	for (size_t i = 0; i < len; i++)
		if (name[i] == '/')
			name[i] = '\0';
	return join(&head, sizeof(head), name, len + 1);
}

json_t *vmtools_file_write(uint32_t handle, uint64_t offset, const void *data, size_t len)
{
	const struct {
		struct file_command command;
		le32 handle;
		uint8_t flags;
		le64 offset;
		le32 bytes;
	} head = { file_command(FILE_WRITE), le32_of(handle), 0, le64_of(offset), le32_of((uint32_t)len) };

	return join(&head, sizeof(head), data, len);
}

json_t *vmtools_file_close(uint32_t handle)
{
	const struct file_command command = file_command(FILE_CLOSE);
	const le32 file = le32_of(handle);

	return join(&command, sizeof(command), &file, sizeof(file));
}
