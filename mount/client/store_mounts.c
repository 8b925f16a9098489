/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Raw device mappings among the files of this machine: the process of the volume that they lie on is asked. */
#include "mount/mount.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/mem.h"
#include "common/str.h"
#include "snapshot/snapshot.h"

/* The process of the volume that @path lies on, whose last name needn't exist; *inside: what it's called there.
 * 1: it lies on none. */
static int find_process(const char *const *dirs, const char *path, struct ctl_client **c, char inside[PATH_MAX])
{
	char copy[PATH_MAX], probe[PATH_MAX], *slash, *dir;
	const char *below;
	int n = snprintf(copy, sizeof(copy), "%s", path), r = 1;

	if (n >= (int)sizeof(copy))
		return 1;
	slash = strrchr(copy, '/');
	if (slash)
		*slash = '\0';
	dir = realpath(!slash ? "." : copy[0] ? copy : "/", NULL);
	/* "/." : the directory itself is the volume's, even if it is its root */
	if (dir && snprintf(probe, sizeof(probe), "%s/.", dir) < (int)sizeof(probe))
		r = mnt_find(probe, dirs, c) ? 1 : 0;
	if (!r) {
		below = mnt_below(*c, probe);
		n = (int)strlen(below) - 1;
		if (snprintf(inside, PATH_MAX, "%.*s%s", n, below, slash ? slash + 1 : path) >= PATH_MAX) {
			ctl_close(*c);
			r = 1;
		}
	}
	free(dir);
	return r;
}

/* 1: @path lies on no mounted volume. */
static int ask(const char *const *dirs, const char *path, const char *verb, const char *device, json_t **res,
	       struct err *err)
{
	struct ctl_client *c;
	char inside[PATH_MAX];
	json_t *args;
	int r = find_process(dirs, path, &c, inside);

	if (r)
		return r;
	args = json_object();
	js_str(args, "path", inside);
	if (device)
		js_str(args, "device", device);
	r = ctl_call(c, verb, args, -1, NULL, res, err);
	json_decref(args);
	ctl_close(c);
	return r;
}

static int find_lun(void *ctx, const char *path, char *device, size_t size, struct err *err)
{
	json_t *res, *rdm;
	char why[512];
	int r = ask(ctx, path, "stat", NULL, &res, err);

	if (r)
		return r;
	rdm = json_object_get(res, "rdm");
	js_get(rdm, "device", device, size);
	if (!rdm)
		r = 1;
	else if (!device[0])
		r = err_set(err, ERR_NOT_FOUND, "%s: %s", path, js_get(rdm, "problem", why, sizeof(why)));
	json_decref(res);
	return r;
}

int mnt_rdm_check_fencing(const char *const *control_dirs, const char *path, struct err *err)
{
	json_auto_t *res = NULL;
	const int r = ask(control_dirs, path, "stat", NULL, &res, err);
	const json_t *rdm = json_object_get(res, "rdm");

	if (r < 0)
		return r;
	if (!rdm || js_flag(rdm, "fenced"))
		return 0;
	if (!js_string(rdm, "device"))
		return err_set(err, ERR_NOT_FOUND, "%s: %s", path, js_string(rdm, "problem") ?: "its LUN is unknown");
	return err_set(err, ERR_REFUSED, "the raw device mapping %s cannot be fenced: %s", path_basename(path),
		       js_string(rdm, "why_unfenced") ?: "the datastore was mounted before the upgrade");
}

static int map_lun(void *ctx, const char *path, const char *device, uint64_t *bytes, struct err *err)
{
	MEM_AUTO char *full = bio_url_with_secret(device);
	char *real = bio_is_url(device) ? NULL : realpath(device, NULL);
	json_t *res;
	int r;

	r = ask(ctx, path, "rdm", real ? real : full, &res, err);
	free(real);
	if (r)
		return r == 1 ? err_set(err, ERR_UNSUPPORTED, "%s is not on a VMFS volume, which a raw device mapping requires", path) :
				r;
	*bytes = (uint64_t)json_integer_value(json_object_get(res, "bytes"));
	json_decref(res);
	return 0;
}

static bool is_ours(void *ctx, const char *path)
{
	struct ctl_client *c;
	char inside[PATH_MAX];

	if (find_process(ctx, path, &c, inside))
		return false;
	ctl_close(c);
	return true;
}

/* ---- volumes ---- */

static char *full_name(void *ctx, const char *path)
{
	struct ctl_client *c;
	char inside[PATH_MAX], uuid[64], *name;

	if (find_process(ctx, path, &c, inside))
		return NULL;
	name = str_fmt("/vmfs/volumes/%s%s", js_get(ctl_greeting(c), "uuid", uuid, sizeof(uuid)), inside);
	ctl_close(c);
	return name;
}

static unsigned vmfs_version(void *ctx, const char *path)
{
	unsigned version;
	json_t *res;

	if (ask(ctx, path, "info", NULL, &res, NULL))
		return 0;
	version = (unsigned)json_integer_value(json_object_get(res, "version"));
	json_decref(res);
	return version;
}

struct named { const char *name; char uuid[2][64], *root; unsigned n; };

