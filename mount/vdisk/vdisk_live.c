/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "mount/vdisk/vdisk_live_priv.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/str.h"
#include "mount/vdisk/multi_writer.h"

#define LINKS_MAX 40                    /* symbolic ones, as the kernel */

struct live *live_of(struct vdisk *d)
{
	return disk_of(d)->owner;
}

/* ---- names ---- */

char *vdisk_live_place(struct vmfs_fs *fs, const char *path)
{
	MEM_AUTO char *at = mem_strdup(path);

	for (int i = 0; at && i < LINKS_MAX; i++) {
		struct vmfs_inode *dir, *inode;
		MEM_AUTO char *target = NULL, *from = NULL;
		char name[256], *place;

		if (vmfs_path_parent(fs, at, &dir, name, NULL))
			return NULL;
		if (!vmfs_lookup(dir, name, &inode, NULL)) {
			struct vmfs_attr attr;

			vmfs_attr_known(inode, &attr);
			if (attr.type == VMFS_T_SYMLINK)        /* an error would cost a read of the lock */
				(void)vmfs_readlink(inode, &target, NULL);
			vmfs_iput(inode, 1);
		}
		place = target ? NULL : str_fmt("%x/%s", vmfs_inode_id(dir), name);
		vmfs_iput(dir, 1);
		if (!target)
			return place;
		from = live_dir_of(at);
		mem_free(at);
		at = from ? live_join(from, target) : NULL;
	}
	return NULL;
}

static bool is_at(const char *place, const char *asked)
{
	return place && asked && strcmp(place, asked) == 0;
}

enum vdisk_live_part vdisk_live_part(struct vdisk *d, const char *path, const char *place)
{
	struct live *l = live_of(d);
	enum vdisk_live_part part = VDISK_LIVE_NONE;
	MEM_AUTO char *mounted = NULL;

	/* The .vmx names a disk that has moved as /vmfs/volumes/UUID/... */
	(void)live_find_elsewhere(l->store, path, &mounted, NULL);
	pthread_mutex_lock(&l->mtx);
	if (l->away && mounted && strcmp(l->path, mounted) == 0)
		part = VDISK_LIVE_TOP;
	if (is_at(l->place, place) || is_at(l->next, place) || (l->away && strcmp(l->path, path) == 0))
		part = VDISK_LIVE_TOP;
	for (size_t i = 0; i < l->nfiles && !part; i++)
		if (is_at(l->file[i].place, place))
			part = VDISK_LIVE_FILE;
	pthread_mutex_unlock(&l->mtx);
	return part;
}

int live_expect(struct live *l, const char *path, struct err *err)
{
	char *next = path ? vdisk_live_place(l->fs, path) : NULL, *old;

	if (path && !next)
		return err_set(err, ERR_NOMEM, "%s", path);
	pthread_mutex_lock(&l->mtx);
	old = l->next;
	l->next = next;
	pthread_mutex_unlock(&l->mtx);
	mem_free(old);
	return 0;
}

int live_called(struct live *l, const char *path, char **name, bool *away, struct err *err)
{
	int r = l->host ? 0 : live_find_elsewhere(l->store, path, name, err);

	if (r)
		return r;
	*away = l->host || *name;
	if (!*away || l->host)
		*name = mem_strdup(path);
	return *name ? 0 : err_set(err, ERR_NOMEM, "%s", path);
}

char *live_meant(struct live *l, const char *path)
{
	return l->away && !l->host ? live_known_as(l->store, path) : mem_strdup(path);
}

void live_is_called(struct live *l, char *path, bool away)
{
	char *old, *place;

	pthread_mutex_lock(&l->mtx);
	old = l->path;
	place = l->place;
	l->path = path;
	l->away = away;
	l->place = l->next;
	l->next = NULL;
	pthread_mutex_unlock(&l->mtx);
	mem_free(old);
	mem_free(place);
}

