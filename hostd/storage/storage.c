/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The LUNs of this host: what is on them, formatting, and growing a datastore. */
#include <fcntl.h>
#include <glob.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "blockio/blockio.h"
#include "config.h"
#include "hostd/storage/storage.h"
#include "san/san.h"

#define PROBE_BYTES (2 * MIB)
#define PROBE_TIMEOUT_S 20u
#define PROBE_THREADS 16u
#define MAX_OUTPUT_BYTES (8u << 20)
#define MAX_WORDS 16u

int vm_run_vmfs(struct vm_call *c, const char *const *words, const struct proc_limits *limits, json_t **result)
{
	MEM_AUTO char *program = proc_find_helper("vmfs", LUNETTE_BINDIR), *output = NULL;
	const char *argv[MAX_WORDS] = { program ?: "vmfs", words[0], "--json", "--control-dir",
					c->env->control_dirs[0] };
	struct proc_limits bounded = *limits;
	int r;

	bounded.max_output = MAX_OUTPUT_BYTES;
	for (size_t i = 1; words[i]; i++)
		argv[4 + i] = words[i];
	r = proc_capture(argv, &bounded, &output, c->err);
	if (result)
		*result = json_loads(output ?: "", 0, NULL);
	return r;
}

/* ---- block devices ---- */

/* Kernel names change between boots, and differ between hosts. */
static char *stable_path(const char *path, char out[PATH_MAX])
{
	char wanted[PATH_MAX], real[PATH_MAX];
	glob_t links = { 0 };

	path_format(out, "%s", path);
	if (realpath(path, wanted))
		(void)glob("/dev/disk/by-id/{dm-uuid-mpath-,wwn-,nvme-eui.,virtio-}*", GLOB_BRACE, NULL, &links);
	for (size_t i = links.gl_pathc; i-- > 0;)
		if (realpath(links.gl_pathv[i], real) && strcmp(real, wanted) == 0)
			path_format(out, "%s", links.gl_pathv[i]);
	globfree(&links);
	return out;
}

static const char *system_use(const json_t *device)
{
	const char *use = js_string(device, "mountpoint");
	json_t *child;
	size_t i;

	json_array_foreach(json_object_get(device, "children"), i, child)
		if (!use)
			use = js_is(child, "type", "part") ? system_use(child) : js_string(child, "name");
	return use;
}

/* A multipath map stands for its paths. */
static void add_block_device(json_t *found, const json_t *disk)
{
	const json_t *child = json_array_get(json_object_get(disk, "children"), 0);
	const json_t *device = js_is(child, "type", "mpath") ? child : disk;
	char path[PATH_MAX];
	json_t *lun;

	if (!js_number(disk, "size") || js_is(disk, "type", "rom") ||
	    strncmp(js_string(disk, "name") ?: "zram", "zram", 4) == 0)
		return;
	lun = json_object_get(found, stable_path(js_string(device, "path") ?: "", path)) ?: js_obj(found, path);
	js_str(lun, "name", js_string(device, "name") ?: "");
	js_str(lun, "device", path);
	js_u64(lun, "bytes", js_number(device, "size"));
	js_u64(lun, "paths", js_number(lun, "paths") + 1);
	json_object_set_new(lun, "model", json_string(js_string(disk, "model")));
	if (system_use(device))
		json_object_set_new(lun, "used_by", json_sprintf("the system (%s)", system_use(device)));
}

static int find_luns(struct vm_call *c, json_t **luns)
{
	static const char *const argv[] = {
		"lsblk", "--json", "--bytes", "--output", "NAME,PATH,TYPE,SIZE,MODEL,MOUNTPOINT", NULL
	};
	json_auto_t *tree = NULL, *found = json_object();
	MEM_AUTO char *output = NULL;
	const int r = proc_capture(
		argv, &(struct proc_limits){ .timeout_s = PROBE_TIMEOUT_S, .max_output = MAX_OUTPUT_BYTES }, &output,
		c->err);
	const char *path;
	json_t *item;
	size_t i;

	if (r)
		return r;
	tree = json_loads(output, 0, NULL);
	json_array_foreach(json_object_get(tree, "blockdevices"), i, item)
		add_block_device(found, item);
	*luns = vm_iscsi_luns(c);
	json_object_foreach(found, path, item)
		json_array_append(*luns, item);
	return 0;
}

