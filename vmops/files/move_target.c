/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A chain keeps its file names, because snapshots find it by them.  If names of the VM collide, the disks of each other
 * directory with such a name therefore go to an annex, "DIRECTORY-disks-HASH".  Its existence records that decision.
 *
 * A move of only some files has its own marker and its own member in the intent.  Release 0.4.0 ignores both; it would
 * take the rest of the VM for files that have yet to move, and a .vmx that stays for an abandoned copy.
 */
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vmops/files/move_target.h"

#include "common/number.h"
#include "vmops/files/move_selection.h"
#include "vmops/private.h"
#include "vmops/recover.h"

static char *annex_for(const struct vm_move_target *t, const char *file, char annex[PATH_MAX])
{
	char real[PATH_MAX];
	MEM_AUTO char *name = snap_full_name(t->c->store, path_resolve_existing(file, real) ? real : file);
	const unsigned hash = (unsigned)(vm_path_hash(path_beside(real, name ?: file, "")) + t->round);

	return path_format(annex, "%s" MOVE_ANNEX "%08x", t->dir, hash);
}

static bool is_in_annex(const struct vm_move_target *t, const char *file)
{
	char prefix[PATH_MAX], real[PATH_MAX];

	path_format(prefix, "%s" MOVE_ANNEX, t->dir);
	return path_resolve_existing(file, real) && strncmp(real, prefix, strlen(prefix)) == 0;
}

static bool stays(const struct vm_move_target *t, const char *file)
{
	char real[PATH_MAX];

	return t->staying && json_object_get(t->staying, path_resolve_existing(file, real) ?: file);
}

bool vm_move_target_has(const struct vm_move_target *t, const char *file)
{
	return same_directory(file, t->vmx) || is_in_annex(t, file) || stays(t, file);
}

char *vm_move_target_of(const struct vm_move_target *t, const char *file, char path[PATH_MAX])
{
	char annex[PATH_MAX];

	if (is_in_annex(t, file) || stays(t, file))
		return path_format(path, "%s", file);
	annex_for(t, file, annex);
	return path_format(path, "%s/%s", access(annex, F_OK) ? t->dir : annex, path_basename(file));
}

static bool is_of_disk(const struct vm_file_entry *f)
{
	return f && !f->borrowed && (f->kind == VM_FILE_DISK || f->kind == VM_FILE_DATA);
}

static bool has_to_move(const struct vm_move_target *t, const struct vm_file_entry *f)
{
	return is_of_disk(f) && !vm_move_target_has(t, f->path);
}

static bool has_namesake(const struct vm_move_target *t, const struct vm_file_entry *f)
{
	for (const struct vm_file_entry *other = t->files.entry; other < t->files.entry + t->files.n; other++)
		if (other != f && is_of_disk(other) && str_equal(path_basename(other->path), path_basename(f->path)) &&
		    !stays(t, other->path))
			return true;
	return false;
}

/* Returns whether @dir has the marker of this move.  That of a selection ends with its round. */
static bool read_marker(const struct vm_move_target *t, const char *dir, uint64_t *round)
{
	const size_t length = strlen(t->source);
	char marker[PATH_MAX], buffer[PATH_MAX];
	const char *text = read_text(path_format(marker, "%s/" MOVE_MARKER, dir), buffer, sizeof(buffer));

	if (!text || strncmp(text, t->source, length) != 0)
		return false;
	return t->staying ? text[length] == ' ' && number_parse(text + length + 1, 1, UINT32_MAX, round)
			  : !text[length];
}

static bool is_marked(void *target, const char *dir)
{
	uint64_t round;

	return read_marker(target, dir, &round);
}

/* It may hold disks of this VM. */
static bool is_usable(void *target, const char *dir)
{
	const struct vm_move_target *t = target;
	json_auto_t *names = list_directory(dir);
	char path[PATH_MAX];
	json_t *name;
	size_t i;

	json_array_foreach(names, i, name) {
		const struct vm_file_entry *f =
			vm_files_find(&t->files, path_format(path, "%s/%s", dir, json_string_value(name)));

		if (!str_ends_nocase(path, "-ctk.vmdk") && (!is_of_disk(f) || has_namesake(t, f)))
			return is_marked(target, dir);
	}
	return (names || access(dir, F_OK)) && !vm_directory_is_registered(t->c, dir);
}