bool vdisk_live_vmx_is_elsewhere(struct vdisk *d)
{
	return live_of(d)->names.vmx_elsewhere;
}

bool vdisk_live_path(struct vdisk *d, char *path, size_t size)
{
	struct live *l = live_of(d);
	bool away;

	pthread_mutex_lock(&l->mtx);
	snprintf(path, size, "%s", l->path);
	away = l->away;
	pthread_mutex_unlock(&l->mtx);
	return away;
}

int vdisk_live_sector_size(struct vdisk *d, uint32_t known, uint32_t *bytes, struct err *err)
{
	const uint32_t of_lun = disk_of(d)->sector;
	struct snap_disk *disk = live_of(d)->disk;
	const char *file;
	int r;

	if (known == 4096 || (of_lun == 4096 && known != 512))
		r = snap_disk_detect_sector_size(disk, bytes, err);
	else
		r = snap_disk_sector_size(disk, bytes, err);
	if (known == VDISK_SECTOR_AS_IN_0_2)
		known = of_lun == 4096 && snap_disk_is_plain(disk, &file) ? of_lun : 0;
	if (known)
		*bytes = known;
	return r;
}

/* ---- open and close ---- */

static int open_file(struct live *l, const char *path, struct err *err)
{
	struct vmfs_inode *inode;
	int r = vmfs_path_lookup(l->fs, path, true, &inode, err);

	if (r)
		return r;
	r = vdisk_file_open(l->fs, inode, &l->p, &l->d, err);
	/* Writes to the extent of a disk bypass CBT.  Its time must show that, also if this process is killed. */
	if (!r && l->raw && !l->p.read_only && str_ends_nocase(path, "-flat.vmdk") &&
	    vmfs_setattr(inode, VMFS_SET_MTIME, &(struct vmfs_attr){ .mtime = clock_wall_s() }, NULL))
		log_warn("vdisk", "%s: cannot update the modification time; if the disk has CBT, take a full backup", path);
	vmfs_iput(inode, 1);
	return r;
}

static int open_chain(struct live *l, struct snap_disk *disk, bool plain, struct err *err)
{
	const struct vdisk_chain_params p = { l->p.read_only, l->fs, l->p.on_enospc, l->p.on_error, &l->op };
	int r = 0;

	/* A plain disk gets its new content ID at power-on, and any other at its first write. */
	if (l->names.idle || (plain && l->names.handed_over))
		snap_disk_keep_id(disk);
	else if (plain && !l->names.resumes)
		r = snap_disk_renew(disk, err);
	return r ? r : vdisk_chain_open(disk, NULL, &p, &l->d, err);
}

bool vdisk_live_is_descriptor(const char *path)
{
	static const char flat[] = "-flat.vmdk", vmdk[] = ".vmdk";
	size_t n = strlen(path);

	if (n >= sizeof(flat) - 1 && strcasecmp(path + n - (sizeof(flat) - 1), flat) == 0)
		return false;
	return n >= sizeof(vmdk) - 1 && strcasecmp(path + n - (sizeof(vmdk) - 1), vmdk) == 0;
}

static int open_by_descriptor(struct live *l, const char *vmx, struct err *err)
{
	struct snap_disk *disk;
	const char *file;
	bool plain, as_file;
	uint32_t sector;
	const bool as_is = l->p.read_only || l->names.handed_over;
	int r = as_is || !vmx || !*vmx ? 0 : live_settle_held(l, vmx, err);

	if (!r && !as_is)
		r = snap_disk_take(l->store, l->path, err);
	if (!r)
		r = snap_disk_open(l->store, l->path, l->p.read_only ? 0 : SNAP_OPEN_WRITE, &disk, err);
	if (r)
		return r;
	r = live_note_files(l, disk, err);
	plain = snap_disk_is_plain(disk, &file);
	/* A read-only export of a plain disk follows what this host's programs write to the file. */
	as_file = plain && l->p.read_only && !snap_disk_sector_size(disk, &sector, NULL) && sector == 512;
	if (!r)
		r = as_file ? open_file(l, file, err) : open_chain(l, disk, plain && !l->p.read_only, err);
	if (r || as_file)
		(void)snap_disk_close(disk, NULL);
	return r;
}

