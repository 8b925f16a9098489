/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include <fcntl.h>
#include <fnmatch.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/crc.h"
#include "vmops/files/saved_memory.h"
#include "vmops/private.h"

#define SUM_DIGITS 8u
/* The member "files" has a sum that identifies the flat files, and one of their times. */
#define UNSEALED "0000000000000000"
#define BROKEN "----------------" /* a change was found before the times were lost */

json_t *saved_memory_read_header(int fd)
{
	char text[SAVED_MEMORY_HEADER_BYTES + 1] = "";

	if (pread(fd, text, SAVED_MEMORY_HEADER_BYTES, 0) != SAVED_MEMORY_HEADER_BYTES)
		return NULL;
	return json_loads(text, 0, NULL);
}

int saved_memory_write_header(int fd, const json_t *header, struct err *err)
{
	char text[SAVED_MEMORY_HEADER_BYTES] = "";

	if (json_dumpb(header, text, sizeof(text), JSON_COMPACT) >= sizeof(text))
		return err_set(err, ERR_RANGE, "cannot save memory: the start options are too long");
	if (pwrite(fd, text, sizeof(text), 0) != sizeof(text) || fsync(fd))
		return err_sys(err, errno, "cannot save memory");
	return 0;
}

/* ---- the state of the disks ---- */

static uint32_t add_text(uint32_t sum, const char *text)
{
	return crc32c(sum, text, strlen(text) + 1);
}

static void note_cid(void *cid, const struct snap_extent_info *x)
{
	*(uint32_t *)cid = x->cid;
}

/* Sets @sums to an object with a sum of each disk's node and content ID, by node. */
static int survey_disks(struct snap_store *store, const char *vmx, const struct dict *config, json_t *sums,
			struct err *err)
{
	struct snap_vmx_drive drive;
	char text[PATH_MAX];

	for (size_t pos = 0; snap_vmx_next_drive(config, &pos, &drive);) {
		MEM_AUTO char *path = NULL;
		uint32_t cid = 0;
		int r;

		if (!drive.present || !drive.disk)
			continue;
		path = snap_resolve(store, vmx, drive.file);
		r = path ? snap_disk_read_extents(store, path, note_cid, &cid, err)
			 : err_set(err, ERR_NOMEM, "%s", drive.file);
		if (r)
			return r;
		path_format(text, "%s%u:%u %08x", drive.bus, drive.ctrl, drive.unit, cid);
		json_object_set_new(sums, drive.node, json_sprintf("%08x", add_text(0, text)));
	}
	return 0;
}

/* ---- the flat files at the base of the disks, which any program can write ---- */

struct survey {
	struct snap_store *store;
	bool seal;
	uint32_t names, times; /* the order of the files does not count */
	char parent[PATH_MAX]; /* of the last disk */
};

/* A crash must not undo a time that the saved memory records, or the file would seem to have been written. */
static bool take_stamp(struct snap_file *file, bool seal, struct snap_stamp *stamp)
{
	if (!file->ops->stamp || file->ops->stamp(file, seal, stamp, NULL))
		return false;
	/* The time counts even if this fails, so that a later write is still noticed. */
	if (seal)
		(void)file->ops->flush(file, NULL);
	return true;
}

/* A merge changes the content ID of the base disk, and so makes its files different ones. */
static void add_flat_file(struct survey *s, const char *path, uint32_t cid)
{
	MEM_AUTO char *name = snap_full_name(s->store, path);
	struct snap_stamp stamp;
	struct snap_file *file;
	char text[PATH_MAX];

	if (!name || s->store->ops->open(s->store, path, SNAP_LOOK, &file, NULL))
		return;
	if (take_stamp(file, s->seal, &stamp)) {
		const uint32_t identity = add_text(cid, name);

		s->names += identity;
		s->times += add_text(identity, path_format(text, "%llu", stamp.mtime_ns / NS_PER_S));
	}
	file->ops->close(file);
}

