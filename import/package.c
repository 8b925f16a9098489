/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A source that is an OVA or OVF file. */
#include <fnmatch.h>
#include <sys/stat.h>

#include "import/private.h"

struct package {
	const char *name;
	json_t *used;
};

static struct snap_ovf_choice choice_of(const struct vm_call *c)
{
	return (struct snap_ovf_choice){ js_string(c->args, "system"), js_string(c->args, "deployment_option") };
}

static int configure(struct vm_call *c, const struct package *package, const char *vmx)
{
	json_auto_t *settings = json_object();
	DICT_AUTO struct dict *config = NULL;
	int r = hv_dict_read(vmx, &config, c->err);

	if (!r)
		r = settings_identify(settings, package->name, c->err);
	if (!r)
		r = vm_properties_change(c, config, settings);
	if (r)
		return r;
	for (size_t i = 0; dict_name(config, i); i++) {
		const char *key = dict_name(config, i), *mapped = NULL;

		if (!fnmatch("ethernet*.networkName", key, FNM_CASEFOLD))
			mapped = import_mapped(c, package->used, "network", dict_get(config, key));
		if (mapped)
			settings_set(settings, "", key, mapped);
	}
	return settings_save(settings, c->store, vmx, c->err);
}

static int fill(struct vm_call *c, const char *staged, void *ctx)
{
	const struct package *package = ctx;
	const struct snap_ova_params p = { .from = js_string(c->args, "file"),
					   .temp = staged,
					   .to = c->store,
					   .dir = staged,
					   .name = path_basename(staged),
					   .format = js_flag(c->args, "thick") ? SNAP_F_ZEROEDTHICK : SNAP_F_THIN,
					   .progress = c->progress,
					   .choice = choice_of(c) };
	MEM_AUTO char *vmx = NULL;
	int r;

	if (mkdir(staged, 0755))
		return err_sys(c->err, errno, "cannot create %s", staged);
	vm_collect_warnings(c);
	r = snap_ova_import(&p, &vmx, c->err);
	vm_collect_warnings(NULL);
	if (r)
		return r;
	return configure(c, package, vmx);
}

/* A wrong property is refused before the disks are copied.  The import itself reports the warnings. */
static int check_properties(const struct vm_call *c)
{
	json_auto_t *settings = json_object(), *result = json_object();
	struct vm_call trial = { .env = c->env, .args = c->args, .result = result, .err = c->err };
	const struct snap_ovf_choice choice = choice_of(c);
	DICT_AUTO struct dict *config = NULL;
	int r;

	vm_collect_warnings(&trial);
	r = snap_ova_properties(js_string(c->args, "file"), &choice, &config, c->err);
	vm_collect_warnings(NULL);
	if (r)
		return r;
	return vm_properties_change(&trial, config, settings);
}

int import_package(struct vm_call *c, json_t *used, const char *name, const char *where, char vmx[PATH_MAX])
{
	struct package package = { name, used };
	char parent[PATH_MAX], dir[PATH_MAX];
	int r = vm_check_new_name(c, name);

	if (!r && vm_properties_given(c->args))
		r = check_properties(c);
	if (!r)
		r = vm_resolve_dir(c, where, parent);
	if (!r)
		r = vm_directory_for_name(c, parent, name, NULL, dir);
	if (!r)
		r = vm_create_directory(c, parent, path_basename(dir), fill, &package);
	if (r)
		return r;
	path_format(vmx, "%s/%s.vmx", dir, path_basename(dir));
	r = vm_run_step(c, "register", import_registration_args(c, vmx, name));
	if (r)
		err_wrap(c->err, "%s was created, but not registered", vmx);
	return r;
}
