/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The files of a disk and its snapshots form a tree, so a disk is selected by its root: its lowest own descriptor. */
#include <strings.h>
#include <sys/stat.h>

#include "vmops/files/move_selection.h"

#include "vmops/files/disk_check.h"
#include "vmops/private.h"

struct forest {
	const struct vm_files *files;
	json_t *parents;     /* the descriptor that each descriptor depends on, or that each extent belongs to */
	json_t *mappings;    /* its keys are the descriptors of raw device mappings */
	json_t *selected;    /* its keys are roots */
	const char *reading; /* the descriptor */
};

static void note_extent(void *forest, const struct snap_extent_info *x)
{
	const struct forest *f = forest;
	char real[PATH_MAX];

	if (x->parent && path_resolve_existing(x->parent, real))
		json_object_set_new_nocheck(f->parents, f->reading, json_string_nocheck(real));
	if (x->path && path_resolve_existing(x->path, real) && !str_equal(real, f->reading))
		json_object_set_new_nocheck(f->parents, real, json_string_nocheck(f->reading));
	if (x->mapping)
		json_object_set_nocheck(f->mappings, f->reading, json_true());
}

static void free_forest(struct forest *f)
{
	json_decref(f->parents);
	json_decref(f->mappings);
	json_decref(f->selected);
}
#define FOREST_AUTO __attribute__((cleanup(free_forest)))

static struct forest read_forest(struct vm_call *c, const struct vm_files *files)
{
	struct forest f = { files, json_object(), json_object(), json_object(), NULL };
	VM_DATASTORES_AUTO struct vm_datastores *datastores = vm_datastores_survey(c->env, NULL);

	for (size_t i = 0; i < files->n; i++) {
		f.reading = files->entry[i].path;
		if (files->entry[i].kind == VM_FILE_DISK && !vm_datastores_error(datastores, f.reading, NULL))
			(void)snap_disk_read_extents(c->store, f.reading, note_extent, &f, NULL);
	}
	return f;
}

static const char *root_of(const struct forest *f, const char *path)
{
	for (unsigned depth = 0; depth <= SNAP_MAX_LINKS && js_string(f->parents, path); depth++) {
		const struct vm_file_entry *parent = vm_files_find(f->files, js_string(f->parents, path));

		if (!parent || parent->borrowed)
			break;
		path = parent->path;
	}
	return path;
}

static bool is_own_disk_file(const struct vm_file_entry *file)
{
	return !file->borrowed && (file->kind == VM_FILE_DISK || file->kind == VM_FILE_DATA);
}

static void add_unselected(const struct forest *f, json_t *staying)
{
	for (const struct vm_file_entry *file = f->files->entry; file < f->files->entry + f->files->n; file++)
		if (is_own_disk_file(file) && !json_object_get(f->selected, root_of(f, file->path)))
			json_object_set_nocheck(staying, file->path, json_true());
}

static const struct hv_drive *find_disk(const struct hv_machine *m, const char *node)
{
	for (const struct hv_drive *drive = m->drives; drive < m->drives + m->n_drives; drive++)
		if (drive->kind == HV_DRIVE_DISK && strcasecmp(drive->node, node) == 0)
			return drive;
	return NULL;
}

int vm_move_select_nodes(struct vm_call *c, const struct hv_machine *m, const struct vm_files *files,
			 const json_t *nodes, json_t *staying)
{
	FOREST_AUTO struct forest f = read_forest(c, files);
	char real[PATH_MAX];
	json_t *node;
	size_t i;

	json_array_foreach(nodes, i, node) {
		const struct hv_drive *drive = find_disk(m, json_string_value(node));

		if (!drive)
			return err_set(c->err, ERR_NOT_FOUND, "cannot move %s: the VM has no such disk; see its drives",
				       json_string_value(node));
		json_object_set_nocheck(
			f.selected, root_of(&f, path_resolve_existing(drive->path, real) ?: drive->path), json_true());
	}
	add_unselected(&f, staying);
	return 0;
}

static bool depends_on(const struct forest *f, const char *path, const char *dir)
{
	for (unsigned depth = 0; path && depth <= SNAP_MAX_LINKS; depth++) {
		if (path_below(path, dir))
			return true;
		path = js_string(f->parents, path);
	}
	return false;
}

int vm_move_select_below(struct vm_call *c, const struct vm_files *files, const char *dir, json_t *staying)
{
	FOREST_AUTO struct forest f = read_forest(c, files);

	for (const struct vm_file_entry *file = files->entry; file < files->entry + files->n; file++) {
		if (!is_own_disk_file(file) || !depends_on(&f, file->path, dir))
			continue;
		if (json_object_get(f.mappings, file->path))
			return err_set(
				c->err, ERR_REFUSED,
				"cannot move %s: it maps a LUN, whose data a move would copy into a virtual disk; "
				"map the LUN on another datastore instead, or move this disk by its node",
				file->path);
		json_object_set_nocheck(f.selected, root_of(&f, file->path), json_true());
	}
	add_unselected(&f, staying);
	return 0;
}

/* In the list, a borrowed parent follows the first disk that has it. */
uint64_t vm_move_disk_bytes(struct vm_call *c, const struct vm_files *files, const json_t *staying)
{
	uint64_t bytes = 0;
	bool moves = false;

	for (const struct vm_file_entry *file = files->entry; file < files->entry + files->n; file++) {
		if (file->kind != VM_FILE_DISK)
			continue;
		if (!file->borrowed)
			moves = !json_object_get(staying, file->path);
		if (moves)
			bytes += disk_check_move_bytes(c->store, file->path);
	}
	return bytes;
}

uint64_t vm_move_state_bytes(const struct vm_files *files)
{
	uint64_t bytes = 0;
	struct stat st;

	for (const struct vm_file_entry *file = files->entry; file < files->entry + files->n; file++)
		if (file->kind == VM_FILE_STATE && !stat(file->path, &st))
			bytes += (uint64_t)st.st_blocks * 512;
	return bytes;
}
