/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Operations on virtual disks. */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/clock.h"
#include "hostd/private.h"

#define MAX_AREAS 2000u

static const char *disk_path(const struct vm_call *c)
{
	return js_string(c->args, "path");
}

/* The disk's own files: its descriptor and extents. */
static void add_extent(void *paths, const struct snap_extent_info *x)
{
	char real[PATH_MAX];

	if (x->path && realpath(x->path, real))
		json_object_set_nocheck(paths, real, json_null());
}

static int check_unused(struct vm_call *c, enum vm_file_change change)
{
	json_auto_t *paths = json_object();

	add_extent(paths, &(struct snap_extent_info){ .path = disk_path(c) });
	(void)snap_disk_read_extents(c->store, disk_path(c), add_extent, paths, NULL);
	return vm_files_check_unused(c, paths, change);
}

static void put_extent(void *ctx, const struct snap_extent_info *x)
{
	json_t *out = ctx;
	struct stat st;

	js_u64(out, "bytes", x->disk_bytes);
	js_bool(out, "thin", x->thin);
	js_bool(out, "tracked", x->tracked);
	json_object_set_new(out, "uuid", json_string(x->uuid));
	json_object_set_new(out, "adapter", json_string(x->adapter));
	if (x->parent)
		js_str(out, "parent", x->parent);
	if (x->path)
		js_str(js_add(json_object_get(out, "extents")), "path", x->path);
	if (x->path && !stat(x->path, &st))
		js_u64(out, "allocated_bytes", js_number(out, "allocated_bytes") + (uint64_t)st.st_blocks * 512);
}

static const char *format_name(struct vm_call *c, const char *extent)
{
	if (js_string(c->result, "parent"))
		return str_ends_nocase(extent ?: "", "-sesparse.vmdk") ? "sesparse" : "vmfssparse";
	if (js_flag(c->result, "thin"))
		return "thin";
	return snap_disk_is_eager(c->store, disk_path(c)) ? "eagerzeroedthick" : "zeroedthick";
}

static int op_info(struct vm_call *c)
{
	const json_t *extents = js_arr(c->result, "extents");
	const int r = snap_disk_read_extents(c->store, disk_path(c), put_extent, c->result, c->err);
	const char *first = js_string(json_array_get(extents, 0), "path");
	struct stat st;

	if (!r && first && strcmp(first, disk_path(c)) != 0 && !stat(disk_path(c), &st))
		js_u64(c->result, "descriptor_bytes", (uint64_t)st.st_size);
	if (!r && js_flag(c->args, "format"))
		js_str(c->result, "format", format_name(c, first));
	return r;
}

static int read_format(struct vm_call *c, const char *path, enum snap_format *format)
{
	if (snap_format_parse(js_string(c->args, "format") ?: "thin", format))
		return err_set(c->err, ERR_INVALID,
			       "the disk format is unknown; use thin, zeroedthick or eagerzeroedthick");
	return vm_datastore_check_format(c->env, path, js_string(c->args, "format"), c->err);
}

/* A disk in the directory of a VM counts against the quota of its pool.  @vmx is the buffer of c->vmx. */
static int claim_quota(struct vm_call *c, uint64_t bytes, char vmx[PATH_MAX])
{
	const int r = vm_quota_enter_directory(c, disk_path(c), vmx);

	return r ? r : vm_quota_claim_disk(c, disk_path(c), bytes);
}

static int settle_quota(struct vm_call *c, int r)
{
	vm_quota_settle(c, c->vmx);
	c->vmx = NULL;
	return r;
}

static int op_create_disk(struct vm_call *c)
{
	struct snap_create_params p = { .bytes = js_number(c->args, "bytes"),
					.adapter = js_string(c->args, "adapter"),
					.progress = c->progress };
	char vmx[PATH_MAX];
	int r = read_format(c, disk_path(c), &p.format);

	if (!r)
		r = claim_quota(c, p.bytes, vmx);
	if (!r)
		r = snap_disk_create(c->store, disk_path(c), &p, c->err);
	return settle_quota(c, r);
}

static int op_link_disk(struct vm_call *c)
{
	MEM_AUTO char *parent = snap_full_name(c->store, disk_path(c)),
		      *child = snap_full_name(c->store, js_string(c->args, "to"));
	const struct snap_snapshot_params p = { .path = js_string(c->args, "to"),
						.clone_of = parent,
						.clone_as = child };

	return parent && child ? snap_snapshot(c->store, disk_path(c), &p, NULL, c->err)
			       : err_set(c->err, ERR_NOMEM, "%s", p.path);
}

static int op_fill_disk(struct vm_call *c)
{
	return snap_disk_fill(c->store, disk_path(c),
			      js_is(c->args, "how", "inflate") ? SNAP_INFLATE
			      : js_is(c->args, "how", "zero")  ? SNAP_EAGER_ZERO
							       : SNAP_PUNCH,
			      c->progress, c->err);
}

