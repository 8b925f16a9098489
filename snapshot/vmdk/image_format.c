/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Recognizes disk image formats. */
#include <fcntl.h>
#include <unistd.h>

#include "blockio/blockio.h"
#include "common/checked.h"
#include "common/str.h"
#include "snapshot/snapshot.h"

static const struct {
	const char *ending, *format; /* qemu-img's name */
} foreigns[] = {
	{ ".qcow2", "qcow2" }, { ".qcow", "qcow" }, { ".vdi", "vdi" },	     { ".vhdx", "vhdx" }, { ".vhd", "vpc" },
	{ ".vpc", "vpc" },     { ".qed", "qed" },   { ".hdd", "parallels" }, { ".vmdk", "vmdk" },
};

const char *snap_image_format_by_content(const char *path)
{
	char head[128] = { 0 };
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	ssize_t n = fd < 0 ? 0 : pread(fd, head, sizeof(head), 0);

	if (fd >= 0)
		close(fd);
	return n > 0 ? bio_image_format(head, sizeof(head)) : NULL;
}

const char *snap_image_format_by_name(const char *path)
{
	for (size_t i = 0; i < ARRAY_LEN(foreigns); i++)
		if (str_ends_nocase(path, foreigns[i].ending))
			return foreigns[i].format;
	return NULL;
}
