/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Saves a VM's NVRAM, UEFI variables and TPM state in a backup. */
#include "snapshot/backup/backup.h"
#include "snapshot/vm/vm.h"

const struct backup_firmware backup_firmware[SNAP_FIRMWARE_KINDS] = {
	[SNAP_FIRMWARE_NVRAM] = { "nvram", "nvram_sha256", "the NVRAM" },
	[SNAP_FIRMWARE_EFI_VARS] = { "efivars", "efivars_sha256", "the UEFI variable store" },
	[SNAP_FIRMWARE_SECURE_VARS] = { "secure.efivars", "secure_efivars_sha256", "the Secure Boot variable store" },
	[SNAP_FIRMWARE_TPM] = { "tpm", "tpm_sha256", "the TPM state" },
};

struct saving {
	struct repo *repo;
	uint32_t id;
	struct snap_store *from;
	json_t *manifest;
	bool done[SNAP_FIRMWARE_KINDS];
};

static int note_sum(json_t *manifest, enum snap_firmware kind, const char *data, size_t len, struct err *err)
{
	char sum[SHA256_TEXT];
	const int r = sha256_of(data, len, sum, err);

	if (r)
		return r;
	if (json_object_set_new(manifest, backup_firmware[kind].key, json_string(sum)))
		return err_set(err, ERR_NOMEM, "backup");
	return 0;
}

static int leave_out(json_t *manifest, const struct snap_firmware_file *f, struct err *err)
{
	if (!json_object_get(manifest, "left_out"))
		json_object_set_new(manifest, "left_out", json_array());
	if (json_array_append_new(json_object_get(manifest, "left_out"),
				  json_pack("{s:s, s:s}", "node", backup_firmware[f->kind].node, "file", f->name)))
		return err_set(err, ERR_INVALID, "%s: the name is not UTF-8", f->path);
	return 0;
}

static int save_file(void *ctx, const struct snap_firmware_file *f, struct err *err)
{
	struct saving *v = ctx;
	MEM_AUTO char *to = repo_path(v->repo, v->id, snap_firmware_suffix(f->kind)), *data = NULL;
	size_t len;
	int r;

	if (v->done[f->kind])
		return 0;
	v->done[f->kind] = true;
	if (!to)
		return err_set(err, ERR_NOMEM, "backup");
	if (f->foreign)
		return leave_out(v->manifest, f, err);
	r = ss_read_file(v->from, f->path, NVRAM_MAX, &data, &len, err);
	if (r && f->kind == SNAP_FIRMWARE_NVRAM) /* only ESXi uses it */
		return leave_out(v->manifest, f, err);
	if (r) {
		err_wrap(err, "cannot back up %s", backup_firmware[f->kind].what);
		return r;
	}
	r = ss_replace_file(v->repo->s, to, data, len, err);
	if (r)
		return r;
	return note_sum(v->manifest, f->kind, data, len, err);
}

int backup_firmware_save(struct repo *repo, uint32_t id, const struct snap_vm *vm, const struct dict *config,
			 uint32_t uid, json_t *manifest, struct err *err)
{
	struct saving v = { .repo = repo, .id = id, .from = vm->store, .manifest = manifest };
	int r;

	/* The snapshot's copies match its disks.  A snapshot that ESXi took has none. */
	r = snap_firmware_files(vm->store, vm->path, config, uid, save_file, &v, err);
	if (r || !uid)
		return r;
	return snap_firmware_files(vm->store, vm->path, config, 0, save_file, &v, err);
}

int backup_firmware_note(struct repo *repo, uint32_t id, json_t *manifest, struct err *err)
{
	int r = 0;

	for (enum snap_firmware kind = 0; kind < SNAP_FIRMWARE_KINDS && !r; kind++) {
		MEM_AUTO char *path = repo_path(repo, id, snap_firmware_suffix(kind)), *data = NULL;
		size_t len;

		if (!path)
			return err_set(err, ERR_NOMEM, "backup");
		if (ss_exists(repo->s, path)) {
			r = ss_read_file(repo->s, path, NVRAM_MAX, &data, &len, err);
			if (!r)
				r = note_sum(manifest, kind, data, len, err);
		}
	}
	return r;
}
