/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The kinds VMFS and NFS.  A vmfs-fuse daemon serves either, so they differ only in their descriptions. */
#include <signal.h>
#include <string.h>
#include <sys/pidfd.h>

#include "common/mounts.h"
#include "config.h"
#include "nfs/nfs.h"
#include "vmops/private.h"

#define EXIT_TIMEOUT_MS 3000

enum vm_datastore_condition vm_datastore_condition_of(const json_t *health)
{
	const char *lease = js_string(health, "lease");

	if (!lease)
		return VM_DATASTORE_UNWATCHED;
	if (strcmp(lease, "ok") == 0)
		return VM_DATASTORE_ONLINE;
	return strcmp(lease, "lost") == 0 ? VM_DATASTORE_FENCED : VM_DATASTORE_STALLED;
}

const struct vm_datastore_kind *vm_datastore_kind_for(const char *device)
{
	return device && nas_is_url(device) ? &vm_nfs_kind : &vm_vmfs_kind;
}

int vm_datastore_check_device(const char *device, struct err *err)
{
	struct nas_url url;

	return nas_is_url(device) ? nas_url_parse(device, &url, err) : 0;
}

static bool add_mount(const char *source, const char *target, const void *survey)
{
	struct vm_datastores *all = (struct vm_datastores *)survey;
	struct vm_datastore_state *d = vm_datastores_add(all, target, vm_datastore_kind_for(source));
	json_t *text;

	if (!d || (d->kind != &vm_vmfs_kind && d->kind != &vm_nfs_kind))
		return false;
	d->condition = VM_DATASTORE_UNWATCHED;
	text = json_string_nocheck(source);
	d->source = json_array_append_new(all->kept, text) ? "" : json_string_value(text);
	return false;
}

static const char *mountpoint_of(const json_t *answer, char text[PATH_MAX])
{
	return js_get(json_object_get(answer, "greeting"), "mountpoint", text, PATH_MAX);
}

static bool is_answer_of(void *mountpoint, const json_t *answer)
{
	char text[PATH_MAX];

	return mountpoint && strcmp(mountpoint_of(answer, text), mountpoint) == 0;
}

/* Asks only the daemons that have sent nothing lately. */
static json_t *collect_health(const struct vm_env *env, const char *only)
{
	const struct ctl_survey question = { .command = "health",
					     .timeout_ms = VM_HEALTH_TIMEOUT_MS,
					     .routine = true,
					     .is_enough = is_answer_of,
					     .ctx = (void *)only };
	json_auto_t *sockets = ctl_volume_sockets(env->control_dirs), *asked = NULL;
	json_t *answers = env->pushed_health ? env->pushed_health(env, sockets) : json_array();

	for (size_t i = 0; i < json_array_size(answers); i++)
		if (is_answer_of((void *)only, json_array_get(answers, i)))
			return answers;
	asked = ctl_survey(&question, sockets);
	json_array_extend(answers, asked);
	return answers;
}

static void take_answer(struct vm_datastores *all, struct vm_datastore_state *d, const json_t *answer)
{
	json_t *details = json_copy(json_object_get(answer, "reply"));
	const char *uuid;

	if (json_array_append_new(all->kept, details))
		return;
	json_object_update_missing(details, json_object_get(answer, "greeting"));
	uuid = js_string(details, "uuid");
	d->exports = js_number(details, "exports");
	d->displaced = uuid && d->setting.uuid && strcmp(uuid, d->setting.uuid) != 0;
	if (d->displaced) {
		d->condition = VM_DATASTORE_OFFLINE;
		return;
	}
	d->details = details;
	d->uuid = uuid ?: d->uuid;
	d->label = js_string(details, "label");
	d->condition = vm_datastore_condition_of(details);
	/* During an outage, the disks of a VM that has ended cannot be closed. */
	if (d->condition == VM_DATASTORE_STALLED)
		d->exports -= js_number(details, "unconnected_exports");
	d->read_only = js_flag(details, "read_only");
	d->exclusive = js_flag(details, "exclusive");
	d->esxi_used = js_flag(details, "esxi_used");
	d->adopted = js_flag(details, "adopted");
	d->refusal = d->adopted && d->read_only ? js_string(details, "why_read_only") : NULL;
	d->pid = (pid_t)js_number(details, "pid");
}

/* A daemon that does not answer cannot say which mount is its own, so it counts for each one without an answer. */
static void ask_daemons(const struct vm_env *env, struct vm_datastores *all, const char *only)
{
	json_auto_t *answers = collect_health(env, only);
	bool silence = false;
	json_t *answer;
	size_t i;

	json_array_foreach(answers, i, answer)
		silence |= js_flag(answer, "silent");
	for (struct vm_datastore_state *d = all->ds; d < all->ds + all->n; d++) {
		if (!d->source)
			continue;
		json_array_foreach(answers, i, answer)
			if (is_answer_of((void *)d->mountpoint, answer))
				take_answer(all, d, answer);
		if (silence && d->condition == VM_DATASTORE_UNWATCHED)
			d->condition = VM_DATASTORE_SILENT;
	}
}

