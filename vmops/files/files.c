/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The files of a VM: names and copies. */
#include <fnmatch.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vmops/private.h"

char *vm_file(char path[PATH_MAX], const char *vmx, uint32_t id, const char *suffix)
{
	MEM_AUTO char *stem = hv_sibling_path(vmx, "");

	if (id && stem)
		return path_format(path, "%s-Snapshot%u%s", stem, id, suffix);
	return path_format(path, "%s%s", stem ?: "", stem ? suffix : "");
}

struct firmware_target {
	const char *vmx;
	uint32_t id;
};

static int copy_firmware_file(void *target, const struct snap_firmware_file *f, struct err *err)
{
	const struct firmware_target *to = target;
	char path[PATH_MAX];

	if (f->kind == SNAP_FIRMWARE_NVRAM)
		return 0;
	if (f->foreign)
		return err_set(err, ERR_REFUSED,
			       "cannot copy %s: it is not the VM's own file; replace the link with the file", f->path);
	return copy_file(f->path, vm_file(path, to->vmx, to->id, snap_firmware_suffix(f->kind)), NULL, err);
}

int copy_firmware_state(const char *from, uint32_t from_id, const char *to, uint32_t to_id, struct err *err)
{
	struct snap_store *store = NULL;
	int r = snap_store_host(&store, err);

	if (!r)
		r = snap_firmware_files(store, from, NULL, from_id, copy_firmware_file,
					&(struct firmware_target){ to, to_id }, err);
	snap_store_close(store);
	return r;
}

bool is_vm_file(const char *vmx, const char *name)
{
	char stem[PATH_MAX];
	const size_t n = strlen(vm_file(stem, path_basename(vmx), 0, ""));

	return !fnmatch("vmware?(-+([0-9])).log", name, FNM_EXTMATCH) ||
	       (strncmp(name, stem, n) == 0 &&
		!fnmatch("?(-Snapshot+([0-9])|-[0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f]+([0-9a-f]))."
			 "@(vmsd|vmsn|vmss|vmem|vmxf|nvram|hlog|vmstate|efivars|secure.efivars|tpm|salvaged)",
			 name + n, FNM_EXTMATCH));
}

void remove_suspend_file(const char *vmx, const char *name)
{
	char path[PATH_MAX];

	if (str_ends_nocase(name, VMSTATE_SUFFIX) && fnmatch("*-Snapshot+([0-9])" VMSTATE_SUFFIX, name, FNM_EXTMATCH))
		(void)unlink(path_beside(path, vmx, path_basename(name)));
}

char *vm_file_stem(const char *name, char stem[PATH_MAX])
{
	size_t n = strnlen(name, 72);

	while (n && (name[n] & 0xc0) == 0x80)
		n--;
	path_format(stem, "%.*s", (int)n, name);
	for (size_t i = 0; i < n; i++)
		if (strchr("/\\\"|%#", stem[i]) || (unsigned char)stem[i] < ' ' ||
		    ((!i || i == n - 1) && strchr(". ", stem[i])))
			stem[i] = '_';
	return stem;
}

uint64_t vm_file_stamp(const char *path)
{
	char text[PATH_MAX];
	struct stat st;

	if (stat(path, &st))
		return 0;
	return vm_path_hash(path_format(text, "%ju %jd %jd.%ld", (uintmax_t)st.st_ino, (intmax_t)st.st_size,
					(intmax_t)st.st_ctim.tv_sec, st.st_ctim.tv_nsec));
}