/* A directory with a lower suffix may have become free since the move began. */
static bool find_begun(struct vm_move_target *t, const char *wanted)
{
	bool plausible = js_flag(t->c->args, "resume");

	for (size_t i = 0; i < t->files.n; i++)
		plausible |= strncmp(t->files.entry[i].path, wanted, strlen(wanted)) == 0;
	return plausible && !vm_directory_choose(wanted, is_marked, t, t->dir, NULL);
}

static bool add_child(void *children, const char *child)
{
	return !json_array_append_new(children, json_string_nocheck(child));
}

/* A move that was interrupted right after the .vmx named the new disk has left the old delta disks above @parent. */
static void remove_abandoned(const struct vm_move_target *t, const char *parent, unsigned depth)
{
	json_auto_t *children = json_array();
	char moved[PATH_MAX];
	json_t *entry;
	size_t i;

	(void)snap_children(t->c->store, parent, add_child, children, NULL);
	json_array_foreach(children, i, entry) {
		const char *child = json_string_value(entry);

		if (!same_directory(child, parent) || vm_files_find(&t->files, child) ||
		    !is_of_disk(vm_files_find(&t->files, vm_move_target_of(t, child, moved))))
			continue;
		if (depth < SNAP_MAX_LINKS)
			remove_abandoned(t, child, depth + 1);
		(void)snap_disk_delete(t->c->store, child, NULL);
	}
}

static void complete_switches(const struct vm_move_target *t)
{
	for (const struct vm_file_entry *f = t->files.entry; f < t->files.entry + t->files.n; f++)
		if (f->kind == VM_FILE_DISK && !f->borrowed && !vm_move_target_has(t, f->path))
			remove_abandoned(t, f->path, 0);
}

static int select_files(struct vm_move_target *t, const struct hv_machine *m)
{
	struct vm_call *c = t->c;
	const json_t *nodes = json_object_get(c->args, "disks");
	char from[PATH_MAX];
	int r;

	if (nodes && js_string(c->args, "from"))
		return err_set(c->err, ERR_INVALID, "give either --disks or --from");
	if (!nodes && js_flag(c->args, "with_config"))
		return err_set(c->err, ERR_INVALID, "--with-config applies only to --disks");
	if (!nodes && !js_string(c->args, "from"))
		return 0;
	t->staying = json_object();
	if (nodes) {
		t->keeps_config = !js_flag(c->args, "with_config");
		return vm_move_select_nodes(c, m, &t->files, nodes, t->staying);
	}
	r = vm_resolve_dir(c, js_string(c->args, "from"), from);
	if (r)
		return r;
	t->keeps_config = !path_below(c->vmx, from);
	return vm_move_select_below(c, &t->files, from, t->staying);
}

static void name_marker(struct vm_move_target *t, const char *source)
{
	const json_t *args = t->c->args;
	json_auto_t *selection = json_pack("[b, O?, O?]", t->keeps_config, json_object_get(args, "disks"),
					   json_object_get(args, "from"));
	char text[PATH_MAX] = "";

	(void)json_dumpb(selection, text, sizeof(text) - 1, JSON_COMPACT);
	if (t->staying)
		path_format(t->source, "%s %016llx", source, vm_path_hash(text));
	else
		path_format(t->source, "%s", source);
}

static int choose_directory(struct vm_move_target *t, const char *wanted, bool is_home)
{
	struct vm_call *c = t->c;

	if (is_home)
		path_format(t->dir, "%s", wanted);
	if (is_home ? is_marked(t, wanted) : find_begun(t, wanted))
		return 0;
	if (js_flag(c->args, "resume"))
		return err_set(c->err, ERR_INTERRUPTED, "no disk had moved yet");
	return is_home ? 0 : vm_directory_choose(wanted, is_usable, t, t->dir, c->err);
}

