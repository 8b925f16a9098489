/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The files that an owner may name: the disks in the directories of its VMs, and the CD images in a datastore's image
 * directory.  No refusal tells whether a file exists.
 */
#include <string.h>
#include <unistd.h>

#include "api/broker/rights.h"

#define IMAGE_DIRECTORY "/@(iso|isos|images)?(/*)"
/* A guest writes these, so it could make one look like a descriptor. */
#define EXTENT "*-@(flat|delta|sesparse|ctk|rdm|rdmp|[sf]+([0-9])).vmdk"

static char *directory_of(const char *path, char dir[PATH_MAX])
{
	return path_format(dir, "%.*s", (int)(path_basename(path) - path) - 1, path);
}

/* The rights that the owner has on every VM in @dir.  The top of a datastore belongs to no VM. */
static unsigned rights_on_directory(const struct owner_request *q, const char *dir, const char *root)
{
	unsigned rights = RIGHTS_ANY;
	bool has_vm = false;

	VM_REGISTRY_FOREACH(q->registry, vm) {
		if (vm->elsewhere || !path_is_in(vm->vmx, dir))
			continue;
		rights &= rights_on_vm(q->c->identity, q->registry, vm);
		has_vm = true;
	}
	return has_vm && !str_equal(dir, root) ? rights : 0;
}

static bool is_descriptor(const char *path)
{
	return str_ends_nocase(path, ".vmdk") && !owner_matches(EXTENT, path);
}

int owner_check_disk(const struct owner_request *q, const char *name)
{
	char path[PATH_MAX], dir[PATH_MAX];
	const char *root;
	const int r = path_to_host(q->c, name, path, &root);

	if (r)
		return r;
	directory_of(path, dir);
	if (is_descriptor(path) && rights_on_directory(q, dir, root) & RIGHT_OWN &&
	    (!q->vm || path_is_in(q->vm->vmx, dir)))
		return 0;
	return err_set(&q->c->err, ERR_NOT_PERMITTED,
		       "an owner can use only a disk in the directory of its VM; choose such a path");
}

/* A VM can have disks on other datastores, and the parents of a linked clone. */
static bool is_used_by_visible_vm(const struct owner_request *q, const char *path)
{
	VM_REGISTRY_FOREACH(q->registry, vm) {
		json_auto_t *uses = NULL;

		if (rights_on_vm(q->c->identity, q->registry, vm))
			uses = vm_uses_recall(hostd_env(q->c->h), vm->uid);
		if (json_object_get(json_object_get(uses, "files"), path))
			return true;
	}
	return false;
}

static int refuse_as_missing(const struct owner_request *q, const char *name)
{
	return err_set(&q->c->err, ERR_NOT_FOUND, "%s does not exist, or does not belong to your VMs", name);
}

int owner_check_readable_disk(const struct owner_request *q, const char *name)
{
	char path[PATH_MAX], dir[PATH_MAX];
	const char *root;
	const int r = path_to_host(q->c, name, path, &root);

	if (r)
		return r;
	if (is_descriptor(path) &&
	    (rights_on_directory(q, directory_of(path, dir), root) || is_used_by_visible_vm(q, path)))
		return 0;
	return refuse_as_missing(q, name);
}

/* A VM can be called "images". */
static bool is_image_directory(const struct owner_request *q, const char *dir, const char *root)
{
	if (!owner_matches(IMAGE_DIRECTORY, path_below(dir, root)))
		return false;
	VM_REGISTRY_FOREACH(q->registry, vm)
		if (!vm->elsewhere && path_is_in(vm->vmx, dir))
			return false;
	return true;
}

int owner_check_image(const struct owner_request *q, const char *name)
{
	char path[PATH_MAX], dir[PATH_MAX];
	const char *root;
	const int r = name ? path_to_host(q->c, name, path, &root) : 0;

	if (r || !name)
		return r;
	directory_of(path, dir);
	if (str_ends_nocase(path, ".iso") &&
	    (is_image_directory(q, dir, root) || rights_on_directory(q, dir, root) & RIGHT_OWN))
		return 0;
	return err_set(&q->c->err, ERR_NOT_PERMITTED,
		       "an owner can use only an .iso file below the directory iso, isos or images of a datastore; "
		       "ask an administrator to put it there");
}

int owner_check_new_directory(const struct owner_request *q)
{
	const char *name = js_string(q->args, "dir"), *root;
	char path[PATH_MAX];
	int r;

	if (owner_matches(IMAGE_DIRECTORY, path_format(path, "/%s", js_string(q->args, "name") ?: "")))
		return err_set(&q->c->err, ERR_NOT_PERMITTED, "%s is a directory for CD images; choose another name",
			       path + 1);
	r = name ? path_to_host(q->c, name, path, &root) : 0;
	if (r || !name || str_equal(path, root))
		return r;
	return err_set(&q->c->err, ERR_NOT_PERMITTED, "an owner cannot choose a directory; give only the datastore");
}

/* The files of a directory that exists would become the owner's. */
int owner_check_new_vmx(const struct owner_request *q, const char *name)
{
	char path[PATH_MAX], dir[PATH_MAX];
	json_auto_t *args = NULL;
	const char *root;
	int r = name ? path_to_host(q->c, name, path, &root) : 0;

	if (r || !name)
		return r;
	directory_of(path, dir);
	if (!path_is_in(dir, root) || *path_basename(dir) == '.' ||
	    owner_matches(IMAGE_DIRECTORY, path_below(dir, root)))
		return err_set(&q->c->err, ERR_NOT_PERMITTED,
			       "an owner's VM needs a directory of its own at the top of a datastore; choose one");
	args = json_pack("{s:s}", "path", dir);
	r = hostd_call(q->c->h, "api", "file.list", args, NULL, NULL, &q->c->err);
	if (r == -ENOENT)
		return 0;
	return r ? r : err_set(&q->c->err, ERR_EXISTS, "the directory of %s exists; choose another name", name);
}

int owner_check_listing(const struct owner_request *q, const char *name)
{
	char dir[PATH_MAX];
	const char *root;
	const int r = path_to_host(q->c, name, dir, &root);

	if (r || str_equal(dir, root) || rights_on_directory(q, dir, root) || is_image_directory(q, dir, root))
		return r;
	return refuse_as_missing(q, name);
}

bool owner_sees_file(const struct owner_request *q, const char *dir, const json_t *file)
{
	const char *root = paths_root_of(q->c, dir);
	char path[PATH_MAX];

	if (!root)
		return false;
	path_format(path, "%s/%s", dir, js_string(file, "name") ?: "");
	if (js_is(file, "type", "directory"))
		return rights_on_directory(q, path, root) || is_image_directory(q, path, root);
	return rights_on_directory(q, dir, root) || (is_image_directory(q, dir, root) && str_ends_nocase(path, ".iso"));
}
