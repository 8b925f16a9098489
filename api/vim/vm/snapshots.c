/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Snapshots and changed block tracking.  The data of a snapshot has its VM in "#vm". */
#include "api/vim/vim.h"

json_t *vim_snapshots_of(struct vim_call *v, const json_t *vm)
{
	if (!json_object_get(vm, "drives"))
		return NULL;
	return json_object_get(vim_query(v, "snapshot.list", vim_vm_args(vm, json_pack("{s:b}", "partial", true))),
			       "snapshots");
}

json_t *vim_snapshot_ref(const json_t *vm, const json_t *snapshot)
{
	char id[PATH_MAX];

	path_format(id, "%s-snapshot-%u", js_string(vm, "moid"), (unsigned)js_number(snapshot, "id"));
	return snapshot ? vim_ref("VirtualMachineSnapshot", id) : NULL;
}

json_t *vim_find_snapshot(struct vim_call *v, const char *id)
{
	char vm_id[16];
	json_t *vm = sscanf(id, "%15[0-9]", vm_id) == 1 ? vim_find_vm(v, vm_id) : NULL, *all = vim_snapshots_of(v, vm),
	       *s;

	EACH(s, all)
		if (js_is(vim_keep(v, vim_snapshot_ref(vm, s)), "#text", id) && !json_object_set(s, "#vm", vm))
			return s;
	return NULL;
}

int vim_snapshot_of_vm(struct vim_call *v, const json_t *ref, json_t **snapshot)
{
	*snapshot = ref ? vim_find_snapshot(v, text_of(ref) ?: "") : NULL;
	return !ref || js_is(json_object_get(*snapshot, "#vm"), "moid", v->self.id) ? 0 : vim_invalid(v, "snapshot");
}

static json_t *current_snapshot(const json_t *all)
{
	json_t *s;

	EACH(s, all)
		if (js_flag(s, "current"))
			return s;
	return NULL;
}

/* A child is newer than its parent, which also keeps a damaged list from forming a cycle. */
static bool is_child(const json_t *snapshot, uint64_t parent)
{
	return js_number(snapshot, "parent") == parent && js_number(snapshot, "id") > parent;
}

static json_t *tree(const json_t *vm, const json_t *all, uint64_t parent)
{
	json_t *list = vim_array("VirtualMachineSnapshotTree"), *s;

	EACH(s, all) {
		if (!is_child(s, parent))
			continue;
		vim_add(list, DATA("VirtualMachineSnapshotTree", VAL("snapshot", vim_snapshot_ref(vm, s)),
				   VAL("vm", vim_ref_to("VirtualMachine", vm)), STR("name", js_string(s, "name")),
				   STR("description", js_string(s, "description")), INT("id", js_number(s, "id")),
				   TIME("createTime", js_number(s, "created_us") / 1000000 ?: 1),
				   STR("state", js_flag(s, "memory") ? "poweredOn" : "poweredOff"),
				   BOOL("quiesced", js_is(s, "consistency", "quiesced")),
				   VAL("childSnapshotList", tree(vm, all, js_number(s, "id")))));
	}
	return list;
}

GETTER(vim_get_snapshot_info)
{
	const json_t *all = vim_snapshots_of(v, o->data);

	if (!json_array_size(all))
		return NULL;
	return DATA("VirtualMachineSnapshotInfo",
		    VAL("currentSnapshot", vim_snapshot_ref(o->data, current_snapshot(all))),
		    VAL("rootSnapshotList", tree(o->data, all, 0)));
}

static json_t *child_refs(struct vim_call *v, const json_t *vm, uint64_t parent)
{
	json_t *list = vim_array(MOREF), *all = vim_snapshots_of(v, vm), *s;

	EACH(s, all)
		if (is_child(s, parent))
			vim_add(list, vim_snapshot_ref(vm, s));
	return list;
}

GETTER(vim_get_root_snapshots)
{
	return child_refs(v, o->data, 0);
}

static GETTER(get_children)
{
	return child_refs(v, json_object_get(o->data, "#vm"), js_number(o->data, "id"));
}

static GETTER(get_vm)
{
	return vim_ref_to("VirtualMachine", json_object_get(o->data, "#vm"));
}

json_t *vim_vm_at(struct vim_call *v, const json_t *owner, const json_t *snapshot)
{
	json_t *vm = vim_keep(v, json_copy((json_t *)owner)), *drives = js_arr(vm, "drives"), *disk;

	EACH(disk, json_object_get(snapshot, "disks")) {
		const char *path = js_string(disk, "file");

		json_array_append_new(drives,
				      DATA(NULL, STR("node", js_string(disk, "node")), STR("kind", "disk"),
					   STR("path", path), STR("mode", "persistent"), BOOL("frozen", true),
					   VAL("bytes", json_incref(vim_arg(vim_disk_info(v, path), "bytes")))));
	}
	return vm;
}

