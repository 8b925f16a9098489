/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The files that hold a VM's firmware and TPM state. */
#include <string.h>

#include "common/str.h"
#include "snapshot/vm/vm.h"

const char *snap_firmware_suffix(enum snap_firmware kind)
{
	static const char *const suffixes[SNAP_FIRMWARE_KINDS] = {
		[SNAP_FIRMWARE_NVRAM] = ".nvram",
		[SNAP_FIRMWARE_EFI_VARS] = ".efivars",
		[SNAP_FIRMWARE_SECURE_VARS] = ".secure.efivars",
		[SNAP_FIRMWARE_TPM] = ".tpm",
	};

	return suffixes[kind];
}

static bool is_symlink(struct snap_store *s, const char *path)
{
	struct snap_file *f;
	const int r = sf_open(s, path, SNAP_LOOK | SNAP_NOFOLLOW, &f, NULL);

	if (!r)
		sf_close(f);
	return r == -ELOOP;
}

/* True if @path, which @vmx calls @name, is in or below the VM's directory and is not a disk or a configuration. */
static bool is_own(struct snap_store *s, const char *vmx, const char *name, const char *path)
{
	if (is_symlink(s, path) || vm_is_config(name) || str_ends_nocase(name, ".vmdk"))
		return false;
	if (!vmdk_path_stays_inside(name))
		return ss_same_dir(s, vmx, path);
	for (const char *end = strchr(name, '/'); end; end = strchr(end + 1, '/')) {
		MEM_AUTO char *part = str_fmt("%.*s", (int)(end - name), name);
		MEM_AUTO char *dir = part ? snap_resolve(s, vmx, part) : NULL;

		if (!dir || is_symlink(s, dir))
			return false;
	}
	return true;
}

static char *name_of(const char *vmx, const struct dict *config, uint32_t uid, enum snap_firmware kind)
{
	const char *base = path_basename(vmx), *dot = strrchr(base, '.');
	const char *nvram = config ? dict_get(config, "nvram") : NULL;
	const int stem = (int)(dot ? (size_t)(dot - base) : strlen(base));

	if (uid)
		return str_fmt("%.*s-Snapshot%u%s", stem, base, uid, snap_firmware_suffix(kind));
	if (kind == SNAP_FIRMWARE_NVRAM && nvram && *nvram)
		return mem_strdup(nvram);
	return str_fmt("%.*s%s", stem, base, snap_firmware_suffix(kind));
}

int snap_firmware_files(struct snap_store *s, const char *vmx, const struct dict *config, uint32_t uid,
			snap_firmware_found *found, void *ctx, struct err *err)
{
	int r = 0;

	for (enum snap_firmware kind = 0; kind < SNAP_FIRMWARE_KINDS && !r; kind++) {
		MEM_AUTO char *name = name_of(vmx, config, uid, kind);
		MEM_AUTO char *path = name ? snap_resolve(s, vmx, name) : NULL;
		struct snap_firmware_file f = { .kind = kind, .name = name, .path = path };

		if (!path)
			return err_set(err, ERR_NOMEM, "%s", vmx);
		if (!ss_exists(s, path))
			continue;
		f.foreign = !is_own(s, vmx, name, path);
		r = found(ctx, &f, err);
	}
	return r;
}