static void add_extent(void *survey, const struct snap_extent_info *x)
{
	struct survey *s = survey;

	path_format(s->parent, "%s", x->parent ?: "");
	if (x->path && !x->parent && !fnmatch("*-@(flat|f+([0-9])).vmdk", x->path, FNM_EXTMATCH))
		add_flat_file(s, x->path, x->cid);
}

static void add_chain(struct survey *s, const char *top)
{
	char path[PATH_MAX];

	path_format(s->parent, "%s", top);
	for (unsigned depth = 0; *s->parent && depth < SNAP_MAX_LINKS; depth++) {
		path_format(path, "%s", s->parent);
		*s->parent = '\0';
		if (!snap_disk_is_instant(s->store, path))
			(void)snap_disk_read_extents(s->store, path, add_extent, s, NULL);
	}
}

static bool is_merging(const char *vmx)
{
	DICT_AUTO struct dict *snapshots = NULL;
	char path[PATH_MAX];

	return !hv_dict_read(vm_file(path, vmx, 0, ".vmsd"), &snapshots, NULL) &&
	       str_equal(dict_get(snapshots, SNAP_KEY_PENDING) ?: "", "delete");
}

/* The member "files" for the disks of @snapshot, or for those of @config if that is 0. */
static char *survey_files(struct survey *s, const char *vmx, const struct dict *config, uint32_t snapshot,
			  char files[PATH_MAX])
{
	json_auto_t *disks = json_object();
	struct snap_vmx_drive drive;
	struct err ignored;
	const char *disk;
	json_t *unused;

	if (is_merging(vmx))
		return path_format(files, UNSEALED);
	if (snapshot)
		(void)vm_snapshot_disks(&(struct vm_call){ .store = s->store, .vmx = vmx, .err = &ignored }, snapshot,
					disks);
	for (size_t pos = 0; !snapshot && snap_vmx_next_drive(config, &pos, &drive);) {
		MEM_AUTO char *path = drive.present && drive.disk ? snap_resolve(s->store, vmx, drive.file) : NULL;

		if (path)
			json_object_set_new_nocheck(disks, path, json_null());
	}
	json_object_foreach(disks, disk, unused)
		add_chain(s, disk);
	return path_format(files, "%08x%08x", s->names, s->times);
}

/* Times say something only about the very files that were sealed. */
static bool has_same_files(const char *sealed, const char *now)
{
	return strncmp(sealed, now, SUM_DIGITS) == 0;
}

static bool is_broken(const char *sealed, const char *now)
{
	return str_equal(sealed, BROKEN) || (has_same_files(sealed, now) && !str_equal(sealed, now));
}

/* ---- recording ---- */

