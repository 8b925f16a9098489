/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reads a VM's .vmx, .vmsd and descriptors, lists the files that they name, and renames those in them. */
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>

#include "import/private.h"

#define MAX_TEXT_BYTES (2u << 20)
#define MAX_FILES 20000u
#define KNOWN_EXTENTS "@(VMFS|FLAT|VMFSSPARSE|SESPARSE|SPARSE|VMFSTHIN)"

static int read_text_file(struct import_job *j, const char *path, char **text, size_t *len)
{
	uint64_t bytes = 0;
	const int r = j->source->ops->size(j->source, path, &bytes);

	if (r)
		return r;
	if (bytes > MAX_TEXT_BYTES)
		return err_set(j->c->err, ERR_UNSUPPORTED,
			       "%s is too large for a descriptor; convert the disk with vmkfstools -i", path);
	*len = (size_t)bytes;
	*text = mem_zalloc(*len + 1);
	return *text ? import_read(j->source, path, *text, *len, 0) : err_set(j->c->err, ERR_NOMEM, "%s", path);
}

static int read_dict(struct import_job *j, const char *path, struct dict **d)
{
	MEM_AUTO char *text = NULL;
	size_t len = 0;
	int r = read_text_file(j, path, &text, &len);

	if (!r && (r = dict_parse(text, len, d, j->c->err)))
		err_wrap(j->c->err, "%s", path);
	return r;
}

static int resolve(struct import_job *j, const char *base, const char *name, char path[PATH_MAX])
{
	return j->source->ops->resolve(j->source, base, name, path)
		       ? 0
		       : err_set(j->c->err, ERR_UNSUPPORTED,
				 "%s names \"%s\", which is not a file on a datastore of the source; move it to one",
				 base, name);
}

int import_add_file(struct import_job *j, struct import_plan *p, const char *path, json_t *details, const char *user,
		    char **name)
{
	json_auto_t *file = details;
	char target[PATH_MAX];
	const int r = import_target(j, path, target);
	const json_t *other = r ? NULL : json_object_get(p->files, target);

	if (r)
		return r;
	if (json_object_size(p->files) >= MAX_FILES || json_object_set_new(file, "source", json_string(path)) ||
	    (other && !js_is(other, "source", path)) || vm_is_config(target) || str_ends_nocase(target, ".lck"))
		return err_set(j->c->err, ERR_INVALID,
			       "cannot import %s: its name cannot be used, or the VM has too many files", path);
	if (!other)
		json_object_set(p->files, target, file);
	if (name && !(*name = config_file_name(j->c->store, user, target)))
		return err_set(j->c->err, ERR_NOMEM, "%s", path);
	return 0;
}

struct link {
	const char *path, *target, *text;
	bool frozen;
	unsigned depth;
};

static int add_disk(struct import_job *j, struct import_plan *p, const char *path, bool frozen, unsigned depth,
		    const char *user, char **name);

/* Writes a line that names a file between quotes, with the file's new name. */
static int convert_reference(struct import_job *j, struct import_plan *p, const struct link *l, const char *line,
			     const char *type, FILE *out)
{
	const char *begin = strchr(line, '"'), *end = begin ? strchr(begin + 1, '"') : NULL;
	char given[PATH_MAX], path[PATH_MAX];
	MEM_AUTO char *name = NULL;
	int r = end ? resolve(j, l->path, path_format(given, "%.*s", (int)(end - begin - 1), begin + 1), path)
		    : err_set(j->c->err, ERR_CORRUPT, "%s: a file name lacks its quotes", l->path);

	/* The content ID is in the descriptor, and changes when the disk is first written after it was opened. */
	if (!r && type)
		r = import_add_file(j, p, path,
				    json_pack("{s:o, s:b, s:b, s:b}", "stamp",
					      json_sprintf("%016llx", vm_path_hash(l->text)), "frozen", l->frozen,
					      "sesparse", strcmp(type, "SESPARSE") == 0, "thick",
					      (strcmp(type, "VMFS") == 0 || strcmp(type, "FLAT") == 0) &&
						      fnmatch("*ddb.thinProvisioned*([ =\"])1*", l->text,
							      FNM_EXTMATCH | FNM_CASEFOLD)),
				    l->target, &name);
	else if (!r)
		r = add_disk(j, p, path, true, l->depth + 1, l->target, &name);
	if (!r)
		fprintf(out, "%.*s%s%s\n", (int)(begin + 1 - line), line, name, end);
	return r;
}