/* ---- contents ---- */

static int read_contents(struct bio_dev *dev, const char **contents, struct err *err)
{
	const uint64_t size = bio_info(dev)->size_bytes, len = min_u64(size, PROBE_BYTES);
	MEM_AUTO uint8_t *buf = mem_alloc(PROBE_BYTES);
	struct bio_superblock found;
	struct bio_partition first;
	int r = buf ? 0 : err_set(err, ERR_NOMEM, "probe");

	*contents = NULL;
	for (int end = 0; end < 2 && !r && !*contents; end++)
		if ((r = bio_pread(dev, buf, len, end ? size - len : 0, err)) == 0 &&
		    (buf[0] || memcmp(buf, buf + 1, len - 1) != 0))
			*contents = bio_partitions(dev, &first, 1, NULL) > 0 ? "partitions"
				    : bio_find_superblock(dev, 0, 0, &found) ? found.what
									     : "unknown data";
	return r;
}

static void describe_volume(struct vm_call *c, const json_t *volume, json_t *lun)
{
	json_auto_t *datastores = vm_host_datastores(c->env);
	const char *name;
	json_t *entry;

	json_object_set(lun, "label", json_object_get(volume, "label"));
	js_str(lun, "uuid", js_string(volume, "uuid") ?: "");
	json_object_set_new(lun, "contents",
			    json_sprintf("%s volume \"%s\"", js_string(volume, "version") ?: "VMFS",
					 js_string(volume, "label") ?: ""));
	if (json_array_size(json_object_get(volume, "hosts")))
		js_str(lun, "used_by", "a host that has a heartbeat on it");
	json_object_foreach(datastores, name, entry) {
		if (!js_is(entry, "uuid", js_string(lun, "uuid")))
			continue;
		js_str(lun, "datastore", name);
		json_object_set_new(lun, "used_by", json_sprintf("datastore %s", name));
	}
}

static void probe(json_t *lun, void *call)
{
	char device[PATH_MAX];
	struct err err;
	struct vm_call c = { .env = ((struct vm_call *)call)->env, .err = &err };
	const char *const words[] = { "volumes", vm_device_with_secret(c.env, js_string(lun, "device"), device), NULL };
	json_auto_t *reply = NULL;
	MEM_AUTO char *secret = NULL;
	struct bio_dev *dev = NULL;
	const char *contents = NULL;
	int r;

	if (js_string(lun, "used_by"))
		return;
	r = bio_open(device, NULL, &dev, &err);
	if (!r)
		r = read_contents(dev, &contents, &err);
	if (dev)
		js_u64(lun, "bytes", bio_info(dev)->size_bytes);
	else if (r == -EOPNOTSUPP)
		js_bool(lun, "not_a_disk", true);
	bio_close(dev);
	secret = bio_url_take_secret(device);
	if (!r && contents)
		r = vm_run_vmfs(&c, words, &(struct proc_limits){ .timeout_s = PROBE_TIMEOUT_S, .variable = secret },
				&reply);
	if (r && !reply && (!contents || err.cause != ERR_CHILD)) {
		js_str(lun, "error", err.msg);
		return;
	}
	js_str(lun, "contents", contents ?: "empty");
	if (json_array_size(json_object_get(reply, "volumes")))
		describe_volume(&c, json_array_get(json_object_get(reply, "volumes"), 0), lun);
}

void vm_probe_luns(struct vm_call *c, json_t *luns)
{
	vm_for_each_parallel(luns, PROBE_THREADS, probe, c);
	for (size_t i = json_array_size(luns); i-- > 0;)
		if (js_flag(json_array_get(luns, i), "not_a_disk"))
			json_array_remove(luns, i);
}

