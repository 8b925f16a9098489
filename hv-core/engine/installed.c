/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Finds QEMU and its UEFI firmware.  docs/interop/firmware.json of QEMU specifies the firmware descriptors. */
#include <glob.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/json.h"
#include "common/mem.h"
#include "common/process.h"
#include "common/str.h"
#include "hv-core/hv-core.h"

/* That of OVMF's 4 MiB build.  Saved variable stores and migrations need the same size on every host. */
#define VARIABLE_STORE_BYTES 540672

const char *hv_qemu_program(void)
{
	static const char *const names[] = { "qemu-system-x86_64", "qemu-kvm", "/usr/libexec/qemu-kvm" };

	for (size_t i = 0; i < ARRAY_LEN(names); i++) {
		MEM_AUTO char *path = proc_which(names[i]);

		if (path && !access(path, X_OK))
			return names[i];
	}
	return names[0];
}

static bool lists(const json_t *array, const char *text)
{
	const json_t *item;
	size_t i;

	json_array_foreach(array, i, item)
		if (json_is_string(item) && !strcmp(json_string_value(item), text))
			return true;
	return false;
}

static bool is_for_x86_64(const json_t *descriptor)
{
	const json_t *target;
	size_t i;

	json_array_foreach(json_object_get(descriptor, "targets"), i, target)
		if (js_is(target, "architecture", "x86_64"))
			return true;
	return false;
}

static bool has_features(const json_t *descriptor, bool secure_boot)
{
	const json_t *features = json_object_get(descriptor, "features");

	if (secure_boot)
		return lists(features, "secure-boot") && lists(features, "enrolled-keys");
	return !lists(features, "enrolled-keys") && !lists(features, "requires-smm");
}

/* Returns the size of the raw file that @member of the mapping names, or -1. */
static off_t find_file(const json_t *descriptor, const char *member, char path[PATH_MAX])
{
	const json_t *file = json_object_get(json_object_get(descriptor, "mapping"), member);
	struct stat st;

	if (!js_is(file, "format", "raw") || !realpath(js_string(file, "filename") ?: "", path) || stat(path, &st))
		return -1;
	return st.st_size;
}

static bool read_descriptor(const char *path, bool secure_boot, struct hv_efi_files *files)
{
	json_auto_t *descriptor = json_load_file(path, 0, NULL);

	return lists(json_object_get(descriptor, "interface-types"), "uefi") && is_for_x86_64(descriptor) &&
	       has_features(descriptor, secure_boot) && find_file(descriptor, "executable", files->code) > 0 &&
	       find_file(descriptor, "nvram-template", files->template) == VARIABLE_STORE_BYTES;
}

static int by_file_name(const void *a, const void *b)
{
	return strcmp(path_basename(*(char *const *)a), path_basename(*(char *const *)b));
}

/* A file of the administrator replaces the distribution's of the same name, even if it is empty. */
static bool read_in_order(const char *own_dir, glob_t *found, bool secure_boot, struct hv_efi_files *files)
{
	qsort(found->gl_pathv, found->gl_pathc, sizeof(*found->gl_pathv), by_file_name);
	for (size_t i = 0; i < found->gl_pathc; i++) {
		MEM_AUTO char *own = str_fmt("%s/%s", own_dir, path_basename(found->gl_pathv[i]));

		if (own && read_descriptor(access(own, F_OK) ? found->gl_pathv[i] : own, secure_boot, files))
			return true;
	}
	return false;
}

int hv_efi_find_files(const char *root, bool secure_boot, struct hv_efi_files *files, struct err *err)
{
	MEM_AUTO char *pattern = str_fmt("%s/{etc,usr/share}/qemu/firmware/*.json", root);
	MEM_AUTO char *own_dir = str_fmt("%s/etc/qemu/firmware", root);
	glob_t found = { 0 };
	bool usable;

	if (!pattern || !own_dir)
		return err_set(err, ERR_NOMEM, "firmware descriptors");
	usable = !glob(pattern, GLOB_BRACE, NULL, &found) && read_in_order(own_dir, &found, secure_boot, files);
	globfree(&found);
	if (usable)
		return 0;
	return err_set(err, ERR_NOT_FOUND,
		       "firmware = \"efi\" needs the package ovmf: no descriptor in /usr/share/qemu/firmware or "
		       "/etc/qemu/firmware names a raw 4 MiB build %s Secure Boot",
		       secure_boot ? "with the keys for" : "without");
}