/* Changed block tracking starts anew, so its file is left behind. */
static int convert_line(struct import_job *j, struct import_plan *p, const struct link *l, const char *line, FILE *out)
{
	const char *word = line + strspn(line, " \t");
	char type[32] = "";

	if (strncasecmp(word, "changeTrackPath", 15) == 0)
		return 0;
	if (strncasecmp(word, "parentFileNameHint", 18) == 0 && !strstr(word, "\"\""))
		return convert_reference(j, p, l, line, NULL, out);
	if (fnmatch("@(RW|RDONLY|NOACCESS)[ \t]*", word, FNM_EXTMATCH | FNM_CASEFOLD) ||
	    (sscanf(word, "%*s %*s %31s", type) == 1 && strcasecmp(type, "ZERO") == 0))
		return fprintf(out, "%s\n", line) < 0 ? err_set(j->c->err, ERR_NOMEM, "%s", l->path) : 0;
	if (fnmatch(KNOWN_EXTENTS, type, FNM_EXTMATCH) || strstr(line, "://"))
		return err_set(j->c->err, ERR_UNSUPPORTED,
			       "%s is a raw device mapping, or is on vSAN or a virtual volume; "
			       "remove it from the VM, or move it to VMFS or NFS",
			       l->path);
	return convert_reference(j, p, l, line, type, out);
}

static int convert_descriptor(struct import_job *j, struct import_plan *p, const struct link *l)
{
	MEM_AUTO char *copy = mem_strdup(l->text);
	char *converted = NULL, *rest = copy;
	size_t len = 0;
	FILE *out = copy ? open_memstream(&converted, &len) : NULL;
	int r = out ? 0 : err_set(j->c->err, ERR_NOMEM, "%s", l->path);

	for (const char *line; !r && (line = strsep(&rest, "\n")) != NULL && (rest || *line);)
		r = convert_line(j, p, l, line, out);
	if (out && !fclose(out))
		json_object_set_new(p->texts, l->target, json_stringn_nocheck(converted, len));
	free(converted);
	return r;
}

/* Adds a descriptor with its extents and parents.  *@name is how the file @user names it. */
static int add_disk(struct import_job *j, struct import_plan *p, const char *path, bool frozen, unsigned depth,
		    const char *user, char **name)
{
	MEM_AUTO char *text = NULL;
	char target[PATH_MAX];
	size_t len;
	int r = import_target(j, path, target);

	if (!r && (depth >= SNAP_MAX_LINKS || !str_ends_nocase(target, ".vmdk")))
		r = err_set(j->c->err, ERR_CORRUPT, "%s is not a disk, or has too many parents", path);
	if (!r && !(*name = config_file_name(j->c->store, user, target)))
		r = err_set(j->c->err, ERR_NOMEM, "%s", path);
	if (r || json_object_get(p->texts, target) || (r = read_text_file(j, path, &text, &len)))
		return r;
	if (!strcasestr(text, "createType") || strncmp(text, "KDMV", 4) == 0)
		return err_set(j->c->err, ERR_UNSUPPORTED,
			       "%s is not a text descriptor; convert the disk with vmkfstools -i", path);
	return convert_descriptor(j, p, &(struct link){ path, target, text, frozen, depth });
}

