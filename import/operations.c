/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The operations "import", its alias "ova.import", and "import.list". */
#include "import/private.h"

int (*import_open_remote)(struct vm_call *c, struct import_source **s);

size_t import_scheme_length(const char *source)
{
	static const char *const schemes[] = { "esxi://", IMPORT_VCENTER_SCHEME };

	for (size_t i = 0; i < ARRAY_LEN(schemes); i++)
		if (strncasecmp(source, schemes[i], strlen(schemes[i])) == 0)
			return strlen(schemes[i]);
	return 0;
}

static void close_source(struct import_source **s)
{
	if (*s)
		(*s)->ops->close(*s);
}

#define SOURCE_AUTO __attribute__((cleanup(close_source)))

static int op_list(struct vm_call *c)
{
	SOURCE_AUTO struct import_source *s = NULL;
	const int r = import_open_remote(c, &s);

	if (!r)
		json_object_update(c->result, s->inventory);
	return r;
}

int import_find_vm(struct vm_call *c, const json_t *machines, const char *name, const char *lister, json_t *chosen)
{
	json_t *vm, *found = NULL;
	size_t i;

	json_array_foreach(machines, i, vm) {
		if (!js_is(vm, "name", name) && !js_is(vm, "vmx", name))
			continue;
		if (found)
			return err_set(c->err, ERR_INVALID,
				       "several VMs are called \"%s\"; give the path of one, such as \"%s\"", name,
				       js_string(vm, "vmx"));
		found = vm;
	}
	if (!js_string(found, "vmx"))
		return err_set(c->err, ERR_NOT_FOUND, "the source has no accessible VM \"%s\"; list them with '%s'",
			       name, lister);
	return json_array_append(chosen, found) ? err_set(c->err, ERR_NOMEM, "import") : 0;
}

/* A dry run reports all obstacles.  Otherwise the first one ends the command, before any VM is touched. */
static int check_machines(struct import_source *s, const json_t *chosen, json_t *used)
{
	json_auto_t *claims = json_object(), *plans = json_array();
	struct vm_call *c = s->c;
	uint64_t errors = 0;
	json_t *vm;
	size_t i;

	json_array_foreach(chosen, i, vm) {
		struct import_job j = { .c = c, .source = s, .vm = vm, .used = used, .trial = true };
		json_t *plan = js_add(plans);
		int r;

		if (!progress_report(c->progress, "checking", i, json_array_size(chosen), "VMs"))
			return err_set(c->err, ERR_INTERRUPTED, "the import was cancelled");
		r = import_preflight(&j, claims, plan);
		import_release(&j, false);
		errors += js_number(plan, "errors");
		if (r && (!js_flag(c->args, "dry_run") || c->err->cause == ERR_PATH_LOST)) {
			err_wrap(c->err, "cannot import %s", js_string(vm, "name"));
			return r;
		}
	}
	if (js_flag(c->args, "dry_run")) {
		json_object_set(c->result, "plans", plans);
		js_u64(c->result, "errors", errors);
	}
	return 0;
}

static int import_machines(struct vm_call *c, json_t *used)
{
	SOURCE_AUTO struct import_source *s = NULL;
	json_auto_t *chosen = json_array();
	int r = c->vmx ? import_open_local(c, &s) : import_open_remote(c, &s);
	json_t *imported = json_object_get(c->result, "imported"), *item;
	char lister[PATH_MAX];
	size_t i;

	if (!r && c->vmx)
		json_array_extend(chosen, json_object_get(s->inventory, "machines"));
	json_array_foreach(json_object_get(c->args, "vms"), i, item) {
		if (!r)
			r = import_find_vm(c, json_object_get(s->inventory, "machines"), json_string_value(item),
					   path_format(lister, "hv import %s", js_string(c->args, "source")), chosen);
	}
	if (!r)
		r = check_machines(s, chosen, used);
	for (i = 0; !r && !js_flag(c->args, "dry_run") && i < json_array_size(chosen); i++) {
		struct import_job j = { .c = c, .source = s, .vm = json_array_get(chosen, i), .used = used };

		r = import_vm(&j, js_add(imported));
		if (r && i)
			err_wrap(c->err, "the first %zu of %zu VMs were imported", i, json_array_size(chosen));
	}
	return r;
}

