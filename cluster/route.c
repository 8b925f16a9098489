/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Runs each operation on the host that its descriptor names, so that every host controls every VM. */
#include <fcntl.h>
#include <sys/mman.h>

#include "cluster/private.h"

#define MAX_IMAGE_BYTES (64u << 20)
#define MAX_ATTEMPTS 4u

/* The functions that find a host return a new JSON string, or NULL. */
static json_t *known_owner(const char *vmx, bool *active)
{
	json_auto_t *reports = reports_live();
	const char *owner = report_owner(reports, vmx);

	*active = vm_is_active(json_object_get(json_object_get(json_object_get(reports, owner), "vms"), vmx));
	return json_string(owner);
}

static bool is_on_usable_datastore(const char *vmx)
{
	json_auto_t *survey = vm_datastore_survey(cluster_state.env, vmx);

	return vm_datastore_of(survey, vmx) && !vm_datastore_error(survey, vmx, NULL);
}

/* Without @thorough, a VM that has just started on another host is taken for one that is off. */
static json_t *host_of_file(const char *vmx, bool thorough)
{
	bool active;
	json_auto_t *hint = known_owner(vmx, &active), *owner = NULL, *reports = NULL;

	if (hint && !thorough) {
		reports_refresh(json_string_value(hint));
		owner = known_owner(vmx, &active);
		if (active && json_equal(owner, hint))
			return json_incref(owner);
	}
	if (!hint && !thorough && is_on_usable_datastore(vmx))
		return NULL;
	reports_refresh(NULL);
	reports = reports_live();
	return known_owner(vmx, &active) ?: json_string(report_reader(reports, vmx));
}

/* For a VM that is not on a datastore, which only its own host has registered. */
static json_t *host_of_name(const char *vm)
{
	json_auto_t *reports = NULL;
	const char *name;
	json_t *report;

	reports_refresh(NULL);
	reports = reports_live();
	json_object_foreach(reports, name, report)
		if (string_index(json_object_get(report, "own_vms"), vm) >= 0)
			return json_string(name);
	return NULL;
}

static int op_resolve(struct vm_call *c)
{
	js_str(c->result, "vmx", c->vmx);
	return 0;
}

static json_t *host_of_uid(const char *uid)
{
	json_auto_t *calls = peer_ask_all("peer.resolve", json_pack("{s:s}", "vm", uid));
	json_t *call;
	size_t i;

	json_array_foreach(calls, i, call)
		if (json_object_get(call, "result"))
			return json_string(js_string(call, "host"));
	return host_of_name(uid);
}

static json_t *host_of_vm(const json_t *member, const char *vm, bool thorough)
{
	const json_t *vms = config_part(member, "vms");
	const char *shared = js_string(json_object_get(vms, vm_registered_name(vms, vm)), "vmx");
	json_auto_t *reports = reports_live();
	MEM_AUTO char *vmx = NULL;

	if (shared || vm_name_of_vmx(vms, vm))
		return host_of_file(shared ?: vm, thorough);
	if (!vm_resolve(cluster_state.env, vm, &vmx, NULL))
		return report_reader(reports, vmx) ? host_of_file(vmx, thorough) : NULL;
	if (*vm == '/')
		return host_of_file(vm, true);
	return vm_uid_is_valid(vm) ? host_of_uid(vm) : host_of_name(vm);
}

static bool is_unregistered_path(const char *vm)
{
	CODEC_AUTO struct vm_host_settings state = vm_host_settings(cluster_state.env);

	return *vm == '/' && !vm_name_of_vmx(state.vms, vm);
}

static json_t *find_host(const struct vm_op *op, const json_t *args, bool thorough)
{
	json_auto_t *member = shared_get(&cluster_state.member);
	json_t *host;

	if (op->host == VM_HOST_NAMED)
		return json_string(js_string(args, "host"));
	if (!member || op->host == VM_HOST_CALLER || !js_string(args, "vm"))
		return NULL;
	host = host_of_vm(member, js_string(args, "vm"), thorough);
	/* Deleting or moving the VM anywhere else would leave that host's entry behind. */
	if (!host && op->flags & VM_OP_INVENTORY && is_unregistered_path(js_string(args, "vm")))
		return remote_vms_registrar(js_string(args, "vm"));
	return host;
}

static int op_fetch_screenshot(struct vm_call *c)
{
	FD_AUTO int fd = memfd_create("screenshot", MFD_CLOEXEC);
	MEM_AUTO char *image = NULL;
	char path[PATH_MAX];
	size_t len = 0;
	int r = vm_run(c->env, "screenshot",
		       json_pack("{s:s, s:s}", "vm", c->vmx, "file", path_format(path, "/proc/self/fd/%d", fd)), NULL,
		       NULL, c->err);

	if (!r && (r = hv_read_file(path, MAX_IMAGE_BYTES, &image, &len, c->err)) == 0)
		json_object_set_new(c->result, "image", base64_encode(image, len));
	return r;
}

/* The file belongs on this host. */
static int remote_screenshot(const char *host, const json_t *args, json_t **result, struct err *err)
{
	const char *path = js_string(args, "file") ?: "";
	json_auto_t *reply = NULL, *image = NULL;
	FD_AUTO int fd = -1;
	const int r =
		peer_call(host, "peer.screenshot", json_pack("{s:s}", "vm", js_string(args, "vm")), NULL, &reply, err);

	if (r)
		return r;
	if (vm_is_config(path) || str_ends_nocase(path, ".vmdk"))
		return err_set(err, ERR_REFUSED, "will not write a screenshot to %s; name a .png file", path);
	image = base64_decode(js_string(reply, "image") ?: "");
	fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0644);
	if (fd < 0 || hv_write_all(fd, json_string_value(image), json_string_length(image)))
		return err_sys(err, errno, "cannot write %s", path);
	*result = json_pack("{s:s}", "file", path);
	return 0;
}