/*
 * The lock of such a disk admits any writer, so only the VM's own lock keeps out a second copy of that VM.  On the same
 * datastore, that lock is not broken before the first copy's host is fenced.
 */
static int open_multi_writer(struct live *l, struct err *err)
{
	struct vmfs_inode *inode;
	struct snap_disk *disk;
	int r;

	if (l->raw || l->p.read_only)
		return err_set(err, ERR_INVALID, "a multi-writer disk is exported for writing, by its descriptor");
	if (l->names.vmx_elsewhere)
		return err_set(err, ERR_REFUSED, "a multi-writer disk must be on the datastore of its VM; "
			       "remove it from the VM, move the VM there, and attach it again");
	r = multi_writer_open(l->fs, l->store, l->path, &disk, &inode, err);
	if (r)
		return r;
	r = live_note_files(l, disk, err);
	if (!r)
		r = open_chain(l, disk, false, err);
	if (r)
		(void)snap_disk_close(disk, NULL);
	else
		disk_of(l->d)->multi_writer = inode;
	return r;
}

static void live_free(void *owner)
{
	struct live *l = owner;

	live_free_files(l->file, l->nfiles);
	snap_store_close(l->store);
	snap_store_close(l->host);
	if (l->names.vmx_elsewhere)
		snap_store_close(l->vmx_store);
	mem_free(l->path);
	mem_free(l->place);
	mem_free(l->next);
	live_paths_fini(&l->vmx_dirs);
	pthread_mutex_destroy(&l->op);
	pthread_mutex_destroy(&l->mtx);
	mem_free(l);
}

static int add_vmx_dir(struct live *l, const char *vmx, struct err *err)
{
	MEM_AUTO char *dir = live_dir_of(vmx);

	return live_paths_add(&l->vmx_dirs, dir ? live_join("/", dir) : NULL, err);
}

int vdisk_live_open(struct vmfs_fs *fs, const char *path, const struct vdisk_file_params *params,
		    const char *vmx, const struct vdisk_live_names *names, struct vdisk **d,
		    struct err *err)
{
	struct live *l = mem_zalloc(sizeof(*l));
	int r;

	if (!l)
		return err_set(err, ERR_NOMEM, "disk");
	l->fs = fs;
	l->p = *params;
	l->raw = !vdisk_live_is_descriptor(path);
	l->path = mem_strdup(path);
	l->place = vdisk_live_place(fs, path);
	pthread_mutex_init(&l->op, NULL);
	pthread_mutex_init(&l->mtx, NULL);
	l->names = *names;
	r = l->path ? add_vmx_dir(l, vmx && *vmx ? vmx : path, err) : err_set(err, ERR_NOMEM, "disk");
	if (!r)
		r = live_store(fs, names, &l->store, err);
	l->vmx_store = l->store;
	if (!r && names->vmx_elsewhere)
		r = live_host_store(names, &l->vmx_store, err);
	if (!r && params->read_only && !names->earlier && !(vmx && *vmx))
		r = snap_disk_check_current(l->store, path, err);
	if (!r && params->multi_writer) {
		r = open_multi_writer(l, err);
	} else if (!r && l->raw) {
		r = live_note_raw(l, err);
		if (!r)
			r = open_file(l, path, err);
	} else if (!r) {
		r = open_by_descriptor(l, vmx, err);
	}
	if (r) {
		live_free(l);
		return r;
	}
	l->disk = disk_of(l->d)->disk;
	disk_of(l->d)->owner = l;
	disk_of(l->d)->closed = live_free;
	*d = l->d;
	return 0;
}