static int op_delete_disk(struct vm_call *c)
{
	int r = check_unused(c, VM_FILES_REMOVE);
	char vmx[PATH_MAX];

	if (!r)
		r = claim_quota(c, 0, vmx);
	if (!r)
		r = snap_disk_delete(c->store, disk_path(c), c->err);
	return settle_quota(c, r);
}

/* Sets @first to the name that the new disk gets first.  A disk that is replaced stays until the new one is there. */
static int choose_first_name(struct vm_call *c, char first[PATH_MAX])
{
	const char *to = js_string(c->args, "to");
	VM_FILES_AUTO struct vm_files source = { 0 };
	char real[PATH_MAX], name[PATH_MAX];
	int r;

	path_format(first, "%s", to);
	if (!js_flag(c->args, "replace") || !realpath(to, real))
		return 0;
	r = vm_files_add_disk(c, disk_path(c), &source);
	if (!r && vm_files_find(&source, real))
		return err_set(c->err, ERR_INVALID, "cannot replace %s: it is a part of the source", to);
	path_beside(first, to, path_format(name, "new-%llx.vmdk", (unsigned long long)clock_wall_us()));
	return r;
}

static int delete_replaced(struct vm_call *c, const char *first)
{
	const char *to = js_string(c->args, "to");

	if (str_equal(first, to))
		return 0;
	return vm_run(c->env, "disk.delete", json_pack("{s:s}", "path", to), NULL, NULL, c->err);
}

static int take_final_name(struct vm_call *c, const char *first)
{
	const char *to = js_string(c->args, "to");
	const int r = str_equal(first, to) ? 0 : snap_disk_rename(c->store, first, to, c->err);

	if (r)
		err_wrap(c->err, "the new disk is called %s", first);
	return r;
}

static int op_copy_disk(struct vm_call *c)
{
	struct snap_clone_params p = { .adapter = js_string(c->args, "adapter"), .progress = c->progress };
	struct snap_disk *d = NULL;
	char first[PATH_MAX];
	int r = read_format(c, js_string(c->args, "to"), &p.format);

	c->store->accepts_earlier = js_flag(c->args, "earlier_state");
	if (!r)
		r = snap_disk_open(c->store, disk_path(c), 0, &d, c->err);
	if (!r && !js_string(c->args, "format"))
		p.format = snap_disk_provisioning(d);
	if (!r)
		r = choose_first_name(c, first);
	if (!r)
		r = snap_disk_clone(d, c->store, first, &p, NULL, c->err);
	(void)snap_disk_close(d, NULL);
	if (r)
		return r;
	r = delete_replaced(c, first);
	if (!r)
		return take_final_name(c, first);
	(void)snap_disk_delete(c->store, first, NULL);
	return r;
}

static int op_move_disk(struct vm_call *c)
{
	char first[PATH_MAX];
	int r = check_unused(c, VM_FILES_MOVE);

	if (!r)
		r = choose_first_name(c, first);
	if (!r)
		r = snap_disk_rename(c->store, disk_path(c), first, c->err);
	if (r)
		return r;
	r = delete_replaced(c, first);
	if (!r)
		return take_final_name(c, first);
	(void)snap_disk_rename(c->store, first, disk_path(c), NULL);
	return r;
}

/* The datastore's daemon can also change a disk that a VM uses.  Steals @given. */
static int change_in_daemon(struct vm_call *c, json_t *given)
{
	json_auto_t *args = given, *result = NULL;
	CTL_AUTO struct ctl_client *daemon = NULL;
	char real[PATH_MAX];

	if (!realpath(disk_path(c), real) || mnt_find(real, c->env->control_dirs, &daemon))
		return err_set(c->err, ERR_NOT_FOUND, "%s is not a disk on a mounted datastore", disk_path(c));
	js_str(args, "path", mnt_below(daemon, real));
	return ctl_call(daemon, "disk", args, -1, c->progress, &result, c->err);
}

static int op_extend(struct vm_call *c)
{
	const uint64_t bytes = js_number(c->args, "bytes");
	char vmx[PATH_MAX];
	int r = claim_quota(c, bytes, vmx);

	if (!r)
		r = vm_extend_disk(c, disk_path(c), bytes);
	return settle_quota(c, r);
}

static int op_track(struct vm_call *c)
{
	return change_in_daemon(c, json_pack("{s:s, s:b}", "action", "track", "on", js_flag(c->args, "on")));
}