static void check(const struct vm_env *env, struct vm_datastores *all, const char *path)
{
	const struct vm_datastore_state *d;

	(void)mounts_any(add_mount, all);
	d = vm_datastores_at(all, path);
	if (!path)
		ask_daemons(env, all, NULL);
	else if (d && d->source)
		ask_daemons(env, all, d->mountpoint);
}

static int mount_volume(const struct vm_env *env, const struct vm_datastore *entry, enum vm_mount_mode mode,
			struct err *err)
{
	static const char *const modes[] = { [VM_MOUNT_AS_POSSIBLE] = "",
					     [VM_MOUNT_READ_ONLY] = ",noadopt,ro",
					     [VM_MOUNT_WRITABLE] = ",rw",
					     [VM_MOUNT_ADOPTING] = ",adopt" };
	MEM_AUTO char *program = proc_find_helper("vmfs-fuse", LUNETTE_BINDIR);
	char options[PATH_MAX], device[PATH_MAX];
	const char *const argv[] = { program ?: "vmfs-fuse",
				     "--control-dir",
				     env->control_dirs[0],
				     "-o",
				     path_format(options, "noadopt,%s,scope%s", entry->options ?: "nodev", modes[mode]),
				     "--",
				     path_format(device, "%s", entry->device ?: ""),
				     entry->mountpoint,
				     NULL };
	MEM_AUTO char *secret = bio_url_take_secret(device);
	const struct proc_limits limits = { .timeout_s = PROC_TIMEOUT_S, .variable = secret, .is_internal = true };

	return proc_capture(argv, &limits, NULL, err);
}

static int unmount_volume(const struct vm_env *env, const struct vm_datastore_state *d, struct err *err)
{
	if (d->exports)
		return err_set(err, ERR_BUSY, "cannot unmount %s: its disks are in use; stop the VMs first",
			       d->mountpoint);
	if (d->condition == VM_DATASTORE_STALLED || d->condition == VM_DATASTORE_SILENT)
		return err_set(
			err, ERR_BUSY,
			"cannot unmount %s while it is unavailable; restore the storage, or end its vmfs-fuse daemon",
			d->mountpoint);
	return mnt_unmount(d->mountpoint, false, env->control_dirs, err);
}

static int abandon_volume(const struct vm_env *env, const struct vm_datastore_state *d, struct err *err)
{
	FD_AUTO int pidfd = d->pid ? pidfd_open(d->pid, 0) : -1;

	if (pidfd >= 0 && !pidfd_send_signal(pidfd, SIGKILL, NULL, 0))
		(void)fd_wait(pidfd, EXIT_TIMEOUT_MS);
	return mnt_unmount(d->mountpoint, true, env->control_dirs, err);
}

static void describe_mount(const struct vm_datastore_state *d, json_t *row)
{
	static const char *const copied[] = { "label", "read_only", "esxi_used", "pid", "max_file_bytes" };

	for (size_t i = 0; i < ARRAY_LEN(copied); i++)
		json_object_set(row, copied[i], json_object_get(d->details, copied[i]));
}

static void describe_share(const struct vm_datastore_state *d, json_t *row)
{
	struct nas_url url;

	describe_mount(d, row);
	if (nas_url_parse(d->setting.device ?: d->source ?: "", &url, NULL))
		return;
	json_object_set_new(row, "server", js_utf8(url.server));
	json_object_set_new(row, "export", js_utf8(url.path));
}

static void describe_volume(const struct vm_datastore_state *d, json_t *row)
{
	static const char *const copied[] = { "vmfs_version", "block_bytes", "lun_full" };

	describe_mount(d, row);
	for (size_t i = 0; i < ARRAY_LEN(copied); i++)
		json_object_set(row, copied[i], json_object_get(d->details, copied[i]));
	if (js_flag(d->details, "lun_full"))
		js_str(row, "error", "the array has no space left for this thin LUN; extend its pool");
}

const struct vm_datastore_kind vm_vmfs_kind = {
	.name = "vmfs",
	.esxi_use = "ESXi has used",
	.new_id_remedy = "vmfs resignature",
	.lost_session = "the iSCSI session is lost",
	.check = check,
	.mount = mount_volume,
	.unmount = unmount_volume,
	.abandon = abandon_volume,
	.describe = describe_volume,
};

/* ESXi leaves no mark on a share, so every one needs an adoption. */
const struct vm_datastore_kind vm_nfs_kind = {
	.name = "nfs",
	.esxi_use = "ESXi may be using",
	.new_id_remedy = "delete its .lunette",
	.lost_session = "the NFS server does not answer",
	.is_probed = true,
	.mount = mount_volume,
	.unmount = unmount_volume,
	.abandon = abandon_volume,
	.describe = describe_share,
};
