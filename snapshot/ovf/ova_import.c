/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Machines made of an OVF and its files, none of which is trusted. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/log.h"
#include "snapshot/ovf/ova_pkg.h"

struct import {
	const struct snap_ova_params *p;
	struct ova_pkg pkg;
	struct ova_vm vm;
};

/* An extent that names nothing but itself: what a text could name is this machine's, not the package's. */
static int check_image(struct import *im, const struct ova_file *f, struct err *err)
{
	struct vmdk_desc d;
	bool embedded;
	int r = desc_load(&im->pkg.store, f->path, &d, &embedded, err);

	if (r)
		return r;
	if (!embedded || d.has_parent)
		r = err_set(err, ERR_UNSUPPORTED, "%s: %s needs other files: packaged disks must be self-contained", im->p->from,
			    f->name);
	vmdk_desc_fini(&d);
	return r;
}

/* What an image shows that isn't VMDK. */
static int open_foreign(struct import *im, struct ova_file *f, struct snap_disk **d, struct err *err)
{
	/* Of those that can name no other files. */
	static const char *const known[] = { "vpc", "vhdx", "vdi" };
	const int r = ova_pkg_extract(&im->pkg, f, err);
	const char *format;

	if (r)
		return r;
	format = snap_image_format_by_content(f->path);
	for (size_t i = 0; format && i < ARRAY_LEN(known); i++)
		if (strcmp(known[i], format) == 0)
			return snap_image_open(im->pkg.host, f->path, format, false, d, err);
	return err_set(err, ERR_UNSUPPORTED, "%s is %s; a package's disks are VMDKs of one file, VHDs or VDIs", f->name,
		       format ? format : "no image that is known");
}

static int open_image(struct import *im, struct ova_file *f, struct snap_disk **d, struct err *err)
{
	struct snap_file *file;
	char magic[4] = "";
	int r = sf_open(&im->pkg.store, f->path, 0, &file, err);

	if (r)
		return r;
	r = sf_read_padded(file, magic, sizeof(magic), 0, err);
	sf_close(file);
	if (!r && im->p->foreign_disks && memcmp(magic, "KDMV", 4) != 0 && *magic != '#')
		return open_foreign(im, f, d, err);
	if (!r)
		r = check_image(im, f, err);
	return r ? r : snap_disk_open(&im->pkg.store, f->path, 0, d, err);
}

/* Does one of the disks after @k begin with the same file? */
static bool needed_again(const struct import *im, const struct ova_disk *k)
{
	for (const struct ova_disk *d = k + 1; d < im->vm.disk + im->vm.ndisks; d++)
		if (d->file && strcmp(d->file, k->file) == 0)
			return true;
	for (size_t i = 0; i < im->vm.ncds; i++)
		if (im->vm.cd[i].file && strcmp(im->vm.cd[i].file, k->file) == 0)
			return true;
	return false;
}

/* An unpacked member has only a /proc path, which means nothing to the user. */
static void name_member(const struct ova_file *f, struct err *err)
{
	const char *at;

	for (size_t from = 0; f->fd >= 0 && from < strlen(err->msg) && (at = strstr(err->msg + from, f->path)) != NULL;) {
		MEM_AUTO char *text = str_fmt("%.*s%s%s", (int)(at - err->msg), err->msg, f->name, at + strlen(f->path));

		if (!text)
			return;
		from = (size_t)(at - err->msg) + strlen(f->name);
		snprintf(err->msg, sizeof(err->msg), "%s", text);
	}
	if (!strstr(err->msg, f->name))
		err_wrap(err, "%s", f->name);
}

static int copy_disk(struct import *im, struct ova_disk *k, const char *path, const char *adapter, struct err *err)
{
	struct snap_clone_params p = { .format = im->p->format, .progress = im->p->progress, .adapter = adapter };
	bool again = needed_again(im, k), longer = false;
	struct ova_file *f;
	struct snap_disk *d = NULL;
	int r = ova_pkg_disk(&im->pkg, k, &f, err);

	if (r)
		return r;
	r = open_image(im, f, &d, err);
	if (!r)
		r = snap_disk_clone(d, im->p->to, path, &p, NULL, err);
	if (r && err)
		name_member(f, err);
	/* As vSphere does it.  An OVF that has less doesn't count: such are common, and it's the image that is right. */
	longer = !r && k->bytes > snap_disk_bytes(d);
	(void)snap_disk_close(d, NULL);
	if (!again)
		ova_pkg_drop(f);
	if (longer)
		r = snap_disk_extend(im->p->to, path, k->bytes, p.format == SNAP_F_EAGERZEROEDTHICK, p.progress, err);
	if (r && longer)
		(void)snap_disk_delete(im->p->to, path, NULL);
	return r;
}

static int make_disk(struct import *im, struct ova_disk *k, const char *path, struct err *err)
{
	const char *adapter = strcmp(k->bus, "ide") ? "lsilogic" : "ide";
	const struct snap_create_params cp = { .bytes = k->bytes, .format = im->p->format, .adapter = adapter,
					       .progress = im->p->progress };

	return k->file ? copy_disk(im, k, path, adapter, err) : snap_disk_create(im->p->to, path, &cp, err);
}

static int write_vmx(struct import *im, const char *path, struct err *err)
{
	struct dict *d = NULL;
	int r = ova_to_vmx(&im->vm, &d, err);

	if (!r)
		r = snap_vmx_write(im->p->to, path, d, err);
	dict_free(d);
	return r;
}

static char *disk_path(const struct import *im, size_t i)
{
	MEM_AUTO char *name = ova_disk_name(&im->vm, i);

	return name ? str_fmt("%s/%s", im->p->dir, name) : NULL;
}