static bool has_name(void *ctx, const json_t *greeting)
{
	struct named *v = ctx;
	char text[PATH_MAX], uuid[64];
	const bool is_it = strcmp(js_get(greeting, "uuid", uuid, sizeof(uuid)), v->name) == 0 ||
			   js_is(greeting, "alias", v->name);

	if (!is_it && strcmp(js_get(greeting, "label", text, sizeof(text)), v->name) != 0)
		return false;
	if (!is_it && v->n && strcmp(v->uuid[0], uuid) == 0)
		return false;
	if (is_it || !v->n) {
		mem_free(v->root);
		v->root = mem_strdup(js_get(greeting, "mountpoint", text, sizeof(text)));
		v->n = 0;
	}
	memcpy(v->uuid[v->n++], uuid, sizeof(uuid));
	return is_it || v->n == 2;
}

/* A socket is named after its volume's UUID, so only a label needs the greetings of all daemons. */
static void look_for(const char *const *dirs, struct named *v)
{
	json_auto_t *all = ctl_volume_sockets(dirs), *named = json_array();
	const size_t len = strlen(v->name);
	struct ctl_client *c;
	json_t *socket;
	size_t i;

	json_array_foreach(all, i, socket) {
		const char *file = path_basename(json_string_value(socket) ?: "");

		if (strcspn(file, ".") == len && strncmp(file, v->name, len) == 0)
			json_array_append(named, socket);
	}
	if (!ctl_search_among(json_array_size(named) ? named : all, false, has_name, v, &c))
		ctl_close(c);
}

/* Where the volume that @base lies on is mounted, if @label is its own. */
static char *own_root(const char *const *dirs, const char *base, const char *label)
{
	char inside[PATH_MAX], text[PATH_MAX], *root = NULL;
	struct ctl_client *c;

	if (!base || find_process(dirs, base, &c, inside))
		return NULL;
	if (strcmp(js_get(ctl_greeting(c), "label", text, sizeof(text)), label) == 0)
		root = mem_strdup(js_get(ctl_greeting(c), "mountpoint", text, sizeof(text)));
	ctl_close(c);
	return root;
}

/* "datastore1 (1)" is how a host calls one of several that are labelled "datastore1": which one, only that host knows. */
static char *without_number(const char *name)
{
	const char *at = strrchr(name, ' ');
	size_t n = at && at[1] == '(' ? strspn(at + 2, "0123456789") : 0;

	return n && strcmp(at + 2 + n, ")") == 0 ? str_fmt("%.*s", (int)(at - name), name) : NULL;
}

static char *find_volume(void *ctx, const char *base, const char *name)
{
	MEM_AUTO char *label = NULL;
	struct named v = { .name = name };
	char *root;

	look_for(ctx, &v);
	root = v.n == 2 ? own_root(ctx, base, name) : NULL;
	if (!v.n && (label = without_number(name)) != NULL) {
		v.name = label;
		look_for(ctx, &v);
		v.n = v.n == 2 ? 2 : 0;
	}
	if (v.n == 2 && !root)
		root = snap_many_volumes(name, v.uuid[0], v.uuid[1]);
	if (v.n == 1 && v.root && *v.root)      /* else it's served without being mounted */
		return v.root;
	mem_free(v.root);
	return root;
}

/* A volume whose lease has lapsed is left out, because reading it would block. */
static void list_volumes(void *ctx, bool (*found)(void *found_ctx, const char *root), void *found_ctx)
{
	json_auto_t *answers = ctl_survey_volumes(&(struct ctl_survey){ .command = "health", .timeout_ms = CTL_GREETING_MS }, ctx);
	char root[PATH_MAX];
	json_t *answer;
	size_t i;

	json_array_foreach(answers, i, answer) {
		const json_t *health = json_object_get(answer, "reply");

		js_get(json_object_get(answer, "greeting"), "mountpoint", root, sizeof(root));
		if (*root && !js_flag(answer, "silent") && (!health || js_is(health, "lease", "ok")) && !found(found_ctx, root))
			break;
	}
}

/* A daemon of release 0.1 refuses the command, so its volume is searched in full. */
static void list_references(void *ctx, const char *root, const struct snap_ref_query *q)
{
	MEM_AUTO char *path = str_fmt("%s/.", root);
	json_auto_t *res = NULL;
	char text[PATH_MAX];
	json_t *ref;
	size_t i;

	if (!path || ask(ctx, path, "references", NULL, &res, NULL) || js_number(res, "version") != 1)
		return;
	json_array_foreach(json_object_get(res, "references"), i, ref)
		q->found(q->ctx, (enum snap_ref_kind)js_number(ref, "kind"), js_get(ref, "text", text, sizeof(text)));
}

int mnt_store_host(const char *const *control_dirs, struct snap_store **s, struct err *err)
{
	const struct snap_mounts m = { find_lun, map_lun, is_ours, find_volume, full_name, list_volumes, (void *)(uintptr_t)control_dirs,
				       vmfs_version, list_references };
	int r = snap_store_host(s, err);

	if (!r)
		snap_store_host_mounts(*s, &m);
	return r;
}