static int op_list(struct vm_call *c)
{
	json_t *luns = NULL;
	const int r = find_luns(c, &luns);

	vm_probe_luns(c, luns);
	json_object_set_new(c->result, "luns", luns);
	return r;
}

/* ---- format ---- */

static bool is_same_device(const char *a, const char *b)
{
	char real_a[PATH_MAX], real_b[PATH_MAX];

	return strcmp(a, b) == 0 || (realpath(a, real_a) && realpath(b, real_b) && strcmp(real_a, real_b) == 0);
}

static int check_format(struct vm_call *c, json_t *lun)
{
	struct vm_thing volume = { .kind = VM_THING_VOLUME };
	const char *name = js_string(lun, "name");
	char what[PATH_MAX];
	int r;

	probe(lun, c);
	if (js_string(lun, "used_by"))
		return err_set(c->err, ERR_BUSY, "cannot format %s: it is in use by %s", name,
			       js_string(lun, "used_by"));
	volume.id = js_string(lun, "uuid");
	r = volume.id ? vm_thing_check_unused(c, &volume, path_format(what, "cannot format %s", name)) : 0;
	if (r)
		return r;
	if (js_string(lun, "error"))
		return err_set(c->err, ERR_IO, "cannot format %s: %s", name, js_string(lun, "error"));
	if (js_string(c->args, "confirm") ? !js_is(c->args, "confirm", name) : !js_is(lun, "contents", "empty"))
		return err_set(c->err, ERR_REFUSED,
			       "%s is not formatted (contents: %s); to erase it, confirm with its name, \"%s\"", name,
			       js_string(lun, "contents"), name);
	return 0;
}

/* The label becomes the name of a datastore, which must not be refused after the LUN is erased. */
static int check_label(struct vm_call *c, const json_t *lun)
{
	const int r = vm_datastore_check_name(c->env, js_string(c->args, "name"), "", c->err);

	if (r)
		err_wrap(c->err, "cannot format %s", js_string(lun, "name") ?: js_string(lun, "device"));
	return r;
}

static int format(struct vm_call *c, json_t *lun)
{
	char device[PATH_MAX], label[PATH_MAX];
	const char *const words[] = { "format",
				      "--whole-disk",
				      "--version",
				      js_string(c->args, "version") ?: "6",
				      path_format(label, "--label=%s", js_string(c->args, "name")),
				      vm_device_with_secret(c->env, js_string(lun, "device"), device),
				      js_string(c->args, "confirm") ? "--force" : NULL,
				      NULL };
	MEM_AUTO char *secret = bio_url_take_secret(device);
	int r;

	js_str(c->result, "device", js_string(lun, "device"));
	r = check_label(c, lun);
	if (!r)
		r = check_format(c, lun);
	if (r)
		return r;
	return vm_run_vmfs(c, words, &(struct proc_limits){ .variable = secret }, NULL);
}

/* The URL with only the discovered portal also names a LUN. */
static bool is_named(const json_t *lun, const char *text)
{
	char url[PATH_MAX];

	if (js_is(lun, "name", text) || is_same_device(js_string(lun, "device") ?: "", text))
		return true;
	return js_string(lun, "portal") &&
	       strcmp(text, path_format(url, "iscsi://%s/%s", js_string(lun, "portal"), js_string(lun, "name"))) == 0;
}

static int op_format(struct vm_call *c)
{
	static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
	const char *text = js_string(c->args, "device");
	json_auto_t *luns = NULL;
	int r = find_luns(c, &luns);
	json_t *lun, *chosen = NULL;
	size_t i;

	json_object_clear(c->result);
	if (r)
		return r;
	json_array_foreach(luns, i, lun) {
		if (chosen && js_is(lun, "name", text))
			return err_set(c->err, ERR_INVALID, "several LUNs are listed as %s; give the device instead",
				       text);
		if (!chosen && is_named(lun, text))
			chosen = lun;
	}
	if (!chosen)
		return err_set(c->err, ERR_NOT_FOUND, "this host has no such LUN; see 'hv storage list'");
	if (pthread_mutex_trylock(&mutex))
		return err_set(c->err, ERR_BUSY, "this host is formatting a LUN; wait for that");
	r = format(c, chosen);
	pthread_mutex_unlock(&mutex);
	return r;
}