static int run_here(const struct vm_env *env, const struct vm_op *op, const json_t *args,
		    const struct progress *progress, json_t **result, struct err *err)
{
	json_auto_t *member = shared_get(&cluster_state.member), *out = NULL;
	const int r = (op->host == VM_HOST_PLACED ? placement_start : vm_op_run)(env, op, args, progress, &out, err);

	if (!r && member && op == vm_op_named("status"))
		list_name_host(member, out, js_string(member, "host"));
	if (!r && result)
		*result = json_incref(out);
	return r;
}

/* With an old inventory, a change could take a new VM for the deleted one that had its path. */
static int refresh_inventory(const struct vm_op *op, const json_t *args, struct err *err)
{
	const char *vm = js_string(args, "vm");
	const bool uses_inventory = vm || op->flags & (VM_OP_API | VM_OP_INVENTORY);
	json_auto_t *config = NULL;

	if (!(op->flags & VM_OP_CHANGES) || !uses_inventory || config_reload_if_stale())
		return 0;
	config = config_current();
	if (op != vm_op_named("delete") || !vm_name_of_uid(json_object_get(config, "vms"), vm))
		return 0;
	return err_set(err, ERR_GONE,
		       "cannot delete %s: another host may have replaced that VM, and the cluster's datastore does not "
		       "answer; try again, or give the VM's name",
		       vm);
}

int route_receive(const struct vm_env *env, const struct vm_op *op, const json_t *args, const struct progress *progress,
		  json_t **result, struct err *err)
{
	const int r = refresh_inventory(op, args, err);

	return r ? r : run_here(env, op, args, progress, result, err);
}

/* Release 0.1.0 knows no IDs. */
static json_t *with_name(const json_t *args)
{
	json_auto_t *member = shared_get(&cluster_state.member);
	const char *name = vm_name_of_uid(config_part(member, "vms"), js_string(args, "vm"));
	json_t *copy = json_deep_copy(args);

	if (name)
		js_str(copy, "vm", name);
	return copy;
}

static int run_at(const char *host, const struct vm_op *op, const json_t *args, const struct progress *progress,
		  json_t **result, struct err *err)
{
	json_auto_t *sent = NULL;
	int r;

	if (!host || is_local_host(host))
		return run_here(cluster_state.env, op, args, progress, result, err);
	sent = with_name(args);
	if (op == vm_op_named("screenshot"))
		return remote_screenshot(host, sent, result, err);
	r = peer_call(host, op->name, json_incref(sent), progress, result, err);
	if (!r && op == vm_op_named("status"))
		js_bool(*result, "remote", true);
	return r;
}

/* A VM can start or migrate while an operation is on its way, or waits for its lock.  The operation then follows it. */
static bool may_be_elsewhere(const struct vm_op *op, int r, const json_t *result)
{
	if (op->host != VM_HOST_OWNER && op->host != VM_HOST_PLACED)
		return false;
	if (op->flags & VM_OP_CHANGES)
		return r == -EBUSY;
	return r == -ENODEV || r == -ETIMEDOUT ||
	       (vm_state_of(result) == VM_STATE_ON && !js_number(result, "supervisor_pid"));
}

/* This host has looked for a file of another host's datastore. */
static int explain_missing_file(const json_t *args, struct err *err)
{
	json_auto_t *member = shared_get(&cluster_state.member);
	const json_t *vms = config_part(member, "vms");
	const char *name = vm_registered_name(vms, js_string(args, "vm"));
	const char *vmx = js_string(json_object_get(vms, name), "vmx");

	if (!vmx || is_on_usable_datastore(vmx))
		return -ENOENT;
	return err_set(err, ERR_GONE, "no host that is online has the datastore of %s; see 'hv cluster status'", name);
}

int route_operation(const struct vm_env *env, const struct vm_op *op, const json_t *args,
		    const struct progress *progress, json_t **result, struct err *err)
{
	json_auto_t *host = NULL, *out = NULL;
	int r = refresh_inventory(op, args, err);

	(void)env;
	if (r)
		return r;
	host = find_host(op, args, false);
	r = run_at(json_string_value(host), op, args, progress, &out, err);
	for (unsigned attempt = 1; attempt < MAX_ATTEMPTS && may_be_elsewhere(op, r, out); attempt++) {
		json_auto_t *now = find_host(op, args, true);

		if (!now || (host ? json_equal(now, host) : is_local_host(json_string_value(now))))
			break;
		shared_set(&host, json_incref(now));
		shared_set(&out, NULL);
		r = run_at(json_string_value(host), op, args, progress, &out, err);
	}
	if (r == -ENOENT && !host && (op->host == VM_HOST_OWNER || op->host == VM_HOST_PLACED))
		return explain_missing_file(args, err);
	if (!r && result)
		*result = json_incref(out);
	return r;
}

static const struct vm_op operations[] = {
	{ .name = "peer.resolve", .args = VM_ARGS(VM_TARGET), .flags = VM_OP_OFFLINE, .run = op_resolve },
	{ .name = "peer.screenshot",
	  .args = VM_ARGS(VM_TARGET),
	  .flags = PEER_CHANGE | VM_OP_RUNTIME,
	  .run = op_fetch_screenshot },
};
VM_REGISTER(operations)