int vm_move_target_choose(struct vm_call *c, const struct hv_machine *m, struct vm_move_target *t)
{
	MEM_AUTO char *home = path_dirname(c->vmx), *source = snap_full_name(c->store, c->vmx);
	char parent[PATH_MAX], wanted[PATH_MAX];
	bool is_home;
	int r;

	if (!home || !source)
		return err_set(c->err, ERR_NOMEM, "move");
	t->c = c;
	r = vm_resolve_dir(c, js_string(c->args, "dir"), parent);
	if (!r)
		r = vm_files_read(c, c->vmx, NULL, &t->files);
	if (!r)
		r = select_files(t, m);
	if (r)
		return r;
	path_format(wanted, "%s/%s", parent, path_basename(home));
	is_home = same_directory(path_format(t->vmx, "%s/%s", wanted, path_basename(c->vmx)), c->vmx);
	t->keeps_config |= is_home;
	if (is_home && !t->staying)
		t->staying = json_object();
	name_marker(t, source);
	r = choose_directory(t, wanted, is_home);
	path_format(t->vmx, "%s/%s", t->dir, path_basename(c->vmx));
	if (!r && read_marker(t, t->dir, &t->round))
		complete_switches(t);
	return r;
}

bool vm_move_target_is_reached(const struct vm_move_target *t)
{
	for (const struct vm_file_entry *f = t->files.entry; f < t->files.entry + t->files.n; f++)
		if (has_to_move(t, f))
			return false;
	return t->keeps_config && !is_marked((void *)t, t->dir);
}

json_t *vm_move_target_intent(const struct vm_move_target *t)
{
	MEM_AUTO char *to = snap_full_name(t->c->store, t->vmx);
	json_t *intent = json_object();
	json_t *disks = js_arr(intent, "disks"), *place = t->staying ? js_obj(intent, "part") : intent;

	js_str(place, "to", to ?: t->vmx);
	if (t->staying) {
		js_str(place, "marker", t->source);
		js_bool(place, "keeps_config", t->keeps_config);
	}
	for (const struct vm_file_entry *f = t->files.entry; f < t->files.entry + t->files.n; f++)
		if (f->kind == VM_FILE_DISK && has_to_move(t, f))
			vm_intent_add_path(t->c, disks, f->path);
	return intent;
}

char *vm_move_intent_vmx(const struct vm_call *c, const json_t *intent, char vmx[PATH_MAX])
{
	return vm_intent_path(c, js_string(json_object_get(intent, "part") ?: intent, "to"), vmx);
}

static void add_unlisted(const struct vm_move_target *t, const json_t *sources, json_t *unlisted)
{
	char path[PATH_MAX];
	json_t *name;
	size_t i;

	for (const struct vm_file_entry *f = t->files.entry; f < t->files.entry + t->files.n; f++)
		if (f->kind == VM_FILE_DISK)
			json_object_set_nocheck(unlisted, f->path, json_true());
	json_array_foreach(sources, i, name)
		if (vm_intent_path(t->c, json_string_value(name), path))
			json_object_del(unlisted, path);
}

int vm_move_target_find(struct vm_call *c, const char *vmx, const json_t *intent, struct vm_move_target *t)
{
	MEM_AUTO char *dir = path_dirname(vmx), *source = snap_full_name(c->store, c->vmx);
	const json_t *part = json_object_get(intent, "part");
	int r;

	if (!dir || !source)
		return err_set(c->err, ERR_NOMEM, "move");
	t->c = c;
	t->keeps_config = js_flag(part, "keeps_config") || same_directory(vmx, c->vmx);
	path_format(t->source, "%s", js_string(part, "marker") ?: source);
	path_format(t->dir, "%s", dir);
	path_format(t->vmx, "%s", vmx);
	t->staying = part ? json_object() : NULL;
	if (!read_marker(t, dir, &t->round))
		return err_set(c->err, ERR_NOT_FOUND, "no disk has moved to %s", dir);
	r = vm_files_read(c, c->vmx, NULL, &t->files);
	if (!r && part)
		add_unlisted(t, json_object_get(intent, "disks"), t->staying);
	return r;
}

void vm_move_target_free(struct vm_move_target *t)
{
	vm_files_free(&t->files);
	json_decref(t->staying);
	t->staying = NULL;
}

/* The VM's own directory can have any other files. */
static bool needs_annex(const struct vm_move_target *t, const struct vm_file_entry *f)
{
	char path[PATH_MAX];

	if (!has_to_move(t, f) || same_directory(f->path, t->c->vmx))
		return false;
	return has_namesake(t, f) || !access(path_beside(path, t->vmx, path_basename(f->path)), F_OK);
}