/* Adds the disk that @key of @d names, and renames it there. */
static int add_named_disk(struct import_job *j, struct import_plan *p, struct dict *d, const char *key, bool frozen)
{
	MEM_AUTO char *name = NULL;
	char path[PATH_MAX];
	int r = resolve(j, js_string(j->vm, "vmx"), dict_get(d, key), path);

	if (!r)
		r = add_disk(j, p, path, frozen, 0, j->vmx, &name);
	if (!r)
		r = dict_set(d, key, name, j->c->err);
	return r;
}

/* Of snapshot @uid, or of the VM itself if that is 0. */
static int add_firmware(struct import_job *j, struct import_plan *p, uint32_t uid)
{
	char path[PATH_MAX];
	uint64_t bytes;
	int r = 0;

	for (unsigned kind = 0; !r && kind < SNAP_FIRMWARE_KINDS; kind++) {
		r = j->source->ops->size(
			j->source, vm_file(path, js_string(j->vm, "vmx"), uid, snap_firmware_suffix(kind)), &bytes);
		if (r == -ENOENT || (r == -EBUSY && vm_state_of(j->vm) == VM_STATE_ON))
			r = 0;
		else if (!r)
			r = import_add_file(j, p, path, json_object(), NULL, NULL);
	}
	return r;
}

/* The state files of snapshots stay behind: they hold memory and settings that are valid only at the source. */
static int add_snapshots(struct import_job *j, struct import_plan *p)
{
	char path[PATH_MAX], key[PATH_MAX];
	int r = read_dict(j, vm_file(path, js_string(j->vm, "vmx"), 0, ".vmsd"), &p->snapshots);

	for (size_t i = 0; !r && dict_name(p->snapshots, i); i++) {
		const char *value = dict_get(p->snapshots, path_format(key, "%s", dict_name(p->snapshots, i))) ?: "";

		if (!fnmatch("lunette.pending*", key, FNM_CASEFOLD))
			r = err_set(j->c->err, ERR_BUSY, "a snapshot of the VM is being changed; try again later");
		else if (!fnmatch("snapshot+([0-9]).disk+([0-9]).fileName", key, FNM_EXTMATCH | FNM_CASEFOLD))
			r = add_named_disk(j, p, p->snapshots, key, true);
		else if (!fnmatch("snapshot+([0-9]).uid", key, FNM_EXTMATCH | FNM_CASEFOLD))
			r = add_firmware(j, p, (uint32_t)atoi(value));
		else if (!fnmatch("snapshot+([0-9]).displayName", key, FNM_EXTMATCH | FNM_CASEFOLD))
			p->has_own_snapshot |= strcmp(value, IMPORT_SNAPSHOT) == 0;
	}
	if (!r)
		import_drop_keys(p->snapshots, "snapshot+([0-9]).@(filename|type|*clone*)");
	return r == -ENOENT && !p->snapshots ? 0 : r;
}

int import_plan(struct import_job *j, struct import_plan *p)
{
	const char *vmx = js_string(j->vm, "vmx");
	struct snap_vmx_drive d;
	char key[PATH_MAX];
	int r;

	*p = (struct import_plan){ .files = json_object(), .texts = json_object() };
	r = import_target(j, vmx, key);
	if (!r)
		r = read_dict(j, vmx, &p->config);
	if (!r)
		r = snap_vmx_check(p->config, vmx, j->c->err);
	if (!r && !dict_name(p->config, 0))
		r = err_set(j->c->err, ERR_CORRUPT, "%s is empty", vmx);
	for (size_t pos = 0; !r && snap_vmx_next_drive(p->config, &pos, &d);)
		if (d.present && d.disk)
			r = add_named_disk(j, p, p->config, path_format(key, "%s.fileName", d.node), false);
	if (!r)
		r = add_snapshots(j, p);
	if (!r)
		r = add_firmware(j, p, 0);
	if (!r)
		r = import_adapt_settings(j, p);
	return r;
}

void import_plan_free(struct import_plan *p)
{
	dict_free(p->config);
	dict_free(p->snapshots);
	json_decref(p->files);
	json_decref(p->texts);
	*p = (struct import_plan){ 0 };
}
