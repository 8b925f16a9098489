/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The structure of a site file. */
#include <ctype.h>
#include <fnmatch.h>

#include "backup/site/apply.h"
#include "backup/site/shape.h"

#define SITE_FILE_VERSION 1
#define MAX_AMOUNT 1000000000u

static int check_node(const struct vm_tree *tree, const char *text, struct err *err)
{
	char path[PATH_MAX];
	const int status = vm_tree_parse(tree, text, path, err);

	if (status || strcmp(path, text) == 0)
		return status;
	return err_set(err, ERR_INVALID, "write the %s \"%.200s\" without extra slashes", tree->section->noun, text);
}

static int check_folder(const char *text, struct err *err)
{
	return check_node(&vm_folder_tree, text, err);
}

static int check_pool(const char *text, struct err *err)
{
	return check_node(&vm_pool_tree, text, err);
}

static int check_vm_name(const char *text, struct err *err)
{
	bool valid = text[strspn(text, " ")] && !vm_is_config(text);

	for (const char *p = text; *p; p++)
		valid &= *p != '/' && !iscntrl((unsigned char)*p);
	if (valid)
		return 0;
	return err_set(err, ERR_INVALID, "a VM's name cannot be blank, look like a path or have a control character");
}

static int check_path(const char *text, struct err *err)
{
	char whole[PATH_MAX];

	path_format(whole, "/%s", text);
	if (vm_is_config(text) && !strstr(whole, "//") && !strstr(whole, "/./") && !strstr(whole, "/../"))
		return 0;
	return err_set(err, ERR_INVALID, "the path must be that of a .vmx within the datastore, such as web/web.vmx");
}

static int check_nic(const char *text, struct err *err)
{
	if (!fnmatch("ethernet[0-9]", text, 0))
		return 0;
	return err_set(err, ERR_INVALID, "\"%.200s\" is no NIC; expected ethernet0 to ethernet9", text);
}

static int check_trunk(const char *text, struct err *err)
{
	struct vm_vlans vlans;

	return vm_vlans_parse(text, &vlans, err);
}

char *apply_uid_of(const json_t *file, const json_t *vm, char uid[VM_UID_TEXT])
{
	const char *name = js_string(vm, "datastore");
	const json_t *datastore = json_object_get(json_object_get(file, "datastores"), name);
	char seed[PATH_MAX];

	path_format(seed, "site file %s %s %s", js_string(datastore, "uuid") ?: name, js_string(vm, "path"),
		    js_string(vm, "uuid") ?: "");
	return vm_uid_derive(seed, uid);
}

static int check_vm(const json_t *file, const char *key, const json_t *vm, json_t *seen, struct err *err)
{
	const char *name = js_string(vm, "datastore");
	const json_t *datastore = json_object_get(json_object_get(file, "datastores"), name);
	char place[PATH_MAX];

	path_format(place, "%s/%s", js_string(datastore, "uuid") ?: name, js_string(vm, "path"));
	if (js_string(seen, place))
		return err_set(err, ERR_INVALID, "the VM \"%s\" has the same files; remove one",
			       js_string(seen, place));
	js_str(seen, place, key);
	return 0;
}

static int check_tag(const json_t *file, const char *key, const json_t *tag, json_t *seen, struct err *err)
{
	const size_t n = strcspn(key, "/");

	(void)tag, (void)seen;
	if (key[n] && json_object_getn(json_object_get(file, "categories"), key, n))
		return 0;
	return err_set(err, ERR_NOT_FOUND, "write the tag as CATEGORY/TAG, with one from the section \"categories\"");
}

static int check_network(const json_t *file, const char *key, const json_t *network, json_t *seen, struct err *err)
{
	(void)file, (void)key, (void)seen;
	if (js_number(network, "vlan") && js_string(network, "trunk"))
		return err_set(err, ERR_INVALID, "a network has either \"vlan\" or \"trunk\"; remove one");
	return 0;
}

static int check_rule(const json_t *file, const char *key, const json_t *rule, json_t *seen, struct err *err)
{
	const bool on_hosts = js_is(rule, "type", "run-on") || js_is(rule, "type", "avoid");

	(void)file, (void)key, (void)seen;
	if (on_hosts == (json_array_size(json_object_get(rule, "hosts")) > 0))
		return 0;
	return err_set(err, ERR_INVALID, "a rule of this type %s", on_hosts ? "needs \"hosts\"" : "has no \"hosts\"");
}

static int check_grant(const json_t *file, const char *key, const json_t *grant, json_t *seen, struct err *err)
{
	const int places = !!js_string(grant, "folder") + !!js_string(grant, "pool");

	(void)file, (void)key, (void)seen;
	if (js_is(grant, "role", "admin") && places)
		return err_set(err, ERR_INVALID, "the role admin has the whole site; use the role owner");
	if (places > 1 || (!places && !js_is(grant, "role", "admin") && !js_is(grant, "role", "read-only")))
		return err_set(err, ERR_INVALID, "this grant needs either \"folder\" or \"pool\"");
	return 0;
}