int saved_memory_record_disks(struct snap_store *store, const char *vmx, const char *state, struct err *err)
{
	/* "files" comes first, so that a later change of it is within one sector. */
	json_auto_t *header = json_pack("{s:s}", "files", UNSEALED), *sums = json_object(), *saved = NULL;
	FD_AUTO int fd = open(state, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
	DICT_AUTO struct dict *config = NULL;
	json_t *disks = js_arr(header, "disks"), *sum;
	const char *node;
	int r = fd < 0 ? err_sys(err, errno, "cannot open %s", state) : hv_dict_read(vmx, &config, err);

	if (!r)
		r = survey_disks(store, vmx, config, sums, err);
	if (r)
		return r;
	saved = saved_memory_read_header(fd);
	if (!saved)
		return err_set(err, ERR_CORRUPT, "cannot save memory: %s is damaged", state);
	json_object_foreach(sums, node, sum)
		json_array_append(disks, sum);
	json_object_update_missing(header, saved);
	return saved_memory_write_header(fd, header, err);
}

static void update_seal(struct survey *s, const char *vmx, const struct dict *config, uint32_t snapshot,
			const char *state)
{
	FD_AUTO int fd = open(state, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
	json_auto_t *header = saved_memory_read_header(fd);
	const char *sealed = js_string(header, "files"), *wanted;
	char now[PATH_MAX];

	if (!sealed)
		return;
	survey_files(s, vmx, config, snapshot, now);
	if (is_broken(sealed, now))
		wanted = s->seal ? sealed : BROKEN;
	else
		wanted = s->seal ? now : UNSEALED;
	if (str_equal(wanted, sealed))
		return;
	js_str(header, "files", wanted);
	(void)saved_memory_write_header(fd, header, NULL);
}

static void update_seals(struct snap_store *store, const char *vmx, bool seal)
{
	char path[PATH_MAX], prefix[PATH_MAX];
	const size_t n = strlen(vm_file(prefix, path_basename(vmx), 0, "-Snapshot"));
	json_auto_t *names = list_directory(path_beside(path, vmx, "."));
	DICT_AUTO struct dict *config = NULL;
	json_t *entry;
	size_t i;

	json_array_foreach(names, i, entry) {
		const char *name = json_string_value(entry);
		struct survey s = { .store = store, .seal = seal };
		unsigned id;

		if (!str_ends_nocase(name, VMSTATE_SUFFIX) || (!config && hv_dict_read(vmx, &config, NULL)))
			continue;
		path_beside(path, vmx, name);
		if (str_equal(name, path_basename(dict_get(config, KEY_CHECKPOINT) ?: "")))
			update_seal(&s, vmx, config, 0, path);
		else if (is_vm_file(vmx, name) && strncmp(name, prefix, n) == 0 && sscanf(name + n, "%u", &id) == 1 &&
			 id)
			update_seal(&s, vmx, config, id, path);
	}
}

void saved_memory_seal(struct snap_store *store, const char *vmx)
{
	update_seals(store, vmx, true);
}

void saved_memory_unseal(struct snap_store *store, const char *vmx)
{
	update_seals(store, vmx, false);
}

/* ---- comparing ---- */

/* Releases up to 0.4.0 recorded nothing, and saved the memory with snapshots that exclude a disk. */
static int check_unrecorded(struct snap_store *store, const char *vmx, const struct dict *config, const char *state,
			    struct err *err)
{
	struct snap_vmx_drive drive;
	struct snap_vm *vm = NULL;
	size_t pos = 0;
	int r;

	if (fnmatch("*-Snapshot+([0-9])" VMSTATE_SUFFIX, state, FNM_EXTMATCH))
		return 0;
	r = snap_vm_open(store, vmx, 0, &vm, err);
	if (!r && snap_vm_next_excluded(vm, config, &pos, &drive))
		r = err_set(err, ERR_REFUSED, "the disk %s is not reverted with it", drive.node);
	snap_vm_close(vm);
	return r;
}

int saved_memory_check_disks(struct snap_store *store, const char *vmx, const struct dict *config, const char *state,
			     struct err *err)
{
	FD_AUTO int fd = open(state, O_RDONLY | O_CLOEXEC);
	json_auto_t *header = saved_memory_read_header(fd), *sums = json_object();
	const json_t *recorded = json_object_get(header, "disks");
	struct survey s = { .store = store };
	char now[PATH_MAX];
	const char *node;
	json_t *sum;
	int r;

	if (!recorded)
		return check_unrecorded(store, vmx, config, state, err);
	r = survey_disks(store, vmx, config, sums, err);
	if (r)
		return r;
	json_object_foreach(sums, node, sum)
		if (string_index(recorded, json_string_value(sum)) < 0)
			return err_set(err, ERR_REFUSED,
				       "the disk %s was changed or replaced after the memory was saved", node);
	if (json_object_size(sums) != json_array_size(recorded))
		return err_set(err, ERR_REFUSED, "a disk was removed after the memory was saved");
	if (is_broken(js_string(header, "files") ?: UNSEALED, survey_files(&s, vmx, config, 0, now)))
		return err_set(err, ERR_REFUSED,
			       "the flat file of a disk was written or replaced after the memory was saved");
	return 0;
}