static int import_file(struct vm_call *c, json_t *used)
{
	json_t *out = js_add(json_object_get(c->result, "imported"));
	char stem[PATH_MAX], base[PATH_MAX], vmx[PATH_MAX];
	const char *name = js_string(c->args, "name");
	int r;

	if (!name)
		name = vm_file_stem(vm_file(base, path_basename(js_string(c->args, "file")), 0, ""), stem);
	r = import_package(c, used, name, js_string(c->args, "datastore"), vmx);
	if (r)
		return r;
	js_str(out, "name", name);
	return import_finish(c, vmx, out);
}

static int check_destination(struct vm_call *c)
{
	CODEC_AUTO struct vm_place place = { 0 };
	const int r = vm_place_find(c, &place);

	if (r)
		return r;
	return import_check_mappings(c);
}

static int check_arguments(struct vm_call *c)
{
	static const char *const of_hosts[] = { "vms", "user", "password", "fingerprint", "warm", "timeout" };
	const size_t vms = json_array_size(json_object_get(c->args, "vms"));
	const bool remote = js_string(c->args, "source");

	if (remote + !!c->vmx + !!js_string(c->args, "file") != 1 || (remote && !vms))
		return err_set(c->err, ERR_INVALID,
			       "name one source: esxi://HOST with VMs, a .vmx, an .ova or an .ovf");
	for (size_t i = 0; !remote && i < ARRAY_LEN(of_hosts); i++)
		if (json_object_get(c->args, of_hosts[i]))
			return err_set(c->err, ERR_INVALID, "\"%s\" is only for a source esxi://HOST", of_hosts[i]);
	if (!js_string(c->args, "file") && (js_flag(c->args, "thick") || js_string(c->args, "system")))
		return err_set(c->err, ERR_INVALID, "--thick and --system are only for an .ova or an .ovf");
	if (!js_string(c->args, "file") && js_string(c->args, "deployment_option"))
		return err_set(c->err, ERR_INVALID, "--deployment-option is only for an .ova or an .ovf");
	if (!js_string(c->args, "file") && vm_properties_given(c->args))
		return err_set(c->err, ERR_INVALID,
			       "OVF properties are only for an .ova or an .ovf; set them after the import");
	if (!js_string(c->args, "datastore"))
		return err_set(c->err, ERR_INVALID, "name the datastore for the VM with --datastore");
	if (vms > 1 && js_string(c->args, "name"))
		return err_set(c->err, ERR_INVALID, "--name is for one VM");
	if (json_object_get(c->args, "timeout") && (!js_flag(c->args, "warm") || !js_number(c->args, "timeout")))
		return err_set(c->err, ERR_INVALID, "--timeout needs --warm, and at least 1 second");
	if (js_flag(c->args, "allow_outage") && !js_flag(c->args, "warm"))
		return err_set(c->err, ERR_INVALID, "--allow-outage needs --warm");
	if (js_flag(c->args, "dry_run") && js_string(c->args, "file"))
		return err_set(c->err, ERR_INVALID, "--dry-run is only for esxi://HOST or a .vmx");
	return check_destination(c);
}

static int op_import(struct vm_call *c)
{
	json_auto_t *used = json_object();
	int r = check_arguments(c);

	js_arr(c->result, "imported");
	if (!r)
		r = js_string(c->args, "file") ? import_file(c, used) : import_machines(c, used);
	if (!r)
		import_warn_of_unused(c, used);
	return r;
}

static int op_ova_import(struct vm_call *c)
{
	json_auto_t *used = json_object();
	int r = check_destination(c);
	char vmx[PATH_MAX];

	if (!r)
		r = import_package(c, used, js_string(c->args, "name"), js_string(c->args, "dir"), vmx);
	if (!r)
		import_warn_of_unused(c, used);
	return r;
}