/* ---- grow ---- */

static int op_grow(struct vm_call *c)
{
	json_auto_t *reply = NULL;
	char dir[PATH_MAX];
	const char *const words[] = { "grow", "--partition", dir, NULL };
	int r = vm_resolve_dir(c, js_string(c->args, "name"), dir);

	if (!r)
		r = vm_datastore_require_vmfs(c->env, dir, "cannot grow the datastore",
					      "has the size of its export; extend that on the server", c->err);
	if (r)
		return r;
	r = vm_run_vmfs(c, words, &(struct proc_limits){ 0 }, &reply);
	if (!r && js_number(reply, "blocks") == js_number(reply, "old_blocks"))
		return err_set(
			c->err, ERR_NO_SPACE,
			"cannot grow the datastore: its LUN has no unused 256 MiB; extend the LUN on the array first");
	js_u64(c->result, "old_bytes", js_number(reply, "old_size"));
	js_u64(c->result, "bytes", js_number(reply, "size"));
	return r;
}

static int op_rescan(struct vm_call *c)
{
	json_auto_t *adapters = list_directory("/sys/class/scsi_host");
	char path[PATH_MAX];
	json_t *name;
	size_t i;

	json_array_foreach(adapters, i, name) {
		const char *adapter = json_string_value(name);
		const int r = san_adapter_scan(path_format(path, "/sys/class/scsi_host/%s/scan", adapter));

		if (r)
			return err_sys(c->err, -r, "cannot scan the adapter %s", adapter);
	}
	js_u64(c->result, "adapters", json_array_size(adapters));
	return 0;
}

static const struct vm_op operations[] = {
	{ .name = "storage.rescan",
	  .summary = "look for new LUNs on all SCSI adapters",
	  .args = VM_ARGS(VM_HOST_OPTION),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .host = VM_HOST_NAMED,
	  .output = "Adapters=adapters",
	  .run = op_rescan },
	{ .name = "storage.list",
	  .summary = "list the LUNs and what is on them",
	  .args = VM_ARGS(VM_HOST_OPTION),
	  .flags = VM_OP_API | VM_OP_ADMIN,
	  .host = VM_HOST_NAMED,
	  .output = "luns: NAME=name SIZE=bytes CONTENTS=contents USED BY=used_by DEVICE=device ERROR=error",
	  .run = op_list },
	{ .name = "storage.format",
	  .summary = "create a VMFS volume on a LUN",
	  .args = VM_ARGS(
		  { "device", VM_ARG_DEVICE, VM_ARG_MAIN, "DEVICE", NULL },
		  { "name", VM_ARG_TEXT, VM_ARG_MAIN, "LABEL", NULL },
		  { "version", VM_ARG_CHOICE, 0, "5|6", "VMFS version (default: 6)" },
		  { "confirm", VM_ARG_TEXT, 0, "NAME", "the name of the LUN, needed to erase one that holds data" },
		  VM_HOST_OPTION),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .host = VM_HOST_NAMED,
	  .run = op_format },
	{ .name = "datastore.grow",
	  .summary = "expand a datastore after its LUN was extended",
	  .args = VM_ARGS({ "name", VM_ARG_DATASTORE, VM_ARG_MAIN | VM_ARG_WRITTEN, "DATASTORE", NULL },
			  VM_HOST_OPTION),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .host = VM_HOST_NAMED,
	  .output = "Before=old_bytes Now=bytes",
	  .run = op_grow },
};
VM_REGISTER(operations)