static char *cd_path(const struct import *im, size_t i)
{
	MEM_AUTO char *name = ova_cd_name(&im->vm, i);

	return name ? str_fmt("%s/%s", im->p->dir, name) : NULL;
}

/* Packages are often passed on without their installation media, so a missing image is not fatal. */
static int copy_cd(struct import *im, size_t i, struct err *err)
{
	MEM_AUTO char *path = cd_path(im, i);
	struct snap_file *to;
	struct ova_disk *cd = &im->vm.cd[i];
	struct ova_file *f;
	struct err why;
	int r;

	if (ova_pkg_disk(&im->pkg, cd, &f, &why)) {
		log_warn("ovf", "leaving a CD-ROM drive empty: %s", why.msg);
		mem_free(cd->file);
		cd->file = NULL;
		return 0;
	}
	if (!path)
		return err_set(err, ERR_NOMEM, "%s", f->name);
	r = sf_open(im->p->to, path, SNAP_WRITE | SNAP_CREATE, &to, err);
	if (r)
		return r;
	r = ova_pkg_copy(&im->pkg, f, to, im->p->progress, err);
	if (!r)
		r = sf_flush(to, err);
	sf_close(to);
	if (r)
		(void)unlink_any(im->p->to, path, NULL);
	return r;
}

static int build(struct import *im, char **vmx, struct err *err)
{
	struct snap_store *to = im->p->to;
	MEM_AUTO char *first = disk_path(im, 0), *config = first ? name_with(first, ".vmx") : NULL;
	size_t made = 0, cds = 0;
	int r = config ? to->ops->mkdir(to, im->p->dir, err) : err_set(err, ERR_NOMEM, "%s", im->p->dir);
	const bool made_dir = !r;

	if (r == -EEXIST)
		r = name_is_free(to, config, err);
	for (size_t i = 0; i < im->vm.ndisks && !r; i++) {
		MEM_AUTO char *path = disk_path(im, i);

		if (path && ss_exists(to, path))
			r = err_set(err, ERR_EXISTS, "%s exists, without %s; if an interrupted import left it, remove it "
				    "with 'vdisk delete'", path, config);
	}
	for (size_t i = 0; i < im->vm.ndisks && !r; i++) {
		MEM_AUTO char *path = disk_path(im, i);

		r = path ? make_disk(im, &im->vm.disk[i], path, err) : err_set(err, ERR_NOMEM, "%s", im->p->dir);
		made += !r;
	}
	for (; cds < im->vm.ncds && !r; cds += !r)
		r = im->vm.cd[cds].file ? copy_cd(im, cds, err) : 0;
	if (!r)
		r = write_vmx(im, config, err);
	for (size_t i = 0; r && i < cds; i++) {
		MEM_AUTO char *path = im->vm.cd[i].file ? cd_path(im, i) : NULL;

		if (path)
			(void)unlink_any(to, path, NULL);
	}
	for (size_t i = 0; r && i < made; i++) {
		MEM_AUTO char *path = disk_path(im, i);

		if (path)
			(void)snap_disk_delete(to, path, NULL);
	}
	if (r && made_dir && to->ops->rmdir)
		(void)to->ops->rmdir(to, im->p->dir, NULL);
	if (!r && vmx) {
		*vmx = config;
		config = NULL;
	}
	return r;
}

static int read_descriptor(struct import *im, const struct snap_ovf_choice *choice, struct err *err)
{
	const struct ova_file *f = ova_pkg_find(&im->pkg, im->pkg.ovf);
	MEM_AUTO char *ovf = NULL;
	size_t len;
	const int r = ss_read_file(&im->pkg.store, f->path, OVA_TEXT_MAX, &ovf, &len, err);

	return r ? r : ova_ovf_parse_choice(ovf, len, choice, &im->vm, err);
}

static int add_networks(struct ova_vm *vm, struct err *err)
{
	int r = 0;

	if (!vm->properties)
		vm->properties = dict_new();
	if (!vm->properties)
		return err_set(err, ERR_NOMEM, "the properties of a package");
	for (size_t i = 0; !r && i < vm->nnics; i++)
		r = ova_set_network(vm, i, vm->properties, err);
	return r;
}

int snap_ova_properties(const char *from, const struct snap_ovf_choice *choice, struct dict **config, struct err *err)
{
	struct import im = { 0 };
	int r = ova_pkg_open(&im.pkg, from, NULL, err);

	if (!r)
		r = read_descriptor(&im, choice, err);
	if (!r)
		r = add_networks(&im.vm, err);
	if (!r)
		r = ova_copy_options(&im.vm, im.vm.properties, err);
	*config = im.vm.properties;
	im.vm.properties = NULL;
	ova_vm_fini(&im.vm);
	ova_pkg_close(&im.pkg);
	return r;
}

int snap_ova_import(const struct snap_ova_params *p, char **vmx, struct err *err)
{
	struct import im = { .p = p };
	int r = ova_pkg_open(&im.pkg, p->from, p->temp, err);

	if (!r)
		r = ova_pkg_check(&im.pkg, err);
	if (!r)
		r = read_descriptor(&im, &p->choice, err);
	if (!r && p->name) {
		mem_free(im.vm.name);
		im.vm.name = mem_strdup(p->name);
		if (!im.vm.name) {
			r = err_set(err, ERR_NOMEM, "%s", p->from);
			ova_vm_fini(&im.vm);
		}
	}
	if (!r) {
		r = build(&im, vmx, err);
		ova_vm_fini(&im.vm);
	}
	ova_pkg_close(&im.pkg);
	return r;
}