/* Other sources leave what the same command resumes from. */
static int recover(struct vm_call *c)
{
	if (js_flag(c->args, "warm") && !js_flag(c->args, "dry_run")) /* the password is not stored */
		return err_set(c->err, ERR_INVALID,
			       "a VM may be off at the source; "
			       "repeat the command, or start it there unless it is registered here");
	return js_string(c->args, "file") ? vm_recover_creation(c) : -EINTR;
}

#define SHARED_ARGS                                                                                                 \
	{ "map_network", VM_ARG_NAMES, VM_ARG_MAPPING, "OLD=NEW",                                                   \
	  "connect the NICs of the network OLD to NEW; can be repeated" },                                          \
		VM_PLACE_OPTIONS, VM_PROPERTY_ARGS,                                                                 \
		{ "thick", VM_ARG_FLAG, 0, NULL, "allocate the disks of an OVA or OVF in full" },                   \
		{ "deployment_option", VM_ARG_TEXT, 0, "ID", "a configuration of the OVA or OVF, such as a size" }, \
		{ "system", VM_ARG_TEXT, 0, "ID", "the VM to take from an OVA or OVF that has several" }

static const struct vm_op operations[] = {
	{ .name = "import",
	  .summary = "list or import the VMs of an ESXi host, or import a .vmx, .ova or .ovf",
	  .args = VM_ARGS(
		  { "source", VM_ARG_TEXT, VM_ARG_OPERAND, "esxi://HOST|FILE", NULL },
		  { "vms", VM_ARG_NAMES, VM_ARG_OPERAND, "VM...", NULL }, VM_ARG("vm", VM_ARG_VM, 0),
		  VM_ARG("file", VM_ARG_PATH, 0),
		  { "datastore", VM_ARG_DATASTORE, VM_ARG_SHORT | VM_ARG_WRITTEN, "DATASTORE",
		    "where the files go unless they are mapped" },
		  { "name", VM_ARG_TEXT, 0, "NAME", "another name for the VM" }, SHARED_ARGS,
		  { "map_datastore", VM_ARG_NAMES, VM_ARG_MAPPING, "OLD=NEW",
		    "put the files of the datastore OLD on NEW; can be repeated" },
		  IMPORT_HOST_ARGS,
		  { "warm", VM_ARG_FLAG, 0, NULL, "copy most of a running VM first, then shut it down" },
		  { "timeout", VM_ARG_NUMBER, 0, "SECONDS", "time for that shutdown (default: 600)" },
		  { "allow_outage", VM_ARG_FLAG, 0, NULL, "if a warm copy is not possible, shut the VM down first" },
		  { "dry_run", VM_ARG_FLAG, 0, NULL, "only check, and show the plan with the downtime" },
		  { "start", VM_ARG_FLAG, 0, NULL, "start each VM after its import" }),
	  .flags = VM_OP_CHANGES | VM_OP_API | VM_OP_CONFINED | VM_OP_INVENTORY,
	  .host = VM_HOST_CALLER,
	  .run = op_import,
	  .recover = recover },
	{ .name = "ova.import",
	  .summary = "import an OVA or OVF file as 'hv import' does",
	  .args = VM_ARGS({ "file", VM_ARG_PATH, VM_ARG_MAIN, "FILE", NULL },
			  { "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL },
			  { "dir", VM_ARG_DIRECTORY, VM_ARG_MAIN | VM_ARG_WRITTEN, "DATASTORE", NULL }, SHARED_ARGS),
	  .flags = VM_OP_CHANGES | VM_OP_STANDALONE | VM_OP_API | VM_OP_INVENTORY,
	  .output = "=vmx",
	  .run = op_ova_import,
	  .recover = recover },
	{ .name = "import.list",
	  .args = VM_ARGS(VM_ARG("source", VM_ARG_TEXT, VM_ARG_REQUIRED), IMPORT_HOST_ARGS),
	  .flags = VM_OP_API | VM_OP_ADMIN | VM_OP_UNHURRIED,
	  .run = op_list },
};
VM_REGISTER(operations)
