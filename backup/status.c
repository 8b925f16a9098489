/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The last good backup of each VM, from the recorded results of the jobs. */
#include "backup/private.h"

/* Returns the present name of the VM that had the @result under @name, or NULL.  Release 0.1.0 recorded no ID. */
static const char *owner_of(json_t *vms, const char *name, const json_t *result)
{
	const char *vmx = js_string(result, "vmx") ?: "", *now;
	json_t *vm;

	if (js_string(result, "uid"))
		return vm_name_of_uid(vms, js_string(result, "uid"));
	json_object_foreach(vms, now, vm)
		if (js_is(vm, "upgraded_vmx", vmx))
			return now;
	return js_string(json_object_get(vms, name), "upgraded_vmx") ? name : NULL;
}

/* Release 0.1.0 recorded one backup for both a VM and its copy.  Returns the other one's name, or NULL. */
static const char *rival_of(json_t *results, const json_t *result)
{
	const char *backup = js_string(result, "backup") ?: "", *number = strrchr(backup, '/'), *name;
	json_t *other;

	json_object_foreach(number ? results : NULL, name, other) {
		const bool same_set =
			strncmp(js_string(other, "backup") ?: "", backup, (size_t)(number - backup) + 1) == 0;

		if (!same_set || js_is(other, "vmx", js_string(result, "vmx") ?: ""))
			continue;
		if (!js_string(result, "uid") || js_is(other, "backup", backup))
			return name;
	}
	return NULL;
}

static void add_results(json_t *rows, json_t *vms, const char *job, const json_t *state)
{
	json_t *results = json_object_get(state, "vms"), *result;
	const char *name;

	json_object_foreach(results, name, result) {
		json_t *row = json_object_get(rows, owner_of(vms, name, result));
		const char *rival = rival_of(results, result);

		if (rival && row != json_object_get(rows, owner_of(vms, rival, json_object_get(results, rival)))) {
			json_object_set_new(
				row, "error",
				json_sprintf("%s: its backups are shared with %s, and may be of that VM; run the job",
					     job, rival));
		} else if (js_number(result, "time") > js_number(row, "time")) {
			json_object_set(row, "time", json_object_get(result, "time"));
			json_object_set(row, "backup", json_object_get(result, "backup"));
		}
		if (!row)
			row = json_object_get(rows, name);
		if (js_string(result, "error"))
			json_object_set_new(row, "error", json_sprintf("%s: %s", job, js_string(result, "error")));
	}
}

static int op_status(struct vm_call *c)
{
	json_auto_t *jobs = vm_shared_read(c->env, BACKUP_SECTION), *vms = host_state_member(c->env, "vms"),
		    *document = NULL;
	json_auto_t *rows = json_object();
	const int r = json_object_size(jobs) ? cluster_document_read(CLUSTER_BACKUP_DOCUMENT, &document, c->err) : 0;
	json_t *list = js_arr(c->result, "vms"), *entry, *item;
	const char *name;
	size_t i;

	json_object_foreach(vms, name, entry) {
		json_object_set_new(
			rows, name,
			json_pack("{s:s, s:s, s:[]}", "name", name, "uid", js_string(entry, "uid"), "jobs"));
		json_array_append(list, json_object_get(rows, name));
	}
	json_object_foreach(jobs, name, entry) {
		json_auto_t *selected = backup_job_select(c->env, entry);

		json_array_foreach(selected, i, item)
			json_array_append_new(json_object_get(json_object_get(rows, json_string_value(item)), "jobs"),
					      json_string(name));
		add_results(rows, vms, name, backup_job_state(document, entry));
	}
	return r;
}

static const struct vm_op operations[] = {
	{ .name = "backup.status",
	  .summary = "show the last good backup of each VM",
	  .flags = VM_OP_API,
	  .output = "vms: VM=name JOBS=jobs LAST GOOD (UTC)=time BACKUP=backup ERROR=error",
	  .run = op_status },
};
VM_REGISTER(operations)