static int list_changes(struct vm_call *c, struct snap_disk *d)
{
	json_t *areas = js_arr(c->result, "changes");
	uint64_t at = js_number(c->args, "offset");

	if (at > snap_disk_bytes(d))
		return err_set(c->err, ERR_RANGE, "the offset is beyond the end of the disk");
	while (at < snap_disk_bytes(d) && json_array_size(areas) < MAX_AREAS) {
		uint64_t length = snap_disk_bytes(d) - at;
		bool changed;
		int r = snap_changed(d, js_string(c->args, "since"), at, &length, &changed, c->err);

		if (r)
			return r;
		if (changed)
			json_array_append_new(
				areas, json_pack("{s:I, s:I}", "offset", (json_int_t)at, "length", (json_int_t)length));
		at += length;
	}
	js_u64(c->result, "end", at);
	return 0;
}

/* For the disk of a snapshot, or of a VM that is off.  Without "since", returns only the change ID. */
static int op_changes(struct vm_call *c)
{
	char id[SNAP_CHANGE_ID] = "";
	struct snap_disk *d = NULL;
	int r = snap_disk_open(c->store, disk_path(c), 0, &d, c->err);

	if (!r)
		r = snap_change_id(d, id, c->err);
	if (!r && js_string(c->args, "since"))
		r = list_changes(c, d);
	js_str(c->result, "change_id", id);
	(void)snap_disk_close(d, NULL);
	return r;
}

#define CHANGE (VM_OP_CHANGES | VM_OP_API)
#define OLD_DISK(flags) VM_ARG("path", VM_ARG_DISK, VM_ARG_REQUIRED | (flags))
#define NEW_DISK(name) VM_ARG(name, VM_ARG_PATH, VM_ARG_REQUIRED | VM_ARG_WRITTEN)
#define FORMAT VM_ARG("format", VM_ARG_TEXT, 0), VM_ARG("adapter", VM_ARG_TEXT, 0)
#define REPLACE VM_ARG("replace", VM_ARG_FLAG, 0)
#define SIZE VM_ARG("bytes", VM_ARG_BYTES, VM_ARG_REQUIRED)

static const struct vm_op operations[] = {
	{ .name = "disk.info",
	  .args = VM_ARGS(VM_ARG("path", VM_ARG_PATH, VM_ARG_REQUIRED), VM_ARG("format", VM_ARG_FLAG, 0)),
	  .flags = VM_OP_API,
	  .run = op_info },
	{ .name = "disk.create",
	  .args = VM_ARGS(NEW_DISK("path"), SIZE, FORMAT),
	  .flags = CHANGE,
	  .run = op_create_disk },
	{ .name = "disk.link",
	  .args = VM_ARGS(OLD_DISK(VM_ARG_WRITTEN), NEW_DISK("to")),
	  .flags = CHANGE,
	  .lock = VM_LOCK_DISK,
	  .run = op_link_disk },
	{ .name = "disk.fill",
	  .args = VM_ARGS(OLD_DISK(VM_ARG_WRITTEN),
			  { "how", VM_ARG_CHOICE, VM_ARG_REQUIRED, "inflate|zero|shrink", NULL }),
	  .flags = CHANGE,
	  .lock = VM_LOCK_DISK,
	  .run = op_fill_disk },
	{ .name = "disk.delete",
	  .args = VM_ARGS(OLD_DISK(VM_ARG_WRITTEN)),
	  .flags = CHANGE,
	  .lock = VM_LOCK_DISK,
	  .run = op_delete_disk },
	{ .name = "disk.copy",
	  .args = VM_ARGS(OLD_DISK(0), NEW_DISK("to"), FORMAT, REPLACE, VM_ARG("earlier_state", VM_ARG_FLAG, 0)),
	  .flags = CHANGE,
	  .run = op_copy_disk },
	{ .name = "disk.move",
	  .args = VM_ARGS(OLD_DISK(VM_ARG_WRITTEN), NEW_DISK("to"), REPLACE),
	  .flags = CHANGE,
	  .lock = VM_LOCK_DISK,
	  .run = op_move_disk },
	{ .name = "disk.extend",
	  .args = VM_ARGS(OLD_DISK(VM_ARG_WRITTEN), SIZE),
	  .flags = CHANGE,
	  .lock = VM_LOCK_DISK,
	  .run = op_extend },
	{ .name = "disk.track",
	  .args = VM_ARGS(OLD_DISK(VM_ARG_WRITTEN), VM_ARG("on", VM_ARG_BOOLEAN, VM_ARG_REQUIRED)),
	  .flags = CHANGE,
	  .lock = VM_LOCK_DISK,
	  .run = op_track },
	{ .name = "disk.changes",
	  .args = VM_ARGS(OLD_DISK(0), VM_ARG("since", VM_ARG_TEXT, 0), VM_ARG("offset", VM_ARG_NUMBER, 0)),
	  .flags = VM_OP_API | VM_OP_UNHURRIED,
	  .run = op_changes },
};
VM_REGISTER(operations)