/* clang-format off */
#define SHAPE(...) (&(const struct shape){ __VA_ARGS__ })
#define MEMBERS(...) .kind = SHAPE_RECORD, .of = (const struct shape[]){ __VA_ARGS__, { .name = NULL } }
#define TEXT(key) { .name = (key) }
#define FLAG(key) { .name = (key), .kind = SHAPE_FLAG }
#define NUMBER(key, highest) { .name = (key), .kind = SHAPE_NUMBER, .max = (highest) }
#define TEXTS(key, section) { .name = (key), .kind = SHAPE_LIST, .of = SHAPE(.refers = (section)) }
#define ALLOCATION(resource) TEXT(resource "_shares"), NUMBER(resource "_reservation", MAX_AMOUNT), \
	NUMBER(resource "_limit", MAX_AMOUNT), FLAG(resource "_expandable")

static const struct shape vm_shape = {
	.check_record = check_vm,
	MEMBERS({ .name = "datastore", .required = true, .refers = "datastores" },
		{ .name = "path", .required = true, .check_text = check_path },
		TEXT("uuid"),
		{ .name = "folder", .refers = "folders" },
		{ .name = "pool", .refers = "pools" },
		FLAG("running"),
		{ .name = "nics", .kind = SHAPE_MAP, .check_text = check_nic, .of = SHAPE(.refers = "networks") },
		TEXTS("tags", "tags"),
		{ .name = "attributes", .kind = SHAPE_MAP, .refers = "attributes", .of = SHAPE(.kind = SHAPE_TEXT) },
		{ .name = "ha", .choices = "low|medium|high" },
		{ .name = "autostart",
		  MEMBERS({ .name = "host", .required = true }, NUMBER("order", INT32_MAX), NUMBER("delay", 3600)) }),
};

static const struct shape file_shape = { MEMBERS(
	NUMBER("version", SITE_FILE_VERSION),
	{ .name = "cluster",
	  MEMBERS({ .name = "drs", .choices = "manual|automatic" }, FLAG("ha_default"), NUMBER("host_failures", 64)) },
	{ .name = "datastores", .kind = SHAPE_MAP,
	  .of = SHAPE(MEMBERS(TEXT("uuid"), TEXT("device"), TEXT("mountpoint"), TEXT("options"))) },
	{ .name = "networks", .kind = SHAPE_MAP,
	  .of = SHAPE(.check_record = check_network,
		      MEMBERS({ .name = "switch", .required = true }, TEXT("key"), NUMBER("vlan", 4094),
			      { .name = "trunk", .check_text = check_trunk }, TEXT("allow_macs"))) },
	{ .name = "folders", .kind = SHAPE_MAP, .check_text = check_folder, .of = SHAPE(MEMBERS({ .name = NULL })) },
	{ .name = "pools", .kind = SHAPE_MAP, .check_text = check_pool,
	  .of = SHAPE(MEMBERS(ALLOCATION("cpu"), ALLOCATION("memory"))) },
	{ .name = "categories", .kind = SHAPE_MAP,
	  .of = SHAPE(MEMBERS({ .name = "cardinality", .choices = "single|multiple" }, TEXT("description"),
			      TEXTS("types", NULL))) },
	{ .name = "tags", .kind = SHAPE_MAP, .of = SHAPE(.check_record = check_tag, MEMBERS(TEXT("description"))) },
	{ .name = "attributes", .kind = SHAPE_MAP, .of = SHAPE(MEMBERS(TEXT("type"))) },
	{ .name = "vms", .kind = SHAPE_MAP, .check_text = check_vm_name, .of = &vm_shape },
	{ .name = "rules", .kind = SHAPE_MAP,
	  .of = SHAPE(.check_record = check_rule,
		      MEMBERS({ .name = "type", .required = true, .choices = "affinity|anti-affinity|run-on|avoid" },
			      FLAG("soft"), TEXTS("vms", "vms"), TEXTS("hosts", NULL))) },
	{ .name = "grants", .kind = SHAPE_LIST,
	  .of = SHAPE(.check_record = check_grant,
		      MEMBERS({ .name = "group", .required = true },
			      { .name = "role", .required = true, .choices = "admin|owner|operator|power|read-only" },
			      { .name = "folder", .refers = "folders" }, { .name = "pool", .refers = "pools" })) },
	{ .name = "differences", .kind = SHAPE_LIST, .of = SHAPE(MEMBERS(TEXT("kind"), TEXT("name"), TEXT("note"))) }),
};
/* clang-format on */

int apply_read_file(const char *path, json_t **file, struct err *err)
{
	return shape_read(path, SITE_FILE_VERSION, &file_shape, file, err);
}
