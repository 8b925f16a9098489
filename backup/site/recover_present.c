/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A VM that is registered under the right ID may still hold the data of a rehearsal, or of another date. */
#include "backup/restore/restore.h"
#include "backup/site/recover.h"

struct present {
	json_t *json;
	uint64_t restored_us, taken_us;
	bool damaged, predates;
	bool rehearsal, written; /* it was restored in one, and has changed since */
};

static const struct codec_field present_fields[] = {
	CODEC_FIELD(struct present, restored_us, 0), CODEC_FIELD(struct present, taken_us, 0),
	CODEC_FIELD(struct present, damaged, 0),     CODEC_FIELD(struct present, rehearsal, 0),
	CODEC_FIELD(struct present, written, 0),     CODEC_FIELD(struct present, predates, 0),
};
static const struct codec present_codec = CODEC(struct present, present_fields);

/* An operation, because only its own host can read a VM outside the datastores. */
static int op_origin(struct vm_call *c)
{
	struct backup_origin origin;
	const int r = backup_origin_read(c, c->vmx, &origin);

	if (r)
		return r;
	js_u64(c->result, "restored_us", origin.restored_us);
	js_u64(c->result, "taken_us", origin.taken_us);
	js_bool(c->result, "damaged", origin.damaged);
	js_bool(c->result, "rehearsal", origin.rehearsal);
	js_bool(c->result, "predates", backup_origin_predates(c->vmx, js_number(c->args, "snapshot")));
	js_bool(c->result, "written", backup_origin_has_test_data(c, &origin));
	return 0;
}

static const struct vm_op operations[] = {
	{ .name = "backup.vm-origin",
	  .args = VM_ARGS(VM_TARGET, VM_ARG("snapshot", VM_ARG_NUMBER, 0)),
	  .run = op_origin },
};
VM_REGISTER(operations)

/* Were the newest backups taken of this very copy?  A rehearsal has no original, and takes no backups. */
static bool is_source(const struct recovery *r, const struct present *vm, const struct backup_row *backup)
{
	return !r->options.rehearsal && vm->restored_us == backup->restored_us;
}

/* Returns the start of a note, or NULL if the VM is what was asked for. */
static const char *difference(const struct recovery *r, const struct present *vm, const struct backup_row *backup,
			      char text[PATH_MAX])
{
	const bool wants_newest = r->at == UINT64_MAX;

	if (is_source(r, vm, backup) && vm->predates)
		return "its files are older than its last backup";
	if (is_source(r, vm, backup))
		return wants_newest ? NULL : "it is newer than the chosen time";
	if (!vm->taken_us)
		return "it may be from a rehearsal or an older backup";
	if (vm->taken_us < backup->time_us)
		return recovery_name_backup("it is from an older backup", vm->taken_us / 1000000, text);
	if (vm->taken_us > backup->time_us && !wants_newest)
		return recovery_name_backup("it is from a newer backup", vm->taken_us / 1000000, text);
	if (vm->damaged)
		return "it has only what was readable of a damaged backup";
	return vm->written && !r->options.rehearsal ? "it has changed since a rehearsal restored it" : NULL;
}

enum recovery_match recovery_compare_vm(const struct recovery *r, const char *uid, char note[PATH_MAX])
{
	const struct backup_row backup = backup_row_view(json_object_get(r->backups, uid));
	char text[PATH_MAX], expected[PATH_MAX];
	json_t *args = json_pack("{s:s, s:I}", "vm", uid, "snapshot", (json_int_t)backup.snapshot);
	json_auto_t *reply = NULL;
	struct present vm;
	const char *why;

	if (vm_run_anywhere(r->c, "backup.vm-origin", args, &reply)) {
		path_format(note, "cannot compare it with its backup: %s", r->c->err->msg);
		return RECOVERY_DIFFERS;
	}
	codec_view(&present_codec, reply, &vm);
	why = backup.json ? difference(r, &vm, &backup, text) : NULL;
	if (!why && (!vm.rehearsal || is_source(r, &vm, &backup)))
		return RECOVERY_MATCHES;
	if (recovery_judge_backup(r, uid, note) == RECOVERY_FAILED)
		return RECOVERY_DIFFERS;
	if (!why)
		return RECOVERY_MATCHES;
	path_format(note, "%s; repeat with --replace to restore %s in its place", why,
		    recovery_name_backup(backup.backup, backup.time, expected));
	return RECOVERY_REPLACEABLE;
}