static GETTER(get_config)
{
	return vim_vm_config(v, vim_vm_at(v, json_object_get(o->data, "#vm"), o->data));
}

const struct property snapshot_properties[] = {
	{ "config", .get = get_config },
	{ "childSnapshot", .get = get_children },
	{ "vm", .get = get_vm },
	{ 0 },
};

int vim_do_create_snapshot(struct vim_call *v)
{
	const bool memory = vim_arg_flag(v->args, "memory") && vm_state_of(v->self.data) != VM_STATE_OFF;
	json_t *args = DATA(NULL, STR("name", vim_arg_text(v->args, "name")),
			    STR("description", vim_arg_text(v->args, "description")), BOOL("memory", memory),
			    BOOL("no_quiesce", !vim_arg_flag(v->args, "quiesce")), BOOL("wait", true));
	json_auto_t *created = NULL;
	const int r = vim_vm_operation(v, "snapshot.create", args, &created);

	v->result = vim_snapshot_ref(v->self.data, created);
	return r;
}

static json_t *snapshot_args(const json_t *snapshot)
{
	return DATA(NULL, INT("id", js_number(snapshot, "id")), BOOL("wait", true));
}

int vim_do_revert(struct vim_call *v)
{
	const json_t *vm = json_object_get(v->self.data, "#vm") ?: v->self.data;
	const json_t *snapshot = vm == v->self.data ? current_snapshot(vim_snapshots_of(v, vm)) : v->self.data;
	const bool stay_off = vim_arg_flag(v->args, "suppressPowerOn");
	json_auto_t *result = NULL;
	int r = 0;

	if (!snapshot)
		return vim_fail(v, EMPTY("NotFound"), "the VM has no current snapshot");
	if (stay_off && strcmp(vim_power_state(vm), "poweredOn") == 0)
		r = vim_vm_operation(v, "stop", DATA(NULL, BOOL("hard", true)), NULL);
	if (!r)
		r = vim_vm_operation(v, "snapshot.revert", snapshot_args(snapshot), &result);
	return r || stay_off || vm_state_of(result) != VM_STATE_SUSPENDED ? r
									  : vim_vm_operation(v, "resume", NULL, NULL);
}

int vim_do_rename_snapshot(struct vim_call *v)
{
	const char *name = vim_arg_text(v->args, "name");

	return vim_vm_operation(
		v, "snapshot.rename",
		vim_extend(snapshot_args(v->self.data), DATA(NULL, STR("name", name && *name ? name : NULL),
							     STR("description", vim_arg_text(v->args, "description")))),
		NULL);
}

static int remove_tree(struct vim_call *v, const json_t *all, const json_t *snapshot)
{
	json_t *s;
	int r = 0;

	EACH(s, all)
		if (!r && is_child(s, js_number(snapshot, "id")))
			r = remove_tree(v, all, s);
	if (r)
		return r;
	return vim_vm_operation(v, "snapshot.delete", snapshot_args(snapshot), NULL);
}

int vim_do_remove_snapshot(struct vim_call *v)
{
	return remove_tree(v,
			   vim_arg_flag(v->args, "removeChildren")
				   ? vim_snapshots_of(v, json_object_get(v->self.data, "#vm"))
				   : NULL,
			   v->self.data);
}

int vim_do_changed_areas(struct vim_call *v)
{
	const int64_t offset = vim_arg_number(v->args, "startOffset", 0);
	json_t *snapshot, *disk, *areas, *area, *found;
	const int r = vim_snapshot_of_vm(v, vim_arg(v->args, "snapshot"), &snapshot);
	const char *path;

	if (r)
		return r;
	if (!snapshot && vm_state_of(v->self.data) != VM_STATE_OFF)
		return vim_invalid(v, "snapshot");
	disk = vim_find_device(
		vim_keep(v, vim_vm_devices(v, snapshot ? vim_vm_at(v, v->self.data, snapshot) : v->self.data)),
		vim_arg_number(v->args, "deviceKey", 0));
	if (!js_is(disk, "#type", "VirtualDisk"))
		return vim_invalid(v, "deviceKey");
	path = vim_arg_text(disk, "backing.fileName");
	found = vim_try_query(v, "disk.changes",
			      DATA(NULL, STR("path", path), STR("since", vim_arg_text(v->args, "changeId") ?: ""),
				   VAL("offset", json_integer(offset))));
	if (!found)
		return vim_fail(v, DATA("FileFault", STR("file", path)), "%s", v->client->err.msg);
	areas = vim_array("DiskChangeExtent");
	EACH(area, json_object_get(found, "changes"))
		vim_add(areas, DATA("DiskChangeExtent", LONG("start", js_number(area, "offset")),
				    LONG("length", js_number(area, "length"))));
	v->result = DATA("DiskChangeInfo", LONG("startOffset", offset),
			 LONG("length", (int64_t)js_number(found, "end") - offset), VAL("changedArea", areas));
	return 0;
}