static int create_annexes(const struct vm_move_target *t)
{
	char annex[PATH_MAX];
	int r = 0;

	for (const struct vm_file_entry *f = t->files.entry; !r && f < t->files.entry + t->files.n; f++) {
		if (!needs_annex(t, f))
			continue;
		if (!mkdir(annex_for(t, f->path, annex), 0755)) {
			vm_warn(t->c, "two disks are called %s, so one goes to %s", path_basename(f->path), annex);
			r = hv_sync_parent(annex, t->c->err);
		} else if (errno != EEXIST) {
			r = err_sys(t->c->err, errno, "cannot create %s", annex);
		}
	}
	return r;
}

/* Returns a file that is where a disk is going, or NULL. */
static char *find_arrival(const struct vm_move_target *t, char path[PATH_MAX])
{
	char marker[PATH_MAX];

	for (const struct vm_file_entry *f = t->files.entry; f < t->files.entry + t->files.n; f++)
		if (has_to_move(t, f) && (!access(vm_move_target_of(t, f->path, path), F_OK) ||
					  !access(path_format(marker, "%s.move", path), F_OK)))
			return path;
	return NULL;
}

static bool has_annex(const struct vm_move_target *t)
{
	char annex[PATH_MAX];

	for (const struct vm_file_entry *f = t->files.entry; f < t->files.entry + t->files.n; f++)
		if (has_to_move(t, f) && !access(annex_for(t, f->path, annex), F_OK))
			return true;
	return false;
}

int vm_move_target_create(struct vm_move_target *t)
{
	char marker[PATH_MAX], taken[PATH_MAX], text[PATH_MAX];
	int r;

	if (is_marked(t, t->dir))
		return 0;
	for (t->round = !!t->staying; t->staying && has_annex(t);)
		t->round++;
	if (mkdir(t->dir, 0755) && errno != EEXIST)
		return err_sys(t->c->err, errno, "cannot create %s", t->dir);
	r = create_annexes(t);
	if (!r && t->staying && find_arrival(t, taken))
		r = err_set(t->c->err, ERR_EXISTS, "%s exists; remove it, or choose another datastore", taken);
	path_beside(marker, t->vmx, MOVE_MARKER);
	if (!r && same_directory(marker, t->c->vmx))
		(void)unlink(marker); /* of another selection */
	if (t->staying)
		path_format(text, "%s %u", t->source, (unsigned)t->round);
	else
		path_format(text, "%s", t->source);
	if (!r)
		r = hv_write_new(marker, text, strlen(text), 0644, t->c->err);
	if (!r)
		r = hv_sync_parent(t->dir, t->c->err);
	return r;
}

void vm_move_target_close(const struct vm_move_target *t)
{
	char path[PATH_MAX];

	(void)unlink(path_beside(path, t->vmx, MOVE_MARKER));
	(void)hv_sync_parent(path, NULL);
	(void)rmdir(t->dir);
}

/* A move that has been turned back leaves its marker. */
void vm_move_target_remove_sources(const struct vm_move_target *t)
{
	MEM_AUTO char *own = snap_full_name(t->c->store, t->c->vmx);
	char marker[PATH_MAX], text[PATH_MAX];

	for (const struct vm_file_entry *f = t->files.entry; f < t->files.entry + t->files.n; f++) {
		MEM_AUTO char *dir = path_dirname(f->path);
		json_auto_t *names = NULL;

		if (!dir || f->kind != VM_FILE_DISK || !has_to_move(t, f) || same_directory(f->path, t->c->vmx) ||
		    !vm_path_is_on_datastore(t->c->env, dir))
			continue;
		names = list_directory(dir);
		path_beside(marker, f->path, MOVE_MARKER);
		if (own && json_array_size(names) == 1 && str_equal(read_text(marker, text, sizeof(text)), own))
			(void)unlink(marker);
		(void)rmdir(dir);
	}
}

bool vm_move_target_withdraw(const struct vm_move_target *t)
{
	json_auto_t *names = list_directory(t->dir);
	char path[PATH_MAX];

	if (t->keeps_config) {
		if (!names || find_arrival(t, path))
			return false;
		vm_move_target_close(t);
		return true;
	}
	for (const struct vm_file_entry *f = t->files.entry; f < t->files.entry + t->files.n; f++)
		if (is_of_disk(f) && has_namesake(t, f))
			return false;
	return json_array_size(names) == 1 && !unlink(path_beside(path, t->vmx, MOVE_MARKER)) && !rmdir(t->dir);
}
